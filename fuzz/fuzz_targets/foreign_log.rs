//! Reads a log of LevelDB or RocksDB: see `esker_tests::fuzz::foreign_log`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::foreign_log(data));
