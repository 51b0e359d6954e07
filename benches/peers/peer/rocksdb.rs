//! RocksDB, with its settings and calls for fast lookups in memory.

use super::timed_sync::TimedSync;
use super::{Extra, Found, Keys, Order, Peer, Result, Setup, Store, Visit};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBAccess, DBCompressionType, DBRawIteratorWithThreadMode,
    DEFAULT_COLUMN_FAMILY_NAME, DataBlockIndexType, ErrorKind, OptimisticTransactionDB,
    OptimisticTransactionOptions, Options, ReadOptions, WaitForCompactOptions, WriteBatch, WriteOptions,
};
use std::path::Path;

/// Lets the cache find the size of its entries by itself.
pub(crate) const ANY_ENTRY_SIZE: usize = 0;

pub(super) struct Rocks {
    db: TimedSync<Opened>,
    read: ReadOptions,
    write: WriteOptions,
}

enum Opened {
    Plain(DB),
    Optimistic(OptimisticTransactionDB),
}

pub(crate) fn table_options(cache: &Cache) -> BlockBasedOptions {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(cache);
    tables.set_block_size(4 << 10);
    tables.set_bloom_filter(10.0, false);
    tables.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
    tables
}

/// Syncs the log of `db` as often as Esker syncs its own.
pub(crate) fn with_timed_sync(db: DB) -> TimedSync<DB> {
    TimedSync::new(db, |db| Ok(db.flush_wal(true)?))
}

impl Rocks {
    pub(super) fn open(dir: &Path, setup: Setup) -> Result<Rocks> {
        let cache = Cache::new_hyper_clock_cache(setup.cache, ANY_ENTRY_SIZE);
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_block_based_table_factory(&table_options(&cache));
        options.set_write_buffer_size(setup.write_buffer);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_max_background_jobs(setup.background_threads as i32);
        options.set_max_subcompactions(setup.background_threads as u32 / 2);
        options.set_enable_blob_files(setup.large_values);
        options.set_blob_cache(&cache);
        options.set_enable_blob_gc(setup.large_values);
        options.set_blob_compression_type(DBCompressionType::Lz4);
        if setup.extra == Some(Extra::Counters) {
            // RocksDB's own operator, so that no call crosses from C++ to Rust.
            options = options.get_options_from_string("merge_operator=uint64add")?;
        }
        // Batched gets need a handle, which only a family that is opened by name has.
        let families = [(DEFAULT_COLUMN_FAMILY_NAME, options.clone())];
        let db = match setup.extra {
            Some(Extra::Transactions) => Opened::Optimistic(OptimisticTransactionDB::open(&options, dir)?),
            _ => Opened::Plain(DB::open_cf_with_opts(&options, dir, families)?),
        };
        let db = TimedSync::new(db, |db| match db {
            Opened::Plain(db) => Ok(db.flush_wal(true)?),
            Opened::Optimistic(db) => Ok(db.flush_wal(true)?),
        });
        let mut write = WriteOptions::default();
        write.set_sync(setup.synced);
        Ok(Rocks { db, read: ReadOptions::default(), write })
    }

    fn plain(&self) -> Result<&DB> {
        match &*self.db {
            Opened::Plain(db) => Ok(db),
            Opened::Optimistic(_) => Err("the store was opened for transactions".into()),
        }
    }
}

impl Store for Rocks {
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(self.plain()?.put_opt(key, value, &self.write)?)
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        Ok(self.plain()?.delete_opt(key, &self.write)?)
    }

    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool> {
        let value = match &*self.db {
            Opened::Plain(db) => db.get_pinned_opt(key, &self.read)?,
            Opened::Optimistic(db) => db.get_pinned_opt(key, &self.read)?,
        };
        Ok(value.map(|value| found(&value)).is_some())
    }

    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()> {
        match &*self.db {
            Opened::Plain(db) => walk(db.raw_iterator(), from, order, visit),
            Opened::Optimistic(db) => walk(db.raw_iterator(), from, order, visit),
        }
    }
}

pub(crate) fn walk(
    mut iterator: DBRawIteratorWithThreadMode<'_, impl DBAccess>,
    from: &[u8],
    order: Order,
    visit: Visit<'_>,
) -> Result<()> {
    match order {
        Order::Forwards => iterator.seek(from),
        Order::Backwards => iterator.seek_for_prev(from),
    }
    while let Some((key, value)) = iterator.item() {
        if !visit(key, value) {
            break;
        }
        match order {
            Order::Forwards => iterator.next(),
            Order::Backwards => iterator.prev(),
        }
    }
    Ok(iterator.status()?)
}

impl Peer for Rocks {
    fn put_all(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let mut batch = WriteBatch::default();
        for (key, value) in pairs {
            batch.put(key, value);
        }
        Ok(self.plain()?.write_opt(batch, &self.write)?)
    }

    fn compact(&self) -> Result<()> {
        // A table that is only moved down would keep its sequence numbers.
        let mut options = rocksdb::CompactOptions::default();
        options.set_bottommost_level_compaction(rocksdb::BottommostLevelCompaction::ForceOptimized);
        self.plain()?.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &options);
        Ok(())
    }

    fn get_all(&self, keys: &[&[u8]], found: Found<'_>) -> Result<()> {
        let db = self.plain()?;
        let family =
            db.cf_handle(DEFAULT_COLUMN_FAMILY_NAME).ok_or("the default column family is not open")?;
        let values = db.batched_multi_get_cf_opt(&family, keys, false, &self.read);
        for (key, value) in keys.iter().zip(values) {
            found(key, value?.as_deref());
        }
        Ok(())
    }

    fn range(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        let mut iterator = self.plain()?.raw_iterator_opt(options);
        iterator.seek(from);
        while iterator.item().is_some_and(|(key, value)| visit(key, value)) {
            iterator.next();
        }
        Ok(iterator.status()?)
    }

    fn keys(&self, visit: Keys<'_>) -> Result<()> {
        // Values in blob files are read all the same: the crate cannot set `allow_unprepared_value`.
        let mut iterator = self.plain()?.raw_iterator();
        iterator.seek_to_first();
        while let Some(key) = iterator.key() {
            visit(key);
            iterator.next();
        }
        Ok(iterator.status()?)
    }

    fn count(&self, key: &[u8]) -> Result<()> {
        Ok(self.plain()?.merge_opt(key, 1u64.to_le_bytes(), &self.write)?)
    }

    fn counted(&self, value: [u8; 8]) -> u64 {
        u64::from_le_bytes(value)
    }

    fn transact(
        &self,
        reads: &[(Vec<u8>, Vec<u8>)],
        writes: &[(Vec<u8>, Vec<u8>)],
        found: Found<'_>,
    ) -> Result<()> {
        let Opened::Optimistic(db) = &*self.db else {
            return Err("the store was not opened for transactions".into());
        };
        loop {
            let tx = db.transaction_opt(&self.write, &OptimisticTransactionOptions::default());
            for (key, _) in reads {
                // Only keys that are read in this way are checked at the commit.
                found(key, tx.get_pinned_for_update(key, true)?.as_deref());
            }
            // RocksDB would send even an empty commit through its queue of writers.
            if writes.is_empty() {
                return Ok(());
            }
            writes.iter().try_for_each(|(key, value)| tx.put(key, value))?;
            match tx.commit() {
                Err(error) if matches!(error.kind(), ErrorKind::Busy | ErrorKind::TryAgain) => {}
                committed => return Ok(committed?),
            }
        }
    }

    fn settle(&self) -> Result<()> {
        self.plain()?.flush()?;
        Ok(self.plain()?.wait_for_compact(&WaitForCompactOptions::default())?)
    }
}
