// Each getter returns RocksDB's default at first, and then what its setter got.

#include "program.h"

#define FLAG dice(2)
#define CHOICE dice(2)
#define FEW (1 + dice(3))
#define NUMBER dice(1 << 30)
#define REAL (dice(1000) / 1000.0)

#define CHECK(name, get, set, drawn)                            \
    do {                                                        \
        long double before = get, value = drawn;                \
        set;                                                    \
        printf("%s: %.3Lf, then %.3Lf\n", name, before, value); \
        expect(get == value, name);                             \
    } while (0)

#define PAIR(type, name, drawn) \
    CHECK(#type "." #name, rocksdb_##type##_get_##name(it), rocksdb_##type##_set_##name(it, value), drawn)

static void backup_engine_options_pairs(void) {
    rocksdb_backup_engine_options_t *it = rocksdb_backup_engine_options_create("backups");
    PAIR(backup_engine_options, backup_log_files, FLAG);
    PAIR(backup_engine_options, destroy_old_data, FLAG);
    PAIR(backup_engine_options, share_table_files, FLAG);
    PAIR(backup_engine_options, backup_rate_limit, NUMBER);
    PAIR(backup_engine_options, callback_trigger_interval_size, NUMBER);
    PAIR(backup_engine_options, max_background_operations, NUMBER);
    PAIR(backup_engine_options, max_valid_backups_to_open, NUMBER);
    PAIR(backup_engine_options, restore_rate_limit, NUMBER);
    PAIR(backup_engine_options, share_files_with_checksum_naming, NUMBER);
    rocksdb_backup_engine_options_destroy(it);
}

static void compactoptions_pairs(void) {
    rocksdb_compactoptions_t *it = rocksdb_compactoptions_create();
    PAIR(compactoptions, allow_write_stall, FLAG);
    PAIR(compactoptions, change_level, FLAG);
    PAIR(compactoptions, exclusive_manual_compaction, FLAG);
    PAIR(compactoptions, bottommost_level_compaction, CHOICE);
    PAIR(compactoptions, max_subcompactions, NUMBER);
    PAIR(compactoptions, target_level, NUMBER);
    PAIR(compactoptions, target_path_id, NUMBER);
    rocksdb_compactoptions_destroy(it);
}

static void env_pairs(void) {
    rocksdb_env_t *it = rocksdb_create_default_env();
    PAIR(env, background_threads, FEW);
    PAIR(env, bottom_priority_background_threads, FEW);
    PAIR(env, high_priority_background_threads, FEW);
    PAIR(env, low_priority_background_threads, FEW);
    rocksdb_env_destroy(it);
}

static void fifo_compaction_options_pairs(void) {
    rocksdb_fifo_compaction_options_t *it = rocksdb_fifo_compaction_options_create();
    PAIR(fifo_compaction_options, allow_compaction, FLAG);
    PAIR(fifo_compaction_options, max_data_files_size, NUMBER);
    PAIR(fifo_compaction_options, max_table_files_size, NUMBER);
    rocksdb_fifo_compaction_options_destroy(it);
}

static void flushoptions_pairs(void) {
    rocksdb_flushoptions_t *it = rocksdb_flushoptions_create();
    PAIR(flushoptions, wait, FLAG);
    rocksdb_flushoptions_destroy(it);
}

static void options_pairs(void) {
    rocksdb_options_t *it = rocksdb_options_create();
    PAIR(options, WAL_size_limit_MB, NUMBER);
    PAIR(options, WAL_ttl_seconds, NUMBER);
    PAIR(options, arena_block_size, NUMBER);
    PAIR(options, blob_compaction_readahead_size, NUMBER);
    PAIR(options, blob_file_size, NUMBER);
    PAIR(options, blob_file_starting_level, NUMBER);
    PAIR(options, bloom_locality, NUMBER);
    PAIR(options, bytes_per_sync, NUMBER);
    PAIR(options, compression_options_max_dict_buffer_bytes, NUMBER);
    PAIR(options, compression_options_parallel_threads, NUMBER);
    PAIR(options, compression_options_zstd_max_train_bytes, NUMBER);
    PAIR(options, db_write_buffer_size, NUMBER);
    PAIR(options, delete_obsolete_files_period_micros, NUMBER);
    PAIR(options, hard_pending_compaction_bytes_limit, NUMBER);
    PAIR(options, inplace_update_num_locks, NUMBER);
    PAIR(options, keep_log_file_num, NUMBER);
    PAIR(options, level0_file_num_compaction_trigger, NUMBER);
    PAIR(options, level0_slowdown_writes_trigger, NUMBER);
    PAIR(options, level0_stop_writes_trigger, NUMBER);
    PAIR(options, log_file_time_to_roll, NUMBER);
    PAIR(options, manifest_preallocation_size, NUMBER);
    PAIR(options, max_background_compactions, NUMBER);
    PAIR(options, max_background_flushes, NUMBER);
    PAIR(options, max_background_jobs, NUMBER);
    PAIR(options, max_bytes_for_level_base, NUMBER);
    PAIR(options, max_compaction_bytes, NUMBER);
    PAIR(options, max_file_opening_threads, NUMBER);
    PAIR(options, max_log_file_size, NUMBER);
    PAIR(options, max_manifest_file_size, NUMBER);
    PAIR(options, max_open_files, NUMBER);
    PAIR(options, max_sequential_skip_in_iterations, NUMBER);
    PAIR(options, max_subcompactions, NUMBER);
    PAIR(options, max_successive_merges, NUMBER);
    PAIR(options, max_total_wal_size, NUMBER);
    PAIR(options, max_write_buffer_number, NUMBER);
    PAIR(options, max_write_buffer_size_to_maintain, NUMBER);
    PAIR(options, memtable_avg_op_scan_flush_trigger, NUMBER);
    PAIR(options, memtable_huge_page_size, NUMBER);
    PAIR(options, memtable_op_scan_flush_trigger, NUMBER);
    PAIR(options, min_blob_size, NUMBER);
    PAIR(options, min_write_buffer_number_to_merge, NUMBER);
    PAIR(options, num_levels, NUMBER);
    PAIR(options, periodic_compaction_seconds, NUMBER);
    PAIR(options, recycle_log_file_num, NUMBER);
    PAIR(options, soft_pending_compaction_bytes_limit, NUMBER);
    PAIR(options, stats_dump_period_sec, NUMBER);
    PAIR(options, stats_persist_period_sec, NUMBER);
    PAIR(options, table_cache_numshardbits, NUMBER);
    PAIR(options, target_file_size_base, NUMBER);
    PAIR(options, target_file_size_multiplier, NUMBER);
    PAIR(options, ttl, NUMBER);
    PAIR(options, wal_bytes_per_sync, NUMBER);
    PAIR(options, writable_file_max_buffer_size, NUMBER);
    PAIR(options, write_buffer_size, NUMBER);
    PAIR(options, advise_random_on_open, FLAG);
    PAIR(options, allow_concurrent_memtable_write, FLAG);
    PAIR(options, allow_ingest_behind, FLAG);
    PAIR(options, allow_mmap_reads, FLAG);
    PAIR(options, allow_mmap_writes, FLAG);
    PAIR(options, atomic_flush, FLAG);
    PAIR(options, avoid_unnecessary_blocking_io, FLAG);
    PAIR(options, compression_options_use_zstd_dict_trainer, FLAG);
    PAIR(options, create_if_missing, FLAG);
    PAIR(options, create_missing_column_families, FLAG);
    PAIR(options, disable_auto_compactions, FLAG);
    PAIR(options, enable_blob_files, FLAG);
    PAIR(options, enable_blob_gc, FLAG);
    PAIR(options, enable_pipelined_write, FLAG);
    PAIR(options, enable_write_thread_adaptive_yield, FLAG);
    PAIR(options, error_if_exists, FLAG);
    PAIR(options, inplace_update_support, FLAG);
    PAIR(options, is_fd_close_on_exec, FLAG);
    PAIR(options, level_compaction_dynamic_level_bytes, FLAG);
    PAIR(options, manual_wal_flush, FLAG);
    PAIR(options, optimize_filters_for_hits, FLAG);
    PAIR(options, paranoid_checks, FLAG);
    PAIR(options, report_bg_io_stats, FLAG);
    PAIR(options, skip_stats_update_on_db_open, FLAG);
    PAIR(options, unordered_write, FLAG);
    PAIR(options, use_adaptive_mutex, FLAG);
    PAIR(options, use_direct_io_for_flush_and_compaction, FLAG);
    PAIR(options, use_direct_reads, FLAG);
    PAIR(options, write_identity_file, FLAG);
    PAIR(options, blob_compression_type, CHOICE);
    PAIR(options, bottommost_compression, CHOICE);
    PAIR(options, compaction_pri, CHOICE);
    PAIR(options, compaction_style, CHOICE);
    PAIR(options, compression, CHOICE);
    PAIR(options, info_log_level, CHOICE);
    PAIR(options, prepopulate_blob_cache, CHOICE);
    PAIR(options, wal_compression, CHOICE);
    PAIR(options, wal_recovery_mode, CHOICE);
    PAIR(options, blob_gc_age_cutoff, REAL);
    PAIR(options, blob_gc_force_threshold, REAL);
    PAIR(options, experimental_mempurge_threshold, REAL);
    PAIR(options, max_bytes_for_level_multiplier, REAL);
    PAIR(options, memtable_prefix_bloom_size_ratio, REAL);
    rocksdb_options_destroy(it);
}

static void readoptions_pairs(void) {
    rocksdb_readoptions_t *it = rocksdb_readoptions_create();
    PAIR(readoptions, async_io, FLAG);
    PAIR(readoptions, background_purge_on_iterator_cleanup, FLAG);
    PAIR(readoptions, fill_cache, FLAG);
    PAIR(readoptions, ignore_range_deletions, FLAG);
    PAIR(readoptions, pin_data, FLAG);
    PAIR(readoptions, prefix_same_as_start, FLAG);
    PAIR(readoptions, tailing, FLAG);
    PAIR(readoptions, total_order_seek, FLAG);
    PAIR(readoptions, verify_checksums, FLAG);
    PAIR(readoptions, deadline, NUMBER);
    PAIR(readoptions, io_timeout, NUMBER);
    PAIR(readoptions, max_skippable_internal_keys, NUMBER);
    PAIR(readoptions, readahead_size, NUMBER);
    PAIR(readoptions, read_tier, CHOICE);
    rocksdb_readoptions_destroy(it);
}

static void sst_file_manager_pairs(void) {
    rocksdb_sst_file_manager_t *it = rocksdb_sst_file_manager_create(rocksdb_create_default_env());
    PAIR(sst_file_manager, delete_rate_bytes_per_second, NUMBER);
    PAIR(sst_file_manager, max_trash_db_ratio, REAL);
    rocksdb_sst_file_manager_destroy(it);
}

static void universal_compaction_options_pairs(void) {
    rocksdb_universal_compaction_options_t *it = rocksdb_universal_compaction_options_create();
    PAIR(universal_compaction_options, compression_size_percent, NUMBER);
    PAIR(universal_compaction_options, max_merge_width, NUMBER);
    PAIR(universal_compaction_options, max_size_amplification_percent, NUMBER);
    PAIR(universal_compaction_options, min_merge_width, NUMBER);
    PAIR(universal_compaction_options, size_ratio, NUMBER);
    PAIR(universal_compaction_options, stop_style, CHOICE);
    rocksdb_universal_compaction_options_destroy(it);
}

static void wait_for_compact_options_pairs(void) {
    rocksdb_wait_for_compact_options_t *it = rocksdb_wait_for_compact_options_create();
    PAIR(wait_for_compact_options, abort_on_pause, FLAG);
    PAIR(wait_for_compact_options, close_db, FLAG);
    PAIR(wait_for_compact_options, flush, FLAG);
    PAIR(wait_for_compact_options, timeout, NUMBER);
    rocksdb_wait_for_compact_options_destroy(it);
}

static void writeoptions_pairs(void) {
    rocksdb_writeoptions_t *it = rocksdb_writeoptions_create();
    PAIR(writeoptions, ignore_missing_column_families, FLAG);
    PAIR(writeoptions, low_pri, FLAG);
    PAIR(writeoptions, memtable_insert_hint_per_batch, FLAG);
    PAIR(writeoptions, no_slowdown, FLAG);
    PAIR(writeoptions, sync, FLAG);
    rocksdb_writeoptions_destroy(it);
}

// The names or the arguments of these follow no rule.
static void other_pairs(void) {
    rocksdb_options_t *it = rocksdb_options_create();
    CHECK("readahead", rocksdb_options_get_compaction_readahead_size(it), rocksdb_options_compaction_readahead_size(it, value), NUMBER);
    CHECK("trainer", rocksdb_options_get_bottommost_compression_options_use_zstd_dict_trainer(it),
          rocksdb_options_set_bottommost_compression_options_use_zstd_dict_trainer(it, value, 1), FLAG);
    rocksdb_options_enable_statistics(it);
    PAIR(options, statistics_level, FEW);
    rocksdb_options_destroy(it);
    rocksdb_writeoptions_t *how = rocksdb_writeoptions_create();
    CHECK("log", rocksdb_writeoptions_get_disable_WAL(how), rocksdb_writeoptions_disable_WAL(how, value), FLAG);
    rocksdb_writeoptions_destroy(how);
}

static void options_from_text(void) {
    const char *text = "{{compaction_pri=kRoundRobin; max_open_files=-1; arena_block_size=4M; blob_compression_type=kZSTD; "
                       "compression_opts.parallel_threads=3; table_factory.block_size=8192; enable_blob_files=true;}}";
    rocksdb_options_t *base = rocksdb_options_create(), *it = rocksdb_options_create();
    MUST(rocksdb_get_options_from_string(base, text, it, &error));
    printf("text: %d %d %zu %d %d %d\n", rocksdb_options_get_compaction_pri(it), rocksdb_options_get_max_open_files(it),
           rocksdb_options_get_arena_block_size(it), rocksdb_options_get_blob_compression_type(it),
           rocksdb_options_get_compression_options_parallel_threads(it), rocksdb_options_get_enable_blob_files(it));
    rocksdb_options_destroy(base);
    rocksdb_options_destroy(it);
}

void check_pairs(void) {
    backup_engine_options_pairs();
    compactoptions_pairs();
    env_pairs();
    fifo_compaction_options_pairs();
    flushoptions_pairs();
    options_pairs();
    readoptions_pairs();
    sst_file_manager_pairs();
    universal_compaction_options_pairs();
    wait_for_compact_options_pairs();
    writeoptions_pairs();
    other_pairs();
    options_from_text();
}
