//! The keys, values and changes of the patterns. Making and checking them must cost little beside a store's
//! work.

use crate::peer::Result;
use esker_tools::bench::choice::Random;
use std::ops::Range;
use std::sync::LazyLock;

/// A letter for the table, a group, and an item of the group. Numbers are big-endian.
pub(super) type Key = [u8; 17];

/// A number, the *stamp*, and then text.
pub(super) type Value = [u8; 120];

const NUMBER: usize = size_of::<u64>();
const WORDS: u64 = 4096;
const TEXT_BYTES: usize = 256 << 10;

static TEXT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let (mut text, mut random) = (Vec::new(), Random::new(1));
    while text.len() < TEXT_BYTES + size_of::<Value>() {
        let mut word = Random::new(skewed(&mut random, WORDS));
        let letters = 2 + word.below(8);
        text.extend((0..letters).map(|_| b'a' + word.below(26) as u8));
        text.push(b' ');
    }
    text
});

/// A part of a batch.
pub(super) enum Change {
    Put(Key, Value),
    /// A put with an empty value.
    Mark(Key),
    Delete(Key),
    DeleteRange(Range<Key>),
}

/// A put whose value has this stamp.
pub(super) fn put(key: Key, stamp: u64) -> Change {
    let seed = xxhash_rust::xxh3::xxh3_64_with_seed(&key, stamp);
    let mut value: Value = [0; _];
    value.copy_from_slice(&TEXT[seed as usize % TEXT_BYTES..][..size_of::<Value>()]);
    value[..NUMBER].copy_from_slice(&stamp.to_be_bytes());
    Change::Put(key, value)
}

pub(super) fn key(table: u8, group: u64, item: u64) -> Key {
    let mut key: Key = [table; _];
    key[1..=NUMBER].copy_from_slice(&group.to_be_bytes());
    key[1 + NUMBER..].copy_from_slice(&item.to_be_bytes());
    key
}

/// All keys of a group.
pub(super) fn group(table: u8, group: u64) -> Range<Key> {
    key(table, group, 0)..key(table, group + 1, 0)
}

/// The stamp of a value, or the item of its key if the value is empty.
pub(super) fn stamp(key: &[u8], value: &[u8]) -> u64 {
    value.first_chunk().or(key.last_chunk()).map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// A number below `count`. A tenth of them gets nearly half of the draws.
pub(super) fn skewed(random: &mut Random, count: u64) -> u64 {
    (random.unit().powi(3) * count as f64) as u64
}

/// Fails unless a store has given the right answer to a read at `key`.
pub(super) fn check(is_right: bool, key: &Key) -> Result<()> {
    if is_right { Ok(()) } else { Err(format!("a wrong answer at the key {key:02x?}").into()) }
}
