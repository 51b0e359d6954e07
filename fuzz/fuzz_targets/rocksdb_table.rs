//! Reads a table of RocksDB: see `esker_tests::fuzz::rocksdb_table`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::rocksdb_table(data));
