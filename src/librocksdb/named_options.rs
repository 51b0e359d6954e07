//! The functions that set an option to a number or a flag, and those that read it.

use crate::handles::*;
use crate::noted::Word;
use esker_rocksdb::Options;
use std::ffi::{c_char, c_int, c_uint};

/// A row has a setter, and perhaps a getter with RocksDB's default. The option has the name that follows
/// `_set_`, unless `as` gives another.
macro_rules! by_name {
    ($test:ident, $handle:ty: $($set:ident($kind:ty) $(as $name:ident)? $(, $get:ident -> $result:ty = $default:expr)?;)*) => {
        $(by_name! { @ $handle, &[stringify!($set), $(stringify!($name))?], $set($kind) $($get $result, $default)? })*

        #[test]
        fn $test() {
            $(assert!(esker_rocksdb::Treatment::of(name(&[stringify!($set), $(stringify!($name))?])).is_some(), stringify!($set));)*
        }
    };
    (@ $handle:ty, $names:expr, $set:ident($kind:ty) $($get:ident $result:ty, $default:expr)?) => {
        functions! {
            fn $set(options: &mut $handle, value: $kind) { options.set(name($names), value) }
            $(fn $get(options: &$handle) -> $result { Value::of(options, name($names)).unwrap_or($default) })?
        }
    };
}

fn name(names: &[&'static str]) -> &'static str {
    names.last().and_then(|last| last.rsplit("_set_").next()).unwrap_or_default()
}

/// What a getter returns.
trait Value: Sized {
    fn of(options: &Options, name: &str) -> Option<Self>;
}

macro_rules! whole_values {
    ($($kind:ty)*) => {$(
        impl Value for $kind {
            fn of(options: &Options, name: &str) -> Option<$kind> {
                options.integer(name).map(|number| Word::of_word(number as u64))
            }
        }
    )*};
}

whole_values!(u8 i32 u32 i64 u64 usize);

impl Value for f64 {
    fn of(options: &Options, name: &str) -> Option<f64> {
        options.text(name)?.parse().ok()
    }
}

by_name! {
    the_manual_lists_the_options_of_stores, rocksdb_options_t:
    rocksdb_options_compaction_readahead_size(usize) as compaction_readahead_size, rocksdb_options_get_compaction_readahead_size -> usize = 2 << 20;
    rocksdb_options_set_WAL_size_limit_MB(u64), rocksdb_options_get_WAL_size_limit_MB -> u64 = 0;
    rocksdb_options_set_WAL_ttl_seconds(u64), rocksdb_options_get_WAL_ttl_seconds -> u64 = 0;
    rocksdb_options_set_access_hint_on_compaction_start(c_int), rocksdb_options_get_access_hint_on_compaction_start -> c_int = 1;
    rocksdb_options_set_advise_random_on_open(u8), rocksdb_options_get_advise_random_on_open -> u8 = 1;
    rocksdb_options_set_allow_2pc(u8), rocksdb_options_get_allow_2pc -> u8 = 0;
    rocksdb_options_set_allow_concurrent_memtable_write(u8), rocksdb_options_get_allow_concurrent_memtable_write -> u8 = 1;
    rocksdb_options_set_allow_data_in_errors(u8), rocksdb_options_get_allow_data_in_errors -> u8 = 0;
    rocksdb_options_set_allow_fallocate(u8), rocksdb_options_get_allow_fallocate -> u8 = 1;
    rocksdb_options_set_allow_ingest_behind(u8), rocksdb_options_get_allow_ingest_behind -> u8 = 0;
    rocksdb_options_set_allow_mmap_reads(u8), rocksdb_options_get_allow_mmap_reads -> u8 = 0;
    rocksdb_options_set_allow_mmap_writes(u8), rocksdb_options_get_allow_mmap_writes -> u8 = 0;
    rocksdb_options_set_arena_block_size(usize), rocksdb_options_get_arena_block_size -> usize = 0;
    rocksdb_options_set_async_wal_precreate(u8), rocksdb_options_get_async_wal_precreate -> u8 = 0;
    rocksdb_options_set_atomic_flush(u8), rocksdb_options_get_atomic_flush -> u8 = 0;
    rocksdb_options_set_avoid_flush_during_recovery(u8), rocksdb_options_get_avoid_flush_during_recovery -> u8 = 0;
    rocksdb_options_set_avoid_flush_during_shutdown(u8), rocksdb_options_get_avoid_flush_during_shutdown -> u8 = 0;
    rocksdb_options_set_avoid_unnecessary_blocking_io(u8), rocksdb_options_get_avoid_unnecessary_blocking_io -> u8 = 0;
    rocksdb_options_set_background_close_inactive_wals(u8), rocksdb_options_get_background_close_inactive_wals -> u8 = 0;
    rocksdb_options_set_best_efforts_recovery(u8), rocksdb_options_get_best_efforts_recovery -> u8 = 0;
    rocksdb_options_set_bgerror_resume_retry_interval(u64), rocksdb_options_get_bgerror_resume_retry_interval -> u64 = 1_000_000;
    rocksdb_options_set_blob_compaction_readahead_size(u64), rocksdb_options_get_blob_compaction_readahead_size -> u64 = 0;
    rocksdb_options_set_blob_compression_type(c_int), rocksdb_options_get_blob_compression_type -> c_int = 0;
    rocksdb_options_set_blob_direct_write_partitions(u32), rocksdb_options_get_blob_direct_write_partitions -> u32 = 1;
    rocksdb_options_set_blob_file_size(u64), rocksdb_options_get_blob_file_size -> u64 = 256 << 20;
    rocksdb_options_set_blob_file_starting_level(c_int), rocksdb_options_get_blob_file_starting_level -> c_int = 0;
    rocksdb_options_set_blob_file_writable_file_max_buffer_size(u64), rocksdb_options_get_blob_file_writable_file_max_buffer_size -> u64 = 0;
    rocksdb_options_set_blob_gc_age_cutoff(f64) as blob_garbage_collection_age_cutoff, rocksdb_options_get_blob_gc_age_cutoff -> f64 = 0.25;
    rocksdb_options_set_blob_gc_force_threshold(f64) as blob_garbage_collection_force_threshold, rocksdb_options_get_blob_gc_force_threshold -> f64 = 1.0;
    rocksdb_options_set_block_protection_bytes_per_key(u8);
    rocksdb_options_set_bloom_locality(u32), rocksdb_options_get_bloom_locality -> u32 = 0;
    rocksdb_options_set_bottommost_compression(c_int), rocksdb_options_get_bottommost_compression -> c_int = 255;
    rocksdb_options_set_bottommost_file_compaction_delay(u32), rocksdb_options_get_bottommost_file_compaction_delay -> u32 = 0;
    rocksdb_options_set_bytes_per_sync(u64), rocksdb_options_get_bytes_per_sync -> u64 = 0;
    rocksdb_options_set_cf_allow_ingest_behind(u8), rocksdb_options_get_cf_allow_ingest_behind -> u8 = 0;
    rocksdb_options_set_compaction_pri(c_int), rocksdb_options_get_compaction_pri -> c_int = 3;
    rocksdb_options_set_compaction_style(c_int), rocksdb_options_get_compaction_style -> c_int = 0;
    rocksdb_options_set_compaction_verify_record_count(u8), rocksdb_options_get_compaction_verify_record_count -> u8 = 1;
    rocksdb_options_set_compression(c_int), rocksdb_options_get_compression -> c_int = 4;
    rocksdb_options_set_create_if_missing(u8), rocksdb_options_get_create_if_missing -> u8 = 0;
    rocksdb_options_set_create_missing_column_families(u8), rocksdb_options_get_create_missing_column_families -> u8 = 0;
    rocksdb_options_set_db_write_buffer_size(usize), rocksdb_options_get_db_write_buffer_size -> usize = 0;
    rocksdb_options_set_default_temperature(c_int), rocksdb_options_get_default_temperature -> c_int = 0;
    rocksdb_options_set_default_write_temperature(c_int), rocksdb_options_get_default_write_temperature -> c_int = 0;
    rocksdb_options_set_delayed_write_rate(u64), rocksdb_options_get_delayed_write_rate -> u64 = 0;
    rocksdb_options_set_delete_obsolete_files_period_micros(u64), rocksdb_options_get_delete_obsolete_files_period_micros -> u64 = 21_600_000_000;
    rocksdb_options_set_disable_auto_compactions(c_int), rocksdb_options_get_disable_auto_compactions -> u8 = 0;
    rocksdb_options_set_disallow_memtable_writes(u8), rocksdb_options_get_disallow_memtable_writes -> u8 = 0;
    rocksdb_options_set_dump_malloc_stats(u8), rocksdb_options_get_dump_malloc_stats -> u8 = 0;
    rocksdb_options_set_enable_blob_direct_write(u8), rocksdb_options_get_enable_blob_direct_write -> u8 = 0;
    rocksdb_options_set_enable_blob_files(u8), rocksdb_options_get_enable_blob_files -> u8 = 0;
    rocksdb_options_set_enable_blob_gc(u8) as enable_blob_garbage_collection, rocksdb_options_get_enable_blob_gc -> u8 = 0;
    rocksdb_options_set_enable_pipelined_write(u8), rocksdb_options_get_enable_pipelined_write -> u8 = 0;
    rocksdb_options_set_enable_thread_tracking(u8), rocksdb_options_get_enable_thread_tracking -> u8 = 0;
    rocksdb_options_set_enable_write_thread_adaptive_yield(u8), rocksdb_options_get_enable_write_thread_adaptive_yield -> u8 = 1;
    rocksdb_options_set_enforce_single_del_contracts(u8), rocksdb_options_get_enforce_single_del_contracts -> u8 = 1;
    rocksdb_options_set_enforce_write_buffer_manager_during_recovery(u8), rocksdb_options_get_enforce_write_buffer_manager_during_recovery -> u8 = 1;
    rocksdb_options_set_error_if_exists(u8), rocksdb_options_get_error_if_exists -> u8 = 0;
    rocksdb_options_set_experimental_mempurge_threshold(f64), rocksdb_options_get_experimental_mempurge_threshold -> f64 = 0.0;
    rocksdb_options_set_fast_sst_open(u8), rocksdb_options_get_fast_sst_open -> u8 = 0;
    rocksdb_options_set_flush_verify_memtable_count(u8), rocksdb_options_get_flush_verify_memtable_count -> u8 = 1;
    rocksdb_options_set_follower_catchup_retry_count(u64), rocksdb_options_get_follower_catchup_retry_count -> u64 = 10;
    rocksdb_options_set_follower_catchup_retry_wait_ms(u64), rocksdb_options_get_follower_catchup_retry_wait_ms -> u64 = 100;
    rocksdb_options_set_follower_refresh_catchup_period_ms(u64), rocksdb_options_get_follower_refresh_catchup_period_ms -> u64 = 10_000;
    rocksdb_options_set_force_consistency_checks(u8), rocksdb_options_get_force_consistency_checks -> u8 = 1;
    rocksdb_options_set_hard_pending_compaction_bytes_limit(usize), rocksdb_options_get_hard_pending_compaction_bytes_limit -> usize = 256 << 30;
    rocksdb_options_set_info_log_level(c_int), rocksdb_options_get_info_log_level -> c_int = 1;
    rocksdb_options_set_inplace_update_num_locks(usize), rocksdb_options_get_inplace_update_num_locks -> usize = 10_000;
    rocksdb_options_set_inplace_update_support(u8), rocksdb_options_get_inplace_update_support -> u8 = 0;
    rocksdb_options_set_is_fd_close_on_exec(u8), rocksdb_options_get_is_fd_close_on_exec -> u8 = 1;
    rocksdb_options_set_keep_log_file_num(usize), rocksdb_options_get_keep_log_file_num -> usize = 1000;
    rocksdb_options_set_last_level_temperature(c_int), rocksdb_options_get_last_level_temperature -> c_int = 0;
    rocksdb_options_set_level0_file_num_compaction_trigger(c_int), rocksdb_options_get_level0_file_num_compaction_trigger -> c_int = 4;
    rocksdb_options_set_level0_slowdown_writes_trigger(c_int), rocksdb_options_get_level0_slowdown_writes_trigger -> c_int = 20;
    rocksdb_options_set_level0_stop_writes_trigger(c_int), rocksdb_options_get_level0_stop_writes_trigger -> c_int = 36;
    rocksdb_options_set_level_compaction_dynamic_level_bytes(u8), rocksdb_options_get_level_compaction_dynamic_level_bytes -> u8 = 1;
    rocksdb_options_set_log_file_time_to_roll(usize), rocksdb_options_get_log_file_time_to_roll -> usize = 0;
    rocksdb_options_set_log_readahead_size(usize), rocksdb_options_get_log_readahead_size -> usize = 0;
    rocksdb_options_set_lowest_used_cache_tier(c_int), rocksdb_options_get_lowest_used_cache_tier -> c_int = 2;
    rocksdb_options_set_manifest_preallocation_size(usize), rocksdb_options_get_manifest_preallocation_size -> usize = 4 << 20;
    rocksdb_options_set_manual_wal_flush(u8), rocksdb_options_get_manual_wal_flush -> u8 = 0;
    rocksdb_options_set_max_background_compactions(c_int), rocksdb_options_get_max_background_compactions -> c_int = -1;
    rocksdb_options_set_max_background_flushes(c_int), rocksdb_options_get_max_background_flushes -> c_int = -1;
    rocksdb_options_set_max_background_jobs(c_int), rocksdb_options_get_max_background_jobs -> c_int = 2;
    rocksdb_options_set_max_bgerror_resume_count(c_int), rocksdb_options_get_max_bgerror_resume_count -> c_int = c_int::MAX;
    rocksdb_options_set_max_bytes_for_level_base(u64), rocksdb_options_get_max_bytes_for_level_base -> u64 = 256 << 20;
    rocksdb_options_set_max_bytes_for_level_multiplier(f64), rocksdb_options_get_max_bytes_for_level_multiplier -> f64 = 10.0;
    rocksdb_options_set_max_compaction_bytes(u64), rocksdb_options_get_max_compaction_bytes -> u64 = 0;
    rocksdb_options_set_max_compaction_trigger_wakeup_seconds(u64), rocksdb_options_get_max_compaction_trigger_wakeup_seconds -> u64 = 43_200;
    rocksdb_options_set_max_file_opening_threads(c_int), rocksdb_options_get_max_file_opening_threads -> c_int = 16;
    rocksdb_options_set_max_log_file_size(usize), rocksdb_options_get_max_log_file_size -> usize = 0;
    rocksdb_options_set_max_manifest_file_size(usize), rocksdb_options_get_max_manifest_file_size -> usize = 1 << 30;
    rocksdb_options_set_max_manifest_space_amp_pct(c_int), rocksdb_options_get_max_manifest_space_amp_pct -> c_int = 500;
    rocksdb_options_set_max_open_files(c_int), rocksdb_options_get_max_open_files -> c_int = -1;
    rocksdb_options_set_max_sequential_skip_in_iterations(u64), rocksdb_options_get_max_sequential_skip_in_iterations -> u64 = 8;
    rocksdb_options_set_max_subcompactions(u32), rocksdb_options_get_max_subcompactions -> u32 = 1;
    rocksdb_options_set_max_successive_merges(usize), rocksdb_options_get_max_successive_merges -> usize = 0;
    rocksdb_options_set_max_total_wal_size(u64), rocksdb_options_get_max_total_wal_size -> u64 = 0;
    rocksdb_options_set_max_write_batch_group_size_bytes(u64), rocksdb_options_get_max_write_batch_group_size_bytes -> u64 = 1 << 20;
    rocksdb_options_set_max_write_buffer_number(c_int), rocksdb_options_get_max_write_buffer_number -> c_int = 2;
    rocksdb_options_set_max_write_buffer_number_to_maintain(c_int), rocksdb_options_get_max_write_buffer_number_to_maintain -> c_int = 0;
    rocksdb_options_set_max_write_buffer_size_to_maintain(i64), rocksdb_options_get_max_write_buffer_size_to_maintain -> i64 = 0;
    rocksdb_options_set_memtable_avg_op_scan_flush_trigger(u32), rocksdb_options_get_memtable_avg_op_scan_flush_trigger -> u32 = 0;
    rocksdb_options_set_memtable_batch_lookup_optimization(u8), rocksdb_options_get_memtable_batch_lookup_optimization -> u8 = 0;
    rocksdb_options_set_memtable_huge_page_size(usize), rocksdb_options_get_memtable_huge_page_size -> usize = 0;
    rocksdb_options_set_memtable_max_range_deletions(u32), rocksdb_options_get_memtable_max_range_deletions -> u32 = 0;
    rocksdb_options_set_memtable_op_scan_flush_trigger(u32), rocksdb_options_get_memtable_op_scan_flush_trigger -> u32 = 0;
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(f64), rocksdb_options_get_memtable_prefix_bloom_size_ratio -> f64 = 0.0;
    rocksdb_options_set_memtable_protection_bytes_per_key(u32), rocksdb_options_get_memtable_protection_bytes_per_key -> u32 = 0;
    rocksdb_options_set_memtable_verify_per_key_checksum_on_seek(u8), rocksdb_options_get_memtable_verify_per_key_checksum_on_seek -> u8 = 0;
    rocksdb_options_set_memtable_whole_key_filtering(u8), rocksdb_options_get_memtable_whole_key_filtering -> u8 = 0;
    rocksdb_options_set_metadata_write_temperature(c_int), rocksdb_options_get_metadata_write_temperature -> c_int = 0;
    rocksdb_options_set_min_blob_size(u64), rocksdb_options_get_min_blob_size -> u64 = 0;
    rocksdb_options_set_min_tombstones_for_range_conversion(u32), rocksdb_options_get_min_tombstones_for_range_conversion -> u32 = 0;
    rocksdb_options_set_min_write_buffer_number_to_merge(c_int), rocksdb_options_get_min_write_buffer_number_to_merge -> c_int = 1;
    rocksdb_options_set_num_levels(c_int), rocksdb_options_get_num_levels -> c_int = 7;
    rocksdb_options_set_open_files_async(u8), rocksdb_options_get_open_files_async -> u8 = 0;
    rocksdb_options_set_optimize_filters_for_hits(c_int), rocksdb_options_get_optimize_filters_for_hits -> u8 = 0;
    rocksdb_options_set_optimize_manifest_for_recovery(u8), rocksdb_options_get_optimize_manifest_for_recovery -> u8 = 0;
    rocksdb_options_set_paranoid_checks(u8), rocksdb_options_get_paranoid_checks -> u8 = 1;
    rocksdb_options_set_paranoid_file_checks(u8), rocksdb_options_get_paranoid_file_checks -> u8 = 0;
    rocksdb_options_set_paranoid_memory_checks(u8), rocksdb_options_get_paranoid_memory_checks -> u8 = 0;
    rocksdb_options_set_periodic_compaction_phase_recovery_percent(c_int), rocksdb_options_get_periodic_compaction_phase_recovery_percent -> c_int = 0;
    rocksdb_options_set_periodic_compaction_seconds(u64), rocksdb_options_get_periodic_compaction_seconds -> u64 = u64::MAX - 1;
    rocksdb_options_set_persist_stats_to_disk(u8), rocksdb_options_get_persist_stats_to_disk -> u8 = 0;
    rocksdb_options_set_persist_user_defined_timestamps(u8), rocksdb_options_get_persist_user_defined_timestamps -> u8 = 1;
    rocksdb_options_set_preclude_last_level_data_seconds(u64), rocksdb_options_get_preclude_last_level_data_seconds -> u64 = 0;
    rocksdb_options_set_prefix_seek_opt_in_only(u8), rocksdb_options_get_prefix_seek_opt_in_only -> u8 = 0;
    rocksdb_options_set_prepopulate_blob_cache(c_int), rocksdb_options_get_prepopulate_blob_cache -> c_int = 0;
    rocksdb_options_set_preserve_internal_time_seconds(u64), rocksdb_options_get_preserve_internal_time_seconds -> u64 = 0;
    rocksdb_options_set_read_io_executor_threads(c_int), rocksdb_options_get_read_io_executor_threads -> c_int = 1;
    rocksdb_options_set_read_triggered_compaction_threshold(f64), rocksdb_options_get_read_triggered_compaction_threshold -> f64 = 0.0;
    rocksdb_options_set_recycle_log_file_num(usize), rocksdb_options_get_recycle_log_file_num -> usize = 0;
    rocksdb_options_set_remote_compaction_manifest_floor(u8), rocksdb_options_get_remote_compaction_manifest_floor -> u8 = 1;
    rocksdb_options_set_report_bg_io_stats(c_int), rocksdb_options_get_report_bg_io_stats -> u8 = 0;
    rocksdb_options_set_reuse_manifest_on_open(u8), rocksdb_options_get_reuse_manifest_on_open -> u8 = 0;
    rocksdb_options_set_sample_for_compression(u64), rocksdb_options_get_sample_for_compression -> u64 = 0;
    rocksdb_options_set_skip_checking_sst_file_sizes_on_db_open(u8), rocksdb_options_get_skip_checking_sst_file_sizes_on_db_open -> u8 = 0;
    rocksdb_options_set_skip_stats_update_on_db_open(u8), rocksdb_options_get_skip_stats_update_on_db_open -> u8 = 0;
    rocksdb_options_set_soft_pending_compaction_bytes_limit(usize), rocksdb_options_get_soft_pending_compaction_bytes_limit -> usize = 64 << 30;
    rocksdb_options_set_statistics_level(c_int);
    rocksdb_options_set_stats_dump_period_sec(c_uint), rocksdb_options_get_stats_dump_period_sec -> c_uint = 600;
    rocksdb_options_set_stats_history_buffer_size(usize), rocksdb_options_get_stats_history_buffer_size -> usize = 1 << 20;
    rocksdb_options_set_stats_persist_period_sec(c_uint), rocksdb_options_get_stats_persist_period_sec -> c_uint = 600;
    rocksdb_options_set_strict_bytes_per_sync(u8), rocksdb_options_get_strict_bytes_per_sync -> u8 = 0;
    rocksdb_options_set_strict_max_successive_merges(u8), rocksdb_options_get_strict_max_successive_merges -> u8 = 0;
    rocksdb_options_set_table_cache_numshardbits(c_int), rocksdb_options_get_table_cache_numshardbits -> c_int = 6;
    rocksdb_options_set_target_file_size_base(u64), rocksdb_options_get_target_file_size_base -> u64 = 64 << 20;
    rocksdb_options_set_target_file_size_is_upper_bound(u8), rocksdb_options_get_target_file_size_is_upper_bound -> u8 = 0;
    rocksdb_options_set_target_file_size_multiplier(c_int), rocksdb_options_get_target_file_size_multiplier -> c_int = 1;
    rocksdb_options_set_track_and_verify_wals(u8), rocksdb_options_get_track_and_verify_wals -> u8 = 0;
    rocksdb_options_set_track_and_verify_wals_in_manifest(u8), rocksdb_options_get_track_and_verify_wals_in_manifest -> u8 = 0;
    rocksdb_options_set_ttl(u64), rocksdb_options_get_ttl -> u64 = u64::MAX - 1;
    rocksdb_options_set_two_write_queues(u8), rocksdb_options_get_two_write_queues -> u8 = 0;
    rocksdb_options_set_uncache_aggressiveness(u32), rocksdb_options_get_uncache_aggressiveness -> u32 = 0;
    rocksdb_options_set_unordered_write(u8), rocksdb_options_get_unordered_write -> u8 = 0;
    rocksdb_options_set_use_adaptive_mutex(u8), rocksdb_options_get_use_adaptive_mutex -> u8 = 0;
    rocksdb_options_set_use_direct_io_for_compaction_reads(u8), rocksdb_options_get_use_direct_io_for_compaction_reads -> u8 = 0;
    rocksdb_options_set_use_direct_io_for_flush_and_compaction(u8), rocksdb_options_get_use_direct_io_for_flush_and_compaction -> u8 = 0;
    rocksdb_options_set_use_direct_reads(u8), rocksdb_options_get_use_direct_reads -> u8 = 0;
    rocksdb_options_set_use_fsync(c_int);
    rocksdb_options_set_use_session_tmp_dir_for_remote_compaction(u8), rocksdb_options_get_use_session_tmp_dir_for_remote_compaction -> u8 = 0;
    rocksdb_options_set_verify_manifest_content_on_close(u8), rocksdb_options_get_verify_manifest_content_on_close -> u8 = 0;
    rocksdb_options_set_verify_output_flags(c_int), rocksdb_options_get_verify_output_flags -> c_int = 0;
    rocksdb_options_set_verify_sst_unique_id_in_manifest(u8), rocksdb_options_get_verify_sst_unique_id_in_manifest -> u8 = 1;
    rocksdb_options_set_wal_bytes_per_sync(u64), rocksdb_options_get_wal_bytes_per_sync -> u64 = 0;
    rocksdb_options_set_wal_compression(c_int), rocksdb_options_get_wal_compression -> c_int = 0;
    rocksdb_options_set_wal_recovery_mode(c_int), rocksdb_options_get_wal_recovery_mode -> c_int = 2;
    rocksdb_options_set_wal_write_temperature(c_int), rocksdb_options_get_wal_write_temperature -> c_int = 0;
    rocksdb_options_set_writable_file_max_buffer_size(u64), rocksdb_options_get_writable_file_max_buffer_size -> u64 = 1 << 20;
    rocksdb_options_set_write_buffer_size(usize), rocksdb_options_get_write_buffer_size -> usize = 64 << 20;
    rocksdb_options_set_write_dbid_to_manifest(u8), rocksdb_options_get_write_dbid_to_manifest -> u8 = 1;
    rocksdb_options_set_write_identity_file(u8), rocksdb_options_get_write_identity_file -> u8 = 1;
    rocksdb_options_set_write_thread_max_yield_usec(u64), rocksdb_options_get_write_thread_max_yield_usec -> u64 = 100;
    rocksdb_options_set_write_thread_slow_yield_usec(u64), rocksdb_options_get_write_thread_slow_yield_usec -> u64 = 3;
}

by_name! {
    the_manual_lists_the_options_of_tables, rocksdb_block_based_table_options_t:
    rocksdb_block_based_options_set_block_align(u8), rocksdb_block_based_options_get_block_align -> u8 = 0;
    rocksdb_block_based_options_set_block_restart_interval(c_int), rocksdb_block_based_options_get_block_restart_interval -> c_int = 16;
    rocksdb_block_based_options_set_block_size(usize), rocksdb_block_based_options_get_block_size -> u64 = 4 << 10;
    rocksdb_block_based_options_set_block_size_deviation(c_int), rocksdb_block_based_options_get_block_size_deviation -> c_int = 10;
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(u8), rocksdb_block_based_options_get_cache_index_and_filter_blocks -> u8 = 0;
    rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority(u8), rocksdb_block_based_options_get_cache_index_and_filter_blocks_with_high_priority -> u8 = 1;
    rocksdb_block_based_options_set_checksum(c_char), rocksdb_block_based_options_get_checksum -> c_int = 4;
    rocksdb_block_based_options_set_data_block_hash_ratio(f64) as data_block_hash_table_util_ratio;
    rocksdb_block_based_options_set_data_block_hash_table_util_ratio(f64), rocksdb_block_based_options_get_data_block_hash_table_util_ratio -> f64 = 0.75;
    rocksdb_block_based_options_set_data_block_index_type(c_int), rocksdb_block_based_options_get_data_block_index_type -> c_int = 0;
    rocksdb_block_based_options_set_decouple_partitioned_filters(u8), rocksdb_block_based_options_get_decouple_partitioned_filters -> u8 = 1;
    rocksdb_block_based_options_set_detect_filter_construct_corruption(u8), rocksdb_block_based_options_get_detect_filter_construct_corruption -> u8 = 0;
    rocksdb_block_based_options_set_enable_index_compression(u8), rocksdb_block_based_options_get_enable_index_compression -> u8 = 1;
    rocksdb_block_based_options_set_fail_if_no_udi_on_open(u8), rocksdb_block_based_options_get_fail_if_no_udi_on_open -> u8 = 0;
    rocksdb_block_based_options_set_format_version(c_int), rocksdb_block_based_options_get_format_version -> u32 = 7;
    rocksdb_block_based_options_set_index_block_restart_interval(c_int), rocksdb_block_based_options_get_index_block_restart_interval -> c_int = 1;
    rocksdb_block_based_options_set_index_block_search_type(c_int), rocksdb_block_based_options_get_index_block_search_type -> c_int = 0;
    rocksdb_block_based_options_set_index_shortening(c_int), rocksdb_block_based_options_get_index_shortening -> c_int = 1;
    rocksdb_block_based_options_set_index_type(c_int), rocksdb_block_based_options_get_index_type -> c_int = 0;
    rocksdb_block_based_options_set_initial_auto_readahead_size(usize), rocksdb_block_based_options_get_initial_auto_readahead_size -> usize = 8 << 10;
    rocksdb_block_based_options_set_max_auto_readahead_size(usize), rocksdb_block_based_options_get_max_auto_readahead_size -> usize = 256 << 10;
    rocksdb_block_based_options_set_metadata_block_size(u64), rocksdb_block_based_options_get_metadata_block_size -> u64 = 4 << 10;
    rocksdb_block_based_options_set_no_block_cache(u8), rocksdb_block_based_options_get_no_block_cache -> u8 = 0;
    rocksdb_block_based_options_set_num_file_reads_for_auto_readahead(u64), rocksdb_block_based_options_get_num_file_reads_for_auto_readahead -> u64 = 2;
    rocksdb_block_based_options_set_optimize_filters_for_memory(u8), rocksdb_block_based_options_get_optimize_filters_for_memory -> u8 = 1;
    rocksdb_block_based_options_set_optimize_key_common_prefix(c_int), rocksdb_block_based_options_get_optimize_key_common_prefix -> c_int = 1;
    rocksdb_block_based_options_set_partition_filters(u8), rocksdb_block_based_options_get_partition_filters -> u8 = 0;
    rocksdb_block_based_options_set_partition_pinning_tier(c_int) as partition_pinning;
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(u8), rocksdb_block_based_options_get_pin_l0_filter_and_index_blocks_in_cache -> u8 = 0;
    rocksdb_block_based_options_set_pin_top_level_index_and_filter(u8), rocksdb_block_based_options_get_pin_top_level_index_and_filter -> u8 = 1;
    rocksdb_block_based_options_set_prepopulate_block_cache(c_int), rocksdb_block_based_options_get_prepopulate_block_cache -> c_int = 0;
    rocksdb_block_based_options_set_read_amp_bytes_per_bit(u32), rocksdb_block_based_options_get_read_amp_bytes_per_bit -> u32 = 0;
    rocksdb_block_based_options_set_separate_key_value_in_data_block(u8), rocksdb_block_based_options_get_separate_key_value_in_data_block -> u8 = 0;
    rocksdb_block_based_options_set_super_block_alignment_size(usize), rocksdb_block_based_options_get_super_block_alignment_size -> usize = 0;
    rocksdb_block_based_options_set_super_block_alignment_space_overhead_ratio(usize), rocksdb_block_based_options_get_super_block_alignment_space_overhead_ratio -> usize = 128;
    rocksdb_block_based_options_set_top_level_index_pinning_tier(c_int) as top_level_index_pinning;
    rocksdb_block_based_options_set_uniform_cv_threshold(f64), rocksdb_block_based_options_get_uniform_cv_threshold -> f64 = -1.0;
    rocksdb_block_based_options_set_unpartitioned_pinning_tier(c_int) as unpartitioned_pinning;
    rocksdb_block_based_options_set_use_delta_encoding(u8), rocksdb_block_based_options_get_use_delta_encoding -> u8 = 1;
    rocksdb_block_based_options_set_use_udi_as_primary_index(u8), rocksdb_block_based_options_get_use_udi_as_primary_index -> u8 = 0;
    rocksdb_block_based_options_set_verify_compression(u8), rocksdb_block_based_options_get_verify_compression -> u8 = 0;
    rocksdb_block_based_options_set_whole_key_filtering(u8), rocksdb_block_based_options_get_whole_key_filtering -> u8 = 1;
}

by_name! {
    the_manual_lists_the_options_of_fifo, rocksdb_fifo_compaction_options_t:
    rocksdb_fifo_compaction_options_set_age_for_warm(u64), rocksdb_fifo_compaction_options_get_age_for_warm -> u64 = 0;
    rocksdb_fifo_compaction_options_set_allow_compaction(u8), rocksdb_fifo_compaction_options_get_allow_compaction -> u8 = 0;
    rocksdb_fifo_compaction_options_set_allow_trivial_copy_when_change_temperature(u8), rocksdb_fifo_compaction_options_get_allow_trivial_copy_when_change_temperature -> u8 = 0;
    rocksdb_fifo_compaction_options_set_max_data_files_size(u64), rocksdb_fifo_compaction_options_get_max_data_files_size -> u64 = 0;
    rocksdb_fifo_compaction_options_set_max_table_files_size(u64), rocksdb_fifo_compaction_options_get_max_table_files_size -> u64 = 1 << 30;
    rocksdb_fifo_compaction_options_set_trivial_copy_buffer_size(u64), rocksdb_fifo_compaction_options_get_trivial_copy_buffer_size -> u64 = 4 << 10;
    rocksdb_fifo_compaction_options_set_use_kv_ratio_compaction(u8), rocksdb_fifo_compaction_options_get_use_kv_ratio_compaction -> u8 = 0;
}

by_name! {
    the_manual_lists_the_options_of_universal, rocksdb_universal_compaction_options_t:
    rocksdb_universal_compaction_options_set_allow_trivial_move(u8), rocksdb_universal_compaction_options_get_allow_trivial_move -> u8 = 0;
    rocksdb_universal_compaction_options_set_compression_size_percent(c_int), rocksdb_universal_compaction_options_get_compression_size_percent -> c_int = -1;
    rocksdb_universal_compaction_options_set_incremental(u8), rocksdb_universal_compaction_options_get_incremental -> u8 = 0;
    rocksdb_universal_compaction_options_set_max_merge_width(c_int), rocksdb_universal_compaction_options_get_max_merge_width -> c_int = -1;
    rocksdb_universal_compaction_options_set_max_read_amp(c_int), rocksdb_universal_compaction_options_get_max_read_amp -> c_int = -1;
    rocksdb_universal_compaction_options_set_max_size_amplification_percent(c_int), rocksdb_universal_compaction_options_get_max_size_amplification_percent -> c_int = 200;
    rocksdb_universal_compaction_options_set_min_merge_width(c_int), rocksdb_universal_compaction_options_get_min_merge_width -> c_int = 2;
    rocksdb_universal_compaction_options_set_reduce_file_locking(u8), rocksdb_universal_compaction_options_get_reduce_file_locking -> u8 = 1;
    rocksdb_universal_compaction_options_set_size_ratio(c_int), rocksdb_universal_compaction_options_get_size_ratio -> c_int = 1;
    rocksdb_universal_compaction_options_set_stop_style(c_int), rocksdb_universal_compaction_options_get_stop_style -> c_int = 1;
}

// Everywhere else, a byte is a flag and an `int` is a number.
functions! {
    fn rocksdb_options_get_use_fsync(options: &rocksdb_options_t) -> c_int { options.flag("use_fsync").into() }
    fn rocksdb_options_get_block_protection_bytes_per_key(options: &rocksdb_options_t) -> u8 {
        options.number("block_protection_bytes_per_key").unwrap_or(0) as u8
    }
}
