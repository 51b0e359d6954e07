//! Esker in RocksDB's place.

pub use esker_librocksdb::rust_rocksdb::*;
