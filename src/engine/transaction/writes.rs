//! The writes of a [`Transaction`].

use super::Transaction;
use crate::api::Keyspace;
use crate::batch::WriteBatch;
use crate::error::Result;
use crate::expiry::Expiry;
use crate::read::KeyRange;

/// Each write is like the method of [`Keyspace`] with the same name, but takes effect at the commit.
///
/// # Errors
/// `KeyTooLong`, `ValueTooLong`, `NoSuchKeyspace`, `Closed`. `Invalid` if the keyspace refuses this kind of
/// write. `Io` or `ReadOnly` if writes could not be moved out of memory. `BatchTooLarge` only in a store with
/// a size limit. The transaction then goes on without the write.
impl Transaction {
    /// Sets a key of the default keyspace to a value.
    #[doc(alias = "insert")]
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.add(&self.default, |batch| self.default.put_to(batch, key, value))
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
        self.add(&self.default, |batch| self.default.put_expiring_to(batch, key, value, expiry))
    }

    /// Merges an operand into a key of the default keyspace. This is no read, so serializable transactions
    /// that only merge do not conflict.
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
        self.add(&self.default, |batch| self.default.merge_to(batch, key, operand))
    }

    /// Deletes a key of the default keyspace.
    #[doc(alias = "remove")]
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.add(&self.default, |batch| self.default.delete_to(batch, key))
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
        self.default.check_range_deletes()?;
        self.add(&self.default, |batch| self.default.delete_range_to(batch, range))
    }

    /// Adds what `add` writes to the batch, which it lends.
    pub(crate) fn add(
        &self,
        keyspace: &Keyspace,
        add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch,
    ) -> Result<()> {
        self.check(keyspace)?;
        let state = &mut *self.state();
        if !self.is_serializable() {
            self.begin_reading(state);
        }
        let before = state.writes.batch.end();
        state.writes.batch.try_add(add)?;
        self.keep_budget(state).inspect_err(|_| state.writes.truncate(before))?;
        if keyspace.state.options.log && state.writes.batch.end() > before {
            state.first_logged.get_or_insert(before);
        }
        Ok(())
    }
}
