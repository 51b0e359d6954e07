//! The sizes of tables and compactions. They follow the memory budget in a small keyspace, and grow up to a
//! fixed limit in a large one.

use super::PickContext;
use crate::manifest::{Totals, Version};
use crate::options::CompactionStrategy;

/// Tables are about as large as a memtable until a level has this many. Then they grow to the size that the
/// strategy names. So with a small budget a compaction takes a small part of the keyspace.
const FEW_TABLES: u64 = 256;

/// A small budget does not make tables smaller than this.
const MIN_TABLE_BYTES: u64 = 2 << 20;

/// A table has at most 1/`SHARE` of its keyspace, unless that is less than `MIN_SHARED_BYTES`. A compaction
/// in steps needs room for about two tables.
const SHARE: u64 = 16;
const MIN_SHARED_BYTES: u64 = 4 << 20;

/// From this many tables in a level on, they grow further, up to `MAX_GROWTH` times that size.
const MANY_TABLES: u64 = 1024;
const MAX_GROWTH: u64 = 8;

/// They stop growing at the size of this many memtables.
const MAX_MEMTABLES_A_TABLE: u64 = 4;

/// The writer of a table keeps a hash of each key, and then builds the filter. A table may reach twice its
/// target size. So this is the memory for each key of the target. The writers of all threads together get as
/// much as one memtable and a half.
const MEMORY_A_KEY: u64 = 2 * (8 + 2);

/// The size of tables under the tiered strategy. Small enough that a range delete can drop whole tables.
const TIERED_TABLE_BYTES: u64 = 64 << 20;

/// Pickers aim at compactions of at most this many tables.
const TABLES_A_COMPACTION: u64 = 32;

/// A compaction may always take as many bytes as this many memtables have. Flushed tables span all keys, so
/// slicing them is expensive.
const MEMTABLES_A_COMPACTION: u64 = 32;

/// The target size of tables in a level of `level_bytes` bytes.
pub(super) fn table_bytes(level_bytes: u64, version: &Version, context: &PickContext<'_>) -> u64 {
    let (named, usual) = match context.options.compaction {
        CompactionStrategy::Leveled { table_bytes, .. } => {
            let small = context.memtable_bytes.max(MIN_TABLE_BYTES).max(level_bytes / FEW_TABLES);
            (table_bytes, table_bytes.min(small))
        }
        _ => (TIERED_TABLE_BYTES, TIERED_TABLE_BYTES),
    };
    let Totals { bytes, entries, .. } = version.totals();
    let max_keys = context.memtable_bytes * 3 / 2 / context.compaction_threads / MEMORY_A_KEY;
    let most = named.saturating_mul(MAX_GROWTH).min(context.memtable_bytes * MAX_MEMTABLES_A_TABLE);
    let most = most.min(max_keys.saturating_mul(bytes / entries.max(1)));
    (level_bytes / MANY_TABLES).min(most).max(usual).max(1)
}

/// Limits a size of tables to their share of the keyspace.
pub(crate) fn within_share(table_bytes: u64, version: &Version) -> u64 {
    table_bytes.min((version.totals().bytes / SHARE).max(MIN_SHARED_BYTES))
}

/// The size of a compaction that pickers try not to exceed.
pub(super) fn usual_compaction(version: &Version, context: &PickContext<'_>) -> u64 {
    table_bytes(version.totals().bytes, version, context).saturating_mul(TABLES_A_COMPACTION)
}

/// The same for a compaction that takes L0. Newer runs cannot leave L0 meanwhile.
pub(super) fn l0_compaction(context: &PickContext<'_>) -> u64 {
    context.memtable_bytes.max(MIN_TABLE_BYTES) * MEMTABLES_A_COMPACTION
}

/// A compaction that is larger than this runs in slices, unless it can run in steps.
pub(crate) fn largest_compaction(version: &Version, context: &PickContext<'_>) -> u64 {
    usual_compaction(version, context).saturating_mul(2).max(context.memtable_bytes * MEMTABLES_A_COMPACTION)
}
