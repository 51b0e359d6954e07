//! Esker in RocksDB's place.

pub use esker_librocksdb::older::v10::*;
