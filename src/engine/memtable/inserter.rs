//! [`Inserter`]: the room that one write has taken in a memtable, and its inserts.
//!
//! A write changes the memtable's counters only once, when it takes its room. So several writers pass their
//! cache line on once for each write.
//!
//! A batch is inserted a group at a time. It often has a series of keys that differ only at their ends, or
//! takes turns between two such series. The search for such a key begins at the leaf of its neighbour, and
//! not at the root. Scattered keys mostly wait for memory, so a group of them searches together.

use super::Memtable;
use super::arena::{Room, node_bytes};
use super::block::Block;
use super::tree::{NewEntry, TreePosition};
use crate::entry::{Entry, is_lasting, is_range_delete};
use crate::sync::Ordering;
use esker_table::SeqNo;
use esker_table::key::filter_hash;
use std::ops::{AddAssign, Deref};

/// The estimated memory of an entry, besides its key and value. In a memtable an entry takes 50 bytes if keys
/// come in random order, and 42 if they ascend. During the flush, the table's filter also keeps a hash of 8
/// bytes for each entry.
pub(crate) const ENTRY_BYTES: usize = 56;

/// What a range delete takes in their index, on average.
const RANGE_DELETE_BYTES: usize = 128;

/// The number of entries in a full group.
const GROUP: usize = 16;

/// Neighbours differ only in so many last bytes.
const TAIL: usize = 2;

/// A memtable of up to this many entries fits into the processor's cache. None does in tests.
const CACHED_ENTRIES: u64 = if cfg!(test) { 0 } else { 16 << 10 };

/// What some entries take in a memtable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    /// Their estimated memory. It is more than that of their nodes.
    pub(crate) bytes: usize,
    nodes: u64,
    node_bytes: usize,
}

impl Size {
    /// That of one entry. Its sequence number does not matter.
    #[inline]
    pub(crate) fn of((key, trailer, value): NewEntry<'_>) -> Size {
        let in_index = if is_range_delete(trailer) { RANGE_DELETE_BYTES } else { 0 };
        let bytes = key.len() + value.len() + ENTRY_BYTES + in_index;
        Size { bytes, nodes: 1, node_bytes: node_bytes(key.len(), value.len()) }
    }
}

impl AddAssign for Size {
    #[inline]
    fn add_assign(&mut self, other: Size) {
        self.bytes += other.bytes;
        self.nodes += other.nodes;
        self.node_bytes += other.node_bytes;
    }
}

/// See the head of this file.
pub(crate) struct Inserter<M> {
    memtable: M,
    room: Room,
}

impl<M: Deref<Target = Memtable>> Inserter<M> {
    /// Takes the room for entries of this `size`, the newest of which has `seqno`. The memtable must
    /// [have](Memtable::has_room_for) it.
    #[inline]
    pub(crate) fn new(memtable: M, size: Size, seqno: SeqNo) -> Inserter<M> {
        let arena = &memtable.arena;
        let room = arena.room(size.nodes, size.node_bytes);
        arena.counters.max_seqno.fetch_max(seqno, Ordering::Relaxed);
        let before = arena.counters.size.fetch_add(size.bytes, Ordering::Relaxed);
        if (before..before + size.bytes).contains(&memtable.huge_from) {
            arena.prefer_huge_pages();
        }
        Inserter { memtable, room }
    }

    /// Adds one of the entries.
    #[inline]
    pub(crate) fn insert(&mut self, entry: NewEntry<'_>) {
        self.memtable.insert_into(entry, &mut self.room, || None);
        self.memtable.count(&[entry]);
    }

    /// Like [`insert`](Self::insert) for each entry.
    #[inline(never)]
    pub(crate) fn insert_batch<'a>(&mut self, mut entries: impl Iterator<Item = NewEntry<'a>>) {
        let memtable = &*self.memtable;
        let mut group = [NewEntry::default(); GROUP];
        // The last two keys with their positions, the earlier one first.
        let mut recent: [(&[u8], Option<TreePosition>); 2] = Default::default();
        loop {
            let mut len = 0;
            for entry in entries.by_ref().take(GROUP) {
                memtable.filter.prefetch(filter_hash(entry.0));
                group[len] = entry;
                len += 1;
            }
            for (&entry, found) in group[..len].iter().zip(memtable.leaves_if_scattered(&group[..len])) {
                let ((key, trailer, _), tree) = (entry, &memtable.tree);
                let search = || match found {
                    Some(leaf) => Some(tree.position_in(leaf, key, trailer)),
                    None => {
                        let mut neighbours =
                            recent.iter().rev().filter(|(other, _)| are_neighbours(other, key));
                        neighbours.find_map(|&(_, earlier)| tree.position_near(earlier?, key, trailer))
                    }
                };
                let position = memtable.insert_into(entry, &mut self.room, search);
                recent = [recent[1], (key, position)];
            }
            memtable.count(&group[..len]);
            if len < GROUP {
                return;
            }
        }
    }
}

impl Memtable {
    /// Inserts an entry, which must then be [counted](Self::count). See [`EntryTree::insert`].
    ///
    /// [`EntryTree::insert`]: super::tree::EntryTree::insert
    #[inline]
    fn insert_into(
        &self,
        (key, trailer, value): NewEntry<'_>,
        room: &mut Room,
        search: impl Fn() -> Option<TreePosition>,
    ) -> Option<TreePosition> {
        if is_range_delete(trailer) {
            self.range_deletes.insert(key, trailer.seqno(), value, room);
            return None;
        }
        Some(self.tree.insert(key, trailer, value, room, &self.filter, search))
    }

    /// Updates the numbers of deletes and the gaps for entries that were just inserted.
    #[inline(always)]
    fn count(&self, entries: &[NewEntry<'_>]) {
        let (mut deletes, mut expiring) = (0, 0);
        for &(_, trailer, value) in entries.iter().filter(|(_, trailer, _)| !is_lasting(*trailer)) {
            match Entry::decode(trailer, value) {
                Some(Entry::Delete) => deletes += 1,
                Some(Entry::Value { expires_at: Some(_), .. }) => expiring += 1,
                _ => {}
            }
        }
        if deletes + expiring > 0 {
            self.deletes.0.all.fetch_add(deletes + expiring, Ordering::Relaxed);
        }
        if expiring > 0 {
            self.deletes.0.expiring.fetch_add(expiring, Ordering::Relaxed);
            if !self.has_expiring() {
                self.has_expiring.store(true, Ordering::Relaxed);
            }
        }
        self.note_puts(entries);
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
