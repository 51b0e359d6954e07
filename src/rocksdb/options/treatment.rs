//! [`Treatment`]: what Esker does with an option. A test holds the manual to the table here.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// What Esker does with an option of RocksDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Treatment {
    /// It has its effect.
    Mapped,
    /// It only tunes RocksDB's insides.
    Ignored,
    /// Any value but the default fails the opening.
    Refused,
}

impl Treatment {
    /// The treatment of an option of stores, families or tables. `None` if there is no such option.
    pub fn of(name: &str) -> Option<Treatment> {
        static ALL: LazyLock<BTreeMap<&str, Treatment>> = LazyLock::new(|| all().collect());
        ALL.get(name).copied()
    }
}

fn all() -> impl Iterator<Item = (&'static str, Treatment)> {
    TABLE.iter().flat_map(|&(treatment, names)| names.iter().map(move |&name| (name, treatment)))
}

const TABLE: &[(Treatment, &[&str])] = &[
    (Treatment::Mapped, MAPPED),
    (Treatment::Refused, REFUSED),
    (Treatment::Ignored, IGNORED_OF_STORES),
    (Treatment::Ignored, IGNORED_OF_FAMILIES),
    (Treatment::Ignored, IGNORED_OF_COMPACTIONS),
    (Treatment::Ignored, IGNORED_OF_TABLES),
    (Treatment::Ignored, RETIRED),
];

#[rustfmt::skip]
const MAPPED: &[&str] = &[
    "WAL_size_limit_MB", "WAL_ttl_seconds", "allow_compaction", "allow_mmap_reads", "allow_mmap_writes",
    "atomic_flush", "blob_compression_type", "block_cache", "block_size", "bottommost_compression",
    "bottommost_compression_opts", "compaction_filter", "compaction_filter_factory", "compaction_style",
    "compression", "compression_opts", "compression_per_level", "create_if_missing",
    "create_missing_column_families", "db_write_buffer_size", "disable_auto_compactions",
    "enable_blob_files", "env", "error_if_exists", "esker_accept_loss",
    "esker_take_over", "filter_policy",
    "info_log", "info_log_level", "level0_file_num_compaction_trigger", "max_background_compactions",
    "max_background_flushes", "max_background_jobs", "max_bytes_for_level_multiplier", "max_data_files_size",
    "max_size_amplification_percent", "max_table_files_size", "max_total_wal_size", "max_write_buffer_number",
    "merge_operator", "no_block_cache",
    "periodic_compaction_seconds", "prefix_extractor", "rate_limiter_bytes_per_sec", "row_cache",
    "sst_file_manager", "statistics", "target_file_size_base", "ttl", "use_delta_encoding", "wal_dir",
    "wal_recovery_mode", "write_buffer_manager", "write_buffer_size",
];

#[rustfmt::skip]
const REFUSED: &[&str] = &[
    "allow_2pc", "compaction_service", "comparator", "disallow_memtable_writes", "wal_filter",
];

#[rustfmt::skip]
const IGNORED_OF_STORES: &[&str] = &[
    "access_hint_on_compaction_start", "advise_random_on_open", "allow_concurrent_memtable_write",
    "allow_data_in_errors", "allow_fallocate", "allow_ingest_behind",
    "async_wal_precreate", "avoid_flush_during_recovery", "avoid_flush_during_shutdown",
    "avoid_unnecessary_blocking_io", "background_close_inactive_wals", "best_efforts_recovery",
    "bgerror_resume_retry_interval", "bytes_per_sync", "calculate_sst_write_lifetime_hint_set",
    "checksum_handoff_file_types", "compaction_readahead_size", "compaction_verify_record_count",
    "daily_offpeak_time_utc", "db_host_id", "db_log_dir", "db_paths", "delayed_write_rate",
    "delete_obsolete_files_period_micros", "dump_malloc_stats", "enable_pipelined_write",
    "enable_thread_tracking", "enable_write_thread_adaptive_yield", "enforce_single_del_contracts",
    "enforce_write_buffer_manager_during_recovery", "fail_if_options_file_error", "fast_sst_open",
    "file_checksum_gen_factory", "flush_verify_memtable_count", "follower_catchup_retry_count",
    "follower_catchup_retry_wait_ms", "follower_refresh_catchup_period_ms", "initial_table_load_limit",
    "is_fd_close_on_exec", "keep_log_file_num", "listeners", "log_file_time_to_roll", "log_readahead_size",
    "lowest_used_cache_tier", "manifest_preallocation_size", "manual_wal_flush", "max_bgerror_resume_count",
    "max_compaction_trigger_wakeup_seconds", "max_file_opening_threads", "max_log_file_size",
    "max_manifest_file_size", "max_manifest_space_amp_pct", "max_open_files", "max_subcompactions",
    "max_write_batch_group_size_bytes", "metadata_write_temperature", "open_files_async",
    "optimize_manifest_for_recovery", "paranoid_checks", "periodic_compaction_phase_recovery_percent",
    "persist_stats_to_disk", "prefix_seek_opt_in_only", "read_io_executor_threads", "recycle_log_file_num",
    "remote_compaction_manifest_floor", "reuse_manifest_on_open", "skip_checking_sst_file_sizes_on_db_open",
    "skip_stats_update_on_db_open", "statistics_level", "stats_dump_period_sec", "stats_history_buffer_size",
    "stats_persist_period_sec", "strict_bytes_per_sync", "table_cache_numshardbits", "track_and_verify_wals",
    "track_and_verify_wals_in_manifest", "two_write_queues", "unordered_write", "use_adaptive_mutex",
    "use_direct_io_for_compaction_reads", "use_direct_io_for_flush_and_compaction", "use_direct_reads",
    "use_fsync", "use_session_tmp_dir_for_remote_compaction", "verify_manifest_content_on_close",
    "verify_sst_unique_id_in_manifest", "wal_bytes_per_sync", "wal_compression", "wal_write_temperature",
    "writable_file_max_buffer_size", "write_dbid_to_manifest", "write_identity_file",
    "write_thread_max_yield_usec", "write_thread_slow_yield_usec",
];

#[rustfmt::skip]
const IGNORED_OF_FAMILIES: &[&str] = &[
    "arena_block_size", "blob_cache", "blob_compaction_readahead_size", "blob_compression_opts",
    "blob_direct_write_partition_strategy", "blob_direct_write_partitions",
    "blob_file_size", "blob_file_starting_level", "blob_file_writable_file_max_buffer_size",
    "blob_garbage_collection_age_cutoff", "blob_garbage_collection_force_threshold",
    "block_protection_bytes_per_key", "bloom_locality", "bottommost_file_compaction_delay",
    "cf_allow_ingest_behind", "cf_paths", "compact_on_deletion", "compaction_pri", "compression_manager",
    "cuckoo_table_factory", "default_temperature", "default_write_temperature", "enable_blob_direct_write",
    "enable_blob_garbage_collection", "experimental_mempurge_threshold", "force_consistency_checks",
    "hard_pending_compaction_bytes_limit", "inplace_update_num_locks", "inplace_update_support",
    "last_level_temperature", "level0_slowdown_writes_trigger", "level0_stop_writes_trigger",
    "level_compaction_dynamic_level_bytes", "max_bytes_for_level_base",
    "max_bytes_for_level_multiplier_additional", "max_compaction_bytes", "max_sequential_skip_in_iterations",
    "max_successive_merges", "max_write_buffer_number_to_maintain", "max_write_buffer_size_to_maintain",
    "memtable", "memtable_avg_op_scan_flush_trigger", "memtable_batch_lookup_optimization",
    "memtable_factory", "memtable_huge_page_size", "memtable_insert_with_hint_prefix_extractor",
    "memtable_max_range_deletions", "memtable_op_scan_flush_trigger", "memtable_prefix_bloom_size_ratio",
    "memtable_protection_bytes_per_key", "memtable_verify_per_key_checksum_on_seek",
    "memtable_whole_key_filtering", "min_blob_size", "min_tombstones_for_range_conversion",
    "min_write_buffer_number_to_merge", "num_levels", "optimize_filters_for_hits", "paranoid_file_checks",
    "paranoid_memory_checks", "persist_user_defined_timestamps", "plain_table_factory",
    "preclude_last_level_data_seconds", "prepopulate_blob_cache", "preserve_internal_time_seconds",
    "read_triggered_compaction_threshold", "report_bg_io_stats", "sample_for_compression",
    "soft_pending_compaction_bytes_limit", "sst_partitioner_factory", "strict_max_successive_merges",
    "table_factory", "table_properties_collectors", "target_file_size_is_upper_bound",
    "target_file_size_multiplier", "uncache_aggressiveness", "verify_output_flags",
];

#[rustfmt::skip]
const IGNORED_OF_COMPACTIONS: &[&str] = &[
    "age_for_warm", "allow_trivial_copy_when_change_temperature", "allow_trivial_move",
    "compression_size_percent", "file_temperature_age_thresholds", "incremental",
    "max_merge_width", "max_read_amp", "min_merge_width", "reduce_file_locking", "size_ratio", "stop_style",
    "trivial_copy_buffer_size", "use_kv_ratio_compaction",
];

#[rustfmt::skip]
const IGNORED_OF_TABLES: &[&str] = &[
    "block_align", "block_restart_interval", "block_size_deviation",
    "cache_index_and_filter_blocks", "cache_index_and_filter_blocks_with_high_priority", "checksum",
    "data_block_hash_table_util_ratio", "data_block_index_type", "decouple_partitioned_filters",
    "detect_filter_construct_corruption", "enable_index_compression", "fail_if_no_udi_on_open",
    "flush_block_policy_factory", "format_version", "index_block_restart_interval", "index_block_search_type",
    "index_mode", "index_shortening", "index_type", "initial_auto_readahead_size", "max_auto_readahead_size",
    "metadata_block_size", "metadata_cache_options", "num_file_reads_for_auto_readahead",
    "optimize_filters_for_memory", "optimize_key_common_prefix", "partition_filters", "partition_pinning",
    "pin_l0_filter_and_index_blocks_in_cache", "pin_top_level_index_and_filter", "prepopulate_block_cache",
    "read_amp_bytes_per_bit", "separate_key_value_in_data_block", "super_block_alignment_size",
    "super_block_alignment_space_overhead_ratio", "top_level_index_pinning", "uniform_cv_threshold",
    "unpartitioned_pinning", "use_udi_as_primary_index", "user_defined_index_factory", "verify_compression",
    "whole_key_filtering",
];

#[rustfmt::skip]
const RETIRED: &[&str] = &[
    "allow_os_buffer", "base_background_compactions", "block_cache_compressed", "bottommost_temperature",
    "check_flush_compaction_key_order", "compaction_measure_io_stats", "disableDataSync",
    "expanded_compaction_factor", "experimental_allow_mempurge", "experimental_mempurge_policy",
    "filter_deletes", "hard_rate_limit", "hash_index_allow_collision",
    "ignore_max_compaction_bytes_for_input", "index_per_partition", "level_compaction_dynamic_file_size",
    "max_grandparent_overlap_factor", "max_mem_compaction_level", "memtable_prefix_bloom_bits",
    "memtable_prefix_bloom_huge_page_tlb_size", "memtable_prefix_bloom_probes",
    "memtable_veirfy_per_key_checksum_on_seek", "min_partial_merge_operands",
    "new_table_reader_for_compaction_inputs", "preserve_deletes", "purge_redundant_kvs_while_flush",
    "random_access_max_buffer_size", "rate_limit_delay_max_milliseconds", "rate_limiter",
    "reserve_table_builder_memory", "reserve_table_reader_memory", "seq_per_batch",
    "skip_log_error_on_recovery", "skip_table_builder_flush", "snap_refresh_nanos", "soft_rate_limit",
    "source_compaction_factor", "use_direct_writes", "verify_checksums_in_compaction",
];

#[cfg(test)]
mod tests {
    use super::*;

    /// A symbolic link, so that the package has the page too.
    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/options/treatment.md");

    /// The names in the first column of the section that is named after each treatment.
    fn documented(page: &str) -> Vec<(&str, Treatment)> {
        let mut found = Vec::new();
        for treatment in [Treatment::Mapped, Treatment::Ignored, Treatment::Refused] {
            let heading = format!("{treatment:?}");
            let section = page.split("\n## ").find(|section| section.starts_with(&heading)).expect(&heading);
            for cell in section.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next()) {
                found.extend(cell.split('`').skip(1).step_by(2).map(|name| (name, treatment)));
            }
        }
        found
    }

    #[test]
    fn the_manual_and_the_table_have_the_same_options() {
        let page = std::fs::read_to_string(PAGE).expect(PAGE);
        let documented = documented(&page);
        for &(name, treatment) in &documented {
            assert_eq!(Treatment::of(name), Some(treatment), "the table and the page differ on `{name}`");
        }
        for option in all() {
            let times = documented.iter().filter(|other| **other == option).count();
            assert_eq!(times, 1, "the page must list {option:?} once");
        }
        assert_eq!(all().count(), documented.len(), "the table has an option twice");
    }
}
