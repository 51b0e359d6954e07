//! The tree of digests: its ranges, and what each dot adds to its leaf.

use crate::causality::{Dot, Ends, Period, SiblingSet};
use crate::ring::Token;
use crate::store::layout::{LEAVES, leaf_of};
use crate::store::record::{RecordDot, ReplacedDot};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The binary logarithm of [`FANOUT`].
const FANOUT_BITS: u32 = 4;
/// The number of ranges into which a range is divided.
pub const FANOUT: usize = 1 << FANOUT_BITS;

/// The depth of the ranges that consist of [`FANOUT`] leaves.
pub const LAST_DEPTH: u8 = 3;

/// The number of leaves whose digests are allocated together.
pub(super) const CHUNK: usize = 256;

/// A range of leaves: an inner node of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DigestRange {
    /// The depth of the range in the tree: 0 for the root, which has all leaves, and [`LAST_DEPTH`] for the
    /// smallest ranges.
    pub depth: u8,
    /// The position of the range among those of its depth.
    pub index: u16,
}

impl DigestRange {
    /// All leaves.
    pub const ALL: DigestRange = DigestRange { depth: 0, index: 0 };

    /// Returns child number `at` of this range. The children of a range at [`LAST_DEPTH`] are single leaves.
    pub(crate) fn part(self, at: usize) -> DigestRange {
        DigestRange { depth: self.depth + 1, index: self.index << FANOUT_BITS | at as u16 }
    }

    /// Returns whether `depth` and `index` are within the bounds of the tree.
    pub(crate) fn is_valid(self) -> bool {
        self.depth <= LAST_DEPTH && u32::from(self.index) < 1 << (u32::from(self.depth) * FANOUT_BITS)
    }

    pub(super) fn leaves(self) -> Range<u32> {
        let len = LEAVES >> (u32::from(self.depth) * FANOUT_BITS);
        let start = u32::from(self.index) * len;
        start..start + len
    }
}

/// The digests of the 16 equal parts of a range.
pub type Parts = [u64; FANOUT];

/// The first and the last token of a leaf.
pub(super) fn tokens_of(leaf: u16) -> (Token, Token) {
    let first = u64::from(leaf) << 48;
    (Token(first), Token(first | 0xffff_ffff_ffff))
}

/// Returns the amount that `dot` adds to a digest. The hash does not include the key, because a dot belongs
/// to only one key.
pub(crate) fn hash_of(dot: Dot) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&dot.actor.0.to_le_bytes());
    bytes[8..].copy_from_slice(&dot.counter.to_le_bytes());
    xxh3_64(&bytes)
}

/// Returns which sum `dot` belongs to, and the amount to add to that sum. The sum is identified by the first
/// period after the sibling's delete or expiry, or by `None` for a value that never expires. The amount is
/// negated for a replaced dot.
pub(super) fn share_of(dot: RecordDot, ends: &Ends) -> (Option<Period>, u64) {
    let (replaced, is_held) = match dot {
        RecordDot::Held(held) => (held, true),
        RecordDot::Replaced(replaced) => (replaced, false),
    };
    let hash = hash_of(replaced.dot);
    (replaced.end(ends), if is_held { hash } else { hash.wrapping_neg() })
}

/// The amounts by which writing one record changes the digest sums of its leaf.
#[derive(Clone, Debug, Default)]
pub(crate) struct DigestChange {
    pub(super) leaf: u16,
    /// The change of the sum over values that never expire.
    pub(super) lasting: u64,
    /// The changes of the sums over tombstones and expiring values, by period.
    pub(super) ending: Vec<(Period, u64)>,
}

impl DigestChange {
    /// Computes the change for replacing a record that has the dots `before` with a record that has the
    /// siblings of `after`.
    pub(crate) fn new(
        storage_key: &[u8],
        before: &[ReplacedDot],
        after: &SiblingSet,
        ends: &Ends,
    ) -> DigestChange {
        let mut change = DigestChange { leaf: leaf_of(storage_key), ..DigestChange::default() };
        after.siblings().iter().for_each(|held| change.add(RecordDot::Held(held.into()), ends));
        before.iter().for_each(|replaced| change.add(RecordDot::Replaced(*replaced), ends));
        change
    }

    fn add(&mut self, dot: RecordDot, ends: &Ends) {
        match share_of(dot, ends) {
            (None, by) => self.lasting = self.lasting.wrapping_add(by),
            (Some(end), by) => self.ending.push((end, by)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_divide_all_leaves() {
        let mut range = DigestRange::ALL;
        assert_eq!(range.leaves(), 0..LEAVES);
        for at in [3, 15, 0] {
            let (outer, part) = (range.leaves(), range.part(at));
            let len = (outer.end - outer.start) / FANOUT as u32;
            assert_eq!(part.leaves(), outer.start + at as u32 * len..outer.start + (at as u32 + 1) * len);
            assert!(part.is_valid());
            range = part;
        }
        assert_eq!((range.depth, range.part(7).index), (LAST_DEPTH, 0x3f07));
        assert!(!range.part(7).is_valid() && !DigestRange { depth: 1, index: 16 }.is_valid());
    }
}
