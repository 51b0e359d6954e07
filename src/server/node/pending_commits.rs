//! [`PendingCommits`]: writes that are not durable yet.
//!
//! Writes become durable in the order of the log. So the engine notifies the driver only about the last write
//! of each batch. All earlier ones are durable by then.

use super::handle::Shared;
use super::inbox::{InboxItem, LastWrite};
use esker::{Commit, Durability};
use esker_cluster::Ticket;
use std::collections::VecDeque;
use std::sync::Arc;

/// Writes that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct PendingCommits {
    synced: CommitQueue,
    buffered: CommitQueue,
    /// The number of the current batch.
    batch: u64,
}

/// The pending writes with the same durability.
#[derive(Debug, Default)]
struct CommitQueue {
    /// All pending writes except the last of each batch, in log order and with their batches. The engine
    /// sends no notification for them.
    earlier: VecDeque<(u64, (Ticket, Commit))>,
    /// The last write of the current batch.
    last: Option<(Ticket, Commit)>,
}

impl PendingCommits {
    fn queue(&mut self, durability: Durability) -> &mut CommitQueue {
        match durability {
            Durability::Buffered => &mut self.buffered,
            _ => &mut self.synced,
        }
    }

    /// Adds a write. It must be later in the log than all that were added before.
    pub(super) fn add(&mut self, durability: Durability, ticket: Ticket, commit: Commit) {
        let (batch, queue) = (self.batch, self.queue(durability));
        queue.earlier.extend(queue.last.replace((ticket, commit)).map(|write| (batch, write)));
    }

    /// Asks the engine to notify the driver when the writes since the last call are durable or have failed.
    pub(super) fn notify_when_durable(&mut self, shared: &Arc<Shared>) {
        for durability in [Durability::Buffered, Durability::Synced] {
            let Some((ticket, commit)) = self.queue(durability).last.take() else { continue };
            let (shared, last) = (shared.clone(), LastWrite { durability, ticket, batch: self.batch });
            commit.on_done(move |result| drop(shared.inbox.push(InboxItem::Durable(last, result))));
        }
        self.batch += 1;
    }

    /// Removes and returns the next write before `last`.
    pub(super) fn next(&mut self, last: LastWrite) -> Option<(Ticket, Commit)> {
        let earlier = &mut self.queue(last.durability).earlier;
        let (batch, _) = earlier.front()?;
        if *batch <= last.batch { earlier.pop_front().map(|(_, write)| write) } else { None }
    }
}
