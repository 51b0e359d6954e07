//! Esker in RocksDB's place.

pub use esker_librocksdb::oxigraph::*;
