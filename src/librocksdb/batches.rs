//! Write batches.

use crate::boundary::give;
use crate::handles::*;
use esker_rocksdb::Write::{Delete, DeleteRange, LogData, Merge, Put, SingleDelete};
use esker_rocksdb::{Batch, Status};
use std::ffi::{c_char, c_int};

type Cf = rocksdb_column_family_handle_t;

create_and_destroy! { rocksdb_writebatch_t: rocksdb_writebatch_create, rocksdb_writebatch_destroy; }

functions! {
    fn rocksdb_writebatch_create_from(data: bytes) -> *mut rocksdb_writebatch_t { give(Batch::from_data(data)) }
    fn rocksdb_writebatch_create_with_params(
        reserved: usize, limit: usize, _protection: usize, timestamp_len: usize
    ) -> *mut rocksdb_writebatch_t {
        let mut batch = Batch::with_capacity(reserved);
        if limit > 0 || timestamp_len > 0 {
            batch.refuse(Status::refused("batches with `max_bytes` or user timestamps"));
        }
        give(batch)
    }
    fn rocksdb_writebatch_clear(batch: &mut rocksdb_writebatch_t) { batch.clear() }
    fn rocksdb_writebatch_count(batch: &rocksdb_writebatch_t) -> c_int { batch.count() as c_int }
    fn rocksdb_writebatch_data(batch: &rocksdb_writebatch_t, len: out usize) -> *const c_char { len.lend(batch.data()) }
    fn rocksdb_writebatch_set_save_point(batch: &mut rocksdb_writebatch_t) { batch.set_savepoint() }
    fn rocksdb_writebatch_pop_save_point(batch: &mut rocksdb_writebatch_t), fails { batch.pop_savepoint(false) }
    fn rocksdb_writebatch_rollback_to_save_point(batch: &mut rocksdb_writebatch_t), fails { batch.pop_savepoint(true) }

    fn rocksdb_writebatch_put(batch: &mut rocksdb_writebatch_t, key: bytes, value: bytes) { batch.add(Put, 0, key, value) }
    fn rocksdb_writebatch_put_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, key: bytes, value: bytes) {
        batch.add(Put, family.id(), key, value)
    }
    fn rocksdb_writebatch_merge(batch: &mut rocksdb_writebatch_t, key: bytes, value: bytes) {
        batch.add(Merge, 0, key, value)
    }
    fn rocksdb_writebatch_merge_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, key: bytes, value: bytes) {
        batch.add(Merge, family.id(), key, value)
    }
    fn rocksdb_writebatch_delete(batch: &mut rocksdb_writebatch_t, key: bytes) { batch.add(Delete, 0, key, &[]) }
    fn rocksdb_writebatch_delete_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, key: bytes) {
        batch.add(Delete, family.id(), key, &[])
    }
    fn rocksdb_writebatch_singledelete(batch: &mut rocksdb_writebatch_t, key: bytes) { batch.add(SingleDelete, 0, key, &[]) }
    fn rocksdb_writebatch_singledelete_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, key: bytes) {
        batch.add(SingleDelete, family.id(), key, &[])
    }
    fn rocksdb_writebatch_delete_range(batch: &mut rocksdb_writebatch_t, start: bytes, end: bytes) {
        batch.add(DeleteRange, 0, start, end)
    }
    fn rocksdb_writebatch_delete_range_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, start: bytes, end: bytes) {
        batch.add(DeleteRange, family.id(), start, end)
    }
    fn rocksdb_writebatch_putv(batch: &mut rocksdb_writebatch_t, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        batch.add(Put, 0, &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_putv_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        batch.add(Put, family.id(), &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_mergev(batch: &mut rocksdb_writebatch_t, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        batch.add(Merge, 0, &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_mergev_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, key: [bytes; n], m: c_int, value: [bytes; m]) {
        batch.add(Merge, family.id(), &key.concat(), &value.concat())
    }
    fn rocksdb_writebatch_deletev(batch: &mut rocksdb_writebatch_t, n: c_int, key: [bytes; n]) {
        batch.add(Delete, 0, &key.concat(), &[])
    }
    fn rocksdb_writebatch_deletev_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, key: [bytes; n]) {
        batch.add(Delete, family.id(), &key.concat(), &[])
    }
    fn rocksdb_writebatch_delete_rangev(batch: &mut rocksdb_writebatch_t, n: c_int, start: [bytes; n], end: [bytes; n]) {
        batch.add(DeleteRange, 0, &start.concat(), &end.concat())
    }
    fn rocksdb_writebatch_delete_rangev_cf(batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, start: [bytes; n], end: [bytes; n]) {
        batch.add(DeleteRange, family.id(), &start.concat(), &end.concat())
    }
    fn rocksdb_writebatch_put_log_data(batch: &mut rocksdb_writebatch_t, data: bytes) { batch.add(LogData, 0, data, &[]) }
    fn rocksdb_writebatch_put_cf_with_ts(
        batch: &mut rocksdb_writebatch_t, _family: &Cf, _key: bytes, _time: bytes, _value: bytes
    ) {
        batch.refuse(Status::refused("user timestamps"))
    }
    fn rocksdb_writebatch_delete_cf_with_ts(batch: &mut rocksdb_writebatch_t, _family: &Cf, _key: bytes, _time: bytes) {
        batch.refuse(Status::refused("user timestamps"))
    }
    fn rocksdb_writebatch_singledelete_cf_with_ts(batch: &mut rocksdb_writebatch_t, _family: &Cf, _key: bytes, _time: bytes) {
        batch.refuse(Status::refused("user timestamps"))
    }
}
