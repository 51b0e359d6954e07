//! [`ValueTables`]: the value tables of a version, in which pointers are followed.

use crate::entry::{ValuePlace, is_lasting};
use crate::error::{Error, Result, shown};
use crate::manifest::{FileMeta, Version};
use crate::tables::{TableCache, TableSlot};
use esker_table::{LookupKey, ReadOptions, Run, SeqNo, Slice, Trailer};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The collected property of a table in the format `segment` that holds entries which its index does not
/// list.
const UNLISTED: &str = "esker.unlisted";

/// The value tables of a version. Each is opened at its first use.
pub(crate) struct ValueTables {
    /// Ascending. They are apart from `slots`, so that a search touches few cache lines.
    numbers: Vec<u64>,
    slots: Vec<Arc<TableSlot>>,
    cache: TableCache,
}

impl ValueTables {
    pub(crate) fn new(version: &Version, cache: &TableCache) -> ValueTables {
        ValueTables::of(version.values.values().map(|values| &values.meta), cache)
    }

    /// Those of a later version. Only the new ones are looked up in the cache.
    pub(crate) fn changed_to(&self, version: &Version) -> ValueTables {
        let mut known = self.slots.iter().peekable();
        let slot = |meta: &Arc<FileMeta>| {
            while known.next_if(|slot| slot.meta().number < meta.number).is_some() {}
            let same = known.next_if(|slot| std::ptr::eq(&**slot.meta(), &**meta));
            (meta.number, same.map_or_else(|| self.cache.slot(meta), Arc::clone))
        };
        let (numbers, slots) = version.value_tables().map(slot).unzip();
        ValueTables { numbers, slots, cache: self.cache.clone() }
    }

    /// Only those with these numbers. The others can then leave the disk while this exists.
    pub(crate) fn only(numbers: &BTreeSet<u64>, version: &Version, cache: &TableCache) -> ValueTables {
        ValueTables::of(numbers.iter().filter_map(|number| Some(&version.values.get(number)?.meta)), cache)
    }

    fn of<'a>(ascending: impl Iterator<Item = &'a Arc<FileMeta>>, cache: &TableCache) -> ValueTables {
        let (numbers, slots) = ascending.map(|meta| (meta.number, cache.slot(meta))).unzip();
        ValueTables { numbers, slots, cache: cache.clone() }
    }

    pub(crate) fn slots(&self) -> &[Arc<TableSlot>] {
        &self.slots
    }

    /// The value that the entry of `key` with the sequence number `seqno` points to.
    ///
    /// # Errors
    /// Those of [`TableSlot::table`]. `Corruption` or `Io` if the value cannot be read, or is not there.
    pub(crate) fn get(
        &self,
        key: &[u8],
        seqno: SeqNo,
        at: ValuePlace,
        options: &ReadOptions,
    ) -> Result<Slice> {
        let found = match self.slot(at) {
            Some(slot) => slot.table()?.get(&LookupKey::new(key, seqno), options)?,
            None => None,
        };
        let found =
            found.filter(|found| is_lasting(found.trailer) && [seqno, 0].contains(&found.trailer.seqno()));
        found.map(|found| found.value).ok_or_else(|| {
            let what = format!("it lacks the value of `{}` with the sequence number {seqno}", shown(key));
            Error::corruption(&self.cache.file_path(at.table), 0, what)
        })
    }

    /// Starts to load the value that [`get`](ValueTables::get) will read. Ignores errors.
    pub(crate) fn prefetch(&self, key: &LookupKey<'_>, at: ValuePlace, options: &ReadOptions) {
        if let Some(Ok(table)) = self.slot(at).map(TableSlot::table) {
            table.prefetch(key, options);
        }
    }

    /// The numbers of the tables that may have a key from `start` (inclusive) to `end` (exclusive), or cannot
    /// be read there.
    pub(crate) fn with_keys_in(&self, start: Option<&[u8]>, end: Option<&[u8]>) -> BTreeSet<u64> {
        let has_key = |slot: &TableSlot| -> Result<bool> {
            // A table whose first key is in the range need not be read.
            let Some(start) = start.filter(|&start| start > &slot.meta().smallest[..]) else {
                return Ok(true);
            };
            if slot.table()?.collected(UNLISTED).is_some() {
                return Ok(true);
            }
            let (mut run, options) = (Run::new(), ReadOptions::default().with_fill_cache(false));
            slot.table()?.runs(&options).seek(start, Trailer::FIRST, &mut run, 1)?;
            Ok(!run.is_empty() && end.is_none_or(|end| run.key(0) < end))
        };
        let slots = self
            .slots
            .iter()
            .filter(|slot| slot.meta().overlaps(start, end) && has_key(slot).unwrap_or(true));
        slots.map(|slot| slot.meta().number).collect()
    }

    fn slot(&self, at: ValuePlace) -> Option<&TableSlot> {
        Some(&self.slots[self.numbers.binary_search(&at.table).ok()?])
    }
}
