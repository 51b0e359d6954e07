//! Joins small tables that lie side by side. Frequent flushes of ascending keys leave such tables, because they are only ever moved.

use super::{Choice, InputRun, Merge, Pick, PickContext, Reason, by_age, sizes};
use crate::manifest::{FileMeta, Version};
use std::sync::Arc;

/// A table is small if this many of its size would not fill one, and this many in a row are joined.
const SMALL: usize = 8;

/// The most tables that one merge joins.
const MOST: usize = 1024;

/// The disk must have room for this many tables. A smaller one [keeps tables small](crate::compaction::JobContext::max_table_bytes).
const LEAST_ROOM: u64 = 64;

/// See the head of this file.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    // A time to live drops whole tables, so it frees small ones sooner.
    if !context.is_idle || context.is_disk_full || context.options.ttl_millis().is_some() {
        return None;
    }
    let full = sizes::table_bytes(version.totals().bytes, version, context);
    if (context.free_bytes)() / LEAST_ROOM < full {
        return None;
    }
    // Very many range tombstones would divide the result again.
    let is_small =
        |table: &Arc<FileMeta>| table.size_with_values() < full / SMALL as u64 && table.range_tombstones == 0;
    let (level, run) = by_age(version).next_back()?;
    for row in run.tables.split(|table| !is_small(table)).filter(|row| row.len() >= SMALL) {
        let mut bytes = 0;
        let tables = row.iter().take(MOST).take_while(|table| {
            bytes += table.size_with_values();
            bytes <= full
        });
        let merge = Merge::new(vec![InputRun::part(level, run, tables)?], (level, run.id), u64::MAX);
        let pick = Pick { choice: Choice::Merge(merge), reason: Reason::SmallTables, score: 0.2 };
        if context.can_start(&pick) {
            return Some(pick);
        }
    }
    None
}
