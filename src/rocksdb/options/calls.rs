//! [`ReadOptions`] and [`WriteOptions`]. Programs make new ones for each call, so they are plain and cheap.

use super::IterBound;
use crate::status::{Code, Result, Status};
use esker::{Slice, Snapshot};
use std::borrow::Cow;
use std::sync::{Arc, Weak};

/// The options of a read.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    pub(crate) engine: esker::ReadOptions,
    pub(crate) has_snapshot: bool,
    /// A snapshot that is not in `engine`, because these options must not keep it.
    referred: Option<Weak<Snapshot>>,
    skips_cache: bool,
    /// The first key that an iterator may show.
    pub lower_bound: IterBound,
    /// An iterator shows only keys below this.
    pub upper_bound: IterBound,
    /// Whether an iterator ends where the [prefix](crate::Prefix) differs from that of its seek. Without an
    /// extractor it goes on.
    pub prefix_same_as_start: bool,
    /// Whether an iterator also shows writes that come after its creation.
    pub tailing: bool,
    /// Whether an iterator should keep its keys in memory. It fails if the family's options promise that.
    pub pin_data: bool,
    /// Whether a user timestamp was given. Reads then fail.
    pub has_timestamp: bool,
    /// Whether only the tables or only the memtables should be read. Reads then fail.
    pub reads_one_tier: bool,
    /// Whether a get fails with `Incomplete` if it [would wait](esker::Keyspace::fetch). Iterators ignore
    /// this.
    pub reads_only_memory: bool,
    /// Whether the program wants to leave out tables. Reads then fail.
    pub has_table_filter: bool,
    /// Once the values of a `multi_get` exceed this many bytes, its later keys fail with `Aborted`.
    pub value_size_soft_limit: Option<u64>,
    /// The program's name for the read. It has no effect.
    pub request_id: Option<Box<[u8]>>,
}

impl ReadOptions {
    /// Makes reads see a snapshot, or the newest data. The options and their iterators keep the snapshot
    /// alive.
    #[inline]
    pub fn set_snapshot(&mut self, snapshot: Option<&Snapshot>) {
        let engine = esker::ReadOptions::new().fill_cache(!self.skips_cache);
        self.has_snapshot = snapshot.is_some();
        self.referred = None;
        self.engine = if let Some(snapshot) = snapshot { engine.snapshot(snapshot) } else { engine };
    }

    /// Like [`set_snapshot`](ReadOptions::set_snapshot), but the options do not keep the snapshot alive, as
    /// in RocksDB. Once it is dropped, new reads fail with `InvalidArgument`. Iterators that exist go on.
    pub fn refer_to_snapshot(&mut self, snapshot: Option<&Arc<Snapshot>>) {
        self.set_snapshot(None);
        self.has_snapshot = snapshot.is_some();
        self.referred = snapshot.map(Arc::downgrade);
    }

    /// Sets whether the cache may keep the blocks that are read. Default true.
    pub fn set_fill_cache(&mut self, yes: bool) {
        (self.engine, self.skips_cache) = (std::mem::take(&mut self.engine).fill_cache(yes), !yes);
    }

    pub(crate) fn within_limit(&self, mut values: Vec<Result<Option<Slice>>>) -> Vec<Result<Option<Slice>>> {
        let Some(limit) = self.value_size_soft_limit else { return values };
        let mut bytes = 0;
        for value in &mut values {
            if bytes > limit {
                *value =
                    Err(Code::Aborted.with("the values exceed `value_size_soft_limit`; read this key again"));
            } else if let Ok(Some(value)) = value {
                bytes += value.len() as u64;
            }
        }
        values
    }

    #[inline]
    pub(crate) fn checked(&self) -> Result<Cow<'_, esker::ReadOptions>> {
        if self.has_timestamp {
            return Err(Status::refused("user timestamps"));
        }
        if self.has_table_filter {
            return Err(Status::refused("the option `table_filter`"));
        }
        if self.reads_one_tier {
            return Err(Status::refused("the option `read_tier` for tables or memtables alone"));
        }
        let Some(referred) = &self.referred else { return Ok(Cow::Borrowed(&self.engine)) };
        match referred.upgrade() {
            Some(snapshot) => Ok(Cow::Owned(self.engine.clone().snapshot(&snapshot))),
            None => Err(Code::InvalidArgument
                .with("the snapshot of these read options was released; set another, or none")),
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
