//! The functions that Oxigraph's crate `oxrocksdb-sys` adds to RocksDB's.
//!
//! This file has `unsafe` code, with the contract of the crate's documentation: each pointer in an ingest's
//! list is to a living object, or to as many C strings as its length says.

use crate::boundary::{array, borrowed, give, is_null, path};
use crate::indexed_batches::get;
use crate::reads::{into_buffer, pinned};
use crate::table_files::check;
use std::ffi::c_char;

pub use crate::boundary::rocksdb_slice_t as oxrocksdb_slice_t;
pub use crate::handles::rocksdb_pinnable_handle_t as oxrocksdb_pinnable_handle_t;
pub use crate::iterators::rocksdb_iter_key_slice as oxrocksdb_iter_key_slice;
pub use crate::reads::{
    rocksdb_get_into_buffer_cf as oxrocksdb_get_into_buffer_cf,
    rocksdb_get_pinned_cf_v2 as oxrocksdb_get_pinned_cf_v2,
    rocksdb_pinnable_handle_destroy as oxrocksdb_pinnable_handle_destroy,
    rocksdb_pinnable_handle_get_value as oxrocksdb_pinnable_handle_get_value,
};
pub use crate::*;

type Cf = rocksdb_column_family_handle_t;
type Wi = rocksdb_writebatch_wi_t;
type Read = rocksdb_readoptions_t;

/// The files for one family.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct rocksdb_ingestexternalfilearg_t {
    pub column_family: *mut Cf,
    pub external_files: *const *const c_char,
    pub external_files_len: usize,
    pub options: *mut rocksdb_ingestexternalfileoptions_t,
}

functions! {
    fn oxrocksdb_readoptions_create_copy(options: &Read) -> *mut Read { give(options.clone()) }
    fn oxrocksdb_ingest_external_files(db: &rocksdb_t, list: [rocksdb_ingestexternalfilearg_t; n], n: usize), fails {
        let (mut parts, mut refuses_overlap) = (Vec::new(), false);
        for part in list {
            // SAFETY: See the head of this file.
            let (family, options, files) = unsafe {
                let files = array(part.external_files, part.external_files_len).iter().map(|file| path(*file));
                (borrowed(part.column_family), borrowed(part.options), Vec::from_iter(files))
            };
            let (family, options) = family.zip(options).ok_or_else(is_null)?;
            check(options)?;
            refuses_overlap |= options.refuses_overlap;
            parts.push((&**family, files, options.moves));
        }
        let parts = Vec::from_iter(parts.iter().map(|(family, files, moves)| (*family, &files[..], *moves)));
        if refuses_overlap { db.ingest_in_gaps(&parts) } else { db.ingest_all(&parts) }
    }
    fn oxrocksdb_writebatch_wi_get_into_buffer_cf(
        batch: &Lent<Wi>, db: &rocksdb_t, options: &Read, family: &Cf, key: bytes, buffer: [out c_char; room], room: usize,
        len: out usize, exists: out u8
    ) -> u8, fails {
        into_buffer(get(&batch, db, options, family, key), (buffer, room), len, exists)
    }
    fn oxrocksdb_writebatch_wi_get_pinned_cf_v2(
        batch: &Lent<Wi>, db: &rocksdb_t, options: &Read, family: &Cf, key: bytes
    ) -> *mut oxrocksdb_pinnable_handle_t, fails {
        pinned(get(&batch, db, options, family, key))
    }
    fn oxrocksdb_writebatch_wi_create_iterator_with_base_readopts_cf(
        batch: &Lent<Wi>, base: Box<rocksdb_iterator_t>, options: &Read, family: &Cf
    ) -> *mut rocksdb_iterator_t {
        crate::indexed_batches::above(batch, base, family.id(), options)
    }
}
