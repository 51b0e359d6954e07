//! The driver of the simulated nodes: it passes events to them and executes their effects.
//!
//! Every message is encoded and decoded. A store operation runs some time after it was requested, and its
//! outcome arrives some time after that. Its writes become durable even later, when the store's background
//! work runs.

use crate::faults::DISK_ERRORS;
use crate::history::{CreatedVersion, Durable, KeyIndex, Known, MachineId, OpId, Outcome, value_hash};
use crate::machine::{Machine, Pending};
use crate::trace::short;
use crate::world::{ScheduledEvent, World};
use esker::Durability;
use esker_cluster::causality::{Context, Purpose, VectorClock};
use esker_cluster::formation::{kept, kept_decisions};
use esker_cluster::message::Envelope;
use esker_cluster::message::encoding::{decode, encode};
use esker_cluster::store::{
    Change, CopiedRecords, Copy, Record, Store, StoreFailure, StoreOperation, StoreOutcome,
};
use esker_cluster::{Address, Effect, Event, Notice, Ticket};
use std::time::Duration;

const FORGETS: &str = "an unreadable record is never not found";

impl World {
    /// Passes an event to a node and executes the effects.
    pub(crate) fn step(&mut self, machine: MachineId, life: u64, event: Event) {
        if self.machines[machine].life != life {
            return;
        }
        let moment = self.machines[machine].moment(self.now);
        let Some(process) = &mut self.machines[machine].process else { return };
        let mut effects = Vec::new();
        process.node.step(moment, event, &mut effects);
        for (ticket, copied) in Vec::from_iter(std::iter::from_fn(|| process.node.take_copied())) {
            let delay = self.disk_time(machine, 100, 20_000);
            self.after(delay, ScheduledEvent::Ingest { machine, life, ticket, copied: Box::new(copied) });
        }
        for effect in effects {
            self.execute(machine, life, effect);
        }
        self.schedule_tick(machine);
    }

    /// Schedules the next tick of a node.
    pub(crate) fn schedule_tick(&mut self, id: MachineId) {
        let now = self.now;
        let machine = &mut self.machines[id];
        let (life, before, moment) = (machine.life, machine.monotonic_lead(now), machine.moment(now));
        let Some(process) = &mut machine.process else { return };
        let wake = process.node.next_wake(moment).saturating_sub(before).max(now);
        if process.wake_at.is_none_or(|at| wake < at) {
            process.wake_at = Some(wake);
            self.at(wake, ScheduledEvent::Wake { machine: id, life, at: wake });
        }
    }

    pub(crate) fn wake(&mut self, id: MachineId, life: u64, at: Duration) {
        let machine = &mut self.machines[id];
        if machine.life != life {
            return;
        }
        let Some(process) = &mut machine.process else { return };
        if process.wake_at != Some(at) {
            return;
        }
        process.wake_at = None;
        process.idle_wakes = if process.woken_at == at { process.idle_wakes + 1 } else { 0 };
        process.woken_at = at;
        if process.idle_wakes > 1_000 {
            process.idle_wakes = 0;
            process.woken_at = Duration::ZERO;
            let what =
                format!("machine {id} was woken a thousand times at one time and wants to be woken again");
            self.violated("a node that is woken comes to rest", what);
            self.machines[id].kill();
            return;
        }
        self.step(id, life, Event::Tick);
    }

    fn execute(&mut self, machine: MachineId, life: u64, effect: Effect) {
        match effect {
            Effect::Send { to, envelope } => self.send(machine, life, &to, &envelope),
            Effect::Store { ticket, operation } => {
                let delay = self.disk_time(machine, 20, 200);
                self.after(
                    delay,
                    ScheduledEvent::Run { machine, life, ticket, operation: Box::new(operation) },
                );
            }
            Effect::Respond { id, response } => self.answered(machine, id.0, response),
            Effect::Notice(notice) => {
                self.trace.note(self.now, || format!("machine {machine}: {notice:?}"));
                match notice {
                    Notice::Fatal(why) => self.died(machine, life, &why),
                    Notice::Divided { epoch, other } => {
                        self.violated(
                            "one epoch has one state",
                            format!("machine {machine} and {other} differ at {epoch}"),
                        );
                    }
                    Notice::Warning(what) if what.contains("older copy of itself") => {
                        let Machine { restored, spoiled, is_copy, .. } = self.machines[machine];
                        if !(restored || spoiled || is_copy) {
                            self.violated(
                                "a directory that is whole is trusted",
                                format!("{machine}: {what}"),
                            );
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    /// The duration of a call to a disk. On a healthy disk it is between these numbers of microseconds.
    fn disk_time(&mut self, machine: MachineId, from: u64, to: u64) -> Duration {
        let slowness = self.machines[machine].slowness;
        self.random.time(Duration::from_micros(from), Duration::from_micros(to)) * slowness
    }

    fn send(&mut self, from: MachineId, life: u64, to: &Address, envelope: &Envelope) {
        let Some(target) = self.machine_at(to) else {
            // No machine has this address any more.
            if self.machines[from].lost.insert(to.clone()) {
                let (machine, address) = (from, to.clone());
                self.after(
                    Duration::from_millis(1),
                    ScheduledEvent::Peer { machine, life, address, found: false },
                );
            }
            return;
        };
        self.trace.note(self.now, || format!("{from} -> {target} {}", short(&envelope.message)));
        if self.keeps_in_the_dark(target, &envelope.message) {
            return;
        }
        let mut bytes = Vec::new();
        encode(envelope, &mut bytes);
        let is_dead = self.machines[target].process.is_none();
        if is_dead && !self.network.is_cut(from, target) {
            // The connection is refused.
            if self.machines[from].lost.insert(to.clone()) {
                let delay = self.random.time(Duration::from_micros(100), Duration::from_millis(5));
                let (machine, address) = (from, to.clone());
                self.after(delay, ScheduledEvent::Peer { machine, life, address, found: false });
            }
            return;
        }
        for arrival in self.network.send(self.now, from, target, bytes) {
            let (bytes, damaged) = (arrival.bytes, arrival.damaged);
            self.at(arrival.at, ScheduledEvent::Deliver { from, to: target, bytes, damaged });
        }
    }

    pub(crate) fn deliver(&mut self, from: MachineId, to: MachineId, bytes: &[u8], damaged: bool) {
        let life = self.machines[to].life;
        match decode(bytes) {
            Ok(_) if damaged => {
                self.violated(
                    "damaged messages are refused",
                    format!("{to} took a damaged message of {from}"),
                );
            }
            Ok(envelope) => {
                self.trace.note(self.now, || format!("{to} <- {from} {}", short(&envelope.message)));
                self.step(to, life, Event::Received(envelope));
            }
            Err(_) if damaged => {
                self.trace.note(self.now, || format!("{to} refuses a damaged message of {from}"))
            }
            Err(error) => self
                .violated("damaged messages are refused", format!("{to} refused a whole message: {error}")),
        }
    }

    pub(crate) fn peer(&mut self, machine: MachineId, life: u64, address: Address, found: bool) {
        if self.machines[machine].life != life {
            return;
        }
        self.trace.note(self.now, || format!("{machine} {} {address}", if found { "found" } else { "lost" }));
        if found {
            self.machines[machine].lost.remove(&address);
            self.step(machine, life, Event::PeerFound(address));
        } else {
            self.step(machine, life, Event::PeerLost(address));
        }
    }

    pub(crate) fn run_operation(
        &mut self,
        machine: MachineId,
        life: u64,
        ticket: Ticket,
        operation: StoreOperation,
    ) {
        if self.machines[machine].life != life {
            return;
        }
        let Some(process) = &self.machines[machine].process else { return };
        let subject = Subject::of(self, &operation).filter(|_| !self.plan.is_linearizable());
        let before = match &subject {
            Some(subject) if subject.created_versions => subject.before(&process.store),
            _ => None,
        };
        self.trace.note(self.now, || format!("{machine} runs {ticket:?} {}", short(&operation)));
        let state = match &operation {
            StoreOperation::KeepClusterState { bytes, .. } => {
                kept(bytes).ok().map(|(state, _)| state).zip(kept_decisions(bytes).ok())
            }
            _ => None,
        };
        let Some(process) = &self.machines[machine].process else { return };
        let (outcome, commit) = process.store.execute(operation);
        self.trace.note(self.now, || format!("{machine} has {ticket:?} {}", short(&outcome)));
        if let (Some((state, decisions)), StoreOutcome::Done) = (state, &outcome) {
            self.learn_state(machine, state, decisions);
        }
        let mut note = None;
        if let Some(subject) = subject {
            note = self.observe(machine, subject, before, &outcome);
        }
        let delay = self.disk_time(machine, 5, 100);
        let stored_at = self.now + delay;
        self.at(stored_at, ScheduledEvent::Stored { machine, life, ticket, outcome: Box::new(outcome) });
        let sync_time = self.disk_time(machine, 150, 3_000);
        let Some(process) = &mut self.machines[machine].process else { return };
        if let Some(commit) = commit {
            let (key, synced) =
                note.as_ref().map_or((None, false), |(note, synced)| (Some(note.clone()), *synced));
            process.pending.push_back(Pending { ticket, commit, stored_at, note: key, synced });
        }
        if process.background_at.is_none() {
            let at = self.now + sync_time;
            process.background_at = Some(at);
            self.at(at, ScheduledEvent::Background { machine, life });
        }
    }

    pub(crate) fn ingest(&mut self, machine: MachineId, life: u64, ticket: Ticket, copied: &CopiedRecords) {
        let process = self.machines[machine].process.as_ref().filter(|_| self.machines[machine].life == life);
        let Some(store) = process.map(|process| process.store.clone()) else { return };
        let outcome = store.ingest(copied.clone(), || {});
        self.trace.note(self.now, || format!("{machine} ingests {ticket:?} {}: {outcome:?}", short(copied)));
        if matches!(outcome, StoreOutcome::Done) && !self.plan.is_linearizable() {
            for Record { key, set } in copied.pages.iter().flatten() {
                let read =
                    StoreOperation::Read { keyspace: copied.keyspace, key: key.clone(), bodies: false };
                // The store skips the keys that it cannot read.
                if let Some(subject) = Subject::of(self, &read).filter(|one| one.before(&store).is_some()) {
                    self.note_durable(machine, subject.key, set.clock().clone(), true);
                }
            }
        }
        let delay = self.disk_time(machine, 5, 100);
        self.after(delay, ScheduledEvent::Stored { machine, life, ticket, outcome: Box::new(outcome) });
    }

    fn note_durable(&mut self, machine: MachineId, key: KeyIndex, clock: VectorClock, synced: bool) {
        if synced && self.holds(machine, key) {
            self.synced.entry((machine, key)).or_default().join(&clock);
        }
        self.history.durable.push(Durable { at: self.now, machine, key, clock, synced });
    }

    /// Records what an operation shows of a key. For a write to the replica's own record, returns the key,
    /// the clock that becomes durable with the write, and whether the write is synced.
    fn observe(
        &mut self,
        machine: MachineId,
        subject: Subject,
        before: Option<Known>,
        outcome: &StoreOutcome,
    ) -> Option<((KeyIndex, VectorClock), bool)> {
        let key = subject.key;
        match outcome {
            StoreOutcome::Set { set } | StoreOutcome::Minted { set, .. } => {
                let known = Known::of(set);
                if subject.own
                    && let Some(synced) = self.synced.get(&(machine, key))
                {
                    let mut shown = before.as_ref().map_or(&known.clock, |before| &before.clock).clone();
                    // A store withdraws its watermark when it finds damage, maybe long after the fault.
                    if shown.watermark() == 0 && !self.machines[machine].damaged_tables.is_empty() {
                        shown.raise_watermark(synced.watermark());
                    }
                    if !shown.covers_all(synced) {
                        let what = format!(
                            "machine {machine} had {synced:?} of key {key} synced, and its store shows {shown:?}"
                        );
                        self.violated(FORGETS, what);
                    }
                }
                if !subject.created_versions {
                    return None;
                }
                let Some(before) = before else {
                    self.violated(
                        FORGETS,
                        format!("machine {machine} took a write of key {key}, which it could not read"),
                    );
                    return None;
                };
                let reported = subject.reported().cloned();
                if reported.is_some() {
                    self.history.second_rounds.extend(self.writers(&subject));
                }
                let dot =
                    known.siblings.iter().map(|(dot, _)| *dot).find(|dot| !before.clock.covers(*dot))?;
                let clock = known.clock.clone();
                let (writes, expires) = (self.writers(&subject), subject.expires);
                // Only its context tells a delete from others, and a node takes lost writes out of a context.
                if writes.is_empty() && !(self.history.was_warned && subject.value.is_none()) {
                    self.violated(
                        "every value was written",
                        format!("machine {machine} took a write that no client sent"),
                    );
                }
                self.history.created_versions.push(CreatedVersion {
                    at: self.now,
                    machine,
                    key,
                    writes,
                    dot,
                    expires,
                    before,
                    after: known,
                    reported,
                });
                subject.own.then_some(((key, clock), subject.synced))
            }
            StoreOutcome::Joined { .. } => {
                let clock = subject.joined?;
                subject.own.then_some(((key, clock), subject.synced))
            }
            _ => None,
        }
    }

    /// The writes that may have created this version.
    fn writers(&self, subject: &Subject) -> Vec<OpId> {
        let writes =
            self.history.writes.values().filter(|write| {
                write.key == subject.key && write.value.map(|(hash, _)| hash) == subject.value
            });
        let all: Vec<_> = writes.filter(|write| subject.value.is_some() || write.value.is_none()).collect();
        if subject.value.is_some() {
            return all.iter().map(|write| write.id).collect();
        }
        // A delete has no value to identify it. The version may come from any delete with the same context
        // that may still take effect.
        let same = |context: &Option<Context>| match (&subject.seen, context) {
            _ if subject.reported().is_some() => context.is_none(),
            (Some(seen), Some(context)) => seen == context,
            (None, None) => true,
            (Some(seen), None) => seen.is_empty(),
            _ => false,
        };
        let minted = |id: OpId| self.history.created_versions.iter().any(|created| created.writes == [id]);
        let fitting: Vec<_> = all.into_iter().filter(|write| same(&write.context)).collect();
        let open: Vec<OpId> = fitting
            .iter()
            .filter(|write| matches!(write.outcome, Outcome::Unknown(_)))
            .filter(|write| subject.reported().is_some() || !minted(write.id))
            .map(|write| write.id)
            .collect();
        if open.is_empty() { fitting.iter().map(|write| write.id).collect() } else { open }
    }

    pub(crate) fn stored(&mut self, machine: MachineId, life: u64, ticket: Ticket, outcome: StoreOutcome) {
        self.step(machine, life, Event::Stored { ticket, outcome });
    }

    /// Runs a store's background work, and reports to its node which writes are durable.
    pub(crate) fn background(&mut self, id: MachineId, life: u64) {
        if self.machines[id].life != life {
            return;
        }
        let Some(process) = &mut self.machines[id].process else { return };
        process.background_at = None;
        process.pending.iter().for_each(|pending| pending.commit.begin());
        let mut steps = 0;
        while process.store.step_background() == Ok(true) && steps < 64 {
            steps += 1;
        }
        let mut done = Vec::new();
        for pending in std::mem::take(&mut process.pending) {
            match pending.commit.poll() {
                None => process.pending.push_back(pending),
                Some(result) => {
                    done.push((pending, result.map_err(|error| StoreFailure::ReadOnly(error.to_string()))))
                }
            }
        }
        let waits = !process.pending.is_empty();
        for (pending, result) in done {
            self.durable(id, life, pending, result);
        }
        if waits {
            let at = self.now + self.disk_time(id, 150, 3_000);
            if let Some(process) = &mut self.machines[id].process
                && process.background_at.is_none()
            {
                process.background_at = Some(at);
                self.at(at, ScheduledEvent::Background { machine: id, life });
            }
        }
    }

    fn durable(&mut self, machine: MachineId, life: u64, pending: Pending, result: Result<(), StoreFailure>) {
        self.trace.note(self.now, || format!("{machine} durable {:?} {result:?}", pending.ticket));
        if self.now <= pending.stored_at {
            // The node must receive the outcome first.
            let Some(process) = &mut self.machines[machine].process else { return };
            process.pending.push_front(pending);
            if process.background_at.is_none() {
                let at = self.now + Duration::from_micros(100);
                process.background_at = Some(at);
                self.at(at, ScheduledEvent::Background { machine, life });
            }
            return;
        }
        if let (Ok(()), Some((key, clock))) = (&result, pending.note) {
            self.note_durable(machine, key, clock, pending.synced);
        }
        self.step(machine, life, Event::Durable { ticket: pending.ticket, result });
    }
}

/// What a store operation does with a key of the workload.
struct Subject {
    key: KeyIndex,
    user_key: esker::Slice,
    copy: Copy,
    /// Whether the operation uses the replica's own copy.
    own: bool,
    created_versions: bool,
    synced: bool,
    expires: Option<u64>,
    /// The hash of the value that is written.
    value: Option<u64>,
    seen: Option<Context>,
    /// The clock of the sibling set that is joined.
    joined: Option<VectorClock>,
    /// The operation that reads the key.
    look: StoreOperation,
}

impl Subject {
    /// The context of a second round. The clients themselves send no rewrites.
    fn reported(&self) -> Option<&Context> {
        self.seen.as_ref().filter(|seen| seen.purpose() == Purpose::Rewrite)
    }

    /// What the store knows of the key: in its own record, or in its copy for an absent replica.
    fn before(&self, store: &Store) -> Option<Known> {
        // A disk may fail this read but not the operation itself.
        let fails = |outcome: &StoreOutcome| matches!(outcome, StoreOutcome::Failed(StoreFailure::Engine(_)));
        let mut looks = (0..=DISK_ERRORS).map(|_| store.execute(self.look.clone()).0);
        let looked = looks.find(|outcome| !fails(outcome)).unwrap_or(StoreOutcome::Done);
        match (looked, self.copy) {
            (StoreOutcome::Set { set }, _) => Some(Known::of(&set)),
            (StoreOutcome::Hints { hints, .. }, Copy::For(_)) => {
                let hint = hints.iter().find(|hint| hint.key.key == self.user_key);
                Some(hint.map(|hint| Known::of(&hint.set)).unwrap_or_default())
            }
            _ => None,
        }
    }

    fn of(world: &World, operation: &StoreOperation) -> Option<Subject> {
        let index = |user: &esker::Slice| world.clients.keys().iter().position(|key| key == user);
        let blank = |keyspace, user: &esker::Slice| {
            Some(Subject {
                key: index(user)?,
                user_key: user.clone(),
                copy: Copy::Own,
                own: true,
                created_versions: false,
                synced: false,
                expires: None,
                value: None,
                seen: None,
                joined: None,
                look: StoreOperation::Read { keyspace, key: user.clone(), bodies: false },
            })
        };
        match operation {
            StoreOperation::Read { keyspace, key, .. } => blank(*keyspace, key),
            StoreOperation::Mint { keyspace, key, change, seen, copy, durability, .. } => {
                let (value, expires) = match change {
                    Change::Put { value, expires_at } => (Some(value_hash(value)), *expires_at),
                    Change::Delete => (None, None),
                };
                let subject = blank(*keyspace, key)?;
                let synced = *durability == Durability::Synced;
                Some(Subject {
                    own: *copy == Copy::Own,
                    look: match copy {
                        Copy::Own => subject.look,
                        Copy::For(target) => {
                            StoreOperation::Hints { target: *target, after: None, limit: 10_000 }
                        }
                    },
                    copy: *copy,
                    created_versions: true,
                    synced,
                    expires,
                    value,
                    seen: seen.clone(),
                    ..subject
                })
            }
            StoreOperation::Join { keyspace, key, set, copy, durability, .. } => {
                let subject = blank(*keyspace, key)?;
                let synced = *durability == Durability::Synced;
                Some(Subject {
                    own: *copy == Copy::Own,
                    synced,
                    joined: Some(set.clock().clone()),
                    ..subject
                })
            }
            _ => None,
        }
    }
}
