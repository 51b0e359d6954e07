//! Lookups and snapshots.

use crate::boundary::{Handle, Lent, Out, contain, copy_of, give, give_plain};
use crate::handles::*;
use esker::Slice;
use esker_rocksdb::{Family, ReadOptions, Result, Status, Store};
use std::ffi::c_char;
use std::ptr::null_mut;
use std::sync::Arc;

type Cf = rocksdb_column_family_handle_t;
pub(crate) type Found = Result<Option<Slice>>;

#[inline]
pub(crate) fn pinned<H: Handle<Rust = Slice>>(found: Found) -> Result<*mut H> {
    Ok(found?.map_or(null_mut(), give))
}

pub(crate) fn copied(found: Found, len: Out<'_, usize>) -> Result<*mut c_char> {
    let copy = len.copy(found.as_ref().ok().and_then(Option::as_deref));
    found.map(|_| copy)
}

fn error_of(found: &Found) -> *mut c_char {
    found.as_ref().err().map_or(null_mut(), |status| copy_of(status.to_string().as_bytes()))
}

/// The places for the values, the lengths and the errors of several lookups.
pub(crate) type Places<'a> = (Out<'a, *mut c_char>, Out<'a, usize>, Out<'a, *mut c_char>);

pub(crate) fn copy_all(all: &[Found], (values, lens, errors): Places<'_>) {
    let found = || all.iter().map(|found| found.as_ref().ok().and_then(Option::as_deref));
    values.fill(found().map(|value| value.map_or(null_mut(), copy_of)));
    lens.fill(found().map(|value| value.map_or(0, <[u8]>::len)));
    errors.fill(all.iter().map(error_of));
}

/// Looks up each key in its family, or all in the only one.
fn get_all(db: &Store, options: &ReadOptions, families: &[&Arc<Family>], keys: Vec<&[u8]>) -> Vec<Found> {
    let keys = Vec::from_iter(families.iter().cycle().map(|family| &***family).zip(keys));
    contain(|| Ok(db.multi_get(options, &keys))).unwrap_or_else(|panic| vec![Err(panic); keys.len()])
}

fn pin_all(all: Vec<Found>, values: Out<'_, *mut rocksdb_pinnableslice_t>, errors: Out<'_, *mut c_char>) {
    errors.fill(all.iter().map(error_of));
    values.fill(all.into_iter().map(|found| pinned(found).unwrap_or_default()));
}

/// Fails each of `count` lookups with timestamps.
fn refuse_all(count: usize, places: Places<'_>, times: Out<'_, *mut c_char>, time_lens: Out<'_, usize>) {
    copy_all(&vec![Err(Status::refused("user timestamps")); count], places);
    times.fill(std::iter::repeat(null_mut()));
    time_lens.fill(std::iter::repeat(0));
}

/// The answer is exact, unless the lookup fails.
fn may_exist(found: Found, value: Out<'_, *mut c_char>, len: Out<'_, usize>, is_given: Out<'_, u8>) -> u8 {
    let given = match &found {
        Ok(Some(bytes)) if is_given.is_wanted() && value.is_wanted() => Some(&**bytes),
        _ => None,
    };
    is_given.set(given.is_some().into());
    if given.is_some() {
        value.set(len.copy(given));
    }
    (!matches!(found, Ok(None))).into()
}

functions! {
    fn rocksdb_get(db: &rocksdb_t, options: &rocksdb_readoptions_t, key: bytes, len: out usize) -> *mut c_char, fails {
        copied(db.get(options, db.default_family(), key), len)
    }
    fn rocksdb_get_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(db.get(options, family, key), len)
    }
    fn rocksdb_get_pinned(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(db.get(options, db.default_family(), key))
    }
    fn rocksdb_get_pinned_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(db.get(options, family, key))
    }
    fn rocksdb_transactiondb_get(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(db.store.get(options, db.store.default_family(), key), len)
    }
    fn rocksdb_transactiondb_get_cf(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes, len: out usize
    ) -> *mut c_char, fails {
        copied(db.store.get(options, family, key), len)
    }
    fn rocksdb_transactiondb_get_pinned(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(db.store.get(options, db.store.default_family(), key))
    }
    fn rocksdb_transactiondb_get_pinned_cf(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(db.store.get(options, family, key))
    }
    fn rocksdb_pinnableslice_value(value: ?&rocksdb_pinnableslice_t, len: out usize) -> *const c_char {
        let start = len.lend(value.map_or(&[], |value| value));
        value.map_or(std::ptr::null(), |_| start)
    }
    fn rocksdb_pinnableslice_destroy(_value: Box<rocksdb_pinnableslice_t>) {}

    fn rocksdb_get_pinned_v2(db: &rocksdb_t, options: &rocksdb_readoptions_t, key: bytes) -> *mut rocksdb_pinnable_handle_t, fails {
        pinned(db.get(options, db.default_family(), key))
    }
    fn rocksdb_get_pinned_cf_v2(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes
    ) -> *mut rocksdb_pinnable_handle_t, fails {
        pinned(db.get(options, family, key))
    }
    fn rocksdb_pinnable_handle_get_value(value: ?&rocksdb_pinnable_handle_t, len: out usize) -> *const c_char {
        let start = len.lend(value.map_or(&[], |value| value));
        value.map_or(std::ptr::null(), |_| start)
    }
    fn rocksdb_pinnable_handle_destroy(_value: Box<rocksdb_pinnable_handle_t>) {}

    fn rocksdb_multi_get(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, n: usize, keys: [bytes; n], values: [out *mut c_char; n],
        lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        copy_all(&get_all(db, options, &[db.default_family()], keys), (values, lens, errors))
    }
    fn rocksdb_multi_get_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, families: [&Cf; n], n: usize, keys: [bytes; n],
        values: [out *mut c_char; n], lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        copy_all(&get_all(db, options, &families, keys), (values, lens, errors))
    }
    fn rocksdb_transactiondb_multi_get(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, n: usize, keys: [bytes; n],
        values: [out *mut c_char; n], lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        copy_all(&get_all(&db.store, options, &[db.store.default_family()], keys), (values, lens, errors))
    }
    fn rocksdb_transactiondb_multi_get_cf(
        db: &rocksdb_transactiondb_t, options: &rocksdb_readoptions_t, families: [&Cf; n], n: usize, keys: [bytes; n],
        values: [out *mut c_char; n], lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        copy_all(&get_all(&db.store, options, &families, keys), (values, lens, errors))
    }
    fn rocksdb_batched_multi_get_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, n: usize, keys: [bytes; n],
        values: [out *mut rocksdb_pinnableslice_t; n], errors: [out *mut c_char; n], _is_sorted: bool
    ) {
        pin_all(get_all(db, options, &[family], keys), values, errors)
    }
    fn rocksdb_batched_multi_get_cf_slice(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, n: usize, keys: [slice; n],
        values: [out *mut rocksdb_pinnableslice_t; n], errors: [out *mut c_char; n], _is_sorted: bool
    ) {
        pin_all(get_all(db, options, &[family], keys), values, errors)
    }

    fn rocksdb_key_may_exist(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, key: bytes, value: out *mut c_char, len: out usize, _time: bytes,
        is_given: out u8
    ) -> u8 {
        may_exist(contain(|| db.get(options, db.default_family(), key)), value, len, is_given)
    }
    fn rocksdb_key_may_exist_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes, value: out *mut c_char, len: out usize,
        _time: bytes, is_given: out u8
    ) -> u8 {
        may_exist(contain(|| db.get(options, family, key)), value, len, is_given)
    }

    fn rocksdb_get_with_ts(
        _db: &rocksdb_t, _options: &rocksdb_readoptions_t, _key: bytes, len: out usize, _time: out *mut c_char, _time_len: out usize
    ) -> *mut c_char, fails {
        copied(Err(Status::refused("user timestamps")), len)
    }
    fn rocksdb_get_cf_with_ts(
        _db: &rocksdb_t, _options: &rocksdb_readoptions_t, _family: &Cf, _key: bytes, len: out usize, _time: out *mut c_char,
        _time_len: out usize
    ) -> *mut c_char, fails {
        copied(Err(Status::refused("user timestamps")), len)
    }
    fn rocksdb_multi_get_with_ts(
        _db: &rocksdb_t, _options: &rocksdb_readoptions_t, n: usize, _keys: [bytes; n], values: [out *mut c_char; n],
        lens: [out usize; n], times: [out *mut c_char; n], time_lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        refuse_all(n, (values, lens, errors), times, time_lens)
    }
    fn rocksdb_multi_get_cf_with_ts(
        _db: &rocksdb_t, _options: &rocksdb_readoptions_t, _families: [&Cf; n], n: usize, _keys: [bytes; n],
        values: [out *mut c_char; n], lens: [out usize; n], times: [out *mut c_char; n], time_lens: [out usize; n],
        errors: [out *mut c_char; n]
    ) {
        refuse_all(n, (values, lens, errors), times, time_lens)
    }
    fn rocksdb_get_full_history_ts_low(_db: &rocksdb_t, _family: &Cf, _len: out usize) -> *mut c_char, fails {
        Err(Status::refused("user timestamps"))
    }

    fn rocksdb_create_snapshot(db: &rocksdb_t) -> *const rocksdb_snapshot_t {
        give_plain::<rocksdb_snapshot_t>(Lent::keeping(db.snapshot())).cast_const()
    }
    fn rocksdb_transactiondb_create_snapshot(db: &rocksdb_transactiondb_t) -> *const rocksdb_snapshot_t {
        give_plain::<rocksdb_snapshot_t>(Lent::keeping(db.store.snapshot())).cast_const()
    }
    fn rocksdb_snapshot_get_sequence_number(snapshot: Lent<rocksdb_snapshot_t>) -> u64 {
        snapshot.as_deref().map_or(0, esker::Snapshot::seqno)
    }
    fn rocksdb_get_latest_sequence_number(db: &rocksdb_t) -> u64 { db.seqno() }
}

releases! {
    rocksdb_release_snapshot(rocksdb_t; rocksdb_snapshot_t);
    rocksdb_transactiondb_release_snapshot(rocksdb_transactiondb_t; rocksdb_snapshot_t);
}
