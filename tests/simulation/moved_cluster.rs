//! A whole cluster starts from copies of its directories, at other addresses. Each node knows only the first
//! one.

use crate::history::Loss;
use crate::silent_damage::filled;
use crate::world::World;
use std::time::Duration;

/// The old addresses must stay silent for two seconds. The rest is a few rounds of gossip, and the rebuilds.
const READY_WITHIN: Duration = Duration::from_secs(15);

fn move_to_copies(world: &mut World) {
    for id in 0..world.machines.len() {
        world.machines[id].copy = Some((world.now, world.machines[id].env.kill()));
        world.crash(id, Loss::Process);
        world.machines[id].restore_copy(false, &mut world.random);
        world.machines[id].move_away();
        world.forget_synced(id);
    }
}

fn is_at_home(world: &World) -> bool {
    world.machines.iter().all(|machine| {
        let state = machine.process.as_ref().and_then(|process| process.node.cluster_state());
        let mut members = state.iter().flat_map(|state| &state.members);
        machine.is_ready() && members.any(|member| *member.peer_address == *machine.address)
    })
}

#[test]
fn all_nodes_come_back_however_their_starts_are_spread() {
    // In these, gossip from before the move arrives after it.
    let with_late_gossip = [123, 143, 487];
    for seed in (0..crate::schedules(100)).chain(with_late_gossip) {
        let members = if seed % 4 == 3 { 5 } else { 3 };
        let mut world = filled(seed, members, 0, 3);
        move_to_copies(&mut world);
        let first = world.random.index(members);
        for id in (first..members).chain(0..first) {
            let longest = Duration::from_millis(if world.random.chance(300) { 5_000 } else { 500 });
            let pause = world.random.time(Duration::ZERO, longest);
            world.run_until(world.now + pause, |_| false);
            let join = Vec::from_iter((id != first).then(|| world.machines[first].address.to_string()));
            world.machines[id].start(world.now, &world.plan, join, &mut world.random).unwrap();
            world.schedule_tick(id);
        }
        let is_back = world.run_until(world.now + READY_WITHIN, is_at_home);
        assert!(is_back, "seed {seed}: {:?}", Vec::from_iter((0..members).map(|id| world.problems_at(id))));
        assert_eq!(world.history.seen, [], "seed {seed}");
    }
}
