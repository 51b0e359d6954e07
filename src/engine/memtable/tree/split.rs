//! Splits the full blocks of an [`EntryTree`]. The [parent module](super) has the steps, the locks and the
//! invariants.

use super::{EntryTree, LEVELS, PARENT_LOCKS, REFERENCE, SearchKey};
use crate::memtable::arena::Node;
use crate::memtable::block::{Block, FANOUT, SlotOrder, common, head, link, link_head};
use crate::sync::{Ordering, lock};

/// For each level above the leaves, the block that a search has passed, and the rank of the slot that it
/// took.
type Path = [Option<(Block, usize)>; LEVELS];

impl EntryTree {
    /// Adds an entry to a full leaf. Returns `false` if another thread has split the leaf or its parent
    /// meanwhile.
    #[cold]
    pub(super) fn add_by_splitting(&self, leaf: Block, node: Node, target: SearchKey<'_>) -> bool {
        let mut path: Path = [None; LEVELS];
        let position = self.descend(target, |level, block, rank| path[level] = Some((block, rank)));
        let parent = path[1].map(|(parent, _)| parent);
        let _parent = lock(&self.parents.0[parent.map_or(0, Block::index) % PARENT_LOCKS]);
        let is_split = |block| self.arena.block(block).split.load(Ordering::Acquire) != 0;
        // Only the first leaf has no parent. A search may reach its halves before their root exists.
        if position.leaf != leaf || is_split(leaf) || parent.map_or(leaf != Block::at(0), is_split) {
            return false;
        }
        let order_of = |block| SlotOrder(self.arena.block(block).order.load(Ordering::Relaxed));
        let _upper_levels;
        match parent.filter(|&parent| order_of(parent).count() < FANOUT) {
            Some(parent) => {
                let rank = self.rank(self.arena.block(parent), order_of(parent), 1, target);
                path[1] = Some((parent, rank.saturating_sub(1)));
            }
            None => {
                _upper_levels = lock(&self.upper_levels.0);
                self.descend(target, |level, block, rank| path[level] = Some((block, rank)));
            }
        }
        self.link_halves(self.split(leaf, 0, position.rank, node.word(), None), &path);
        true
    }

    /// Gives the halves of a leaf to its parent. `path` must be current up to the first block that has room.
    fn link_halves(&self, mut left: Block, path: &Path) {
        for (level, &step) in path.iter().enumerate().skip(1) {
            let Some((parent, rank)) = step else { return self.grow(level, left) };
            let words = self.arena.block(parent);
            let order = SlotOrder(words.order.load(Ordering::Relaxed));
            let right = left.following().word();
            if order.count() == FANOUT {
                left = self.split(parent, level, rank + 1, right, Some(left));
                continue;
            }
            let head = self.slot_head(right, level, order.skip());
            words.slot(order.count()).store(link(head, right), Ordering::Release);
            words.order.store(order.with(rank + 1).0, Ordering::Release);
            // The left half takes the slot of the split block, because both have the same lower bound.
            let slot = words.slot(order.slot(rank));
            let head = link_head(slot.load(Ordering::Relaxed));
            slot.store(link(head, left.word()), Ordering::Release);
            return;
        }
    }

    /// Makes a new root above the halves of the old one.
    fn grow(&self, level: usize, left: Block) {
        let root = self.new_blocks(1);
        let right = left.following();
        let slots = [left.word(), link(self.slot_head(right.word(), level, 0), right.word())];
        self.fill(root, level, &slots, 0, (None, None));
        self.root.store((level as u64) << 32 | root.word(), Ordering::Release);
    }

    /// Allocates blocks with consecutive numbers.
    fn new_blocks(&self, count: u64) -> Block {
        Block::at(self.blocks.0.fetch_add(count, Ordering::Release) as u32)
    }

    /// Splits a full block and returns the left new block. Inserts `added` at `rank`, distributes the slots
    /// over two new blocks, and points the old block's `split` word to them. If `replaced` is given, it
    /// replaces the block in the slot before `added`.
    fn split(&self, block: Block, level: usize, rank: usize, added: u64, replaced: Option<Block>) -> Block {
        let words = self.arena.block(block);
        let order = SlotOrder(words.order.load(Ordering::Acquire));
        let skip = order.skip();
        let mut slots = [0; FANOUT + 1];
        for (i, slot) in slots.iter_mut().enumerate() {
            *slot = match i.cmp(&rank) {
                std::cmp::Ordering::Less => words.slot(order.slot(i)).load(Ordering::Acquire),
                std::cmp::Ordering::Equal => link(self.slot_head(added, level, skip), added),
                std::cmp::Ordering::Greater => words.slot(order.slot(i - 1)).load(Ordering::Acquire),
            };
        }
        if let Some(left) = replaced {
            slots[rank - 1] = slots[rank - 1] & !REFERENCE | left.word();
        }
        let bounds = words.bounds.load(Ordering::Relaxed);
        let (lower, upper) = (Node::from_word(bounds), Node::from_word(bounds >> 32));
        // Ascending keys always go to the right end and never return to the left half, so leave the left half
        // full. For descending keys, leave the right half full.
        let cut = match (lower, upper) {
            (_, None) if rank == FANOUT => FANOUT,
            (None, _) if rank == 0 => 1,
            _ => slots.len() / 2,
        };
        let middle = if level == 0 { Node::from_word(slots[cut]) } else { self.lower_bound(slots[cut]) };
        let left = self.new_blocks(2);
        let right = left.following();
        self.fill(left, level, &slots[..cut], skip, (lower, middle));
        self.fill(right, level, &slots[cut..], skip, (middle, upper));
        words.split.store(link(link_head(slots[cut]), left.word()), Ordering::Release);
        if level == 0 && upper.is_none() {
            self.last_leaf.store(right.word(), Ordering::Release);
        }
        left
    }

    /// Fills a block that no other thread can reach yet. `slots` must be sorted. Their key heads were
    /// computed after skipping a common prefix of `skip` bytes.
    fn fill(
        &self,
        block: Block,
        level: usize,
        slots: &[u64],
        skip: usize,
        bounds: (Option<Node>, Option<Node>),
    ) {
        let words = self.arena.block(block);
        let skips = match bounds {
            (Some(lower), Some(upper)) => common(self.arena.key(lower), self.arena.key(upper)),
            _ => 0,
        };
        for (i, &slot) in slots.iter().enumerate() {
            // Recompute the head if the new, narrower bounds have a longer common prefix. This is rare.
            let slot =
                if skips == skip { slot } else { link(self.slot_head(slot, level, skips), slot & REFERENCE) };
            words.slot(i).store(slot, Ordering::Relaxed);
        }
        words.order.store(SlotOrder::sorted(slots.len(), skips).0, Ordering::Relaxed);
        let [lower, upper] = [bounds.0, bounds.1].map(|node| node.map_or(0, Node::word));
        words.bounds.store(upper << 32 | lower, Ordering::Relaxed);
    }

    /// Computes the head of a slot's key, after skipping `skip` bytes.
    fn slot_head(&self, slot: u64, level: usize, skip: usize) -> u32 {
        let node = if level == 0 { Node::from_word(slot) } else { self.lower_bound(slot) };
        node.map_or(0, |node| head(self.arena.key(node), skip))
    }
}
