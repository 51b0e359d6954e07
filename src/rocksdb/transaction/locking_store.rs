//! [`LockingStore`]: RocksDB's `TransactionDB`. All its writes lock their keys, also those outside of
//! transactions.

use crate::batch::{Batch, Write};
use crate::family::Family;
use crate::options::WriteOptions;
use crate::status::{Code, Result};
use crate::store::Store;
use esker::layers::{KeyLocks, LockFailure, LockOwner, LockRequest};
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The [id](Family::id) of a family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FamilyId(pub(super) u32);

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
    pub(super) locks: KeyLocks,
    /// The names of transactions.
    pub(super) names: Mutex<HashSet<Vec<u8>>>,
}

impl LockingStore {
    /// Adds locks to a store. Writes to the store itself pass them by.
    pub fn new(store: Arc<Store>, options: LockOptions) -> LockingStore {
        let locks = options.max_num_locks.map_or_else(KeyLocks::default, KeyLocks::with_limit);
        LockingStore { store, options, locks, names: Mutex::default() }
    }

    /// Locks a key. A failure has the code and the words that RocksDB's programs look for.
    pub(super) fn acquire(
        &self,
        owner: &mut LockOwner,
        family: FamilyId,
        key: &[u8],
        request: LockRequest,
    ) -> Result<()> {
        self.store.check_origin()?;
        self.locks.acquire_with(owner, family.0, key, request).map_err(|failure| {
            let key = key.escape_ascii();
            match failure {
                LockFailure::Deadlock => {
                    Code::Busy.with(format!("Deadlock on key `{key}`; roll the transaction back"))
                }
                LockFailure::Timeout => Code::TimedOut.with(format!("Timeout waiting to lock key `{key}`")),
                LockFailure::Limit => Code::Aborted.with("Failed to acquire lock due to max_num_locks limit"),
            }
        })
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
        self.locked(&[(FamilyId(family.id()), key)], || {
            self.store.write_one(options, write, family, key, value)
        })
    }

    /// Writes a batch, which has no range deletes.
    pub fn write(&self, options: &WriteOptions, batch: &Batch) -> Result<()> {
        let mut keys = Vec::new();
        batch.each(|op| {
            keys.push((FamilyId(op.family), op.key));
            if op.write == Write::DeleteRange { Err(no_ranges()) } else { Ok(()) }
        })?;
        // Two batches that lock in the same order cannot wait for each other.
        keys.sort_unstable();
        keys.dedup();
        self.locked(&keys, || self.store.write(options, batch))
    }

    fn locked(&self, keys: &[(FamilyId, &[u8])], write: impl FnOnce() -> Result<()>) -> Result<()> {
        let timeout = self.options.default_lock_timeout.unwrap_or(Duration::MAX);
        let request = LockRequest { is_exclusive: true, timeout, detects_deadlocks: false };
        let mut owner = LockOwner::default();
        let locked =
            keys.iter().try_for_each(|&(family, key)| self.acquire(&mut owner, family, key, request));
        let written = locked.and_then(|()| write());
        self.locks.release(&mut owner);
        written
    }
}

pub(super) fn no_ranges() -> crate::Status {
    Code::NotSupported.with("a range cannot be locked; delete its keys one by one")
}
