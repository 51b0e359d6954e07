//! [`OlderTables`]: tells a flush or a merge which keys may have older versions in tables that it does not read. Deletes of other
//! keys hide nothing, and are dropped.

use crate::Result;
use crate::manifest::FileMeta;
use crate::tables::{LevelView, TableCache};
use esker_table::key::MAX_SEQNO;
use esker_table::{LookupKey, ReadOptions};
use std::sync::Arc;

/// Tells which keys may have older versions in tables outside the merge.
#[derive(Default)]
pub(crate) enum OlderTables {
    /// Any key may have older versions.
    #[default]
    Unknown,
    /// Only keys within the bounds of these tables may have older versions. The tables of a run are ascending and do not overlap.
    Tables(Vec<OlderRun>),
    /// Each key is looked up in these runs. This is slow. It is for FIFO, where no later merge would drop a needless delete.
    Searched(Vec<LevelView>),
}

/// The tables of an older run, and the stream's position in them.
#[derive(Clone, Debug)]
pub(crate) struct OlderRun {
    tables: Vec<Arc<FileMeta>>,
    at: usize,
}

impl OlderTables {
    /// Takes the tables of the older runs, one list for each run. An empty list means that no older data exists.
    pub(crate) fn tables(runs: &[Vec<Arc<FileMeta>>]) -> OlderTables {
        OlderTables::Tables(runs.iter().map(|tables| OlderRun { tables: tables.clone(), at: 0 }).collect())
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
                return runs.iter().any(|run| holds(run, user_key).unwrap_or(true));
            }
            OlderTables::Tables(runs) => runs,
        };
        runs.iter_mut().any(|run| {
            while run.tables.get(run.at).is_some_and(|t| t.ends_before(user_key)) {
                run.at += 1;
            }
            run.tables.get(run.at).is_some_and(|t| t.smallest.as_slice() <= user_key)
        })
    }

    /// Whether an older table may hold a key from `start` to `end` (exclusive).
    pub(super) fn may_meet(&self, start: &[u8], end: &[u8]) -> bool {
        let OlderTables::Tables(runs) = self else { return true };
        runs.iter().any(|run| {
            let first = run.tables.partition_point(|t| t.ends_before(start));
            run.tables.get(first).is_some_and(|t| t.smallest.as_slice() < end)
        })
    }
}

/// Whether a run has an entry of the key.
fn holds(run: &LevelView, user_key: &[u8]) -> Result<bool> {
    let Some(slot) = run.find(user_key) else { return Ok(false) };
    let (table, key) = (slot.table()?, LookupKey::new(user_key, MAX_SEQNO));
    Ok(table.may_contain(key.hash)?
        && table.get(&key, &ReadOptions::default().with_fill_cache(false))?.is_some())
}
