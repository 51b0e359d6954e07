//! The objects that options refer to: caches, environments, filter policies, loggers and the like.

use crate::boundary::give;
use crate::handles::*;
use esker_rocksdb::{Code, Logger, MemoryEnv, Quota, Status};
use std::ffi::c_int;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

type HyperClock = rocksdb_hyper_clock_cache_options_t;
type Buffers = rocksdb_write_buffer_manager_t;
type LockBuckets = rocksdb_optimistictransactiondb_lock_buckets_t;
type Files = rocksdb_sst_file_manager_t;

create_and_destroy! {
    rocksdb_lru_cache_options_t: rocksdb_lru_cache_options_create, rocksdb_lru_cache_options_destroy;
    rocksdb_env_t: rocksdb_create_default_env, rocksdb_env_destroy;
    rocksdb_file_checksum_gen_factory_t: rocksdb_file_checksum_gen_crc32c_factory_create, rocksdb_file_checksum_gen_factory_destroy;
}

ignored! {
    rocksdb_lru_cache_options_t:
    rocksdb_lru_cache_options_set_num_shard_bits(c_int)
    rocksdb_lru_cache_options_set_memory_allocator(*mut rocksdb_memory_allocator_t)
}

ignored! {
    HyperClock:
    rocksdb_hyper_clock_cache_options_set_estimated_entry_charge(usize)
    rocksdb_hyper_clock_cache_options_set_num_shard_bits(c_int)
    rocksdb_hyper_clock_cache_options_set_memory_allocator(*mut rocksdb_memory_allocator_t)
}

// It only spares RocksDB the freeing of its blocks.
ignored! { rocksdb_cache_t: rocksdb_cache_disown_data() }
ignored! { Files: rocksdb_sst_file_manager_set_compaction_buffer_size(u64) }
ignored! { rocksdb_write_buffer_manager_t: rocksdb_write_buffer_manager_set_allow_stall(bool) }

// `max_background_jobs` sets the threads. They run at a low priority, and end with their stores.
ignored! {
    rocksdb_env_t:
    rocksdb_env_join_all_threads()
    rocksdb_env_lower_high_priority_thread_pool_cpu_priority()
    rocksdb_env_lower_high_priority_thread_pool_io_priority()
    rocksdb_env_lower_thread_pool_cpu_priority()
    rocksdb_env_lower_thread_pool_io_priority()
}

noted! {
    Threads, rocksdb_env_t, env:
    rocksdb_env_set_low_priority_background_threads, rocksdb_env_get_low_priority_background_threads(count: c_int = 0);
    rocksdb_env_set_high_priority_background_threads, rocksdb_env_get_high_priority_background_threads(count: c_int = 0);
    rocksdb_env_set_bottom_priority_background_threads, rocksdb_env_get_bottom_priority_background_threads(count: c_int = 0);
}

/// A mode of rate limiters.
const READS_ONLY: c_int = 0;

/// Those of a low priority have a second name.
const LOW: usize = Threads::rocksdb_env_get_low_priority_background_threads as usize;

fn limiter(rate: i64) -> *mut rocksdb_ratelimiter_t {
    give(Quota::new(rate.max(0).try_into().unwrap_or(usize::MAX)))
}

fn buffers(size: usize, has_cache: bool, policy: c_int) -> *mut Buffers {
    give(WriteBuffers { quota: Quota::new(size), has_cache, policy: policy.into() })
}

functions! {
    fn rocksdb_create_dir_if_missing(env: &rocksdb_env_t, dir: path), fails {
        if env.is_some() || dir.is_dir() {
            return Ok(());
        }
        std::fs::create_dir(&dir).map_err(|error| Code::Io.with(format!("cannot create {}: {error}", dir.display())))
    }
    fn rocksdb_create_mem_env() -> *mut rocksdb_env_t { give(Some(MemoryEnv::default()).into()) }
    fn rocksdb_env_set_background_threads(env: &mut rocksdb_env_t, count: c_int) { env.note(LOW, count) }
    fn rocksdb_env_get_background_threads(env: &rocksdb_env_t) -> c_int { env.noted(LOW).unwrap_or(0) }

    fn rocksdb_lru_cache_options_set_capacity(options: &mut rocksdb_lru_cache_options_t, size: usize) { *options = size }
    fn rocksdb_cache_create_lru(size: usize) -> *mut rocksdb_cache_t { give(Quota::new(size)) }
    /// No cache exceeds its size.
    fn rocksdb_cache_create_lru_with_strict_capacity_limit(size: usize) -> *mut rocksdb_cache_t { give(Quota::new(size)) }
    fn rocksdb_cache_create_lru_opts(size: &rocksdb_lru_cache_options_t) -> *mut rocksdb_cache_t { give(Quota::new(*size)) }
    fn rocksdb_cache_create_hyper_clock(size: usize, _entry: usize) -> *mut rocksdb_cache_t { give(Quota::new(size)) }
    fn rocksdb_hyper_clock_cache_options_create(size: usize, _entry: usize) -> *mut HyperClock { give(size) }
    fn rocksdb_hyper_clock_cache_options_destroy(_options: Box<HyperClock>) {}
    fn rocksdb_hyper_clock_cache_options_set_capacity(options: &mut HyperClock, size: usize) { *options = size }
    fn rocksdb_cache_create_hyper_clock_opts(size: &HyperClock) -> *mut rocksdb_cache_t { give(Quota::new(*size)) }
    fn rocksdb_cache_destroy(_cache: Box<rocksdb_cache_t>) {}
    fn rocksdb_cache_get_capacity(cache: &rocksdb_cache_t) -> usize { cache.bytes() }
    fn rocksdb_cache_set_capacity(cache: &rocksdb_cache_t, size: usize) { cache.set_bytes(size) }
    fn rocksdb_cache_get_usage(cache: &rocksdb_cache_t) -> usize { cache.cached_bytes() as usize }
    /// Esker pins no blocks in its cache.
    fn rocksdb_cache_get_pinned_usage(_cache: &rocksdb_cache_t) -> usize { 0 }
    // These two values are RocksDB's for a cache that does not count its entries.
    fn rocksdb_cache_get_occupancy_count(_cache: &rocksdb_cache_t) -> usize { usize::MAX }
    fn rocksdb_cache_get_table_address_count(_cache: &rocksdb_cache_t) -> usize { 0 }
    fn rocksdb_jemalloc_nodump_allocator_create() -> *mut rocksdb_memory_allocator_t, fails {
        Err(Status::refused("`jemalloc_nodump_allocator`"))
    }
    fn rocksdb_memory_allocator_destroy(_allocator: Box<rocksdb_memory_allocator_t>) {}

    fn rocksdb_write_buffer_manager_create(size: usize, _stalls: bool) -> *mut Buffers {
        buffers(size, false, 0)
    }
    fn rocksdb_write_buffer_manager_create_with_cache(size: usize, cache: ?&rocksdb_cache_t, _stalls: bool) -> *mut Buffers {
        buffers(size, cache.is_some(), 0)
    }
    fn rocksdb_write_buffer_manager_create_with_policy(size: usize, _stalls: bool, policy: c_int) -> *mut Buffers {
        buffers(size, false, policy)
    }
    fn rocksdb_write_buffer_manager_create_with_cache_and_policy(
        size: usize, cache: ?&rocksdb_cache_t, _stalls: bool, policy: c_int
    ) -> *mut Buffers {
        buffers(size, cache.is_some(), policy)
    }
    fn rocksdb_write_buffer_manager_flush_policy(buffers: &Buffers) -> c_int { buffers.policy.load(Relaxed) }
    fn rocksdb_write_buffer_manager_set_flush_policy(buffers: &Buffers, policy: c_int) { buffers.policy.store(policy, Relaxed) }
    fn rocksdb_write_buffer_manager_destroy(_buffers: Box<Buffers>) {}
    fn rocksdb_write_buffer_manager_enabled(buffers: &Buffers) -> bool { buffers.quota.bytes() > 0 }
    fn rocksdb_write_buffer_manager_cost_to_cache(buffers: &Buffers) -> bool { buffers.has_cache }
    fn rocksdb_write_buffer_manager_buffer_size(buffers: &Buffers) -> usize { buffers.quota.bytes() }
    fn rocksdb_write_buffer_manager_set_buffer_size(buffers: &Buffers, size: usize) { buffers.quota.set_bytes(size) }
    fn rocksdb_write_buffer_manager_memory_usage(buffers: &Buffers) -> usize { buffers.quota.memtable_bytes() as usize }
    fn rocksdb_write_buffer_manager_mutable_memtable_memory_usage(buffers: &Buffers) -> usize {
        buffers.quota.active_memtable_bytes() as usize
    }
    /// The cache shrinks for memtables, and needs no such entries.
    fn rocksdb_write_buffer_manager_dummy_entries_in_cache_usage(_buffers: &Buffers) -> usize { 0 }

    fn rocksdb_sst_file_manager_create(_env: ?&rocksdb_env_t) -> *mut Files {
        give(FileManager { quota: Quota::new(0), delete_rate: 0, trash_ratio: 0.25 })
    }
    fn rocksdb_sst_file_manager_destroy(_files: Box<Files>) {}
    fn rocksdb_sst_file_manager_set_max_allowed_space_usage(files: &Files, size: u64) {
        files.quota.set_bytes(size.try_into().unwrap_or(usize::MAX))
    }
    fn rocksdb_sst_file_manager_is_max_allowed_space_reached(files: &Files) -> bool { files.quota.is_exceeded_by_tables() }
    /// Compactions take nothing of the limit.
    fn rocksdb_sst_file_manager_is_max_allowed_space_reached_including_compactions(files: &Files) -> bool {
        files.quota.is_exceeded_by_tables()
    }
    fn rocksdb_sst_file_manager_get_total_size(files: &Files) -> u64 { files.quota.table_bytes() }
    /// Files are removed at once.
    fn rocksdb_sst_file_manager_get_total_trash_size(_files: &Files) -> u64 { 0 }
    fn rocksdb_sst_file_manager_set_delete_rate_bytes_per_second(files: &mut Files, rate: i64) { files.delete_rate = rate }
    fn rocksdb_sst_file_manager_get_delete_rate_bytes_per_second(files: &Files) -> i64 { files.delete_rate }
    fn rocksdb_sst_file_manager_set_max_trash_db_ratio(files: &mut Files, ratio: f64) { files.trash_ratio = ratio }
    fn rocksdb_sst_file_manager_get_max_trash_db_ratio(files: &Files) -> f64 { files.trash_ratio }

    fn rocksdb_filterpolicy_create_bloom(bits: f64) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_create_bloom_full(bits: f64) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_create_ribbon(bits: f64) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_create_ribbon_hybrid(bits: f64, _level: c_int) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_destroy(_policy: Box<rocksdb_filterpolicy_t>) {}

    fn rocksdb_ratelimiter_create(rate: i64, _period: i64, _fairness: i32) -> *mut rocksdb_ratelimiter_t { limiter(rate) }
    fn rocksdb_ratelimiter_create_auto_tuned(rate: i64, _period: i64, _fairness: i32) -> *mut rocksdb_ratelimiter_t {
        limiter(rate)
    }
    /// Esker limits no reads, so the mode for reads alone gives no limit.
    fn rocksdb_ratelimiter_create_with_mode(
        rate: i64, _period: i64, _fairness: i32, mode: c_int, _is_tuned: bool
    ) -> *mut rocksdb_ratelimiter_t {
        limiter(if mode == READS_ONLY { 0 } else { rate })
    }
    fn rocksdb_ratelimiter_destroy(_limiter: Box<rocksdb_ratelimiter_t>) {}

    fn rocksdb_sst_partitioner_fixed_prefix_factory_create(_len: usize) -> *mut rocksdb_sst_partitioner_factory_t { give(()) }
    fn rocksdb_sst_partitioner_factory_destroy(_factory: Box<rocksdb_sst_partitioner_factory_t>) {}

    // Optimistic commits take no such locks.
    fn rocksdb_optimistictransactiondb_lock_buckets_create(_count: usize, _aligns: u8) -> *mut LockBuckets { give(()) }
    fn rocksdb_optimistictransactiondb_lock_buckets_destroy(_buckets: Box<LockBuckets>) {}
    fn rocksdb_optimistictransactiondb_lock_buckets_approximate_memory_usage(_buckets: &LockBuckets) -> usize { 0 }

    fn rocksdb_dbpath_create(dir: path, _size: u64) -> *mut rocksdb_dbpath_t { give(dir) }
    fn rocksdb_dbpath_destroy(_dir: Box<rocksdb_dbpath_t>) {}

    fn rocksdb_logger_create_stderr_logger(least: c_int, prefix: text) -> *mut rocksdb_logger_t {
        let prefix = prefix.into_owned();
        let logger: Logger = Arc::new(move |level, line| {
            if i64::from(level) >= least.into() {
                let _ = writeln!(std::io::stderr(), "{prefix}{line}");
            }
        });
        give(Some(logger))
    }
    fn rocksdb_logger_destroy(_logger: Box<rocksdb_logger_t>) {}
}
