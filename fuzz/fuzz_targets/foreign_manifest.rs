//! Reads a MANIFEST of LevelDB or RocksDB: see `esker_tests::fuzz::foreign_manifest`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::foreign_manifest(data));
