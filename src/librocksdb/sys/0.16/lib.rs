//! Esker in RocksDB's place, with the signatures of RocksDB 8.

pub use esker_librocksdb::older::{
    enable_file_deletions_8 as rocksdb_enable_file_deletions,
    slicetransform_create_10 as rocksdb_slicetransform_create,
    ticker_count_8 as rocksdb_options_statistics_get_ticker_count,
};
pub use esker_librocksdb::*;
