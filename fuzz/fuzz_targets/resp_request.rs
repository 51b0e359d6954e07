//! Parses RESP requests: see `esker_fuzz_server::resp_request`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_fuzz_server::resp_request(data));
