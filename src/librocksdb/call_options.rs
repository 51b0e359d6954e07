//! The options of single calls.

use crate::handles::*;
use std::ffi::{c_char, c_int};
use std::time::Duration;

create_and_destroy! {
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
    fn rocksdb_readoptions_set_iterate_lower_bound(options: &mut rocksdb_readoptions_t, key: ?bytes) {
        options.lower_bound = key.map(Into::into)
    }
    fn rocksdb_readoptions_set_iterate_upper_bound(options: &mut rocksdb_readoptions_t, key: ?bytes) {
        options.upper_bound = key.map(Into::into)
    }
    fn rocksdb_readoptions_set_timestamp(options: &mut rocksdb_readoptions_t, time: ?bytes) {
        options.has_timestamp = time.is_some()
    }
    fn rocksdb_readoptions_set_iter_start_ts(options: &mut rocksdb_readoptions_t, time: ?bytes) {
        options.has_timestamp |= time.is_some()
    }
}

setters! {
    rocksdb_readoptions_t, options:
    rocksdb_readoptions_set_fill_cache(yes: u8) => options.set_fill_cache(yes != 0);
    rocksdb_readoptions_set_prefix_same_as_start(yes: u8) => options.prefix_same_as_start = yes != 0;
    rocksdb_readoptions_set_tailing(yes: u8) => options.tailing = yes != 0;
    rocksdb_readoptions_set_read_tier(tier: c_int) => options.reads_one_tier = tier > 1;
}

ignored! {
    rocksdb_readoptions_t:
    rocksdb_readoptions_set_async_io(u8)
    rocksdb_readoptions_set_auto_readahead_size(u8)
    rocksdb_readoptions_set_background_purge_on_iterator_cleanup(u8)
    rocksdb_readoptions_set_deadline(u64)
    rocksdb_readoptions_set_ignore_range_deletions(u8)
    rocksdb_readoptions_set_io_timeout(u64)
    rocksdb_readoptions_set_max_skippable_internal_keys(u64)
    rocksdb_readoptions_set_pin_data(u8)
    rocksdb_readoptions_set_readahead_size(usize)
    rocksdb_readoptions_set_total_order_seek(u8)
    rocksdb_readoptions_set_verify_checksums(u8)
}

setters! {
    rocksdb_writeoptions_t, options:
    rocksdb_writeoptions_set_sync(yes: u8) => options.sync = yes != 0;
    rocksdb_writeoptions_disable_WAL(yes: c_int) => options.disable_wal = yes != 0;
    rocksdb_writeoptions_set_no_slowdown(yes: u8) => options.no_slowdown = yes != 0;
    rocksdb_writeoptions_set_ignore_missing_column_families(yes: u8) => options.ignore_missing_column_families = yes != 0;
}

ignored! { rocksdb_writeoptions_t: rocksdb_writeoptions_set_low_pri(u8) rocksdb_writeoptions_set_memtable_insert_hint_per_batch(u8) }
ignored! { rocksdb_flushoptions_t: rocksdb_flushoptions_set_wait(u8) }

ignored! {
    rocksdb_compactoptions_t:
    rocksdb_compactoptions_set_bottommost_level_compaction(u8)
    rocksdb_compactoptions_set_change_level(u8)
    rocksdb_compactoptions_set_exclusive_manual_compaction(u8)
    rocksdb_compactoptions_set_full_history_ts_low(*mut c_char, usize)
    rocksdb_compactoptions_set_target_level(c_int)
}

setters! {
    rocksdb_wait_for_compact_options_t, options:
    rocksdb_wait_for_compact_options_set_flush(yes: u8) => options.flush = yes != 0;
    rocksdb_wait_for_compact_options_set_timeout(micros: u64) => options.timeout = (micros > 0).then(|| Duration::from_micros(micros));
}

ignored! { rocksdb_wait_for_compact_options_t: rocksdb_wait_for_compact_options_set_abort_on_pause(u8) }

setters! {
    rocksdb_transaction_options_t, options:
    rocksdb_transaction_options_set_set_snapshot(yes: u8) => options.set_snapshot = yes != 0;
    rocksdb_transaction_options_set_deadlock_detect(yes: u8) => options.deadlock_detect = yes != 0;
    rocksdb_transaction_options_set_lock_timeout(time: i64) => options.lock_timeout = millis(time);
    rocksdb_transaction_options_set_expiration(time: i64) => options.expiration = millis(time);
    rocksdb_transaction_options_set_max_write_batch_size(len: usize) => options.max_write_batch_size = len;
    rocksdb_transaction_options_set_skip_prepare(yes: u8) => options.needs_prepare = yes == 0;
}

setters! {
    rocksdb_optimistictransaction_options_t, options:
    rocksdb_optimistictransaction_options_set_set_snapshot(yes: u8) => options.set_snapshot = yes != 0;
}

setters! {
    rocksdb_transactiondb_options_t, options:
    rocksdb_transactiondb_options_set_transaction_lock_timeout(time: i64) => options.transaction_lock_timeout = millis(time);
    rocksdb_transactiondb_options_set_default_lock_timeout(time: i64) => options.default_lock_timeout = millis(time);
    rocksdb_transactiondb_options_set_max_num_locks(limit: i64) => options.max_num_locks = limit.try_into().ok().filter(|limit| *limit > 0);
}

ignored! { rocksdb_transaction_options_t: rocksdb_transaction_options_set_deadlock_detect_depth(i64) }
ignored! { rocksdb_transactiondb_options_t: rocksdb_transactiondb_options_set_num_stripes(usize) }
