//! The reads of a [`Transaction`].

use super::{Transaction, TransactionRange, TransactionState};
use crate::api::Keyspace;
use crate::conflicts::ReadRange;
use crate::error::Result;
use crate::read::{Bounds, KeyRange, Value};
use esker_table::Slice;
use std::time::SystemTime;

impl Transaction {
    /// The value of a key in the default keyspace. The read counts even if the key has no value.
    ///
    /// # Errors
    /// Those of [`Keyspace::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        self.get_in(&self.default, key)
    }

    pub(crate) fn get_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        Ok(self.get_value(keyspace, key.as_ref())?.map(|value| value.bytes))
    }

    /// Like [`get`](Transaction::get), with the time at which the value expires.
    ///
    /// # Errors
    /// Those of [`Keyspace::get`].
    pub fn get_expiring(&self, key: impl AsRef<[u8]>) -> Result<Option<(Slice, Option<SystemTime>)>> {
        self.get_expiring_in(&self.default, key)
    }

    pub(crate) fn get_expiring_in(
        &self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<(Slice, Option<SystemTime>)>> {
        let value = self.get_value(keyspace, key.as_ref())?;
        Ok(value.map(|value| keyspace.with_expiry(value)))
    }

    /// [Locks](Transaction::lock) a key of the default keyspace, and then reads it.
    ///
    /// # Errors
    /// Those of [`lock`](Transaction::lock).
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

    pub(crate) fn get_for_update_in(
        &self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Slice>> {
        self.lock_in(keyspace, &key)?;
        let value = self.get_in(keyspace, &key)?;
        if !self.is_serializable() {
            self.state().reads.add_key(&keyspace.state, key.as_ref(), true);
        }
        Ok(value)
    }

    /// The entries of a range in the default keyspace.
    pub fn range(&self, range: impl KeyRange) -> TransactionRange<'_> {
        self.range_in(&self.default, range)
    }

    pub(crate) fn range_in(&self, keyspace: &Keyspace, range: impl KeyRange) -> TransactionRange<'_> {
        TransactionRange::new(self, keyspace, range.bounds())
    }

    /// The entries of the default keyspace whose keys begin with these bytes.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> TransactionRange<'_> {
        self.range(Bounds::prefix(prefix.as_ref()))
    }

    /// The number of keys that the transaction sees in a keyspace.
    pub(crate) fn count(&self, keyspace: &Keyspace) -> Result<u64> {
        self.check(keyspace)?;
        let mut state = self.state();
        // The expiry of each value that is counted must be noted.
        if !state.writes.batch.is_empty() || keyspace.state.may_expire() {
            drop(state);
            return self.range_in(keyspace, ..).try_fold(0, |count, pair| pair.map(|_| count + 1));
        }
        self.begin_reading(&mut state);
        if self.is_serializable() {
            state.reads.set_range(&keyspace.state, &mut None, ReadRange::of(Bounds::all()));
        }
        keyspace.count(&state.view)
    }

    pub(crate) fn get_value(&self, keyspace: &Keyspace, key: &[u8]) -> Result<Option<Value>> {
        self.check(keyspace)?;
        let state = &mut *self.state();
        self.begin_reading(state);
        self.prepare_index(state);
        let TransactionState { view, reads, writes, .. } = state;
        let instant = reads.instant;
        let mut stored = || {
            let value = keyspace.get_value(key, view);
            if self.is_serializable() {
                reads.add_key(&keyspace.state, key, matches!(value, Ok(Some(_))));
            }
            value
        };
        let value = if writes.batch.is_empty() {
            stored()
        } else {
            let end = writes.index();
            writes.value(keyspace, key, (end, instant), stored)
        };
        if let (Ok(Some(value)), true) = (&value, self.is_serializable()) {
            reads.note_expiry(&keyspace.state, key, value);
        }
        value
    }
}
