//! The fuzz targets for what a server reads from the network. They have a package of their own, so that the
//! engine's suites and targets build no server.

use esker_cluster::causality::{Context, ContextKey};
use esker_cluster::message::encoding::testing::fuzz_message;
use esker_table::codec::checksum::crc32c;
use esker_tests::fuzz::Target;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The targets of the server.
pub const TARGETS: [Target; 3] =
    [("peer_message", peer_message), ("context", context), ("resp_request", resp_request)];

/// Decodes a message between nodes, both unchanged and with a corrected checksum. If that works, encoding
/// must give the same bytes.
pub fn peer_message(data: &[u8]) {
    fuzz_message(data);
}

/// Decodes a causal context, both unchanged and with a corrected checksum. If that works, encoding must give
/// the same bytes, and the context must be invalid for another key.
pub fn context(data: &[u8]) {
    let key = ContextKey::new(CONTEXT_KEYSPACE, CONTEXT_KEY);
    let other = ContextKey::new(CONTEXT_KEYSPACE + 1, CONTEXT_KEY);
    let hold = |bytes: &[u8]| {
        let Ok(context) = Context::from_bytes(bytes, key) else { return };
        assert_eq!(context.to_bytes(key), bytes, "a context has two encodings");
        assert!(Context::from_bytes(bytes, other).is_err(), "the context of another key is taken");
        let text = context.to_text(key);
        assert_eq!(Context::from_text(&text, key), Ok(context), "a context does not survive as text");
    };
    hold(data);
    if let Some((_, covered)) = data.split_first_chunk::<4>() {
        let bound_to = xxh3_64_with_seed(CONTEXT_KEY, u64::from(CONTEXT_KEYSPACE)) as u32;
        let crc = crc32c(&[covered, &bound_to.to_le_bytes()].concat());
        hold(&[&crc.to_le_bytes(), covered].concat());
    }
    if let Ok(context) = Context::from_text(&String::from_utf8_lossy(data), key) {
        assert_eq!(Context::from_bytes(&context.to_bytes(key), key), Ok(context));
    }
}

/// The key to which contexts are bound in the target `context` and its seeds.
pub const CONTEXT_KEY: &[u8] = b"key";
/// The keyspace of [`CONTEXT_KEY`].
pub const CONTEXT_KEYSPACE: u32 = 1;

/// Parses RESP requests, in one piece and in several.
pub fn resp_request(data: &[u8]) {
    esker_server::fuzz_requests(data);
}
