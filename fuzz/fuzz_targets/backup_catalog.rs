//! Lists, verifies and restores a generation: see `esker_tests::fuzz::backup_catalog`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::backup_catalog(data));
