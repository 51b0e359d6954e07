//! [`OlderTables`]: tells a flush or a compaction which keys may have older versions in tables that it does
//! not read. Deletes of other keys hide nothing, and are dropped.

use crate::Result;
use crate::manifest::{FileMeta, SortedRun, Version};
use crate::tables::{LevelView, TableCache, TableSlot};
use esker_table::key::MAX_SEQNO;
use esker_table::{Found, LookupKey, ReadOptions};
use std::ops::Range;
use std::sync::Arc;

/// Tells which keys may have older versions in tables outside the compaction.
#[derive(Default)]
pub(crate) enum OlderTables {
    /// Any key may have older versions.
    #[default]
    Unknown,
    /// Only keys within the bounds of these tables may have older versions. The tables of a run are ascending
    /// and do not overlap.
    Tables(Vec<OlderRun>),
    /// Each key is looked up in these runs. This is slow. It is for FIFO, where no later compaction would
    /// drop a needless delete.
    Searched(Vec<LevelView>),
}

/// The key ranges of an older run, and the stream's position in them. To hold its tables would keep them on
/// disk after another compaction has replaced them.
#[derive(Clone, Debug)]
pub(crate) struct OlderRun {
    ranges: Vec<Range<Vec<u8>>>,
    at: usize,
}

/// In a longer run, neighbouring tables share a range.
const MAX_RANGES: usize = 1024;

impl OlderTables {
    /// Takes the tables of the older runs, one list for each run. An empty list means that no older data
    /// exists.
    pub(crate) fn tables<'a>(runs: impl Iterator<Item = &'a [Arc<FileMeta>]>) -> OlderTables {
        let run = |tables: &[Arc<FileMeta>]| {
            let groups = tables.chunks(tables.len() / MAX_RANGES + 1);
            OlderRun {
                ranges: groups.map(|group| group[0].smallest.clone()..group[group.len() - 1].end()).collect(),
                at: 0,
            }
        };
        OlderTables::Tables(runs.map(run).collect())
    }

    /// Like [`tables`](OlderTables::tables), but looks up each key.
    pub(super) fn searched<'a>(
        runs: impl Iterator<Item = &'a [Arc<FileMeta>]>,
        cache: &TableCache,
    ) -> OlderTables {
        OlderTables::Searched(runs.map(|tables| LevelView::new(tables, cache)).collect())
    }

    /// Whether an older table may hold `user_key`. Keys must come in ascending order.
    pub(super) fn may_hold(&mut self, user_key: &[u8]) -> bool {
        let runs = match self {
            OlderTables::Unknown => return true,
            OlderTables::Searched(runs) => {
                return runs.iter().any(|run| {
                    run.find(user_key).is_some_and(|slot| !matches!(newest_in(slot, user_key), Ok(None)))
                });
            }
            OlderTables::Tables(runs) => runs,
        };
        runs.iter_mut().any(|run| {
            while run.ranges.get(run.at).is_some_and(|range| range.end.as_slice() <= user_key) {
                run.at += 1;
            }
            run.ranges.get(run.at).is_some_and(|range| range.start.as_slice() <= user_key)
        })
    }

    /// Whether an older table may hold a key from `start` to `end` (exclusive).
    pub(super) fn may_meet(&self, start: &[u8], end: &[u8]) -> bool {
        let OlderTables::Tables(runs) = self else { return true };
        runs.iter().any(|run| {
            let first = run.ranges.partition_point(|range| range.end.as_slice() <= start);
            run.ranges.get(first).is_some_and(|range| range.start.as_slice() < end)
        })
    }
}

/// The runs that are older than that of `table`.
pub(super) fn runs_below<'v>(table: &FileMeta, version: &'v Version) -> Vec<&'v SortedRun> {
    let has = |run: &SortedRun| {
        let found = run.tables.get(run.first_not_before(&table.smallest));
        found.is_some_and(|other| other.number == table.number)
    };
    version.runs().skip_while(|run| !has(run)).skip(1).collect()
}

/// The newest entry of a key in `runs`, which go from the newest to the oldest. Range tombstones do not
/// count.
pub(crate) fn newest_entry<'v>(
    runs: impl Iterator<Item = &'v SortedRun>,
    cache: &TableCache,
    user_key: &[u8],
) -> Result<Option<Found>> {
    Ok(newest_entry_with_table(runs, cache, user_key)?.map(|(found, _)| found))
}

/// The same, and the table that has it.
pub(super) fn newest_entry_with_table<'v>(
    runs: impl Iterator<Item = &'v SortedRun>,
    cache: &TableCache,
    user_key: &[u8],
) -> Result<Option<(Found, &'v Arc<FileMeta>)>> {
    let tables = runs.filter_map(|run| run.tables.get(run.first_not_before(user_key)));
    for table in tables.filter(|table| table.contains(user_key)) {
        if let Some(found) = newest_in(&cache.slot(table), user_key)? {
            return Ok(Some((found, table)));
        }
    }
    Ok(None)
}

fn newest_in(slot: &TableSlot, user_key: &[u8]) -> Result<Option<Found>> {
    let (table, key) = (slot.table()?, LookupKey::new(user_key, MAX_SEQNO));
    if !table.may_contain(key.hash)? {
        return Ok(None);
    }
    table.get(&key, &ReadOptions::default().with_fill_cache(false))
}
