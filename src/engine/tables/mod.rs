//! The files of tables: the format registry, the table cache, the caches of blocks and pairs, views of sorted
//! runs, and new files.
//!
//! ```text
//!   FileMeta ──► TableSlot ──► Table ──► dyn TableReader          opened at first use, shared by all versions
//!   SortedRun ──► LevelView: the slots, and the heads of their key bounds for a fast binary search
//! ```
//!
//! A version is the list of a keyspace's tables at one moment. A head is a number made of a key's first
//! bytes.

mod admission;
mod block_cache;
pub(crate) mod bundle;
mod bundler;
mod level_view;
mod new_files;
mod pair_cache;
mod prefix_filter;
mod read_mode;
mod registry;
mod segment;
mod sharded;
mod shared_cache;
mod table;
mod table_cache;
mod table_file;
mod verification;

pub(crate) use block_cache::CachedBlocks;
pub(crate) use bundler::{BUNDLE_BYTES, Bundler};
pub(crate) use level_view::{LevelView, SharedView};
pub(crate) use new_files::{NewFiles, NewTable, UnsyncedTable};
pub(crate) use pair_cache::Asker;
pub(crate) use prefix_filter::{PrefixFilter, PrefixFilterBuilder, ScanPrefix};
pub(crate) use registry::FormatRegistry;
#[cfg(feature = "testing")]
pub(crate) use segment::SegmentFormat;
pub use shared_cache::Cache;
pub(crate) use table::{Table, TableRuns};
pub(crate) use table_cache::{MIN_CREDIT, TableCache, TableSlot};
pub(crate) use table_file::UnlistedFile;
pub(crate) use verification::{check_checksum, verify_by_format, verify_table};

/// The collected property of a table whose newest entries have the sequence number of a range tombstone. An
/// ingest makes such entries, and the tombstone does not cover them.
pub(crate) const TIED: &str = "esker.tied";

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
#[cfg(not(loom))]
mod tests;
