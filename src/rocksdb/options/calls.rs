//! [`ReadOptions`] and [`WriteOptions`]. Programs make new ones for each call, so they are plain and cheap.

use crate::status::{Result, Status};
use esker::{Slice, Snapshot};

/// The options of a read.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    pub(crate) engine: esker::ReadOptions,
    pub(crate) has_snapshot: bool,
    skips_cache: bool,
    /// The first key that an iterator may show.
    pub lower_bound: Option<Slice>,
    /// An iterator shows only keys below this.
    pub upper_bound: Option<Slice>,
    /// Whether an iterator ends where the [prefix](crate::Prefix) differs from that of its seek. Without an extractor it goes on.
    pub prefix_same_as_start: bool,
    /// Whether an iterator also shows writes that come after its creation.
    pub tailing: bool,
    /// Whether a user timestamp was given. Reads then fail.
    pub has_timestamp: bool,
    /// Whether only the tables or only the memtables should be read. Reads then fail.
    pub reads_one_tier: bool,
}

impl ReadOptions {
    /// Makes reads see a snapshot, or the newest data. The options and their iterators keep the snapshot alive.
    #[inline]
    pub fn set_snapshot(&mut self, snapshot: Option<&Snapshot>) {
        let engine = esker::ReadOptions::new().fill_cache(!self.skips_cache);
        self.has_snapshot = snapshot.is_some();
        self.engine = if let Some(snapshot) = snapshot { engine.snapshot(snapshot) } else { engine };
    }

    /// Sets whether the cache may keep the blocks that are read. Default true.
    pub fn set_fill_cache(&mut self, yes: bool) {
        (self.engine, self.skips_cache) = (std::mem::take(&mut self.engine).fill_cache(yes), !yes);
    }

    #[inline]
    pub(crate) fn checked(&self) -> Result<&esker::ReadOptions> {
        match (self.has_timestamp, self.reads_one_tier) {
            (false, false) => Ok(&self.engine),
            (true, _) => Err(Status::refused("user timestamps")),
            (_, true) => Err(Status::refused("the option `read_tier` for tables or memtables alone")),
        }
    }
}

/// The options of a write.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteOptions {
    /// Whether the write survives a power loss.
    pub sync: bool,
    /// Whether the write stays out of the log. It cannot be synced then.
    pub disable_wal: bool,
    /// Whether it fails with `Incomplete` instead of waiting for background work.
    pub no_slowdown: bool,
    /// Whether operations on dropped or unknown families are skipped.
    pub ignore_missing_column_families: bool,
}
