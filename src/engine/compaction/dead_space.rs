//! Estimates what compactions would free. Each table has one record of that, its [`Dead`], which all pickers
//! share.
//!
//! Sizes do not tell: a short entry may hide a long one or none, and a range delete covers a row or a
//! terabyte. So a sample of the entries is looked up in the older runs, and ranges are measured there.

use super::input::{MergeInput, RunReader};
use super::older::{newest_entry, newest_entry_with_table, runs_below};
use crate::Result;
use crate::entry::{Entry, is_delete, is_operand, place_of};
use crate::manifest::{FileMeta, SortedRun, Totals, Version};
use crate::memtable::Memtable;
use crate::tables::{Table, TableCache};
use esker_table::{LookupKey, ReadOptions, Run, Trailer};
use std::sync::Arc;

/// A sample has about this many entries, from this many places of a table. Neighbours even out a pattern in
/// the keys.
const SAMPLES: usize = 96;
const PLACES: usize = 32;

/// At most this many ranges of a table or a memtable are measured in bytes. All count with the tables that
/// they cover whole.
const MEASURED_RANGES: usize = 256;

/// In a table of this size, an error of one block is not worth a read from the device.
const MANY_BLOCKS: u64 = 512 << 10;

/// If all long values were hidden, about this many samples would show it.
const VALUE_SAMPLES: u64 = 256;

/// Long values are looked for only if they are at least 1/`WORTH` of the older runs.
const WORTH: u64 = 10;

/// What compactions of a table would free, once no snapshot needs it. All 0 until the table is estimated.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dead {
    /// The bytes of older tables that its entries hide.
    pub(crate) hidden: u64,
    /// The bytes of long values that they hide.
    pub(crate) hidden_values: u64,
    /// The bytes of older tables, with their long values, that its range deletes cover.
    pub(crate) covered: u64,
    /// The same within the table itself.
    pub(crate) covered_own: u64,
    /// The bytes of its entries whose own expiry has passed.
    pub(crate) expired: u64,
    /// The number of its entries that newer ones of the same table hide. A snapshot needed them.
    pub(crate) shadowed: u64,
    /// The number of its entries that the fold would drop at the bottom; see `Fold::drop_at_bottom`.
    pub(crate) ended: u64,
}

/// When parts of a table expire, in milliseconds since 1970, and their bytes.
pub(crate) type Expiries = Vec<(u64, u64)>;

/// Some entries of one kind, and the bytes that they hide.
#[derive(Default)]
struct Hiding {
    entries: u64,
    bytes: f64,
}

impl Hiding {
    fn mean(&self) -> Option<f64> {
        (self.entries > 0).then(|| self.bytes / self.entries as f64)
    }
}

#[derive(Default)]
struct Sample {
    /// Deletes take little room, so few places have them. They are scaled by their own number.
    deletes: Hiding,
    others: Hiding,
    own_bytes: u64,
    expiries: Expiries,
}

/// The runs below a table or a memtable.
pub(crate) struct Below<'a> {
    runs: Vec<&'a SortedRun>,
    version: &'a Version,
    cache: &'a TableCache,
}

/// Estimates what is dead in and below a table. Reads a few of its blocks, or all if it lies above long
/// values.
pub(crate) fn of_table(
    meta: &Arc<FileMeta>,
    version: &Version,
    cache: &TableCache,
) -> Result<(Dead, Expiries)> {
    let (below, slot) = (Below { runs: runs_below(meta, version), version, cache }, cache.slot(meta));
    let table = slot.table()?;
    let mut sample = Sample::default();
    if !below.runs.is_empty() || meta.half_expired_at.is_some() {
        below.sample_table(&table, &mut sample)?;
    }
    let keys = table.properties().user_keys;
    let mut dead = Dead {
        hidden: below.scale(&sample, meta.entries, meta.deletes),
        hidden_values: below
            .hidden_values(|| RunReader::new(cache, std::slice::from_ref(meta), &[], false))?,
        // A format that does not count keys says 0.
        shadowed: if keys > 0 { table.properties().entries.saturating_sub(keys) } else { 0 },
        ..Dead::default()
    };
    if let Some(fragments) = table.fragments()? {
        let ranges = || fragments.as_slice().iter().map(|range| (&range.start[..], &range.end[..]));
        dead.covered = below.covered(ranges(), fragments.as_slice().len())?;
        dead.covered_own = ranges().map(|(start, end)| bytes_between(&table, start, end)).sum();
    }
    let scale = meta.size_with_values() as f64 / sample.own_bytes.max(1) as f64;
    Ok((dead, sample.expiries.iter().map(|&(at, bytes)| (at, (bytes as f64 * scale) as u64)).collect()))
}

/// The share of `keys` that `runs` have too. A table that cannot be read is reported by those who need its
/// entries.
pub(super) fn share_found(keys: &[Vec<u8>], runs: &[&SortedRun], cache: &TableCache) -> f64 {
    let is_new = |key: &[u8]| matches!(newest_entry(runs.iter().copied(), cache, key), Ok(None));
    keys.iter().filter(|key| !is_new(key)).count() as f64 / keys.len() as f64
}

/// The bytes of a table from `start` to `end`, with their share of its long values.
fn bytes_between(table: &Table, start: &[u8], end: &[u8]) -> u64 {
    let meta = table.meta();
    let bytes = table.estimated_offset(end).saturating_sub(table.estimated_offset(start));
    (bytes as f64 * meta.size_with_values() as f64 / meta.size.max(1) as f64) as u64
}

impl<'a> Below<'a> {
    pub(crate) fn memtable(version: &'a Version, cache: &'a TableCache) -> Below<'a> {
        Below { runs: version.runs().collect(), version, cache }
    }

    /// Estimates what a memtable hides and covers.
    pub(crate) fn dead_by(&self, memtable: &Arc<Memtable>) -> Result<Dead> {
        let spacing = memtable.entries() / SAMPLES as u64 + 1;
        let (mut cursor, mut sample) = (memtable.cursor(), Sample::default());
        let (mut entries, mut deletes) = (0u64, 0);
        cursor.first();
        while cursor.valid() {
            if entries.is_multiple_of(spacing) {
                self.look_up((cursor.key(), cursor.trailer(), cursor.value()), &mut sample)?;
            }
            entries += 1;
            deletes += u64::from(is_delete(cursor.trailer()));
            cursor.next();
        }
        cursor.first();
        let ranges = memtable.range_deletes().map(|(start, end, _)| (start, end));
        Ok(Dead {
            hidden: self.scale(&sample, entries, deletes),
            hidden_values: self.hidden_values(|| Ok(cursor))?,
            covered: self.covered(ranges, memtable.range_delete_count() as usize)?,
            ..Dead::default()
        })
    }

    fn totals(&self) -> Totals {
        self.runs.iter().map(|run| run.tables.totals()).sum()
    }

    fn sample_table(&self, table: &Arc<Table>, sample: &mut Sample) -> Result<()> {
        let mut places = table.split_points(PLACES)?;
        places.push(table.meta().smallest.clone());
        let neighbours = SAMPLES.div_ceil(places.len());
        let (mut runs, mut run) = (table.runs(&ReadOptions::default().with_fill_cache(false)), Run::new());
        for key in &places {
            runs.seek(key, Trailer::FIRST, &mut run, neighbours)?;
            for at in 0..run.len().min(neighbours) {
                self.look_up((run.key(at), run.trailer(at), run.value(at)), sample)?;
            }
        }
        Ok(())
    }

    fn look_up(&self, (key, trailer, stored): (&[u8], Trailer, &[u8]), sample: &mut Sample) -> Result<()> {
        let own =
            (key.len() + place_of(trailer, stored).map_or(stored.len(), |place| place.bytes as usize)) as u64;
        sample.own_bytes += own;
        if let Some(at) = Entry::decode(trailer, stored).and_then(|entry| entry.expires_at()) {
            sample.expiries.push((at, own));
        }
        let hiding = if is_delete(trailer) { &mut sample.deletes } else { &mut sample.others };
        hiding.entries += 1;
        if !is_operand(trailer)
            && let Some((found, meta)) = newest_entry_with_table(self.runs.iter().copied(), self.cache, key)?
        {
            let slot = self.cache.slot(meta);
            let raw =
                slot.table().map(|table| table.properties().key_bytes + table.properties().value_bytes)?;
            let compression = if raw > 0 { meta.size as f64 / raw as f64 } else { 1.0 };
            hiding.bytes += (key.len() + found.value.len()) as f64 * compression;
        }
        Ok(())
    }

    /// What so many entries hide, if they are like the sample.
    fn scale(&self, sample: &Sample, entries: u64, deletes: u64) -> u64 {
        let older = self.totals();
        let by_delete = sample.deletes.mean().unwrap_or(older.bytes as f64 / older.entries.max(1) as f64);
        let by_other = sample.others.mean().unwrap_or(0.0);
        let hidden = by_delete * deletes as f64 + by_other * entries.saturating_sub(deletes) as f64;
        (hidden as u64).min(older.bytes)
    }

    /// Among many short entries, a few may hide most of the long values. So this sample depends on the number
    /// of those values.
    fn hidden_values<I: MergeInput>(&self, open: impl FnOnce() -> Result<I>) -> Result<u64> {
        let totals = self.totals();
        if totals.pointed_bytes <= totals.bytes / WORTH {
            return Ok(0);
        }
        let spacing = self.version.value_tables().map(|table| table.entries).sum::<u64>() / VALUE_SAMPLES + 1;
        let (mut input, mut last_key, mut bytes) = (open()?, None, 0);
        while input.valid() {
            // A choice by hash does not follow a pattern in the keys.
            if LookupKey::new(input.key(), 0).hash.is_multiple_of(spacing)
                && last_key.as_deref() != Some(input.key())
            {
                let found = newest_entry(self.runs.iter().copied(), self.cache, input.key())?;
                let place = found.and_then(|found| place_of(found.trailer, &found.value));
                bytes += place.map_or(0, |place| u64::from(place.bytes));
                last_key = Some(input.key().to_vec());
            }
            input.advance(false)?;
        }
        Ok(bytes * spacing)
    }

    /// The bytes of the tables that lie wholly within a range. Reads nothing.
    pub(crate) fn covered_whole(&self, start: &[u8], end: &[u8]) -> u64 {
        let tables = self.runs.iter().flat_map(|run| run.overlapping(Some(start), Some(end)));
        tables.filter(|table| lies_within(table, start, end)).map(|table| table.size_with_values()).sum()
    }

    /// The bytes that `count` ranges cover. Where they overlap, bytes count more than once.
    fn covered<'k>(&self, ranges: impl Iterator<Item = (&'k [u8], &'k [u8])>, count: usize) -> Result<u64> {
        let (spacing, all) = (count / MEASURED_RANGES + 1, self.totals().bytes_with_values());
        let mut bytes = 0;
        for (index, (start, end)) in ranges.enumerate() {
            for table in self.runs.iter().flat_map(|run| run.overlapping(Some(start), Some(end))) {
                if lies_within(table, start, end) {
                    bytes += table.size_with_values();
                } else if index.is_multiple_of(spacing) {
                    bytes += self.covered_in(table, start, end)? * spacing as u64;
                }
            }
            if bytes >= all {
                return Ok(all);
            }
        }
        Ok(bytes)
    }

    /// Offsets are those of blocks, and a block of pointers stands for megabytes. So the entries of a short
    /// range are counted.
    fn covered_in(&self, meta: &Arc<FileMeta>, start: &[u8], end: &[u8]) -> Result<u64> {
        let slot = self.cache.slot(meta);
        let table = slot.table()?;
        if self.cache.read_mode().is_pread() && meta.pointers.is_empty() && meta.size >= MANY_BLOCKS {
            return Ok(bytes_between(&table, start, end));
        }
        // A sequential cursor would read far ahead, for each range and each run.
        let (mut cursor, mut run) = (table.runs(&ReadOptions::default().with_fill_cache(false)), Run::new());
        let (mut entries, mut bytes) = (0, 0);
        let mean = meta.size / meta.entries.max(1);
        cursor.seek(start, Trailer::FIRST, &mut run, 1)?;
        while !run.is_empty() {
            for at in 0..run.len() {
                if run.key(at) >= end {
                    return Ok(bytes);
                }
                if entries == SAMPLES {
                    return Ok(bytes.max(bytes_between(&table, start, end)));
                }
                entries += 1;
                bytes +=
                    mean + place_of(run.trailer(at), run.value(at)).map_or(0, |place| u64::from(place.bytes));
            }
            cursor.next(&mut run, SAMPLES)?;
        }
        Ok(bytes)
    }
}

fn lies_within(table: &FileMeta, start: &[u8], end: &[u8]) -> bool {
    start <= &table.smallest[..] && table.ends_before(end)
}
