//! The objects that options refer to: caches, environments, filter policies, loggers and the like.

use crate::boundary::give;
use crate::handles::*;
use esker_rocksdb::{Logger, MemoryEnv, Quota};
use std::ffi::c_int;
use std::io::Write;
use std::sync::Arc;

create_and_destroy! {
    rocksdb_lru_cache_options_t: rocksdb_lru_cache_options_create, rocksdb_lru_cache_options_destroy;
    rocksdb_env_t: rocksdb_create_default_env, rocksdb_env_destroy;
}

ignored! { rocksdb_lru_cache_options_t: rocksdb_lru_cache_options_set_num_shard_bits(c_int) }
ignored! { rocksdb_write_buffer_manager_t: rocksdb_write_buffer_manager_set_allow_stall(bool) }

// Each store has its own threads. They run at a low priority, and end when it is closed.
ignored! {
    rocksdb_env_t:
    rocksdb_env_join_all_threads()
    rocksdb_env_lower_high_priority_thread_pool_cpu_priority()
    rocksdb_env_lower_high_priority_thread_pool_io_priority()
    rocksdb_env_lower_thread_pool_cpu_priority()
    rocksdb_env_lower_thread_pool_io_priority()
    rocksdb_env_set_background_threads(c_int)
    rocksdb_env_set_bottom_priority_background_threads(c_int)
    rocksdb_env_set_high_priority_background_threads(c_int)
    rocksdb_env_set_low_priority_background_threads(c_int)
}

functions! {
    fn rocksdb_create_mem_env() -> *mut rocksdb_env_t { give(Some(MemoryEnv::default())) }

    fn rocksdb_lru_cache_options_set_capacity(options: &mut rocksdb_lru_cache_options_t, size: usize) { *options = size }
    fn rocksdb_cache_create_lru(size: usize) -> *mut rocksdb_cache_t { give(Quota::new(size)) }
    fn rocksdb_cache_create_lru_opts(size: &rocksdb_lru_cache_options_t) -> *mut rocksdb_cache_t { give(Quota::new(*size)) }
    fn rocksdb_cache_create_hyper_clock(size: usize, _entry: usize) -> *mut rocksdb_cache_t { give(Quota::new(size)) }
    fn rocksdb_cache_destroy(_cache: Box<rocksdb_cache_t>) {}
    fn rocksdb_cache_get_capacity(cache: &rocksdb_cache_t) -> usize { cache.bytes() }
    fn rocksdb_cache_set_capacity(cache: &rocksdb_cache_t, size: usize) { cache.set_bytes(size) }
    fn rocksdb_cache_get_usage(cache: &rocksdb_cache_t) -> usize { cache.cached_bytes() as usize }
    /// Esker pins no blocks in its cache.
    fn rocksdb_cache_get_pinned_usage(_cache: &rocksdb_cache_t) -> usize { 0 }

    fn rocksdb_write_buffer_manager_create(size: usize, _stalls: bool) -> *mut rocksdb_write_buffer_manager_t {
        give(Quota::new(size))
    }
    fn rocksdb_write_buffer_manager_create_with_cache(
        size: usize, _cache: ?&rocksdb_cache_t, _stalls: bool
    ) -> *mut rocksdb_write_buffer_manager_t {
        give(Quota::new(size))
    }
    fn rocksdb_write_buffer_manager_destroy(_quota: Box<rocksdb_write_buffer_manager_t>) {}
    fn rocksdb_write_buffer_manager_enabled(quota: &rocksdb_write_buffer_manager_t) -> bool { quota.bytes() > 0 }
    fn rocksdb_write_buffer_manager_buffer_size(quota: &rocksdb_write_buffer_manager_t) -> usize { quota.bytes() }
    fn rocksdb_write_buffer_manager_set_buffer_size(quota: &rocksdb_write_buffer_manager_t, size: usize) {
        quota.set_bytes(size)
    }
    fn rocksdb_write_buffer_manager_memory_usage(quota: &rocksdb_write_buffer_manager_t) -> usize {
        quota.memtable_bytes() as usize
    }

    fn rocksdb_filterpolicy_create_bloom(bits: f64) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_create_bloom_full(bits: f64) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_create_ribbon(bits: f64) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_create_ribbon_hybrid(bits: f64, _level: c_int) -> *mut rocksdb_filterpolicy_t { give(bits) }
    fn rocksdb_filterpolicy_destroy(_policy: Box<rocksdb_filterpolicy_t>) {}

    fn rocksdb_ratelimiter_create(rate: i64, _period: i64, _fairness: i32) -> *mut rocksdb_ratelimiter_t { give(rate) }
    fn rocksdb_ratelimiter_create_auto_tuned(rate: i64, _period: i64, _fairness: i32) -> *mut rocksdb_ratelimiter_t {
        give(rate)
    }
    fn rocksdb_ratelimiter_destroy(_limiter: Box<rocksdb_ratelimiter_t>) {}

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
