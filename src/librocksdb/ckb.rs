//! The interface of the crate `ckb-librocksdb-sys`, which adds the loading of an options file.

use crate::boundary::give;
use esker_rocksdb::Options;
use std::ffi::{CString, c_char, c_int};
use std::ptr::null_mut;

pub use crate::older::v10::*;
pub use crate::options::rocksdb_options_create_copy as rocksdb_options_clone;

handles! { rocksdb_column_family_descriptors_t => Vec<(CString, Options)>, }

type Families = rocksdb_column_family_descriptors_t;

#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct rocksdb_fulloptions_t {
    pub db_opts: *mut rocksdb_options_t,
    pub cf_descs: *mut Families,
}

create_and_destroy! { Families: rocksdb_column_family_descriptors_create, rocksdb_column_family_descriptors_destroy; }

functions! {
    fn rocksdb_null_cache() -> *mut rocksdb_cache_t { null_mut() }
    fn rocksdb_options_load_from_file(
        file: path, _env: ?&rocksdb_env_t, skips_unknown: bool, cache: ?&rocksdb_cache_t
    ) -> rocksdb_fulloptions_t, fails {
        let (store, families) = Options::load(&file, skips_unknown)?;
        let describe = |(name, mut options): (String, Options)| {
            options.include(&store);
            options.block_cache = cache.cloned().or(options.block_cache);
            (CString::new(name).unwrap_or_default(), options)
        };
        let cf_descs = give(Vec::from_iter(families.into_iter().map(describe)));
        Ok(rocksdb_fulloptions_t { db_opts: give(store), cf_descs })
    }
    fn rocksdb_column_family_descriptors_count(all: &Families) -> c_int { all.len() as c_int }
    fn rocksdb_column_family_descriptors_name(all: &Families, index: c_int) -> *mut c_char {
        all.get(index as usize).map_or(null_mut(), |(name, _)| name.as_ptr().cast_mut())
    }
    fn rocksdb_column_family_descriptors_options(all: &Families, index: c_int) -> *mut rocksdb_options_t {
        all.get(index as usize).map_or(null_mut(), |(_, options)| give(options.clone()))
    }
}
