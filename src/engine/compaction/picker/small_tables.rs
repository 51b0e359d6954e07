//! Joins small tables that lie side by side. Frequent flushes of ascending keys leave such tables, because
//! they are only ever moved.
//!
//! No table is joined with others that have less than its size together. So an entry is rewritten only when
//! its table doubles.

use super::{Choice, Compaction, InputRun, Pick, PickContext, Reason, TableSpan, by_age, sizes};
use crate::manifest::{FileMeta, SortedRun, Version};
use crate::options::CompactionStrategy;
use std::sync::Arc;

/// A table is small if this many of its size would not fill one, and this many in a row are joined.
pub(super) const AT_REST: usize = 8;

/// The same while the keyspace is written to.
const WHILE_WRITTEN: usize = 32;

/// Of two tables, one nearly always has most of the bytes.
const MIN_JOINED: usize = 3;

/// The most tables that one compaction joins.
const MAX_JOINED: usize = 1024;

/// The disk must have room for this many joined tables. It would
/// [divide](crate::compaction::JobContext::max_table_bytes) larger ones.
const MIN_ROOM: u64 = 64;

/// A time to live and a FIFO limit drop whole tables. There, a joined one has at most 1/`DROPPED_SHARE` of
/// the keyspace, or `MIN_DROPPED` bytes.
const DROPPED_SHARE: u64 = 16;
const MIN_DROPPED: u64 = 1 << 20;

const SCORE: f64 = 0.2;

/// See the head of this file.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if context.is_disk_full {
        return None;
    }
    let count = if context.is_idle { AT_REST } else { WHILE_WRITTEN };
    // The upper tables of the leveled strategy are narrow on purpose.
    let is_tiered = matches!(context.options.compaction, CompactionStrategy::Tiered { .. });
    let runs = by_age(version).rev().take(if is_tiered { usize::MAX } else { 1 });
    runs.filter_map(|run| join(version, context, run, count, |_| true))
        .map(|choice| Pick { choice, reason: Reason::SmallTables, score: SCORE })
        .find(|pick| context.can_start(pick))
}

/// Joins at least `count` small tables of a run that are `wanted`.
pub(super) fn join(
    version: &Version,
    context: &PickContext<'_>,
    (level, run): (usize, &SortedRun),
    count: usize,
    wanted: impl Fn(&FileMeta) -> bool,
) -> Option<Choice> {
    if run.tables.len() < count {
        return None;
    }
    // Very many range tombstones would divide the result again.
    let size = |table: &Arc<FileMeta>| {
        let can_join = table.range_tombstones == 0 && wanted(table) && !(context.is_unreadable)(table);
        if can_join { table.size_with_values() } else { u64::MAX }
    };
    let row = first_row(&run.tables, size, joined_bytes(version, context), count)?;
    Some(Choice::Compact(Compaction::new(
        vec![InputRun::part(level, run, row.iter())?],
        (level, run.id),
        u64::MAX,
    )))
}

/// Under FIFO each flush leaves a run. Joins the tiny ones that follow each other in time.
pub(super) fn pick_fifo(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let CompactionStrategy::Fifo { max_bytes } = context.options.compaction else { return None };
    let runs = &version.levels[0].runs;
    if runs.len() < WHILE_WRITTEN || context.is_disk_full {
        return None;
    }
    let full = joined_bytes(version, context).min(max_bytes / DROPPED_SHARE);
    join_runs(runs, context, full, WHILE_WRITTEN)
}

/// Joins the runs that the [options](crate::options::FifoTables) call small. That may free enough, so it
/// comes before a drop.
pub(super) fn pick_by_rules(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let CompactionStrategy::Fifo { max_bytes } = context.options.compaction else { return None };
    let rules = context.options.fifo_tables?;
    let count = rules.small_runs.clamp(MIN_JOINED, MAX_JOINED);
    let full = rules.small_bytes.saturating_mul(count as u64);
    // Joins that are slower than flushes must not put off the limit for ever.
    let bytes = version.totals().bytes_with_values();
    let is_behind = bytes.saturating_sub(max_bytes) > max_bytes.max(full);
    if is_behind || context.is_disk_full {
        return None;
    }
    let runs = &version.levels[0].runs;
    if rules.only_for_room && (bytes < max_bytes / 2 || ascend(runs)) {
        return None;
    }
    join_runs(runs, context, full, count)
}

/// Whether each run lies after all older ones, so that none has an overwritten value.
fn ascend(newest_first: &[SortedRun]) -> bool {
    let spans = newest_first.iter().filter_map(|run| TableSpan::of(&run.tables));
    spans.is_sorted_by(|newer, older| newer.start >= older.end)
}

fn join_runs(runs: &[SortedRun], context: &PickContext<'_>, full: u64, count: usize) -> Option<Pick> {
    let row = first_row(runs, |run| run.tables.totals().bytes_with_values(), full, count)?;
    let inputs = row.iter().map(|run| InputRun::whole(0, run)).collect();
    let choice = Choice::Compact(Compaction::new(inputs, (0, row[0].id), u64::MAX));
    Some(Pick { choice, reason: Reason::SmallTables, score: SCORE }).filter(|pick| context.can_start(pick))
}

/// The most bytes of a joined table.
fn joined_bytes(version: &Version, context: &PickContext<'_>) -> u64 {
    let full = sizes::within_share(sizes::table_bytes(version.totals().bytes, version, context), version);
    let full = full.min((context.free_bytes)() / MIN_ROOM);
    let is_fifo = matches!(context.options.compaction, CompactionStrategy::Fifo { .. });
    if is_fifo || context.options.ttl_millis().is_some() {
        full.min((version.totals().bytes_with_values() / DROPPED_SHARE).max(MIN_DROPPED))
    } else {
        full
    }
}

/// Finds at least `count` small neighbours that have at most `full` bytes, and of which none has most of
/// them.
fn first_row<T>(items: &[T], size: impl Fn(&T) -> u64, full: u64, count: usize) -> Option<&[T]> {
    let rows = items.split(|item| size(item) >= full / count as u64);
    let mut rows = Vec::from_iter(rows.filter(|row| row.len() >= count).rev());
    while let Some(row) = rows.pop() {
        let (mut len, mut bytes) = (0, 0);
        while len < row.len().min(MAX_JOINED) && bytes + size(&row[len]) <= full {
            bytes += size(&row[len]);
            len += 1;
        }
        let Some(largest) = row[..len].iter().position(|item| size(item) > bytes / 2) else {
            debug_assert!(len >= count, "{len} small tables fill a whole one");
            return Some(&row[..len]);
        };
        rows.extend([&row[largest + 1..], &row[..largest]].into_iter().filter(|row| row.len() >= count));
    }
    None
}
