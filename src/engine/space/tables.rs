//! [`TableNeeds`]: what the tables of a store mean for its reserve.

use super::reserve_file::{BLOCK, MIN_FLOOR};
use crate::manifest::Footprint;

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
    /// Takes the footprint of a store with so many keyspaces.
    pub(crate) fn of(footprint: Footprint, keyspaces: u64) -> TableNeeds {
        let Footprint { sums, largest_table, largest_value_table, most_runs } = footprint;
        let for_pieces = if largest_table == 0 { 0 } else { (most_runs.min(MAX_RUNS) + MORE_PIECES) * BLOCK };
        let with_mirror = 2 * ((sums.tables + keyspaces) * RECORD_BYTES + sums.bound_bytes);
        TableNeeds {
            bytes: sums.bytes,
            for_compaction: largest_table + largest_value_table + for_pieces,
            deletes: sums.deleted_key_bytes + sums.deletes * DELETE_BYTES,
            floor: MIN_FLOOR + 2 * with_mirror,
        }
    }
}
