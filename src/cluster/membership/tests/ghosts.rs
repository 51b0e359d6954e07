//! Members that are gone for good are removed and do not return. Permanent members are never removed.

use super::simulator::{World, secs};
use crate::NodeId;
use crate::membership::{Change, Liveness};
use esker_test_depth::by_depth;

const QUARTER: u64 = 15 * 60;

fn knows(world: &World, id: NodeId) -> bool {
    world.running().any(|process| world.node(process).member(id).is_some())
}

#[test]
fn a_dead_member_is_removed_and_does_not_return() {
    for seed in 0..by_depth(1, 4) {
        let mut world = World::formed(seed, 4);
        world.network.loss_per_mille = 100;
        let ghost = world.id(3);
        world.kill(3);
        world.run_for(secs(QUARTER - 30));
        assert!(world.down_at_all(3), "seed {seed}: it is kept so long");
        world.run_for(secs(60));
        assert!(!knows(&world, ghost), "seed {seed}");
        world.run_for(secs(2 * QUARTER));
        assert!(!knows(&world, ghost), "seed {seed}");
        let times = world.log.iter().filter(|(_, _, change)| *change == Change::Forgotten(ghost)).count();
        assert_eq!(times, 3, "seed {seed}: each forgets it once");
        assert!(world.running().all(|process| world.node(process).forgotten.len() == 0), "seed {seed}");
    }
}

#[test]
fn late_and_suspended_nodes_do_not_keep_a_dead_member() {
    for seed in 0..by_depth(1, 4) {
        let mut world = World::formed(seed, 5);
        let ghost = world.id(4);
        world.kill(4);
        world.kill(3);
        world.run_for(secs(QUARTER - 60));
        // One node is suspended until long after all others have removed the member. Another one starts just
        // before the removal.
        world.pause(2, secs(3 * QUARTER));
        world.start(3);
        world.run_for(secs(10));
        assert!(world.node(3).member(ghost).is_some(), "seed {seed}");
        world.run_for(secs(120));
        assert!([0, 1, 3].iter().all(|process| world.node(*process).member(ghost).is_none()), "seed {seed}");
        world.run_for(secs(3 * QUARTER));
        assert!(!knows(&world, ghost), "seed {seed}");
        let back = world.log.iter().filter(|(_, _, change)| *change == Change::Joined(ghost)).count();
        assert_eq!(back, 5, "seed {seed}: four at the beginning and the late one, never again");
        let living = [world.id(0), world.id(1)];
        let forgot =
            world.log.iter().any(|(_, _, change)| living.iter().any(|id| *change == Change::Forgotten(*id)));
        assert!(!forgot, "seed {seed}: the sleeper knows that it slept");
        assert!(world.all_know_all(), "seed {seed}");
    }
}

#[test]
fn new_nodes_do_not_pass_on_a_dead_member() {
    for seed in 0..by_depth(1, 4) {
        let mut world = World::new(seed, 10);
        world.config.forget_after = secs(60);
        for process in 0..3 {
            world.start(process);
        }
        world.run_for(secs(10));
        let ghost = world.id(2);
        world.kill(2);
        // Each node starts 50 seconds after the previous one. If each node counted `forget_after` from when
        // it first heard of the dead member, it would pass that member on to the next node.
        for process in 3..10 {
            world.run_for(secs(50));
            world.start(process);
            if process > 3 {
                assert!(!knows(&world, ghost), "seed {seed}, before process {process}");
            }
        }
    }
}

#[test]
fn members_of_the_ring_are_never_removed() {
    for seed in 0..3 {
        let mut world = World::formed(seed, 3);
        let ring: Vec<NodeId> = (0..3).map(|process| world.id(process)).collect();
        for process in &mut world.processes[..3] {
            process.node.as_mut().unwrap().set_permanent(&ring, secs(0));
        }
        world.kill(2);
        world.run_for(secs(4 * QUARTER));
        assert!(world.down_at_all(2), "seed {seed}");
        // A node that is started after this learns of the dead member as soon as it knows the permanent
        // members.
        world.kill(1);
        world.start(1);
        world.processes[1].node.as_mut().unwrap().set_permanent(&ring, secs(0));
        world.run_for(secs(10));
        assert_eq!(world.liveness(1, 2), Some(Liveness::Down), "seed {seed}");
        world.start(2);
        assert!(world.until(secs(10), World::all_know_all).is_some(), "seed {seed}");
    }
}

#[test]
fn a_removed_member_can_return() {
    for seed in 0..by_depth(1, 4) {
        let mut world = World::formed(seed, 4);
        // For half of the seeds, the removed member resumes after a suspension. For the others, it restarts.
        if seed % 2 == 0 {
            world.pause(3, secs(QUARTER + 60));
        } else {
            world.kill(3);
        }
        world.run_for(secs(QUARTER + 50));
        let gone = world.id(3);
        assert!([0, 1, 2].iter().all(|process| world.node(*process).member(gone).is_none()), "seed {seed}");
        if seed % 2 == 1 {
            world.start(3);
        }
        world.run_for(secs(20));
        assert!(world.all_know_all(), "seed {seed}");
    }
}
