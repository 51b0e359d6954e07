//! [`Inserter`]: inserts the entries of one batch.
//!
//! A batch often has a series of keys that differ only at their ends, or takes turns between two such series. The
//! search for such a key begins at the leaf of its neighbour, and not at the root.

use super::Memtable;
use super::block::Block;
use esker_table::Trailer;
use esker_table::key::filter_hash;

/// Neighbours differ only in so many last bytes.
const TAIL: usize = 2;

/// A memtable of up to this many entries fits into the processor's cache.
const CACHED_ENTRIES: u64 = 16 << 10;

/// See the head of this file.
pub(crate) struct Inserter<'a> {
    memtable: &'a Memtable,
    /// The last two keys with their leaves, the earlier one first.
    recent: [(&'a [u8], Option<Block>); 2],
}

impl<'a> Inserter<'a> {
    pub(crate) fn new(memtable: &'a Memtable) -> Inserter<'a> {
        Inserter { memtable, recent: Default::default() }
    }

    /// Starts to load what the inserts of `keys` will need, unless they probably share their leaves.
    pub(crate) fn prefetch_for<const N: usize>(&self, keys: &[&[u8]; N]) {
        let Memtable { arena, filter, tree, .. } = self.memtable;
        if arena.nodes() > CACHED_ENTRIES && !keys.is_sorted() && !are_neighbours(keys[0], keys[2]) {
            keys.iter().for_each(|key| filter.prefetch(filter_hash(key)));
            tree.prefetch_leaves(keys);
        }
    }

    /// See [`Memtable::insert`].
    #[inline]
    pub(crate) fn insert(&mut self, key: &'a [u8], trailer: Trailer, value: &[u8]) {
        let near = || self.recent.iter().find(|(other, _)| are_neighbours(other, key))?.1;
        let leaf = self.memtable.insert_near(key, trailer, value, near);
        self.recent = [self.recent[1], (key, leaf)];
    }
}

/// A guess by the first eight bytes, and the eight before the tail. A wrong one costs two comparisons.
#[inline]
fn are_neighbours(a: &[u8], b: &[u8]) -> bool {
    let before_tail = |key: &[u8]| key[..key.len().saturating_sub(TAIL)].last_chunk::<8>().copied();
    a.len() == b.len() && before_tail(a).is_some_and(|of_a| Some(of_a) == before_tail(b)) && a[..8] == b[..8]
}
