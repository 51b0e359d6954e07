//! Pointers that one handle lends while later calls change that handle. `.ci/deep miri` checks these for
//! undefined behaviour.
#![allow(clippy::undocumented_unsafe_blocks, reason = "each test keeps the contract of RocksDB's header")]

use esker_librocksdb::*;
use std::ffi::c_char;
use std::ptr::null_mut;

/// Makes a call that can fail, and checks that it does not.
fn checked<T>(call: impl FnOnce(*mut *mut c_char) -> T) -> T {
    let mut error = null_mut();
    let result = call(&raw mut error);
    assert!(error.is_null(), "{:?}", unsafe { std::ffi::CStr::from_ptr(error) });
    result
}

/// Runs `test` on a store in memory, which has the keys `a` and `b`. Their values are `old`.
fn with_store(test: impl FnOnce(*mut rocksdb_optimistictransactiondb_t, *mut rocksdb_t)) {
    unsafe {
        let (options, env) = (rocksdb_options_create(), rocksdb_create_mem_env());
        rocksdb_options_set_env(options, env);
        rocksdb_options_set_create_if_missing(options, 1);
        let store = checked(|error| rocksdb_optimistictransactiondb_open(options, c"/store".as_ptr(), error));
        let db = rocksdb_optimistictransactiondb_get_base_db(store);
        put(db, b"a", b"old");
        put(db, b"b", b"old");
        test(store, db);
        rocksdb_optimistictransactiondb_close_base_db(db);
        rocksdb_optimistictransactiondb_close(store);
        rocksdb_options_destroy(options);
        rocksdb_env_destroy(env);
    }
}

fn put(db: *mut rocksdb_t, key: &[u8], value: &[u8]) {
    unsafe {
        let how = rocksdb_writeoptions_create();
        checked(|error| {
            rocksdb_put(db, how, key.as_ptr().cast(), key.len(), value.as_ptr().cast(), value.len(), error)
        });
        rocksdb_writeoptions_destroy(how);
    }
}

#[test]
fn the_snapshot_of_a_transaction_outlasts_its_writes() {
    with_store(|store, db| unsafe {
        let (how, read) = (rocksdb_writeoptions_create(), rocksdb_readoptions_create());
        let options = rocksdb_optimistictransaction_options_create();
        rocksdb_optimistictransaction_options_set_set_snapshot(options, 1);
        let transaction = rocksdb_optimistictransaction_begin(store, how, options, null_mut());
        let snapshot = rocksdb_transaction_get_snapshot(transaction);
        checked(|error| rocksdb_transaction_put(transaction, c"b".as_ptr(), 1, c"own".as_ptr(), 3, error));
        put(db, b"a", b"newer");

        rocksdb_readoptions_set_snapshot(read, snapshot);
        let mut len = 0;
        let value = checked(|error| {
            rocksdb_transaction_get(transaction, read, c"a".as_ptr(), 1, &raw mut len, error)
        });
        assert_eq!(std::slice::from_raw_parts(value.cast::<u8>(), len), b"old");
        checked(|error| rocksdb_transaction_commit(transaction, error));

        rocksdb_free(value.cast());
        rocksdb_free(snapshot.cast_mut().cast());
        rocksdb_transaction_destroy(transaction);
        rocksdb_optimistictransaction_options_destroy(options);
        rocksdb_readoptions_destroy(read);
        rocksdb_writeoptions_destroy(how);
    });
}

#[test]
fn an_iterator_seeks_its_own_key_after_its_snapshot_was_released() {
    with_store(|_, db| unsafe {
        let (read, snapshot) = (rocksdb_readoptions_create(), rocksdb_create_snapshot(db));
        rocksdb_readoptions_set_snapshot(read, snapshot);
        put(db, b"b", b"newer");
        let (iterator, mut len) = (rocksdb_create_iterator(db, read), 0);
        rocksdb_release_snapshot(db, snapshot);
        rocksdb_iter_seek_to_last(iterator);
        let key = rocksdb_iter_key(iterator, &raw mut len);

        rocksdb_iter_seek(iterator, key, len);
        let value = rocksdb_iter_value(iterator, &raw mut len);
        assert_eq!(std::slice::from_raw_parts(value.cast::<u8>(), len), b"old");

        rocksdb_iter_destroy(iterator);
        rocksdb_readoptions_destroy(read);
    });
}

#[test]
fn an_iterator_follows_its_bound_and_keeps_its_moment() {
    with_store(|_, db| unsafe {
        let (read, mut buffers) = (rocksdb_readoptions_create(), *b"bz");
        let [first, second] = [0, 1].map({
            let start = buffers.as_mut_ptr();
            move |at| start.add(at)
        });
        rocksdb_readoptions_set_iterate_upper_bound(read, first.cast(), 1);
        let iter = rocksdb_create_iterator(db, read);
        let count = || {
            rocksdb_iter_seek_to_first(iter);
            std::iter::from_fn(|| (rocksdb_iter_valid(iter) != 0).then(|| rocksdb_iter_next(iter))).count()
        };
        put(db, b"c", b"later");
        assert_eq!(count(), 1);
        rocksdb_readoptions_set_iterate_upper_bound(read, second.cast(), 1);
        assert_eq!(count(), 2);
        second.write(b'a');
        assert_eq!(count(), 0);
        // Without its options, it keeps the last bound.
        rocksdb_readoptions_destroy(read);
        second.write(b'z');
        assert_eq!(count(), 0);
        rocksdb_iter_destroy(iter);
    });
}
