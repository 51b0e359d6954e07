//! Atomic changes of one key. Each is a transaction that is run until it commits, so it returns no conflict.
//!
//! Quick changes could starve a slow one. So after some conflicts, a change takes a lock on its key, a [`Turn`]. Other changes of
//! the key wait until it is done. Turns only make the order fair: the transactions alone make the changes atomic.

use super::{Transaction, TransactionOptions, retry};
use crate::Slice;
use crate::api::Keyspace;
use crate::error::Result;
use crate::write::locks::{KeyLocks, LockOwner};
use std::time::{Duration, SystemTime};

/// After this many failed attempts, a change locks its key (takes a `Turn`) until it commits.
const FREE_ATTEMPTS: u32 = 4;

/// A change waits at most this long for the `Turn` lock, and then proceeds without it. The limit avoids a deadlock if the lock
/// holder's closure is waiting for this change.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// A lock on a key, which only the changes of single keys use. Dropping this releases the lock if it is held.
struct Turn<'a>(&'a KeyLocks, LockOwner);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.release(&mut self.1);
    }
}

/// Writes the new value of a key and keeps its expiry. `expires_at` is `None` if the key had no value, and `Some(None)` if the
/// value had no expiry.
fn replace(
    tx: &Transaction,
    key: &[u8],
    new: Option<&[u8]>,
    expires_at: Option<Option<SystemTime>>,
) -> Result<()> {
    match (new, expires_at) {
        (Some(new), Some(Some(time))) => tx.put_expiring(key, new, time),
        (Some(new), _) => tx.put(key, new),
        (None, Some(_)) => tx.delete(key),
        (None, None) => Ok(()),
    }
}

impl Keyspace {
    /// Sets a key to `new` if its value is `expected`, atomically. `None` stands for no value, so `new: None` deletes the key.
    /// Returns `Ok(Err(current))` if the key has another value.
    ///
    /// This and the other changes of single keys have the store's default durability, keep an [expiry](Keyspace::put_expiring),
    /// and never fail because of other writers. If the value expires during the call, the change counts as made just before.
    /// To set an expiry too, as for a lease, use a [transaction](crate::Db::transaction).
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get) and of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("door", "open")?;
    /// assert_eq!(db.compare_and_swap("door", Some(b"open"), Some(b"shut"))?, Ok(()));
    /// assert_eq!(db.compare_and_swap("door", Some(b"open"), None)?, Err(Some("shut".into())));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Result<(), Option<Slice>>> {
        self.until_committed(key.as_ref(), |tx, key| {
            let (current, expires_at) = tx.get_expiring(key)?.unzip();
            if current.as_deref() == expected {
                replace(tx, key, new, expires_at).map(Ok)
            } else {
                Ok(Err(current))
            }
        })
    }

    /// Sets a key to a value if it has none, atomically. Returns whether it did.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get) and of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// assert!(db.insert_if_absent("leader", "ada")?);
    /// assert!(!db.insert_if_absent("leader", "alan")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn insert_if_absent(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.compare_and_swap(key, None, Some(value.as_ref()))?.is_ok())
    }

    /// Atomically replaces the value of a key with the result of `change`, and returns the new value. `None` stands for no
    /// value. `change` is called again if another thread writes the key meanwhile, and must not write the key itself. If one
    /// call keeps conflicting, other atomic changes of the key wait for it. Other writes do not wait, so a steady stream of
    /// them can hold up a slow `change`.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get) and of [`put`](Keyspace::put).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::operator::Counter;
    /// let next_id = || db.update("id", |id| Some(Counter::encode(id.and_then(Counter::decode).unwrap_or(0) + 1)));
    /// assert_eq!(next_id()?.and_then(Counter::decode), Some(1));
    /// assert_eq!(next_id()?.and_then(Counter::decode), Some(2));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&[u8]>) -> Option<V>,
    ) -> Result<Option<V>> {
        self.until_committed(key.as_ref(), |tx, key| {
            let (old, expires_at) = tx.get_expiring(key)?.unzip();
            let new = change(old.as_deref());
            replace(tx, key, new.as_ref().map(V::as_ref), expires_at).map(|()| new)
        })
    }

    fn until_committed<T>(
        &self,
        key: &[u8],
        mut body: impl FnMut(&Transaction, &[u8]) -> Result<T>,
    ) -> Result<T> {
        let (mut turn, mut attempts) = (Turn(&self.core().committer.turns, LockOwner::default()), 0u32);
        retry::run(self, TransactionOptions::new().timeout(Duration::MAX), |tx| {
            let Turn(turns, owner) = &mut turn;
            attempts = attempts.saturating_add(1);
            if attempts > FREE_ATTEMPTS || turns.is_in_use() {
                let _ = turns.acquire(owner, self.state.id, key, LONGEST_WAIT);
            }
            // In its first attempts, a change waits for the lock but releases it at once. If every change kept the lock, the
            // queue of waiters on a busy key would never drain.
            if attempts <= FREE_ATTEMPTS {
                turns.release(owner);
            }
            body(tx, key)
        })
    }
}
