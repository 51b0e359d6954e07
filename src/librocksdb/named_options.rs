//! The functions that set an option to a number or a flag, and those that read it.

use crate::handles::*;
use crate::noted::Word;
use esker_rocksdb::Options;
use std::ffi::{c_char, c_int, c_uint};

/// A row has a setter, and perhaps a getter with RocksDB's default. The option has the name that follows `_set_`, unless `as` gives another.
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

impl<T: Word> Value for T {
    fn of(options: &Options, name: &str) -> Option<T> {
        options.integer(name).map(|number| T::of_word(number as u64))
    }
}

impl Value for f64 {
    fn of(options: &Options, name: &str) -> Option<f64> {
        options.text(name)?.parse().ok()
    }
}

by_name! {
    the_manual_lists_the_options_of_stores, rocksdb_options_t:
    rocksdb_options_set_WAL_size_limit_MB(u64), rocksdb_options_get_WAL_size_limit_MB -> u64 = 0;
    rocksdb_options_set_WAL_ttl_seconds(u64), rocksdb_options_get_WAL_ttl_seconds -> u64 = 0;
    rocksdb_options_set_access_hint_on_compaction_start(c_int);
    rocksdb_options_set_advise_random_on_open(u8), rocksdb_options_get_advise_random_on_open -> u8 = 1;
    rocksdb_options_set_allow_concurrent_memtable_write(u8), rocksdb_options_get_allow_concurrent_memtable_write -> u8 = 1;
    rocksdb_options_set_allow_ingest_behind(u8), rocksdb_options_get_allow_ingest_behind -> u8 = 0;
    rocksdb_options_set_allow_mmap_reads(u8), rocksdb_options_get_allow_mmap_reads -> u8 = 0;
    rocksdb_options_set_allow_mmap_writes(u8), rocksdb_options_get_allow_mmap_writes -> u8 = 0;
    rocksdb_options_set_arena_block_size(usize), rocksdb_options_get_arena_block_size -> usize = 0;
    rocksdb_options_set_atomic_flush(u8), rocksdb_options_get_atomic_flush -> u8 = 0;
    rocksdb_options_set_avoid_unnecessary_blocking_io(u8), rocksdb_options_get_avoid_unnecessary_blocking_io -> u8 = 0;
    rocksdb_options_set_blob_compaction_readahead_size(u64), rocksdb_options_get_blob_compaction_readahead_size -> u64 = 0;
    rocksdb_options_set_blob_compression_type(c_int), rocksdb_options_get_blob_compression_type -> c_int = 0;
    rocksdb_options_set_blob_file_size(u64), rocksdb_options_get_blob_file_size -> u64 = 256 << 20;
    rocksdb_options_set_blob_file_starting_level(c_int), rocksdb_options_get_blob_file_starting_level -> c_int = 0;
    rocksdb_options_set_blob_gc_age_cutoff(f64) as blob_garbage_collection_age_cutoff, rocksdb_options_get_blob_gc_age_cutoff -> f64 = 0.25;
    rocksdb_options_set_blob_gc_force_threshold(f64) as blob_garbage_collection_force_threshold, rocksdb_options_get_blob_gc_force_threshold -> f64 = 1.0;
    rocksdb_options_set_bloom_locality(u32), rocksdb_options_get_bloom_locality -> u32 = 0;
    rocksdb_options_set_bottommost_compression(c_int), rocksdb_options_get_bottommost_compression -> c_int = 255;
    rocksdb_options_set_bytes_per_sync(u64), rocksdb_options_get_bytes_per_sync -> u64 = 0;
    rocksdb_options_set_compaction_pri(c_int), rocksdb_options_get_compaction_pri -> c_int = 3;
    rocksdb_options_compaction_readahead_size(usize) as compaction_readahead_size, rocksdb_options_get_compaction_readahead_size -> usize = 2 << 20;
    rocksdb_options_set_compaction_style(c_int), rocksdb_options_get_compaction_style -> c_int = 0;
    rocksdb_options_set_compression(c_int), rocksdb_options_get_compression -> c_int = 4;
    rocksdb_options_set_create_if_missing(u8), rocksdb_options_get_create_if_missing -> u8 = 0;
    rocksdb_options_set_create_missing_column_families(u8), rocksdb_options_get_create_missing_column_families -> u8 = 0;
    rocksdb_options_set_db_write_buffer_size(usize), rocksdb_options_get_db_write_buffer_size -> usize = 0;
    rocksdb_options_set_delete_obsolete_files_period_micros(u64), rocksdb_options_get_delete_obsolete_files_period_micros -> u64 = 21_600_000_000;
    rocksdb_options_set_disable_auto_compactions(c_int), rocksdb_options_get_disable_auto_compactions -> u8 = 0;
    rocksdb_options_set_dump_malloc_stats(u8);
    rocksdb_options_set_enable_blob_files(u8), rocksdb_options_get_enable_blob_files -> u8 = 0;
    rocksdb_options_set_enable_blob_gc(u8) as enable_blob_garbage_collection, rocksdb_options_get_enable_blob_gc -> u8 = 0;
    rocksdb_options_set_enable_pipelined_write(u8), rocksdb_options_get_enable_pipelined_write -> u8 = 0;
    rocksdb_options_set_enable_write_thread_adaptive_yield(u8), rocksdb_options_get_enable_write_thread_adaptive_yield -> u8 = 1;
    rocksdb_options_set_error_if_exists(u8), rocksdb_options_get_error_if_exists -> u8 = 0;
    rocksdb_options_set_experimental_mempurge_threshold(f64), rocksdb_options_get_experimental_mempurge_threshold -> f64 = 0.0;
    rocksdb_options_set_hard_pending_compaction_bytes_limit(usize), rocksdb_options_get_hard_pending_compaction_bytes_limit -> usize = 256 << 30;
    rocksdb_options_set_info_log_level(c_int), rocksdb_options_get_info_log_level -> c_int = 1;
    rocksdb_options_set_inplace_update_num_locks(usize), rocksdb_options_get_inplace_update_num_locks -> usize = 10_000;
    rocksdb_options_set_inplace_update_support(u8), rocksdb_options_get_inplace_update_support -> u8 = 0;
    rocksdb_options_set_is_fd_close_on_exec(u8), rocksdb_options_get_is_fd_close_on_exec -> u8 = 1;
    rocksdb_options_set_keep_log_file_num(usize), rocksdb_options_get_keep_log_file_num -> usize = 1000;
    rocksdb_options_set_level0_file_num_compaction_trigger(c_int), rocksdb_options_get_level0_file_num_compaction_trigger -> c_int = 4;
    rocksdb_options_set_level0_slowdown_writes_trigger(c_int), rocksdb_options_get_level0_slowdown_writes_trigger -> c_int = 20;
    rocksdb_options_set_level0_stop_writes_trigger(c_int), rocksdb_options_get_level0_stop_writes_trigger -> c_int = 36;
    rocksdb_options_set_level_compaction_dynamic_level_bytes(u8), rocksdb_options_get_level_compaction_dynamic_level_bytes -> u8 = 1;
    rocksdb_options_set_log_file_time_to_roll(usize), rocksdb_options_get_log_file_time_to_roll -> usize = 0;
    rocksdb_options_set_manifest_preallocation_size(usize), rocksdb_options_get_manifest_preallocation_size -> usize = 4 << 20;
    rocksdb_options_set_manual_wal_flush(u8), rocksdb_options_get_manual_wal_flush -> u8 = 0;
    rocksdb_options_set_max_background_compactions(c_int), rocksdb_options_get_max_background_compactions -> c_int = -1;
    rocksdb_options_set_max_background_flushes(c_int), rocksdb_options_get_max_background_flushes -> c_int = -1;
    rocksdb_options_set_max_background_jobs(c_int), rocksdb_options_get_max_background_jobs -> c_int = 2;
    rocksdb_options_set_max_bytes_for_level_base(u64), rocksdb_options_get_max_bytes_for_level_base -> u64 = 256 << 20;
    rocksdb_options_set_max_bytes_for_level_multiplier(f64), rocksdb_options_get_max_bytes_for_level_multiplier -> f64 = 10.0;
    rocksdb_options_set_max_compaction_bytes(u64), rocksdb_options_get_max_compaction_bytes -> u64 = 0;
    rocksdb_options_set_max_file_opening_threads(c_int), rocksdb_options_get_max_file_opening_threads -> c_int = 16;
    rocksdb_options_set_max_log_file_size(usize), rocksdb_options_get_max_log_file_size -> usize = 0;
    rocksdb_options_set_max_manifest_file_size(usize), rocksdb_options_get_max_manifest_file_size -> usize = 1 << 30;
    rocksdb_options_set_max_open_files(c_int), rocksdb_options_get_max_open_files -> c_int = -1;
    rocksdb_options_set_max_sequential_skip_in_iterations(u64), rocksdb_options_get_max_sequential_skip_in_iterations -> u64 = 8;
    rocksdb_options_set_max_subcompactions(u32), rocksdb_options_get_max_subcompactions -> u32 = 1;
    rocksdb_options_set_max_successive_merges(usize), rocksdb_options_get_max_successive_merges -> usize = 0;
    rocksdb_options_set_max_total_wal_size(u64), rocksdb_options_get_max_total_wal_size -> u64 = 0;
    rocksdb_options_set_max_write_buffer_number(c_int), rocksdb_options_get_max_write_buffer_number -> c_int = 2;
    rocksdb_options_set_max_write_buffer_size_to_maintain(i64), rocksdb_options_get_max_write_buffer_size_to_maintain -> i64 = 0;
    rocksdb_options_set_memtable_avg_op_scan_flush_trigger(u32), rocksdb_options_get_memtable_avg_op_scan_flush_trigger -> u32 = 0;
    rocksdb_options_set_memtable_huge_page_size(usize), rocksdb_options_get_memtable_huge_page_size -> usize = 0;
    rocksdb_options_set_memtable_op_scan_flush_trigger(u32), rocksdb_options_get_memtable_op_scan_flush_trigger -> u32 = 0;
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(f64), rocksdb_options_get_memtable_prefix_bloom_size_ratio -> f64 = 0.0;
    rocksdb_options_set_memtable_whole_key_filtering(u8);
    rocksdb_options_set_min_blob_size(u64), rocksdb_options_get_min_blob_size -> u64 = 0;
    rocksdb_options_set_min_write_buffer_number_to_merge(c_int), rocksdb_options_get_min_write_buffer_number_to_merge -> c_int = 1;
    rocksdb_options_set_num_levels(c_int), rocksdb_options_get_num_levels -> c_int = 7;
    rocksdb_options_set_optimize_filters_for_hits(c_int), rocksdb_options_get_optimize_filters_for_hits -> u8 = 0;
    rocksdb_options_set_paranoid_checks(u8), rocksdb_options_get_paranoid_checks -> u8 = 1;
    rocksdb_options_set_periodic_compaction_seconds(u64), rocksdb_options_get_periodic_compaction_seconds -> u64 = u64::MAX - 1;
    rocksdb_options_set_prepopulate_blob_cache(c_int), rocksdb_options_get_prepopulate_blob_cache -> c_int = 0;
    rocksdb_options_set_recycle_log_file_num(usize), rocksdb_options_get_recycle_log_file_num -> usize = 0;
    rocksdb_options_set_report_bg_io_stats(c_int), rocksdb_options_get_report_bg_io_stats -> u8 = 0;
    rocksdb_options_set_skip_checking_sst_file_sizes_on_db_open(u8);
    rocksdb_options_set_skip_stats_update_on_db_open(u8), rocksdb_options_get_skip_stats_update_on_db_open -> u8 = 0;
    rocksdb_options_set_soft_pending_compaction_bytes_limit(usize), rocksdb_options_get_soft_pending_compaction_bytes_limit -> usize = 64 << 30;
    rocksdb_options_set_statistics_level(c_int);
    rocksdb_options_set_stats_dump_period_sec(c_uint), rocksdb_options_get_stats_dump_period_sec -> c_uint = 600;
    rocksdb_options_set_stats_persist_period_sec(c_uint), rocksdb_options_get_stats_persist_period_sec -> c_uint = 600;
    rocksdb_options_set_table_cache_numshardbits(c_int), rocksdb_options_get_table_cache_numshardbits -> c_int = 6;
    rocksdb_options_set_target_file_size_base(u64), rocksdb_options_get_target_file_size_base -> u64 = 64 << 20;
    rocksdb_options_set_target_file_size_multiplier(c_int), rocksdb_options_get_target_file_size_multiplier -> c_int = 1;
    rocksdb_options_set_track_and_verify_wals_in_manifest(u8), rocksdb_options_get_track_and_verify_wals_in_manifest -> u8 = 0;
    rocksdb_options_set_ttl(u64), rocksdb_options_get_ttl -> u64 = u64::MAX - 1;
    rocksdb_options_set_unordered_write(u8), rocksdb_options_get_unordered_write -> u8 = 0;
    rocksdb_options_set_use_adaptive_mutex(u8), rocksdb_options_get_use_adaptive_mutex -> u8 = 0;
    rocksdb_options_set_use_direct_io_for_flush_and_compaction(u8), rocksdb_options_get_use_direct_io_for_flush_and_compaction -> u8 = 0;
    rocksdb_options_set_use_direct_reads(u8), rocksdb_options_get_use_direct_reads -> u8 = 0;
    rocksdb_options_set_use_fsync(c_int), rocksdb_options_get_use_fsync -> c_int = 0;
    rocksdb_options_set_wal_bytes_per_sync(u64), rocksdb_options_get_wal_bytes_per_sync -> u64 = 0;
    rocksdb_options_set_wal_compression(c_int), rocksdb_options_get_wal_compression -> c_int = 0;
    rocksdb_options_set_wal_recovery_mode(c_int), rocksdb_options_get_wal_recovery_mode -> c_int = 2;
    rocksdb_options_set_writable_file_max_buffer_size(u64), rocksdb_options_get_writable_file_max_buffer_size -> u64 = 1 << 20;
    rocksdb_options_set_write_buffer_size(usize), rocksdb_options_get_write_buffer_size -> usize = 64 << 20;
    rocksdb_options_set_write_dbid_to_manifest(u8), rocksdb_options_get_write_dbid_to_manifest -> u8 = 1;
    rocksdb_options_set_write_identity_file(u8), rocksdb_options_get_write_identity_file -> u8 = 1;
}

by_name! {
    the_manual_lists_the_options_of_tables, rocksdb_block_based_table_options_t:
    rocksdb_block_based_options_set_block_restart_interval(c_int);
    rocksdb_block_based_options_set_block_size(usize);
    rocksdb_block_based_options_set_block_size_deviation(c_int);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(u8);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority(u8);
    rocksdb_block_based_options_set_checksum(c_char);
    rocksdb_block_based_options_set_data_block_hash_ratio(f64) as data_block_hash_table_util_ratio;
    rocksdb_block_based_options_set_data_block_index_type(c_int);
    rocksdb_block_based_options_set_format_version(c_int);
    rocksdb_block_based_options_set_index_block_restart_interval(c_int);
    rocksdb_block_based_options_set_index_type(c_int);
    rocksdb_block_based_options_set_metadata_block_size(u64);
    rocksdb_block_based_options_set_no_block_cache(u8);
    rocksdb_block_based_options_set_optimize_filters_for_memory(u8);
    rocksdb_block_based_options_set_partition_filters(u8);
    rocksdb_block_based_options_set_partition_pinning_tier(c_int) as partition_pinning;
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(u8);
    rocksdb_block_based_options_set_pin_top_level_index_and_filter(u8);
    rocksdb_block_based_options_set_top_level_index_pinning_tier(c_int) as top_level_index_pinning;
    rocksdb_block_based_options_set_unpartitioned_pinning_tier(c_int) as unpartitioned_pinning;
    rocksdb_block_based_options_set_use_delta_encoding(u8);
    rocksdb_block_based_options_set_whole_key_filtering(u8);
}

by_name! {
    the_manual_lists_the_options_of_fifo, rocksdb_fifo_compaction_options_t:
    rocksdb_fifo_compaction_options_set_allow_compaction(u8), rocksdb_fifo_compaction_options_get_allow_compaction -> u8 = 0;
    rocksdb_fifo_compaction_options_set_max_data_files_size(u64), rocksdb_fifo_compaction_options_get_max_data_files_size -> u64 = 0;
    rocksdb_fifo_compaction_options_set_max_table_files_size(u64), rocksdb_fifo_compaction_options_get_max_table_files_size -> u64 = 1 << 30;
}

by_name! {
    the_manual_lists_the_options_of_universal, rocksdb_universal_compaction_options_t:
    rocksdb_universal_compaction_options_set_compression_size_percent(c_int), rocksdb_universal_compaction_options_get_compression_size_percent -> c_int = -1;
    rocksdb_universal_compaction_options_set_max_merge_width(c_int), rocksdb_universal_compaction_options_get_max_merge_width -> c_int = -1;
    rocksdb_universal_compaction_options_set_max_size_amplification_percent(c_int), rocksdb_universal_compaction_options_get_max_size_amplification_percent -> c_int = 200;
    rocksdb_universal_compaction_options_set_min_merge_width(c_int), rocksdb_universal_compaction_options_get_min_merge_width -> c_int = 2;
    rocksdb_universal_compaction_options_set_size_ratio(c_int), rocksdb_universal_compaction_options_get_size_ratio -> c_int = 1;
    rocksdb_universal_compaction_options_set_stop_style(c_int), rocksdb_universal_compaction_options_get_stop_style -> c_int = 1;
}
