//! The interface of the crate `rust-librocksdb-sys`, which adds functions to RocksDB's.

use crate::callbacks::{Destroy, Owned, State};
use crate::listeners::{Callback, Callbacks, On, OnFailure};
use crate::reads::{get_all, lend_result, pin_all, pin_together};
use esker_rocksdb::{Batch, Result, Write};
use std::ffi::{c_char, c_int};

pub use crate::*;
pub use crate::{
    rocksdb_create_iterators as rust_rocksdb_create_iterators_safe,
    rocksdb_eventlistener_destroy as rust_rocksdb_eventlistener_destroy,
    rocksdb_eventlistener_t as rust_rocksdb_eventlistener_t,
    rocksdb_options_add_eventlistener as rust_rocksdb_options_add_eventlistener,
    rocksdb_options_get_open_files_async as rust_rocksdb_options_get_open_files_async,
    rocksdb_pinnable_multi_get_count as rust_rocksdb_pinnable_batch_len,
    rocksdb_pinnable_multi_get_destroy as rust_rocksdb_pinnable_batch_destroy,
    rocksdb_pinnable_multi_get_error as rust_rocksdb_pinnable_batch_error,
    rocksdb_pinnable_multi_get_found as rust_rocksdb_pinnable_batch_found,
    rocksdb_pinnable_multi_get_not_found as rust_rocksdb_pinnable_batch_not_found,
    rocksdb_pinnable_multi_get_out_of_bounds as rust_rocksdb_pinnable_batch_out_of_range,
    rocksdb_pinnable_multi_get_t as rust_rocksdb_pinnable_batch_t,
    rocksdb_reset_status as rust_rocksdb_status_reset, rocksdb_resume as rust_rocksdb_resume,
    rocksdb_status_ptr_get_error as rust_rocksdb_status_get_error,
    rocksdb_status_ptr_get_error as rust_rocksdb_background_error_recovery_info_old_bg_error,
    rocksdb_status_ptr_t as rust_rocksdb_status_t,
    rocksdb_status_ptr_t as rust_rocksdb_background_error_recovery_info_t,
};

type Cf = rocksdb_column_family_handle_t;
type OnRecoveryBegin = callback!((State, u32, *mut rocksdb_status_ptr_t, *mut u8));

/// RocksDB's severities. With the second, a store can only be read.
const NO_ERROR: u8 = 0;
const HARD_ERROR: u8 = 2;

fn add(batch: &mut Batch, write: Write, family: u32, key: &[&[u8]], value: &[&[u8]]) -> Result<()> {
    batch.add(write, family, &key.concat(), &value.concat());
    Ok(())
}

functions! {
    fn rust_rocksdb_options_open_files_async_supported() -> u8 { 1 }
    fn rust_rocksdb_options_set_open_files_async(options: &mut rocksdb_options_t, yes: u8) -> u8 {
        options.set("open_files_async", yes);
        1
    }
    fn rust_rocksdb_snapshot_try_get_sequence_number(snapshot: Lent<rocksdb_snapshot_t>, seqno: out u64) -> u8 {
        snapshot.map(|snapshot| seqno.set(snapshot.seqno())).is_some().into()
    }

    fn rust_rocksdb_batched_multi_get_pinned(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: ?&Cf, n: usize, keys: [slice; n], _is_sorted: u8
    ) -> *mut rocksdb_pinnable_multi_get_t, fails {
        Ok(pin_together(get_all(db, options, &[family.unwrap_or(db.default_family())], keys)))
    }
    fn rust_rocksdb_pinnable_batch_get(
        all: &rocksdb_pinnable_multi_get_t, index: usize, value: out *const c_char, len: out usize, error: out *const c_char,
        error_len: out usize
    ) -> u8 {
        lend_result(all.get(index), (value, len), (error, error_len)) as u8
    }
    fn rust_rocksdb_batched_multi_get_cf_slice_safe(
        db: &rocksdb_t, options: &rocksdb_readoptions_t, family: &Cf, n: usize, keys: [slice; n],
        values: [out *mut rocksdb_pinnableslice_t; n], errors: [out *mut c_char; n], _is_sorted: u8
    ), fails {
        pin_all(get_all(db, options, &[family], keys), values, errors);
        Ok(())
    }

    fn rust_rocksdb_writebatch_put_slices(
        batch: &mut rocksdb_writebatch_t, n: c_int, key: [slice; n], m: c_int, value: [slice; m]
    ), fails {
        add(batch, Write::Put, 0, &key, &value)
    }
    fn rust_rocksdb_writebatch_put_slices_cf(
        batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, key: [slice; n], m: c_int, value: [slice; m]
    ), fails {
        add(batch, Write::Put, family.id(), &key, &value)
    }
    fn rust_rocksdb_writebatch_merge_slices(
        batch: &mut rocksdb_writebatch_t, n: c_int, key: [slice; n], m: c_int, value: [slice; m]
    ), fails {
        add(batch, Write::Merge, 0, &key, &value)
    }
    fn rust_rocksdb_writebatch_merge_slices_cf(
        batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, key: [slice; n], m: c_int, value: [slice; m]
    ), fails {
        add(batch, Write::Merge, family.id(), &key, &value)
    }
    fn rust_rocksdb_writebatch_delete_slices(
        batch: &mut rocksdb_writebatch_t, n: c_int, key: [slice; n]
    ), fails {
        add(batch, Write::Delete, 0, &key, &[])
    }
    fn rust_rocksdb_writebatch_delete_slices_cf(
        batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, key: [slice; n]
    ), fails {
        add(batch, Write::Delete, family.id(), &key, &[])
    }
    fn rust_rocksdb_writebatch_delete_range_slices(
        batch: &mut rocksdb_writebatch_t, n: c_int, start: [slice; n], m: c_int, end: [slice; m]
    ), fails {
        add(batch, Write::DeleteRange, 0, &start, &end)
    }
    fn rust_rocksdb_writebatch_delete_range_slices_cf(
        batch: &mut rocksdb_writebatch_t, family: &Cf, n: c_int, start: [slice; n], m: c_int, end: [slice; m]
    ), fails {
        add(batch, Write::DeleteRange, family.id(), &start, &end)
    }

    fn rust_rocksdb_eventlistener_create(
        state: State, destroy: Destroy, flush_begin: On<rocksdb_flushjobinfo_t>, flush_end: On<rocksdb_flushjobinfo_t>,
        compaction_begin: On<rocksdb_compactionjobinfo_t>, compaction_end: On<rocksdb_compactionjobinfo_t>,
        _part_begin: On<rocksdb_subcompactionjobinfo_t>, _part_end: On<rocksdb_subcompactionjobinfo_t>,
        ingest: On<rocksdb_externalfileingestioninfo_t>, failure: OnFailure, _recovery_begin: OnRecoveryBegin,
        recovery_end: On<rocksdb_status_ptr_t>, _stall: On<rocksdb_writestallinfo_t>, _seal: On<rocksdb_memtableinfo_t>
    ) -> *mut rocksdb_eventlistener_t {
        Callbacks::give(Callbacks {
            state: Owned(state, destroy),
            flush: [flush_begin, flush_end].map(Callback::Plain),
            compaction: [compaction_begin, compaction_end].map(Callback::Plain),
            ingest: Callback::Plain(ingest),
            failure,
            recovery: Callback::Plain(recovery_end),
        })
    }
    fn rust_rocksdb_status_get_severity(_status: &rocksdb_status_ptr_t) -> u8 { HARD_ERROR }
    fn rust_rocksdb_background_error_recovery_info_old_bg_error_severity(_old: &rocksdb_status_ptr_t) -> u8 { HARD_ERROR }
    // Listeners learn only of a recovery that has succeeded.
    fn rust_rocksdb_background_error_recovery_info_new_bg_error(_old: &rocksdb_status_ptr_t), fails { Ok(()) }
    fn rust_rocksdb_background_error_recovery_info_new_bg_error_severity(_old: &rocksdb_status_ptr_t) -> u8 { NO_ERROR }
}
