//! [`Verified`]: a bit for each block of an open table that says whether its checksum was verified.
//!
//! A bit is set only after the checksum was verified, and it is never cleared. Blocks never change, so
//! reading a block needs no memory ordering relative to its bit, and relaxed atomics are enough. If two
//! threads read an unverified block at the same time, both verify it.

use std::sync::atomic::{AtomicU64, Ordering};

/// One bit for each block.
#[derive(Debug)]
pub struct Verified {
    words: Box<[AtomicU64]>,
}

impl Verified {
    /// Creates a bitmap for `blocks` blocks, all unverified.
    pub fn new(blocks: usize) -> Verified {
        Verified { words: (0..blocks.div_ceil(64)).map(|_| AtomicU64::new(0)).collect() }
    }

    /// Returns whether block number `ordinal` is verified. Returns `false` if `ordinal` is out of range.
    #[inline]
    pub fn get(&self, ordinal: u32) -> bool {
        let word = self.words.get(ordinal as usize / 64);
        word.is_some_and(|word| word.load(Ordering::Relaxed) >> (ordinal % 64) & 1 == 1)
    }

    /// Marks the block as verified.
    pub fn set(&self, ordinal: u32) {
        if let Some(word) = self.words.get(ordinal as usize / 64) {
            word.fetch_or(1 << (ordinal % 64), Ordering::Relaxed);
        }
    }

    /// The memory on the heap, in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.words.len() * size_of::<AtomicU64>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_apart() {
        let verified = Verified::new(130);
        verified.set(64);
        verified.set(1000);
        let set: Vec<u32> = (0..2000).filter(|&i| verified.get(i)).collect();
        assert_eq!(set, [64]);
    }
}
