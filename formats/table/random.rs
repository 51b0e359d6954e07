//! [`Random`]: the seeded generator of Esker's crates and their tests. It is no part of the contract with
//! table formats.
//!
//! The numbers of a seed must never change: `esker_cluster::Random` and the simulated power losses hand them
//! on to programs.

/// SplitMix64, by Steele, Lea and Flood (2014). It is not suitable for secrets.
#[derive(Clone, Debug, Default)]
pub struct Random {
    state: u64,
}

impl Random {
    /// Creates a generator. Any seed is valid, including 0.
    #[inline]
    pub fn new(seed: u64) -> Random {
        Random { state: seed }
    }

    /// The next number, from the whole range.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `n`, with a bias of at most `n` in 2^64. If `n` is 0, it draws nothing and returns 0.
    pub fn below(&mut self, n: u64) -> u64 {
        if n == 0 { 0 } else { self.next_u64() % n }
    }

    /// Like [`below`](Self::below), for an index or a length.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// True with a probability of 1 in `n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// One of `items`. Panics if there is none.
    pub fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.index(items.len())]
    }

    /// `len` bytes that do not compress.
    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(len + 8);
        while bytes.len() < len {
            bytes.extend_from_slice(&self.next_u64().to_le_bytes());
        }
        bytes.truncate(len);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_are_those_of_splitmix64() {
        let mut random = Random::new(0);
        assert_eq!(random.next_u64(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(random.below(0), 0);
        assert_eq!(random.below(1000), 0x6e78_9e6a_a1b9_65f4 % 1000);
        assert_eq!(random.bytes(3), [0x4f, 0x45, 0x09]);
    }
}
