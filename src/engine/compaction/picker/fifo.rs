//! FIFO: tables are never merged, and the oldest are dropped when the total size is too large. Expired entries must not push out
//! living ones, so tables of which much has expired are [rewritten](lapsed) first.
//!
//! Dropping a table must not uncover older versions of its keys. So the oldest run is emptied first, and a newer run loses tables
//! only once all older runs are gone. Within a run, tables do not overlap and are dropped in the order of their creation.

use super::{InputRun, Pick, PickContext, Reason, by_age, lapsed};
use crate::manifest::{FileMeta, Version};
use crate::options::CompactionStrategy;
use std::sync::Arc;

/// See [`super::pick`].
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let drop = oldest(version, context);
    // A rewrite needs room on the disk, and a drop makes some.
    if context.is_disk_full && drop.is_some() {
        return drop;
    }
    let Some(rewrite) = lapsed::pick(version, context) else { return drop };
    Some(Pick { score: drop.map_or(rewrite.score, |drop| drop.score), ..rewrite })
}

/// Picks the oldest tables, as far as they exceed the limit.
fn oldest(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let CompactionStrategy::Fifo { max_bytes } = context.options.compaction else { return None };
    let total: u64 = version.tables().map(|table| table.size_with_values()).sum();
    let mut left = total;
    let mut inputs = Vec::new();
    for (level, run) in by_age(version).rev() {
        if left <= max_bytes {
            break;
        }
        let mut tables: Vec<&Arc<FileMeta>> = run.tables.iter().collect();
        tables.sort_by_key(|t| (t.created_millis, t.number));
        tables.retain(|table| {
            let goes = left > max_bytes;
            left -= if goes { table.size_with_values() } else { 0 };
            goes
        });
        tables.sort_by(|a, b| a.smallest.cmp(&b.smallest));
        inputs.extend(InputRun::part(level, run, tables.into_iter()));
    }
    Pick::dropping(inputs, Reason::Size, (total as f64 / max_bytes.max(1) as f64).clamp(1.0, 1000.0))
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
            sketch.put(0, run, table(run, "a", "z").created(run));
        }
        assert_eq!(dropped(&mut sketch), [1, 2]);
        assert_eq!(dropped(&mut sketch), [0u64; 0]);
    }

    #[test]
    fn a_younger_table_of_an_older_run_goes_first() {
        let strategy = CompactionStrategy::Fifo { max_bytes: 150 };
        let mut sketch = Sketch::with_options(KeyspaceOptions::new().compaction(strategy));
        sketch.put(6, 0, table(1, "a", "c").created(1000));
        sketch.put(6, 0, table(2, "d", "f").created(1200)); // younger than what lies above it
        sketch.put(0, 3, table(3, "a", "z").created(1000));
        assert_eq!(dropped(&mut sketch), [1, 2]);
        assert_eq!(dropped(&mut sketch), [0u64; 0]);
    }
}
