//! Estimates how many bytes of long values a table or a memtable hides. Their sizes do not tell: among many short entries, a few may
//! hide most of the keyspace. So a sample of their keys is looked up.

use super::input::{MergeInput, RunReader};
use super::older::{newest_entry, runs_below};
use crate::Result;
use crate::entry::place_of;
use crate::manifest::{FileMeta, SortedRun, Totals, Version};
use crate::memtable::Memtable;
use crate::tables::TableCache;
use esker_table::{LookupKey, Verify};
use std::sync::Arc;

/// If all long values were hidden, about this many samples would show it.
const SAMPLES: u64 = 256;

/// Nothing is looked up unless the long values are at least 1/`WORTH` of the older runs.
const WORTH: u64 = 10;

pub(crate) fn hidden_by_table(table: &Arc<FileMeta>, version: &Version, cache: &TableCache) -> Result<u64> {
    let older = runs_below(table, version);
    hidden(
        || RunReader::new(cache, std::slice::from_ref(table), &[], false, Verify::FirstTouch),
        &older,
        version,
        cache,
    )
}

pub(crate) fn hidden_by_memtable(
    memtable: &Arc<Memtable>,
    version: &Version,
    cache: &TableCache,
) -> Result<u64> {
    let mut cursor = memtable.cursor();
    cursor.first();
    hidden(|| Ok(cursor), &version.runs().collect::<Vec<_>>(), version, cache)
}

fn hidden<I: MergeInput>(
    open: impl FnOnce() -> Result<I>,
    older: &[&SortedRun],
    version: &Version,
    cache: &TableCache,
) -> Result<u64> {
    let totals: Totals = older.iter().map(|run| run.tables.totals()).sum();
    if totals.pointed_bytes <= totals.bytes / WORTH {
        return Ok(0);
    }
    let spacing = version.value_tables().map(|table| table.entries).sum::<u64>() / SAMPLES + 1;
    let (mut input, mut last_key, mut bytes) = (open()?, None, 0);
    while input.valid() {
        // A choice by hash does not follow a pattern in the keys.
        if LookupKey::new(input.key(), 0).hash.is_multiple_of(spacing)
            && last_key.as_deref() != Some(input.key())
        {
            let found = newest_entry(older.iter().copied(), cache, input.key())?;
            bytes += found
                .and_then(|found| place_of(found.trailer, &found.value))
                .map_or(0, |place| u64::from(place.bytes));
            last_key = Some(input.key().to_vec());
        }
        input.advance(false)?;
    }
    Ok(bytes * spacing)
}
