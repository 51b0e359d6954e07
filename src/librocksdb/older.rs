//! The functions that differ before RocksDB 11. Each name ends with the last major version that has this form.

use crate::callbacks::{Destroy, Name, Test, Transform, prefix};
use crate::handles::*;
use crate::reports::ticker_count;
use std::ffi::c_void;

functions! {
    fn slicetransform_create_10(
        state: *mut c_void, destroy: Destroy, transform: Transform, has_prefix: Test, _in_range: Test, _name: Name
    ) -> *mut rocksdb_slicetransform_t {
        prefix(state, destroy, transform, has_prefix)
    }
    fn enable_file_deletions_8(db: &rocksdb_t, force: u8), fails {
        while db.keep_files(false)? && force != 0 {}
        Ok(())
    }
    fn ticker_count_8(options: &rocksdb_options_t, number: u32) -> u64 { ticker_count(options, number, 37) }
    fn ticker_count_10(options: &rocksdb_options_t, number: u32) -> u64 { ticker_count(options, number, 57) }
}
