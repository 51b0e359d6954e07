//! The writes of a [`Transaction`].

use super::Transaction;
use crate::api::Keyspace;
use crate::error::{Error, Result};
use crate::expiry::Expiry;
use crate::read::KeyRange;
use crate::write::WriteBatch;

/// Each write is like the method of [`Keyspace`] with the same name, but takes effect at the commit.
///
/// # Errors
/// `KeyTooLong`, `ValueTooLong`, `BatchTooLarge`, `NoSuchKeyspace`, `Closed`. `Invalid` if the keyspace belongs to another store or
/// refuses this kind of write. The transaction then goes on without the write.
impl Transaction {
    /// Sets a key of the default keyspace to a value.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.put_in(&self.default, key, value)
    }

    /// Sets a key to a value.
    pub fn put_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.add(keyspace, |batch| keyspace.put_to(batch, key, value))
    }

    /// Sets a key of the default keyspace to a value that expires.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use std::time::Duration;
    /// let take_lease = |owner: &str| {
    ///     db.transaction(|tx| {
    ///         let is_free = tx.get("lease")?.is_none();
    ///         if is_free {
    ///             tx.put_expiring("lease", owner, Duration::from_secs(3600))?;
    ///         }
    ///         Ok(is_free)
    ///     })
    /// };
    /// assert!(take_lease("ada")? && !take_lease("alan")?);
    /// assert!(db.get_expiring("lease")?.unwrap().1.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn put_expiring(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        self.put_expiring_in(&self.default, key, value, expiry)
    }

    /// Sets a key to a value that expires. A duration counts from now, not from the commit.
    pub fn put_expiring_in(
        &self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        self.add(keyspace, |batch| keyspace.put_expiring_to(batch, key, value, expiry))
    }

    /// Merges an operand into a key of the default keyspace.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{KeyspaceOptions, operator::Counter};
    /// use std::sync::Arc;
    /// db.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Counter)))?;
    /// let (first, second) = (db.begin(), db.begin());
    /// first.merge("orders", Counter::encode(1))?;
    /// second.merge("orders", Counter::encode(2))?;
    /// first.commit()?;
    /// second.commit()?; // no conflict: a merge reads nothing
    /// assert_eq!(db.get("orders")?.and_then(Counter::decode), Some(3));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn merge(&self, key: impl AsRef<[u8]>, operand: impl AsRef<[u8]>) -> Result<()> {
        self.merge_in(&self.default, key, operand)
    }

    /// Merges an operand into a key. This does not count as a read, so transactions that only merge into the same key do not
    /// conflict.
    pub fn merge_in(
        &self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
        operand: impl AsRef<[u8]>,
    ) -> Result<()> {
        self.add(keyspace, |batch| keyspace.merge_to(batch, key, operand))
    }

    /// Deletes a key of the default keyspace.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.delete_in(&self.default, key)
    }

    /// Deletes a key.
    pub fn delete_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<()> {
        self.add(keyspace, |batch| keyspace.delete_to(batch, key))
    }

    /// Deletes a range of the default keyspace.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("cart/1", "tea")?;
    /// db.put("cart/2", "milk")?;
    /// db.transaction(|tx| {
    ///     tx.delete_range("cart/1".."cart/9")?;
    ///     tx.put("cart/1", "coffee") // a later write stays
    /// })?;
    /// assert_eq!(db.get("cart/1")?.unwrap(), "coffee");
    /// assert_eq!(db.get("cart/2")?, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn delete_range(&self, range: impl KeyRange) -> Result<()> {
        self.delete_range_in(&self.default, range)
    }

    /// Deletes every key that is in a range at the commit.
    pub fn delete_range_in(&self, keyspace: &Keyspace, range: impl KeyRange) -> Result<()> {
        keyspace.check_range_deletes()?;
        self.add(keyspace, |batch| keyspace.delete_range_to(batch, range))
    }

    fn add(&self, keyspace: &Keyspace, add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch) -> Result<()> {
        self.check(keyspace)?;
        let state = &mut *self.state.borrow_mut();
        let before = state.writes.batch.end();
        let batch = add(&mut state.writes.batch);
        let (len, max) = (batch.byte_len(), keyspace.core().committer.limits.batch_bytes);
        if batch.is_refused() || (len > max && batch.len() > 1) {
            return Err(batch.truncate(before).unwrap_or(Error::BatchTooLarge { len, max }));
        }
        if keyspace.options().log && batch.end() > before {
            state.first_logged.get_or_insert(before);
        }
        Ok(())
    }
}
