//! Inserts the entries of one batch, a group at a time.
//!
//! A batch often has a series of keys that differ only at their ends, or takes turns between two such series.
//! The search for such a key begins at the leaf of its neighbour, and not at the root. Scattered keys mostly
//! wait for memory, so a group of them searches together.

use super::Memtable;
use super::block::Block;
use super::tree::{NewEntry, TreePosition};
use esker_table::key::filter_hash;

/// The number of entries in a full group.
const GROUP: usize = 16;

/// Neighbours differ only in so many last bytes.
const TAIL: usize = 2;

/// A memtable of up to this many entries fits into the processor's cache. None does in tests.
const CACHED_ENTRIES: u64 = if cfg!(test) { 0 } else { 16 << 10 };

impl Memtable {
    /// Like [`insert`](Self::insert) for each entry.
    #[inline(never)]
    pub(crate) fn insert_batch<'a>(&self, mut entries: impl Iterator<Item = NewEntry<'a>>) {
        let mut group = [NewEntry::default(); GROUP];
        // The last two keys with their positions, the earlier one first.
        let mut recent: [(&[u8], Option<TreePosition>); 2] = Default::default();
        loop {
            let mut len = 0;
            for entry in entries.by_ref().take(GROUP) {
                self.filter.prefetch(filter_hash(entry.0));
                group[len] = entry;
                len += 1;
            }
            let mut room = self.room_for(&group[..len]);
            for (&(key, trailer, value), found) in
                group[..len].iter().zip(self.leaves_if_scattered(&group[..len]))
            {
                let search = || match found {
                    Some(leaf) => Some(self.tree.position_in(leaf, key, trailer)),
                    None => {
                        let mut neighbours =
                            recent.iter().rev().filter(|(other, _)| are_neighbours(other, key));
                        neighbours.find_map(|&(_, earlier)| self.tree.position_near(earlier?, key, trailer))
                    }
                };
                let position = self.insert_into(key, trailer, value, &mut room, search);
                recent = [recent[1], (key, position)];
            }
            self.count(&group[..len]);
            if len < GROUP {
                return;
            }
        }
    }

    /// Finds the leaves of a group, unless its entries probably share them.
    fn leaves_if_scattered(&self, group: &[NewEntry<'_>]) -> [Option<Block>; GROUP] {
        let mut leaves = [None; GROUP];
        if let [(first, ..), _, (third, ..), ..] = group
            && self.arena.nodes() > CACHED_ENTRIES
            && !are_neighbours(first, third)
            && !group.is_sorted_by_key(|(key, ..)| key)
        {
            self.tree.find_leaves(group, &mut leaves[..group.len()]);
        }
        leaves
    }
}

/// A guess by the first eight bytes, and the eight before the tail. A wrong one costs two comparisons.
#[inline]
fn are_neighbours(a: &[u8], b: &[u8]) -> bool {
    let before_tail = |key: &[u8]| key[..key.len().saturating_sub(TAIL)].last_chunk::<8>().copied();
    a.len() == b.len() && before_tail(a).is_some_and(|of_a| Some(of_a) == before_tail(b)) && a[..8] == b[..8]
}
