//! [`World`]: the machines, the network and the clients of one schedule, and its event queue.
//!
//! Time is virtual: it jumps from one event to the next. Events at the same time happen in the order in which
//! they were scheduled. The seed determines everything.

use crate::atomic::AtomicClients;
use crate::budget::Budget;
use crate::collections::CollectionClients;
use crate::faults::FaultEnd;
use crate::history::{History, KeyFacts, KeyIndex, MachineId, OpId, Violation};
use crate::leases::Leases;
use crate::machine::{Hang, Machine};
use crate::network::Network;
use crate::outage::Outage;
use crate::plan::{Focus, Plan};
use crate::random::Random;
use crate::recovery::{Recovery, Step};
use crate::requests::Requests;
use crate::rollbacks::{self, Rollbacks};
use crate::trace::{Trace, TraceMode};
use crate::upkeep::Upkeep;
use crate::workload::Clients;
use esker_cluster::ClusterState;
use esker_cluster::causality::VectorClock;
use esker_cluster::formation::Decisions;
use esker_cluster::request::Request;
use esker_cluster::store::{CopiedRecords, StoreOperation, StoreOutcome};
use esker_cluster::{Address, Event, NodeId, RequestId, Ticket};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A scheduled event.
pub(crate) enum ScheduledEvent {
    /// Bytes arrive.
    Deliver { from: MachineId, to: MachineId, bytes: Vec<u8>, damaged: bool },
    /// A node's tick is due.
    Wake { machine: MachineId, life: u64, at: Duration },
    /// A client's request arrives.
    Ask { machine: MachineId, life: u64, op: OpId, request: Box<Request> },
    /// A store operation runs.
    Run { machine: MachineId, life: u64, ticket: Ticket, operation: Box<StoreOperation> },
    /// A store ingests records.
    Ingest { machine: MachineId, life: u64, ticket: Ticket, copied: Box<CopiedRecords> },
    /// A node receives the outcome of a store operation.
    Stored { machine: MachineId, life: u64, ticket: Ticket, outcome: Box<StoreOutcome> },
    /// A store's background work runs.
    Background { machine: MachineId, life: u64 },
    /// A node learns that a connection was lost, or is possible again.
    Peer { machine: MachineId, life: u64, address: Address, found: bool },
    /// The tasks of a server run.
    Serve { machine: MachineId, life: u64 },
    /// A client's pause ends.
    Client(usize),
    /// A client's timeout ends.
    GiveUp(OpId),
    /// A client of this machine takes a lease.
    Lease(MachineId),
    /// The next lease is due.
    NextLease,
    /// A keyspace is defined.
    Define,
    /// The keyspace is cleared.
    Clear,
    /// A fault begins.
    Fault,
    /// A fault ends.
    FaultEnd(FaultEnd),
    /// An operator asks whether the disk of this machine may be replaced. The number says how many disks
    /// remain.
    NextDisk(MachineId, usize),
    /// The store of a machine is compacted.
    Compact,
    /// A process is started.
    Start(MachineId),
    /// An operator makes a machine leave the cluster, or checks whether it has left.
    Drain(MachineId),
    /// An operator changes the number of copies of each key.
    Resize,
    /// An operator asks for the planned conflict mode.
    ChangeMode,
    /// A machine is gone for good, and an operator removes it from the cluster.
    Lose,
    /// One of two operators does something.
    Operate,
    /// A step of a schedule with several failures.
    Recovery(Step),
    /// A step of a schedule with an old copy.
    Rollback(rollbacks::Step),
    /// An operator looks for nodes that have lost the only copy of something.
    AcceptLoss,
    /// A backup, a restore, or silent damage.
    Upkeep(Upkeep, Random),
}

impl ScheduledEvent {
    /// The machine whose process handles the event. The event waits while the process is suspended.
    fn is_for(&self) -> Option<MachineId> {
        match self {
            ScheduledEvent::Deliver { to, .. } => Some(*to),
            ScheduledEvent::Lease(machine) => Some(*machine),
            ScheduledEvent::Wake { machine, .. }
            | ScheduledEvent::Ask { machine, .. }
            | ScheduledEvent::Ingest { machine, .. }
            | ScheduledEvent::Run { machine, .. }
            | ScheduledEvent::Stored { machine, .. }
            | ScheduledEvent::Background { machine, .. }
            | ScheduledEvent::Serve { machine, .. }
            | ScheduledEvent::Peer { machine, .. } => Some(*machine),
            _ => None,
        }
    }

    /// The machine whose hung disk holds the event up, if any.
    fn hung_at(&self, machines: &[Machine]) -> Option<MachineId> {
        match *self {
            ScheduledEvent::Ingest { machine, .. } | ScheduledEvent::Background { machine, .. } => {
                machines[machine].hang.is_some().then_some(machine)
            }
            ScheduledEvent::Run { machine, .. } => {
                (machines[machine].hang == Some(Hang::AllCalls)).then_some(machine)
            }
            _ => None,
        }
    }
}

/// A schedule with more events than this counts as one that never comes to rest.
const MAX_EVENTS: u64 = 300_000;

/// One schedule.
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) random: Random,
    pub(crate) now: Duration,
    sequence: u64,
    queue: BTreeMap<(Duration, u64), ScheduledEvent>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    pub(crate) clients: Clients,
    pub(crate) requests: Requests,
    pub(crate) collections: CollectionClients,
    pub(crate) leases: Leases,
    pub(crate) budget: Budget,
    /// The newest cluster state that any store has.
    pub(crate) state: Option<ClusterState>,
    /// All cluster states that stores have or had, by cluster and epoch.
    pub(crate) epochs: BTreeMap<(u128, u64), ClusterState>,
    /// The nodes that have or had each of them.
    holders: BTreeMap<(u128, u64), BTreeSet<NodeId>>,
    /// Those of them that knew their promises then.
    acceptors: BTreeMap<(u128, u64), BTreeSet<NodeId>>,
    /// The keyspaces of the states that a majority has accepted, or that a node takes for decided.
    confirmed: BTreeMap<(u128, u64), Vec<String>>,
    pub(crate) rollbacks: Rollbacks,
    /// What each store has reported as synced, by machine and key.
    pub(crate) synced: BTreeMap<(MachineId, KeyIndex), VectorClock>,
    pub(crate) history: History,
    pub(crate) trace: Trace,
    /// Whether an operator replaces all disks, one after another.
    pub(crate) replaces_disks: bool,
    /// The machines that were told to leave the cluster, with the process that was told.
    pub(crate) left: BTreeMap<MachineId, u64>,
    /// The machine that is gone for good, and its node.
    pub(crate) gone_for_good: Option<(MachineId, NodeId)>,
    pub(crate) outage: Option<Outage>,
    pub(crate) recovery: Recovery,
    /// Whether clients and faults continue.
    pub(crate) busy: bool,
    /// Whether all faults have ended.
    pub(crate) healed: bool,
    pub(crate) events: u64,
    /// The number of faults.
    pub(crate) faults: u64,
}

impl World {
    pub(crate) fn new(plan: Plan, keep: TraceMode) -> World {
        let mut random = Random::new(plan.seed ^ 0x0057_0051_u64);
        let plans = plan.machines.iter().enumerate();
        let machines = plans.map(|(id, machine)| Machine::new(id, machine.clone(), &mut random)).collect();
        let network = Network::new(plan.network.clone(), random.fork());
        let clients = Clients::new(&plan, &mut random);
        let name = |key: &esker::Slice| String::from_utf8_lossy(key).into_owned();
        let facts = |key| KeyFacts { name: name(key), mode: plan.mode, replicas: Vec::new() };
        let keys = clients.keys().iter().map(facts).collect();
        let atomic = plan.is_linearizable().then(|| AtomicClients::new(clients.keys()));
        World {
            random,
            now: Duration::ZERO,
            sequence: 0,
            queue: BTreeMap::new(),
            machines,
            network,
            clients,
            requests: Requests::default(),
            collections: CollectionClients::default(),
            leases: Leases::default(),
            budget: Budget::default(),
            state: None,
            epochs: BTreeMap::new(),
            holders: BTreeMap::new(),
            acceptors: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            rollbacks: Rollbacks::default(),
            synced: BTreeMap::new(),
            history: History { keys, atomic, ..History::default() },
            trace: Trace::new(keep),
            replaces_disks: false,
            left: BTreeMap::new(),
            gone_for_good: None,
            outage: None,
            recovery: Recovery::default(),
            busy: false,
            healed: false,
            events: 0,
            faults: 0,
            plan,
        }
    }

    /// Schedules an event after a delay.
    pub(crate) fn after(&mut self, delay: Duration, happening: ScheduledEvent) {
        self.at(self.now + delay, happening);
    }

    /// Schedules an event at a time.
    pub(crate) fn at(&mut self, at: Duration, happening: ScheduledEvent) {
        self.sequence += 1;
        self.queue.insert((at.max(self.now), self.sequence), happening);
    }

    /// Runs events until `end`, or until `done` is true. Returns whether `done` is true.
    pub(crate) fn run_until(&mut self, end: Duration, mut done: impl FnMut(&World) -> bool) -> bool {
        loop {
            if done(self) {
                return true;
            }
            let Some((&(at, _), _)) = self.queue.first_key_value() else { break };
            if at > end {
                break;
            }
            let Some((_, happening)) = self.queue.pop_first() else { break };
            self.now = at;
            if let Some(machine) = happening.is_for() {
                let until = self.machines[machine].paused_until;
                if until > self.now {
                    self.at(until, happening);
                    continue;
                }
            }
            if let Some(machine) = happening.hung_at(&self.machines) {
                self.machines[machine].hung_work.push(happening);
                continue;
            }
            self.events += 1;
            if self.events == MAX_EVENTS {
                self.violated("a cluster comes to rest", format!("{MAX_EVENTS} events, and more to come"));
                self.queue.clear();
                return false;
            }
            self.happen(happening);
        }
        self.now = self.now.max(end);
        done(self)
    }

    fn happen(&mut self, happening: ScheduledEvent) {
        match happening {
            ScheduledEvent::Deliver { from, to, bytes, damaged } => self.deliver(from, to, &bytes, damaged),
            ScheduledEvent::Wake { machine, life, at } => self.wake(machine, life, at),
            ScheduledEvent::Ask { machine, life, op, request } => {
                self.step(machine, life, Event::Request { id: RequestId(op), request: *request });
            }
            ScheduledEvent::Ingest { machine, life, ticket, copied } => {
                self.ingest(machine, life, ticket, &copied)
            }
            ScheduledEvent::Run { machine, life, ticket, operation } => {
                self.run_operation(machine, life, ticket, *operation)
            }
            ScheduledEvent::Stored { machine, life, ticket, outcome } => {
                self.stored(machine, life, ticket, *outcome)
            }
            ScheduledEvent::Background { machine, life } => self.background(machine, life),
            ScheduledEvent::Peer { machine, life, address, found } => {
                self.peer(machine, life, address, found)
            }
            ScheduledEvent::Serve { machine, life } => self.serve(machine, life),
            ScheduledEvent::Client(client) => self.client(client),
            ScheduledEvent::GiveUp(op) => self.give_up(op),
            ScheduledEvent::Lease(machine) => self.use_leases(machine),
            ScheduledEvent::NextLease => self.next_lease(),
            ScheduledEvent::Define => self.define(),
            ScheduledEvent::Clear => self.clear(),
            ScheduledEvent::Fault => self.fault(),
            ScheduledEvent::FaultEnd(end_fault) => self.end_fault(end_fault),
            ScheduledEvent::NextDisk(machine, left) => self.next_disk(machine, left),
            ScheduledEvent::Compact => self.compact(),
            ScheduledEvent::Start(machine) => self.start(machine),
            ScheduledEvent::Drain(machine) => self.drain(machine),
            ScheduledEvent::Resize => self.resize(),
            ScheduledEvent::ChangeMode => self.change_mode(),
            ScheduledEvent::Lose => self.lose_for_good(),
            ScheduledEvent::Operate => self.operate(),
            ScheduledEvent::Recovery(step) => self.recovery_step(step),
            ScheduledEvent::Rollback(step) => self.rollback_step(step),
            ScheduledEvent::AcceptLoss => self.accept_loss_of_only_copies(),
            ScheduledEvent::Upkeep(step, random) => self.upkeep(step, random),
        }
    }

    /// Compacts the store of a random machine, which removes old records and deleted data.
    fn compact(&mut self) {
        let machine = self.random.index(self.machines.len());
        self.machines[machine].compact();
        let delay = self.random.time(Duration::from_millis(200), Duration::from_secs(2));
        self.after(delay, ScheduledEvent::Compact);
    }

    /// Records a violation.
    pub(crate) fn violated(&mut self, checker: &'static str, what: String) {
        self.trace.note(self.now, || format!("VIOLATION {checker}: {what}"));
        self.history.seen.push(Violation { checker, what });
    }

    /// The machine at an address.
    pub(crate) fn machine_at(&self, at: &str) -> Option<MachineId> {
        self.machines.iter().position(|machine| &*machine.address == at)
    }

    /// The machine with this recorded address. It may have moved since.
    pub(crate) fn machine_known_at(&self, at: &str) -> Option<MachineId> {
        let was_there = |machine: &Machine| machine.former.iter().any(|address| &**address == at);
        // A process that was replaced may still run at a former address.
        self.machines.iter().position(was_there).or_else(|| self.machine_at(at))
    }

    /// Records that a majority of the voters has stored a state. Later states that a majority stores must
    /// have its keyspaces.
    fn confirm(&mut self, machine: MachineId, state: &ClusterState, decisions: Decisions) {
        let node = self.machines[machine].process.as_ref().map(|process| process.node.id());
        let holders = self.holders.entry((state.cluster, state.epoch)).or_default();
        holders.extend(node);
        let acceptors = self.acceptors.entry((state.cluster, state.epoch)).or_default();
        acceptors.extend(node.filter(|_| !decisions.promise.is_forgetful));
        let accepted = state.voters().filter(|node| acceptors.contains(node)).count();
        let (voters, has) =
            (state.voters().count(), state.voters().filter(|node| holders.contains(node)).count());
        if state.ring.is_none() || has <= voters / 2 {
            return;
        }
        // After several failures, changes overlap and interrupt each other.
        if (self.plan.late > 0 || self.plan.focus.gives_keys_up()) && self.plan.focus != Focus::Recovery {
            self.history.decided.insert(state.epoch, state.clone());
        }
        let names: BTreeSet<&str> = state.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
        let earlier = self.confirmed.range(..(state.cluster, state.epoch));
        let missing =
            earlier.flat_map(|(_, names)| names).find(|name| !names.contains(name.as_str())).cloned();
        if accepted > voters / 2 || has == voters || decisions.undecided == 0 {
            self.confirmed
                .insert((state.cluster, state.epoch), names.into_iter().map(str::to_owned).collect());
        }
        if let Some(name) = missing {
            self.violated("no keyspace is lost", format!("{name} is missing from epoch {}", state.epoch));
        }
    }

    /// Records a cluster state that a machine has stored. Its ring says which machines store which key.
    pub(crate) fn learn_state(&mut self, machine: MachineId, state: ClusterState, decisions: Decisions) {
        if self.stays_on_its_own(machine, &state) {
            return;
        }
        self.confirm(machine, &state, decisions);
        self.machines[machine].astray =
            self.state.as_ref().is_some_and(|known| known.cluster != state.cluster);
        let known = self.epochs.entry((state.cluster, state.epoch)).or_insert_with(|| state.clone());
        if *known != state {
            let what = format!("epoch {} is {:?} and {:?}", state.epoch, known.keyspaces, state.keyspaces);
            self.violated("one epoch has one state", what);
        }
        let is_other = |known: &ClusterState| known.cluster != state.cluster || known.epoch >= state.epoch;
        if self.state.as_ref().is_some_and(is_other) {
            return;
        }
        if let Some(ring) = &state.ring {
            let copies = usize::from(state.keyspaces[0].replicas);
            let keys: Vec<Vec<u8>> = self.clients.keys().iter().map(|key| key.to_vec()).collect();
            for (index, key) in keys.iter().enumerate() {
                let partition = ring.partition_of(esker_cluster::ring::Token::of_key(key));
                let nodes = ring.preference_list(partition).take(copies);
                let machines = nodes.filter_map(|node| {
                    let member = state.members.iter().find(|member| member.id == node)?;
                    self.machine_known_at(&member.peer_address)
                });
                self.history.keys[index].replicas = machines.collect();
            }
            self.trace.note(self.now, || "the ring is sealed".to_owned());
        }
        if self.state.as_ref().is_some_and(|before| before.keyspaces[0].mode != state.keyspaces[0].mode) {
            self.on_new_mode();
        }
        let resized = |before: &ClusterState| before.resize.is_some() && state.resize.is_none();
        self.history.resizes += u64::from(self.state.as_ref().is_some_and(resized));
        self.state = Some(state);
        self.forget_given_up();
    }

    /// Addresses of other machines, for joining.
    pub(crate) fn others(&self, id: MachineId) -> Vec<String> {
        let count = self.plan.machines.len();
        (0..count)
            .filter(|other| *other != id)
            .map(|other| self.machines[other].address.to_string())
            .collect()
    }
}
