//! [`SiblingSet`]: everything that a replica knows of one key.
//!
//! ```text
//!   clock     {a:7, b:3}            covers every write that is known
//!   siblings  a:7 → "x"             the values that no known write has replaced;
//!             b:3 → "y"             the clock covers their dots
//! ```

use super::context::Context;
use super::dot::{Actor, Dot};
use super::sibling::{Body, Content, Sibling};
use super::vector_clock::VectorClock;
use xxhash_rust::xxh3::xxh3_128;

/// How a keyspace resolves concurrent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConflictMode {
    /// Concurrent values stay as siblings until a write that has seen them replaces them.
    Causal,
    /// The write with the latest time stays. Other concurrent writes are lost.
    LastWriteWins,
    /// No writes are concurrent: a majority of the replicas [agrees](crate::consensus) on their order.
    Linearizable,
}

/// Everything that a replica knows of one key: a version vector, and the values that no known write has
/// replaced.
///
/// Invariants: siblings are sorted by dot, dots are distinct, and the clock covers each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiblingSet {
    clock: VectorClock,
    siblings: Vec<Sibling>,
}

impl SiblingSet {
    /// The set of a key that was never written.
    pub fn new() -> SiblingSet {
        SiblingSet::default()
    }

    /// Makes a set from a clock and siblings in any order. The clock is extended to cover the siblings.
    pub fn from_parts(mut clock: VectorClock, mut siblings: Vec<Sibling>) -> SiblingSet {
        if !siblings.is_sorted_by(|a, b| a.dot < b.dot) {
            siblings.sort_by_key(|sibling| sibling.dot);
            siblings.dedup_by_key(|sibling| sibling.dot);
        }
        for sibling in &siblings {
            clock.insert(sibling.dot);
        }
        SiblingSet { clock, siblings }
    }

    /// The version vector. It covers every write that is known.
    pub fn clock(&self) -> &VectorClock {
        &self.clock
    }

    /// The size of the values whose bytes the set holds.
    pub(crate) fn value_bytes(&self) -> usize {
        self.siblings.iter().filter_map(Sibling::bytes).map(|value| value.len()).sum()
    }

    /// The values and tombstones that no known write replaced, sorted by dot.
    pub fn siblings(&self) -> &[Sibling] {
        &self.siblings
    }

    /// Returns each sibling's dot and mutable content, so that the caller can load the bytes of the values.
    pub(crate) fn siblings_mut(&mut self) -> impl Iterator<Item = (Dot, &mut Content)> {
        self.siblings.iter_mut().map(|sibling| (sibling.dot, &mut sibling.content))
    }

    /// Whether no write of the key is known.
    pub fn is_empty(&self) -> bool {
        self.clock.is_empty()
    }

    /// The values that a reader sees at this time.
    pub fn visible(&self, wall_millis: u64) -> impl Iterator<Item = &Sibling> {
        self.siblings.iter().filter(move |sibling| sibling.is_visible(wall_millis))
    }

    /// The latest value or tombstone.
    pub fn newest(&self) -> Option<&Sibling> {
        self.siblings.iter().max_by_key(|sibling| sibling.dot.age())
    }

    fn find(&self, dot: Dot) -> Option<&Sibling> {
        self.siblings.binary_search_by_key(&dot, |sibling| sibling.dot).ok().map(|at| &self.siblings[at])
    }

    /// Returns the context for the client that wrote `own`, after `own` was put into this set. The context
    /// covers every write that the set knows, except the siblings that `own` did not replace.
    ///
    /// The context uses the clock of the whole set. A smaller clock that covers only `own` and what the
    /// client had seen would be wrong. Suppose that the same store accepted an earlier write W. The smaller
    /// clock would cover W, but not the values that W replaced. A replica that joined this clock would count
    /// W as known, but would keep those values.
    pub(crate) fn context_after_write(&self, own: Dot) -> Context {
        let beside = self.siblings().iter().map(|sibling| sibling.dot).filter(|&dot| dot != own);
        Context::new(self.clock().clone(), beside.collect())
    }

    /// Returns an exception of `seen` (a write that the client has not seen) that this set does not know
    /// either, if there is one. The set must not accept a write with such a context. Its clock would then
    /// cover the unknown write although the set lacks its value. Joins would treat that value as replaced,
    /// and drop it on every replica.
    pub(crate) fn unknown_to(&self, seen: &Context) -> Option<Dot> {
        seen.exceptions().iter().copied().find(|&dot| !self.clock.covers(dot))
    }

    /// Adds `sibling`, a new write from a client with the context `seen`. Removes the siblings that `seen`
    /// covers. In causal mode the other siblings stay.
    ///
    /// The write's dot must be new: above all counters of its actor in the clock. In causal mode, the set
    /// must know every exception of `seen`.
    pub fn put(&mut self, seen: &Context, sibling: Sibling, mode: ConflictMode) {
        debug_assert!(!self.clock.covers(sibling.dot), "a dot is given once");
        debug_assert!(mode != ConflictMode::Causal || self.unknown_to(seen).is_none());
        self.clock.join(seen.clock());
        self.clock.insert(sibling.dot);
        self.siblings.retain(|old| !seen.covers(old.dot));
        let at = self.siblings.partition_point(|old| old.dot < sibling.dot);
        self.siblings.insert(at, sibling);
        self.settle(mode);
    }

    /// Joins everything that `other` knows into this set. Returns whether the set changed: its clock covers
    /// more writes, or its siblings have different dots. A higher watermark alone does not count as a change.
    pub fn join(&mut self, other: &SiblingSet, mode: ConflictMode) -> bool {
        let mut joined: Vec<Sibling> = Vec::with_capacity(self.siblings.len().max(other.siblings.len()));
        for mine in &self.siblings {
            if let Some(theirs) = other.find(mine.dot) {
                joined.push(with_body(mine, theirs));
            } else if !other.clock.covers(mine.dot) {
                joined.push(mine.clone());
            }
        }
        for theirs in &other.siblings {
            if !self.clock.covers(theirs.dot) {
                joined.push(theirs.clone());
            }
        }
        joined.sort_by_key(|sibling| sibling.dot);
        let is_new = !self.clock.covers_all(&other.clock);
        self.clock.join(&other.clock);
        let before = std::mem::replace(&mut self.siblings, joined);
        self.settle(mode);
        is_new || !same_dots(&self.siblings, &before)
    }

    /// Except in causal mode, keeps only the latest sibling.
    fn settle(&mut self, mode: ConflictMode) {
        if mode != ConflictMode::Causal
            && let Some(last) = self.siblings.iter().map(|sibling| sibling.dot).max_by_key(|dot| dot.age())
        {
            self.siblings.retain(|sibling| sibling.dot == last);
        }
    }

    /// Raises the clock's watermark, so that the clock covers the writes of all actors up to `counter`.
    /// Removes only the siblings for which `has_ended` returns true.
    pub(crate) fn raise_watermark(&mut self, counter: u64, has_ended: impl Fn(&Sibling) -> bool) {
        self.clock.raise_watermark(counter);
        self.siblings.retain(|sibling| !has_ended(sibling));
    }

    /// Whether both sets have the same siblings. Their clocks may differ, because clocks are truncated.
    pub fn same_dots(&self, other: &SiblingSet) -> bool {
        same_dots(&self.siblings, &other.siblings)
    }

    /// A digest of the siblings' dots, for comparing replicas. It does not cover the clock, which may be
    /// truncated. It is 0 for a set without siblings.
    pub fn digest(&self) -> u128 {
        self.siblings.iter().fold(0u128, |sum, sibling| {
            let mut bytes = [0; 17];
            bytes[..8].copy_from_slice(&sibling.dot.actor.0.to_le_bytes());
            bytes[8..16].copy_from_slice(&sibling.dot.counter.to_le_bytes());
            bytes[16] = u8::from(sibling.is_tombstone());
            sum.wrapping_add(xxh3_128(&bytes))
        })
    }

    /// Truncates the clock to `limit` entries. The oldest entries are dropped first; actors of siblings are
    /// kept. Returns how many entries were dropped.
    ///
    /// Only the coordinator of a write may truncate. If joins did, their result would depend on their order.
    #[cfg(test)]
    pub(crate) fn truncate_clock(&mut self, limit: usize) -> usize {
        self.shorten_clock(limit, |_| true)
    }

    /// Like [`truncate_clock`](Self::truncate_clock), but drops only entries for which `is_spare` holds.
    pub(crate) fn shorten_clock(&mut self, limit: usize, is_spare: impl Fn(Dot) -> bool) -> usize {
        let needed = self.clock.entries().iter().copied().filter(|entry| !is_spare(*entry));
        let kept: VectorClock = needed.chain(self.siblings.iter().map(|sibling| sibling.dot)).collect();
        self.clock.truncate(limit, |actor| kept.entry(actor) > 0)
    }

    /// The highest counter of this actor that is known.
    pub(crate) fn counter(&self, actor: Actor) -> u64 {
        self.clock.counter(actor)
    }
}

fn same_dots(a: &[Sibling], b: &[Sibling]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.dot == b.dot)
}

/// Returns `mine`, or `theirs` if only `theirs` has its bytes loaded. Both must be copies of the same
/// sibling.
fn with_body(mine: &Sibling, theirs: &Sibling) -> Sibling {
    match &mine.content {
        Content::Value { body: Body::Elsewhere, .. } if theirs.bytes().is_some() => theirs.clone(),
        _ => mine.clone(),
    }
}
