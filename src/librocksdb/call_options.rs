//! The options of single calls.

use crate::handles::*;
use crate::noted::NOTES;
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
}

ignored! { rocksdb_readoptions_t: rocksdb_readoptions_set_auto_readahead_size(u8) }

noted! {
    Write, rocksdb_writeoptions_t, options:
    rocksdb_writeoptions_set_sync, rocksdb_writeoptions_get_sync(yes: u8 = 0) => options.sync = yes != 0;
    rocksdb_writeoptions_set_no_slowdown, rocksdb_writeoptions_get_no_slowdown(yes: u8 = 0) => options.no_slowdown = yes != 0;
    rocksdb_writeoptions_set_ignore_missing_column_families, rocksdb_writeoptions_get_ignore_missing_column_families(yes: u8 = 0) => options.ignore_missing_column_families = yes != 0;
    rocksdb_writeoptions_set_low_pri, rocksdb_writeoptions_get_low_pri(yes: u8 = 0);
    rocksdb_writeoptions_set_memtable_insert_hint_per_batch, rocksdb_writeoptions_get_memtable_insert_hint_per_batch(yes: u8 = 0);
}

functions! {
    fn rocksdb_writeoptions_disable_WAL(options: &mut rocksdb_writeoptions_t, yes: c_int) { options.disable_wal = yes != 0 }
    fn rocksdb_writeoptions_get_disable_WAL(options: &rocksdb_writeoptions_t) -> u8 { options.disable_wal.into() }
}

noted! {
    Flush, rocksdb_flushoptions_t, options:
    rocksdb_flushoptions_set_wait, rocksdb_flushoptions_get_wait(yes: u8 = 1);
}

noted! {
    Compact, rocksdb_compactoptions_t, options:
    rocksdb_compactoptions_set_allow_write_stall, rocksdb_compactoptions_get_allow_write_stall(yes: u8 = 0);
    rocksdb_compactoptions_set_change_level, rocksdb_compactoptions_get_change_level(yes: u8 = 0);
    rocksdb_compactoptions_set_exclusive_manual_compaction, rocksdb_compactoptions_get_exclusive_manual_compaction(yes: u8 = 0);
    rocksdb_compactoptions_set_max_subcompactions, rocksdb_compactoptions_get_max_subcompactions(count: c_int = 0);
    rocksdb_compactoptions_set_target_level, rocksdb_compactoptions_get_target_level(level: c_int = -1);
    rocksdb_compactoptions_set_target_path_id, rocksdb_compactoptions_get_target_path_id(id: c_int = 0);
}

/// This byte is a choice, and no flag. It has the last slot.
const BOTTOMMOST: usize = NOTES - 1;

functions! {
    fn rocksdb_compactoptions_set_bottommost_level_compaction(options: &mut rocksdb_compactoptions_t, choice: u8) {
        options.notes[BOTTOMMOST] = Some(choice.into())
    }
    fn rocksdb_compactoptions_get_bottommost_level_compaction(options: &rocksdb_compactoptions_t) -> u8 {
        options.notes[BOTTOMMOST].map_or(1, |choice| choice as u8)
    }
}

ignored! { rocksdb_compactoptions_t: rocksdb_compactoptions_set_full_history_ts_low(*mut c_char, usize) }

noted! {
    Wait, rocksdb_wait_for_compact_options_t, options:
    rocksdb_wait_for_compact_options_set_flush, rocksdb_wait_for_compact_options_get_flush(yes: u8 = 0) => options.flush = yes != 0;
    rocksdb_wait_for_compact_options_set_close_db, rocksdb_wait_for_compact_options_get_close_db(yes: u8 = 0) => options.closes = yes != 0;
    rocksdb_wait_for_compact_options_set_timeout, rocksdb_wait_for_compact_options_get_timeout(micros: u64 = 0) => options.timeout = (micros > 0).then(|| Duration::from_micros(micros));
    rocksdb_wait_for_compact_options_set_abort_on_pause, rocksdb_wait_for_compact_options_get_abort_on_pause(yes: u8 = 0);
}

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
