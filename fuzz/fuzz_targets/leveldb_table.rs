//! Reads a table of LevelDB: see `esker_tests::fuzz::leveldb_table`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::leveldb_table(data));
