//! The methods of [`Redis`], which all connections share.

use super::context::{Redis, Table};
use crate::execution::storage::{Collections, Options};
use crate::execution::waits::QueueId;
use crate::keyspace::{LOCAL_WRITES, REMOTE_JOBS, ThreadQuota};
use std::sync::Arc;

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
