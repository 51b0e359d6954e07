//! Writes sealed memtables as a run of L0.

use super::JobContext;
use super::collapse::{Collapse, Stripes};
use super::dead_space::share_found;
use super::input::InputMerger;
use super::older::OlderTables;
use super::output::Outputs;
use super::split::Splitter;
use crate::Result;
use crate::manifest::AddedFile;
use crate::memtable::Memtable;
use crate::options::CompactionStrategy;
use crate::tables::UnsyncedTable;
use crate::wal::ValueSegment;
use esker_table::Fragments;
use std::sync::Arc;

/// A flush looks for older versions of about so many keys, if it has at least `LEAST_SPACING` entries for each.
const SAMPLES: u64 = 32;
const LEAST_SPACING: u64 = 256;

/// What a flush has written.
pub(crate) struct Flushed {
    pub(crate) added: Vec<AddedFile>,
    pub(crate) unsynced: Vec<UnsyncedTable>,
    /// The share of its keys that hide one of a table, if that was measured.
    pub(crate) overwrites: Option<f64>,
}

/// Merges sealed memtables of a keyspace into one table of L0, and value tables for long values. Those of `segments` may become
/// value tables. Makes several tables if there are very many range tombstones, and none if no entry is left.
/// The run's id is the number of its first table. The memtables may come in any order. Before it
/// adds the tables to the MANIFEST, the caller must sync the directory and each returned `UnsyncedTable`.
///
/// The fold and the merge operator combine versions of a key unless a snapshot lies between them. The compaction filter is not
/// applied. Deletes are kept if older tables may hold their keys. That is checked for keys that these memtables have
/// written too, and with FIFO for entries that expire. So no older memtable may be left out.
///
/// # Errors
/// Any error of writing. Everything written is then removed. A flush does not stop early: closing a store waits
/// for it.
pub(crate) fn flush(
    context: &JobContext<'_>,
    memtables: &[Arc<Memtable>],
    segments: Vec<ValueSegment>,
) -> Result<Flushed> {
    let stripes = Stripes::new(&context.snapshots, context.visible);
    let ranges = memtables.iter().flat_map(|memtable| memtable.range_deletes());
    let tombstones = Arc::new(Fragments::seen_by(ranges, stripes.readers()));
    let has_expiring = memtables.iter().any(|memtable| memtable.has_expiring());
    let version = has_expiring.then(|| context.set.version(context.keyspace)).transpose()?;
    let runs = version.iter().flat_map(|version| version.runs());
    let below = if has_expiring && context.is_fifo() && context.options.fold.is_none() {
        OlderTables::searched(runs.clone().map(|run| &run.tables[..]), context.tables)
    } else {
        OlderTables::Unknown
    };
    let mut collapse = Collapse::new(stripes, tombstones, below)
        .with_hooks(None, context.options.fold.as_deref())
        .for_job(context);
    collapse.in_tables = Some(&*context.in_tables);
    let kept = collapse.surviving_tombstones();
    let mut outputs = Outputs::new(context, 0, None, Splitter::never(), kept)?
        .for_entries_that(|| has_expiring)?
        .above(runs.map(|run| run.tables.totals()))
        .adopting(segments, memtables)?
        .without_syncs();
    // It would keep replaced tables on disk.
    drop(version);
    let mut cursors: Vec<_> = memtables.iter().map(|memtable| memtable.cursor()).collect();
    cursors.iter_mut().for_each(|cursor| _ = cursor.first());
    let mut merging = InputMerger::new(cursors);
    // An odd spacing does not keep step with pairs of entries.
    let spacing = (memtables.iter().map(|memtable| memtable.entries()).sum::<u64>() / SAMPLES) | 1;
    let (mut samples, mut until_sample) = (Vec::new(), spacing);
    while let Some(top) = merging.top() {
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
    let overwrites = if spacing >= LEAST_SPACING { overwrites(context, &samples) } else { None };
    let (added, unsynced) = outputs.finish_unsynced()?;
    Ok(Flushed { added, unsynced, overwrites })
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
