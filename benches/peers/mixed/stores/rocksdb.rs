//! RocksDB, with LZ4 and the tables of [the other workloads](crate::peer::rocksdb).
//!
//! Half of the budget is for memtables. With a memory limit the other half is for blocks. Without one, the
//! cache holds all blocks, as the system's cache does for the stores that map their files.

use super::Subject;
use crate::mixed::Mixed;
use crate::mixed::record::{Change, Key, stamp};
use crate::peer::rocksdb::{ANY_ENTRY_SIZE, table_options, walk, with_timed_sync};
use crate::peer::timed_sync::TimedSync;
use crate::peer::{Order, Result, Visit};
use rocksdb::{Cache, DB, DBCompressionType, Options, ReadOptions, WriteBatch};
use std::ops::Range;
use std::path::Path;

/// Enough also for the patterns whose data grows.
const CACHE_FOR_A_ROW: usize = 2 << 10;

struct Rocks {
    db: TimedSync<DB>,
    read: ReadOptions,
}

pub(super) fn open(dir: &Path, mixed: &Mixed) -> Result<Box<dyn Subject>> {
    let half = (mixed.budget << 20) / 2;
    let cache = if mixed.memory_limit.is_some() { half } else { mixed.rows as usize * CACHE_FOR_A_ROW };
    let mut options = Options::default();
    options.create_if_missing(true);
    options
        .set_block_based_table_factory(&table_options(&Cache::new_hyper_clock_cache(cache, ANY_ENTRY_SIZE)));
    options.set_write_buffer_size(half / 2);
    options.set_compression_type(DBCompressionType::Lz4);
    Ok(Box::new(Rocks { db: with_timed_sync(DB::open(&options, dir)?), read: ReadOptions::default() }))
}

impl Subject for Rocks {
    fn write(&mut self, changes: &[Change]) -> Result<()> {
        let mut batch = WriteBatch::default();
        for change in changes {
            match change {
                Change::Put(key, value) => batch.put(key, value),
                Change::Mark(key) => batch.put(key, ""),
                Change::Delete(key) => batch.delete(key),
                Change::DeleteRange(range) => batch.delete_range(range.start, range.end),
            }
        }
        Ok(self.db.write(batch)?)
    }

    fn stamp(&self, key: &Key) -> Result<Option<u64>> {
        Ok(self.db.get_pinned_opt(key, &self.read)?.map(|value| stamp(key, &value)))
    }

    fn list(&self, range: &Range<Key>, order: Order, visit: Visit<'_>) -> Result<()> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(range.clone());
        let from = if order == Order::Forwards { &range.start } else { &range.end };
        walk(self.db.raw_iterator_opt(options), from, order, visit)
    }
}
