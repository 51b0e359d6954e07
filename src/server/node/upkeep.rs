//! [`Upkeep`]: runs ingests and the operations that visit many records, one at a time and beside the driver.
//! It tells which operations on keys must wait meanwhile.

use super::beside::Beside;
use super::handle::Shared;
use super::inbox::InboxItem;
use esker_cluster::Ticket;
use esker_cluster::store::{CopiedRecords, StoreOperation, Vote};
use std::collections::VecDeque;
use std::sync::{Arc, mpsc};

/// Work for the store.
pub(super) enum Job {
    Operation(StoreOperation),
    Ingest(CopiedRecords),
}

impl Job {
    pub(super) fn is_upkeep(&self) -> bool {
        use StoreOperation::*;
        self.locks_all_keys()
            || matches!(
                self,
                Job::Ingest(_) | Job::Operation(Recount { leaf: None, .. } | RemoveEnded { .. })
            )
    }

    fn locks_all_keys(&self) -> bool {
        use StoreOperation::*;
        matches!(self, Job::Operation(Known { .. } | Tidy { .. } | RemoveLeaves { .. }))
    }
}

pub(super) struct Upkeep {
    pub(super) thread: Beside,
    pub(super) waiting: VecDeque<(Ticket, Job)>,
    pub(super) running: Option<Ticket>,
    /// The slots into which it ingests, in ascending order.
    slots: Vec<u16>,
    /// Whether all writes must wait.
    pub(super) pauses_writes: bool,
}

impl Upkeep {
    pub(super) fn new(shared: &Arc<Shared>) -> Upkeep {
        let thread = Beside::new(shared, 1).in_background();
        Upkeep { thread, waiting: VecDeque::new(), running: None, slots: Vec::new(), pauses_writes: false }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_none() && self.waiting.is_empty()
    }

    /// Whether an operation on keys of `slot` must wait for the running job.
    pub(super) fn holds_up(&self, slot: u16, operation: &StoreOperation) -> bool {
        let only_reads = matches!(
            operation,
            StoreOperation::Read { .. }
                | StoreOperation::Vote { vote: Vote::Prepare { ballot: None, .. }, .. }
        );
        (self.pauses_writes && !only_reads) || self.slots.binary_search(&slot).is_ok()
    }

    pub(super) fn begin(&mut self, ticket: Ticket, job: Job) {
        (self.running, self.pauses_writes) = (Some(ticket), job.locks_all_keys());
        match job {
            Job::Operation(operation) => {
                self.thread.run(ticket, |shared| Some(shared.store.execute(operation).0))
            }
            Job::Ingest(copied) => {
                self.slots = copied.slots();
                self.thread.run(ticket, |shared| Some(shared.store.ingest(copied, || pause_writes(shared))));
            }
        }
    }

    pub(super) fn end(&mut self) {
        (self.running, self.pauses_writes) = (None, false);
        self.slots.clear();
    }
}

/// Returns once the driver holds its writes back, or has ended.
fn pause_writes(shared: &Shared) {
    let (sender, dropped) = mpsc::channel();
    drop(shared.inbox.push(InboxItem::PauseWrites(sender)));
    let _ = dropped.recv();
}
