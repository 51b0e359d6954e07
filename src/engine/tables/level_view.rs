//! [`LevelView`]: a sorted run as readers use it: the table slots, and the [heads](key::head) of their
//! smallest and largest keys in two arrays. A head is the first eight bytes of a key as a number.
//!
//! The keys of a run often share a prefix. So the heads are taken after the common prefix, and a search
//! compares the prefix once. In a run of one table, as most runs of L0 are, a lookup usually compares two
//! heads and then checks the table's filter.

use super::table_cache::{TableCache, TableSlot};
use crate::manifest::FileMeta;
use esker_table::key;
use esker_table::stripes::{LazyStripes, Share};
use std::ops::{Deref, Range};
use std::sync::Arc;

/// Tables in ascending order that do not overlap.
pub(crate) struct LevelView {
    slots: Vec<Arc<TableSlot>>,
    /// The common prefix of all smallest and largest keys.
    prefix: Prefix,
    /// The head of each table's largest key, without the prefix. Most binary searches read only this array, a
    /// few cache lines.
    largest_heads: Vec<u64>,
    /// The head of each table's smallest key, without the prefix.
    smallest_heads: Vec<u64>,
    /// The indexes of the tables that have range tombstones, ascending.
    with_tombstones: Vec<usize>,
    min_seqno: u64,
    entries: u64,
}

impl LevelView {
    /// Makes a view of these tables, which must be in ascending order and not overlap.
    pub(crate) fn new(tables: &[Arc<FileMeta>], cache: &TableCache) -> LevelView {
        let slots: Vec<_> = tables.iter().map(|meta| cache.slot(meta)).collect();
        let prefix = Prefix::new(match (slots.first(), slots.last()) {
            (Some(first), Some(last)) => {
                let (a, b) = (&first.meta().smallest, &last.meta().largest);
                a[..key::common_len(a, b)].to_vec()
            }
            _ => Vec::new(),
        });
        let skip = prefix.bytes.len();
        let largest_heads = slots.iter().map(|s| key::head(&s.meta().largest[skip..])).collect();
        let smallest_heads = slots.iter().map(|s| key::head(&s.meta().smallest[skip..])).collect();
        let with_tombstones = (0..slots.len()).filter(|&i| slots[i].meta().range_tombstones > 0).collect();
        let min_seqno = slots.iter().map(|s| s.meta().min_seqno).min().unwrap_or(0);
        let entries = slots.iter().map(|s| s.meta().entries).sum();
        LevelView { slots, prefix, largest_heads, smallest_heads, with_tombstones, min_seqno, entries }
    }

    /// The number of tables.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The slot of table `i`.
    #[inline]
    pub(crate) fn slot(&self, i: usize) -> &Arc<TableSlot> {
        &self.slots[i]
    }

    /// All slots.
    pub(crate) fn slots(&self) -> &[Arc<TableSlot>] {
        &self.slots
    }

    /// The MANIFEST's record of table `i`.
    #[inline]
    pub(crate) fn meta(&self, i: usize) -> &FileMeta {
        self.slots[i].meta()
    }

    /// The smallest sequence number in the tables.
    pub(crate) fn min_seqno(&self) -> u64 {
        self.min_seqno
    }

    /// The number of entries in all tables.
    pub(crate) fn entries(&self) -> u64 {
        self.entries
    }

    /// The indexes of the tables that have range tombstones, ascending.
    pub(crate) fn with_tombstones(&self) -> &[usize] {
        &self.with_tombstones
    }

    /// The index of the first table whose largest key is not before `user_key`.
    #[inline]
    pub(crate) fn first_not_before(&self, user_key: &[u8]) -> usize {
        let Some(rest) = self.prefix.strip(user_key) else {
            // The key is shorter than the prefix or differs from it. It lies before all tables or after them.
            return if user_key < &self.prefix.bytes[..] { 0 } else { self.slots.len() };
        };
        self.first_not_before_rest(user_key, key::head(rest))
    }

    /// Like [`first_not_before`](Self::first_not_before), for a key that begins with the common prefix.
    /// `head` is the head of the rest of the key.
    #[inline(always)]
    fn first_not_before_rest(&self, user_key: &[u8], head: u64) -> usize {
        let from = self.largest_heads.partition_point(|&h| h < head);
        if self.largest_heads.get(from).is_none_or(|&h| h > head) {
            return from;
        }
        let equal = self.largest_heads[from..].partition_point(|&h| h == head);
        from + self.slots[from..from + equal].partition_point(|s| s.meta().ends_before(user_key))
    }

    /// The table whose bounds include `user_key`.
    #[inline(always)]
    pub(crate) fn find(&self, user_key: &[u8]) -> Option<&Arc<TableSlot>> {
        // A key without the common prefix lies outside of all bounds.
        let head = key::head(self.prefix.strip(user_key)?);
        let i = self.first_not_before_rest(user_key, head);
        let (slot, smallest) = (self.slots.get(i)?, *self.smallest_heads.get(i)?);
        let begins = smallest < head || (smallest == head && slot.meta().smallest.as_slice() <= user_key);
        begins.then_some(slot)
    }

    /// The indexes of the tables that overlap the range from `start` (inclusive) to `end` (exclusive).
    pub(crate) fn overlapping(&self, start: Option<&[u8]>, end: Option<&[u8]>) -> Range<usize> {
        let first = start.map_or(0, |start| self.first_not_before(start));
        let Some(end) = end else { return first..self.len() };
        let last = self.first_not_before(end);
        let is_inside = last < self.len() && key::compare_bytes(&self.meta(last).smallest, end).is_lt();
        first..last + usize::from(is_inside)
    }
}

/// A view that the scans of many threads hold.
pub(crate) struct SharedView {
    view: Arc<LevelView>,
    shares: LazyStripes<Share<LevelView>>,
}

impl SharedView {
    /// See [`LevelView::new`].
    pub(crate) fn new(tables: &[Arc<FileMeta>], cache: &TableCache) -> SharedView {
        SharedView { view: Arc::new(LevelView::new(tables, cache)), shares: LazyStripes::default() }
    }

    #[inline]
    pub(crate) fn share(&self) -> Share<LevelView> {
        self.shares.mine(|| Share::new(self.view.clone())).clone()
    }
}

impl Deref for SharedView {
    type Target = LevelView;

    #[inline]
    fn deref(&self) -> &LevelView {
        &self.view
    }
}

/// The common prefix of some keys.
struct Prefix {
    bytes: Vec<u8>,
    /// The head of the prefix, and a mask of the bits that it fills.
    head: u64,
    mask: u64,
}

impl Prefix {
    fn new(bytes: Vec<u8>) -> Prefix {
        let missing = 8 * 8usize.saturating_sub(bytes.len()) as u32;
        Prefix { head: key::head(&bytes), mask: u64::MAX.checked_shl(missing).unwrap_or(0), bytes }
    }

    /// Returns `key` without the prefix, or `None` if it does not begin with the prefix. Needs no call of
    /// `memcmp` if the prefix has at most sixteen bytes and the key at least eight.
    #[inline]
    fn strip<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        let (front, rest) = key.split_at_checked(self.bytes.len())?;
        let begins = (key::head(key) ^ self.head) & self.mask == 0
            && match front.len() {
                0..=8 => true,
                9..=16 => front.last_chunk::<8>() == self.bytes.last_chunk::<8>(),
                _ => front == &self.bytes[..],
            };
        begins.then_some(rest)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_stripped_from_keys_that_begin_with_it() {
        for len in 0..=20usize {
            let bytes: Vec<u8> = (0..len).map(|i| i as u8 * 7).collect();
            let prefix = Prefix::new(bytes.clone());
            let check =
                |key: &[u8]| assert_eq!(prefix.strip(key), key.strip_prefix(&bytes[..]), "{len} {key:?}");
            for tail in [&b""[..], b"\0", b"tail", b"a longer tail"] {
                let key = [&bytes, tail].concat();
                for cut in 0..=key.len() {
                    check(&key[..cut]);
                }
                for at in 0..key.len() {
                    for other in [0, key[at] ^ 1, 0xff] {
                        let mut key = key.clone();
                        key[at] = other;
                        check(&key);
                    }
                }
            }
        }
    }
}
