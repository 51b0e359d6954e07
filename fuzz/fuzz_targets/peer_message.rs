//! Decodes a message between nodes: see `esker_fuzz_server::peer_message`.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| esker_fuzz_server::peer_message(data));
