//! Write batches with an index.

use crate::boundary::{Lent, give, give_plain};
use crate::callbacks::rocksdb_comparator_t;
use crate::handles::*;
use crate::lock;
use crate::reads::{Found, copied, pinned};
use esker_rocksdb::Write::{Delete, DeleteRange, LogData, Merge, Put, SingleDelete};
use esker_rocksdb::{Family, IndexedBatch, Iter, ReadOptions, Status, Store};
use std::ffi::{c_char, c_int};
use std::ptr::null_mut;
use std::sync::{Arc, Mutex};

type Cf = rocksdb_column_family_handle_t;
type Wi = rocksdb_writebatch_wi_t;
type Read = rocksdb_readoptions_t;
type Base = rocksdb_iterator_t;

/// The value of a key in the store, with the batch above it.
pub(crate) fn get(
    batch: &Mutex<IndexedBatch>,
    db: &Store,
    options: &ReadOptions,
    family: &Family,
    key: &[u8],
) -> Found {
    lock(batch).value(family, key, || db.get(options, family, key))
}

/// The bounds of `options` hold for the batch.
pub(crate) fn above(
    batch: Arc<Mutex<IndexedBatch>>,
    base: Option<Box<Iter>>,
    family: u32,
    options: &ReadOptions,
) -> *mut Base {
    base.map_or(null_mut(), |base| give(base.with_writes(batch, family, options)))
}

releases! { rocksdb_writebatch_wi_destroy(; Wi); }

functions! {
    fn rocksdb_writebatch_wi_create(_reserved: usize, _overwrites: u8) -> *mut Wi { give_plain(Lent::keeping(Mutex::default())) }
    fn rocksdb_writebatch_wi_create_with_params(
        comparator: ?&rocksdb_comparator_t, _reserved: usize, _overwrites: u8, limit: usize, _protection: usize
    ) -> *mut Wi {
        let mut batch = IndexedBatch::default();
        if limit > 0 || comparator.is_some() {
            batch.refuse(Status::refused("batches with `max_bytes` or a comparator"));
        }
        give_plain(Lent::keeping(Mutex::new(batch)))
    }
    fn rocksdb_writebatch_wi_clear(batch: &Lent<Wi>) { lock(&batch).clear() }
    fn rocksdb_writebatch_wi_count(batch: &Lent<Wi>) -> c_int { lock(&batch).batch().count() as c_int }
    fn rocksdb_writebatch_wi_data(batch: &Lent<Wi>, len: out usize) -> *const c_char { len.lend(lock(&batch).batch().data()) }
    fn rocksdb_writebatch_wi_set_save_point(batch: &Lent<Wi>) { lock(&batch).set_savepoint() }
    fn rocksdb_writebatch_wi_rollback_to_save_point(batch: &Lent<Wi>), fails { lock(&batch).roll_back() }
    fn rocksdb_write_writebatch_wi(db: &rocksdb_t, how: &rocksdb_writeoptions_t, batch: &Lent<Wi>), fails {
        db.write(how, lock(&batch).batch())
    }

    fn rocksdb_writebatch_wi_put(batch: &Lent<Wi>, key: bytes, value: bytes) { lock(&batch).add(Put, 0, key, value) }
    fn rocksdb_writebatch_wi_put_cf(batch: &Lent<Wi>, family: &Cf, key: bytes, value: bytes) {
        lock(&batch).add(Put, family.id(), key, value)
    }
    fn rocksdb_writebatch_wi_merge(batch: &Lent<Wi>, key: bytes, value: bytes) { lock(&batch).add(Merge, 0, key, value) }
    fn rocksdb_writebatch_wi_merge_cf(batch: &Lent<Wi>, family: &Cf, key: bytes, value: bytes) {
        lock(&batch).add(Merge, family.id(), key, value)
    }
    fn rocksdb_writebatch_wi_delete(batch: &Lent<Wi>, key: bytes) { lock(&batch).add(Delete, 0, key, &[]) }
    fn rocksdb_writebatch_wi_delete_cf(batch: &Lent<Wi>, family: &Cf, key: bytes) {
        lock(&batch).add(Delete, family.id(), key, &[])
    }
    fn rocksdb_writebatch_wi_singledelete(batch: &Lent<Wi>, key: bytes) { lock(&batch).add(SingleDelete, 0, key, &[]) }
    fn rocksdb_writebatch_wi_singledelete_cf(batch: &Lent<Wi>, family: &Cf, key: bytes) {
        lock(&batch).add(SingleDelete, family.id(), key, &[])
    }
    fn rocksdb_writebatch_wi_delete_range(batch: &Lent<Wi>, start: bytes, end: bytes) { lock(&batch).add(DeleteRange, 0, start, end) }
    fn rocksdb_writebatch_wi_delete_range_cf(batch: &Lent<Wi>, family: &Cf, start: bytes, end: bytes) {
        lock(&batch).add(DeleteRange, family.id(), start, end)
    }
    fn rocksdb_writebatch_wi_putv(batch: &Lent<Wi>, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        lock(&batch).add(Put, 0, &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_wi_putv_cf(batch: &Lent<Wi>, family: &Cf, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        lock(&batch).add(Put, family.id(), &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_wi_mergev(batch: &Lent<Wi>, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        lock(&batch).add(Merge, 0, &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_wi_mergev_cf(batch: &Lent<Wi>, family: &Cf, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        lock(&batch).add(Merge, family.id(), &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_wi_deletev(batch: &Lent<Wi>, n: c_int, key: [bytes; n]) {
        lock(&batch).add(Delete, 0, &key.concat(), &[])
    }
    fn rocksdb_writebatch_wi_deletev_cf(batch: &Lent<Wi>, family: &Cf, n: c_int, key: [bytes; n]) {
        lock(&batch).add(Delete, family.id(), &key.concat(), &[])
    }
    fn rocksdb_writebatch_wi_delete_rangev(batch: &Lent<Wi>, n: c_int, start: [bytes; n], end: [bytes; n]) {
        lock(&batch).add(DeleteRange, 0, &start.concat(), &end.concat())
    }
    fn rocksdb_writebatch_wi_delete_rangev_cf(batch: &Lent<Wi>, family: &Cf, n: c_int, start: [bytes; n], end: [bytes; n]) {
        lock(&batch).add(DeleteRange, family.id(), &start.concat(), &end.concat())
    }
    fn rocksdb_writebatch_wi_put_log_data(batch: &Lent<Wi>, data: bytes) { lock(&batch).add(LogData, 0, data, &[]) }

    fn rocksdb_writebatch_wi_get_from_batch(
        batch: &Lent<Wi>, _options: ?&rocksdb_options_t, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(lock(&batch).own_value(None, key), len)
    }
    fn rocksdb_writebatch_wi_get_from_batch_cf(
        batch: &Lent<Wi>, _options: ?&rocksdb_options_t, family: &Cf, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(lock(&batch).own_value(Some(family), key), len)
    }
    fn rocksdb_writebatch_wi_get_from_batch_and_db(
        batch: &Lent<Wi>, db: &rocksdb_t, options: &Read, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(get(&batch, db, options, db.default_family(), key), len)
    }
    fn rocksdb_writebatch_wi_get_from_batch_and_db_cf(
        batch: &Lent<Wi>, db: &rocksdb_t, options: &Read, family: &Cf, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(get(&batch, db, options, family, key), len)
    }
    fn rocksdb_writebatch_wi_get_pinned_from_batch_and_db(
        batch: &Lent<Wi>, db: &rocksdb_t, options: &Read, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(get(&batch, db, options, db.default_family(), key))
    }
    fn rocksdb_writebatch_wi_get_pinned_from_batch_and_db_cf(
        batch: &Lent<Wi>, db: &rocksdb_t, options: &Read, family: &Cf, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(get(&batch, db, options, family, key))
    }

    fn rocksdb_writebatch_wi_create_iterator_with_base(batch: &Lent<Wi>, base: Box<Base>) -> *mut Base {
        above(batch, base, 0, &ReadOptions::default())
    }
    fn rocksdb_writebatch_wi_create_iterator_with_base_readopts(batch: &Lent<Wi>, base: Box<Base>, options: ?&Read) -> *mut Base {
        above(batch, base, 0, options.map_or(&ReadOptions::default(), |options| options))
    }
    fn rocksdb_writebatch_wi_create_iterator_with_base_cf(batch: &Lent<Wi>, base: Box<Base>, family: &Cf) -> *mut Base {
        above(batch, base, family.id(), &ReadOptions::default())
    }
    fn rocksdb_writebatch_wi_create_iterator_with_base_cf_readopts(
        batch: &Lent<Wi>, base: Box<Base>, family: &Cf, options: ?&Read
    ) -> *mut Base {
        above(batch, base, family.id(), options.map_or(&ReadOptions::default(), |options| options))
    }
}
