//! Starts from a copy of any age, also from before the first write and from before the cluster grew.
//!
//! A copy in which the node is the only voter needs nobody, so it goes on by itself until a member reaches
//! it. Meanwhile no node can know that it is old, and the clients of a schedule leave it alone. Whatever it
//! decides in that time, the members must keep their state.

use crate::faults::FaultEnd;
use crate::history::{Loss, MachineId};
use crate::linearizable;
use crate::plan::{Focus, Plan};
use crate::random::Random;
use crate::schedule::PATIENCE;
use crate::silent_damage::{self, KEYS, filled, store, write};
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use esker::Durability;
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::{Level, Operation, Request};
use esker_cluster::{ClusterState, Event};
use std::collections::BTreeSet;
use std::time::Duration;

const REJOINS: &str = "an older copy that has decided nothing rejoins";

/// What the reports count.
const OF_SOLE_VOTER: &str = "start on a copy from before the cluster grew";
const OF_MEMBER: &str = "start on a copy from while the cluster grew";

const SECOND: Duration = Duration::from_secs(1);

/// What happens in a schedule with old copies.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Copy(MachineId),
    /// The copy is put back, once the cluster has grown.
    PutBack(MachineId),
    /// The copy defines keyspaces, if no member has reached it yet.
    Decide(MachineId),
    /// Checks that the machine still has the directory with this creation time.
    Look(MachineId, u64),
}

#[derive(Default)]
pub(crate) struct Rollbacks {
    /// Whether the node is the only voter in the copy.
    is_of_sole_voter: bool,
    /// The machines that go on from such a copy, and have no state of the real cluster yet.
    on_their_own: BTreeSet<MachineId>,
}

/// A plan in which most or all machines join the first one, and one of them then starts on an old copy.
pub(crate) fn plan(seed: u64) -> Plan {
    let mut random = Random::new(!seed);
    let focus = [Focus::Growth, Focus::Growth, Focus::Moves][random.index(3)];
    let mut plan = if random.chance(300) {
        linearizable::plan(seed, &[focus], None)
    } else {
        Plan::with(seed, focus, None)
    };
    // The cluster must be grown well before the end.
    plan.machines.truncate(if focus == Focus::Growth { 3 } else { 4 });
    plan.network.lost /= 8;
    let first = if random.chance(700) { 1 } else { 2 };
    Plan {
        late: plan.machines.len() - first,
        replicas: 3,
        has_old_copies: true,
        run_for: 45 * SECOND,
        thinking: plan.thinking * 3,
        fault_every: plan.fault_every * 4,
        ..plan
    }
}

impl World {
    /// Schedules the copy and its return. The ring is not sealed yet.
    pub(crate) fn begin_rollbacks(&mut self) {
        let machine = if self.random.chance(750) { 0 } else { 1 };
        if self.random.chance(250) {
            return self.rollback_step(Step::Copy(machine));
        }
        let longest = if self.random.chance(600) { 3 * SECOND } else { self.plan.run_for / 2 };
        let delay = self.random.time(Duration::ZERO, longest);
        self.after(delay, ScheduledEvent::Rollback(Step::Copy(machine)));
    }

    pub(crate) fn rollback_step(&mut self, step: Step) {
        let pause = self.random.time(SECOND / 10, 2 * SECOND);
        let next = match step {
            Step::Copy(id) if self.copy_directory(id) => Step::PutBack(id),
            Step::PutBack(id) if self.may_put_back(id) => return self.put_back(id),
            Step::Decide(id) => return self.decide_alone(id),
            Step::Look(id, born) if self.machines[id].born != born => {
                return self.violated(REJOINS, format!("machine {id} needed an empty directory"));
            }
            Step::Look(id, _) if !self.rollbacks.on_their_own.contains(&id) => return,
            again => again,
        };
        if !self.healed {
            self.after(pause, ScheduledEvent::Rollback(next));
        }
    }

    /// Returns false if the machine is no running member.
    fn copy_directory(&mut self, id: MachineId) -> bool {
        let Some((node, state)) = self.known_at(id) else { return false };
        self.rollbacks.is_of_sole_voter = state.voters().eq([node]);
        self.machines[id].copy = Some((self.now, self.machines[id].env.kill()));
        true
    }

    fn may_put_back(&mut self, id: MachineId) -> bool {
        self.watch_budget();
        let knows_all = |machine: MachineId| {
            let state = self.known_at(machine).map(|(_, state)| state);
            state.is_some_and(|state| state.voters().count() == self.machines.len())
        };
        self.busy
            && self.machines[id].copy.is_some()
            && self.budget.destroyed().is_none()
            && self.has_all_members()
            && (0..self.machines.len()).all(knows_all)
    }

    fn put_back(&mut self, id: MachineId) {
        let is_of_sole_voter = self.rollbacks.is_of_sole_voter;
        let in_place = self.random.chance(500) && (is_of_sole_voter || self.machines[id].has_told(self.now));
        self.trace.note(self.now, || format!("machine {id} gets its old copy back, in place: {in_place}"));
        self.history.upkeep.push(if is_of_sole_voter { OF_SOLE_VOTER } else { OF_MEMBER });
        self.machines[id].restore_copy(in_place, &mut self.random);
        self.start_on_older_copy(id);
        if !is_of_sole_voter {
            return;
        }
        self.leave_on_its_own(id);
        self.machines[id].forgets = self.random.chance(500);
        if self.random.chance(300) {
            self.isolate(id, 5 * SECOND);
            self.start(id);
            self.after(3 * SECOND, ScheduledEvent::Rollback(Step::Decide(id)));
        } else {
            self.rollback_step(Step::Look(id, self.machines[id].born));
        }
    }

    fn leave_on_its_own(&mut self, id: MachineId) {
        self.rollbacks.on_their_own.insert(id);
        self.machines[id].astray = true;
    }

    fn isolate(&mut self, id: MachineId, time: Duration) {
        let others = (0..self.machines.len()).filter(|other| *other != id);
        let ways: Vec<_> = others.flat_map(|other| [(id, other), (other, id)]).collect();
        ways.iter().for_each(|(from, to)| self.network.cut(*from, *to));
        self.after(time, ScheduledEvent::FaultEnd(FaultEnd::Mend(ways)));
    }

    /// Creates fewer epochs than the cluster has since the copy, or as many, or more.
    fn decide_alone(&mut self, id: MachineId) {
        if self.rollbacks.on_their_own.contains(&id) {
            for number in 0..=self.random.below(20) {
                self.define_at(id, &format!("alone-{number}"));
            }
        }
    }

    fn define_at(&mut self, id: MachineId, name: &str) {
        let Some(process) = &mut self.machines[id].process else { return };
        let defined = process.node.define_keyspace(name, ConflictMode::Causal, 3);
        self.trace.note(self.now, || format!("machine {id} defines {name}: {defined:?}"));
        self.step(id, self.machines[id].life, Event::Tick);
    }

    /// Whether `machine`, which has just stored `state`, still goes on by itself from an old copy. Its states
    /// are not those of the cluster then.
    pub(crate) fn stays_on_its_own(&mut self, machine: MachineId, state: &ClusterState) -> bool {
        let is_of_cluster = self.epochs.get(&(state.cluster, state.epoch)) == Some(state);
        if is_of_cluster && state.voters().count() > 1 {
            self.rollbacks.on_their_own.remove(&machine);
        }
        self.rollbacks.on_their_own.contains(&machine)
    }
}

#[test]
fn no_old_copy_outranks_the_cluster() {
    crate::all_pass_until(plan, 100, |counts| counts.has(OF_SOLE_VOTER));
}

fn state_at(world: &World, machine: MachineId) -> Option<ClusterState> {
    world.known_at(machine).map(|(_, state)| state.clone())
}

/// Three members, of which the first has a copy from when it was alone. The first key was written since. A
/// fourth machine has not started.
fn grown(seed: u64) -> World {
    let mut world = filled(seed, 1, 3, 3);
    assert!(world.copy_directory(0));
    grow_to_three(&mut world);
    assert!((0..10).any(|_| write(&mut world, 0)), "seed {seed}");
    world
}

fn grow_to_three(world: &mut World) {
    (1..3).for_each(|id| world.start(id));
    let is_grown =
        |world: &World| (0..3).all(|id| state_at(world, id).is_some_and(|state| state.voters().count() == 3));
    assert!(world.run_until(world.now + PATIENCE, is_grown), "seed {}", world.plan.seed);
}

/// Starts the first machine on its copy. The others find its port open as soon as a server's would.
fn start_on_copy(world: &mut World, in_place: bool, join: Vec<String>) {
    world.crash(0, Loss::Process);
    world.machines[0].restore_copy(in_place, &mut world.random);
    world.forget_synced(0);
    world.run_until(world.now + 3 * SECOND, |_| false);
    world.machines[0].start(world.now, &world.plan, join, &mut world.random).unwrap();
    world.schedule_tick(0);
    for machine in (1..3).filter(|machine| !world.network.is_cut(*machine, 0)).collect::<Vec<_>>() {
        let (life, address) = (world.machines[machine].life, world.machines[0].address.clone());
        world.after(SECOND / 20, ScheduledEvent::Peer { machine, life, address, found: true });
    }
}

/// Reads the first key through the first machine. Returns whether that was answered.
fn read(world: &mut World) -> bool {
    let (op, key) = (world.clients.extra_op(), world.clients.keys()[0].clone());
    let request = Request {
        keyspace: KEYSPACE,
        operation: Operation::Get { key, context: None },
        level: Level::Quorum,
        sloppy: false,
        durability: Durability::Synced,
        timeout: SECOND,
    };
    world.ask(None, op, 0, 0, request);
    world.run_until(world.now + 2 * SECOND, |world| world.requests.is_over(op));
    world.run_until(world.now + SECOND / 50, |_| false);
    world.history.reads.last().is_some_and(|read| read.found().is_some())
}

#[track_caller]
fn assert_rejoins_without_a_stale_read(mut world: World) {
    let seed = world.plan.seed;
    assert!((0..500).any(|_| read(&mut world)), "seed {seed}");
    let has_rejoined =
        |world: &World| world.machines[0].is_ready() && state_at(world, 0) == state_at(world, 1);
    assert!(world.run_until(world.now + PATIENCE, has_rejoined), "seed {seed}");
    assert_eq!(crate::checkers::check(&world.history), [], "seed {seed}");
}

#[test]
fn a_copy_from_before_the_growth_gives_no_old_value() {
    for (seed, (in_place, has_join)) in
        (0..).zip([(false, false), (false, true), (true, false), (true, true)])
    {
        let mut world = grown(seed);
        let join = if has_join { world.others(0) } else { Vec::new() };
        start_on_copy(&mut world, in_place, join);
        assert_rejoins_without_a_stale_read(world);
    }
}

/// How many keys have a value in the store of each of the first three machines.
fn values(world: &World) -> Vec<usize> {
    let has_value = |id, key| store(world, id).get(KEYSPACE, key, 0).unwrap().is_some();
    (0..3).map(|id| world.clients.keys().iter().filter(|key| has_value(id, key)).count()).collect()
}

#[test]
fn a_copy_brings_back_nothing_that_the_single_node_has_deleted() {
    let modes = [ConflictMode::Causal, ConflictMode::LastWriteWins, ConflictMode::Linearizable];
    for (seed, mode) in (0..18).map(|seed| (seed, modes[seed as usize / 6])) {
        let mut world = World::new(Plan { mode, ..silent_damage::plan(seed, 1, 3, 3) }, TraceMode::Nothing);
        assert!(world.form());
        let has_value = |world: &World, index: usize| {
            store(world, 0).get(KEYSPACE, &world.clients.keys()[index], 0).unwrap().is_some()
        };
        for index in 0..KEYS {
            assert!((0..10).any(|_| write(&mut world, index) || has_value(&world, index)), "seed {seed}");
        }
        if seed % 4 == 1 {
            world.crash(0, Loss::Process);
            world.start(0);
            world.run_until(world.now + SECOND, |_| false);
        }
        assert!(world.copy_directory(0));
        for key in &world.clients.keys()[KEYS / 2..] {
            // A server deletes like this while it is alone.
            store(&world, 0).remove(KEYSPACE, key, Durability::Buffered).unwrap();
        }
        grow_to_three(&mut world);
        assert_eq!(store(&world, 1).settlement().settled.0, 0, "no period may help");
        world.crash(0, Loss::Process);
        if seed % 3 == 0 {
            // The second store is rebuilt beside the copy, and reads the deleted values from it.
            world.crash(1, Loss::Process);
            world.machines[1].wipe(&mut world.random);
            world.start(1);
        }
        let join = world.others(0);
        start_on_copy(&mut world, seed % 2 == 0, join);
        if seed % 3 == 0 {
            let has_loss = |world: &World| world.problems_at(1).iter().any(|problem| problem.kind == "loss");
            assert!(world.run_until(world.now + PATIENCE, has_loss), "seed {seed}");
            (0..2).for_each(|id| world.command(id, Event::AcceptLoss));
        }
        let is_even = |world: &World| {
            world.machines[..3].iter().all(|machine| machine.is_ready()) && values(world) == [KEYS / 2; 3]
        };
        assert!(world.run_until(world.now + PATIENCE, is_even), "seed {seed}: {:?}", values(&world));
    }
}

/// Three members, of which the first `restored` ones have just started on copies from before a write.
fn with_copies_put_back(seed: u64, restored: usize) -> World {
    let mut world = filled(seed, 3, 0, 3);
    (0..3).for_each(|id| assert!(world.copy_directory(id)));
    assert!((0..10).any(|_| write(&mut world, 0)), "seed {seed}");
    (0..3).for_each(|id| world.crash(id, Loss::Process));
    for id in 0..restored {
        world.machines[id].restore_copy(false, &mut world.random);
        world.forget_synced(id);
    }
    for id in 0..3 {
        world.start(id);
        world.run_until(world.now + SECOND * (seed % 3) as u32, |_| false);
    }
    world
}

fn are_all_ready(world: &World) -> bool {
    world.machines.iter().all(|machine| machine.is_ready())
}

#[test]
fn a_quorum_of_old_copies_waits_for_an_operator() {
    for seed in 0..6 {
        let mut world = with_copies_put_back(seed, 2);
        assert!(!world.run_until(world.now + 30 * SECOND, are_all_ready), "seed {seed}");
        assert!(world.problems_at(2).iter().any(|problem| problem.kind == "loss"), "seed {seed}");
        world.command(0, Event::AcceptLoss);
        assert!(world.run_until(world.now + PATIENCE, are_all_ready), "seed {seed}");
    }
}

#[test]
fn old_copies_of_all_directories_are_a_deliberate_rollback() {
    for seed in 0..30 {
        let mut world = with_copies_put_back(seed, 3);
        assert!(world.run_until(world.now + PATIENCE, are_all_ready), "seed {seed}");
    }
}

#[test]
fn a_copy_waits_for_the_nodes_in_its_join() {
    let mut world = grown(1);
    (1..3).for_each(|id| world.crash(id, Loss::Process));
    let join = world.others(0);
    start_on_copy(&mut world, false, join);
    world.run_until(world.now + 20 * SECOND, |_| false);
    assert!(!read(&mut world));
    assert!(world.problems_at(0).iter().any(|problem| problem.text.contains("without `join`")));
    (1..3).for_each(|id| world.start(id));
    assert_rejoins_without_a_stale_read(world);
}

#[test]
fn a_copy_of_a_node_that_is_really_alone_goes_on() {
    let mut world = filled(1, 1, 2, 3);
    assert!(world.copy_directory(0));
    start_on_copy(&mut world, false, Vec::new());
    world.run_until(world.now + SECOND / 2, |_| false);
    assert!(read(&mut world) && write(&mut world, 0));
}

#[test]
fn a_copy_that_has_grown_again_leaves_the_members_alone() {
    // The copy's epoch ends up below the cluster's, or above.
    for keyspaces in [0, 10] {
        let mut world = grown(keyspaces);
        let before = state_at(&world, 1);
        (1..3).for_each(|id| world.crash(id, Loss::Process));
        start_on_copy(&mut world, false, Vec::new());
        [0, 3].into_iter().for_each(|id| world.leave_on_its_own(id));
        world.run_until(world.now + SECOND, |_| false);
        (0..keyspaces).for_each(|number| world.define_at(0, &format!("alone-{number}")));
        world.start(3);
        let has_two = |world: &World| state_at(world, 0).is_some_and(|state| state.voters().count() == 2);
        assert!(world.run_until(world.now + PATIENCE, has_two));

        let born = world.machines[0].born;
        (1..3).for_each(|id| world.start(id));
        assert!(world.run_until(world.now + PATIENCE, |world| world.machines[0].born != born), "it goes on");
        assert_eq!([state_at(&world, 1), state_at(&world, 2)], [before.clone(), before]);
        assert_eq!(world.history.seen, []);
    }
}

/// The leader's last state has reached nobody, and neither has a mark that could reveal the rollback.
#[test]
fn a_leader_that_was_rolled_back_unseen_uses_no_epoch_again() {
    let mut world = filled(1, 3, 0, 3);
    world.run_until(world.now + 3 * SECOND, |_| false);
    world.isolate(0, SECOND);
    assert!(world.copy_directory(0));
    let epoch = world.state.as_ref().unwrap().epoch;
    world.define_at(0, "lost");
    assert!(world.run_until(world.now + SECOND / 2, |world| world.state.as_ref().unwrap().epoch > epoch));
    start_on_copy(&mut world, true, Vec::new());
    world.run_until(world.now + 3 * SECOND, |_| false);
    world.define_at(0, "kept");
    let has_it = |world: &World| {
        state_at(world, 1).is_some_and(|state| state.keyspaces.iter().any(|keyspace| keyspace.name == "kept"))
    };
    assert!(world.run_until(world.now + PATIENCE, has_it));
    assert_eq!(world.history.seen, []);
}
