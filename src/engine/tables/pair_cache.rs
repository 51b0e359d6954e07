//! [`PairCache`]: what tables have answered to repeated gets, in a store that is larger than memory.
//!
//! A hot pair of 100 bytes takes 4 KiB in the block cache or the page cache. Here it takes about 210 bytes.
//!
//! An entry is the answer of one table for one key at one snapshot. Tables never change, so nothing is ever
//! invalidated. The answer is the raw entry: the get applies range tombstones, expiry, operands and pointers
//! to it as if it had read the table. "No entry" is an answer too, so a false positive of a filter does not
//! reach the device each time. Nobody asks for the answers of a table that was compacted away, so they are
//! evicted first.

use super::admission::AdmissionFilter;
use super::sharded::{Mix, sharded};
use crate::manifest::FileMeta;
use esker_table::{Found, LookupKey, SeqNo, Slice, Trailer};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::hash::BuildHasher as _;
use std::sync::Arc;

/// A longer pair fills most of its pages, so the page cache holds it as cheaply.
const LONGEST: usize = 4096;
/// The admission filter remembers one offer for this many bytes of capacity, which is more offers than pairs
/// fit.
const BYTES_PER_OFFER: u64 = 128;
/// The filter knows evicted entries for two bytes each, so the cache itself remembers only a few.
const FEW_ITEMS: u64 = 1024;
/// The memory of an entry in the cache's list and hash table.
const SLOT_BYTES: usize = 72;
/// The counts of an `Arc`, and the allocator's header.
const ALLOCATION_BYTES: usize = 24;
/// Allocators round sizes to a multiple of this.
const ALIGNMENT: usize = 16;
/// The bytes that hold the length of a key.
const LEN_BYTES: usize = size_of::<u16>();

/// Who asks a table. An answer is admitted when the same asker wants it again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Asker {
    /// A get.
    Get,
    /// A get that has met an operand and starts over. That does not make its key hot.
    Operands,
    /// A scan or background work. Its answers are never admitted.
    Scan,
}

/// A question to a table. The key itself is in the [`Answer`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct PairId {
    store: u64,
    table: u64,
    snapshot: SeqNo,
    key_hash: u64,
}

impl PairId {
    pub(super) fn new(store: u64, table: &FileMeta, key: &LookupKey<'_>) -> PairId {
        // All snapshots that see the whole table get the same answer.
        PairId { store, table: table.number, snapshot: key.snapshot.min(table.max_seqno), key_hash: key.hash }
    }
}

/// The length of the key and the key. If the table has an entry, its trailer and value follow.
#[derive(Clone)]
pub(super) struct Answer(Arc<[u8]>);

impl Answer {
    /// Copies the bytes, because a value keeps its whole block alive. The key has at most [`LONGEST`] bytes.
    fn new(key: &[u8], found: Option<&Found>) -> Answer {
        let len = (key.len() as u16).to_le_bytes();
        let bytes = match found {
            Some(found) => [&len[..], key, &found.trailer.0.to_le_bytes(), &found.value].concat(),
            None => [&len[..], key].concat(),
        };
        Answer(bytes.into())
    }

    fn key_end(&self) -> usize {
        LEN_BYTES + usize::from(u16::from_le_bytes([self.0[0], self.0[1]]))
    }

    fn key(&self) -> &[u8] {
        &self.0[LEN_BYTES..self.key_end()]
    }

    /// The table's entry, if it has one.
    pub(super) fn into_found(self) -> Option<Found> {
        let (trailer, value) = self.0[self.key_end()..].split_first_chunk()?;
        let trailer = Trailer(u64::from_le_bytes(*trailer));
        let value = self.0.len() - value.len()..self.0.len();
        Some(Found { trailer, value: Slice::from(self.0).into_part(value) })
    }

    /// Its memory in the cache, in bytes.
    pub(super) fn weight(&self) -> u64 {
        ((self.0.len() + ALLOCATION_BYTES).next_multiple_of(ALIGNMENT) + SLOT_BYTES) as u64
    }
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<PairId, Answer> for ByBytes {
    fn weight(&self, _: &PairId, answer: &Answer) -> u64 {
        answer.weight()
    }
}

/// The hot answers of the tables of a store or a pool.
pub(super) struct PairCache {
    answers: Cache<PairId, Answer, ByBytes, Mix>,
    seen: AdmissionFilter,
}

impl PairCache {
    /// Makes a cache that never grows beyond `bytes` bytes.
    pub(super) fn new(bytes: u64) -> PairCache {
        PairCache {
            answers: sharded(bytes, FEW_ITEMS, ByBytes),
            seen: AdmissionFilter::new(bytes / BYTES_PER_OFFER),
        }
    }

    pub(super) fn get(&self, id: &PairId, key: &[u8]) -> Option<Answer> {
        self.answers.get(id).filter(|answer| answer.key() == key)
    }

    /// Notes that a table had to be read. Returns the answer if it should be [inserted](PairCache::insert).
    pub(super) fn offer(
        &self,
        id: &PairId,
        asker: Asker,
        key: &[u8],
        found: Option<&Found>,
    ) -> Option<Answer> {
        if asker == Asker::Scan || key.len() + found.map_or(0, |found| found.value.len()) > LONGEST {
            return None;
        }
        self.seen.again(Mix::default().hash_one((id, asker as u64))).then(|| Answer::new(key, found))
    }

    pub(super) fn insert(&self, id: PairId, answer: Answer) {
        self.answers.insert(id, answer);
        // A full cache soon evicts a new entry that has had no hit. This one has proved itself already.
        // Without the hit, a large set of hot keys could not replace an old one.
        self.answers.get(&id);
    }

    /// Removes the answers of one store.
    pub(super) fn forget(&self, store: u64) {
        self.answers.retain(|id, _| id.store != store);
    }

    /// Sets the capacity in bytes. Evicts at once if it shrinks.
    pub(super) fn resize(&self, bytes: u64) {
        self.answers.set_capacity(bytes);
    }

    /// The memory of the answers in bytes.
    pub(super) fn bytes_used(&self) -> u64 {
        self.answers.weight()
    }

    /// The heap memory of the filter and of unused slots, in bytes.
    pub(super) fn overhead(&self) -> u64 {
        let unused = self.answers.memory_used().total().saturating_sub(self.answers.len() * SLOT_BYTES);
        (unused + self.seen.heap_bytes()) as u64
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn keys_with_the_same_hash_are_told_apart() {
        let (cache, id) = (PairCache::new(1 << 20), PairId { store: 0, table: 1, snapshot: 2, key_hash: 3 });
        cache.insert(id, Answer::new(b"one", None));
        assert!(cache.get(&id, b"one").is_some());
        assert!(cache.get(&id, b"two").is_none());
    }
}
