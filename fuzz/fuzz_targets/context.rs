//! Decodes a causal context: see `esker_fuzz_server::context`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_fuzz_server::context(data));
