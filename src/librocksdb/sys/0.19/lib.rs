//! Esker in RocksDB's place, with the signatures of RocksDB 11.

pub use esker_librocksdb::*;
