//! [`TableNeeds`]: what the tables of a store mean for its reserve.

use super::reserve_file::{BLOCK, MIN_FLOOR};
use crate::manifest::{SortedRun, Version};
use std::sync::Arc;

/// What a delete takes in a table, beside its key.
pub(crate) const DELETE_BYTES: u64 = 8;

/// What the MANIFEST needs for a table, beside its keys.
const RECORD_BYTES: u64 = 128;

/// A compaction in slices splits each of up to `MAX_RUNS` runs, and some of the halves again. Each piece
/// wastes about a block.
const MAX_RUNS: u64 = 64;
const MORE_PIECES: u64 = 24;

/// All in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableNeeds {
    /// The size of all tables.
    pub(crate) bytes: u64,
    /// The least that a compaction needs: room for the largest table and the largest value table.
    pub(super) for_compaction: u64,
    /// The size of the deletes in tables.
    pub(super) deletes: u64,
    /// What an opening needs, with a new MANIFEST.
    pub(super) floor: u64,
}

impl TableNeeds {
    /// Takes the versions of all keyspaces.
    pub(crate) fn of(versions: &[Arc<Version>]) -> TableNeeds {
        let runs = || versions.iter().flat_map(|version| version.runs());
        let value_tables = || versions.iter().flat_map(|version| version.value_tables());
        let largest = runs().map(|run| run.tables.extremes().max_size).max().unwrap_or(0);
        let largest_values = value_tables().map(|table| table.size).max().unwrap_or(0);
        let max_runs = versions.iter().map(|version| version.runs().count() as u64).max().unwrap_or(0);
        let for_pieces = if largest == 0 { 0 } else { (max_runs.min(MAX_RUNS) + MORE_PIECES) * BLOCK };
        let key_bytes = |run: &SortedRun| run.tables.first().map_or(0, |table| table.largest.len() as u64);
        let deletes = |run: &SortedRun| {
            let totals = run.tables.totals();
            (totals.deletes + 2 * totals.range_tombstones) * (key_bytes(run) + DELETE_BYTES)
        };
        let records = |run: &SortedRun| run.tables.len() as u64 * (RECORD_BYTES + 2 * key_bytes(run));
        let manifest = runs().map(records).sum::<u64>() + value_tables().count() as u64 * RECORD_BYTES;
        let with_mirror = 2 * (manifest + versions.len() as u64 * RECORD_BYTES);
        TableNeeds {
            bytes: versions.iter().map(|version| version.bytes()).sum(),
            for_compaction: largest + largest_values + for_pieces,
            deletes: runs().map(deletes).sum(),
            floor: MIN_FLOOR + 2 * with_mirror,
        }
    }
}
