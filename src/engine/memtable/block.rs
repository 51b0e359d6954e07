//! [`Words`]: a block of the memtable's tree. [`SlotOrder`]: the word that says how its slots are sorted.
//!
//! ```text
//!   word 0..13   slots: key head u32 : node (in a leaf) or block (above) u32, in the order of insertion
//!   word 13      order: skip u8 : rank 12 u4 : ... : rank 1 u4 : rank 0 u4 : count u4   (from the high bits down)
//!   word 14      split: key head u32 : left block u32; zero while the block is not split
//!   word 15      bounds: upper node u32 : lower node u32; zero for no bound
//! ```
//!
//! `rank r` is the index of the slot that is r-th in key order. A writer fills a slot of a leaf once, and
//! then adds it to the leaf by one change of the order word. So a thread that loads the order word has a
//! sorted view of the leaf that never changes.
//!
//! All keys of a block share a prefix of `skip` bytes, because the block's bounds share it. A key's *head* is
//! the four bytes after that prefix, big endian and padded with zeros. If `head(a) < head(b)` then `a < b`.
//! Skipping the common bytes gives different heads even to keys that are close together.

use crate::sync::AtomicU64;
use std::num::NonZeroU32;

/// The number of slots in a block: as many as fit in two cache lines.
#[cfg(not(loom))]
pub(super) const FANOUT: usize = 13;
/// Small, so that a few entries make a tree of several levels.
#[cfg(loom)]
pub(super) const FANOUT: usize = 2;

/// The size of a block in bytes.
pub(super) const BLOCK_BYTES: usize = 128;
#[cfg(not(loom))]
const _: () = assert!(size_of::<Words>() == BLOCK_BYTES);

/// The number of a block in an arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Block(NonZeroU32);

impl Block {
    /// The block at `index`, counted from zero.
    pub(super) fn at(index: u32) -> Block {
        Block(NonZeroU32::MIN.saturating_add(index))
    }

    /// Decodes a block number from the low 32 bits of `word`. Returns `None` if they are zero.
    #[inline]
    pub(super) fn from_word(word: u64) -> Option<Block> {
        NonZeroU32::new(word as u32).map(Block)
    }

    /// Encodes the block number in the low 32 bits of a word.
    #[inline]
    pub(super) fn word(self) -> u64 {
        u64::from(self.0.get())
    }

    /// The index of the block, counted from zero.
    #[inline]
    pub(super) fn index(self) -> usize {
        self.0.get() as usize - 1
    }

    /// The block after this one.
    #[inline]
    pub(super) fn following(self) -> Block {
        Block(self.0.saturating_add(1))
    }
}

/// The words of a block.
#[cfg_attr(not(loom), repr(C, align(128)))]
#[cfg_attr(loom, derive(Default))]
pub(super) struct Words {
    slots: [AtomicU64; FANOUT],
    pub(super) order: AtomicU64,
    pub(super) split: AtomicU64,
    pub(super) bounds: AtomicU64,
}

impl Words {
    /// The slot at `index`.
    #[inline]
    pub(super) fn slot(&self, index: usize) -> &AtomicU64 {
        &self.slots[index]
    }

    /// The slots that are part of `order`, in the order of insertion.
    #[inline]
    pub(super) fn slots(&self, order: SlotOrder) -> &[AtomicU64] {
        &self.slots[..order.count()]
    }
}

/// Packs a slot from a key's `head` and from `place`, the node or block that the slot refers to.
#[inline]
pub(super) fn link(head: u32, place: u64) -> u64 {
    u64::from(head) << 32 | place
}

/// The head in a slot.
#[inline]
pub(super) fn link_head(link: u64) -> u32 {
    (link >> 32) as u32
}

/// Returns the head of `key`: the four bytes after the first `skip` bytes, padded with zeros, as a big-endian
/// number.
#[inline]
pub(super) fn head(key: &[u8], skip: usize) -> u32 {
    let rest = key.get(skip..).unwrap_or_default();
    if let Some(first) = rest.first_chunk::<4>() {
        return u32::from_be_bytes(*first);
    }
    let mut bytes = [0; 4];
    bytes[..rest.len()].copy_from_slice(rest);
    u32::from_be_bytes(bytes)
}

/// Returns the length of the common prefix of a block's bounds, up to 255. Key heads in the block skip this
/// many bytes.
pub(super) fn common(lower: &[u8], upper: &[u8]) -> usize {
    esker_table::key::common_len(lower, upper).min(usize::from(u8::MAX))
}

/// A block's order word. It packs the number of slots, their order by key, and the length of the keys' common
/// prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SlotOrder(pub(super) u64);

impl SlotOrder {
    const RANKS: u64 = (1 << 56) - 1;

    /// Returns the order word for `count` slots that are already sorted, and whose keys share a prefix of
    /// `skip` bytes.
    pub(super) fn sorted(count: usize, skip: usize) -> SlotOrder {
        let ranks = (0..count).fold(0, |ranks, i| ranks | (i as u64) << (4 + 4 * i));
        SlotOrder((skip as u64) << 56 | ranks | count as u64)
    }

    /// The number of slots.
    #[inline]
    pub(super) fn count(self) -> usize {
        (self.0 & 15) as usize
    }

    /// The number of bytes that all keys have in common.
    #[inline]
    pub(super) fn skip(self) -> usize {
        (self.0 >> 56) as usize
    }

    /// The index of the slot at `rank`.
    #[inline]
    pub(super) fn slot(self, rank: usize) -> usize {
        (self.0 >> (4 + 4 * rank)) as usize & 15
    }

    /// Returns a copy of the order word with the first unused slot inserted at `rank`.
    #[inline]
    pub(super) fn with(self, rank: usize) -> SlotOrder {
        let shift = 4 + 4 * rank;
        let below = self.0 & ((1 << shift) - 1);
        let above = (self.0 & Self::RANKS & !((1 << shift) - 1)) << 4;
        let slot = (self.count() as u64) << shift;
        SlotOrder((self.0 & !Self::RANKS) | above | slot | (below + 1))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn an_order_keeps_what_was_put_into_it() {
        let mut order = SlotOrder::sorted(0, 200);
        let mut model: Vec<usize> = Vec::new();
        for (slot, rank) in [0, 0, 2, 1, 4, 0, 3, 7, 8, 2, 10, 5, 12].into_iter().enumerate() {
            order = order.with(rank);
            model.insert(rank, slot);
            assert_eq!((order.count(), order.skip()), (model.len(), 200));
            assert_eq!((0..model.len()).map(|rank| order.slot(rank)).collect::<Vec<_>>(), model);
        }
        assert_eq!(order.count(), FANOUT);
        let sorted = SlotOrder::sorted(FANOUT, 7);
        assert!((0..FANOUT).all(|rank| sorted.slot(rank) == rank) && sorted.skip() == 7);
    }

    #[test]
    fn heads_never_contradict_the_order() {
        let keys: [&[u8]; 7] =
            [b"pre", b"pre\0", b"prea", b"preaaaa", b"preaaaab", b"preaaab", b"pre\xff\xff\xff\xff\xff"];
        for a in keys {
            for b in keys {
                if head(a, 3) != head(b, 3) {
                    assert_eq!(head(a, 3).cmp(&head(b, 3)), a.cmp(b), "{a:?} {b:?}");
                }
            }
        }
        assert_eq!((common(b"abcd", b"abx"), common(b"", b"a"), common(&[7; 400], &[7; 300])), (2, 0, 255));
    }
}
