//! RocksDB, set up for random data beyond memory.
//!
//! Half of the budget is for blocks. The other half is for memtables, or for the row cache when nothing is
//! written. Indexes and filters are outside the budget and inside the memory limit, as Esker's mapped ones
//! are.

use super::history::Write;
use super::subject::Subject;
use crate::command::Large;
use crate::peer::rocksdb::{ANY_ENTRY_SIZE, table_options, walk, with_timed_sync};
use crate::peer::timed_sync::TimedSync;
use crate::peer::{Order, Result, Visit};
use rocksdb::{
    Cache, ColumnFamily, DB, DBCompressionType, Options, ReadOptions, WaitForCompactOptions, WriteBatch,
};
use std::path::Path;

/// Tables go to the device in steps of this many bytes, so that their last sync is short.
const BYTES_PER_SYNC: u64 = 1 << 20;

struct Rocks {
    db: TimedSync<DB>,
    names: Vec<String>,
    read: ReadOptions,
}

pub(super) fn open(dir: &Path, large: &Large) -> Result<Box<dyn Subject>> {
    open_with(Options::default(), dir, large)
}

fn half_of_budget(large: &Large) -> usize {
    (large.budget << 20) / 2
}

fn open_with(mut options: Options, dir: &Path, large: &Large) -> Result<Box<dyn Subject>> {
    let half = half_of_budget(large);
    let cores = std::thread::available_parallelism()?.get();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options
        .set_block_based_table_factory(&table_options(&Cache::new_hyper_clock_cache(half, ANY_ENTRY_SIZE)));
    options.set_write_buffer_size(half / 2);
    options.set_db_write_buffer_size(half);
    // The pairs are random, so an attempt to compress them only takes time.
    options.set_compression_type(DBCompressionType::None);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    // One of the jobs is reserved for flushes.
    options.set_max_background_jobs(cores as i32 + 1);
    options.set_max_subcompactions(cores as u32);
    let names = Vec::from_iter((0..large.keyspaces).map(|number| format!("k{number}")));
    let db = DB::open_cf_with_opts(&options, dir, names.iter().map(|name| (name, options.clone())))?;
    Ok(Box::new(Rocks { db: with_timed_sync(db), names, read: ReadOptions::default() }))
}

impl Rocks {
    fn family(&self, keyspace: usize) -> Result<&ColumnFamily> {
        Ok(self.db.cf_handle(&self.names[keyspace]).ok_or("a column family is not open")?)
    }
}

impl Subject for Rocks {
    fn write(&self, writes: &[Write]) -> Result<()> {
        let families = (0..self.names.len()).map(|at| self.family(at)).collect::<Result<Vec<_>>>()?;
        let mut batch = WriteBatch::default();
        for Write { keyspace, key, value } in writes {
            match value {
                Some(value) => batch.put_cf(families[*keyspace], key, value),
                None => batch.delete_cf(families[*keyspace], key),
            }
        }
        Ok(self.db.write(batch)?)
    }

    fn has(&self, keyspace: usize, key: &[u8], value: Option<&[u8]>) -> Result<bool> {
        Ok(self.db.get_pinned_cf_opt(self.family(keyspace)?, key, &self.read)?.as_deref() == value)
    }

    fn scan(&self, keyspace: usize, from: &[u8], visit: Visit<'_>) -> Result<()> {
        walk(self.db.raw_iterator_cf(self.family(keyspace)?), from, Order::Forwards, visit)
    }

    fn settle(&self) -> Result<()> {
        let mut options = WaitForCompactOptions::default();
        options.set_flush(true);
        Ok(self.db.wait_for_compact(&options)?)
    }

    fn with_row_cache(self: Box<Self>, large: &Large) -> Result<Option<Box<dyn Subject>>> {
        self.settle()?;
        let dir = self.db.path().to_owned();
        drop(self);
        let mut options = Options::default();
        options.set_row_cache(&Cache::new_lru_cache(half_of_budget(large)));
        open_with(options, &dir, large).map(Some)
    }
}
