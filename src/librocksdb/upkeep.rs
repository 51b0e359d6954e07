//! Flushes, compactions, checkpoints, and changes of options.

use crate::boundary::give;
use crate::handles::*;
use esker_rocksdb::{Code, Family, Result, Store};
use std::borrow::Cow;
use std::ffi::c_int;
use std::sync::Arc;

type Cf = rocksdb_column_family_handle_t;
type Flush = rocksdb_flushoptions_t;

fn set_options(db: &Store, family: &Family, names: &[Cow<'_, str>], values: &[Cow<'_, str>]) -> Result<()> {
    db.set_options(family, &Vec::from_iter(names.iter().zip(values).map(|(name, value)| (&**name, &**value))))
}

functions! {
    fn rocksdb_flush(db: &rocksdb_t, _how: ?&Flush), fails { db.flush(db.default_family()) }
    fn rocksdb_flush_cf(db: &rocksdb_t, _how: ?&Flush, family: &Cf), fails { db.flush(family) }
    fn rocksdb_flush_cfs(db: &rocksdb_t, _how: ?&Flush, families: [&mut Cf; n], n: c_int), fails {
        families.iter().try_for_each(|family| db.flush(family))
    }
    fn rocksdb_flush_wal(db: &rocksdb_t, sync: u8), fails { db.flush_log(sync != 0) }
    fn rocksdb_transactiondb_flush(db: &rocksdb_transactiondb_t, _how: ?&Flush), fails {
        db.store.flush(db.store.default_family())
    }
    fn rocksdb_transactiondb_flush_cf(db: &rocksdb_transactiondb_t, _how: ?&Flush, family: &Cf), fails {
        db.store.flush(family)
    }
    fn rocksdb_transactiondb_flush_cfs(
        db: &rocksdb_transactiondb_t, _how: ?&Flush, families: [&mut Cf; n], n: c_int
    ), fails {
        families.iter().try_for_each(|family| db.store.flush(family))
    }
    fn rocksdb_transactiondb_flush_wal(db: &rocksdb_transactiondb_t, sync: u8), fails { db.store.flush_log(sync != 0) }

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
    fn rocksdb_enable_file_deletions(db: &rocksdb_t), fails { db.keep_files(false).map(drop) }

    fn rocksdb_set_options(db: &rocksdb_t, n: c_int, names: [text; n], values: [text; n]), fails {
        set_options(db, db.default_family(), &names, &values)
    }
    fn rocksdb_set_options_cf(db: &rocksdb_t, family: &Cf, n: c_int, names: [text; n], values: [text; n]), fails {
        set_options(db, family, &names, &values)
    }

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
