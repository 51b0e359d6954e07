//! Changes the files of an encrypted store: see `esker_tests::fuzz::encrypted_store`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_tests::fuzz::encrypted_store(data));
