//! Restores the log of a continuous backup: see `esker_tests::fuzz::archived_log`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::archived_log(data));
