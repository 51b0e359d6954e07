//! Writes sealed memtables as a run of L0.

use super::collapse::{Collapse, Stripes};
use super::dead_space::share_found;
use super::input::InputMerger;
use super::older::OlderTables;
use super::output::Outputs;
use super::split::Splitter;
use super::{JobContext, may_clip};
use crate::Result;
use crate::manifest::AddedFile;
use crate::memtable::Memtable;
use crate::options::CompactionStrategy;
use crate::tables::{NewFiles, UnsyncedTable};
use crate::workers::side_by_side;
use esker_table::{Fragments, Trailer};
use std::sync::Arc;

/// A flush looks for older versions of about so many keys, if it has at least `MIN_SPACING` entries for each.
const SAMPLES: u64 = 32;
const MIN_SPACING: u64 = 256;

/// In memory, a part of a flush has at least the size of a table divided by this. Small tables cost syncs,
/// and must be joined later.
const PARTS_A_TABLE: u64 = 4;

/// A compaction frees a table only when it has passed all of its keys. So a flush that will be compacted ends
/// a table at 1/`KEYSPACE_SHARE` of the keyspace, but not before 1/`MEMORY_SHARE` of its memory, or
/// `MIN_BYTES`.
const KEYSPACE_SHARE: u64 = 64;
const MEMORY_SHARE: u64 = 10;
const MIN_BYTES: u64 = 1 << 20;

/// What a flush has written.
pub(crate) struct Flushed {
    pub(crate) added: Vec<AddedFile>,
    pub(crate) unsynced: Vec<UnsyncedTable>,
    /// The share of its keys that hide one of a table, if that was measured.
    pub(crate) overwrites: Option<f64>,
}

/// Merges sealed memtables of a keyspace into a run of L0, with at least a table for each thread, and value
/// tables for long values. Makes more tables if there are very many range tombstones, and none if no entry is
/// left. The run's id is the lowest number of its tables. The memtables may come in any order. Before it adds
/// the tables to the MANIFEST, the caller must sync the directory and each returned `UnsyncedTable`.
///
/// The fold and the merge operator combine versions of a key unless a snapshot lies between them. The
/// compaction filter is not applied. Deletes are kept if older tables may hold their keys. That is checked
/// for keys that these memtables have written too, and with FIFO for entries that expire. So no older
/// memtable may be left out.
///
/// # Errors
/// Any error of writing. Everything written is then removed. A flush does not stop early: closing a store
/// waits for it.
pub(crate) fn flush(context: &JobContext<'_>, memtables: &[Arc<Memtable>]) -> Result<Flushed> {
    let stripes = Stripes::new(&context.snapshots, context.visible);
    let ranges = memtables.iter().flat_map(|memtable| memtable.range_deletes());
    let borders = borders(context, memtables);
    let flush = Flush {
        context,
        memtables,
        tombstones: Fragments::seen_by(ranges, stripes.readers()),
        table_bytes: table_bytes(context, memtables),
        // An odd spacing does not keep step with pairs of entries.
        spacing: (memtables.iter().map(|memtable| memtable.entries()).sum::<u64>() / SAMPLES) | 1,
    };
    let ends = borders.iter().copied().map(Some).chain([None]);
    let parts = Vec::from_iter([&[][..]].iter().chain(&borders).copied().zip(ends));
    let written = side_by_side(context.env.background(), "esker-flush", &parts, |&(start, end)| {
        flush.write_part(start, end)
    })?;

    let (mut added, mut unsynced, mut samples) = (Vec::new(), Vec::new(), Vec::new());
    for (mut files, its_samples) in written {
        added.extend(files.hand_over());
        unsynced.extend(files.unsynced.take().unwrap_or_default());
        samples.extend(its_samples);
    }
    let tables = Vec::from_iter(added.iter_mut().filter(|file| !file.meta.is_value_table()));
    if let Some(run) = tables.iter().map(|table| table.run).min() {
        tables.into_iter().for_each(|table| table.run = run);
    }
    let overwrites = if flush.spacing >= MIN_SPACING { overwrites(context, &samples) } else { None };
    Ok(Flushed { added, unsynced, overwrites })
}

/// The keys at which the parts for the job's threads meet. FIFO has none, because it drops whole tables by
/// their age.
fn borders<'m>(context: &JobContext<'_>, memtables: &'m [Arc<Memtable>]) -> Vec<&'m [u8]> {
    let bytes: u64 = memtables.iter().map(|memtable| memtable.bytes_used() as u64).sum();
    let most = bytes * PARTS_A_TABLE / context.options.compaction.table_bytes();
    match memtables.iter().max_by_key(|memtable| memtable.entries()) {
        Some(largest) if !context.is_fifo() => largest.borders((most as usize).clamp(1, context.threads)),
        _ => Vec::new(),
    }
}

/// The size at which its tables end. Those that overlap nothing may never be compacted, and have no limit.
fn table_bytes(context: &JobContext<'_>, memtables: &[Arc<Memtable>]) -> u64 {
    let version = context.set.version(context.keyspace).unwrap_or_default();
    let overlaps = |memtable: &Arc<Memtable>| {
        let (mut first, mut last) = (memtable.cursor(), memtable.cursor());
        first.first()
            && last.last()
            && version.runs().any(|run| !run.indexes_in(first.key(), last.key()).is_empty())
    };
    if !may_clip(&context.record, &context.options) || !memtables.iter().any(overlaps) {
        return u64::MAX;
    }
    let memory: u64 = memtables.iter().map(|memtable| memtable.bytes_used() as u64).sum();
    (version.totals().bytes / KEYSPACE_SHARE).max(memory / MEMORY_SHARE).max(MIN_BYTES)
}

/// What the parts of a flush share.
struct Flush<'a> {
    context: &'a JobContext<'a>,
    memtables: &'a [Arc<Memtable>],
    tombstones: Fragments,
    table_bytes: u64,
    /// The number of entries from one sample to the next.
    spacing: u64,
}

impl<'a> Flush<'a> {
    /// Writes the keys from `start` up to `end` (exclusive). Returns the files, and samples of the keys.
    fn write_part(&self, start: &[u8], end: Option<&[u8]>) -> Result<(NewFiles<'a>, Vec<Vec<u8>>)> {
        let Flush { context, memtables, spacing, .. } = *self;
        let (mut collapse, mut outputs) = self.begin_part(self.tombstones.clip(Some(start), end))?;
        let mut cursors: Vec<_> = memtables.iter().map(|memtable| memtable.cursor()).collect();
        cursors.iter_mut().for_each(|cursor| _ = cursor.seek(start, Trailer::FIRST));
        let mut merging = InputMerger::new(cursors);
        let (mut samples, mut until_sample) = (Vec::new(), spacing);
        while let Some(top) = merging.top()
            && end.is_none_or(|end| top.key() < end)
        {
            if until_sample == spacing {
                // Only the last version counts, so that a hot key weighs no more than any other.
                samples.pop_if(|sample: &mut Vec<u8>| sample == top.key());
            }
            until_sample -= 1;
            if until_sample == 0 {
                samples.push(top.key().to_vec());
                until_sample = spacing;
            }
            collapse.push(top.key(), top.trailer(), top.value(), &mut outputs)?;
            merging.advance()?;
        }
        collapse.finish(&mut outputs)?;
        context.tables.metrics().write.expired.add(collapse.fate().expired);
        Ok((outputs.finish_unsynced()?, samples))
    }

    fn begin_part(&self, tombstones: Fragments) -> Result<(Collapse<'a>, Outputs<'a>)> {
        let Flush { context, memtables, .. } = *self;
        let has_expiring = memtables.iter().any(|memtable| memtable.has_expiring());
        // It must not outlive this call, because it keeps replaced tables on disk.
        let version = has_expiring.then(|| context.set.version(context.keyspace)).transpose()?;
        let runs = version.iter().flat_map(|version| version.runs());
        let below = if has_expiring && context.is_fifo() && context.options.fold.is_none() {
            OlderTables::searched(runs.clone().map(|run| &run.tables[..]), context.tables)
        } else {
            OlderTables::Unknown
        };
        let mut collapse =
            Collapse::new(Stripes::new(&context.snapshots, context.visible), Arc::new(tombstones), below)
                .with_hooks(None, context.options.fold.as_deref())
                .for_job(context);
        collapse.in_tables = Some(&*context.in_tables);
        let outputs = Outputs::new(
            context,
            0,
            None,
            Splitter::by_size(self.table_bytes),
            collapse.surviving_tombstones(),
        )?
        .for_entries_that(|| has_expiring)?
        .above(runs.map(|run| run.tables.totals()))
        .without_syncs();
        Ok((collapse, outputs))
    }
}

/// The share of `samples` that tables have. `None` if a flush would wait for the device to learn that.
fn overwrites(context: &JobContext<'_>, samples: &[Vec<u8>]) -> Option<f64> {
    let is_leveled = matches!(context.options.compaction, CompactionStrategy::Leveled { .. });
    if !is_leveled || samples.is_empty() || context.tables.read_mode().is_pread() {
        return None;
    }
    let version = context.set.version(context.keyspace).ok()?;
    Some(share_found(samples, &Vec::from_iter(version.runs()), context.tables))
}
