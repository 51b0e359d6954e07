//! [`EntryTree`]: the ordered index of a memtable.
//!
//! It is a tree of blocks. The slots of a leaf refer to entries, each with the newer [`Versions`] of its key.
//! The slots of an inner block refer to blocks of the level
//! below, each with the *head* (four key bytes, see `block`) of that block's lower bound:
//!
//! ```text
//!   level 1                 ┌ ─∞ │ f@3 │ m@7 ┐
//!                             │      │     ╰──────────────────╮
//!   level 0   ┌ a@4 │ b@9 │ c@2 ┐  ┌ f@3 │ g@1 │ h@8 ┐  ┌ m@7 │ p@5 ┐
//!             bounds  ─∞ .. f@3       f@3 .. m@7           m@7 .. ∞
//! ```
//!
//! Every slot contains a key head. So a search compares integers that are adjacent in memory, and rarely
//! reads an entry other than the one it wants.
//!
//! Writers add entries to a leaf without a lock. A writer first claims the next free slot. It then adds the
//! slot to the leaf's *order word*, which lists the slots in key order. A writer that finds a slot claimed
//! but not yet in the order word finishes that step for the other writer.
//!
//! A full leaf changes only once more, when it is *split*. Two new blocks receive its slots and the new
//! entry. The right block's number is the left block's plus one. Then the `split` word of the old block is
//! set to the left new block. Finally the parent is updated, which may split it too. A leaf is split, and a
//! block of level 1 is changed, only under the lock of that block of level 1. Higher blocks and the root
//! change only under one more lock, which is taken second.
//!
//! Invariants:
//! - A block's bounds never change. All its keys lie between them: the lower bound is inclusive, the upper
//!   bound exclusive. Each bound is an entry. That entry is stored in the block whose lower bound it is, or
//!   in a block that was split from that block.
//! - If a block once covered a key, its split words lead to the block on the same level that covers the key
//!   now. If a parent does not show the latest split yet, a search just takes one extra step.
//! - A search looks for the position between the entries that are less than the key and all other entries. It
//!   enters the last block whose lower bound is less than the key. So the entry before the position is in the
//!   leaf or does not exist, and the entry after it is in the leaf or is the leaf's upper bound. No search
//!   has to read a neighbour.
//! - A parent gets both halves of a split block in two steps. First the right half gets a slot, which changes
//!   the order word. Then the left half replaces the split block. A reader checks after loading a slot that
//!   the order word is still the same. Otherwise the reader could enter the left half without knowing that
//!   the right half exists. (A full parent is not changed. It is split too, and its halves receive the two
//!   new blocks.)
//! - Readers take no lock. They retry a block at most once for each of its slots. Writers wait only for a
//!   thread that splits.

mod split;

use super::arena::{Arena, Node, Room, prefetch};
use super::block::{BLOCK_BYTES, Block, FANOUT, SlotOrder, Words, head, link, link_head};
use super::bloom::Filter;
use super::versions::{LaterDeletes, Versions};
use crate::entry::is_delete;
use crate::sync::{Apart, AtomicU64, Mutex, Ordering};
use esker_table::Trailer;
use esker_table::key::{compare, compare_bytes, filter_hash};
use std::ops::Range;
use std::sync::Arc;

/// A mask for the low 32 bits of a slot, which refer to a node or block.
const REFERENCE: u64 = u32::MAX as u64;

/// An upper bound on the height of the tree. No arena has space for this many levels.
const LEVELS: usize = 16;

/// The blocks of level 1 share so many locks.
const PARENT_LOCKS: usize = if cfg!(loom) { 2 } else { 64 };

/// The number of blocks that entries with a [`Size`](super::Size) of `bytes` may need.
///
/// A split makes two blocks, and sometimes one for a new root. At least half of a leaf's slots are filled
/// between one split and the next split at the same position. So all levels together have at most 0.34 blocks
/// for each entry, even with those that were split. That is one for 164 bytes of the shortest entries.
pub(super) fn blocks_for(bytes: usize) -> usize {
    bytes / 128 + 2
}

/// A concurrent B-tree that orders the entries of a memtable. See the module documentation.
pub(super) struct EntryTree {
    arena: Arc<Arena>,
    /// The high 32 bits are the level of the root. The low 32 bits are the root's block number.
    root: AtomicU64,
    /// The last leaf, or a leaf that was the last one before it was split.
    last_leaf: AtomicU64,
    /// The number of blocks in use.
    blocks: Apart<AtomicU64>,
    parents: Apart<[Mutex<()>; PARENT_LOCKS]>,
    upper_levels: Apart<Mutex<()>>,
    pub(super) later_deletes: Apart<LaterDeletes>,
}

/// A position between two entries. `order` is the leaf's order word at the time of the search. `rank` is the
/// number of entries in the leaf before the position.
#[derive(Clone, Copy)]
pub(super) struct TreePosition {
    leaf: Block,
    order: SlotOrder,
    rank: usize,
}

/// A block of level 1, and the rank that a cursor's leaf probably has there.
#[derive(Clone, Copy, Default)]
pub(super) struct Parent(Option<(Block, usize)>);

/// The key, the trailer and the value of an entry.
pub(crate) type NewEntry<'a> = (&'a [u8], Trailer, &'a [u8]);

/// The internal key that a search looks for.
#[derive(Clone, Copy)]
struct SearchKey<'a> {
    key: &'a [u8],
    trailer: Trailer,
}

impl EntryTree {
    /// An empty tree in `arena`.
    pub(super) fn new(arena: Arc<Arena>) -> EntryTree {
        // A block of zeros is an empty leaf without bounds.
        let [root, last_leaf] = [Block::at(0).word(); 2].map(AtomicU64::new);
        EntryTree {
            arena,
            root,
            last_leaf,
            blocks: Apart(AtomicU64::new(1)),
            parents: Apart(std::array::from_fn(|_| Mutex::new(()))),
            upper_levels: Apart(Mutex::new(())),
            later_deletes: Apart(LaterDeletes::default()),
        }
    }

    /// The size of the blocks in bytes.
    #[inline]
    pub(super) fn used(&self) -> usize {
        self.blocks.0.load(Ordering::Acquire) as usize * BLOCK_BYTES
    }

    /// An upper bound of the slots in leaves, and so of the keys.
    pub(super) fn max_keys(&self) -> u64 {
        self.blocks.0.load(Ordering::Acquire) * FANOUT as u64
    }

    #[inline]
    fn node_is_less(&self, node: Node, target: SearchKey<'_>) -> bool {
        compare(self.arena.key(node), self.arena.trailer(node), target.key, target.trailer).is_lt()
    }

    /// Breaks a tie between equal key heads by comparing the full keys. Returns whether the slot's entry or
    /// block sorts before `target`.
    #[inline(always)]
    fn tied_is_less(&self, slot: u64, level: usize, target: SearchKey<'_>) -> bool {
        let node = if level == 0 { Node::from_word(slot) } else { self.lower_bound(slot) };
        // A block without a lower bound comes before everything.
        node.is_none_or(|node| self.node_is_less(node, target))
    }

    /// The lower bound of the block in a slot.
    #[inline]
    fn lower_bound(&self, slot: u64) -> Option<Node> {
        let block = Block::from_word(slot)?;
        Node::from_word(self.arena.block(block).bounds.load(Ordering::Relaxed))
    }

    /// The number of slots in `order` that sort before the target.
    #[inline]
    fn rank(&self, words: &Words, order: SlotOrder, level: usize, target: SearchKey<'_>) -> usize {
        let wanted = head(target.key, order.skip());
        // A head is the high half of its slot, and the low half is never 0. So whole slots can be compared.
        let up_to =
            |most: u64| words.slots(order).iter().filter(|slot| slot.load(Ordering::Relaxed) <= most).count();
        let mut less = up_to(link(wanted, 0));
        if less == order.count() || link_head(words.slot(order.slot(less)).load(Ordering::Relaxed)) != wanted
        {
            return less;
        }
        // Slots with the same head are neighbours in the order.
        let mut end = up_to(link(wanted, REFERENCE));
        while less < end {
            let middle = less.midpoint(end);
            let slot = words.slot(order.slot(middle)).load(Ordering::Acquire);
            if self.tied_is_less(slot, level, target) {
                less = middle + 1;
            } else {
                end = middle;
            }
        }
        less
    }

    /// If the block was split, returns whichever of the two new blocks covers `target`. Otherwise returns
    /// `None`.
    #[inline]
    fn half(&self, words: &Words, split: u64, target: SearchKey<'_>) -> Option<Block> {
        let left = Block::from_word(split)?;
        let order = SlotOrder(words.order.load(Ordering::Acquire));
        let (middle, wanted) = (link_head(split), head(target.key, order.skip()));
        let right = left.following();
        let go_right = middle < wanted || (middle == wanted && self.tied_is_less(right.word(), 1, target));
        Some(if go_right { right } else { left })
    }

    /// The content of the slot at `rank`. `None` if the block has changed since its order was loaded.
    #[inline]
    fn below(&self, words: &Words, order: SlotOrder, rank: usize) -> Option<u64> {
        let slot = words.slot(order.slot(rank)).load(Ordering::Acquire);
        // A thread that replaces a slot changes the order first. So if the new slot was loaded, the new order
        // is visible.
        (words.order.load(Ordering::Relaxed) == order.0).then_some(slot)
    }

    /// Descends to the leaf that covers `target`. For each inner block on the way, calls `above` with the
    /// level, the block and the rank of the chosen slot.
    #[inline(always)]
    fn descend(&self, target: SearchKey<'_>, above: impl FnMut(usize, Block, usize)) -> TreePosition {
        self.descend_from(self.root.load(Ordering::Acquire), target, above)
    }

    /// The same from any block that covers `target`. It is given as `root` is, with its level.
    #[inline(always)]
    fn descend_from(
        &self,
        root: u64,
        target: SearchKey<'_>,
        mut above: impl FnMut(usize, Block, usize),
    ) -> TreePosition {
        let (mut level, mut at) = ((root >> 32) as usize, root);
        loop {
            let Some(block) = Block::from_word(at) else { unreachable!("slots in use lead somewhere") };
            let words = self.arena.block(block);
            // The slots in the first line are read only once the second has told their number.
            prefetch(words, 1);
            let split = words.split.load(Ordering::Acquire);
            if let Some(half) = self.half(words, split, target) {
                at = half.word();
                continue;
            }
            let order = SlotOrder(words.order.load(Ordering::Acquire));
            let rank = self.rank(words, order, level, target);
            if level == 0 {
                return TreePosition { leaf: block, order, rank };
            }
            // Take the last slot that is less than the target. Such a slot always exists, because the first
            // slot holds the block's own lower bound.
            let rank = rank.saturating_sub(1);
            if let Some(below) = self.below(words, order, rank) {
                above(level, block, rank);
                at = below;
                level -= 1;
            }
        }
    }

    /// The position of `(key, trailer)`.
    #[inline]
    pub(super) fn position(&self, key: &[u8], trailer: Trailer) -> TreePosition {
        self.descend(SearchKey { key, trailer }, |_, _, _| {})
    }

    /// Estimates the fraction of the entries that sort before `key`, from zero to one. Assumes that all
    /// blocks are equally full.
    pub(super) fn share_before(&self, key: &[u8]) -> f64 {
        let mut path = [(0, 1); LEVELS];
        let position = self.descend(SearchKey { key, trailer: Trailer(u64::MAX) }, |level, block, rank| {
            let order = SlotOrder(self.arena.block(block).order.load(Ordering::Relaxed));
            path[level] = (rank, order.count());
        });
        path[0] = (position.rank, position.order.count());
        // Levels above the root count as rank 0 of 1, which changes nothing.
        let share = |below: f64, &(rank, count): &(usize, usize)| (rank as f64 + below) / count.max(1) as f64;
        path.iter().fold(0.0, share).clamp(0.0, 1.0)
    }

    /// Ascending entries at about even distances: at least `count`, or one for each leaf but the first.
    /// Beside an insert, one may be missing or out of place.
    pub(super) fn spread(&self, count: usize) -> Vec<Node> {
        let root = self.root.load(Ordering::Acquire);
        let (mut level, mut slots) = (root >> 32, vec![root]);
        let slots_of = |block| {
            let words = self.arena.block(block);
            let order = SlotOrder(words.order.load(Ordering::Acquire));
            (0..order.count()).map(move |rank| words.slot(order.slot(rank)).load(Ordering::Acquire))
        };
        while level > 0 && slots.len() <= count {
            slots = slots.into_iter().filter_map(Block::from_word).flat_map(slots_of).collect();
            level -= 1;
        }
        slots.into_iter().filter_map(|slot| self.lower_bound(slot)).collect()
    }

    /// Like [`position`](Self::position), and notes where the leaf hangs.
    #[inline]
    pub(super) fn position_below(&self, key: &[u8], trailer: Trailer, parent: &mut Parent) -> TreePosition {
        self.descend(SearchKey { key, trailer }, |_, block, rank| *parent = Parent(Some((block, rank))))
    }

    /// The position right after `bound`, an entry that begins a leaf.
    pub(super) fn position_after(&self, bound: Node, parent: &mut Parent) -> TreePosition {
        self.sibling(parent, bound, true).unwrap_or_else(|| {
            // Trailers descend, so subtracting one gives the next greater internal key. No entry has trailer
            // zero.
            let trailer = Trailer(self.arena.trailer(bound).0.saturating_sub(1));
            self.position_below(self.arena.key(bound), trailer, parent)
        })
    }

    /// The position right before such an entry, in the previous leaf.
    pub(super) fn position_before(&self, bound: Node, parent: &mut Parent) -> TreePosition {
        self.sibling(parent, bound, false)
            .unwrap_or_else(|| self.position_below(self.arena.key(bound), self.arena.trailer(bound), parent))
    }

    /// Enters the leaf in the parent's next or previous slot. The parent may be outdated, so the leaf must
    /// prove by its `bound` that it is the neighbour.
    #[inline]
    fn sibling(&self, parent: &mut Parent, bound: Node, forward: bool) -> Option<TreePosition> {
        let (block, rank) = parent.0.as_mut()?;
        let (above, step) = (self.arena.block(*block), if forward { 1 } else { -1 });
        let slots = SlotOrder(above.order.load(Ordering::Acquire));
        let leaf_at = |rank: usize| {
            let slot = (rank < slots.count()).then(|| above.slot(slots.slot(rank)))?;
            Block::from_word(slot.load(Ordering::Acquire))
        };
        *rank = rank.wrapping_add_signed(step);
        let leaf = leaf_at(*rank)?;
        leaf_at(rank.wrapping_add_signed(step)).inspect(|&next| prefetch(self.arena.block(next), 2));
        let words = self.arena.block(leaf);
        let bounds = words.bounds.load(Ordering::Relaxed);
        let near = Node::from_word(if forward { bounds } else { bounds >> 32 });
        if near != Some(bound) || words.split.load(Ordering::Acquire) != 0 {
            return None;
        }
        let order = SlotOrder(words.order.load(Ordering::Acquire));
        Some(TreePosition { leaf, order, rank: if forward { 1 } else { order.count() } })
    }

    /// The position after the last entry.
    pub(super) fn end(&self) -> TreePosition {
        let root = self.root.load(Ordering::Acquire);
        let (mut level, mut at) = ((root >> 32) as usize, root);
        loop {
            let Some(block) = Block::from_word(at) else { unreachable!("slots in use lead somewhere") };
            let words = self.arena.block(block);
            if let Some(left) = Block::from_word(words.split.load(Ordering::Acquire)) {
                at = left.following().word();
                continue;
            }
            let order = SlotOrder(words.order.load(Ordering::Acquire));
            if level == 0 {
                return TreePosition { leaf: block, order, rank: order.count() };
            }
            if let Some(below) = self.below(words, order, order.count() - 1) {
                at = below;
                level -= 1;
            }
        }
    }

    /// The entry after the position.
    #[inline]
    pub(super) fn after(&self, position: TreePosition) -> Option<Node> {
        let words = self.arena.block(position.leaf);
        if position.rank < position.order.count() {
            return Node::from_word(words.slot(position.order.slot(position.rank)).load(Ordering::Acquire));
        }
        Node::from_word(words.bounds.load(Ordering::Relaxed) >> 32)
    }

    /// Prefetches the entries after the position in its leaf, and the first entry of the next leaf. Entries
    /// lie in memory in the order of insertion, so neighbours by key are far apart.
    #[inline]
    pub(super) fn prefetch_after(&self, position: TreePosition) {
        let bounds = self.arena.block(position.leaf).bounds.load(Ordering::Relaxed);
        if let Some(next) = Node::from_word(bounds >> 32) {
            self.arena.prefetch(next);
        }
        self.prefetch(position, position.rank..position.order.count());
    }

    /// Prefetches the entry that tells a backward scan whether the one before the position is the newest of
    /// its key.
    #[inline]
    pub(super) fn prefetch_second_before(&self, position: TreePosition) {
        if let Some(node) = self.back(position).and_then(|before| self.after(self.back(before)?)) {
            self.arena.prefetch(node);
        }
    }

    /// Prefetches the entries before the position in its leaf.
    #[inline]
    pub(super) fn prefetch_before(&self, position: TreePosition) {
        self.prefetch(position, 0..position.rank);
    }

    #[inline]
    fn prefetch(&self, position: TreePosition, ranks: Range<usize>) {
        let words = self.arena.block(position.leaf);
        let anchor_at = |rank| Node::from_word(words.slot(position.order.slot(rank)).load(Ordering::Acquire));
        ranks.clone().filter_map(anchor_at).for_each(|anchor| self.arena.prefetch(anchor));
        // This waits for all anchors together.
        for newest in ranks.filter_map(|rank| self.arena.next(anchor_at(rank)?)) {
            self.arena.prefetch(newest);
        }
    }

    /// Returns the position after the next entry, or `None` if that entry is not in the same leaf.
    #[inline]
    pub(super) fn further(&self, position: TreePosition) -> Option<TreePosition> {
        (position.rank < position.order.count())
            .then_some(TreePosition { rank: position.rank + 1, ..position })
    }

    /// Returns the position before the previous entry, or `None` if that entry is not in the same leaf.
    #[inline]
    pub(super) fn back(&self, position: TreePosition) -> Option<TreePosition> {
        Some(TreePosition { rank: position.rank.checked_sub(1)?, ..position })
    }

    /// The first entry at or after `(key, trailer)`, if its key is `key`.
    #[inline]
    pub(super) fn find(&self, key: &[u8], trailer: Trailer) -> Option<Node> {
        self.versions_after(self.position(key, trailer), key).map(|versions| versions.at(trailer))
    }

    /// The versions in the slot after the position, if their key is `key`. The leaf must cover that key.
    #[inline(always)]
    pub(super) fn versions_after(&self, position: TreePosition, key: &[u8]) -> Option<Versions<'_>> {
        if position.rank < position.order.count() {
            let slot = self
                .arena
                .block(position.leaf)
                .slot(position.order.slot(position.rank))
                .load(Ordering::Acquire);
            if link_head(slot) != head(key, position.order.skip()) {
                return None;
            }
        }
        let anchor = self.after(position).filter(|&node| compare_bytes(self.arena.key(node), key).is_eq())?;
        Some(Versions { arena: &self.arena, anchor })
    }

    /// Adds an entry, and its key to the filter. The tree must not contain this key with this trailer.
    /// `search` may have a quick way to its position. Returns the position before the insert.
    #[inline]
    pub(super) fn insert(
        &self,
        key: &[u8],
        trailer: Trailer,
        value: &[u8],
        room: &mut Room,
        filter: &Filter,
        search: impl Fn() -> Option<TreePosition>,
    ) -> TreePosition {
        let node = self.arena.node_in(room, key, trailer, value);
        // Load the filter word before the search, so that it reaches the CPU cache during the search. Update
        // the word just before the leaf's slots, because each atomic update waits for all earlier writes. The
        // key must be in the filter before the insert returns.
        let prepared = filter.prepare(filter_hash(key), room.nodes);
        let target = SearchKey { key, trailer };
        let mut position =
            search().or_else(|| self.position_at_end(target)).unwrap_or_else(|| self.position(key, trailer));
        prepared.add();
        while !self.add(position, node, target) {
            position = self.position_in(position.leaf, key, trailer);
        }
        position
    }

    /// The position of `(key, trailer)`, given a leaf that [covers](Self::covers) it.
    #[inline(never)]
    pub(super) fn position_in(&self, leaf: Block, key: &[u8], trailer: Trailer) -> TreePosition {
        self.descend_from(leaf.word(), SearchKey { key, trailer }, |_, _, _| {})
    }

    /// Finds a leaf that covers each of the `targets`, and starts to load it. All descend together, one level
    /// at a time, so that their cache misses overlap. A target that meets a split gets `None`.
    pub(super) fn find_leaves(&self, targets: &[NewEntry<'_>], blocks: &mut [Option<Block>]) {
        let root = self.root.load(Ordering::Acquire);
        blocks.fill(Block::from_word(root));
        for level in (1..=(root >> 32) as usize).rev() {
            for (block, &(key, trailer, _)) in blocks.iter_mut().zip(targets) {
                let words = block.take().map(|block| self.arena.block(block));
                let Some(words) = words.filter(|words| words.split.load(Ordering::Acquire) == 0) else {
                    continue;
                };
                let order = SlotOrder(words.order.load(Ordering::Acquire));
                let rank = self.rank(words, order, level, SearchKey { key, trailer });
                *block = self.below(words, order, rank.saturating_sub(1)).and_then(Block::from_word);
                block.inspect(|&below| prefetch(self.arena.block(below), 2));
            }
        }
    }

    /// The position of `(key, trailer)`, if it is in the leaf of an `earlier` insert. Mostly it follows that
    /// entry.
    #[inline]
    pub(super) fn position_near(
        &self,
        earlier: TreePosition,
        key: &[u8],
        trailer: Trailer,
    ) -> Option<TreePosition> {
        let (target, words) = (SearchKey { key, trailer }, self.arena.block(earlier.leaf));
        let is_split = words.split.load(Ordering::Acquire) != 0;
        let earlier = TreePosition { order: SlotOrder(words.order.load(Ordering::Acquire)), ..earlier };
        let is_passed = |position| self.after(position).is_some_and(|node| self.node_is_less(node, target));
        let next = self.further(earlier).filter(|&next| !is_split && is_passed(earlier) && !is_passed(next));
        next.or_else(|| {
            self.covers(earlier.leaf, target).then(|| self.position_in(earlier.leaf, key, trailer))
        })
    }

    /// Whether a search for `target` would enter this block, or one that was split from it.
    fn covers(&self, block: Block, target: SearchKey<'_>) -> bool {
        let bounds = self.arena.block(block).bounds.load(Ordering::Relaxed);
        Node::from_word(bounds).is_none_or(|lower| self.node_is_less(lower, target))
            && Node::from_word(bounds >> 32).is_none_or(|upper| !self.node_is_less(upper, target))
    }

    /// Returns the position after the last entry if `target` belongs there. This is the fast path for keys
    /// inserted in ascending order.
    #[inline]
    fn position_at_end(&self, target: SearchKey<'_>) -> Option<TreePosition> {
        let leaf = Block::from_word(self.last_leaf.load(Ordering::Acquire))?;
        let words = self.arena.block(leaf);
        if words.split.load(Ordering::Acquire) != 0 {
            return None;
        }
        let order = SlotOrder(words.order.load(Ordering::Acquire));
        let rank = order.count();
        let last = words.slot(order.slot(rank.checked_sub(1)?)).load(Ordering::Acquire);
        let wanted = head(target.key, order.skip());
        let is_less =
            link_head(last) < wanted || (link_head(last) == wanted && self.tied_is_less(last, 0, target));
        is_less.then_some(TreePosition { leaf, order, rank })
    }

    /// Adds an entry at its position. Returns `false` if another thread has changed the leaf since the
    /// search.
    #[inline]
    fn add(&self, position: TreePosition, node: Node, target: SearchKey<'_>) -> bool {
        if let Some(versions) = self.versions_after(position, target.key) {
            let older = versions.add(node);
            if is_delete(target.trailer) {
                self.later_deletes.0.count(is_delete(self.arena.trailer(older)));
            }
            return true;
        }
        let TreePosition { leaf, order, rank } = position;
        if order.count() == FANOUT {
            return self.add_by_splitting(leaf, node, target);
        }
        let (words, link) = (self.arena.block(leaf), link(head(target.key, order.skip()), node.word()));
        let claimed =
            words.slot(order.count()).compare_exchange(0, link, Ordering::AcqRel, Ordering::Acquire);
        match claimed.err().and_then(Node::from_word) {
            None => self.put_in_order(words, order, Some(rank), target),
            // Another thread has claimed the slot, perhaps for the same key. The next search must see its
            // entry.
            Some(other) => {
                let (key, trailer) = (self.arena.key(other), self.arena.trailer(other));
                self.put_in_order(words, order, None, SearchKey { key, trailer });
            }
        }
        claimed.is_ok()
    }

    /// Adds the next slot, which a writer has just claimed, to the order word. `target` is that slot's key,
    /// and `rank` is its rank if known. If the compare-and-swap fails, another thread has already made the
    /// same change.
    #[inline]
    fn put_in_order(&self, words: &Words, order: SlotOrder, rank: Option<usize>, target: SearchKey<'_>) {
        let rank = rank.unwrap_or_else(|| self.rank(words, order, 0, target));
        let with = order.with(rank);
        // `with` is the only possible successor of `order`. So the slot is in the order word afterwards, even
        // if this exchange fails.
        let _ = words.order.compare_exchange(order.0, with.0, Ordering::AcqRel, Ordering::Acquire);
    }
}
