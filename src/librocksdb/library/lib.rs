//! The shared library `librocksdb`, with the signatures of RocksDB 11.

pub use esker_librocksdb::*;
