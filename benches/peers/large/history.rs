//! [`History`]: the writes of the load. The last write of each pair follows from its number, so checks need
//! no memory.

use esker::layers::random::Random;
use esker_tools::bench::choice::mix;
use std::ops::Range;

/// One change in this many is a delete.
const DELETE_ONE_IN: u64 = 5;
/// The number of [groups](History::groups).
const GROUPS: u64 = 3;

/// A put, or without a value a delete.
#[derive(Debug, PartialEq)]
pub(super) struct Write {
    pub(super) keyspace: usize,
    pub(super) key: [u8; 32],
    pub(super) value: Option<[u8; 72]>,
}

impl Write {
    pub(super) fn value(&self) -> Option<&[u8]> {
        self.value.as_ref().map(|value| &value[..])
    }
}

/// A put of each pair, and then the changes: overwrites and deletes.
pub(super) struct History {
    pub(super) pairs: u64,
    pub(super) changes: u64,
    pub(super) keyspaces: u64,
}

impl History {
    /// The groups of pairs, which take turns at being changed: a thousandth, a twentieth, and the rest.
    fn groups(&self) -> [Range<u64>; GROUPS as usize] {
        let (few, more) = (self.pairs / 1000, self.pairs / 20);
        [0..few, few..more, more..self.pairs]
    }

    /// The write at this place in the load.
    pub(super) fn at(&self, place: u64) -> Write {
        let Some(change) = place.checked_sub(self.pairs) else { return self.write(place, 0) };
        let Range { start, end } = self.groups()[(change % GROUPS) as usize];
        let (turn, len) = (change / GROUPS, end - start);
        self.write(start + turn % len, 1 + turn / len)
    }

    /// The last write of a pair. Numbers from `pairs` on are never changed.
    pub(super) fn last(&self, number: u64) -> Write {
        let group = (0..).zip(self.groups()).find(|(_, group)| group.contains(&number));
        let version = group.map_or(0, |(at, Range { start, end })| {
            let turns = self.changes.saturating_sub(at).div_ceil(GROUPS);
            turns.saturating_sub(number - start).div_ceil(end - start)
        });
        self.write(number, version)
    }

    /// Whether this is a key of the keyspace with its last value.
    pub(super) fn is_last(&self, keyspace: usize, key: &[u8], value: &[u8]) -> bool {
        let (Some(head), Some(tail)) = (key.first_chunk(), key.last_chunk()) else { return false };
        let last = self.last(mix(u64::from_le_bytes(*head)) ^ u64::from_le_bytes(*tail));
        last.keyspace == keyspace && last.key == key && last.value() == Some(value)
    }

    fn write(&self, number: u64, version: u64) -> Write {
        let head = mix(number);
        let mut key = noise(!head);
        // The key's end hides the number, so that a scan can tell which pair it has met.
        key[..8].copy_from_slice(&head.to_le_bytes());
        key[24..].copy_from_slice(&(mix(head) ^ number).to_le_bytes());
        let seed = mix(head ^ mix(version));
        let is_delete = version > 0 && seed.is_multiple_of(DELETE_ONE_IN);
        Write { keyspace: (number % self.keyspaces) as usize, key, value: (!is_delete).then(|| noise(seed)) }
    }
}

fn noise<const N: usize>(seed: u64) -> [u8; N] {
    let (mut bytes, mut random) = ([0; N], Random::new(seed));
    for word in bytes.as_chunks_mut().0 {
        *word = random.next_u64().to_le_bytes();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn only_the_last_write_of_a_key_passes_the_check() {
        let history = History { pairs: 5000, changes: 5000, keyspaces: 3 };
        let mut seen = HashSet::new();
        for write in (0..10_000).rev().map(|place| history.at(place)) {
            let is_last = seen.insert(write.key);
            if let Some(value) = write.value() {
                assert_eq!(history.is_last(write.keyspace, &write.key, value), is_last);
            }
        }
        assert_eq!(seen.len(), 5000);
    }
}
