//! [`StoreQueue`]: decides when each operation of the store runs, and whether in the driver or beside it.
//!
//! | operation | runs | what waits for it |
//! |---|---|---|
//! | on keys that are in memory | in the driver | |
//! | on cold keys | reads beside the driver, then writes in it | later operations on their slot |
//! | reads a range | beside the driver | changes of the watermark and the ring |
//! | changes the rules for all keys | in the driver, after all earlier ones on keys | all later ones |
//! | an ingest | beside the driver, after all earlier ones on keys | all later ones |
//!
//! So writes never run side by side, and each key sees its operations in the node's order. Only votes overtake a new cluster state.

use super::handle::Shared;
use super::inbox::InboxItem;
use crate::tasks;
use esker_cluster::Ticket;
use esker_cluster::store::{CopiedRecords, Probe, Store, StoreOperation, StoreOutcome};
use std::collections::{HashMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The threads that may wait for cold keys or ingest, and those that may read ranges.
const KEY_THREADS: u32 = 32;
const RANGE_THREADS: u32 = 4;

/// While this many operations wait with their values, the driver takes no messages.
const MOST_WAITING: usize = 2048;

enum Job {
    Operation(StoreOperation),
    Ingest(CopiedRecords),
}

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
    /// Their slots, each with the operations that wait for it.
    slots: HashMap<u16, VecDeque<(Ticket, StoreOperation)>>,
    /// The number of operations in `slots`.
    held: usize,
    /// The slot whose cold operation has just ended.
    resumed: Option<u16>,
    /// The number of unfinished reads of ranges.
    ranges: usize,
    ingest: Option<Ticket>,
    key_threads: Arc<Semaphore>,
    range_threads: Arc<Semaphore>,
}

impl StoreQueue {
    pub(super) fn new(shared: Arc<Shared>) -> StoreQueue {
        let [key_threads, range_threads] =
            [KEY_THREADS, RANGE_THREADS].map(|threads| Arc::new(Semaphore::new(threads as usize)));
        let (waiting, cold, slots) = Default::default();
        StoreQueue {
            shared,
            waiting,
            cold,
            slots,
            held: 0,
            resumed: None,
            ranges: 0,
            ingest: None,
            key_threads,
            range_threads,
        }
    }

    pub(super) fn push(&mut self, ticket: Ticket, operation: StoreOperation) {
        self.waiting.push_back((ticket, Job::Operation(operation)));
    }

    pub(super) fn push_ingest(&mut self, ticket: Ticket, copied: CopiedRecords) {
        self.waiting.push_back((ticket, Job::Ingest(copied)));
    }

    pub(super) fn is_ingesting(&self) -> bool {
        self.ingest.is_some()
    }

    /// Whether all writes have been executed.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.cold.is_empty() && self.ingest.is_none()
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() + self.cold.len() + self.held >= MOST_WAITING
    }

    /// Begins waiting jobs, until one needs the driver or must wait longer.
    pub(super) fn next(&mut self) -> Option<(Ticket, Next)> {
        if let Some(next) = self.next_of_resumed() {
            return Some(next);
        }
        loop {
            let (_, job) = self.waiting.front().filter(|(_, job)| self.may_begin(job))?;
            if matches!(job, Job::Operation(StoreOperation::KeepClusterState { .. }))
                && let Some(vote) = self.take_vote()
            {
                return Some(vote);
            }
            match self.waiting.pop_front()? {
                (ticket, Job::Ingest(copied)) => {
                    self.ingest = Some(ticket);
                    self.beside(&self.key_threads, ticket, |store| Some(store.ingest(copied)));
                }
                (ticket, Job::Operation(operation)) => {
                    if let Some(next) = self.begin(ticket, operation) {
                        return Some((ticket, next));
                    }
                }
            }
        }
    }

    fn may_begin(&self, job: &Job) -> bool {
        use StoreOperation::*;
        match job {
            _ if self.is_ingesting() => false,
            // A page must not apply a new watermark to the records of an old snapshot.
            Job::Operation(KeepClusterState { .. } | Settle { .. }) => {
                self.cold.is_empty() && self.ranges == 0
            }
            Job::Operation(Adopt(_) | KeepLeft | PromiseAll(_) | Known { .. } | Clear { .. })
            | Job::Ingest(_) => self.cold.is_empty(),
            Job::Operation(_) => true,
        }
    }

    /// The node admits votes of the old epoch while a cluster state waits. They must be stored before that epoch ends, cold or not.
    fn take_vote(&mut self) -> Option<(Ticket, Next)> {
        let at = self
            .waiting
            .iter()
            .position(|(_, job)| matches!(job, Job::Operation(StoreOperation::Vote { .. })))?;
        let (ticket, Job::Operation(vote)) = self.waiting.remove(at)? else { return None };
        Some((ticket, Next::Execute(vote)))
    }

    fn next_of_resumed(&mut self) -> Option<(Ticket, Next)> {
        let slot = self.resumed.take()?;
        let Some((ticket, operation)) = self.slots.get_mut(&slot)?.pop_front() else {
            self.slots.remove(&slot);
            return None;
        };
        self.held -= 1;
        let next = self.probe(slot, ticket, operation)?;
        self.resumed = Some(slot);
        Some((ticket, next))
    }

    fn begin(&mut self, ticket: Ticket, operation: StoreOperation) -> Option<Next> {
        if reads_range(&operation) {
            self.ranges += 1;
            self.beside(&self.range_threads, ticket, |store| Some(store.execute(operation).0));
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

    fn probe(&mut self, slot: u16, ticket: Ticket, operation: StoreOperation) -> Option<Next> {
        match self.shared.store.probe(&operation) {
            Probe::Answered(outcome) => Some(Next::Report(outcome)),
            Probe::Warm => Some(Next::Execute(operation)),
            Probe::Cold => {
                let operation = Arc::new(operation);
                self.slots.entry(slot).or_default();
                self.cold.insert(ticket, operation.clone());
                self.beside(&self.key_threads, ticket, move |store| store.load(&operation));
                None
            }
        }
    }

    /// Takes the result of work beside the driver. The driver must act on the answer, and then on all that comes
    /// [next](Self::next).
    pub(super) fn on_returned(&mut self, ticket: Ticket, outcome: Option<StoreOutcome>) -> Option<Next> {
        let Some(operation) = self.cold.remove(&ticket) else {
            if self.ingest.take_if(|ingest| *ingest == ticket).is_none() {
                self.ranges -= 1;
            }
            return outcome.map(Next::Report);
        };
        self.resumed = operation.slot();
        Some(outcome.map_or_else(|| Next::Execute(Arc::unwrap_or_clone(operation)), Next::Report))
    }

    fn beside(
        &self,
        threads: &Arc<Semaphore>,
        ticket: Ticket,
        work: impl FnOnce(&Store) -> Option<StoreOutcome> + Send + 'static,
    ) {
        let (shared, threads) = (self.shared.clone(), threads.clone());
        tasks::spawn(async move {
            let Ok(_permit) = threads.acquire().await else { return };
            let run = move || {
                let result = catch_unwind(AssertUnwindSafe(|| work(&shared.store)));
                shared.inbox.push(InboxItem::Returned(ticket, result));
            };
            // This fails only when the runtime ends.
            let _ = tasks::blocking(run).await;
        });
    }

    /// Waits until no other thread uses the store.
    pub(super) async fn close(&self) {
        for (threads, all) in [(&self.key_threads, KEY_THREADS), (&self.range_threads, RANGE_THREADS)] {
            let _all = threads.acquire_many(all).await;
            threads.close();
        }
    }
}

fn reads_range(operation: &StoreOperation) -> bool {
    use StoreOperation::*;
    matches!(operation, Page { .. } | PageOf { .. } | Hints { .. } | ListKeys { .. })
}

#[cfg(test)]
mod tests {
    use super::super::clock::Clock;
    use super::super::inbox::Inbox;
    use super::*;
    use esker_cluster::causality::ConflictMode;
    use esker_cluster::ring::Token;
    use esker_cluster::store::{Continuity, KeyspaceDefinition, KeyspaceId, StoreConfig, Vote};

    /// A store in which the key `{a}cold` cannot be answered from memory, whatever the page cache has: its record is damaged.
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
            clock: Clock::start(),
            inbox: Inbox::new(),
            store: Arc::new(store),
            traffic,
            calls,
            tls,
            listener,
        })
    }

    #[tokio::test]
    async fn only_its_slot_and_changes_for_all_keys_wait_for_a_cold_key() {
        let dir = tempfile::tempdir().unwrap();
        let shared = shared(dir.path());
        let mut queue = StoreQueue::new(shared.clone());
        let read =
            |key: &str| StoreOperation::Read { keyspace: KeyspaceId(0), key: key.into(), bodies: true };
        let state =
            StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces: Vec::new(), gained: None };
        let vote = StoreOperation::Vote {
            keyspace: KeyspaceId(0),
            vote: Vote::Prepare { ballot: None, keys: vec!["c".into()] },
        };
        let operations = [read("{a}cold"), read("{a}1"), read("b"), read("{a}2"), state, read("b"), vote];
        (0..).zip(operations).for_each(|(ticket, operation)| queue.push(Ticket(ticket), operation));
        let due = |queue: &mut StoreQueue| {
            Vec::from_iter(std::iter::from_fn(|| queue.next()).map(|(ticket, _)| ticket.0))
        };
        assert_eq!(due(&mut queue), [2]);

        let mut items = Vec::new();
        std::future::poll_fn(|context| shared.inbox.poll_arrival(context)).await;
        shared.inbox.take(&mut items);
        let Some(InboxItem::Returned(Ticket(0), Ok(outcome))) = items.pop() else {
            panic!("the read has not returned")
        };
        assert!(matches!(queue.on_returned(Ticket(0), outcome), Some(Next::Report(StoreOutcome::Failed(_)))));
        assert_eq!(due(&mut queue), [1, 3, 6, 4, 5]);
        assert!(queue.is_empty());
    }
}
