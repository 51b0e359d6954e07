//! [`Filter`]: a Bloom filter of the memtable's keys, so that most lookups of absent keys do not search the
//! tree.
//!
//! All bits of a key lie in one word. To rule out a key, the filter reads one cache line for each of its
//! parts in use. A search of the tree reads at least one on each level. Cache lines that another processor
//! has changed are slow to read.
//!
//! The filter has *parts*, each eight times as large as the one before. A key goes to the first part that is
//! not full, so a small memtable uses little memory. A part is full when it is down to sixteen bits per key.
//! Its false positive rate is then one in a hundred. The last part is never full. With entries of 150 bytes,
//! it reaches ten bits per key and a false positive rate of one in thirty. Smaller entries raise the rate.
//!
//! ```text
//!   words        ┌─ part 0 ─┬────── part 1 ──────┬─────── part 2 ─ ···
//!                │   512    │        4096        │ all others
//!                └──────────┴────────────────────┴────────────────────
//!   keys         up to 2048    up to 18432          the following
//!
//!   hash         word in the part u32 : unused u8 : bit 3 u6 : bit 2 u6 : bit 1 u6 : bit 0 u6      (from the high bits down)
//! ```
//!
//! Relaxed accesses are enough. A writer sets the bits and marks the part as used before its insert returns,
//! and thus before the entry is published. Any reader that must see the entry starts after that.

use super::arena::{Arena, prefetch};
use crate::sync::{AtomicU64, AtomicUsize, Ordering};
use std::sync::Arc;

/// The filter has one word for this many bytes of the memtable's capacity. A memtable is usually sealed at
/// half of its capacity. The filter then has one word for every `BYTES_PER_WORD / 2` bytes of entries.
const BYTES_PER_WORD: usize = 2048;
/// The number of words in the first part: a page of memory.
const FIRST_WORDS: usize = 512;
/// How much larger each part is than the one before.
const GROWTH: usize = 8;
/// An upper bound on the number of parts. Even the largest memtable has fewer.
const PARTS: usize = 8;
/// A part is full when it is down to this many bits per key.
const BITS_PER_KEY: u64 = 16;

/// The number of words for a memtable of this capacity.
pub(super) fn words_for(capacity: usize) -> usize {
    (capacity / BYTES_PER_WORD).max(1)
}

/// A part of the filter's words.
#[derive(Clone, Copy, Default)]
struct FilterPart {
    start: u32,
    len: u32,
}

/// A Bloom filter of a memtable's keys, which grows in parts. See the module documentation.
pub(super) struct Filter {
    arena: Arc<Arena>,
    /// Unused parts have no words.
    parts: [FilterPart; PARTS],
    /// The last part that has keys.
    last: AtomicUsize,
}

impl Filter {
    /// Creates an empty filter over all filter words of `arena`.
    pub(super) fn new(arena: Arc<Arena>) -> Filter {
        let mut parts = [FilterPart::default(); PARTS];
        let (mut start, mut len) = (0, FIRST_WORDS);
        for (i, part) in parts.iter_mut().enumerate() {
            let left = arena.filter_words() - start;
            // If too few words would be left for another part, this one takes them all.
            let takes_all = i + 1 == PARTS || left < len + len * GROWTH;
            *part = FilterPart { start: start as u32, len: if takes_all { left } else { len } as u32 };
            if takes_all {
                break;
            }
            (start, len) = (start + len, len * GROWTH);
        }
        Filter { arena, parts, last: AtomicUsize::new(0) }
    }

    /// Finds the word for a new key by its [`esker_table::key::filter_hash`]. `number` is the number of keys
    /// so far, including the new one.
    #[inline]
    pub(super) fn prepare(&self, hash: u64, number: u64) -> PreparedKey<'_> {
        let mut last = self.last.load(Ordering::Relaxed);
        while self.is_full(last, number) {
            last += 1;
            self.last.fetch_max(last, Ordering::Relaxed);
        }
        let word = self.word(last, hash);
        prefetch(word, 1);
        PreparedKey { word, bits: bits_of(hash) }
    }

    /// Starts to load the word that a new key with this hash probably gets.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch(self.word(self.last.load(Ordering::Relaxed), hash), 1);
    }

    /// Whether a key with this hash may have been added.
    #[inline(always)]
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        let bits = bits_of(hash);
        // An inclusive range would compile to a slower loop.
        let used = self.last.load(Ordering::Relaxed) + 1;
        (0..used).any(|part| self.word(part, hash).load(Ordering::Relaxed) & bits == bits)
    }

    /// Whether new keys must go to the next part: `keys` keys fill `part` and all parts before it, and a next
    /// part exists.
    #[inline]
    fn is_full(&self, part: usize, keys: u64) -> bool {
        let FilterPart { start, len } = self.parts[part];
        keys > u64::from(start + len) * u64::from(u64::BITS) / BITS_PER_KEY
            && self.parts.get(part + 1).is_some_and(|next| next.len > 0)
    }

    #[inline]
    fn word(&self, part: usize, hash: u64) -> &AtomicU64 {
        let FilterPart { start, len } = self.parts[part];
        self.arena.filter_word(start + (((hash >> 32) * u64::from(len)) >> 32) as u32)
    }
}

/// The word and bits for a new key. Prefetching the word gives it time to arrive in the processor's cache.
#[derive(Clone, Copy)]
pub(super) struct PreparedKey<'a> {
    word: &'a AtomicU64,
    bits: u64,
}

impl PreparedKey<'_> {
    /// Adds the key.
    #[inline]
    pub(super) fn add(self) {
        // Write the word only if a bit is missing, because a write invalidates the cache line on other
        // processors.
        if self.word.load(Ordering::Relaxed) & self.bits != self.bits {
            self.word.fetch_or(self.bits, Ordering::Relaxed);
        }
    }
}

#[inline]
fn bits_of(hash: u64) -> u64 {
    let bit = |n: u32| 1 << (hash >> (6 * n) & 63);
    bit(0) | bit(1) | bit(2) | bit(3)
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use esker_table::key::filter_hash;

    fn hash(i: u64) -> u64 {
        filter_hash(&i.to_be_bytes())
    }

    fn filter(capacity: usize) -> Filter {
        Filter::new(Arc::new(Arena::new(capacity, 1, words_for(capacity)).expect("there is room for a map")))
    }

    #[test]
    fn what_was_added_may_be_there_and_most_else_is_not() {
        for (capacity, parts) in [(1 << 20, 1), (4 << 20, 1), (16 << 20, 2), (128 << 20, 3)] {
            let filter = filter(capacity);
            // The number of entries when the memtable is sealed, if each has a hundred bytes.
            let entries = capacity as u64 / 2 / 164;
            for checked_at in [entries / 100, entries / 10, entries] {
                let before = filter.last.load(Ordering::Relaxed);
                (0..checked_at).for_each(|i| filter.prepare(hash(i), i + 1).add());
                assert!(before <= filter.last.load(Ordering::Relaxed));
                assert!((0..checked_at).all(|i| filter.may_contain(hash(i))));
                let others = entries..entries + 100_000;
                let wrong = others.filter(|&i| filter.may_contain(hash(i))).count();
                assert!(wrong < 6_000, "{wrong} of 100,000 with {checked_at} in {capacity}");
            }
            assert_eq!(filter.last.load(Ordering::Relaxed) + 1, parts, "{capacity}");
        }
    }

    #[test]
    fn parts_follow_each_other_and_are_all_the_words() {
        for words in [1, 2, 511, 512, 4607, 4608, 5000, 37_375, 37_376, 8 << 20] {
            let filter = Filter::new(Arc::new(Arena::new(0, 1, words).unwrap()));
            let mut end = 0;
            for part in filter.parts.iter().take_while(|part| part.len > 0) {
                assert_eq!(part.start, end);
                end += part.len;
            }
            assert_eq!(end as usize, words);
        }
    }

    #[test]
    fn few_keys_touch_little() {
        let filter = filter(1 << 30);
        (0..2048).for_each(|i| filter.prepare(hash(i), i + 1).add());
        assert_eq!((filter.last.load(Ordering::Relaxed), filter.parts[0].len as usize), (0, FIRST_WORDS));
    }

    #[test]
    fn one_word_tells_no_lie() {
        let filter = filter(0);
        (0..1000).for_each(|i| filter.prepare(hash(i), i + 1).add());
        assert!((0..1000).all(|i| filter.may_contain(hash(i))));
    }
}
