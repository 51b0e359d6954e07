//! The options of single calls.

use crate::handles::*;
use crate::noted::NOTES;
use std::ffi::{c_char, c_int};
use std::time::Duration;

create_and_destroy! {
    rocksdb_flushwaloptions_t: rocksdb_flushwaloptions_create, rocksdb_flushwaloptions_destroy;
    rocksdb_optimistictransactiondb_options_t: rocksdb_optimistictransactiondb_options_create, rocksdb_optimistictransactiondb_options_destroy;
    rocksdb_size_approximation_options_t: rocksdb_size_approximation_options_create, rocksdb_size_approximation_options_destroy;
    rocksdb_wal_readoptions_t: rocksdb_wal_readoptions_create, rocksdb_wal_readoptions_destroy;
    rocksdb_readoptions_t: rocksdb_readoptions_create, rocksdb_readoptions_destroy;
    rocksdb_writeoptions_t: rocksdb_writeoptions_create, rocksdb_writeoptions_destroy;
    rocksdb_flushoptions_t: rocksdb_flushoptions_create, rocksdb_flushoptions_destroy;
    rocksdb_compactoptions_t: rocksdb_compactoptions_create, rocksdb_compactoptions_destroy;
    rocksdb_wait_for_compact_options_t: rocksdb_wait_for_compact_options_create, rocksdb_wait_for_compact_options_destroy;
    rocksdb_transaction_options_t: rocksdb_transaction_options_create, rocksdb_transaction_options_destroy;
    rocksdb_transactiondb_options_t: rocksdb_transactiondb_options_create, rocksdb_transactiondb_options_destroy;
    rocksdb_optimistictransaction_options_t: rocksdb_optimistictransaction_options_create, rocksdb_optimistictransaction_options_destroy;
}

/// A negative time is none.
fn millis(time: i64) -> Option<Duration> {
    time.try_into().ok().map(Duration::from_millis)
}

functions! {
    fn rocksdb_readoptions_set_snapshot(options: &mut rocksdb_readoptions_t, snapshot: Lent<rocksdb_snapshot_t>) {
        options.refer_to_snapshot(snapshot.as_ref())
    }
    fn rocksdb_readoptions_set_iterate_lower_bound(options: &mut rocksdb_readoptions_t, key: kept bytes) {
        options.lower_bound.set(key)
    }
    fn rocksdb_readoptions_set_iterate_upper_bound(options: &mut rocksdb_readoptions_t, key: kept bytes) {
        options.upper_bound.set(key)
    }
    fn rocksdb_readoptions_set_timestamp(options: &mut rocksdb_readoptions_t, time: ?bytes) {
        options.has_timestamp = time.is_some()
    }
    fn rocksdb_readoptions_set_iter_start_ts(options: &mut rocksdb_readoptions_t, time: ?bytes) {
        options.has_timestamp |= time.is_some()
    }
}

noted! {
    Read, rocksdb_readoptions_t, options:
    rocksdb_readoptions_set_fill_cache, rocksdb_readoptions_get_fill_cache(yes: u8 = 1) => options.set_fill_cache(yes != 0);
    rocksdb_readoptions_set_prefix_same_as_start, rocksdb_readoptions_get_prefix_same_as_start(yes: u8 = 0) => options.prefix_same_as_start = yes != 0;
    rocksdb_readoptions_set_tailing, rocksdb_readoptions_get_tailing(yes: u8 = 0) => options.tailing = yes != 0;
    rocksdb_readoptions_set_read_tier, rocksdb_readoptions_get_read_tier(tier: c_int = 0) =>
        (options.reads_only_memory, options.reads_one_tier) = (tier == 1, tier > 1);
    rocksdb_readoptions_set_pin_data, rocksdb_readoptions_get_pin_data(yes: u8 = 0) => options.pin_data = yes != 0;
    rocksdb_readoptions_set_async_io, rocksdb_readoptions_get_async_io(yes: u8 = 0);
    rocksdb_readoptions_set_background_purge_on_iterator_cleanup, rocksdb_readoptions_get_background_purge_on_iterator_cleanup(yes: u8 = 0);
    rocksdb_readoptions_set_deadline, rocksdb_readoptions_get_deadline(micros: u64 = 0);
    rocksdb_readoptions_set_ignore_range_deletions, rocksdb_readoptions_get_ignore_range_deletions(yes: u8 = 0);
    rocksdb_readoptions_set_io_timeout, rocksdb_readoptions_get_io_timeout(micros: u64 = 0);
    rocksdb_readoptions_set_max_skippable_internal_keys, rocksdb_readoptions_get_max_skippable_internal_keys(count: u64 = 0);
    rocksdb_readoptions_set_readahead_size, rocksdb_readoptions_get_readahead_size(len: usize = 0);
    rocksdb_readoptions_set_total_order_seek, rocksdb_readoptions_get_total_order_seek(yes: u8 = 0);
    rocksdb_readoptions_set_verify_checksums, rocksdb_readoptions_get_verify_checksums(yes: u8 = 1);
    rocksdb_readoptions_set_adaptive_readahead, rocksdb_readoptions_get_adaptive_readahead(yes: u8 = 0);
    rocksdb_readoptions_set_allow_unprepared_value, rocksdb_readoptions_get_allow_unprepared_value(yes: u8 = 0);
    rocksdb_readoptions_set_auto_prefix_mode, rocksdb_readoptions_get_auto_prefix_mode(yes: u8 = 0);
    rocksdb_readoptions_set_auto_readahead_size, rocksdb_readoptions_get_auto_readahead_size(yes: u8 = 1);
    rocksdb_readoptions_set_auto_refresh_iterator_with_snapshot, rocksdb_readoptions_get_auto_refresh_iterator_with_snapshot(yes: u8 = 0);
    rocksdb_readoptions_set_io_activity, rocksdb_readoptions_get_io_activity(value: c_int = 255);
    rocksdb_readoptions_set_merge_operand_count_threshold, rocksdb_readoptions_get_merge_operand_count_threshold(value: usize = 0);
    rocksdb_readoptions_set_optimize_multiget_for_io, rocksdb_readoptions_get_optimize_multiget_for_io(yes: u8 = 1);
    rocksdb_readoptions_set_rate_limiter_priority, rocksdb_readoptions_get_rate_limiter_priority(value: c_int = 4);
    rocksdb_readoptions_set_value_size_soft_limit, rocksdb_readoptions_get_value_size_soft_limit(len: u64 = u64::MAX) => options.value_size_soft_limit = Some(len);
}

const THRESHOLD: usize = Read::rocksdb_readoptions_get_merge_operand_count_threshold as usize;

functions! {
    fn rocksdb_readoptions_has_merge_operand_count_threshold(options: &rocksdb_readoptions_t) -> u8 {
        options.noted::<usize>(THRESHOLD).is_some().into()
    }
    fn rocksdb_readoptions_clear_merge_operand_count_threshold(options: &mut rocksdb_readoptions_t) { options.forget(THRESHOLD) }
    fn rocksdb_readoptions_set_request_id(options: &mut rocksdb_readoptions_t, id: ?bytes) { options.request_id = id.map(Into::into) }
    fn rocksdb_readoptions_clear_request_id(options: &mut rocksdb_readoptions_t) { options.request_id = None }
    fn rocksdb_readoptions_get_request_id(options: &rocksdb_readoptions_t, len: out usize) -> *const c_char {
        len.lend_or_null(options.request_id.as_deref())
    }
}

noted! {
    Write, rocksdb_writeoptions_t, options:
    rocksdb_writeoptions_set_sync, rocksdb_writeoptions_get_sync(yes: u8 = 0) => options.sync = yes != 0;
    rocksdb_writeoptions_set_no_slowdown, rocksdb_writeoptions_get_no_slowdown(yes: u8 = 0) => options.no_slowdown = yes != 0;
    rocksdb_writeoptions_set_ignore_missing_column_families, rocksdb_writeoptions_get_ignore_missing_column_families(yes: u8 = 0) => options.ignore_missing_column_families = yes != 0;
    rocksdb_writeoptions_set_low_pri, rocksdb_writeoptions_get_low_pri(yes: u8 = 0);
    rocksdb_writeoptions_set_memtable_insert_hint_per_batch, rocksdb_writeoptions_get_memtable_insert_hint_per_batch(yes: u8 = 0);
    rocksdb_writeoptions_set_io_activity, rocksdb_writeoptions_get_io_activity(value: c_int = 255);
    rocksdb_writeoptions_set_protection_bytes_per_key, rocksdb_writeoptions_get_protection_bytes_per_key(value: usize = 0);
    rocksdb_writeoptions_set_rate_limiter_priority, rocksdb_writeoptions_get_rate_limiter_priority(value: c_int = 4);
}

functions! {
    fn rocksdb_writeoptions_disable_WAL(options: &mut rocksdb_writeoptions_t, yes: c_int) { options.disable_wal = yes != 0 }
    fn rocksdb_writeoptions_get_disable_WAL(options: &rocksdb_writeoptions_t) -> u8 { options.disable_wal.into() }
}

noted! {
    Flush, rocksdb_flushoptions_t, options:
    rocksdb_flushoptions_set_wait, rocksdb_flushoptions_get_wait(yes: u8 = 1) => options.served.returns_at_once = yes == 0;
    rocksdb_flushoptions_set_allow_write_stall, rocksdb_flushoptions_get_allow_write_stall(yes: u8 = 0);
    rocksdb_flushoptions_set_force_atomic_flush, rocksdb_flushoptions_get_force_atomic_flush(yes: u8 = 0) => options.refuse_if(yes != 0, "force_atomic_flush");
    rocksdb_flushoptions_set_listener_wait, rocksdb_flushoptions_get_listener_wait(yes: u8 = 0) => options.served.waits_for_listeners = yes != 0;
}

noted! {
    Compact, rocksdb_compactoptions_t, options:
    rocksdb_compactoptions_set_allow_write_stall, rocksdb_compactoptions_get_allow_write_stall(yes: u8 = 0);
    rocksdb_compactoptions_set_change_level, rocksdb_compactoptions_get_change_level(yes: u8 = 0);
    rocksdb_compactoptions_set_exclusive_manual_compaction, rocksdb_compactoptions_get_exclusive_manual_compaction(yes: u8 = 0);
    rocksdb_compactoptions_set_max_subcompactions, rocksdb_compactoptions_get_max_subcompactions(count: c_int = 0);
    rocksdb_compactoptions_set_target_level, rocksdb_compactoptions_get_target_level(level: c_int = -1);
    rocksdb_compactoptions_set_target_path_id, rocksdb_compactoptions_get_target_path_id(id: c_int = 0);
    rocksdb_compactoptions_set_blob_garbage_collection_age_cutoff, rocksdb_compactoptions_get_blob_garbage_collection_age_cutoff(value: f64 = -1.0);
    rocksdb_compactoptions_set_blob_garbage_collection_policy, rocksdb_compactoptions_get_blob_garbage_collection_policy(value: c_int = 2);
}

/// This byte is a choice, and no flag. It has the last slot.
const BOTTOMMOST: usize = NOTES - 1;

functions! {
    fn rocksdb_compactoptions_set_bottommost_level_compaction(options: &mut rocksdb_compactoptions_t, choice: u8) {
        options.note(BOTTOMMOST, u32::from(choice))
    }
    fn rocksdb_compactoptions_get_bottommost_level_compaction(options: &rocksdb_compactoptions_t) -> u8 {
        options.noted(BOTTOMMOST).map_or(1, |choice: u32| choice as u8)
    }
}

ignored! { rocksdb_compactoptions_t: rocksdb_compactoptions_set_full_history_ts_low(*mut c_char, usize) }

noted! {
    Wait, rocksdb_wait_for_compact_options_t, options:
    rocksdb_wait_for_compact_options_set_flush, rocksdb_wait_for_compact_options_get_flush(yes: u8 = 0) => options.flush = yes != 0;
    rocksdb_wait_for_compact_options_set_close_db, rocksdb_wait_for_compact_options_get_close_db(yes: u8 = 0) => options.closes = yes != 0;
    rocksdb_wait_for_compact_options_set_timeout, rocksdb_wait_for_compact_options_get_timeout(micros: u64 = 0) => options.timeout = (micros > 0).then(|| Duration::from_micros(micros));
    rocksdb_wait_for_compact_options_set_abort_on_pause, rocksdb_wait_for_compact_options_get_abort_on_pause(yes: u8 = 0);
    rocksdb_wait_for_compact_options_set_wait_for_purge, rocksdb_wait_for_compact_options_get_wait_for_purge(yes: u8 = 0);
}

noted! {
    FlushWalSlots, rocksdb_flushwaloptions_t, options:
    rocksdb_flushwaloptions_set_rate_limiter_priority, rocksdb_flushwaloptions_get_rate_limiter_priority(value: c_int = 4);
    rocksdb_flushwaloptions_set_sync, rocksdb_flushwaloptions_get_sync(yes: u8 = 0) => **options = yes != 0;
}

noted! {
    OptimisticTransactionSlots, rocksdb_optimistictransaction_options_t, options:
    rocksdb_optimistictransaction_options_set_set_snapshot, rocksdb_optimistictransaction_options_get_set_snapshot(yes: u8 = 0) => options.set_snapshot = yes != 0;
}

noted! {
    OptimisticTransactionDbSlots, rocksdb_optimistictransactiondb_options_t, options:
    rocksdb_optimistictransactiondb_options_set_occ_lock_buckets, rocksdb_optimistictransactiondb_options_get_occ_lock_buckets(value: u32 = 1 << 20);
    rocksdb_optimistictransactiondb_options_set_validate_policy, rocksdb_optimistictransactiondb_options_get_validate_policy(value: c_int = 1);
}

noted! {
    SizeApproximationSlots, rocksdb_size_approximation_options_t, options:
    rocksdb_size_approximation_options_set_files_size_error_margin, rocksdb_size_approximation_options_get_files_size_error_margin(value: f64 = -1.0);
    rocksdb_size_approximation_options_set_include_blob_files, rocksdb_size_approximation_options_get_include_blob_files(yes: u8 = 0);
    rocksdb_size_approximation_options_set_include_files, rocksdb_size_approximation_options_get_include_files(yes: u8 = 1) => options.skips_tables = yes == 0;
    rocksdb_size_approximation_options_set_include_memtables, rocksdb_size_approximation_options_get_include_memtables(yes: u8 = 0) => options.counts_memtables = yes != 0;
}

noted! {
    TransactionSlots, rocksdb_transaction_options_t, options:
    rocksdb_transaction_options_set_commit_bypass_memtable, rocksdb_transaction_options_get_commit_bypass_memtable(yes: u8 = 0);
    rocksdb_transaction_options_set_deadlock_detect, rocksdb_transaction_options_get_deadlock_detect(yes: u8 = 0) => options.served.deadlock_detect = yes != 0;
    rocksdb_transaction_options_set_deadlock_detect_depth, rocksdb_transaction_options_get_deadlock_detect_depth(value: i64 = 50);
    rocksdb_transaction_options_set_deadlock_timeout_us, rocksdb_transaction_options_get_deadlock_timeout_us(value: i64 = 500);
    rocksdb_transaction_options_set_expiration, rocksdb_transaction_options_get_expiration(time: i64 = -1) => options.served.expiration = millis(time);
    rocksdb_transaction_options_set_large_txn_commit_optimize_byte_threshold, rocksdb_transaction_options_get_large_txn_commit_optimize_byte_threshold(value: u64 = 0);
    rocksdb_transaction_options_set_large_txn_commit_optimize_threshold, rocksdb_transaction_options_get_large_txn_commit_optimize_threshold(value: u32 = 0);
    rocksdb_transaction_options_set_lock_timeout, rocksdb_transaction_options_get_lock_timeout(time: i64 = -1) => options.served.lock_timeout = millis(time);
    rocksdb_transaction_options_set_max_write_batch_size, rocksdb_transaction_options_get_max_write_batch_size(len: usize = 0) => options.served.max_write_batch_size = len;
    rocksdb_transaction_options_set_set_snapshot, rocksdb_transaction_options_get_set_snapshot(yes: u8 = 0) => options.served.set_snapshot = yes != 0;
    rocksdb_transaction_options_set_skip_concurrency_control, rocksdb_transaction_options_get_skip_concurrency_control(yes: u8 = 0) => options.refuse_if(yes != 0, "skip_concurrency_control");
    rocksdb_transaction_options_set_skip_prepare, rocksdb_transaction_options_get_skip_prepare(yes: u8 = 1) => options.served.needs_prepare = yes == 0;
    rocksdb_transaction_options_set_use_only_the_last_commit_time_batch_for_recovery, rocksdb_transaction_options_get_use_only_the_last_commit_time_batch_for_recovery(yes: u8 = 0);
    rocksdb_transaction_options_set_write_batch_flush_threshold, rocksdb_transaction_options_get_write_batch_flush_threshold(value: i64 = -1);
    rocksdb_transaction_options_set_write_batch_track_timestamp_size, rocksdb_transaction_options_get_write_batch_track_timestamp_size(yes: u8 = 0);
}

noted! {
    TransactionDbSlots, rocksdb_transactiondb_options_t, options:
    rocksdb_transactiondb_options_set_default_lock_timeout, rocksdb_transactiondb_options_get_default_lock_timeout(time: i64 = 1000) => options.served.default_lock_timeout = millis(time);
    rocksdb_transactiondb_options_set_default_write_batch_flush_threshold, rocksdb_transactiondb_options_get_default_write_batch_flush_threshold(value: i64 = 0);
    rocksdb_transactiondb_options_set_enable_udt_validation, rocksdb_transactiondb_options_get_enable_udt_validation(yes: u8 = 1);
    rocksdb_transactiondb_options_set_max_num_deadlocks, rocksdb_transactiondb_options_get_max_num_deadlocks(value: u32 = 5);
    rocksdb_transactiondb_options_set_max_num_locks, rocksdb_transactiondb_options_get_max_num_locks(limit: i64 = -1) => options.served.max_num_locks = limit.try_into().ok().filter(|limit| *limit > 0);
    rocksdb_transactiondb_options_set_num_stripes, rocksdb_transactiondb_options_get_num_stripes(value: usize = 16);
    rocksdb_transactiondb_options_set_rollback_merge_operands, rocksdb_transactiondb_options_get_rollback_merge_operands(yes: u8 = 0);
    rocksdb_transactiondb_options_set_skip_concurrency_control, rocksdb_transactiondb_options_get_skip_concurrency_control(yes: u8 = 0) => options.refuse_if(yes != 0, "skip_concurrency_control");
    rocksdb_transactiondb_options_set_transaction_lock_timeout, rocksdb_transactiondb_options_get_transaction_lock_timeout(time: i64 = 1000) => options.served.transaction_lock_timeout = millis(time);
    rocksdb_transactiondb_options_set_txn_commit_bypass_memtable_threshold, rocksdb_transactiondb_options_get_txn_commit_bypass_memtable_threshold(value: u32 = u32::MAX);
    rocksdb_transactiondb_options_set_use_per_key_point_lock_mgr, rocksdb_transactiondb_options_get_use_per_key_point_lock_mgr(yes: u8 = 0);
    rocksdb_transactiondb_options_set_write_policy, rocksdb_transactiondb_options_get_write_policy(policy: c_int = 0) => options.refuse_if(policy != 0, "write_policy");
}

noted! {
    WalReadSlots, rocksdb_wal_readoptions_t, options:
    rocksdb_wal_readoptions_set_verify_checksums, rocksdb_wal_readoptions_get_verify_checksums(yes: u8 = 1);
}

unrecorded! {
    rocksdb_readoptions_t:
    rocksdb_readoptions_get_table_index_factory_name() -> text;
}

ignored! { rocksdb_optimistictransactiondb_options_t: rocksdb_optimistictransactiondb_options_set_shared_lock_buckets(*mut rocksdb_optimistictransactiondb_lock_buckets_t) }

ignored! {
    rocksdb_readoptions_t:
    rocksdb_readoptions_clear_table_index_factory()
    rocksdb_readoptions_set_managed(u8)
}
