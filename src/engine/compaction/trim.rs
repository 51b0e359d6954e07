//! [`Trim`]: removes the oldest entries of a keyspace, wherever they are.
//!
//! A FIFO limit needs this if tables are large for the limit, or if compactions have mixed old and new
//! entries. A trim finds the sequence number below which the entries have the wanted size. It then copies one
//! table at a time without those entries.

use super::JobContext;
use super::collapse::Sink;
use super::input::{MergeInput, RunReader};
use super::output::Outputs;
use super::picker::by_age;
use super::split::Splitter;
use super::subcompaction::check_in;
use crate::entry::{Entry, ValuePlace, is_delete, place_of};
use crate::manifest::{AddedFile, FileMeta, Version};
use crate::sorted::{FlatMap, sort_by_key};
use crate::value_tables::ValueTables;
use crate::{Error, Result};
use esker_table::{Fragments, RangeTombstone, ReadOptions, SeqNo, Slice, Trailer};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Each pass over the tables narrows the range of sequence numbers by this factor.
const BUCKETS: u64 = 4096;
/// The search ends when the size is right within this share.
const PRECISION: f64 = 1.0 / 32.0;

/// Which entries go. The default is none.
#[derive(Clone, Default)]
pub(crate) struct Trim {
    /// All entries below this sequence number go.
    seqno: SeqNo,
    /// So do this many bytes of the entries with exactly that number. All entries of an ingest have the same
    /// one.
    tied_bytes: f64,
    /// For each table that may lose entries, its size divided by the size of its entries before compression.
    scales: FlatMap<u64, f64>,
}

/// What is left of a table.
pub(crate) struct Trimmed {
    /// Synced, and under temporary names.
    pub(crate) added: Vec<AddedFile>,
    /// How many entries and range tombstones were removed.
    pub(crate) removed: u64,
}

/// What would be left of a table.
pub(crate) struct Measured {
    pub(crate) bytes: u64,
    /// How many entries and range tombstones would be removed.
    pub(crate) removed: u64,
}

/// The age and the size of an entry or a range tombstone.
#[derive(Clone, Copy)]
struct Item {
    seqno: SeqNo,
    /// Its bytes in the table, before compression.
    raw: usize,
    /// Its bytes in a value table.
    apart: u32,
}

impl Item {
    fn entry(key: &[u8], trailer: Trailer, stored: &[u8]) -> Item {
        let apart = place_of(trailer, stored).map_or(0, |place| place.bytes);
        Item { seqno: trailer.seqno(), raw: key.len() + size_of::<Trailer>() + stored.len(), apart }
    }

    fn tombstone(RangeTombstone { start, end, seqno }: &RangeTombstone) -> Item {
        Item { seqno: *seqno, raw: start.len() + size_of::<SeqNo>() + end.len(), apart: 0 }
    }

    /// Estimates its bytes on disk, as if all entries of its table were compressed alike.
    fn bytes(self, scale: f64) -> f64 {
        self.raw as f64 * scale + f64::from(self.apart)
    }
}

impl Trim {
    /// Chooses the oldest entries, of about `bytes` bytes, and at least one.
    pub(crate) fn find(context: &JobContext<'_>, version: &Version, bytes: u64) -> Result<Trim> {
        let (mut first, mut last) = oldest_seqnos(version, bytes).into_inner();
        let mut scales = FlatMap::new();
        for table in version.tables().filter(|table| table.min_seqno <= last) {
            let mut raw = 0;
            each_item(context, table, |item| raw += item.raw)?;
            scales.insert(table.number, table.size as f64 / raw.max(1) as f64);
        }
        let mut wanted = bytes.max(1) as f64;
        while first < last {
            let width = (last - first) / BUCKETS + 1;
            let mut buckets = vec![0.0; ((last - first) / width + 1) as usize];
            for table in version.tables().filter(|table| table.min_seqno <= last && table.max_seqno >= first)
            {
                let scale = scales[&table.number];
                each_item(context, table, |item| {
                    if (first..=last).contains(&item.seqno) {
                        buckets[((item.seqno - first) / width) as usize] += item.bytes(scale);
                    }
                })?;
            }
            let mut index = 0;
            while index + 1 < buckets.len() && buckets[index] < wanted {
                wanted -= buckets[index];
                index += 1;
            }
            first += index as u64 * width;
            last = last.min(first + width - 1);
            if buckets[index] <= bytes as f64 * PRECISION {
                break;
            }
        }
        Ok(Trim { seqno: first, tied_bytes: wanted, scales })
    }

    /// The tables that may lose entries, in the order in which they must: the oldest run first, so that no
    /// older version of a key is ever uncovered.
    pub(crate) fn tables(&self, version: &Version) -> Vec<AddedFile> {
        let mut tables = Vec::new();
        for (level, run) in by_age(version).rev() {
            let affected = run.tables.iter().filter(|table| table.min_seqno <= self.seqno);
            tables.extend(affected.map(|meta| AddedFile { level, run: run.id, meta: meta.clone() }));
        }
        tables
    }

    /// Whether no entry goes.
    pub(crate) fn is_empty(&self) -> bool {
        self.seqno == 0 && self.tied_bytes <= 0.0
    }

    /// Whether the table may still lose an entry.
    pub(crate) fn reaches(&self, table: &FileMeta) -> bool {
        table.min_seqno < self.seqno || self.tied_bytes > 0.0
    }

    fn takes(&mut self, item: Item, scale: f64) -> bool {
        if item.seqno == self.seqno && self.tied_bytes > 0.0 {
            self.tied_bytes -= item.bytes(scale);
            return true;
        }
        item.seqno < self.seqno
    }

    /// Copies the entries of a table that stay.
    pub(crate) fn apply(&mut self, context: &JobContext<'_>, table: &AddedFile) -> Result<Trimmed> {
        let meta = &table.meta;
        let scale = self.scales.get(&meta.number).copied().unwrap_or(1.0);
        let mut removed = 0;
        let mut stays = |item| {
            let goes = self.takes(item, scale);
            removed += u64::from(goes);
            !goes
        };
        let kept =
            Fragments::new(tombstones(context, meta)?.iter().filter(|one| stays(Item::tombstone(one))));
        let mut outputs = Outputs::new(context, table.level, Some(table.run), Splitter::never(), kept)?
            .for_entries_that(|| meta.half_expired_at.is_some())?
            .for_pointers_of([meta].into_iter(), None)?;
        each_entry(context, meta, |key, trailer, stored| {
            if stays(Item::entry(key, trailer, stored)) {
                outputs.entry(key, trailer, stored)?;
            }
            Ok(())
        })?;
        Ok(Trimmed { added: outputs.finish()?.0, removed })
    }

    /// Returns the least size that the entries which stay will have, before or after their values leave the
    /// value tables. Reads all of these values, and writes nothing to the disk.
    pub(crate) fn measure(&mut self, context: &JobContext<'_>, table: &AddedFile) -> Result<Measured> {
        if table.meta.pointers.is_empty() {
            return self.measure_with(context, table, |_, _, _| Ok(Slice::default()));
        }
        let version = context.set.version(context.keyspace)?;
        let values = ValueTables::only(&table.meta.pointers.tables().collect(), &version, context.tables);
        let options = ReadOptions::default().with_fill_cache(false);
        let mut apart = 0;
        let before = self.clone().measure_with(context, table, |_, _, place| {
            apart += u64::from(place.bytes);
            Ok(Slice::default())
        })?;
        let after =
            self.measure_with(context, table, |key, seqno, place| values.get(key, seqno, place, &options))?;
        Ok(Measured { bytes: after.bytes.min(before.bytes + apart), ..after })
    }

    /// Measures a copy in which `value_of` replaces each pointer. A table with pointers is yet to be
    /// compacted, so its copy lacks the deletes and older versions, which may go then.
    fn measure_with(
        &mut self,
        context: &JobContext<'_>,
        AddedFile { level, meta, .. }: &AddedFile,
        mut value_of: impl FnMut(&[u8], SeqNo, ValuePlace) -> Result<Slice>,
    ) -> Result<Measured> {
        let failed = |error| Error::table(&context.tables.name(meta), error);
        let format = context.format_for(*level, || meta.half_expired_at.is_some())?;
        let mut writer =
            format.writer(Box::new(std::io::sink()), &context.write_options(*level)).map_err(failed)?;
        let scale = self.scales.get(&meta.number).copied().unwrap_or(1.0);
        let mut removed = 0;
        let stays_as_it_is = meta.pointers.is_empty();
        let mut kept_tombstones = Vec::new();
        for tombstone in tombstones(context, meta)?.iter() {
            if self.takes(Item::tombstone(&tombstone), scale) {
                removed += 1;
            } else if stays_as_it_is && format.capabilities().range_tombstones {
                kept_tombstones.push(tombstone);
            }
        }
        let mut last_key = None;
        each_entry(context, meta, |key, trailer, stored| {
            if self.takes(Item::entry(key, trailer, stored), scale) {
                removed += 1;
                return Ok(());
            }
            if stays_as_it_is {
                return writer.add(key, trailer, stored).map_err(failed);
            }
            let previous = last_key.replace(key.to_vec());
            if previous.as_deref() == Some(key) || is_delete(trailer) {
                return Ok(());
            }
            let value =
                place_of(trailer, stored).map(|place| value_of(key, trailer.seqno(), place)).transpose()?;
            let (kind, stored) = Entry::lasting(value.as_deref().unwrap_or(stored)).encode();
            writer.add(key, Trailer::new(trailer.seqno(), kind), &stored).map_err(failed)
        })?;
        for tombstone in Fragments::new(kept_tombstones).iter() {
            writer.add_range_tombstone(&tombstone).map_err(failed)?;
        }
        let summary = writer.finish(Vec::new()).map_err(failed)?;
        let bytes = if summary.properties.is_empty() { 0 } else { summary.file_size };
        Ok(Measured { bytes, removed })
    }
}

/// Returns sequence numbers among which the oldest `bytes` bytes are sure to be.
fn oldest_seqnos(version: &Version, bytes: u64) -> RangeInclusive<SeqNo> {
    let mut tables: Vec<&Arc<FileMeta>> = version.tables().collect();
    sort_by_key(&mut tables, |table| table.max_seqno);
    let first = tables.iter().map(|table| table.min_seqno).min().unwrap_or(0);
    let mut bytes_so_far = 0;
    let mut last = first;
    for table in tables {
        bytes_so_far += table.size_with_values();
        last = table.max_seqno;
        if bytes_so_far >= bytes {
            break;
        }
    }
    first..=last
}

fn tombstones(context: &JobContext<'_>, table: &Arc<FileMeta>) -> Result<Arc<Fragments>> {
    Ok(context.tables.slot(table).table()?.fragments()?.cloned().unwrap_or_default())
}

fn each_entry(
    context: &JobContext<'_>,
    table: &Arc<FileMeta>,
    mut each: impl FnMut(&[u8], Trailer, &[u8]) -> Result<()>,
) -> Result<()> {
    let mut reader = RunReader::new(context.tables, std::slice::from_ref(table), &[], false)?;
    let mut steps = 0u32;
    while reader.valid() {
        check_in(context, steps)?;
        steps = steps.wrapping_add(1);
        each(reader.key(), reader.trailer(), reader.value())?;
        reader.advance(false)?;
    }
    Ok(())
}

fn each_item(context: &JobContext<'_>, table: &Arc<FileMeta>, mut each: impl FnMut(Item)) -> Result<()> {
    tombstones(context, table)?.iter().for_each(|tombstone| each(Item::tombstone(&tombstone)));
    each_entry(context, table, |key, trailer, stored| {
        each(Item::entry(key, trailer, stored));
        Ok(())
    })
}
