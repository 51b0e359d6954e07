//! Reading: point lookups, merged iteration, snapshots.
//!
//! ```text
//!   Range, Cursor            user keys and values, in both directions               range.rs, cursor.rs
//!   VisibleCursor            the newest version that a snapshot sees, without deletes  visible.rs, tombstones.rs
//!   MergeCursor              all versions from all sources, in internal key order    merge_cursor.rs
//!   Source                   a memtable, or the tables of a sorted run               source.rs, level_cursor.rs
//!   ReadState                the memtables and tables that one read uses             read_state.rs, get.rs, operand_chain.rs
//!   ReadPoint                the instant of one read: which writes it sees, what has expired   point.rs, ttl_buckets.rs
//! ```

mod bounds;
mod chain_cache;
mod count;
mod cursor;
mod estimate;
mod get;
mod key_head;
mod key_range;
mod level_cursor;
mod merge_cursor;
mod newer_writes;
mod operand_chain;
mod options;
mod point;
mod position;
mod range;
mod range_estimate;
mod read_state;
mod saved_value;
mod scan;
mod skipped_deletes;
mod snapshot_list;
mod source;
mod spare;
mod toll;
mod tombstones;
mod ttl_buckets;
mod visible;

pub use cursor::Cursor;
pub use key_range::KeyRange;
pub use options::ReadOptions;
pub use range::{Keys, Range};

pub(crate) use bounds::Bounds;
pub(crate) use cursor::Stored;
pub(crate) use get::Value;
#[cfg(test)]
pub(crate) use merge_cursor::MergeCursor;
pub(crate) use newer_writes::{Reach, Search};
pub(crate) use operand_chain::apply;
pub(crate) use point::ReadPoint;
pub(crate) use position::Position;
pub use range_estimate::Estimate;
pub(crate) use read_state::{ReadContext, ReadState, Views};
pub(crate) use snapshot_list::{Shown, SnapshotGuard, SnapshotList};
#[cfg(test)]
pub(crate) use source::Source;
pub(crate) use toll::is_flush_paid;
pub(crate) use ttl_buckets::TtlBuckets;

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
