//! A change of the ring meets a hindrance that lasts: full disks, a hung disk, slow links, or the largest
//! keys that the limits allow.
//!
//! The change must end in spite of it. Only if it needs a disk that is full or hung may it wait, and then the
//! nodes must report that. It ends once the hindrance does. Whenever it has ended, a quorum of the new
//! replicas has each value that a quorum of the old ones had.

use crate::history::{Loss, MachineId};
use crate::linearizable;
use crate::machine::Hang;
use crate::plan::{Focus, Plan};
use crate::schedule::PATIENCE;
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use esker::{Durability, Slice};
use esker_cluster::causality::{ConflictMode, Context, SiblingSet};
use esker_cluster::ring::Token;
use esker_cluster::store::{Change, Copy, MAX_USER_KEY_LEN, StoreConfig, StoreOperation, StoreOutcome};
use esker_cluster::{ClusterState, Event};
use std::collections::BTreeSet;
use std::time::Duration;

const ENDS: &str = "every change ends";
const SAYS_WHY: &str = "a change that waits says why";
const KEEPS_QUORUMS: &str = "a change leaves each write on a quorum";
const KEEPS_HINTS: &str = "a write that only a fallback has outlasts a change";
const RELIEVES: &str = "a join relieves a full node";

/// The kinds of problems that report work without progress.
const STALLS: [&str; 2] = ["change_waits", "stalled"];
/// The time in which a change gets as far as it can, unless a full store takes another record later.
const GETS_STUCK_AFTER: Duration = Duration::from_secs(25);
/// When such a problem is due after the last progress: half a minute, and the time for gossip.
const REPORTED_AFTER: Duration = Duration::from_secs(35);

/// The longest value that the simulated nodes take.
const VALUE_BYTES: usize = 10_000;
/// The bytes a second of a slow link. A key with the most siblings needs 20 s.
const SLOW_RATE: u32 = 16_000;
/// How often a slow link may have to carry each value: in a copy, as a hint, and in comparisons.
const CROSSINGS: u32 = 6;

/// How long the clients run before the change, and again after it has begun.
const CLIENTS_RUN: Duration = Duration::from_secs(3);
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hindrance {
    FullDisks,
    HungDisk,
    SlowLinks,
    LargestKeys,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RingChange {
    Join,
    Drain,
    Replace,
    /// To this number of copies.
    Resize(u8),
}

/// A change, and what hinders it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hindered {
    hindrance: Hindrance,
    change: RingChange,
}

/// The plan for a seed. Any 16 consecutive seeds have each kind of change with each hindrance.
pub(crate) fn plan(seed: u64) -> Plan {
    use Hindrance::{FullDisks, HungDisk, LargestKeys, SlowLinks};
    let hindrance = [FullDisks, HungDisk, SlowLinks, LargestKeys][(seed % 4) as usize];
    let mut plan = Plan::with(seed, Focus::Leavers, None);
    match hindrance {
        SlowLinks | LargestKeys => plan.mode = ConflictMode::Causal,
        _ if seed / 16 % 4 == 3 => plan = linearizable::plan(seed, &[Focus::Leavers], None),
        _ => {}
    }
    if (seed / 16).is_multiple_of(2) {
        // The usual cluster, in which a change moves partitions and needs least of a full node.
        plan.replicas = 3;
        plan.machines.iter_mut().for_each(|machine| machine.dc = "dc1".to_owned());
    }
    let copies = if plan.replicas == 3 { [2, 4, 5][(seed / 16 % 3) as usize] } else { 3 };
    let changes = [RingChange::Join, RingChange::Drain, RingChange::Replace, RingChange::Resize(copies)];
    let change = changes[(seed / 4 % 4) as usize];
    if let RingChange::Resize(_) = change {
        // Other levels promise nothing while copies are removed.
        plan.quorum = 1000;
    }
    Plan { hindered: Some(Hindered { hindrance, change }), late: 0, run_for: CLIENTS_RUN, ..plan }
}

/// A key that no client uses, with the values that a quorum has acknowledged.
struct Planted {
    key: Slice,
    set: SiblingSet,
}

impl World {
    /// Makes the change in a cluster that is whole and at rest, and leaves it whole again. `subject` is the
    /// machine that joins, leaves or is replaced.
    pub(crate) fn change_despite(&mut self, Hindered { hindrance, change }: Hindered, subject: MachineId) {
        self.left.clear();
        if change == RingChange::Join && !self.take_out(subject) {
            return;
        }
        let planted = self.plant_keys(hindrance);
        let hinted = self.plant_hints(hindrance, subject);
        let hindered = self.hinder(hindrance, change, subject);
        self.trace.note(self.now, || format!("{hindrance:?} of {hindered:?}, {change:?} of {subject}"));
        self.begin_under_load(change, subject);
        let must_end = self.must_end(hindrance, change, subject, &hindered);
        let patience = match hindrance {
            Hindrance::SlowLinks => {
                PATIENCE + Duration::from_secs(bytes_of(&planted)) * CROSSINGS / SLOW_RATE
            }
            _ => PATIENCE,
        };
        let what = format!("{change:?} of machine {subject} with {hindrance:?} of {hindered:?}");
        let has_ended = if must_end {
            self.pursue(change, subject, patience)
        } else {
            self.pursue_until_stuck(change, subject)
        };
        if has_ended {
            self.check_quorums(&planted, &what);
            if change == RingChange::Join && hindrance == Hindrance::FullDisks {
                self.check_relief(&planted, &what);
            }
        } else if must_end {
            self.violated(ENDS, format!("{what}: {:?}", self.problems_at(0)));
        } else {
            self.check_reports(&what);
        }
        self.end_hindrances();
        if !self.pursue(change, subject, PATIENCE) {
            return self.violated(ENDS, format!("{what}, after that has ended: {:?}", self.problems_at(0)));
        }
        self.check_quorums(&planted, &what);
        self.check_hints(&hinted, &what);
        self.undo(change, subject);
    }

    /// Drains a machine, and empties its disk. Returns whether that has ended.
    fn take_out(&mut self, machine: MachineId) -> bool {
        let has_left = self.pursue(RingChange::Drain, machine, PATIENCE);
        if has_left {
            self.empty_leaver(machine);
        } else {
            self.violated(ENDS, format!("machine {machine} does not leave"));
        }
        has_left
    }

    fn empty_leaver(&mut self, machine: MachineId) {
        // A member that does not know yet that the old node has left may mistake the new one for it.
        self.wait(5 * SECOND);
        self.history.leaves += 1;
        self.machines[machine].wipe(&mut self.random);
        self.forget_synced(machine);
        self.gone(machine);
    }

    /// Gives the cluster its planned shape again.
    fn undo(&mut self, change: RingChange, subject: MachineId) {
        let back = match change {
            RingChange::Join | RingChange::Replace => return,
            RingChange::Resize(_) => RingChange::Resize(self.plan.replicas),
            RingChange::Drain => {
                self.empty_leaver(subject);
                RingChange::Join
            }
        };
        if !self.pursue(back, subject, PATIENCE) {
            self.violated(ENDS, format!("{back:?} of machine {subject}: {:?}", self.problems_at(0)));
        }
    }

    /// Begins the hindrance. Returns the machines that have it.
    fn hinder(&mut self, hindrance: Hindrance, change: RingChange, subject: MachineId) -> Vec<MachineId> {
        let count = self.plan.machines.len();
        let other = (subject + 1 + self.random.index(count - 1)) % count;
        let others = Vec::from_iter((0..count).filter(|machine| *machine != subject));
        let hindered = match (hindrance, change, self.plan.seed / 16 % 3) {
            (Hindrance::LargestKeys, ..) => Vec::new(),
            (Hindrance::FullDisks, RingChange::Drain, 0 | 1) => vec![subject],
            // The disks of a balanced cluster fill up together.
            (Hindrance::FullDisks, _, 0 | 2) => others,
            (Hindrance::FullDisks, ..) | (_, _, 1) => vec![other],
            _ => vec![subject],
        };
        let is_drain = change == RingChange::Drain;
        let hang =
            if is_drain == (self.plan.seed / 16).is_multiple_of(2) { Hang::AllCalls } else { Hang::Syncs };
        for &id in &hindered {
            let machine = &mut self.machines[id];
            match hindrance {
                Hindrance::FullDisks => machine.fill_disk(&mut self.random),
                Hindrance::HungDisk => machine.hang = Some(hang),
                Hindrance::SlowLinks => self.network.slow_down(id, count, SLOW_RATE),
                Hindrance::LargestKeys => {}
            }
        }
        hindered
    }

    fn end_hindrances(&mut self) {
        self.network.heal();
        for id in 0..self.machines.len() {
            self.machines[id].enlarge_disk();
            self.machines[id].hang = None;
            for event in std::mem::take(&mut self.machines[id].hung_work) {
                self.after(Duration::ZERO, event);
            }
        }
        self.wait(2 * SECOND);
    }

    /// Whether the change needs nothing that the hindrance denies it.
    fn must_end(
        &self,
        hindrance: Hindrance,
        change: RingChange,
        subject: MachineId,
        hindered: &[MachineId],
    ) -> bool {
        // A data centre that loses a copy must get all writes to the copies that stay.
        let has_one_dc = self.plan.machines.iter().all(|machine| machine.dc == self.plan.machines[0].dc);
        match (hindrance, change) {
            (Hindrance::SlowLinks | Hindrance::LargestKeys, _) => true,
            (Hindrance::HungDisk, _) | (Hindrance::FullDisks, RingChange::Resize(_)) => false,
            (Hindrance::FullDisks, RingChange::Join) => has_one_dc,
            (Hindrance::FullDisks, RingChange::Drain) => hindered == [subject],
            (Hindrance::FullDisks, RingChange::Replace) => true,
        }
    }

    /// Begins the change while clients run. Now and then another machine is killed meanwhile.
    fn begin_under_load(&mut self, change: RingChange, subject: MachineId) {
        self.busy = true;
        for client in 0..self.clients.len() {
            self.after(Duration::ZERO, ScheduledEvent::Client(client));
        }
        self.wait(CLIENTS_RUN);
        if change == RingChange::Replace {
            self.replace_disk(subject);
            self.gone(subject);
        }
        self.pursue(change, subject, CLIENTS_RUN);
        let victim = self.random.index(self.plan.machines.len());
        if victim != subject && self.random.chance(300) {
            self.crash(victim, Loss::Process);
            self.start_later(victim);
        }
        self.busy = false;
    }

    /// Asks for the change until it has ended, or the time is over. Returns whether it has ended.
    fn pursue(&mut self, change: RingChange, subject: MachineId, patience: Duration) -> bool {
        let end = self.now + patience;
        while !self.has_ended(change) && self.now < end {
            match change {
                RingChange::Join | RingChange::Replace => self.start(subject),
                RingChange::Drain => self.command(subject, Event::Drain),
                RingChange::Resize(copies) => {
                    let (name, replicas) = ("default".to_owned(), Some(copies));
                    self.command(subject, Event::ChangeKeyspace { name, mode: None, replicas });
                }
            }
            self.wait(SECOND);
        }
        self.has_ended(change)
    }

    /// Like `pursue`, until no store has taken a record for so long that a report is due.
    fn pursue_until_stuck(&mut self, change: RingChange, subject: MachineId) -> bool {
        let records = |world: &World| {
            let processes = world.machines.iter().filter_map(|machine| machine.process.as_ref());
            let pages =
                processes.map(|process| process.store.page(KEYSPACE, &[], usize::MAX, usize::MAX, false));
            let dots = pages.flatten().flat_map(|page| page.records).map(|record| record.set.digest());
            Vec::from_iter(dots)
        };
        let mut has_ended = self.pursue(change, subject, GETS_STUCK_AFTER);
        while !has_ended {
            let before = records(self);
            has_ended = self.pursue(change, subject, REPORTED_AFTER);
            if records(self) == before {
                break;
            }
        }
        has_ended
    }

    fn has_ended(&self, change: RingChange) -> bool {
        let count = self.plan.machines.len();
        let has_shape = |state: &ClusterState| match change {
            RingChange::Join | RingChange::Replace => {
                state.members.len() == count && self.machines.iter().all(|machine| machine.is_ready())
            }
            RingChange::Drain => state.members.len() == count - 1,
            RingChange::Resize(copies) => state.keyspaces[0].replicas == copies,
        };
        self.state.as_ref().is_some_and(|state| !state.is_changing() && has_shape(state))
    }

    /// Lets time pass. As a server does, each node tries once a second whether its store takes writes again.
    fn wait(&mut self, time: Duration) {
        for _ in 0..time.as_secs() {
            self.run_until(self.now + SECOND, |_| false);
            for id in 0..self.machines.len() {
                let Some(process) = &self.machines[id].process else { continue };
                if process.node.status().read_only.is_none() {
                    continue;
                }
                self.machines[id].env.advance(SECOND);
                while process.store.step_background() == Ok(true) {}
                if process.store.db().sync().is_ok() {
                    self.command(id, Event::Recovered);
                }
            }
        }
    }

    /// Some node reports a stall, and so does each one that knows of the change.
    fn check_reports(&mut self, what: &str) {
        let reports = |id: &MachineId| self.problems_at(*id).iter().any(|one| STALLS.contains(&one.kind));
        let knows = |id: &MachineId| self.known_at(*id).is_some_and(|(_, state)| state.is_changing());
        let (reporting, silent): (Vec<MachineId>, Vec<_>) = (0..self.machines.len()).partition(reports);
        if reporting.is_empty() || silent.iter().any(knows) {
            self.violated(SAYS_WHY, format!("{what}: machines {silent:?} report no stall"));
        }
    }

    /// Says which replicas of a key have its values, unless those are a quorum.
    fn lacking_quorum(&self, Planted { key, set }: &Planted) -> Option<String> {
        let replicas = self.replicas_of(key);
        let has_all = |id: &&MachineId| {
            // A process that is down will have what it had.
            let Some(process) = &self.machines[**id].process else { return true };
            let read = StoreOperation::Read { keyspace: KEYSPACE, key: key.clone(), bodies: true };
            matches!(process.store.execute(read).0, StoreOutcome::Set { set: own } if own.same_dots(set))
        };
        let holders = Vec::from_iter(replicas.iter().filter(has_all));
        (2 * holders.len() <= replicas.len()).then(|| format!("only {holders:?} of {replicas:?} have it"))
    }

    fn check_quorums(&mut self, planted: &[Planted], what: &str) {
        if let Some(lack) = planted.iter().find_map(|planted| self.lacking_quorum(planted)) {
            self.violated(KEEPS_QUORUMS, format!("{what}: {lack}"));
        }
    }

    fn check_hints(&mut self, hinted: &[Planted], what: &str) {
        let end = self.now + PATIENCE;
        while let Some(lack) = hinted.iter().find_map(|planted| self.lacking_quorum(planted)) {
            if self.now >= end {
                return self.violated(KEEPS_HINTS, format!("{what}: {lack}"));
            }
            self.wait(SECOND);
        }
    }

    /// The machines remove the keys that they gave up, although their disks are full.
    fn check_relief(&mut self, planted: &[Planted], what: &str) {
        let keeps_too_much = |world: &World, id: MachineId| {
            let is_left =
                |key: &Slice| !world.replicas_of(key).contains(&id) && world.machines[id].has_record(key);
            planted.iter().any(|planted| is_left(&planted.key))
        };
        let end = self.now + PATIENCE;
        while let Some(id) = (0..self.machines.len()).find(|id| keeps_too_much(self, *id)) {
            if self.now >= end {
                return self.violated(RELIEVES, format!("{what}: machine {id} keeps keys that it gave up"));
            }
            self.wait(SECOND);
        }
    }

    fn replicas_of(&self, key: &Slice) -> Vec<MachineId> {
        let state = self.state.as_ref().unwrap();
        let ring = state.ring.as_ref().unwrap();
        let row = ring.preference_list(ring.partition_of(Token::of_key(key)));
        let members = row.filter_map(|node| state.members.iter().find(|member| member.id == node));
        let machines = members.filter_map(|member| self.machine_known_at(&member.peer_address));
        machines.take(usize::from(state.keyspaces[0].replicas)).collect()
    }

    fn plant_keys(&mut self, hindrance: Hindrance) -> Vec<Planted> {
        let most = StoreConfig::default().max_siblings;
        let name = |number: usize| Slice::from(format!("planted/{number}").into_bytes());
        match hindrance {
            Hindrance::FullDisks | Hindrance::HungDisk => {
                (0..12).map(|number| self.plant(name(number), 1, 1)).collect()
            }
            Hindrance::SlowLinks => (0..3).map(|number| self.plant(name(number), 1, most)).collect(),
            Hindrance::LargestKeys => {
                let mut planted = Vec::from_iter((0..2).map(|number| self.plant(name(number), 2, most)));
                planted.push(self.plant(Slice::from(vec![b'k'; MAX_USER_KEY_LEN]), 1, 1));
                planted
            }
        }
    }

    /// Leaves a key as it is after writes at QUORUM that the other replicas have missed. Each of the first
    /// `writers` of that quorum has taken so many `siblings`, before they meet.
    fn plant(&mut self, key: Slice, writers: usize, siblings: usize) -> Planted {
        let mut quorum = self.replicas_of(&key);
        let first = self.random.index(quorum.len());
        quorum.rotate_left(first);
        let missing = quorum.split_off(quorum.len() / 2 + 1);
        let (keyspace, copy, durability) = (KEYSPACE, Copy::Own, Durability::Synced);
        let mut sets = Vec::new();
        for &id in quorum.iter().take(writers) {
            for _ in 1..siblings {
                self.write_sibling(id, &key, copy);
            }
            sets.push(self.write_sibling(id, &key, copy));
        }
        let (mut all, wall_millis) = (SiblingSet::new(), self.machines[quorum[0]].time_of_day(self.now));
        for set in sets {
            all.join(&set, self.plan.mode);
            for &id in &quorum {
                let (key, set) = (key.clone(), set.clone());
                self.write_directly(
                    id,
                    StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis },
                );
            }
        }
        for target in Vec::from_iter(missing.iter().map(|id| self.known_at(*id).unwrap().0)) {
            let key = key.clone();
            self.write_directly(quorum[0], StoreOperation::KeepMarker { target, keyspace, key, wall_millis });
        }
        Planted { key, set: all }
    }

    /// Leaves keys as they are after writes at ANY, while a replica had a full disk: only a fallback has
    /// them. That is not the machine `subject`, which may lose its disk.
    fn plant_hints(&mut self, hindrance: Hindrance, subject: MachineId) -> Vec<Planted> {
        let mut planted = Vec::new();
        if hindrance != Hindrance::FullDisks || self.plan.is_linearizable() {
            return planted;
        }
        let mut fallbacks = BTreeSet::new();
        for number in 0..12 {
            let key = Slice::from(format!("hinted/{number}").into_bytes());
            let replicas = self.replicas_of(&key);
            let is_fallback = |id: &MachineId| *id != subject && !replicas.contains(id);
            let Some(fallback) = (0..self.machines.len()).find(is_fallback) else { continue };
            let target = replicas[self.random.index(replicas.len())];
            // A store that is replaced may take the only copy with it.
            if target != subject || self.plan.hindered.is_some_and(|one| one.change != RingChange::Replace) {
                let copy = Copy::For(self.known_at(target).unwrap().0);
                planted.push(Planted { set: self.write_sibling(fallback, &key, copy), key });
                fallbacks.insert(fallback);
            }
        }
        // These writes went past the nodes, which count the hints in their stores at a start.
        for fallback in fallbacks {
            self.crash(fallback, Loss::Process);
            self.start(fallback);
        }
        planted
    }

    /// Writes the longest value beside those that a store has of a key. Returns them all.
    fn write_sibling(&mut self, id: MachineId, key: &Slice, copy: Copy) -> SiblingSet {
        let value = Slice::from(Vec::from_iter((0..VALUE_BYTES).map(|_| self.random.next() as u8)));
        let mint = StoreOperation::Mint {
            keyspace: KEYSPACE,
            key: key.clone(),
            change: Change::Put { value, expires_at: None },
            seen: Some(Context::default()),
            copy,
            durability: Durability::Synced,
            wall_millis: self.machines[id].time_of_day(self.now),
        };
        let StoreOutcome::Minted { set, .. } = self.write_directly(id, mint) else { unreachable!() };
        set
    }

    /// Runs a write on the store of a machine, past its node. It is durable afterwards.
    fn write_directly(&self, id: MachineId, operation: StoreOperation) -> StoreOutcome {
        let store = &self.machines[id].process.as_ref().unwrap().store;
        let (outcome, _) = store.execute(operation);
        assert!(!matches!(outcome, StoreOutcome::Failed(_)), "{outcome:?}");
        store.db().sync().unwrap();
        while store.step_background() == Ok(true) {}
        outcome
    }
}

fn bytes_of(planted: &[Planted]) -> u64 {
    planted.iter().map(|planted| (planted.set.siblings().len() * VALUE_BYTES) as u64).sum()
}

#[test]
fn every_change_ends_or_says_why_not() {
    // The first eight seeds have a join and a drain with each hindrance.
    crate::all_pass_from(0, plan, esker_test_depth::by_depth(8, 48), |_| true);
}

#[test]
fn a_keyspace_does_not_stay_paused_for_a_full_disk() {
    let mut world = World::new(Plan { mode: ConflictMode::Causal, ..Plan::calm(1, 3) }, TraceMode::Nothing);
    assert!(world.form());
    world.command(0, Event::Seal);
    world.wait(5 * SECOND);
    world.machines[2].fill_disk(&mut world.random);
    world.write_sibling(0, &Slice::from("missed"), Copy::Own);
    let (name, mode) = ("default".to_owned(), Some(ConflictMode::Linearizable));
    world.command(0, Event::ChangeKeyspace { name, mode, replicas: None });
    world.wait(20 * SECOND);
    assert!(world.state.as_ref().unwrap().resize.is_some());
    world.wait(20 * SECOND);
    let state = world.state.unwrap();
    assert_eq!((state.resize, state.keyspaces[0].mode), (None, ConflictMode::Causal));
}
