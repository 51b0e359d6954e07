//! FIFO: only [tiny tables](super::small_tables) are compacted, and the oldest are dropped when the total
//! size is too large. Expired entries must not push out living ones, so tables of which much has expired are
//! [rewritten](entry_expiry) first.
//!
//! A table is dropped only if nothing older stays, and if [enough](min_bytes) stays. Otherwise the limit
//! needs a [trim](crate::compaction::Trim), which removes single entries.

use super::value_gc::ValueGc;
use super::{InputRun, Pick, PickContext, Reason, by_age, entry_expiry};
use crate::manifest::{FileMeta, Version};
use crate::options::CompactionStrategy;
use crate::sorted::sort_by_key;
use std::collections::BTreeSet;
use std::sync::Arc;

/// See [`super::pick`].
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    // A running rewrite may free enough.
    if !context.running.is_empty() {
        return None;
    }
    let drop = oldest(version, context);
    // A rewrite needs room on the disk, and a drop makes some.
    if context.is_disk_full && drop.is_some() {
        return drop;
    }
    let Some(rewrite) = entry_expiry::pick(version, context) else { return drop };
    Some(Pick { score: drop.map_or(rewrite.score, |drop| drop.score), ..rewrite })
}

/// Picks the next step towards the limit, unless that is a trim. What is deleted or expired goes first, then
/// whole tables.
pub(crate) fn towards_limit(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    super::pick_for_levels(version, context).or_else(|| inline_values(version, context))
}

/// Picks a rewrite that takes values out of the value tables of an earlier strategy. Their size may shrink on
/// the way, so the limit removes nothing before they are all out. A full disk cannot wait for that, so there
/// each table counts with its final size.
fn inline_values(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if version.values.is_empty() || context.is_disk_full {
        return None;
    }
    let choice = ValueGc::of(version, context).empty(|_| true)?;
    Some(Pick { choice, reason: Reason::ValueGc, score: 1.0 })
}

/// The bytes that count against the limit.
pub(crate) fn counted_bytes(version: &Version) -> u64 {
    version.totals().bytes_with_values()
}

/// The limit never takes a keyspace below this size: three quarters of it.
pub(crate) fn min_bytes(max_bytes: u64) -> u64 {
    max_bytes - max_bytes / 4
}

/// Picks the oldest tables, as far as they exceed the limit.
pub(super) fn oldest(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let CompactionStrategy::Fifo { max_bytes } = context.options.compaction else { return None };
    if counted_bytes(version) <= max_bytes || inline_values(version, context).is_some() {
        return None;
    }
    let size_of = if context.is_disk_full { context.final_size } else { &FileMeta::size_with_values };
    let total: u64 = version.tables().map(|table| size_of(table)).sum();
    if total <= max_bytes {
        return None;
    }
    // The sort is stable, so among tables of one age the older run comes first.
    let mut tables: Vec<&Arc<FileMeta>> = by_age(version).rev().flat_map(|(_, run)| &run.tables).collect();
    sort_by_key(&mut tables, |table| table.min_seqno);
    let (mut left, mut newest, mut count) = (total, 0, 0);
    for (index, table) in tables.iter().enumerate() {
        left = left.saturating_sub(size_of(table));
        newest = newest.max(table.max_seqno);
        if left < min_bytes(max_bytes) {
            break;
        }
        if tables.get(index + 1).is_none_or(|next| next.min_seqno >= newest) {
            count = index + 1;
            if left <= max_bytes {
                break;
            }
        }
    }
    let going: BTreeSet<u64> = tables[..count].iter().map(|table| table.number).collect();
    let goes = |table: &&Arc<FileMeta>| going.contains(&table.number);
    let inputs =
        by_age(version).filter_map(|(level, run)| InputRun::part(level, run, run.tables.iter().filter(goes)));
    Pick::dropping(
        inputs.collect(),
        Reason::Size,
        (total as f64 / max_bytes.max(1) as f64).clamp(1.0, 1000.0),
    )
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::Choice;
    use super::super::sketch::{Sketch, table};
    use super::*;
    use crate::options::KeyspaceOptions;

    fn dropped(sketch: &mut Sketch) -> Vec<u64> {
        match sketch.pick() {
            Some(Pick { choice: choice @ Choice::Drop { .. }, .. }) => {
                let mut numbers: Vec<u64> = choice.tables().map(|t| t.number).collect();
                numbers.sort_unstable();
                sketch.apply_without_bytes(&choice);
                numbers
            }
            None => Vec::new(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_oldest_go_by_size() {
        let strategy = CompactionStrategy::Fifo { max_bytes: 250 };
        let mut sketch = Sketch::with_options(KeyspaceOptions::new().compaction(strategy));
        for run in 1..=4 {
            sketch.put(0, run, table(run, "a", "z").seqnos(run, run));
        }
        assert_eq!(dropped(&mut sketch), [1, 2]);
        assert_eq!(dropped(&mut sketch), [0u64; 0]);
    }

    #[test]
    fn no_table_goes_if_older_entries_or_too_little_would_stay() {
        for (max_bytes, expected) in [(250, vec![]), (150, vec![]), (120, vec![1, 2])] {
            let strategy = CompactionStrategy::Fifo { max_bytes };
            let mut sketch = Sketch::with_options(KeyspaceOptions::new().compaction(strategy));
            sketch.put(6, 0, table(1, "a", "c").seqnos(1, 19));
            sketch.put(6, 0, table(2, "d", "f").seqnos(2, 20));
            sketch.put(0, 3, table(3, "a", "z").seqnos(21, 30));
            assert_eq!(dropped(&mut sketch), expected, "{max_bytes}");
        }
    }
}
