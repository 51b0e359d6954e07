//! Atomic changes of one key. Each is a transaction that is run until it commits, so it returns no conflict.

use super::{Transaction, TransactionOptions, retry};
use crate::Slice;
use crate::db::Keyspace;
use crate::error::Result;
use std::time::Duration;

impl Keyspace {
    /// Sets a key to `new` if its value is `expected`, atomically. `None` stands for no value, so `new: None` deletes the key.
    /// Returns `Ok(Err(current))` if the key has another value.
    ///
    /// This and the other changes of single keys have the store's default durability, and never fail because of other writers.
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
        self.until_committed(|tx| {
            let current = tx.get(&key)?;
            match new {
                _ if current.as_deref() != expected => Ok(Err(current)),
                Some(new) => tx.put(&key, new).map(Ok),
                None => tx.delete(&key).map(Ok),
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

    /// Replaces the value of a key by what `change` makes of it, atomically, and returns the new value. `None` stands for no value.
    /// An [expiry](Keyspace::put_expiring) stays. `change` is called again if another thread writes the key meanwhile. It must not
    /// write the key itself.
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
        self.until_committed(|tx| {
            let (old, expires_at) = tx.get_expiring(&key)?.unzip();
            let new = change(old.as_deref());
            match (&new, expires_at.flatten()) {
                (Some(new), Some(time)) => tx.put_expiring(&key, new, time)?,
                (Some(new), None) => tx.put(&key, new)?,
                (None, _) if old.is_some() => tx.delete(&key)?,
                (None, _) => {}
            }
            Ok(new)
        })
    }

    fn until_committed<T>(&self, body: impl FnMut(&mut Transaction) -> Result<T>) -> Result<T> {
        retry::run(self, TransactionOptions::new().timeout(Duration::MAX), body)
    }
}
