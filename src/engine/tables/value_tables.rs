//! [`ValueTables`]: the value tables of a version, in which pointers are followed.

use super::table_cache::{TableCache, TableSlot};
use crate::entry::{Place, is_lasting};
use crate::error::{Error, Result};
use crate::manifest::Version;
use esker_table::{LookupKey, ReadOptions, SeqNo, Slice};
use std::sync::Arc;

/// The value tables of a version. Each is opened at its first use.
pub(crate) struct ValueTables {
    /// Ascending. They are apart from `slots`, so that a search touches few cache lines.
    numbers: Vec<u64>,
    slots: Vec<Arc<TableSlot>>,
    cache: TableCache,
}

impl ValueTables {
    pub(crate) fn new(version: &Version, cache: &TableCache) -> ValueTables {
        let slots = version.values.values().map(|values| cache.slot(&values.meta)).collect();
        ValueTables { numbers: version.values.keys().copied().collect(), slots, cache: cache.clone() }
    }

    pub(crate) fn slots(&self) -> &[Arc<TableSlot>] {
        &self.slots
    }

    /// The value that the entry of `key` with the sequence number `seqno` points to.
    ///
    /// # Errors
    /// Those of [`TableSlot::table`]. `Corruption` or `Io` if the value cannot be read, or is not there.
    pub(crate) fn get(&self, key: &[u8], seqno: SeqNo, at: Place, options: &ReadOptions) -> Result<Slice> {
        let found = match self.slot(at) {
            Some(slot) => slot.table()?.get(&LookupKey::new(key, seqno), options)?,
            None => None,
        };
        let found =
            found.filter(|found| is_lasting(found.trailer) && [seqno, 0].contains(&found.trailer.seqno()));
        found.map(|found| found.value).ok_or_else(|| {
            let what =
                format!("it lacks the value of `{}` with the sequence number {seqno}", key.escape_ascii());
            Error::corruption(&self.cache.path(at.table), 0, what)
        })
    }

    /// Starts to load the value that [`get`](ValueTables::get) will read. Ignores errors.
    pub(crate) fn prefetch(&self, key: &LookupKey<'_>, at: Place, options: &ReadOptions) {
        if let Some(Ok(table)) = self.slot(at).map(TableSlot::table) {
            table.prefetch(key, options);
        }
    }

    fn slot(&self, at: Place) -> Option<&TableSlot> {
        Some(&self.slots[self.numbers.binary_search(&at.table).ok()?])
    }
}
