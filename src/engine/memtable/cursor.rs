//! [`MemtableCursor`]: ordered iteration over a memtable, in both directions.
//!
//! The cursor holds a reference to its memtable. It is either positioned on an entry or invalid. It keeps a view of the
//! current leaf, and searches the tree only when it leaves that leaf. A step into another leaf prefetches the entries
//! ahead. A seek does not prefetch, because callers often read only one entry after a seek.
//!
//! The cursor may or may not show entries that are inserted while it moves. It shows every version of every key. Higher
//! layers decide which version a reader sees.

use super::Memtable;
use super::arena::Node;
use super::tree::TreePosition;
use esker_table::{Slice, Trailer};
use std::sync::Arc;

/// A bidirectional cursor over a memtable. It skips range deletes; for those, see [`Memtable::range_delete_indexes`].
pub(crate) struct MemtableCursor {
    memtable: Arc<Memtable>,
    /// The current entry, and the position before it.
    at: Option<(Node, TreePosition)>,
}

impl MemtableCursor {
    pub(super) fn new(memtable: Arc<Memtable>) -> MemtableCursor {
        MemtableCursor { memtable, at: None }
    }

    /// Moves to the entry after `position`.
    #[inline]
    fn stand_before(&mut self, position: TreePosition) -> bool {
        self.at = self.memtable.tree.after(position).map(|node| (node, position));
        self.at.is_some()
    }

    /// Moves to the entry before `position`.
    #[inline]
    fn stand_after(&mut self, position: TreePosition) -> bool {
        match self.memtable.tree.back(position) {
            Some(position) => self.stand_before(position),
            None => {
                self.at = None;
                false
            }
        }
    }

    /// Moves to the first entry at or after `(user_key, trailer)`. Like all moves, returns whether it found an entry.
    #[inline]
    pub(crate) fn seek(&mut self, user_key: &[u8], trailer: Trailer) -> bool {
        let position = self.memtable.tree.position(user_key, trailer);
        self.stand_before(position)
    }

    /// Moves to the last entry before `(user_key, trailer)`.
    #[inline]
    pub(crate) fn seek_before(&mut self, user_key: &[u8], trailer: Trailer) -> bool {
        let position = self.memtable.tree.position(user_key, trailer);
        self.stand_after(position)
    }

    /// Moves to the first entry.
    pub(crate) fn first(&mut self) -> bool {
        self.seek(b"", Trailer::FIRST)
    }

    /// Moves to the last entry.
    pub(crate) fn last(&mut self) -> bool {
        let position = self.memtable.tree.end();
        self.stand_after(position)
    }

    /// Moves to the next entry. An invalid cursor stays invalid, both here and in [`prev`](Self::prev).
    #[inline]
    pub(crate) fn next(&mut self) -> bool {
        let Some((node, position)) = self.at else { return false };
        let tree = &self.memtable.tree;
        let position = tree.further(position).unwrap_or_else(|| {
            let position = tree.position_after(node);
            tree.prefetch_after(position);
            position
        });
        self.stand_before(position)
    }

    /// Moves to the previous entry.
    #[inline]
    pub(crate) fn prev(&mut self) -> bool {
        let Some((node, position)) = self.at else { return false };
        let (arena, tree) = (&self.memtable.arena, &self.memtable.tree);
        match tree.back(position) {
            Some(position) => self.stand_before(position),
            None => {
                let position = tree.position(arena.key(node), arena.trailer(node));
                tree.prefetch_before(position);
                self.stand_after(position)
            }
        }
    }

    /// Whether the cursor is positioned on an entry.
    #[inline]
    pub(crate) fn valid(&self) -> bool {
        self.at.is_some()
    }

    /// The user key of the entry; empty if there is none.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.at.map_or(&[], |(node, _)| self.memtable.arena.key(node))
    }

    /// The trailer of the entry; [`Trailer::LAST`] if there is none.
    #[inline]
    pub(crate) fn trailer(&self) -> Trailer {
        self.at.map_or(Trailer::LAST, |(node, _)| self.memtable.arena.trailer(node))
    }

    /// The value of the entry; empty if there is none.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        self.at.map_or(&[], |(node, _)| self.memtable.arena.value(node))
    }

    /// The value of the entry as a slice that shares the memtable's memory.
    #[inline]
    pub(crate) fn value_slice(&self) -> Slice {
        self.at.map_or_else(Slice::new, |(node, _)| self.memtable.arena.value_slice(node))
    }

    /// The user key of the entry as a slice that shares the memtable's memory.
    #[inline]
    pub(crate) fn key_slice(&self) -> Slice {
        self.at.map_or_else(Slice::new, |(node, _)| self.memtable.arena.key_slice(node))
    }
}
