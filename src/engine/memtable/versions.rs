//! [`Versions`]: the entries of one key that share a slot of the tree. So one step of a scan passes all of
//! them.
//!
//! The entry in the slot is the *anchor*. Newer entries of its key form a list that ends at the anchor:
//!
//! ```text
//!             ╭───────── newest ─────────╮
//!             ▼                          │
//!            k@9 ──► k@7 ──► k@6 ──► k@3 (anchor)
//!                     ╰──── shortcut ───►
//! ```
//!
//! Writers may arrive in any order. An entry that is older than the anchor becomes an anchor itself, in the
//! next slot. An entry gets a slot only while no older entry of its key has one. So no anchor ever comes to
//! lie within a list, and the lists, slot after slot, are in the order of internal keys.
//!
//! Each entry has a pseudo-random *height*, and a shortcut to a higher and older one. With these, an old
//! snapshot finds its version among n in about log² n steps.

use super::arena::{Arena, Node};
use esker_table::Trailer;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the deletes that are no anchors. A sample of the slots would miss them.
#[derive(Default)]
pub(crate) struct LaterDeletes {
    repeated: AtomicU64,
    ending: AtomicU64,
}

impl LaterDeletes {
    pub(super) fn count(&self, follows_delete: bool) {
        let counter = if follows_delete { &self.repeated } else { &self.ending };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn all(&self) -> u64 {
        self.repeated.load(Ordering::Relaxed) + self.ending()
    }

    /// Those that follow a write, and so end a key.
    pub(crate) fn ending(&self) -> u64 {
        self.ending.load(Ordering::Relaxed)
    }
}

/// See the head of this file.
#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) arena: &'a Arena,
    pub(super) anchor: Node,
}

impl Versions<'_> {
    #[inline]
    pub(super) fn newest(self) -> Node {
        self.follow(self.anchor)
    }

    /// The next older entry, or the newest one after the anchor.
    #[inline]
    pub(super) fn follow(self, node: Node) -> Node {
        self.arena.next(node).unwrap_or(self.anchor)
    }

    /// The newest entry that is not newer than `trailer`. The anchor if there is none.
    #[inline]
    pub(super) fn at(self, trailer: Trailer) -> Node {
        let newest = self.newest();
        if self.is_newer(newest, trailer) { self.around(trailer).1 } else { newest }
    }

    /// The oldest entry that is newer than `trailer`, apart from the anchor.
    #[inline]
    pub(super) fn before(self, trailer: Trailer) -> Option<Node> {
        self.is_newer(self.newest(), trailer).then(|| self.around(trailer).0)
    }

    /// Adds an entry that is newer than the anchor, and that no other thread can reach yet. Returns the next
    /// older one.
    pub(super) fn add(self, node: Node) -> Node {
        loop {
            let (before, older) = self.around(self.arena.trailer(node));
            let link = Some(older).filter(|&older| older != self.anchor);
            let mut shortcut = link;
            while let Some(lower) = shortcut.filter(|&other| height(other) < height(node)) {
                shortcut = self.arena.shortcut(lower);
            }
            self.arena.set_shortcut(node, shortcut);
            self.arena.set_next(node, link);
            if self.arena.exchange_next(before, link, node) {
                return older;
            }
        }
    }

    #[inline]
    fn is_newer(self, node: Node, trailer: Trailer) -> bool {
        node != self.anchor && self.arena.trailer(node) > trailer
    }

    /// The neighbours between which `trailer` belongs, the newer one first. The anchor stands for both ends.
    fn around(self, trailer: Trailer) -> (Node, Node) {
        let (mut before, mut after) = (self.anchor, self.newest());
        while self.is_newer(after, trailer) {
            // Other tests take a search for one step, as in the tree.
            #[cfg(test)]
            crate::metrics::step();
            before = after;
            let far = self.arena.shortcut(before).filter(|&far| self.is_newer(far, trailer));
            after = far.unwrap_or_else(|| self.follow(before));
        }
        (before, after)
    }
}

fn height(node: Node) -> u64 {
    esker_table::key::filter_hash(&node.word().to_le_bytes())
}
