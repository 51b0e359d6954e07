//! A whole schedule: the cluster forms, is used while faults happen, is healed, comes to rest and is checked.

use crate::history::{FinalCopy, History, KeyFacts, Known, Loss, MachineId, Outcome, Violation};
use crate::machine::{Machine, PERIODS};
use crate::plan::{Focus, Plan};
use crate::trace::{Trace, TraceMode};
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use crate::{bad_tables, checkers, history::OpId};
use checkers::equal_copies;
use esker::{Durability, Slice};
use esker_cluster::causality::{Period, millis_of};
use esker_cluster::request::{Level, Operation, Request};
use esker_cluster::ring::Token;
use esker_cluster::store::{DigestRange, KeyspaceDefinition, Parts, StoreOperation, StoreOutcome};
use esker_cluster::{ClusterState, NodeId};
use std::time::Duration;

/// The result of a schedule.
pub(crate) struct ScheduleResult {
    pub(crate) history: History,
    pub(crate) violations: Vec<Violation>,
    pub(crate) trace: Trace,
    pub(crate) events: u64,
    pub(crate) faults: u64,
}

/// How long the cluster has for each change that it must complete by itself, in simulated time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(90);

/// The kinds of problems that a plan brings about on purpose.
const OF_SETTINGS: [&str; 3] = ["few_copies", "few_local_copies", "option_differs"];

pub(crate) const COMES_BACK: &str = "a healed cluster comes back";
const CONVERGES: &str = "replicas become equal without reads";
const DELETES_END: &str = "deletes leave nothing";
const MENDED: &str = "damaged tables are replaced";

/// Runs the schedule of a plan.
pub(crate) fn run(plan: Plan, keep: TraceMode) -> ScheduleResult {
    let mut world = World::new(plan, keep);
    if world.plan.has_bad_tables {
        if world.form() {
            bad_tables::run(&mut world);
        }
        let World { history, trace, events, faults, .. } = world;
        return ScheduleResult { violations: history.seen.clone(), history, trace, events, faults };
    }
    if world.form() {
        world.work();
        world.heal();
        if (world.plan.focus != Focus::Recovery || world.recover()) && world.settle() {
            world.correct_clocks();
            if world.plan.has_collections {
                world.read_collections()
            } else {
                world.end_deletes()
            }
            if !world.history.rotten_copies.is_empty() {
                // Records in a damaged block go only with their table, whose replacement waits for right
                // clocks.
                world.end_moves();
            }
            world.end_problems();
            world.look();
        }
    }
    let World { history, trace, events, faults, .. } = world;
    let violations = checkers::check(&history);
    ScheduleResult { history, violations, trace, events, faults }
}

impl World {
    /// Forms the cluster. Messages may be lost already.
    pub(crate) fn form(&mut self) -> bool {
        self.start(0);
        let count = self.plan.machines.len() - self.plan.late;
        for machine in 1..count {
            let delay = self.random.time(Duration::from_millis(5), Duration::from_millis(300));
            self.after(delay, ScheduledEvent::Start(machine));
        }
        let formed = |world: &World| {
            let joined = world.state.as_ref().is_some_and(|state| state.members.len() == count);
            joined && world.machines[..count].iter().all(|machine| machine.is_ready())
        };
        let mut is_formed = self.run_until(PATIENCE, formed);
        if is_formed && self.plan.late == 0 && self.random.chance(150) {
            // Requests to join that are under way must not reach the founder's next process.
            let end = self.now + Duration::from_secs(1);
            self.run_until(end, |_| false);
            // There is no data yet, but only the founder can seal the ring. So it must come back from an
            // empty directory.
            self.wipe(0);
            // The others remember a higher mark, and the node cannot know that no data was lost.
            self.machines[0].restored = true;
            is_formed = self.run_until(self.now + PATIENCE, formed);
        }
        if !is_formed {
            let members = self.state.as_ref().map_or(0, |state| state.members.len());
            self.violated("a cluster forms", format!("{members} of {count} machines became members"));
        }
        is_formed
    }

    /// Runs the clients and the faults.
    fn work(&mut self) {
        self.busy = true;
        if self.plan.has_old_copies {
            self.begin_rollbacks();
        }
        for client in 0..self.clients.len() {
            let delay = self.clients.thinks(client);
            self.after(delay, ScheduledEvent::Client(client));
        }
        // The first write seals the ring before any fault happens, because every member is needed for it.
        let patience = self.now + Duration::from_secs(10);
        self.run_until(patience, |world| world.state.as_ref().is_some_and(|state| state.ring.is_some()));
        match self.plan.focus {
            Focus::Recovery => self.begin_recovery(),
            _ => self.begin_changes(),
        }
        if self.plan.only_wrong_clock.is_some() {
            self.next_lease();
        }
        if self.plan.has_upkeep {
            self.begin_upkeep();
        }
        self.after(Duration::from_millis(500), ScheduledEvent::Fault);
        self.after(Duration::from_secs(1), ScheduledEvent::Compact);
        let end = self.now + self.plan.run_for;
        self.run_until(end, |_| false);
        self.busy = false;
    }

    /// Schedules what operators do while the clients run.
    fn begin_changes(&mut self) {
        let count = self.plan.machines.len();
        for machine in count - self.plan.late..count {
            let delay = self.random.time(Duration::from_millis(200), self.plan.run_for / 2);
            self.after(delay, ScheduledEvent::Start(machine));
        }
        let may_drain = self.plan.focus != Focus::Operators && !self.plan.has_old_copies;
        if self.plan.late > 0 && may_drain && self.random.chance(500) {
            let machine = self.random.index(count);
            let delay = self.random.time(self.plan.run_for / 4, self.plan.run_for);
            self.after(delay, ScheduledEvent::Drain(machine));
        }
        if self.plan.focus == Focus::Leavers {
            for machine in 0..self.random.index(count) {
                let delay = self.random.time(Duration::ZERO, self.plan.run_for / 2);
                self.after(delay, ScheduledEvent::Drain(machine));
            }
        }
        match self.plan.focus {
            Focus::Copies => self.after(Duration::from_secs(1), ScheduledEvent::Resize),
            Focus::GoneForGood => self.after(Duration::from_secs(1), ScheduledEvent::Lose),
            Focus::Operators => {
                (0..2).for_each(|_| self.after(Duration::from_secs(1), ScheduledEvent::Operate))
            }
            _ => {}
        }
        if self.plan.first_mode.is_some() {
            let delay = self.random.time(Duration::from_millis(300), self.plan.run_for / 4);
            self.after(delay, ScheduledEvent::ChangeMode);
        }
        self.after(Duration::from_secs(1), ScheduledEvent::AcceptLoss);
        let definitions = if self.plan.focus == Focus::Leaders { 30 } else { self.random.below(5) };
        for _ in 0..definitions {
            let delay = self.random.time(Duration::ZERO, self.plan.run_for);
            self.after(delay, ScheduledEvent::Define);
        }
        for _ in 0..self.plan.clears {
            let delay = self.random.time(Duration::ZERO, self.plan.run_for);
            self.after(delay, ScheduledEvent::Clear);
        }
    }

    /// Ends all faults.
    fn heal(&mut self) {
        self.trace.note(self.now, || "HEAL".to_owned());
        // First every open request is answered, or its client gives up.
        let end = self.now + Duration::from_millis(2_500);
        self.run_until(end, |_| false);
        self.network.heal();
        self.healed = true;
        self.recovery.away.clear();
        self.end_drains();
        for id in 0..self.machines.len() {
            self.machines[id].env.clear_faults();
            self.machines[id].slowness = 1;
            self.machines[id].ahead_millis = 0;
            if self.machines[id].is_copy || self.recovery.gone.contains(&id) {
                if self.machines[id].process.is_some() {
                    self.crash(id, Loss::Process);
                }
                continue;
            }
            self.machines[id].forgets = false;
            if self.machines[id].spoiled {
                self.replace_disk(id);
            }
            // After a disk failure a store is read-only until it is opened again. If the disk was only full,
            // the node stays read-only until `Event::Recovered`, which the simulation does not send.
            let stuck = self.machines[id].process.as_ref().is_some_and(|process| {
                process.store.is_writable().is_err() || process.node.status().read_only.is_some()
            });
            if stuck || self.has_outdated_join(id) {
                self.crash(id, Loss::Process);
            }
            self.start(id);
        }
        for id in 0..self.machines.len() {
            let life = self.machines[id].life;
            let lost: Vec<_> = self.machines[id].lost.iter().cloned().collect();
            for address in lost {
                let there =
                    self.machine_at(&address).is_some_and(|other| self.machines[other].process.is_some());
                if there {
                    self.after(
                        Duration::from_millis(20),
                        ScheduledEvent::Peer { machine: id, life, address, found: true },
                    );
                }
            }
        }
    }

    /// Gives a machine of a healed cluster an empty disk.
    pub(crate) fn replace_disk(&mut self, id: MachineId) {
        self.machines[id].wipe(&mut self.random);
        self.move_back(id);
        self.lost(id, Loss::Directory);
        self.forget_synced(id);
    }

    /// Whether a node belongs to no cluster, and every member has moved away from the addresses in its
    /// `join`. Such a node cannot find the cluster until an operator restarts it with the current addresses.
    fn has_outdated_join(&self, id: MachineId) -> bool {
        let (Some(process), Some(state)) = (&self.machines[id].process, &self.state) else { return false };
        let is_member = |address: &String| {
            self.machine_at(address).is_some()
                && state.members.iter().any(|member| member.peer_address == *address)
        };
        process.store.identity().cluster == 0 && !process.join.iter().any(is_member)
    }

    fn settle(&mut self) -> bool {
        let count = self.plan.machines.len();
        if self.plan.focus == Focus::Leavers {
            // The leader may be about to let a machine leave.
            let end = self.now + Duration::from_secs(5);
            self.run_until(end, |_| false);
        }
        let end = self.now + PATIENCE;
        let ready = self.run_until(end, |world| {
            let must_change = world.plan.late > 0 || world.plan.focus.gives_keys_up();
            (!must_change || world.has_all_members())
                && world.has_planned_copies()
                && world.has_planned_mode()
                && world.machines[..count].iter().all(|machine| machine.is_ready())
                && (world.plan.focus != Focus::Operators || world.outage.is_none() && world.departures() == 0)
        });
        if !ready {
            let not: Vec<usize> = (0..count).filter(|id| !self.machines[*id].is_ready()).collect();
            self.violated(COMES_BACK, format!("machines {not:?} do not get their data back"));
            return false;
        }
        let quiet = self.now + Duration::from_secs(5);
        self.run_until(quiet, |_| false);
        self.leave_at_rest();
        self.converge();
        if self.history.rotten_copies.is_empty() {
            self.end_moves();
        }
        // Twice, because the first reads repair replicas, and the second ones must find them repaired.
        for _ in 0..2 {
            if !self.read_everything() {
                return false;
            }
        }
        true
    }

    /// Waits until all writes are settled: every replica is known to have them. Then nothing of deleted keys
    /// may remain.
    fn end_deletes(&mut self) {
        // It takes long, so not every schedule does it.
        let count = self.plan.machines.len();
        let is_damaged = |machine: &Machine| !machine.damaged_tables.is_empty();
        let damaged = self.machines[..count].iter().any(is_damaged);
        if !matches!(self.plan.focus, Focus::Deletes | Focus::Clocks)
            && !self.plan.seed.is_multiple_of(4)
            && !damaged
        {
            return;
        }
        let counters =
            self.copies().into_iter().filter_map(|copy| Some(copy.known.ok()?.clock.max_counter()));
        let Period(newest) = PERIODS.at(millis_of(counters.max().unwrap_or(0)));
        let written = self.last_period().max(Period(newest + 1));
        let end = self.now + PATIENCE;
        if !self.run_until(end, |world| world.has_settled(written)) {
            let settlements: Vec<_> = self.machines[..count]
                .iter()
                .filter_map(|machine| Some(machine.process.as_ref()?.store.settlement()))
                .collect();
            self.violated(DELETES_END, format!("{written:?} is not settled: {settlements:?}"));
            return;
        }
        if damaged {
            self.replace_damaged_tables();
            // What was lost with a table must be verified again before records are dropped.
            let is_verified = |machine: &Machine| {
                machine.process.as_ref().is_some_and(|process| process.store.settlement().verified >= written)
            };
            let end = self.now + PATIENCE * 2;
            self.run_until(end, |world| world.machines[..count].iter().all(is_verified));
        }
        // Values that are stored separately are removed in two steps.
        for _ in 0..2 {
            self.machines[..count].iter().for_each(Machine::compact);
            let end = self.now + Duration::from_secs(12);
            self.run_until(end, |_| false);
        }
        for copy in self.copies() {
            let (machine, key) = (&self.machines[copy.machine], &self.clients.keys()[copy.key]);
            let was_written = self.history.created_versions_of(copy.key).next().is_some();
            let has_ended = copy.known.is_ok_and(|known| {
                let watermark = known.clock.watermark();
                known.siblings.is_empty() && known.clock.entries().iter().all(|dot| dot.counter <= watermark)
            });
            if was_written && has_ended {
                self.history.removed += 1;
                if machine.has_record(key) {
                    let name = &self.history.keys[copy.key].name;
                    self.violated(DELETES_END, format!("machine {} has a record of {name}", copy.machine));
                    return;
                }
            }
        }
    }

    /// Waits until no node reports a problem, except with the settings that the plan has chosen.
    pub(crate) fn end_problems(&mut self) {
        let end = self.now + PATIENCE;
        loop {
            let mut problems = (0..self.plan.machines.len()).flat_map(|machine| self.problems_at(machine));
            let Some(problem) = problems.find(|problem| !OF_SETTINGS.contains(&problem.kind)) else { return };
            if self.now >= end {
                return self.violated("problems end with their causes", format!("{problem:?}"));
            }
            self.run_until(self.now + Duration::from_secs(1), |_| false);
        }
    }

    /// Waits until every damaged table is replaced. Scrubbing finds the damage.
    pub(crate) fn replace_damaged_tables(&mut self) {
        // This takes longer than other changes: clocks may be ahead, so a store keeps a damaged table for
        // another minute.
        let (count, end) = (self.plan.machines.len(), self.now + PATIENCE * 2);
        loop {
            let machines = &mut self.machines[..count];
            machines.iter_mut().for_each(Machine::look_at_damage);
            let Some(machine) = machines.iter().position(|machine| !machine.damaged_tables.is_empty()) else {
                return;
            };
            if self.now >= end {
                return self.violated(MENDED, format!("machine {machine} has a damaged table"));
            }
            machines[machine].scrub_for(Duration::from_secs(1));
            let later = self.now + Duration::from_secs(1);
            self.run_until(later, |_| false);
        }
    }

    /// Waits until no machine has records of partitions that moved to others.
    fn end_moves(&mut self) {
        if self.plan.focus != Focus::Moves && !self.plan.focus.gives_keys_up() {
            return;
        }
        let has_too_much = |world: &World| {
            let keys = || world.clients.keys().iter().zip(&world.history.keys);
            (0..world.plan.machines.len()).find_map(|id| {
                let is_left = |(key, facts): &(&Slice, &KeyFacts)| {
                    !facts.replicas.contains(&id) && world.machines[id].has_record(key)
                };
                keys().find(is_left).map(|(_, facts)| format!("machine {id} has a record of {}", facts.name))
            })
        };
        let end = self.now + PATIENCE;
        if !self.run_until(end, |world| has_too_much(world).is_none()) {
            let what = has_too_much(self).unwrap_or_default();
            self.violated("moved partitions leave nothing", what);
        }
    }

    /// Waits until the replicas of every key are equal, and have equal digests. Nobody reads meanwhile.
    fn converge(&mut self) {
        let end = self.now + PATIENCE;
        let mut found = self.differences();
        while !found.is_empty() && self.now < end {
            let later = self.now + Duration::from_secs(1);
            self.run_until(later, |_| false);
            found = self.differences();
        }
        if let Some(first) = found.first() {
            self.violated(CONVERGES, format!("{} keys differ: {first}", found.len()));
        }
    }

    /// The keys whose replicas differ, or have different digests. A damaged record does not count: reads heal
    /// it.
    fn differences(&self) -> Vec<String> {
        let readable: Vec<FinalCopy> = self.copies().into_iter().filter(|copy| copy.known.is_ok()).collect();
        let mut found = equal_copies::check(&self.history.keys, &readable);
        for (key, facts) in self.history.keys.iter().enumerate() {
            let leaf = (Token::of_key(&self.clients.keys()[key]).0 >> 48) as u16;
            let digests: Vec<Option<Parts>> =
                facts.replicas.iter().filter_map(|machine| self.digests(*machine, leaf)).collect();
            if digests.windows(2).any(|pair| pair[0] != pair[1]) {
                found.push(format!("{} has the digests {digests:x?}", facts.name));
            }
        }
        found
    }

    /// The digests of a leaf, a small range of keys, in a store. `None` if the store cannot be asked, and
    /// `Some(None)` if it must recompute them.
    fn digests(&self, machine: usize, leaf: u16) -> Option<Option<Parts>> {
        let ranges = vec![DigestRange::ALL];
        let shared = std::iter::once(u32::from(leaf)..u32::from(leaf) + 1).collect();
        let store = &self.machines[machine].process.as_ref()?.store;
        let settled = store.settlement().settled;
        let operation = StoreOperation::Digests { keyspace: KEYSPACE, ranges, shared, settled };
        match store.execute(operation).0 {
            StoreOutcome::Digests(parts) => Some(parts.map(|parts| parts[0])),
            _ => None,
        }
    }

    /// What each replica has of each key.
    fn copies(&self) -> Vec<FinalCopy> {
        let mut copies = Vec::new();
        let walls = self.machines.iter().map(|machine| machine.moment(self.now).wall_millis);
        let now = walls.max().unwrap_or(0);
        for (key, facts) in self.history.keys.iter().enumerate() {
            for &machine in &facts.replicas {
                let Some(process) = &self.machines[machine].process else { continue };
                let user = self.clients.keys()[key].clone();
                let read = StoreOperation::Read { keyspace: KEYSPACE, key: user, bodies: true };
                let known = match process.store.execute(read).0 {
                    StoreOutcome::Set { set } => Ok(Known::at(&set, now)),
                    other => Err(format!("{other:?}")),
                };
                copies.push(FinalCopy { machine, key, known });
            }
        }
        copies
    }

    /// Reads every key from all its replicas.
    fn read_everything(&mut self) -> bool {
        let count = self.plan.machines.len();
        for key in 0..self.clients.keys().len() {
            let mut said = String::new();
            let mut found = false;
            for attempt in 0..10 {
                let op = self.clients.extra_op();
                let request = Request {
                    keyspace: KEYSPACE,
                    operation: Operation::Get { key: self.clients.keys()[key].clone(), context: None },
                    level: Level::All,
                    sloppy: false,
                    durability: Durability::Synced,
                    timeout: Duration::from_secs(5),
                };
                let machine = (key + attempt) % count;
                self.ask(None, op, key, machine, request);
                let patience = self.now + Duration::from_secs(6);
                self.run_until(patience, |world| world.requests.is_over(op));
                match self.outcome(op) {
                    Some(Outcome::Done(_)) => found = true,
                    Some(Outcome::Refused(why) | Outcome::Unknown(why)) => said = why,
                    None => {}
                }
                if found {
                    break;
                }
                let while_ = self.now + Duration::from_secs(1);
                self.run_until(while_, |_| false);
            }
            if !found {
                let name = self.history.keys[key].name.clone();
                self.violated(COMES_BACK, format!("{name} cannot be read from all its replicas: {said}"));
                return false;
            }
        }
        true
    }

    fn outcome(&self, op: OpId) -> Option<Outcome<()>> {
        let read = self.history.reads.iter().rev().find(|read| read.id == op)?;
        Some(match &read.outcome {
            Outcome::Done(_) => Outcome::Done(()),
            Outcome::Refused(why) => Outcome::Refused(why.clone()),
            Outcome::Unknown(why) => Outcome::Unknown(why.clone()),
        })
    }

    /// Checks that all members have the same state, and that a keyspace number has the same name in all
    /// epochs.
    fn compare_states(&mut self) {
        let count = self.plan.machines.len();
        let state_of = |machine: &Machine| machine.process.as_ref()?.node.cluster_state().cloned();
        let are_equal = |world: &World| {
            world.machines[..count].windows(2).all(|pair| state_of(&pair[0]) == state_of(&pair[1]))
        };
        // Some definitions may have begun a moment ago.
        let end = self.now + PATIENCE;
        if !self.run_until(end, are_equal) {
            let epoch_of = |machine| state_of(machine).map(|state| state.epoch);
            let epochs: Vec<Option<u64>> = self.machines[..count].iter().map(epoch_of).collect();
            self.violated("all members keep one state", format!("they are at {epochs:?}"));
        }
        for ((_, epoch), state) in self.epochs.clone() {
            for keyspace in &state.keyspaces {
                let named = |other: &&ClusterState| {
                    let clash = |k: &KeyspaceDefinition| k.id == keyspace.id && k.name != keyspace.name;
                    other.cluster == state.cluster && other.keyspaces.iter().any(clash)
                };
                if let Some(other) = self.epochs.values().find(named) {
                    let what =
                        format!("{keyspace:?} of epoch {epoch} has another name in epoch {}", other.epoch);
                    self.violated("one number names one keyspace", what);
                    return;
                }
            }
        }
    }

    /// Compares the cluster states, waits until all hints are delivered, and reads every replica.
    fn look(&mut self) {
        self.compare_states();
        let members: Vec<(NodeId, usize)> = match &self.state {
            Some(state) => state
                .members
                .iter()
                .filter_map(|member| Some((member.id, self.machine_known_at(&member.peer_address)?)))
                .collect(),
            None => Vec::new(),
        };
        let waits = |world: &World| {
            let stores = world.machines.iter().filter(|m| !m.is_copy).filter_map(|m| m.process.as_ref());
            stores.map(|process| process.store.hints_waiting().values().sum::<u64>()).sum::<u64>()
        };
        let patience = self.now + PATIENCE;
        if !self.run_until(patience, |world| waits(world) == 0) {
            let count = self.plan.machines.len();
            for machine in 0..count {
                let Some(process) = &self.machines[machine].process else { continue };
                for (node, left) in process.store.hints_waiting() {
                    let target = members.iter().find(|(id, _)| *id == node).map_or(usize::MAX, |(_, at)| *at);
                    self.history.hints_left.push((machine, target, left as usize));
                }
            }
        }
        self.history.copies = self.copies();
        self.history.shown_millis = self.shown_by_two();
    }
}
