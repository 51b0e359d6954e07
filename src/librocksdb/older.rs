//! The functions that differ before RocksDB 11. Each name ends with the last version that has this form.

use crate::callbacks::{Destroy, Name, Test, Transform, prefix};
use crate::handles::*;
use crate::reports::ticker_count;
use std::ffi::{c_int, c_void};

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
    fn set_plain_table_factory_8_1(options: &mut rocksdb_options_t, _key_len: u32, _bits: c_int, _ratio: f64, _sparseness: usize) {
        options.set("table_factory", "PlainTable")
    }
    fn ticker_count_8(options: &rocksdb_options_t, number: u32) -> u64 { ticker_count(options, number, 37) }
    fn ticker_count_10(options: &rocksdb_options_t, number: u32) -> u64 { ticker_count(options, number, 57) }
}
