//! Reads a table that was a segment of the log: see `esker_tests::fuzz::segment_table`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::segment_table(data));
