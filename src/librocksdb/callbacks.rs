//! The program's callbacks, as the objects that a store takes.
//!
//! This file has `unsafe` code. It is sound for these reasons:
//! - RocksDB calls operators, prefixes and loggers from any thread, and several at once. So the program has
//!   promised that their state bears that.
//! - It has not promised that for compaction filters and their factories, because RocksDB has one thread for
//!   compactions by default. So each of these is behind a mutex, which is held until the result is copied.
//! - Each is called with the state that it was given with, and with pointers that live for the call.
//! - A result is copied before it is freed, or before the next call could change it.
//! - The destructor runs once, when the last user of the state is gone.

use crate::boundary::{address, array, give, taken, text};
use crate::handles::*;
use crate::lock;
use esker::hooks::{CompactionFilter, CompactionInfo, FilterDecision};
use esker::operator::MergeOperator;
use esker_rocksdb::{Batch, Code, Logger, Prefix, Result, Write};
use std::ffi::{c_char, c_int, c_uint, c_void};
use std::ptr::{null, null_mut};
use std::sync::{Arc, Mutex};

handles! {
    rocksdb_comparator_t => Comparator,
    rocksdb_compactionfilter_t => Arc<Filter>,
}

pub(crate) type State = *mut c_void;
type Bytes = *const c_char;
pub(crate) type Destroy = Option<unsafe extern "C" fn(State)>;
pub(crate) type Name = Option<unsafe extern "C" fn(State) -> Bytes>;
type Compare = Option<unsafe extern "C" fn(State, Bytes, usize, Bytes, usize) -> c_int>;
type CompareWithout = Option<unsafe extern "C" fn(State, Bytes, usize, u8, Bytes, usize, u8) -> c_int>;
type FullMerge = Option<
    unsafe extern "C" fn(
        State,
        Bytes,
        usize,
        Bytes,
        usize,
        *const Bytes,
        *const usize,
        c_int,
        *mut u8,
        *mut usize,
    ) -> *mut c_char,
>;
type PartialMerge = Option<
    unsafe extern "C" fn(
        State,
        Bytes,
        usize,
        *const Bytes,
        *const usize,
        c_int,
        *mut u8,
        *mut usize,
    ) -> *mut c_char,
>;
type OnKey = Option<unsafe extern "C" fn(State, Bytes, usize)>;
type OnPair = Option<unsafe extern "C" fn(State, Bytes, usize, Bytes, usize)>;
type OnKeyIn = Option<unsafe extern "C" fn(State, u32, Bytes, usize)>;
type OnPairIn = Option<unsafe extern "C" fn(State, u32, Bytes, usize, Bytes, usize)>;
type Decide = Option<
    unsafe extern "C" fn(
        State,
        c_int,
        Bytes,
        usize,
        Bytes,
        usize,
        *mut *mut c_char,
        *mut usize,
        *mut u8,
    ) -> u8,
>;
type MakeFilter = Option<
    unsafe extern "C" fn(State, *mut rocksdb_compactionfiltercontext_t) -> *mut rocksdb_compactionfilter_t,
>;
type Log = Option<unsafe extern "C" fn(State, c_uint, *mut c_char, usize)>;
pub(crate) type Transform = Option<unsafe extern "C" fn(State, Bytes, usize, *mut usize) -> *mut c_char>;
pub(crate) type Test = Option<unsafe extern "C" fn(State, Bytes, usize) -> u8>;
pub type rocksdb_create_backup_options_progress_cb = Destroy;
pub type rocksdb_create_backup_options_exclude_files_cb = Test;

/// The state of some callbacks.
pub(crate) struct Owned(pub(crate) State, pub(crate) Destroy);

// SAFETY: See the head of this file.
unsafe impl Send for Owned {}
// SAFETY: See the head of this file.
unsafe impl Sync for Owned {}

impl Owned {
    pub(crate) fn get(&self) -> State {
        self.0
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        // SAFETY: See the head of this file. So for all blocks below.
        self.1.iter().for_each(|destroy| unsafe { destroy(self.0) });
    }
}

struct Operator {
    state: Owned,
    full: FullMerge,
    partial: PartialMerge,
    free: OnKey,
}

impl Operator {
    /// Passes the operands to `merge`, and takes its result if it reports success.
    fn call(
        &self,
        operands: &[&[u8]],
        merge: impl FnOnce(*const Bytes, *const usize, c_int, *mut u8, *mut usize) -> *mut c_char,
    ) -> Option<Vec<u8>> {
        let (starts, lens): (Vec<_>, Vec<_>) =
            operands.iter().map(|operand| (address(operand), operand.len())).unzip();
        let (mut has_succeeded, mut len) = (0, 0);
        let merged = merge(
            starts.as_ptr(),
            lens.as_ptr(),
            operands.len().try_into().ok()?,
            &raw mut has_succeeded,
            &raw mut len,
        );
        // SAFETY: As above.
        unsafe {
            let copy = (has_succeeded != 0).then(|| array(merged.cast::<u8>(), len).to_vec());
            self.free.map_or_else(|| libc::free(merged.cast()), |free| free(self.state.0, merged, len));
            copy
        }
    }
}

impl MergeOperator for Operator {
    fn name(&self) -> &str {
        "a callback"
    }

    fn merge(
        &self,
        key: &[u8],
        value: Option<&[u8]>,
        operands: &[&[u8]],
    ) -> std::result::Result<Vec<u8>, String> {
        let (value, len) = value.map_or((null(), 0), |value| (address(value), value.len()));
        let merged = self.full.and_then(|full| {
            // SAFETY: As above.
            self.call(operands, |starts, lens, count, success, out| unsafe {
                full(self.state.0, address(key), key.len(), value, len, starts, lens, count, success, out)
            })
        });
        merged.ok_or_else(|| "the program's operator has refused them".to_owned())
    }

    fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        let partial = self.partial?;
        // SAFETY: As above.
        self.call(operands, |starts, lens, count, success, out| unsafe {
            partial(self.state.0, address(key), key.len(), starts, lens, count, success, out)
        })
    }
}

pub(crate) struct Filter(Mutex<Owned>, Decide);

impl CompactionFilter for Filter {
    fn name(&self) -> &str {
        "a callback"
    }

    fn filter_at(&self, level: usize, key: &[u8], value: &[u8]) -> FilterDecision {
        let Some(decide) = self.1 else { return FilterDecision::Keep };
        let state = lock(&self.0);
        let (mut new, mut len, mut is_changed) = (null_mut(), 0, 0);
        // SAFETY: As above.
        unsafe {
            match decide(
                state.get(),
                level as c_int,
                address(key),
                key.len(),
                address(value),
                value.len(),
                &raw mut new,
                &raw mut len,
                &raw mut is_changed,
            ) {
                0 if is_changed == 0 => FilterDecision::Keep,
                0 => FilterDecision::Replace(array(new.cast::<u8>(), len).to_vec()),
                _ => FilterDecision::Remove,
            }
        }
    }
}

struct Factory(Mutex<Owned>, MakeFilter);

impl CompactionFilter for Factory {
    fn name(&self) -> &str {
        "a callback"
    }

    fn for_compaction(&self, compaction: &CompactionInfo) -> Option<Box<dyn CompactionFilter>> {
        let (state, mut context) = (lock(&self.0), *compaction);
        // SAFETY: As above. The context is the Rust value of its handle, and the filter is new and ours.
        let filter = unsafe { taken(self.1?(state.get(), (&raw mut context).cast())) }?;
        Some(Box::new(Arc::into_inner(*filter)?))
    }
}

/// Only its name matters: an opening refuses it.
pub(crate) struct Comparator {
    pub(crate) name: String,
    _state: Owned,
}

fn comparator(state: Owned, name: Name, addition: &str) -> *mut rocksdb_comparator_t {
    // SAFETY: As above.
    let name = name.map(|name| unsafe { text(name(state.0)) }).unwrap_or_default();
    // The quotes keep any other name from reading as the default.
    let name = if name == "leveldb.BytewiseComparator" {
        format!("{name}{addition}")
    } else {
        format!("\"{name}\"{addition}")
    };
    give(Comparator { name, _state: state })
}

pub(crate) fn prefix(
    state: State,
    destroy: Destroy,
    transform: Transform,
    has_prefix: Test,
) -> *mut rocksdb_slicetransform_t {
    let state = Owned(state, destroy);
    // SAFETY: As above.
    give(Prefix::Custom(Arc::new(move |key| unsafe {
        let transform = transform?;
        if has_prefix.is_some_and(|has| has(state.get(), address(key), key.len()) == 0) {
            return None;
        }
        let mut len = 0;
        let prefix = transform(state.get(), address(key), key.len(), &raw mut len);
        Some(array(prefix.cast::<u8>(), len).to_vec())
    })))
}

fn logger(least: c_int, log: Log, state: Owned) -> Logger {
    Arc::new(move |level, line| {
        if let Some(log) = log
            && i64::from(level) >= least.into()
        {
            let mut bytes = [line.as_bytes(), &[0]].concat();
            // SAFETY: As above.
            unsafe { log(state.get(), level, bytes.as_mut_ptr().cast(), line.len()) };
        }
    })
}

/// Passes the operations of a batch to `each` for as long as that takes them. The C interface has no way to
/// say that it has stopped.
fn walk(
    batch: &Batch,
    (state, log): (State, OnKey),
    each: impl Fn(Write, u32, (Bytes, usize), (Bytes, usize)) -> Option<()>,
) {
    let _: Result<()> = batch.each(|op| match op.write {
        Write::LogData => {
            // SAFETY: As above.
            log.iter().for_each(|log| unsafe { log(state, address(op.key), op.key.len()) });
            Ok(())
        }
        Write::SingleDelete if op.family == 0 => Ok(()),
        write => each(write, op.family, (address(op.key), op.key.len()), (address(op.value), op.value.len()))
            .ok_or_else(|| Code::Aborted.with("")),
    });
}

fn walk_default_family(batch: &Batch, state: State, put: OnPair, delete: OnKey, log: OnKey) {
    // SAFETY: As above.
    walk(batch, (state, log), |write, family, key, value| unsafe {
        match (write, family) {
            (Write::Put, 0) => put.map(|put| put(state, key.0, key.1, value.0, value.1)),
            (Write::Delete, 0) => delete.map(|delete| delete(state, key.0, key.1)),
            (Write::Merge, 0) => Some(()),
            _ => None,
        }
    })
}

fn walk_families(batch: &Batch, state: State, [put, merge]: [OnPairIn; 2], delete: OnKeyIn, log: OnKey) {
    // SAFETY: As above.
    walk(batch, (state, log), |write, family, key, value| unsafe {
        match write {
            Write::Put => put.map(|put| put(state, family, key.0, key.1, value.0, value.1)),
            Write::Merge => merge.map(|merge| merge(state, family, key.0, key.1, value.0, value.1)),
            Write::Delete => delete.map(|delete| delete(state, family, key.0, key.1)),
            _ => None,
        }
    })
}

functions! {
    fn rocksdb_mergeoperator_create(
        state: State, destroy: Destroy, full: FullMerge, partial: PartialMerge, free: OnKey, _name: Name
    ) -> *mut rocksdb_mergeoperator_t {
        give(Arc::new(Operator { state: Owned(state, destroy), full, partial, free }) as Arc<dyn MergeOperator>)
    }
    fn rocksdb_mergeoperator_destroy(_operator: Box<rocksdb_mergeoperator_t>) {}

    fn rocksdb_compactionfilter_create(
        state: State, destroy: Destroy, decide: Decide, _name: Name
    ) -> *mut rocksdb_compactionfilter_t {
        give(Arc::new(Filter(Mutex::new(Owned(state, destroy)), decide)))
    }
    fn rocksdb_compactionfilter_destroy(_filter: Box<rocksdb_compactionfilter_t>) {}
    fn rocksdb_compactionfilterfactory_create(
        state: State, destroy: Destroy, make: MakeFilter, _name: Name
    ) -> *mut rocksdb_compactionfilterfactory_t {
        give(Arc::new(Factory(Mutex::new(Owned(state, destroy)), make)) as Arc<dyn CompactionFilter>)
    }
    fn rocksdb_compactionfilterfactory_destroy(_factory: Box<rocksdb_compactionfilterfactory_t>) {}
    fn rocksdb_compactionfiltercontext_is_full_compaction(context: &rocksdb_compactionfiltercontext_t) -> u8 {
        context.is_full.into()
    }
    fn rocksdb_compactionfiltercontext_is_manual_compaction(context: &rocksdb_compactionfiltercontext_t) -> u8 {
        context.is_manual.into()
    }

    fn rocksdb_comparator_create(
        state: State, destroy: Destroy, _compare: Compare, name: Name
    ) -> *mut rocksdb_comparator_t {
        comparator(Owned(state, destroy), name, "")
    }
    fn rocksdb_comparator_with_ts_create(
        state: State, destroy: Destroy, _keys: Compare, _times: Compare, _without: CompareWithout, name: Name, _len: usize
    ) -> *mut rocksdb_comparator_t {
        comparator(Owned(state, destroy), name, " with user timestamps")
    }
    fn rocksdb_comparator_destroy(_comparator: Box<rocksdb_comparator_t>) {}

    fn rocksdb_slicetransform_create(
        state: State, destroy: Destroy, transform: Transform, has_prefix: Test, _name: Name
    ) -> *mut rocksdb_slicetransform_t {
        prefix(state, destroy, transform, has_prefix)
    }
    fn rocksdb_slicetransform_create_fixed_prefix(len: usize) -> *mut rocksdb_slicetransform_t { give(Prefix::Fixed(len)) }
    fn rocksdb_slicetransform_create_noop() -> *mut rocksdb_slicetransform_t { give(Prefix::Capped(usize::MAX)) }
    fn rocksdb_slicetransform_destroy(_prefix: Box<rocksdb_slicetransform_t>) {}

    fn rocksdb_logger_create_callback_logger(least: c_int, log: Log, state: State) -> *mut rocksdb_logger_t {
        give(Some(logger(least, log, Owned(state, None))))
    }

    fn rocksdb_writebatch_iterate(batch: &rocksdb_writebatch_t, state: State, put: OnPair, delete: OnKey) {
        walk_default_family(batch, state, put, delete, None)
    }
    fn rocksdb_writebatch_iterate_ld(batch: &rocksdb_writebatch_t, state: State, put: OnPair, delete: OnKey, log: OnKey) {
        walk_default_family(batch, state, put, delete, log)
    }
    fn rocksdb_writebatch_wi_iterate(batch: &Lent<rocksdb_writebatch_wi_t>, state: State, put: OnPair, delete: OnKey) {
        // A callback may read the batch.
        let copy = lock(&batch).batch().clone();
        walk_default_family(&copy, state, put, delete, None)
    }
    fn rocksdb_writebatch_iterate_cf(
        batch: &rocksdb_writebatch_t, state: State, put: OnPairIn, delete: OnKeyIn, merge: OnPairIn
    ) {
        walk_families(batch, state, [put, merge], delete, None)
    }
    fn rocksdb_writebatch_iterate_cf_ld(
        batch: &rocksdb_writebatch_t, state: State, put: OnPairIn, delete: OnKeyIn, merge: OnPairIn, log: OnKey
    ) {
        walk_families(batch, state, [put, merge], delete, log)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_rocksdb::{Access, MemoryEnv, Options, Store};
    use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

    static INSIDE: AtomicU32 = AtomicU32::new(0);
    static MAX_INSIDE: AtomicU32 = AtomicU32::new(0);

    fn stay_inside() {
        MAX_INSIDE.fetch_max(INSIDE.fetch_add(1, SeqCst) + 1, SeqCst);
        std::thread::sleep(std::time::Duration::from_millis(50));
        INSIDE.fetch_sub(1, SeqCst);
    }

    extern "C" fn decide(
        _: State,
        _: c_int,
        _: Bytes,
        _: usize,
        _: Bytes,
        _: usize,
        _: *mut *mut c_char,
        _: *mut usize,
        _: *mut u8,
    ) -> u8 {
        stay_inside();
        0
    }

    extern "C" fn make(
        _: State,
        _: *mut rocksdb_compactionfiltercontext_t,
    ) -> *mut rocksdb_compactionfilter_t {
        stay_inside();
        null_mut()
    }

    #[test]
    fn compactions_that_share_a_filter_or_a_factory_take_turns() {
        let state = || Owned(null_mut(), None).into();
        let filters: [Arc<dyn CompactionFilter>; 2] =
            [Arc::new(Filter(state(), Some(decide))), Arc::new(Factory(state(), Some(make)))];
        for filter in filters {
            let mut options = Options::default()
                .with_text("create_if_missing=1; create_missing_column_families=1")
                .unwrap();
            (options.env, options.compaction_filter) = (Some(MemoryEnv::default()), Some(filter));
            let named = ["default", "b", "c", "d"].map(|name| (name, &options));
            let (store, families) = &Store::open("store".as_ref(), &options, &named, Access::Write).unwrap();
            std::thread::scope(|scope| {
                for family in families {
                    store.put(&Default::default(), family, b"key", b"value").unwrap();
                    scope.spawn(move || store.compact(family, None, None).unwrap());
                }
            });
            assert_eq!(MAX_INSIDE.swap(0, SeqCst), 1);
        }
    }
}
