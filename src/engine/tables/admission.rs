//! [`AdmissionFilter`]: which blocks were offered to the block cache lately. A reader offers a block that it had to read
//! from a table, and the cache may refuse it.
//!
//! This matters while the tables are larger than memory. Readers then load blocks by pread instead of through the memory map, and
//! the system's page cache holds each of these blocks too. So the block cache takes a block only when it is offered a second
//! time. Most blocks are read only once, and the memory to cache them is better left to the page cache.
//!
//! Each block hashes to one slot (*place*) of an array. The slot stores 16 bits of the block's hash as a fingerprint (*mark*).
//! Newer blocks overwrite older ones. One block in 65,535 is mistaken for the previous block in its slot.

use std::sync::atomic::{AtomicU16, Ordering};

/// The array has one slot for this many bytes of cache capacity. That gives about half as many slots as cached blocks. With more
/// slots, the cache would admit more blocks that never get a hit.
const BYTES: u64 = 4096;

/// The smallest and the largest number of slots.
const PLACES: std::ops::RangeInclusive<u64> = 1 << 12..=1 << 24;

/// The blocks that were offered lately, by their hashes.
pub(super) struct AdmissionFilter {
    /// For each slot, the fingerprint of the last block that was offered. 0 if there was none.
    marks: Box<[AtomicU16]>,
}

impl AdmissionFilter {
    /// Remembers about half as many blocks as a cache of `bytes` bytes holds.
    pub(super) fn new(bytes: u64) -> AdmissionFilter {
        let places = (bytes / BYTES).clamp(*PLACES.start(), *PLACES.end()).next_power_of_two();
        AdmissionFilter { marks: (0..places).map(|_| AtomicU16::new(0)).collect() }
    }

    /// Records an offer. Returns whether the block was offered lately.
    pub(super) fn again(&self, hash: u64) -> bool {
        let mark = ((hash >> 48) as u16).max(1);
        let place = &self.marks[hash as usize & (self.marks.len() - 1)];
        // If two threads offer blocks at once, one of the offers may be lost.
        let is_again = place.load(Ordering::Relaxed) == mark;
        if !is_again {
            place.store(mark, Ordering::Relaxed);
        }
        is_again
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
