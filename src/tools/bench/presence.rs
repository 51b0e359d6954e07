//! [`Presence`]: tracks which records must exist. The benchmarks use it to detect lost records, and deleted
//! records that reappear.

use std::sync::atomic::{AtomicU64, Ordering};

/// A bitmap with one bit per record.
pub(super) struct Presence {
    words: Vec<AtomicU64>,
}

impl Presence {
    /// Creates a bitmap for `capacity` records, with the first `present` bits set.
    pub(super) fn new(capacity: u64, present: u64) -> Presence {
        let word = |at: u64| match present.saturating_sub(at * 64) {
            bits @ 0..64 => (1 << bits) - 1,
            _ => u64::MAX,
        };
        Presence { words: (0..capacity.div_ceil(64)).map(word).map(AtomicU64::new).collect() }
    }

    fn place(&self, number: u64) -> Option<(&AtomicU64, u64)> {
        Some((self.words.get(usize::try_from(number / 64).ok()?)?, 1 << (number % 64)))
    }

    /// Whether the bit of a record is set.
    pub(super) fn has(&self, number: u64) -> bool {
        self.place(number).is_some_and(|(word, bit)| word.load(Ordering::Acquire) & bit != 0)
    }

    /// Sets the bit of a record.
    pub(super) fn set(&self, number: u64) {
        if let Some((word, bit)) = self.place(number) {
            word.fetch_or(bit, Ordering::AcqRel);
        }
    }

    /// Clears the bit of a record.
    pub(super) fn clear(&self, number: u64) {
        if let Some((word, bit)) = self.place(number) {
            word.fetch_and(!bit, Ordering::AcqRel);
        }
    }

    /// Returns the first record at or after `number` whose bit is set.
    pub(super) fn first_from(&self, number: u64) -> Option<u64> {
        let start = usize::try_from(number / 64).ok()?;
        for (i, word) in self.words.iter().enumerate().skip(start) {
            let mut bits = word.load(Ordering::Acquire);
            if i == start {
                bits &= u64::MAX << (number % 64);
            }
            if bits != 0 {
                return Some(i as u64 * 64 + u64::from(bits.trailing_zeros()));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Presence {
        /// How many bits are set.
        fn count(&self) -> u64 {
            self.words.iter().map(|w| u64::from(w.load(Ordering::Acquire).count_ones())).sum()
        }
    }

    #[test]
    fn bits_are_set_cleared_and_found() {
        for present in [0, 1, 63, 64, 65, 128, 200] {
            let presence = Presence::new(200, present);
            assert_eq!(presence.count(), present);
            assert!((0..300).all(|n| presence.has(n) == (n < present)), "{present}");
        }
        let presence = Presence::new(200, 100);
        presence.clear(0);
        presence.clear(64);
        presence.set(150);
        presence.set(1_000_000);
        assert_eq!(presence.count(), 99);
        assert_eq!(presence.first_from(0), Some(1));
        assert_eq!(presence.first_from(64), Some(65));
        assert_eq!(presence.first_from(100), Some(150));
        assert_eq!(presence.first_from(151), None);
        assert_eq!(presence.first_from(500), None);
    }
}
