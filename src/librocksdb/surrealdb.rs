//! The interface of the crate `surrealdb-librocksdb-sys`, without its features for clouds and for encryption.

use esker_rocksdb::Status;
use std::ffi::{c_char, c_int};

pub use crate::*;

functions! {
    fn rocksdb_options_set_initial_table_load_limit(options: &mut rocksdb_options_t, count: c_int) {
        options.set("initial_table_load_limit", count)
    }
    fn rocksdb_options_get_initial_table_load_limit(options: &rocksdb_options_t) -> c_int {
        options.integer("initial_table_load_limit").map_or(16, |count| count as c_int)
    }
    fn rocksdb_writebatch_delete_range_cf_with_ts(
        batch: &mut rocksdb_writebatch_t, _family: &rocksdb_column_family_handle_t, _start: bytes, _end: bytes, _time: bytes
    ) {
        batch.refuse(Status::refused("user timestamps"))
    }
}

ignored! { rocksdb_options_t: rocksdb_options_set_read_replica_wal_sources(u32) }

refused! {
    rocksdb_delete_range_cf_with_ts(
        *mut rocksdb_t, *const rocksdb_writeoptions_t, *mut rocksdb_column_family_handle_t, *const c_char, usize, *const c_char,
        usize, *const c_char, usize
    );
    rocksdb_delete_range_with_ts(
        *mut rocksdb_t, *const rocksdb_writeoptions_t, *const c_char, usize, *const c_char, usize, *const c_char, usize
    );
    rocksdb_open_as_read_replica(*const rocksdb_options_t, *const c_char, *const c_char) -> *mut rocksdb_t;
    rocksdb_open_as_read_replica_column_families(
        *const rocksdb_options_t, *const c_char, *const c_char, c_int, *const *const c_char, *const *const rocksdb_options_t,
        *mut *mut rocksdb_column_family_handle_t
    ) -> *mut rocksdb_t;
    rocksdb_read_replica_try_catch_up(*mut rocksdb_t);
}
