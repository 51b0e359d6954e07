//! Lookups and snapshots.

use crate::boundary::{Handle, Lent, Out, contain, copy_of, give, give_plain};
use crate::constants::*;
use crate::handles::*;
use esker::Slice;
use esker_rocksdb::{Family, ReadOptions, Result, Status, Store};
use std::ffi::{CString, c_char, c_int, c_uint};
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
pub(crate) fn get_all(
    db: &Store,
    options: &ReadOptions,
    families: &[&Arc<Family>],
    keys: Vec<&[u8]>,
) -> Vec<Found> {
    let keys = Vec::from_iter(families.iter().cycle().map(|family| &***family).zip(keys));
    contain(|| Ok(db.multi_get(options, &keys))).unwrap_or_else(|panic| vec![Err(panic); keys.len()])
}

pub(crate) fn pin_all(
    all: Vec<Found>,
    values: Out<'_, *mut rocksdb_pinnableslice_t>,
    errors: Out<'_, *mut c_char>,
) {
    errors.fill(all.iter().map(error_of));
    values.fill(all.into_iter().map(|found| pinned(found).unwrap_or_default()));
}

/// Fails each of `count` lookups with timestamps.
fn refuse_all(count: usize, places: Places<'_>, times: Out<'_, *mut c_char>, time_lens: Out<'_, usize>) {
    copy_all(&vec![Err(Status::refused("`multi_get` with user timestamps or metadata")); count], places);
    times.fill(std::iter::repeat(null_mut()));
    time_lens.fill(std::iter::repeat(0));
}

/// Copies a value if it fits into the `room` bytes of `buffer`, and returns whether it has.
pub(crate) fn into_buffer(
    found: Found,
    (buffer, room): (Out<'_, c_char>, usize),
    len: Out<'_, usize>,
    exists: Out<'_, u8>,
) -> Result<u8> {
    let value = found.as_ref().ok().and_then(Option::as_deref);
    len.set(value.map_or(0, <[u8]>::len));
    exists.set(value.is_some().into());
    let fitting = value.filter(|value| value.len() <= room);
    buffer.fill(fitting.unwrap_or_default().iter().map(|byte| *byte as c_char));
    let is_copied = fitting.is_some();
    found.map(|_| is_copied.into())
}

/// The results of lookups, as one object.
pub(crate) fn pin_together(all: Vec<Found>) -> *mut rocksdb_pinnable_multi_get_t {
    let text = |status: Status| CString::new(status.to_string().replace('\0', " ")).unwrap_or_default();
    give(Vec::from_iter(all.into_iter().map(|found| found.map_err(text))))
}

/// The places for the start and the length of bytes that are lent.
pub(crate) type Loan<'a> = (Out<'a, *const c_char>, Out<'a, usize>);

/// Lends the value or the error of one of them, and returns which it is.
pub(crate) fn lend_result(
    result: Option<&std::result::Result<Option<Slice>, CString>>,
    value: Loan<'_>,
    error: Loan<'_>,
) -> c_uint {
    let (state, lent) = match result {
        Some(Ok(None)) => (rocksdb_pinnable_multi_get_not_found, [None, None]),
        Some(Ok(Some(value))) => (rocksdb_pinnable_multi_get_found, [Some(&**value), None]),
        Some(Err(error)) => (rocksdb_pinnable_multi_get_error, [None, Some(error.as_bytes())]),
        None => (rocksdb_pinnable_multi_get_out_of_bounds, [None, None]),
    };
    for ((start, len), bytes) in [value, error].into_iter().zip(lent) {
        start.set(len.lend_or_null(bytes));
    }
    state
}

/// The answer is exact, unless the lookup fails. As in RocksDB, an absent key gives an empty value. Go's
/// binding relies on that.
fn may_exist(found: Found, value: Out<'_, *mut c_char>, len: Out<'_, usize>, is_given: Out<'_, u8>) -> u8 {
    let given = match &found {
        Ok(bytes) if is_given.is_wanted() && value.is_wanted() => Some(bytes.as_deref().unwrap_or_default()),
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
        len.lend_or_null(value.map(|value| &**value))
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
        len.lend_or_null(value.map(|value| &**value))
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

    fn rocksdb_batched_multi_get_pinned_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: ?&Cf, n: usize, keys: [slice; n], _is_sorted: u8
    ) -> *mut rocksdb_pinnable_multi_get_t {
        pin_together(get_all(db, options, &[family.unwrap_or(db.default_family())], keys))
    }
    fn rocksdb_pinnable_multi_get_count(all: &rocksdb_pinnable_multi_get_t) -> usize { all.len() }
    fn rocksdb_pinnable_multi_get_result(
        all: &rocksdb_pinnable_multi_get_t, index: usize, value: out *const c_char, len: out usize, error: out *const c_char,
        error_len: out usize
    ) -> c_int {
        lend_result(all.get(index), (value, len), (error, error_len)) as c_int
    }
    fn rocksdb_pinnable_multi_get_destroy(_all: Box<rocksdb_pinnable_multi_get_t>) {}

    fn rocksdb_get_into_buffer(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, key: bytes, buffer: [out c_char; room], room: usize, len: out usize,
        exists: out u8
    ) -> u8, fails {
        into_buffer(db.get(options, db.default_family(), key), (buffer, room), len, exists)
    }
    fn rocksdb_get_into_buffer_cf(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, key: bytes, buffer: [out c_char; room], room: usize,
        len: out usize, exists: out u8
    ) -> u8, fails {
        into_buffer(db.get(options, family, key), (buffer, room), len, exists)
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
    fn rocksdb_multi_get_with_metadata(
        _db: &rocksdb_t, _options: &rocksdb_readoptions_t, n: usize, _keys: [bytes; n], values: [out *mut c_char; n],
        lens: [out usize; n], times: [out *mut c_char; n], time_lens: [out usize; n], _has_newer: *mut u8, errors: [out *mut c_char; n]
    ) {
        refuse_all(n, (values, lens, errors), times, time_lens)
    }
    fn rocksdb_multi_get_cf_with_metadata(
        _db: &rocksdb_t, _options: &rocksdb_readoptions_t, _families: [&Cf; n], n: usize, _keys: [bytes; n],
        values: [out *mut c_char; n], lens: [out usize; n], times: [out *mut c_char; n], time_lens: [out usize; n],
        _has_newer: *mut u8, errors: [out *mut c_char; n]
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
