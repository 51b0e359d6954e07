//! [`AdmissionFilter`]: which blocks or pairs were offered to a cache lately. A reader offers what it had to
//! read from a table, and the cache may refuse it.
//!
//! This matters while the tables are larger than memory. Most blocks and pairs are then read only once, and
//! the memory to cache them is better left to the page cache. So a cache takes one only when it is offered a
//! second time.
//!
//! Each offer hashes to one word of an array. The word holds the fingerprints (*marks*) of its last four
//! offers, 16 bits each. One offer in 16,384 is mistaken for an earlier one.

use esker_table::random::Random;
use std::sync::atomic::{AtomicU64, Ordering};

/// The marks in a word.
const WAYS: u32 = u64::BITS / u16::BITS;

/// The bits of a word that hold its oldest mark.
const OLDEST: u64 = !(u64::MAX >> u16::BITS);

/// One time in this many, a full word drops its second oldest mark instead. Otherwise five keys that are read
/// in turn would push each other out for ever.
const SPARED_OF: u64 = 4;

/// The smallest and the largest number of marks.
const MARKS: std::ops::RangeInclusive<u64> = 1 << 12..=1 << 24;

/// What was offered lately, by its hashes.
pub(super) struct AdmissionFilter {
    /// The newest mark of a word is in its lowest bits. 0 is no mark.
    words: Box<[AtomicU64]>,
    /// How many marks were dropped. It seeds the choice of the next.
    dropped: AtomicU64,
}

impl AdmissionFilter {
    /// Remembers about the last `offers` offers.
    pub(super) fn new(offers: u64) -> AdmissionFilter {
        let marks = offers.clamp(*MARKS.start(), *MARKS.end()).next_power_of_two();
        AdmissionFilter {
            words: (0..marks / u64::from(WAYS)).map(|_| AtomicU64::new(0)).collect(),
            dropped: AtomicU64::new(0),
        }
    }

    /// Records an offer. Returns whether the same was offered lately.
    pub(super) fn again(&self, hash: u64) -> bool {
        let mark = ((hash >> 48) as u16).max(1);
        let word = &self.words[hash as usize & (self.words.len() - 1)];
        // If two threads make offers at once, one of them may be lost.
        let marks = word.load(Ordering::Relaxed);
        let is_again = (0..WAYS).any(|way| (marks >> (way * u16::BITS)) as u16 == mark);
        if !is_again {
            word.store(self.aged(marks) | u64::from(mark), Ordering::Relaxed);
        }
        is_again
    }

    /// The marks of a word, with room for a new one.
    fn aged(&self, marks: u64) -> u64 {
        let (oldest, shifted) = (marks & OLDEST, marks << u16::BITS);
        if oldest == 0 {
            return shifted;
        }
        let choice = Random::new(self.dropped.fetch_add(1, Ordering::Relaxed)).next_u64();
        if choice.is_multiple_of(SPARED_OF) { oldest | (shifted & !OLDEST) } else { shifted }
    }

    /// The heap memory in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.words)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_is_offered_again_is_known_until_it_is_forgotten() {
        let offers = AdmissionFilter::new(0);
        let hash = |block: u64| block.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        let known = |blocks: std::ops::Range<u64>| blocks.filter(|block| offers.again(hash(*block))).count();
        assert_eq!(known(0..100), 0);
        assert!(known(0..100) > 80);
        assert!(known(1000..100_000) < 100, "others are not taken for them");
        assert!(known(0..100) < 5, "they are forgotten");
    }
}
