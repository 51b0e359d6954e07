//! [`Needs`]: the memory, the threads and the rate of a store, and which of them it shares with others.

use super::Options;
use crate::quota::{Quota, Share};
use crate::status::Result;
use crate::threads::{Threads, for_many_stores};
use esker::memory::{Cache, Pool, RateLimit};
use esker::options::{Recovery, TableIo};
use esker::{Builder, Durability};
use std::sync::Arc;

const DEFAULT_CACHE: u64 = 32 << 20;
const MIN_BUDGET: usize = 8 << 20;

/// RocksDB gives each family its own memtables, but few fill theirs at once. So only this many count for the
/// budget.
const BUSY_FAMILIES: usize = 4;

/// The least rate of compactions that the engine takes, in bytes a second.
const MIN_RATE: u64 = 64 << 10;

/// The log keeps growing during the flush that frees it, and ends with a segment in use. So a flush begins at
/// this part of its limit.
const LOG_PARTS: u64 = 3;

/// What a store needs, by its options and those of its families.
pub(crate) struct Needs<'a> {
    options: &'a Options,
    /// The bytes of the memory budget, and of its parts for memtables and for the cache.
    budget: usize,
    memtables: usize,
    cached: usize,
    threads: usize,
    /// The block caches of the families, by their ids.
    caches: Vec<Quota>,
    /// The row cache, unless it is one of those.
    row_cache: Option<&'a Quota>,
}

/// A cache of the engine, in the place of one or more of RocksDB's.
struct JoinedCache {
    cache: Cache,
    bytes: usize,
}

fn number(options: &Options, name: &str) -> u64 {
    options.number(name).unwrap_or(0)
}

/// A map turns a failure of the device into a signal, so a program gets one only if it has set this flag.
fn io_by(options: &Options, flag: &str) -> TableIo {
    if options.flag(flag) { TableIo::Mmap } else { TableIo::Pread }
}

/// Programs give huge sizes for no limit.
fn possible(bytes: u64) -> usize {
    bytes.min(usize::MAX as u64 / 8).min(64 << 30) as usize
}

fn memtable_bytes(options: &Options, families: &[(&str, &Options)]) -> u64 {
    let of_family = |family| {
        number(family, "write_buffer_size").saturating_mul(number(family, "max_write_buffer_number").max(2))
    };
    let mut all = Vec::from_iter(families.iter().map(|(_, family)| of_family(family)));
    all.sort_unstable();
    let managed = options.write_buffer_manager.as_ref().map(|manager| manager.bytes() as u64);
    let limit =
        managed.or(options.number("db_write_buffer_size")).filter(|&limit| limit > 0).unwrap_or(u64::MAX);
    all.into_iter().rev().take(BUSY_FAMILIES).fold(0, u64::saturating_add).min(limit)
}

impl<'a> Needs<'a> {
    pub(crate) fn of(options: &'a Options, families: &[(&str, &Options)]) -> Needs<'a> {
        let mut caches = Vec::from_iter(families.iter().filter_map(|(_, family)| family.block_cache.clone()));
        caches.sort_by_key(Quota::id);
        caches.dedup_by_key(|cache| cache.id());
        let has_cache = families.iter().any(|(_, family)| !family.flag("no_block_cache"));
        let blocks = caches.iter().map(|cache| cache.bytes() as u64).reduce(u64::saturating_add);
        let blocks = blocks.unwrap_or(if has_cache { DEFAULT_CACHE } else { 0 });
        let rows =
            options.row_cache.as_ref().filter(|rows| caches.iter().all(|cache| cache.id() != rows.id()));
        let cached = blocks.saturating_add(rows.map_or(0, |rows| rows.bytes() as u64));
        let memtables = memtable_bytes(options, families);
        let threads = number(options, "max_background_flushes")
            .saturating_add(number(options, "max_background_compactions"));
        Needs {
            options,
            budget: possible(cached.saturating_add(memtables)).max(MIN_BUDGET),
            memtables: possible(memtables).max(MIN_BUDGET),
            cached: possible(cached),
            threads: threads.max(number(options, "max_background_jobs")).clamp(2, 16) as usize,
            caches,
            row_cache: rows,
        }
    }

    /// Those that report on the store.
    pub(crate) fn quotas(&self) -> impl Iterator<Item = &Quota> {
        self.caches.iter().chain(&self.options.write_buffer_manager).chain(&self.options.sst_file_manager)
    }

    /// The builder for the store, and what it must hold while it is open. One that writes has a part in the
    /// `threads` of the process.
    pub(crate) fn builder(&self, threads: Option<&Threads>) -> Result<(Builder, Vec<Share>)> {
        let is_absolute = number(self.options, "wal_recovery_mode") == 1;
        let log_bytes = self.options.number("max_total_wal_size").filter(|&bytes| bytes > 0);
        let mut builder = Builder::new()
            .memory_budget(self.budget)
            .max_memtable_bytes(self.memtables)
            .max_log_bytes(log_bytes.map_or(u64::MAX, |bytes| bytes / LOG_PARTS))
            .background_threads(self.threads)
            .recovery(if is_absolute { Recovery::Absolute } else { Recovery::TolerateTornTail })
            .table_io(io_by(self.options, "allow_mmap_reads"))
            .log_io(io_by(self.options, "allow_mmap_writes"))
            .durability(Durability::Buffered)
            .without_timed_syncs()
            .keep_changed_options(false)
            // Programs copy the files that `live_files` names.
            .bundles_from(usize::MAX)
            .allow_other_files(true);
        let mut shares: Vec<Share> = Vec::new();
        if let Some(joined) = self.cache()? {
            builder = builder.cache(&joined.cache);
            shares.push(joined);
        }
        let Some(threads) = threads else { return Ok((builder, shares)) };
        if let Some(limit) = self.rate_limit()? {
            builder = builder.compaction_rate(&limit);
            shares.push(limit);
        }
        if let Some(pool) = self.pool(threads)? {
            builder = builder.pool(&pool);
            shares.push(pool);
        }
        Ok((builder, shares))
    }

    /// A store has one cache, and each of RocksDB's must count only once among all stores. So the store joins
    /// those that are not in use, or takes the largest that is, whichever gives it more.
    fn cache(&self) -> Result<Option<Arc<JoinedCache>>> {
        let mut bytes = self.cached;
        let mut unused = Vec::new();
        let mut used: Vec<Arc<JoinedCache>> = Vec::new();
        for quota in self.caches.iter().chain(self.row_cache) {
            if let Some(joined) = quota.held(&[]) {
                bytes = bytes.saturating_sub(quota.bytes());
                used.push(joined);
            } else {
                unused.push(quota);
            }
        }
        let largest_used = used.into_iter().max_by_key(|joined| joined.bytes);
        if largest_used.as_ref().is_some_and(|joined| joined.bytes >= bytes) {
            return Ok(largest_used);
        }
        // Of the stores that open at the same time, the first to share it makes the cache.
        let Some(largest) = unused.iter().max_by_key(|quota| quota.bytes()) else { return Ok(largest_used) };
        let joined = largest.share(&[], || Ok(Arc::new(JoinedCache { cache: Cache::new(bytes), bytes })))?;
        for quota in unused {
            quota.share(&[], || Ok(joined.clone()))?;
        }
        Ok(Some(joined))
    }

    fn rate_limit(&self) -> Result<Option<Arc<RateLimit>>> {
        let by_name = || Quota::new(possible(number(self.options, "rate_limiter_bytes_per_sec")));
        let limiter = self.options.rate_limiter.clone().unwrap_or_else(by_name);
        match limiter.bytes() as u64 {
            0 => Ok(None),
            rate => limiter.share(&[], || RateLimit::new(rate.max(MIN_RATE)).map(Arc::new)).map(Some),
        }
    }

    fn pool(&self, threads: &Threads) -> Result<Option<Arc<Pool>>> {
        let count = for_many_stores(self.threads);
        if let Some(manager) =
            self.options.write_buffer_manager.as_ref().filter(|manager| manager.bytes() > 0)
        {
            let bytes = possible(manager.bytes() as u64);
            return manager.share(&[], || Pool::of_memtables(bytes, count).map(Arc::new)).map(Some);
        }
        // A program with one cache may have thousands of stores. Those with equal needs share their
        // memtables.
        if let Some(cache) = self.caches.iter().find(|cache| cache.has_stores()) {
            let bytes = self.memtables.min(self.budget / 2);
            return cache.share(&[bytes, count], || Pool::of_memtables(bytes, count).map(Arc::new)).map(Some);
        }
        Ok(threads.pool(self.threads)?.map(Arc::new))
    }
}
