//! The functions that differ before RocksDB 11. Each name ends with the last version that has this form.

use crate::callbacks::{Destroy, Name, Test, Transform, prefix};
use crate::handles::*;
use crate::reports::{KEYS_WRITTEN_8, KEYS_WRITTEN_10, ticker_count};
use std::ffi::{c_int, c_void};

functions! {
    fn slicetransform_create_10(
        state: *mut c_void, destroy: Destroy, transform: Transform, has_prefix: Test, _in_range: Test, _name: Name
    ) -> *mut rocksdb_slicetransform_t {
        prefix(state, destroy, transform, has_prefix)
    }
    fn enable_file_deletions_8(db: &rocksdb_t, force: u8), fails {
        crate::upkeep::allow_removals(db, force != 0)
    }
    fn set_plain_table_factory_8_1(options: &mut rocksdb_options_t, _key_len: u32, _bits: c_int, _ratio: f64, _sparseness: usize) {
        options.set("table_factory", "PlainTable")
    }
    fn ticker_count_8(options: &rocksdb_options_t, number: u32) -> u64 { ticker_count(options, number, KEYS_WRITTEN_8) }
    fn ticker_count_10(options: &rocksdb_options_t, number: u32) -> u64 { ticker_count(options, number, KEYS_WRITTEN_10) }
}

/// The whole interface of RocksDB 9 and 10.
pub mod v10 {
    pub use super::{
        slicetransform_create_10 as rocksdb_slicetransform_create,
        ticker_count_10 as rocksdb_options_statistics_get_ticker_count,
    };
    pub use crate::*;
}

/// That of RocksDB 8.10.
pub mod v8 {
    pub use super::v10::*;
    pub use super::{
        enable_file_deletions_8 as rocksdb_enable_file_deletions,
        ticker_count_8 as rocksdb_options_statistics_get_ticker_count,
    };
}

/// That of RocksDB 7.8 to 8.1.
pub mod v8_1 {
    pub use super::set_plain_table_factory_8_1 as rocksdb_options_set_plain_table_factory;
    pub use super::v8::*;
}
