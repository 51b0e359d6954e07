//! Esker in RocksDB's place, for Oxigraph.

pub use esker_librocksdb::oxigraph::*;
pub use esker_librocksdb::*;
