//! Damage in tables that no client reads and no compaction meets. Scrubbing must find it. A copy must not
//! turn it into missing keys.

use crate::history::{Loss, MachineId, OpId};
use crate::plan::{Focus, MachinePlan, NetworkPlan, Plan};
use crate::schedule::PATIENCE;
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::World;
use esker::Durability;
use esker_cluster::Event;
use esker_cluster::request::{Level, Operation, Request};
use esker_cluster::store::{Change, Store, StoreOperation, StoreOutcome};
use std::time::Duration;

pub(crate) const KEYS: usize = 100;
const SECOND: Duration = Duration::from_secs(1);

/// A plan with equal machines, of which `late` ones do not start with the others.
pub(crate) fn plan(seed: u64, members: usize, late: usize, replicas: u8) -> Plan {
    let machine = MachinePlan { dc: "dc1".into(), zone: "z0".into(), weight: 1, skew_millis: 0, slowness: 1 };
    let drawn = Plan::with(seed, Focus::Everything, None);
    let network = NetworkPlan { late: 0, lost: 0, damaged: 0, ..drawn.network };
    let machines = vec![machine; members + late];
    Plan { machines, late, replicas, network, hot_keys: KEYS, cold_keys: 0, ..drawn }
}

/// A cluster with all keys in tables. `late` further machines have not started.
pub(crate) fn filled(seed: u64, members: usize, late: usize, replicas: u8) -> World {
    let mut world = World::new(plan(seed, members, late, replicas), TraceMode::Nothing);
    assert!(world.form());
    fill(&mut world, members);
    world
}

pub(crate) fn fill(world: &mut World, members: usize) {
    for index in 0..KEYS {
        let is_written = (0..10).any(|_| write(world, index));
        assert!(is_written, "seed {}", world.plan.seed);
    }
    (0..members).for_each(|machine| store(world, machine).db().flush().unwrap());
}

pub(crate) fn write(world: &mut World, index: usize) -> bool {
    // Long values are stored apart from their records.
    let value = |op: OpId| op.to_le_bytes().repeat(1 + index % 2 * 20).into();
    change(world, index, |op| Change::Put { value: value(op), expires_at: None })
}

/// Changes a key on all its replicas. Returns whether that was acknowledged.
pub(crate) fn change(world: &mut World, index: usize, change_of: impl Fn(OpId) -> Change) -> bool {
    let (op, key) = (world.clients.extra_op(), world.clients.keys()[index].clone());
    let request = Request {
        keyspace: KEYSPACE,
        operation: Operation::Write { key, change: change_of(op), context: None },
        level: Level::All,
        sloppy: false,
        durability: Durability::Synced,
        timeout: SECOND,
    };
    world.ask(None, op, index, 0, request);
    world.run_until(world.now + 2 * SECOND, |world| world.requests.is_over(op));
    world.history.writes[&op].acknowledged().is_some() || world.run_until(world.now + SECOND, |_| false)
}

pub(crate) fn store(world: &World, machine: MachineId) -> &Store {
    &world.machines[machine].process.as_ref().unwrap().store
}

/// How many keys a store has with their values, and how many it cannot read.
fn census(world: &World, machine: MachineId) -> (usize, usize) {
    let (mut intact, mut unreadable) = (0, 0);
    for key in world.clients.keys() {
        let read = StoreOperation::Read { keyspace: KEYSPACE, key: key.clone(), bodies: true };
        match store(world, machine).execute(read).0 {
            StoreOutcome::Set { set } => intact += usize::from(!set.siblings().is_empty()),
            _ => unreadable += 1,
        }
    }
    (intact, unreadable)
}

fn restart(world: &mut World, machine: MachineId) {
    world.crash(machine, Loss::Process);
    world.start(machine);
}

/// Flips a bit in the first block of records of machine 0. A second call puts it back.
fn flip_records(world: &mut World) {
    flip_table(world, 0, 0);
}

/// The same for any machine, and for its table of records with this rank by age.
fn flip_table(world: &mut World, machine: MachineId, rank: usize) {
    let view = store(world, machine).db().keyspace("default.heads").unwrap().view().unwrap();
    let mut numbers = Vec::from_iter(view.tables().iter().map(|table| table.number));
    numbers.sort_unstable();
    drop(view);
    world.machines[machine].env.flip(format!("store/{:06}.sst", numbers[rank]), 100, 1).unwrap();
    world.forget_synced(machine);
    restart(world, machine);
}

/// Lets all machines scrub until `is_done`, for at most `time`.
fn scrub_until(world: &mut World, time: Duration, is_done: impl Fn(&World) -> bool) -> bool {
    (0..time.as_secs()).any(|_| {
        world.machines.iter().for_each(|machine| machine.scrub_for(SECOND));
        world.run_until(world.now + SECOND, |_| false);
        is_done(world)
    })
}

fn waits_for_operator(world: &World, machine: MachineId) -> bool {
    let problems =
        world.machines[machine].process.as_ref().map(|process| process.node.problems(Level::Quorum));
    problems.iter().flatten().any(|problem| problem.text.contains("cannot copy some keys"))
}

#[test]
fn scrubbing_finds_and_heals_what_nobody_reads() {
    for seed in 0..crate::schedules(100) {
        let mut world = filled(seed, 3, 0, 3);
        let victim = world.random.index(3);
        // Unless the machine restarts, its memory hides the damage from reads.
        assert_eq!(census(&world, victim), (KEYS, 0));
        world.machines[victim].damage_table(&mut world.random).unwrap();
        world.forget_synced(victim);
        if seed % 2 == 0 {
            restart(&mut world, victim);
        }
        let is_found = |world: &World| store(world, victim).db().stats().unreadable_tables > 0;
        world.run_until(world.now + 10 * SECOND, |_| false);
        assert!(!is_found(&world) && scrub_until(&mut world, 20 * SECOND, is_found), "seed {seed}");
        world.replace_damaged_tables();
        assert!(scrub_until(&mut world, PATIENCE, |world| census(world, victim) == (KEYS, 0)), "seed {seed}");
        assert!(store(&world, victim).db().verify().unwrap().is_intact());
        assert_eq!(world.history.seen, [], "seed {seed}");
    }
}

#[test]
fn a_join_waits_until_the_only_copy_can_be_read() {
    let mut world = filled(1, 1, 1, 3);
    flip_records(&mut world);
    let before = census(&world, 0);
    world.start(1);
    // That is long enough to give up a table. After the restart, the digests of both stores are equal.
    for _ in 0..2 {
        scrub_until(&mut world, PATIENCE, |_| false);
        assert!(waits_for_operator(&world, 1));
        assert_eq!(census(&world, 0), before);
        restart(&mut world, 1);
    }
    assert!(scrub_until(&mut world, PATIENCE, |world| waits_for_operator(world, 1)));
    flip_records(&mut world);
    assert!(scrub_until(&mut world, PATIENCE, World::has_all_members));
    assert_eq!(census(&world, 1), (KEYS, 0));
}

#[test]
fn a_drain_takes_damaged_keys_from_other_replicas_or_waits() {
    for replicas in [1, 3] {
        let mut world = filled(2, usize::from(replicas) + 1, 0, replicas);
        flip_records(&mut world);
        assert_ne!(census(&world, 0).1, 0);
        world.left.insert(0, world.machines[0].life);
        world.command(0, Event::Drain);
        let has_left = |world: &World| world.state.as_ref().unwrap().members.len() == usize::from(replicas);
        if replicas == 1 {
            assert!(!world.run_until(world.now + PATIENCE, has_left) && waits_for_operator(&world, 1));
            world.command(1, Event::AcceptLoss);
        }
        assert!(world.run_until(world.now + PATIENCE, has_left), "{replicas} replicas");
        assert!(replicas == 1 || (1..4).all(|machine| census(&world, machine) == (KEYS, 0)));
    }
}

#[test]
fn a_rebuild_waits_if_the_lost_and_the_damaged_copy_are_a_quorum() {
    for replicas in [2, 3, 5] {
        let mut world = filled(3, replicas.into(), 0, replicas);
        flip_records(&mut world);
        world.wipe(1);
        let is_rebuilt = |world: &World| world.machines[1].is_ready();
        if replicas < 5 {
            assert!(scrub_until(&mut world, PATIENCE, |world| waits_for_operator(world, 1)));
            world.command(1, Event::AcceptLoss);
        }
        assert!(scrub_until(&mut world, PATIENCE, is_rebuilt), "{replicas} replicas");
        assert_eq!(census(&world, 1).0 == KEYS, replicas > 2);
    }
}

fn reports_loss(world: &World, machine: MachineId) -> bool {
    world.problems_at(machine).iter().any(|problem| problem.kind == "loss")
}

fn are_intact(world: &World) -> bool {
    (0..3).all(|machine| store(world, machine).db().verify().unwrap().is_intact())
}

#[test]
fn keys_that_are_rotten_on_a_quorum_fail_until_the_loss_is_accepted() {
    for rotten in [3, 2] {
        let mut world = filled(4, 3, 0, 3);
        (0..rotten).for_each(|machine| flip_table(&mut world, machine, 0));
        let before = census(&world, 0);
        assert_ne!(before.1, 0);
        // At first the others do not know of their damage.
        (0..20).for_each(|_| world.machines[0].scrub_for(SECOND));
        world.run_until(world.now + 2 * PATIENCE, |_| false);
        scrub_until(&mut world, 2 * PATIENCE, |_| false);
        assert_eq!(census(&world, 0), before);
        assert!((0..3).all(|machine| reports_loss(&world, machine)));
        (0..rotten).for_each(|machine| world.command(machine, Event::AcceptLoss));
        let left = if rotten == 3 { before.0 } else { KEYS };
        let is_over =
            |world: &World| (0..3).all(|id| census(world, id) == (left, 0) && !reports_loss(world, id));
        assert!(scrub_until(&mut world, PATIENCE, is_over), "{rotten} rotten");
        assert!(scrub_until(&mut world, PATIENCE, are_intact) && is_over(&world), "{rotten} rotten");
    }
}

/// A cluster in which all members are replicas, and the first two are rotten in different keys.
fn rotten_in_different_keys(members: usize, late: usize) -> World {
    const IN_A_TABLE: usize = 8;
    let mut world = filled(5, members, late, members as u8);
    // The key ranges of the new tables overlap.
    for table in 0..2 {
        (0..IN_A_TABLE).for_each(|index| assert!(write(&mut world, table * IN_A_TABLE + index)));
        (0..members).for_each(|machine| store(&world, machine).db().flush().unwrap());
    }
    for machine in 0..2 {
        flip_table(&mut world, machine, machine + 1);
        assert_ne!(census(&world, machine).1, 0);
    }
    world
}

#[test]
fn replicas_that_are_rotten_in_different_keys_heal() {
    let mut world = rotten_in_different_keys(3, 0);
    let is_over = |world: &World| are_intact(world) && (0..3).all(|id| census(world, id) == (KEYS, 0));
    assert!(scrub_until(&mut world, 3 * PATIENCE, is_over));
}

#[test]
fn a_join_ends_although_replicas_are_rotten_in_different_keys() {
    let mut world = rotten_in_different_keys(3, 1);
    world.start(3);
    // Nobody scrubs, so nothing is healed meanwhile.
    world.run_until(world.now + PATIENCE, |world| world.has_all_members() || waits_for_operator(world, 3));
    assert!(world.has_all_members());
    let stored = world.history.keys.iter().filter(|facts| facts.replicas.contains(&3)).count();
    assert_eq!(census(&world, 3), (stored, 0));
}

#[test]
fn a_rebuild_ends_although_replicas_are_rotten_in_different_keys() {
    let mut world = rotten_in_different_keys(5, 0);
    world.wipe(4);
    let is_rebuilt = |world: &World| world.machines[4].is_ready();
    world.run_until(world.now + PATIENCE, |world| is_rebuilt(world) || waits_for_operator(world, 4));
    assert!(is_rebuilt(&world));
    assert_eq!(census(&world, 4), (KEYS, 0));
}
