//! [`LockingStore`]: RocksDB's `TransactionDB`. All its writes lock their keys, also those outside of transactions.

use super::locks::{Key, Locks, Owner};
use crate::batch::{Batch, Write};
use crate::family::Family;
use crate::options::WriteOptions;
use crate::status::{Code, Result};
use crate::store::Store;
use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The options of a [`LockingStore`]. `None` means no limit.
#[derive(Clone, Copy, Debug)]
pub struct LockOptions {
    /// How long a transaction waits for a lock, unless it has its own limit. Default a second.
    pub transaction_lock_timeout: Option<Duration>,
    /// How long any other write waits. Default a second.
    pub default_lock_timeout: Option<Duration>,
    /// The most locked keys of a family.
    pub max_num_locks: Option<usize>,
}

impl Default for LockOptions {
    fn default() -> LockOptions {
        let second = Some(Duration::from_secs(1));
        LockOptions { transaction_lock_timeout: second, default_lock_timeout: second, max_num_locks: None }
    }
}

/// A store whose transactions wait for each other.
#[derive(Debug)]
pub struct LockingStore {
    pub(super) store: Arc<Store>,
    pub(super) options: LockOptions,
    pub(super) locks: Locks,
    /// The names of transactions.
    pub(super) names: Mutex<HashSet<Vec<u8>>>,
    last_owner: AtomicU64,
}

impl LockingStore {
    /// Adds locks to a store. Writes to the store itself pass them by.
    pub fn new(store: Arc<Store>, options: LockOptions) -> LockingStore {
        let mut locks = Locks::default();
        locks.limit = options.max_num_locks;
        LockingStore { store, options, locks, names: Mutex::default(), last_owner: AtomicU64::new(0) }
    }

    pub(super) fn owner(&self, timeout: Option<Duration>) -> Owner {
        Owner {
            id: self.last_owner.fetch_add(1, Ordering::Relaxed),
            timeout,
            expires: None,
            detects_deadlocks: false,
        }
    }

    /// Writes one operation, which is no range delete.
    pub fn write_one(
        &self,
        options: &WriteOptions,
        write: Write,
        family: &Family,
        key: &[u8],
        value: &[u8],
    ) -> Result<()> {
        self.locked(&[(family.id(), key.into())], || self.store.write_one(options, write, family, key, value))
    }

    /// Writes a batch, which has no range deletes.
    pub fn write(&self, options: &WriteOptions, batch: &Batch) -> Result<()> {
        let mut keys = Vec::new();
        batch.each(|op| {
            keys.push((op.family, op.key.into()));
            if op.write == Write::DeleteRange { Err(no_ranges()) } else { Ok(()) }
        })?;
        // Two batches that lock in the same order cannot wait for each other.
        keys.sort_unstable();
        keys.dedup();
        self.locked(&keys, || self.store.write(options, batch))
    }

    fn locked(&self, keys: &[Key], write: impl FnOnce() -> Result<()>) -> Result<()> {
        let owner = self.owner(self.options.default_lock_timeout);
        let written =
            keys.iter().try_for_each(|key| self.locks.acquire(&owner, key, true)).and_then(|()| write());
        self.locks.release(&owner, keys.iter());
        written
    }
}

pub(super) fn no_ranges() -> crate::Status {
    Code::NotSupported.with("a range cannot be locked; delete its keys one by one")
}
