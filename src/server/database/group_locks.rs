//! [`GroupLocks`]: serializes this node's clients that write the same group of a linearizable keyspace. A *group* is all keys
//! with the same hash tag, or one key without a tag.
//!
//! The locks are not needed for correctness. They avoid retries: without them, n clients that increment one key would need about
//! n² attempts.
//!
//! A client holds its lock while it waits for other nodes. So the locks cannot be those of a local store, which block a thread,
//! and cannot be striped: a group that is unavailable would hold up others.

use esker_cluster::consensus::Group;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::Mutex as FairLock;

/// A lock for each group that is in use.
#[derive(Debug, Default)]
pub(crate) struct GroupLocks(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    locks: BTreeMap<Group, Weak<FairLock<()>>>,
    /// When `locks` reaches this length, its unused locks are removed.
    sweep_at: usize,
}

impl GroupLocks {
    pub(crate) fn of(&self, group: Group) -> Arc<FairLock<()>> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if table.locks.len() >= table.sweep_at {
            table.locks.retain(|_, lock| lock.strong_count() > 0);
            table.sweep_at = 2 * table.locks.len() + 16;
        }
        let entry = table.locks.entry(group).or_default();
        let lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lock);
        lock
    }
}
