//! [`MemtableCursor`]: ordered iteration over a memtable, in both directions.
//!
//! The cursor holds a reference to its memtable. It is either positioned on an entry or invalid. It keeps a
//! view of the current leaf, and searches the tree only when it leaves that leaf's parent. A step into
//! another leaf prefetches the entries ahead, and so does the second step after a seek. Callers often read
//! only one entry after a seek.
//!
//! The cursor may or may not show entries that are inserted while it moves. It shows every version of every
//! key, unless it was made [for a snapshot](Memtable::cursor_at). Higher layers decide which version a reader
//! sees.

use super::Memtable;
use super::arena::{Arena, Node};
use super::tree::{Parent, TreePosition};
use super::versions::Versions;
use esker_table::{Slice, Trailer};
use std::sync::Arc;

const PREFETCHING_STEP: usize = 2;

/// A bidirectional cursor over a memtable. It skips range deletes; for those, see
/// [`Memtable::range_delete_indexes`].
pub(crate) struct MemtableCursor {
    memtable: Arc<Memtable>,
    /// If set, the cursor shows only the version at this trailer of each slot.
    snapshot: Option<Trailer>,
    at: Option<Place>,
    parent: Parent,
    /// The steps since the last seek.
    steps: usize,
}

#[derive(Clone, Copy)]
struct Place {
    node: Node,
    /// The anchor of the entry's versions, and the position before its slot.
    anchor: Node,
    position: TreePosition,
}

impl MemtableCursor {
    pub(super) fn new(memtable: Arc<Memtable>, snapshot: Option<Trailer>) -> MemtableCursor {
        MemtableCursor { memtable, snapshot, at: None, parent: Parent::default(), steps: 0 }
    }

    #[inline]
    fn versions(&self, anchor: Node) -> Versions<'_> {
        Versions { arena: &self.memtable.arena, anchor }
    }

    /// Moves to the slot after `position`: to the snapshot's version, or else to the one that `choose`
    /// returns.
    #[inline(always)]
    fn enter(&mut self, position: TreePosition, choose: impl FnOnce(Versions<'_>) -> Node) -> bool {
        self.at = self.memtable.tree.after(position).map(|anchor| {
            let versions = self.versions(anchor);
            let node = self.snapshot.map_or_else(|| choose(versions), |snapshot| versions.at(snapshot));
            Place { node, anchor, position }
        });
        self.at.is_some()
    }

    #[inline]
    fn search(&mut self, user_key: &[u8], trailer: Trailer) -> TreePosition {
        self.steps = 0;
        self.memtable.tree.position_below(user_key, trailer, &mut self.parent)
    }

    /// Moves to the entry before `position`.
    #[inline]
    fn stand_after(&mut self, position: TreePosition) -> bool {
        match self.memtable.tree.back(position) {
            Some(position) => self.enter(position, |versions| versions.anchor),
            None => {
                self.at = None;
                false
            }
        }
    }

    /// Moves to the first entry at or after `(user_key, trailer)`. Like all moves, returns whether it found
    /// an entry.
    #[inline]
    pub(crate) fn seek(&mut self, user_key: &[u8], trailer: Trailer) -> bool {
        let position = self.search(user_key, trailer);
        self.enter(position, |versions| {
            if versions.arena.key(versions.anchor) == user_key {
                versions.at(trailer)
            } else {
                versions.newest()
            }
        })
    }

    /// Moves to the last entry before `(user_key, trailer)`.
    #[inline]
    pub(crate) fn seek_before(&mut self, user_key: &[u8], trailer: Trailer) -> bool {
        let position = self.search(user_key, trailer);
        if self.snapshot.is_none()
            && let Some(versions) = self.memtable.tree.versions_after(position, user_key)
            && let Some(node) = versions.before(trailer)
        {
            return self.enter(position, |_| node);
        }
        self.memtable.tree.prefetch_second_before(position);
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
        let Some(Place { node, anchor, position }) = self.at else { return false };
        if self.snapshot.is_none() && node != anchor {
            self.at = Some(Place { node: self.versions(anchor).follow(node), anchor, position });
            return true;
        }
        self.next_slot()
    }

    /// Like [`next`](Self::next), but leaves out nearly all older versions of the current key.
    #[inline]
    pub(super) fn next_slot(&mut self) -> bool {
        let Some(Place { anchor, position, .. }) = self.at else { return false };
        let tree = &self.memtable.tree;
        let in_leaf = tree.further(position);
        let position = in_leaf.unwrap_or_else(|| tree.position_after(anchor, &mut self.parent));
        self.steps += 1;
        if in_leaf.is_none() || self.steps == PREFETCHING_STEP {
            tree.prefetch_after(position);
        }
        self.enter(position, |versions| versions.newest())
    }

    /// Moves to the previous entry.
    #[inline]
    pub(crate) fn prev(&mut self) -> bool {
        let Some(Place { node, anchor, mut position }) = self.at else { return false };
        let (arena, tree) = (&self.memtable.arena, &self.memtable.tree);
        if self.snapshot.is_none()
            && let Some(node) = self.versions(anchor).before(arena.trailer(node))
        {
            self.at = Some(Place { node, anchor, position });
            return true;
        }
        let leaves = tree.back(position).is_none();
        if leaves {
            position = tree.position_before(anchor, &mut self.parent);
        }
        self.steps += 1;
        if leaves || self.steps == PREFETCHING_STEP {
            tree.prefetch_before(position);
        }
        self.stand_after(position)
    }

    /// Whether the cursor is positioned on an entry.
    #[inline]
    pub(crate) fn valid(&self) -> bool {
        self.at.is_some()
    }

    /// The user key of the entry; empty if there is none.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.at.map_or(&[], |Place { node, .. }| self.memtable.arena.key(node))
    }

    /// The key of the previous entry, if that is in the same leaf and the cursor is for a snapshot.
    #[inline]
    pub(crate) fn key_before(&self) -> Option<&[u8]> {
        let (Memtable { arena, tree, .. }, at) = (&*self.memtable, self.snapshot.and(self.at)?);
        Some(arena.key(tree.after(tree.back(at.position)?)?))
    }

    /// The trailer of the entry; [`Trailer::LAST`] if there is none.
    #[inline]
    pub(crate) fn trailer(&self) -> Trailer {
        self.at.map_or(Trailer::LAST, |Place { node, .. }| self.memtable.arena.trailer(node))
    }

    /// The value of the entry; empty if there is none.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        self.at.map_or(&[], |Place { node, .. }| self.memtable.arena.value(node))
    }

    /// The value of the entry as a slice that shares the memtable's memory.
    #[inline]
    pub(crate) fn value_slice(&self) -> Slice {
        self.at.map_or_else(Slice::new, |Place { node, .. }| self.memtable.lender().lend(node, Arena::value))
    }

    /// The user key of the entry as a slice that shares the memtable's memory.
    #[inline]
    pub(crate) fn key_slice(&self) -> Slice {
        self.at.map_or_else(Slice::new, |Place { node, .. }| self.memtable.lender().lend(node, Arena::key))
    }
}
