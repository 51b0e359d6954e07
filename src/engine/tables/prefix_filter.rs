//! [`PrefixFilter`]: a Bloom filter of the first bytes of a table's keys. It spares a narrow scan the tables
//! that have nothing for it.
//!
//! No option names the length of a prefix. Scans that search a table in vain tell it: their bounds share so
//! many bytes. The filter is only in memory, so it works with every format, and costs nothing where nobody
//! scans.

use esker_table::key::{common_len, filter_hash};

/// Each prefix sets `BITS` bits of one word, so a probe is a single load. One in a hundred is a false
/// positive.
const PREFIXES_A_WORD: usize = 5;
const BITS: u32 = 5;

/// So many of the latest scans choose the lengths.
const KEPT_LENGTHS: usize = 32;

/// The word of a hash among so many, and its bits there.
#[inline]
fn place(hash: u64, words: usize) -> (usize, u64) {
    let bit = |number: u32| 1 << ((hash >> (number * u64::BITS.ilog2())) % u64::from(u64::BITS));
    ((((hash >> 32) * words as u64) >> 32) as usize, (0..BITS).map(bit).fold(0, |all, bit| all | bit))
}

/// The prefixes that sampled scans have not found in a table.
#[derive(Default)]
pub(super) struct Misses {
    count: u64,
    lengths: Vec<usize>,
}

impl Misses {
    /// Returns whether to build the filter now: after `enough` misses, and if that fails, after each
    /// doubling.
    pub(super) fn add(&mut self, len: usize, enough: u64) -> bool {
        if self.lengths.len() == KEPT_LENGTHS {
            self.lengths.remove(0);
        }
        self.lengths.push(len);
        self.count += 1;
        self.count.is_multiple_of(enough) && (self.count / enough).is_power_of_two()
    }

    pub(super) fn builder(&self) -> PrefixFilterBuilder {
        PrefixFilterBuilder::new(self.lengths.clone())
    }
}

/// The bounds of a scan, and what they tell about the first bytes of its keys.
///
/// ```text
///   lower      upper      shared  len   its keys begin with
///   user/7/a   user/7/x   7       7     user/7/
///   user/7/    user/70    6       7     user/7/, because 0 is the byte after /
///   log/38     log/45     4       5     log/3 or log/4
/// ```
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanPrefix<'a> {
    lower: &'a [u8],
    upper: &'a [u8],
    shared: usize,
    /// The longest prefix that a filter can be asked for.
    pub(crate) len: usize,
    /// Whether `upper` has only zeros after the first byte that differs.
    is_round: bool,
}

impl<'a> ScanPrefix<'a> {
    /// `lower` is inclusive, and `upper` exclusive.
    pub(crate) fn new(lower: &'a [u8], upper: &'a [u8]) -> ScanPrefix<'a> {
        let shared = common_len(lower, upper);
        let mut prefix = ScanPrefix { lower, upper, shared, len: shared, is_round: false };
        if let ([low, after_low @ ..], [high, after_high @ ..]) = (&lower[shared..], &upper[shared..])
            && low.checked_add(1) == Some(*high)
        {
            prefix.len += 1;
            prefix.is_round = after_high.iter().all(|&byte| byte == 0);
            if prefix.is_round {
                prefix.len += after_low.iter().take_while(|&&byte| byte == u8::MAX).count();
            }
        }
        prefix
    }
}

/// See the head of this file.
pub(crate) struct PrefixFilter {
    /// A filter for each length of prefixes, the longest first. It is empty if no key is so long.
    by_length: Vec<(usize, Vec<u64>)>,
    shortest_key: usize,
}

impl PrefixFilter {
    /// Returns `false` only if the table has no entry within the bounds. It may have range tombstones there.
    #[inline]
    pub(crate) fn may_meet(&self, scan: &ScanPrefix<'_>) -> bool {
        let Some((len, words)) = self.by_length.iter().find(|(len, _)| *len <= scan.len) else { return true };
        let has = |bound: &[u8]| {
            let (at, bits) = place(filter_hash(&bound[..*len]), words.len());
            words.get(at).is_some_and(|word| word & bits == bits)
        };
        if has(scan.lower) {
            return true;
        }
        // The keys that begin like a round upper bound, and lie before it, are shorter than it.
        let differing = scan.shared + 1;
        if *len < differing || (scan.is_round && scan.upper.len() <= self.shortest_key.max(differing)) {
            return false;
        }
        *len > differing || has(scan.upper)
    }

    pub(super) fn bytes(&self) -> usize {
        self.by_length.iter().map(|(_, words)| size_of_val(&words[..])).sum()
    }
}

/// Takes the keys of a table in order.
pub(crate) struct PrefixFilterBuilder {
    /// The hashes of the prefixes of each length.
    by_length: Vec<(usize, Vec<u64>)>,
    shortest_key: usize,
}

impl PrefixFilterBuilder {
    /// Chooses up to three of the `lengths` that scans have asked for: a long one, the median, and a short
    /// one.
    fn new(mut lengths: Vec<usize>) -> PrefixFilterBuilder {
        lengths.sort_unstable();
        let eighths = [7, 4, 1].into_iter().filter_map(|eighth| lengths.get(lengths.len() * eighth / 8));
        let mut by_length = Vec::from_iter(eighths.map(|&len| (len, Vec::new())));
        by_length.dedup_by_key(|(len, _)| *len);
        PrefixFilterBuilder { by_length, shortest_key: usize::MAX }
    }

    pub(crate) fn add(&mut self, key: &[u8]) {
        self.shortest_key = self.shortest_key.min(key.len());
        for (len, hashes) in &mut self.by_length {
            let hash = key.get(..*len).map(filter_hash);
            hashes.extend(hash.filter(|hash| hashes.last() != Some(hash)));
        }
    }

    /// The size of the filter so far. The builder takes up to ten times that.
    pub(crate) fn bytes(&self) -> usize {
        self.by_length.iter().map(|(_, hashes)| size_of_val(&hashes[..]) / PREFIXES_A_WORD).sum()
    }

    pub(crate) fn finish(self) -> PrefixFilter {
        let mut by_length = Vec::new();
        for (len, hashes) in self.by_length {
            let mut words = vec![0; hashes.len().div_ceil(PREFIXES_A_WORD)];
            for hash in hashes {
                let (at, bits) = place(hash, words.len());
                words[at] |= bits;
            }
            by_length.push((len, words));
        }
        PrefixFilter { by_length, shortest_key: self.shortest_key }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn filter(lengths: &[usize], key: &[u8]) -> PrefixFilter {
        let mut builder = PrefixFilterBuilder::new(lengths.to_vec());
        builder.add(key);
        builder.finish()
    }

    #[test]
    fn no_key_within_any_bounds_is_ruled_out() {
        let mut keys = vec![Vec::new()];
        for len in 0..3 {
            let shorter = keys.clone().into_iter().filter(|key| key.len() == len);
            keys.extend(shorter.flat_map(|key| [0, 1, 2, 254, 255].map(|byte| [&key[..], &[byte]].concat())));
        }
        keys.sort();
        for (at, key) in keys.iter().enumerate() {
            let filters = [1, 2, 3].map(|len| filter(&[len], key));
            for lower in &keys[..=at] {
                for upper in &keys[at + 1..] {
                    let scan = ScanPrefix::new(lower, upper);
                    assert!(filters.iter().all(|filter| filter.may_meet(&scan)), "{key:?} in {scan:?}");
                }
            }
        }
    }

    #[test]
    fn few_absent_prefixes_pass() {
        let mut builder = PrefixFilterBuilder::new(vec![4]);
        (0..10_000u64).for_each(|number| builder.add(&(number << 33).to_be_bytes()));
        let filter = builder.finish();
        let passes =
            |odd: &u32| filter.may_meet(&ScanPrefix::new(&odd.to_be_bytes(), &(odd + 1).to_be_bytes()));
        assert!((1..20_000).step_by(2).filter(passes).count() < 130 && filter.bytes() == 16_000);
    }

    #[test]
    fn a_filter_that_fails_is_asked_for_ever_less_often() {
        let mut misses = Misses::default();
        assert_eq!(Vec::from_iter((1..100).filter(|_| misses.add(1, 10))), [10, 20, 40, 80]);
    }

    #[test]
    fn neighbours_are_ruled_out() {
        let cases: [[&[u8]; 3]; 5] = [
            [b"user/7/a", b"user/7/x", b"user/77/b"],
            [b"user/7/", b"user/70", b"user/70"],
            [b"log/38", b"log/45", b"log/29"],
            [&[7, 0, 0], &[8, 0, 0], &[8, 0, 0]],
            [&[7, 255], &[8], &[7, 254]],
        ];
        for [lower, upper, key] in cases {
            let scan = ScanPrefix::new(lower, upper);
            assert!(!filter(&[1, scan.len, 99], key).may_meet(&scan), "{key:?} in {scan:?}");
        }
    }
}
