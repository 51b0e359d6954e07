//! [`RangeDeleteIndex`]: an index over a group of a memtable's range deletes. It is fast for readers at any
//! snapshot.
//!
//! The starts and ends of the ranges divide the key space into *intervals*. The intervals are the leaves of a
//! segment tree, which is a complete binary tree. Each range stores its sequence number at the few nodes that
//! together cover the range exactly, at most two on each level. The path from an interval's leaf to the root
//! holds the sequence numbers of all range deletes that cover the interval.
//!
//! ```text
//!                     ┌───────────── 1 ─────────────┐
//!              ┌───── 2 ─────┐               ┌───── 3 ─────┐
//!           ┌─ 4 ─┐       ┌─ 5 ─┐         ┌─ 6 ─┐       ┌─ 7 ─┐        [a ── k)@7   at 2
//!           8     9      10    11        12    13      14    15        [a ── h)@9   at 4 and 10
//!         [a ─ c)[c ─ f)[f ─ h)[h ─ k)  [k ─ p) ...                    [c ── p)@3   at 9, 5 and 12
//! ```
//!
//! So n ranges take O(n log n) memory however they overlap, while a list of sequence numbers for each
//! interval would take O(n²). Keys are not copied: a bound refers to a node of the arena.

use super::arena::{Arena, Node};
use esker_table::SeqNo;
use esker_table::key::compare_bytes;
use esker_table::key::head;
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

/// A segment tree that finds the range deletes covering a key. See the module documentation.
pub(crate) struct RangeDeleteIndex {
    arena: Arc<Arena>,
    /// Ascending and without duplicates. Interval `i` lies between bounds `i` and `i + 1`.
    bounds: Vec<RangeBound>,
    /// The number of leaves, a power of two. No range covers the leaves after the last interval.
    leaves: usize,
    /// Where the sequence numbers of each tree node begin in `seqnos`. The last offset is the length of
    /// `seqnos`.
    offsets: Vec<u32>,
    /// The sequence numbers of each tree node, newest first.
    seqnos: Vec<SeqNo>,
    oldest: SeqNo,
    newest: SeqNo,
}

/// The start or end of a range delete.
#[derive(Clone, Copy)]
struct RangeBound {
    node: Node,
    is_end: bool,
}

/// An interval of the key space, and the newest range delete that covers it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Interval<'a> {
    /// Inclusive. `None` if the interval has no start.
    pub(crate) start: Option<&'a [u8]>,
    /// Exclusive. `None` if the interval has no end.
    pub(crate) end: Option<&'a [u8]>,
    /// The sequence number of the newest range delete that covers the interval and that the reader sees.
    pub(crate) seqno: Option<SeqNo>,
}

impl RangeDeleteIndex {
    /// Indexes range deletes, given in any order. There must be fewer than 2^25, so that the offsets into
    /// `seqnos` fit in 32 bits.
    pub(super) fn new(arena: &Arc<Arena>, nodes: impl Iterator<Item = Node>) -> RangeDeleteIndex {
        let seqno = |node: Node| arena.trailer(node).seqno();
        let mut ranges: Vec<Node> = nodes.filter(|&node| arena.key(node) < arena.value(node)).collect();
        ranges.sort_unstable_by_key(|&node| Reverse(seqno(node)));
        let mut sides: Vec<(u64, u32, RangeBound)> = Vec::with_capacity(2 * ranges.len());
        for (&node, i) in ranges.iter().zip(0u32..) {
            sides.push((head(arena.key(node)), i, RangeBound { node, is_end: false }));
            sides.push((head(arena.value(node)), i, RangeBound { node, is_end: true }));
        }
        sides.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| a.2.key(arena).cmp(b.2.key(arena))));
        let mut bounds: Vec<RangeBound> = Vec::with_capacity(sides.len());
        let mut positions = vec![[0; 2]; ranges.len()];
        for (_, i, bound) in sides {
            if bounds.last().is_none_or(|last| last.key(arena) != bound.key(arena)) {
                bounds.push(bound);
            }
            positions[i as usize][usize::from(bound.is_end)] = bounds.len() - 1;
        }
        bounds.shrink_to_fit();

        let leaves = bounds.len().saturating_sub(1).next_power_of_two();
        let mut offsets = vec![0; 2 * leaves + 1];
        for &[from, to] in &positions {
            for_nodes(leaves, from, to, |node| offsets[node + 1] += 1);
        }
        for node in 0..2 * leaves {
            offsets[node + 1] += offsets[node];
        }
        let mut next: Vec<u32> = offsets.clone();
        let mut seqnos = vec![0; offsets[2 * leaves] as usize];
        for (&range, &[from, to]) in ranges.iter().zip(&positions) {
            for_nodes(leaves, from, to, |node| {
                seqnos[next[node] as usize] = seqno(range);
                next[node] += 1;
            });
        }
        let newest = ranges.first().map_or(0, |&node| seqno(node));
        let oldest = ranges.last().map_or(SeqNo::MAX, |&node| seqno(node));
        RangeDeleteIndex { arena: arena.clone(), bounds, leaves, offsets, seqnos, oldest, newest }
    }

    /// Whether a reader at `snapshot` sees none of the range deletes.
    pub(super) fn is_hidden_from(&self, snapshot: SeqNo) -> bool {
        snapshot < self.oldest
    }

    /// The newest sequence number.
    pub(super) fn newest(&self) -> SeqNo {
        self.newest
    }

    /// The heap memory in bytes.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.bounds) + size_of_val(&*self.offsets) + size_of_val(&*self.seqnos)
    }

    /// Returns the sequence number of the newest range delete that covers the key and is visible at
    /// `snapshot`.
    pub(super) fn covering(&self, user_key: &[u8], snapshot: SeqNo) -> Option<SeqNo> {
        self.newest_at(self.interval_of(user_key)?, snapshot)
    }

    /// The interval of a key, for a reader at `snapshot`.
    pub(crate) fn interval(&self, user_key: &[u8], snapshot: SeqNo) -> Interval<'_> {
        let after = self.bounds_to(user_key);
        let interval = after.checked_sub(1);
        Interval {
            start: interval.map(|interval| self.bound(interval)),
            end: (after < self.bounds.len()).then(|| self.bound(after)),
            seqno: interval.and_then(|interval| self.newest_at(interval, snapshot)),
        }
    }

    /// Returns where the deleted range around `user_key` ends in this direction, and the number of pieces
    /// that it consists of up to there. Only range deletes with sequence numbers from `seqno` to `snapshot`
    /// count. The range ends at the nearest interval that none of them covers, or else at the outermost
    /// bound. Returns `None` if `user_key` is before all bounds.
    pub(crate) fn reach(
        &self,
        user_key: &[u8],
        seqno: SeqNo,
        snapshot: SeqNo,
        forward: bool,
    ) -> Option<(&[u8], u64)> {
        let (from, mut pieces) = (self.interval_of(user_key)?, 0);
        let mut covers = |node| {
            let covers = self.newest_of(node, snapshot) >= Some(seqno);
            pieces += u64::from(covers);
            covers
        };
        let bound = match nearest_bare(1, 0..self.leaves, from, forward, &mut covers) {
            bare if forward => bare.unwrap_or(self.leaves).min(self.bounds.len() - 1),
            bare => bare.map_or(0, |bare| (bare + 1).min(from)),
        };
        Some((self.bound(bound), pieces))
    }

    fn bound(&self, i: usize) -> &[u8] {
        self.bounds[i].key(&self.arena)
    }

    /// The number of bounds at or before a key.
    fn bounds_to(&self, user_key: &[u8]) -> usize {
        self.bounds.partition_point(|bound| compare_bytes(bound.key(&self.arena), user_key).is_le())
    }

    /// The index of the interval that holds a key. `None` if the key lies before all bounds. Nothing deletes
    /// the interval after the last bound.
    fn interval_of(&self, user_key: &[u8]) -> Option<usize> {
        self.bounds_to(user_key).checked_sub(1)
    }

    /// Returns the newest sequence number at or below `snapshot` that tree node `node` stores.
    fn newest_of(&self, node: usize, snapshot: SeqNo) -> Option<SeqNo> {
        let noted = &self.seqnos[self.offsets[node] as usize..self.offsets[node + 1] as usize];
        match noted.first() {
            Some(&seqno) if seqno > snapshot => {
                noted.get(noted.partition_point(|&seqno| seqno > snapshot)).copied()
            }
            newest => newest.copied(),
        }
    }

    /// Returns the sequence number of the newest range delete that covers `interval` and is visible at
    /// `snapshot`.
    fn newest_at(&self, interval: usize, snapshot: SeqNo) -> Option<SeqNo> {
        if interval >= self.leaves {
            return None;
        }
        let mut node = interval + self.leaves;
        let mut newest = None;
        while node > 0 {
            newest = newest.max(self.newest_of(node, snapshot));
            node /= 2;
        }
        newest
    }
}

/// Returns the uncovered leaf below `node` that is nearest to `from` in this direction, which may be `from`
/// itself. A leaf is uncovered if `covers` is false for every node on the path from `node` to the leaf,
/// including both ends. `of` is the range of leaves below `node`.
fn nearest_bare(
    node: usize,
    of: Range<usize>,
    from: usize,
    forward: bool,
    covers: &mut impl FnMut(usize) -> bool,
) -> Option<usize> {
    let is_behind = if forward { of.end <= from } else { of.start > from };
    if is_behind || covers(node) {
        return None;
    }
    if of.len() == 1 {
        return Some(of.start);
    }
    let middle = of.start + of.len() / 2;
    let (left, right) = ((2 * node, of.start..middle), (2 * node + 1, middle..of.end));
    let children = if forward { [left, right] } else { [right, left] };
    children.into_iter().find_map(|(child, of)| nearest_bare(child, of, from, forward, covers))
}

impl RangeBound {
    fn key(self, arena: &Arena) -> &[u8] {
        if self.is_end { arena.value(self.node) } else { arena.key(self.node) }
    }
}

/// Calls `f` for the nodes that together cover the leaves from `from` to `to` (exclusive).
fn for_nodes(leaves: usize, from: usize, to: usize, mut f: impl FnMut(usize)) {
    let (mut from, mut to) = (from + leaves, to + leaves);
    while from < to {
        if from % 2 == 1 {
            f(from);
            from += 1;
        }
        if to % 2 == 1 {
            to -= 1;
            f(to);
        }
        (from, to) = (from / 2, to / 2);
    }
}
