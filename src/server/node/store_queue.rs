//! [`StoreQueue`]: decides when each operation of the store runs, and whether in the driver or beside it.
//!
//! | operation | runs | what waits for it |
//! |---|---|---|
//! | on keys that are in memory | in the driver | |
//! | on cold keys | reads beside the driver, then writes in it | later operations on their slot |
//! | reads a range | beside the driver | changes of the watermark and the ring |
//! | moves the watermark | beside the driver, after all earlier ones | all but reads of keys |
//! | changes other rules for all keys | in the driver, after all earlier ones on keys | all later ones |
//! | [upkeep](super::upkeep) | beside the driver | the slots of an ingest; at times all writes; changes of the rules |
//!
//! So each key sees its reads, writes and votes in the node's order. Only votes overtake a new cluster state.

use super::beside::Beside;
use super::handle::Shared;
use super::upkeep::{Job, Upkeep};
use esker_cluster::Ticket;
use esker_cluster::consensus::Ballot;
use esker_cluster::store::{CopiedRecords, Probe, StoreOperation, StoreOutcome};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// The threads that may wait for cold keys, and those that may read ranges. Copies have as many again.
const KEY_THREADS: u32 = 32;
const RANGE_THREADS: u32 = 4;

/// While this many operations wait with their values, the driver takes no messages.
const MAX_WAITING: usize = 2048;

/// What the driver must do next for a ticket.
pub(super) enum Next {
    Execute(StoreOperation),
    Report(StoreOutcome),
}

/// See the head of this file.
pub(super) struct StoreQueue {
    shared: Arc<Shared>,
    /// What has not begun, in the node's order.
    waiting: VecDeque<(Ticket, Job)>,
    /// The operations whose keys are being read from the device.
    cold: HashMap<Ticket, Arc<StoreOperation>>,
    /// The slots that wait for the device or for upkeep, each with the operations that have not begun.
    slots: HashMap<u16, VecDeque<(Ticket, StoreOperation)>>,
    /// The number of operations in `slots`.
    held: usize,
    /// The slots that wait for upkeep, and those whose wait has just ended.
    parked: Vec<u16>,
    resumed: Vec<u16>,
    /// Questions for the highest promise. Each waits for the earlier operations in `slots`, and holds up
    /// nothing.
    looks: VecDeque<Ticket>,
    /// The number of unfinished reads of ranges.
    ranges: usize,
    upkeep: Upkeep,
    /// The last settlement that has waited for upkeep.
    put_off: Option<Ticket>,
    /// Whether the running upkeep is a settlement.
    pub(super) is_settling: bool,
    /// The reads of ranges and digests that wait for it. They hold up nothing.
    after_settling: Vec<(Ticket, Job)>,
    key_threads: Beside,
    range_threads: Beside,
    copy_threads: Beside,
}

impl StoreQueue {
    pub(super) fn new(shared: Arc<Shared>) -> StoreQueue {
        let (waiting, cold, slots, parked, resumed, looks) = Default::default();
        StoreQueue {
            waiting,
            cold,
            slots,
            held: 0,
            parked,
            resumed,
            looks,
            ranges: 0,
            put_off: None,
            is_settling: false,
            after_settling: Vec::new(),
            upkeep: Upkeep::new(&shared),
            key_threads: Beside::new(&shared, KEY_THREADS),
            range_threads: Beside::new(&shared, RANGE_THREADS),
            copy_threads: Beside::new(&shared, RANGE_THREADS).in_background(),
            shared,
        }
    }

    pub(super) fn push(&mut self, ticket: Ticket, operation: StoreOperation) {
        self.waiting.push_back((ticket, Job::Operation(operation)));
    }

    /// An ingest must not wait behind a cluster state. That may leave this node alone, and then connections
    /// write to the store.
    pub(super) fn takes_ingest(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn push_ingest(&mut self, ticket: Ticket, copied: CopiedRecords) {
        self.waiting.push_back((ticket, Job::Ingest(copied)));
    }

    /// Holds back all writes until the running ingest has ended.
    pub(super) fn pause_writes(&mut self) {
        self.upkeep.pauses_writes = true;
    }

    /// Whether all writes have been executed.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.slots.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() + self.cold.len() + self.held >= MAX_WAITING
    }

    /// Begins waiting jobs, until one needs the driver or must wait longer.
    pub(super) fn next(&mut self) -> Option<(Ticket, Next)> {
        if let Some(next) = self.next_of_resumed() {
            return Some(next);
        }
        loop {
            if let Some(look) = self.next_look() {
                return Some(look);
            }
            self.begin_upkeep();
            let (_, job) = self.waiting.front().filter(|(_, job)| self.may_begin(job))?;
            if matches!(job, Job::Operation(StoreOperation::KeepClusterState { .. }))
                && let Some(vote) = self.take_vote()
            {
                return Some(vote);
            }
            let (ticket, job) = self.waiting.pop_front()?;
            let joins_upkeep = job.is_upkeep() || self.is_put_off(&job);
            match job {
                Job::Operation(operation) if !joins_upkeep => {
                    if let Some(next) = self.begin(ticket, operation) {
                        return Some((ticket, next));
                    }
                }
                job => self.upkeep.waiting.push_back((ticket, job)),
            }
        }
    }

    /// A settlement comes often, and counts only once it is stored. So it waits for upkeep where it holds up
    /// no requests.
    fn is_put_off(&self, job: &Job) -> bool {
        matches!(job, Job::Operation(StoreOperation::Settle { .. })) && self.upkeep.running.is_some()
    }

    fn begin_upkeep(&mut self) {
        // A settlement that was put off once goes first.
        if self.upkeep.running.is_some()
            || self.waiting.front().is_some_and(|(ticket, _)| Some(*ticket) == self.put_off)
        {
            return;
        }
        match self.upkeep.waiting.pop_front() {
            Some((ticket, job)) if job.is_upkeep() => self.upkeep.begin(ticket, job),
            Some((ticket, settlement)) => {
                self.put_off = Some(ticket);
                self.waiting.push_front((ticket, settlement));
            }
            None => {}
        }
    }

    fn may_begin(&self, job: &Job) -> bool {
        use StoreOperation::*;
        let Job::Operation(operation) = job else { return true };
        let is_alone = self.slots.is_empty() && self.upkeep.is_idle();
        match operation {
            // A page must not apply a new watermark to the records of an old snapshot.
            Settle { settlement, .. } => {
                let disturbs_page = || self.ranges > 0 && *settlement != self.shared.store.settlement();
                self.is_put_off(job) || (self.slots.is_empty() && !disturbs_page())
            }
            KeepClusterState { .. } | Adopt(_) | Inherit(_) => is_alone && self.ranges == 0,
            PromiseAll(ballot) => *ballot == Ballot::default() || is_alone,
            KeepLeft | Clear { .. } => is_alone,
            Digests { .. } => true,
            Known { .. } => self.slots.is_empty(),
            _ => {
                !self.upkeep.pauses_writes
                    || operation.slot().is_some()
                    || reads_range(operation)
                    || job.is_upkeep()
            }
        }
    }

    fn next_look(&mut self) -> Option<(Ticket, Next)> {
        let look = *self.looks.front()?;
        let held = self.slots.values().filter_map(|held| held.front().map(|(ticket, _)| ticket));
        if self.cold.keys().chain(held).any(|ticket| *ticket < look) {
            return None;
        }
        self.looks.pop_front();
        Some((look, Next::Execute(StoreOperation::PromiseAll(Ballot::default()))))
    }

    /// The node admits votes of the old epoch while a cluster state waits. They must be stored before that
    /// epoch ends, cold or not.
    fn take_vote(&mut self) -> Option<(Ticket, Next)> {
        let at = self
            .waiting
            .iter()
            .position(|(_, job)| matches!(job, Job::Operation(StoreOperation::Vote { .. })))?;
        let (ticket, Job::Operation(vote)) = self.waiting.remove(at)? else { return None };
        Some((ticket, Next::Execute(vote)))
    }

    fn next_of_resumed(&mut self) -> Option<(Ticket, Next)> {
        while let Some(slot) = self.resumed.pop() {
            let Some((ticket, operation)) = self.slots.get_mut(&slot).and_then(VecDeque::pop_front) else {
                self.slots.remove(&slot);
                continue;
            };
            self.held -= 1;
            if let Some(next) = self.probe(slot, ticket, operation) {
                self.resumed.push(slot);
                return Some((ticket, next));
            }
        }
        None
    }

    fn begin(&mut self, ticket: Ticket, operation: StoreOperation) -> Option<Next> {
        if self.is_settling
            && (reads_range(&operation) || matches!(operation, StoreOperation::Digests { .. }))
        {
            self.after_settling.push((ticket, Job::Operation(operation)));
            return None;
        }
        if reads_range(&operation) {
            let is_copy = matches!(operation, StoreOperation::PageOf { .. });
            let threads = if is_copy { &self.copy_threads } else { &self.range_threads };
            threads.run(ticket, |shared| Some(shared.store.execute(operation).0));
            self.ranges += 1;
            return None;
        }
        if matches!(operation, StoreOperation::Settle { settlement, .. } if settlement != self.shared.store.settlement())
        {
            // Writes wait for its sync, so it takes no thread of low priority.
            self.key_threads.run(ticket, |shared| Some(shared.store.execute(operation).0));
            self.upkeep.running = Some(ticket);
            self.upkeep.pauses_writes = true;
            self.is_settling = true;
            return None;
        }
        if matches!(operation, StoreOperation::PromiseAll(ballot) if ballot == Ballot::default()) {
            self.looks.push_back(ticket);
            return None;
        }
        let Some(slot) = operation.slot() else { return Some(Next::Execute(operation)) };
        if let Some(behind) = self.slots.get_mut(&slot) {
            behind.push_back((ticket, operation));
            self.held += 1;
            return None;
        }
        self.probe(slot, ticket, operation)
    }

    /// Gives the operation back, unless it must wait for upkeep. It must be the next of its slot.
    fn park(&mut self, slot: u16, ticket: Ticket, operation: StoreOperation) -> Option<StoreOperation> {
        if !self.upkeep.holds_up(slot, &operation) {
            return Some(operation);
        }
        self.slots.entry(slot).or_default().push_front((ticket, operation));
        self.held += 1;
        self.parked.push(slot);
        None
    }

    fn probe(&mut self, slot: u16, ticket: Ticket, operation: StoreOperation) -> Option<Next> {
        let operation = self.park(slot, ticket, operation)?;
        match self.shared.store.probe(&operation) {
            Probe::Answered(outcome) => Some(Next::Report(outcome)),
            Probe::Warm => Some(Next::Execute(operation)),
            Probe::Cold => {
                let operation = Arc::new(operation);
                self.slots.entry(slot).or_default();
                self.cold.insert(ticket, operation.clone());
                self.key_threads.run(ticket, move |shared| shared.store.load(&operation));
                None
            }
        }
    }

    /// Takes the result of work beside the driver. The driver must act on the answer, and then on all that
    /// comes [next](Self::next).
    pub(super) fn on_returned(&mut self, ticket: Ticket, outcome: Option<StoreOutcome>) -> Option<Next> {
        let Some(operation) = self.cold.remove(&ticket) else {
            if self.upkeep.running == Some(ticket) {
                self.upkeep.end();
                self.is_settling = false;
                self.after_settling.drain(..).rev().for_each(|read| self.waiting.push_front(read));
                self.resumed.extend(self.parked.drain(..).rev());
            } else {
                self.ranges -= 1;
            }
            return outcome.map(Next::Report);
        };
        let slot = operation.slot()?;
        let next = match outcome {
            Some(outcome) => Next::Report(outcome),
            None => Next::Execute(self.park(slot, ticket, Arc::unwrap_or_clone(operation))?),
        };
        self.resumed.push(slot);
        Some(next)
    }

    /// Waits until no other thread uses the store.
    pub(super) async fn close(&self) {
        for threads in [&self.key_threads, &self.range_threads, &self.copy_threads, &self.upkeep.thread] {
            threads.close().await;
        }
    }
}

fn reads_range(operation: &StoreOperation) -> bool {
    use StoreOperation::*;
    matches!(operation, Page { .. } | PageOf { .. } | Hints { .. } | ListKeys { .. } | ListGaps { .. })
}

#[cfg(test)]
mod tests {
    use super::super::clock::Clock;
    use super::super::inbox::{Inbox, InboxItem};
    use super::*;
    use esker_cluster::causality::{ConflictMode, Period};
    use esker_cluster::ring::Token;
    use esker_cluster::store::{
        Continuity, KeyspaceDefinition, KeyspaceId, Settlement, Store, StoreConfig, Vote,
    };

    /// A store in which the key `{a}cold` cannot be answered from memory, whatever the page cache has: its
    /// record is damaged.
    fn shared(dir: &std::path::Path) -> Arc<Shared> {
        let store =
            Store::open(dir, StoreConfig::default(), Continuity { fingerprint: 1, boot: 1 }, 1, 1).unwrap();
        let keyspaces = vec![KeyspaceDefinition {
            id: KeyspaceId(0),
            name: "k".to_owned(),
            mode: ConflictMode::Causal,
            replicas: 3,
        }];
        store.execute(StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces, gained: None });
        let storage_key = [&Token::of_key(b"{a}cold").to_be_bytes()[..], b"{a}cold"].concat();
        store.db().keyspace("k.heads").unwrap().put(storage_key, "").unwrap();
        let (traffic, calls, tls, listener) = Default::default();
        Arc::new(Shared {
            admission: Default::default(),
            refusals: Default::default(),
            clock: Clock::start(),
            inbox: Inbox::new(),
            store: Arc::new(store),
            traffic,
            calls,
            tls,
            listener,
        })
    }

    fn read(key: &str) -> StoreOperation {
        StoreOperation::Read { keyspace: KeyspaceId(0), key: key.into(), bodies: true }
    }

    fn promise(key: &str) -> StoreOperation {
        let vote = Vote::Prepare { ballot: Some(Ballot(1)), keys: vec![key.into()] };
        StoreOperation::Vote { keyspace: KeyspaceId(0), vote }
    }

    fn due(queue: &mut StoreQueue) -> Vec<u64> {
        std::iter::from_fn(|| queue.next()).map(|(ticket, _)| ticket.0).collect()
    }

    async fn returned(queue: &mut StoreQueue, expected: u64) -> Option<Next> {
        let mut items = Vec::new();
        std::future::poll_fn(|context| queue.shared.inbox.poll_arrival(context)).await;
        queue.shared.inbox.take(&mut items);
        let Some(InboxItem::Returned(ticket, Ok(outcome))) = items.pop() else {
            panic!("nothing has returned")
        };
        assert_eq!((ticket.0, items.len()), (expected, 0));
        queue.on_returned(ticket, outcome)
    }

    #[tokio::test]
    async fn reads_pass_upkeep_and_all_that_waits_for_it_keeps_its_order() {
        let (dir, keyspace) = (tempfile::tempdir().unwrap(), KeyspaceId(0));
        let mut queue = StoreQueue::new(shared(dir.path()));
        let operations = [
            StoreOperation::Tidy { keyspace, from: Vec::new(), records: 1 },
            promise("c"),
            read("c"),
            StoreOperation::PromiseAll(Ballot::default()),
            StoreOperation::Settle { settlement: Default::default(), wall_millis: 1 },
            StoreOperation::Recount { keyspace, leaf: None },
            read("b"),
            StoreOperation::KeepLeft,
        ];
        (0..).zip(operations).for_each(|(ticket, operation)| queue.push(Ticket(ticket), operation));
        assert_eq!(due(&mut queue), [6]);
        assert!(!queue.takes_ingest());
        returned(&mut queue, 0).await;
        assert_eq!(due(&mut queue), [1, 2, 3, 4]);
        returned(&mut queue, 5).await;
        assert_eq!(due(&mut queue), [7]);
    }

    #[tokio::test]
    async fn only_its_slot_and_changes_for_all_keys_wait_for_a_cold_key() {
        let dir = tempfile::tempdir().unwrap();
        let shared = shared(dir.path());
        let mut queue = StoreQueue::new(shared.clone());
        let state =
            StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces: Vec::new(), gained: None };
        let vote = StoreOperation::Vote {
            keyspace: KeyspaceId(0),
            vote: Vote::Prepare { ballot: None, keys: vec!["c".into()] },
        };
        let operations = [read("{a}cold"), read("{a}1"), read("b"), read("{a}2"), state, read("b"), vote];
        (0..).zip(operations).for_each(|(ticket, operation)| queue.push(Ticket(ticket), operation));
        assert_eq!(due(&mut queue), [2]);

        assert!(matches!(returned(&mut queue, 0).await, Some(Next::Report(StoreOutcome::Failed(_)))));
        assert_eq!(due(&mut queue), [1, 3, 6, 4, 5]);
        assert!(queue.is_empty());
    }

    #[tokio::test]
    async fn only_reads_of_keys_pass_the_sync_of_a_settlement() {
        let dir = tempfile::tempdir().unwrap();
        let mut queue = StoreQueue::new(shared(dir.path()));
        let settlement = Settlement { promised: Period(1), ..Settlement::default() };
        let page = StoreOperation::Page {
            keyspace: KeyspaceId(0),
            from: Vec::new(),
            records: 1,
            bytes: 1,
            bodies: true,
        };
        let operations =
            [StoreOperation::Settle { settlement, wall_millis: 1 }, promise("c"), page, read("b")];
        (0..).zip(operations).for_each(|(ticket, operation)| queue.push(Ticket(ticket), operation));
        assert_eq!((due(&mut queue), queue.ranges), (vec![3], 0));
        returned(&mut queue, 0).await;
        assert_eq!(queue.shared.store.settlement(), settlement);
        assert_eq!(due(&mut queue), [1]);
        queue.push(Ticket(4), StoreOperation::Settle { settlement, wall_millis: 1 });
        assert_eq!(due(&mut queue), [4], "an unchanged settlement waits for no page");
        returned(&mut queue, 2).await;
    }
}
