//! The reads of a [`Transaction`].

use super::{Transaction, TransactionRange, TransactionState};
use crate::api::Keyspace;
use crate::error::Result;
use crate::read::{Bounds, KeyRange, Value};
use crate::{Slice, expiry};
use std::time::SystemTime;

impl Transaction {
    /// The value of a key in the default keyspace.
    ///
    /// # Errors
    /// Those of [`get_in`](Transaction::get_in).
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        self.get_in(&self.default, key)
    }

    /// The value of a key. The commit conflicts if somebody else writes the key first, even if it has no value now.
    ///
    /// # Errors
    /// Those of [`Keyspace::get`]. `Invalid` if the keyspace belongs to another store.
    pub fn get_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        Ok(self.get_value(keyspace, key.as_ref())?.map(|value| value.bytes))
    }

    /// Like [`get`](Transaction::get), with the time at which the value expires.
    ///
    /// # Errors
    /// Those of [`get_in`](Transaction::get_in).
    pub fn get_expiring(&self, key: impl AsRef<[u8]>) -> Result<Option<(Slice, Option<SystemTime>)>> {
        self.get_expiring_in(&self.default, key)
    }

    /// Like [`get_in`](Transaction::get_in), with the time at which the value expires.
    ///
    /// # Errors
    /// Those of [`get_in`](Transaction::get_in).
    pub fn get_expiring_in(
        &self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<(Slice, Option<SystemTime>)>> {
        let value = self.get_value(keyspace, key.as_ref())?;
        Ok(value.map(|value| (value.bytes, value.lapse.expires_at().map(expiry::system_time))))
    }

    /// [Locks](Transaction::lock_in) a key of the default keyspace, and then reads it.
    ///
    /// # Errors
    /// Those of [`lock_in`](Transaction::lock_in).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let append = || {
    ///     let tx = db.begin();
    ///     let line = tx.get_for_update("line")?.unwrap_or_default();
    ///     tx.put("line", [&line[..], b"*"].concat())?;
    ///     tx.commit() // no conflict: the threads take turns
    /// };
    /// std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(append)).map(|thread| thread.join().unwrap().unwrap()));
    /// assert_eq!(db.get("line")?.unwrap(), "****");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn get_for_update(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        self.get_for_update_in(&self.default, key)
    }

    /// [Locks](Transaction::lock_in) a key, and then reads it.
    ///
    /// # Errors
    /// Those of [`lock_in`](Transaction::lock_in).
    pub fn get_for_update_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        self.lock_in(keyspace, &key)?;
        self.get_in(keyspace, key)
    }

    /// The entries of a range in the default keyspace.
    pub fn range(&self, range: impl KeyRange) -> TransactionRange<'_> {
        self.range_in(&self.default, range)
    }

    /// The entries of a range in a keyspace.
    pub fn range_in(&self, keyspace: &Keyspace, range: impl KeyRange) -> TransactionRange<'_> {
        TransactionRange::new(self, keyspace, range.bounds())
    }

    /// The entries of the default keyspace whose keys begin with these bytes.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> TransactionRange<'_> {
        self.prefix_in(&self.default, prefix)
    }

    /// The entries of a keyspace whose keys begin with these bytes.
    pub fn prefix_in(&self, keyspace: &Keyspace, prefix: impl AsRef<[u8]>) -> TransactionRange<'_> {
        TransactionRange::new(self, keyspace, Bounds::prefix(prefix.as_ref()))
    }

    fn get_value(&self, keyspace: &Keyspace, key: &[u8]) -> Result<Option<Value>> {
        self.check(keyspace)?;
        let state = &mut *self.state.borrow_mut();
        self.begin_reading(state);
        let TransactionState { view, reads, writes, .. } = state;
        let instant = reads.instant;
        let mut stored = || {
            let value = keyspace.get_value(key, view);
            reads.add_key(&keyspace.state, key, matches!(value, Ok(Some(_))));
            value
        };
        let value = if writes.batch.is_empty() {
            stored()
        } else {
            let end = writes.index();
            writes.value(keyspace, key, (end, instant), stored)
        };
        Ok(value?.inspect(|value| reads.note_expiry(&keyspace.state, key, value)))
    }
}
