//! Finds short entries that hide much longer ones in older tables, as when documents are replaced by a note. Pickers otherwise take
//! an entry to hide about its own size. Values in value tables are left to [`super::hidden_values`].

use super::older::{newest_entry, runs_below};
use crate::Result;
use crate::entry::is_operand;
use crate::manifest::{FileMeta, SortedRun, Version};
use crate::memtable::Memtable;
use crate::tables::TableCache;
use esker_table::{ReadOptions, Run, Trailer};
use std::sync::Arc;

/// The entries that are looked up for one table or memtable.
const SAMPLES: usize = 32;

/// Entries count only if they hide at least this many times their size.
const MUCH: u64 = 3;

/// The bytes of some entries, and of those that they hide.
#[derive(Default)]
struct Sample {
    entries: u64,
    own: u64,
    hidden: u64,
}

impl Sample {
    fn add(
        &mut self,
        (key, trailer, value): (&[u8], Trailer, &[u8]),
        older: &[&SortedRun],
        cache: &TableCache,
    ) -> Result<()> {
        let size = |value: &[u8]| (key.len() + value.len()) as u64;
        self.entries += 1;
        self.own += size(value);
        if !is_operand(trailer)
            && let Some(found) = newest_entry(older.iter().copied(), cache, key)?
        {
            self.hidden += size(&found.value);
        }
        Ok(())
    }

    /// What `entries` entries like these hide, if they take `bytes` bytes. 0 unless that is [`MUCH`].
    fn scaled_to(&self, entries: u64, bytes: u64) -> u64 {
        let times = self.hidden / self.own.max(1);
        if times < MUCH {
            return 0;
        }
        // The first overlooks compression. The second overlooks that a small table is mostly overhead.
        entries.saturating_mul(self.hidden / self.entries).min(bytes.saturating_mul(times))
    }
}

/// Estimates the bytes of older tables that `table` hides. Reads a few blocks of it.
pub(crate) fn shrunk_by_table(table: &Arc<FileMeta>, version: &Version, cache: &TableCache) -> Result<u64> {
    let older = runs_below(table, version);
    if older.is_empty() {
        return Ok(0);
    }
    let slot = cache.slot(table);
    let (open, mut sample) = (slot.table()?, Sample::default());
    let mut runs = open.runs(&ReadOptions::default().with_fill_cache(false));
    let mut run = Run::new();
    for key in open.split_points(SAMPLES)?.iter().chain([&table.smallest]) {
        runs.seek(key, Trailer::FIRST, &mut run, 1)?;
        if !run.is_empty() {
            sample.add((run.key(0), run.trailer(0), run.value(0)), &older, cache)?;
        }
    }
    Ok(sample.scaled_to(table.entries, table.size))
}

/// The same for a memtable. The result does not allow for compression.
pub(crate) fn shrunk_by_memtable(
    memtable: &Arc<Memtable>,
    version: &Version,
    cache: &TableCache,
) -> Result<u64> {
    let older: Vec<_> = version.runs().collect();
    let spacing = memtable.entries() / SAMPLES as u64 + 1;
    let (mut cursor, mut sample, mut at) = (memtable.cursor(), Sample::default(), 0u64);
    cursor.first();
    while cursor.valid() {
        if at.is_multiple_of(spacing) {
            sample.add((cursor.key(), cursor.trailer(), cursor.value()), &older, cache)?;
        }
        at += 1;
        cursor.next();
    }
    Ok(sample.scaled_to(memtable.entries(), u64::MAX))
}
