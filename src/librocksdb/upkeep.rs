//! Flushes, compactions, checkpoints, and changes of options.

use crate::boundary::give;
use crate::handles::*;
use crate::noted::Noted;
use esker_rocksdb::{Code, Family, Result, Store};
use std::borrow::Cow;
use std::ffi::c_int;
use std::sync::Arc;

type Cf = rocksdb_column_family_handle_t;
type Flush = rocksdb_flushoptions_t;

fn changes<'a>(names: &'a [Cow<'_, str>], values: &'a [Cow<'_, str>]) -> Vec<(&'a str, &'a str)> {
    names.iter().zip(values).map(|(name, value)| (&**name, &**value)).collect()
}

fn flush(db: &Store, how: Option<&Noted<Checked<FlushOptions>>>, family: &Family) -> Result<()> {
    match how.map(|how| how.check()).transpose()? {
        Some(FlushOptions { returns_at_once: true, .. }) => db.begin_flush(family),
        Some(FlushOptions { waits_for_listeners: true, .. }) => {
            db.flush(family).map(|()| db.wait_for_listeners())
        }
        _ => db.flush(family),
    }
}

/// Undoes one call that has stopped the removal of files, or `all`.
pub(crate) fn allow_removals(db: &Store, all: bool) -> Result<()> {
    while db.keep_files(false)? && all {}
    Ok(())
}

functions! {
    fn rocksdb_flush(db: &rocksdb_t, how: ?&Flush), fails { flush(db, how, db.default_family()) }
    fn rocksdb_flush_cf(db: &rocksdb_t, how: ?&Flush, family: &Cf), fails { flush(db, how, family) }
    fn rocksdb_flush_cfs(db: &rocksdb_t, how: ?&Flush, families: [&mut Cf; n], n: c_int), fails {
        families.iter().try_for_each(|family| flush(db, how, family))
    }
    fn rocksdb_flush_wal(db: &rocksdb_t, sync: u8), fails { db.flush_log(sync != 0) }
    fn rocksdb_transactiondb_flush(db: &rocksdb_transactiondb_t, how: ?&Flush), fails {
        flush(&db.store, how, db.store.default_family())
    }
    fn rocksdb_transactiondb_flush_cf(db: &rocksdb_transactiondb_t, how: ?&Flush, family: &Cf), fails {
        flush(&db.store, how, family)
    }
    fn rocksdb_transactiondb_flush_cfs(
        db: &rocksdb_transactiondb_t, how: ?&Flush, families: [&mut Cf; n], n: c_int
    ), fails {
        families.iter().try_for_each(|family| flush(&db.store, how, family))
    }
    fn rocksdb_transactiondb_flush_wal(db: &rocksdb_transactiondb_t, sync: u8), fails { db.store.flush_log(sync != 0) }
    fn rocksdb_flush_wal_with_options(db: &rocksdb_t, sync: &rocksdb_flushwaloptions_t), fails { db.flush_log(**sync) }
    fn rocksdb_transactiondb_flush_wal_with_options(db: &rocksdb_transactiondb_t, sync: &rocksdb_flushwaloptions_t), fails {
        db.store.flush_log(**sync)
    }

    fn rocksdb_compact_range(db: &rocksdb_t, first: ?bytes, last: ?bytes) {
        _ = db.compact(db.default_family(), first, last)
    }
    fn rocksdb_compact_range_cf(db: &rocksdb_t, family: &Cf, first: ?bytes, last: ?bytes) {
        _ = db.compact(family, first, last)
    }
    fn rocksdb_compact_range_opt(db: &rocksdb_t, _how: ?&rocksdb_compactoptions_t, first: ?bytes, last: ?bytes) {
        _ = db.compact(db.default_family(), first, last)
    }
    fn rocksdb_compact_range_cf_opt(
        db: &rocksdb_t, family: &Cf, _how: ?&rocksdb_compactoptions_t, first: ?bytes, last: ?bytes
    ) {
        _ = db.compact(family, first, last)
    }
    fn rocksdb_wait_for_compact(db: &rocksdb_t, how: &rocksdb_wait_for_compact_options_t), fails {
        db.wait_for_compaction(how.flush, how.timeout)?;
        if how.closes {
            db.close();
        }
        Ok(())
    }
    fn rocksdb_suggest_compact_range(db: &rocksdb_t, first: ?bytes, last: ?bytes), fails {
        db.suggest_compaction(db.default_family(), first, last)
    }
    fn rocksdb_suggest_compact_range_cf(db: &rocksdb_t, family: &Cf, first: ?bytes, last: ?bytes), fails {
        db.suggest_compaction(family, first, last)
    }
    fn rocksdb_disable_manual_compaction(db: &rocksdb_t) { db.pause_manual_compaction(true) }
    fn rocksdb_enable_manual_compaction(db: &rocksdb_t) { db.pause_manual_compaction(false) }
    fn rocksdb_cancel_all_background_work(db: &rocksdb_t, waits: u8) { _ = db.stop_background_work(waits != 0) }

    fn rocksdb_delete_file_in_range(db: &rocksdb_t, first: ?bytes, last: ?bytes), fails {
        db.delete_files(db.default_family(), first, last)
    }
    fn rocksdb_delete_file_in_range_cf(db: &rocksdb_t, family: &Cf, first: ?bytes, last: ?bytes), fails {
        db.delete_files(family, first, last)
    }
    fn rocksdb_disable_file_deletions(db: &rocksdb_t), fails { db.keep_files(true).map(drop) }
    #[cfg(not(feature = "symbols-8"))]
    fn rocksdb_enable_file_deletions(db: &rocksdb_t), fails { allow_removals(db, false) }
    #[cfg(feature = "symbols-8")]
    fn rocksdb_enable_file_deletions(db: &rocksdb_t, force: u8), fails { allow_removals(db, force != 0) }

    fn rocksdb_set_options(db: &rocksdb_t, n: c_int, names: [text; n], values: [text; n]), fails {
        db.set_options(db.default_family(), &changes(&names, &values))
    }
    fn rocksdb_set_options_cf(db: &rocksdb_t, family: &Cf, n: c_int, names: [text; n], values: [text; n]), fails {
        db.set_options(family, &changes(&names, &values))
    }
    fn rocksdb_set_db_options(db: &rocksdb_t, n: c_int, names: [text; n], values: [text; n]), fails {
        db.set_store_options(&changes(&names, &values))
    }

    fn rocksdb_verify_checksum(db: &rocksdb_t), fails { db.verify() }
    fn rocksdb_verify_checksum_with_options(db: &rocksdb_t, _how: ?&rocksdb_readoptions_t), fails { db.verify() }
    fn rocksdb_verify_file_checksums(db: &rocksdb_t), fails { db.verify() }
    fn rocksdb_verify_file_checksums_with_options(db: &rocksdb_t, _how: ?&rocksdb_readoptions_t), fails { db.verify() }
    fn rocksdb_resume(db: &rocksdb_t), fails { db.resume() }

    fn rocksdb_checkpoint_object_create(db: &rocksdb_t) -> *mut rocksdb_checkpoint_t, fails { Ok(give(Arc::downgrade(db))) }
    fn rocksdb_transactiondb_checkpoint_object_create(db: &rocksdb_transactiondb_t) -> *mut rocksdb_checkpoint_t, fails {
        Ok(give(Arc::downgrade(&db.store)))
    }
    fn rocksdb_optimistictransactiondb_checkpoint_object_create(
        db: &rocksdb_optimistictransactiondb_t
    ) -> *mut rocksdb_checkpoint_t, fails {
        Ok(give(Arc::downgrade(db)))
    }
    fn rocksdb_checkpoint_object_destroy(_db: Box<rocksdb_checkpoint_t>) {}
    fn rocksdb_checkpoint_create(db: &rocksdb_checkpoint_t, to: path, flush_from: u64), fails {
        let db = db.upgrade().ok_or_else(|| Code::Shutdown.with("the store is closed"))?;
        db.checkpoint(&to, db.stats().memtable_bytes >= flush_from)
    }
}
