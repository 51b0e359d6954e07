//! [`Digests`]: a tiny filter of the keys that a transaction has read.
//!
//! A transaction that waits for the commit lock has ever more writes to check under it, and so makes the next
//! one wait longer. With this filter, most of those writes cost one test of a bit.

use crate::batch::Op;
use esker_table::key::filter_hash;

/// A short hash of a key. Range deletes have 0, which is in every filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Digest(u8);

impl Digest {
    #[inline]
    pub(super) fn of(op: &Op<'_>) -> Digest {
        if op.range_end().is_some() { Digest(0) } else { Digest::of_key(op.key) }
    }

    #[inline]
    fn of_key(key: &[u8]) -> Digest {
        Digest(filter_hash(key) as u8)
    }
}

/// One bit for each [`Digest`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digests([u64; 4]);

impl Default for Digests {
    fn default() -> Digests {
        Digests([1, 0, 0, 0])
    }
}

impl Digests {
    /// The filter of a transaction that has read a range.
    pub(super) const ALL: Digests = Digests([u64::MAX; 4]);

    pub(super) fn add(&mut self, key: &[u8]) {
        let Digest(bit) = Digest::of_key(key);
        self.0[usize::from(bit / 64)] |= 1 << (bit % 64);
    }

    #[inline]
    pub(super) fn contain(&self, Digest(bit): Digest) -> bool {
        self.0[usize::from(bit / 64)] >> (bit % 64) & 1 != 0
    }
}
