//! Esker in RocksDB's place, with the signatures of RocksDB 8.1.

pub use esker_librocksdb::older::{
    enable_file_deletions_8 as rocksdb_enable_file_deletions,
    set_plain_table_factory_8_1 as rocksdb_options_set_plain_table_factory,
    slicetransform_create_10 as rocksdb_slicetransform_create,
};
pub use esker_librocksdb::*;
