//! [`Repeats`]: counts the keys that come more than once, in bounded memory.

use xxhash_rust::xxh3::xxh3_64;

/// The most hashes that are kept. They take 16 MiB.
const MAX_HASHES: usize = 2 << 20;

/// Counts how many keys repeat an earlier one. The count is exact up to a million different keys. Beyond
/// that it is estimated from a sample of the keys, which their hashes choose.
#[derive(Debug, Default)]
pub struct Repeats {
    hashes: Vec<u64>,
    /// A key is in the sample if its hash ends with so many zero bits.
    zeros: u32,
    count: u64,
}

impl Repeats {
    /// Takes the next key.
    pub fn add(&mut self, key: &[u8]) {
        let hash = xxh3_64(key);
        if hash.trailing_zeros() < self.zeros {
            return;
        }
        self.hashes.push(hash);
        if self.hashes.len() == MAX_HASHES {
            self.settle();
            if self.hashes.len() > MAX_HASHES / 2 {
                self.zeros += 1;
                self.hashes.retain(|hash| hash.trailing_zeros() >= self.zeros);
            }
        }
    }

    /// Counts the equal hashes, and keeps one of each.
    fn settle(&mut self) {
        let before = self.hashes.len();
        self.hashes.sort_unstable();
        self.hashes.dedup();
        self.count += ((before - self.hashes.len()) as u64) << self.zeros;
    }

    /// How many keys have repeated an earlier one.
    pub fn count(&mut self) -> u64 {
        self.settle();
        self.count
    }

    /// Whether every key has been in the sample.
    pub fn is_exact(&self) -> bool {
        self.zeros == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repeats(keys: u32, different: u32) -> Repeats {
        let mut repeats = Repeats::default();
        (0..keys).for_each(|key| repeats.add(&(key % different).to_le_bytes()));
        repeats
    }

    #[test]
    fn few_keys_are_counted_exactly() {
        for (keys, different) in [(0, 1), (4, 2), (1000, 1000), (249, 1)] {
            let mut repeats = repeats(keys, different);
            assert_eq!((repeats.count(), repeats.is_exact()), (keys.saturating_sub(different).into(), true));
        }
    }

    #[test]
    fn many_keys_are_estimated_in_bounded_memory() {
        let mut repeats = repeats(2_600_000, 2_200_000);
        assert!((390_000..410_000).contains(&repeats.count()) && !repeats.is_exact(), "{}", repeats.count());
        assert!(repeats.hashes.capacity() <= MAX_HASHES);
    }
}
