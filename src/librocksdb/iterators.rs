//! Iterators over keys, and over the batches in the log.

use crate::boundary::{contain, give, rocksdb_slice_t};
use crate::handles::*;
use esker_rocksdb::Iter;
use std::ffi::c_char;

type Cf = rocksdb_column_family_handle_t;

/// Makes a move. A panic becomes the iterator's error.
#[inline]
fn moving(iter: &mut Iter, step: impl FnOnce(&mut Iter)) {
    let moved = contain(|| {
        step(iter);
        Ok(())
    });
    if let Err(panic) = moved {
        iter.fail(panic);
    }
}

functions! {
    fn rocksdb_create_iterator(db: &rocksdb_t, options: &rocksdb_readoptions_t) -> *mut rocksdb_iterator_t {
        give(db.iter(options, db.default_family()))
    }
    fn rocksdb_create_iterator_cf(db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf) -> *mut rocksdb_iterator_t {
        give(db.iter(options, family))
    }
    fn rocksdb_create_iterators(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, families: [&mut Cf; n], all: [out *mut rocksdb_iterator_t; n], n: usize
    ), fails {
        all.fill(db.iters(options, &families).into_iter().map(give));
        Ok(())
    }
    fn rocksdb_transactiondb_create_iterator(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t
    ) -> *mut rocksdb_iterator_t {
        give(db.store.iter(options, db.store.default_family()))
    }
    fn rocksdb_transactiondb_create_iterator_cf(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, family: &Cf
    ) -> *mut rocksdb_iterator_t {
        give(db.store.iter(options, family))
    }
    fn rocksdb_iter_destroy(_iter: Box<rocksdb_iterator_t>) {}
    fn rocksdb_iter_refresh(iter: &mut rocksdb_iterator_t), fails { iter.refresh() }
    fn rocksdb_iter_seek_to_first(iter: &mut rocksdb_iterator_t) { moving(iter, |iter| iter.seek(None, true)) }
    fn rocksdb_iter_seek_to_last(iter: &mut rocksdb_iterator_t) { moving(iter, |iter| iter.seek(None, false)) }
    // A program may seek to the iterator's own key, whose memory the seek can free.
    fn rocksdb_iter_seek(iter: &mut rocksdb_iterator_t, key: copied bytes) {
        moving(iter, |iter| iter.seek(Some(&key), true))
    }
    fn rocksdb_iter_seek_for_prev(iter: &mut rocksdb_iterator_t, key: copied bytes) {
        moving(iter, |iter| iter.seek(Some(&key), false))
    }
    fn rocksdb_iter_next(iter: &mut rocksdb_iterator_t) { moving(iter, |iter| iter.step(true)) }
    fn rocksdb_iter_prev(iter: &mut rocksdb_iterator_t) { moving(iter, |iter| iter.step(false)) }
    fn rocksdb_iter_valid(iter: &rocksdb_iterator_t) -> u8 { iter.valid().into() }
    fn rocksdb_iter_key(iter: &rocksdb_iterator_t, len: out usize) -> *const c_char { len.lend(iter.key()) }
    fn rocksdb_iter_value(iter: &rocksdb_iterator_t, len: out usize) -> *const c_char { len.lend(iter.value()) }
    /// No key has a timestamp.
    fn rocksdb_iter_timestamp(_iter: &rocksdb_iterator_t, len: out usize) -> *const c_char { len.lend(&[]) }
    fn rocksdb_iter_key_slice(iter: &rocksdb_iterator_t) -> rocksdb_slice_t { iter.key().into() }
    fn rocksdb_iter_value_slice(iter: &rocksdb_iterator_t) -> rocksdb_slice_t { iter.value().into() }
    fn rocksdb_iter_timestamp_slice(_iter: &rocksdb_iterator_t) -> rocksdb_slice_t { rocksdb_slice_t::default() }
    fn rocksdb_iter_get_error(iter: &rocksdb_iterator_t), fails { iter.status() }

    fn rocksdb_get_updates_since(
        db: &rocksdb_t, seqno: u64, _options: ?&rocksdb_wal_readoptions_t
    ) -> *mut rocksdb_wal_iterator_t, fails {
        db.updates_since(seqno).map(give)
    }
    fn rocksdb_wal_iter_destroy(_updates: Box<rocksdb_wal_iterator_t>) {}
    fn rocksdb_wal_iter_next(updates: &mut rocksdb_wal_iterator_t) { updates.advance() }
    fn rocksdb_wal_iter_valid(updates: &rocksdb_wal_iterator_t) -> u8 { updates.current().is_some().into() }
    fn rocksdb_wal_iter_status(updates: &rocksdb_wal_iterator_t), fails { updates.status() }
    fn rocksdb_wal_iter_get_batch(updates: &rocksdb_wal_iterator_t, first: out u64) -> *mut rocksdb_writebatch_t {
        let (seqno, batch) = updates.current().cloned().unwrap_or_default();
        first.set(seqno);
        give(batch)
    }
}
