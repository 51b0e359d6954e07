//! [`Redis`]: what all connections share.

use super::table::Table;
use crate::execution::storage::{Collections, Options};
use crate::execution::waits::{QueueId, Reservations, Waiters};
use crate::keyspace::{LOCAL_WRITES, REMOTE_JOBS, ScanPositions, ThreadQuota};
use crate::scripts::Scripts;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// What all connections share.
#[derive(Debug)]
pub struct Redis {
    /// The commands.
    pub table: Table,
    /// Their limits.
    pub options: Options,
    /// Whether commands record their changes as [events](crate::Event).
    pub records_changes: AtomicBool,
    /// The threads for writes to local keyspaces that are large, or [would
    /// stall](crate::Executor::would_stall).
    pub local_writes: ThreadQuota,
    /// The threads for jobs that may wait for pages on other nodes.
    pub(crate) remote_jobs: ThreadQuota,
    pub(crate) collections: Collections,
    pub(crate) scripts: Scripts,
    pub(crate) reservations: Arc<Reservations>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) scan_positions: Arc<ScanPositions>,
}

impl Redis {
    /// Begins without scripts and without waiting clients.
    pub fn new(table: Table, options: Options) -> Arc<Redis> {
        let (records_changes, scripts, reservations, waiters, scan_positions) = Default::default();
        Arc::new(Redis {
            collections: Collections::new(options),
            local_writes: ThreadQuota::new(LOCAL_WRITES),
            remote_jobs: ThreadQuota::new(REMOTE_JOBS),
            table,
            options,
            records_changes,
            scripts,
            reservations,
            waiters,
            scan_positions,
        })
    }

    /// About how much memory the cached pages of collections take. A server passes that to
    /// [`esker::Db::lend_memory`].
    pub fn cached_page_bytes(&self) -> usize {
        // Pages are replaced all the time, which leaves holes in the allocator's memory.
        self.collections.pages.held_bytes() / 2 * 3
    }

    /// How many clients are blocked.
    pub fn blocked_clients(&self) -> usize {
        self.waiters.count()
    }

    /// Tells the blocked clients that another node has added to a key.
    pub fn wake(&self, database: usize, key: &[u8]) {
        self.waiters.wake(QueueId::of(database, key));
    }

    /// Makes all blocked clients look at their keys again.
    pub fn wake_all(&self) {
        self.waiters.wake_all();
    }
}
