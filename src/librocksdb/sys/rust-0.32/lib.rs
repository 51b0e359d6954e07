//! Esker in RocksDB's place, with the signatures of RocksDB 9.

pub use esker_librocksdb::older::{
    slicetransform_create_10 as rocksdb_slicetransform_create,
    ticker_count_10 as rocksdb_options_statistics_get_ticker_count,
};
pub use esker_librocksdb::*;
