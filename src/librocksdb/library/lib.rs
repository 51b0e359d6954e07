//! The shared library `librocksdb`, with the signatures of RocksDB 11 unless a feature names an older
//! version.

pub use esker_librocksdb::*;
