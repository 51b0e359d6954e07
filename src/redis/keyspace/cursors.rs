//! The cursors of `SCAN`.
//!
//! A cursor is a position in the keyspace. Its meaning is the same on every node and after a restart:
//!
//! ```text
//!    52  51  50                              0
//!   ┌───┬───┬─────────────────────────────────┐
//!   │ 1 │ 0 │ high bits of the next token     │   in a replicated keyspace
//!   │ 1 │ 1 │ high bits of the next key's hash│   in a plain one
//!   └───┴───┴─────────────────────────────────┘
//! ```
//!
//! Any other number, such as a cursor from Esker 0.1.0, starts the scan from the beginning. Then keys are
//! returned twice, but none is missed. Some clients store the cursor as a double, so it has at most 53 bits.
//!
//! Replicated keyspaces are sorted by token, so the high bits of a token are enough to continue. Plain
//! keyspaces are sorted by key, and 51 bits cannot distinguish keys with a long common prefix. So their
//! cursor holds the hash of the next key, and [`ScanPositions`] caches the key itself. On a cache miss, the
//! scan searches the keyspace for a key with that hash. If that key was deleted, the scan starts from the
//! beginning.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

const CURSOR_BITS: u32 = 51;
const GIVEN: u64 = 1 << (CURSOR_BITS + 1);
const BY_HASH: u64 = 1 << CURSOR_BITS;

/// Returns the *cursor bits* of a token or hash: its highest 51 bits, which go into a `SCAN` cursor.
pub fn cursor_bits(bits: u64) -> u64 {
    bits >> (u64::BITS - CURSOR_BITS)
}

/// Hashes `key`, and returns the bits of the hash that go into a cursor.
pub(crate) fn hash_bits(key: &[u8]) -> u64 {
    cursor_bits(xxh3_64(key))
}

/// Returns the lowest token whose highest 51 bits are `bits`.
pub fn first_token(bits: u64) -> u64 {
    bits << (u64::BITS - CURSOR_BITS)
}

/// Where a scan continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanPosition {
    /// At the beginning.
    Start,
    /// In a replicated keyspace: at the first key whose token's highest 51 bits are at least this number.
    Token(u64),
    /// In a plain keyspace: at the key whose hash has this number as its highest 51 bits.
    Hash(u64),
}

impl ScanPosition {
    /// Decodes a cursor.
    pub(crate) fn of(number: u64) -> ScanPosition {
        let bits = number & (BY_HASH - 1);
        match number & !(BY_HASH - 1) {
            GIVEN => ScanPosition::Token(bits),
            kind if kind == GIVEN | BY_HASH => ScanPosition::Hash(bits),
            _ => ScanPosition::Start,
        }
    }

    /// Encodes the cursor.
    pub(crate) fn number(self) -> u64 {
        match self {
            ScanPosition::Start => 0,
            ScanPosition::Token(bits) => GIVEN | bits,
            ScanPosition::Hash(bits) => GIVEN | BY_HASH | bits,
        }
    }
}

/// The most keys, and the most bytes of keys, that `ScanPositions` caches.
const REMEMBERED: usize = 16_384;
const REMEMBERED_BYTES: usize = 16 << 20;

/// A cache that maps a database and a cursor to the key at which a scan of a plain keyspace continues. Scans
/// are correct without the cache, only slower.
#[derive(Debug, Default)]
pub(crate) struct ScanPositions(Mutex<Remembered>);

#[derive(Debug, Default)]
struct Remembered {
    keys: HashMap<(usize, u64), (u64, Vec<u8>)>,
    /// An entry for each call of `remember`, the oldest first: the number of the call, and which key it
    /// remembered.
    order: VecDeque<(u64, (usize, u64))>,
    calls: u64,
    bytes: usize,
}

impl ScanPositions {
    /// Caches `key` for the cursor whose hash bits are `bits`. Evicts the oldest keys if the cache is full.
    pub(crate) fn remember(&self, database: usize, bits: u64, key: Vec<u8>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.calls += 1;
        let (call, id) = (all.calls, (database, bits));
        all.bytes += key.len();
        let before = all.keys.insert(id, (call, key));
        all.bytes -= before.map_or(0, |(_, key)| key.len());
        all.order.push_back((call, id));
        while (all.order.len() > REMEMBERED || all.bytes > REMEMBERED_BYTES)
            && let Some((call, id)) = all.order.pop_front()
        {
            if all.keys.get(&id).is_some_and(|(last, _)| *last == call) {
                let forgotten = all.keys.remove(&id);
                all.bytes -= forgotten.map_or(0, |(_, key)| key.len());
            }
        }
    }

    /// Returns the cached key for the cursor whose hash bits are `bits`.
    pub(crate) fn key(&self, database: usize, bits: u64) -> Option<Vec<u8>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.keys.get(&(database, bits)).map(|(_, key)| key.clone())
    }
}

/// Returns the hash that assigns `key` to a lock or a queue. The hash is neither stored nor sent, so the
/// function may change between releases.
pub(crate) fn hash(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_decoded_and_fit_into_a_double() {
        for position in [0, 1, 77, (1 << CURSOR_BITS) - 1].into_iter().flat_map(|bits| {
            assert_eq!(super::cursor_bits(first_token(bits)), bits);
            [ScanPosition::Token(bits), ScanPosition::Hash(bits)]
        }) {
            let number = position.number();
            assert_eq!(ScanPosition::of(number), position);
            assert_eq!((number as f64) as u64, number);
            assert!(number < 1 << 53);
        }
        assert_eq!(ScanPosition::Start.number(), 0);
        for foreign in [0, 1, 4096, 77_777, (1 << 51) | 5, 1 << 53, u64::MAX] {
            assert_eq!(ScanPosition::of(foreign), ScanPosition::Start, "{foreign}");
        }
    }

    #[test]
    fn the_oldest_keys_are_forgotten() {
        let positions = ScanPositions::default();
        positions.remember(0, 7, b"k".to_vec());
        assert_eq!(positions.key(0, 7).as_deref(), Some(&b"k"[..]));
        assert_eq!(positions.key(1, 7), None);
        for _ in 0..2 * REMEMBERED {
            positions.remember(0, 8, b"l".to_vec());
        }
        assert_eq!((positions.key(0, 7), positions.key(0, 8).as_deref()), (None, Some(&b"l"[..])));
        // A long key evicts other keys through the limit on bytes.
        positions.remember(0, 9, vec![0; REMEMBERED_BYTES]);
        assert_eq!(positions.key(0, 8), None);
        assert!(positions.key(0, 9).is_some());
        let all = positions.0.lock().unwrap();
        assert_eq!((all.keys.len(), all.bytes), (1, REMEMBERED_BYTES));
    }
}
