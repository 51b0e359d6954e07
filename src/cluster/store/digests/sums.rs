//! [`Sums`]: for each leaf, one sum over the values that do not expire, and one sum for each period over the
//! tombstones and expiring values that end in it.
//!
//! In this file, a tombstone or an expiring value *ends in* the first period that begins after the delete or
//! the expiry; see [`Periods::first_after_end`](crate::causality::Periods::first_after_end).

use super::tree::CHUNK;
use crate::causality::Period;
use crate::store::layout::LEAVES;
use crate::store::lock::{read_locked, write_locked};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{OnceLock, RwLock};

/// Sums older than this many periods are merged into one. This limits the memory while a replica is absent
/// and no period is settled, because each period needs up to 512 KiB.
const SEPARATE_PERIODS: u32 = 32;
/// So many periods after a settled one are not merged either. While clocks differ, settling follows far
/// behind the present. Each of its steps would otherwise cut into the merged sum, and cost a recount.
const NEXT_PERIODS: u32 = 16;

type Chunk = Box<[AtomicU64]>;

/// A sum for each leaf.
#[derive(Debug)]
struct LeafSums {
    /// Chunks without records are not allocated.
    chunks: Box<[OnceLock<Chunk>]>,
}

impl Default for LeafSums {
    fn default() -> LeafSums {
        LeafSums { chunks: (0..LEAVES as usize / CHUNK).map(|_| OnceLock::new()).collect() }
    }
}

impl LeafSums {
    fn add(&self, leaf: u16, by: u64) {
        let chunk = self.chunks[usize::from(leaf) / CHUNK]
            .get_or_init(|| (0..CHUNK).map(|_| AtomicU64::new(0)).collect());
        chunk[usize::from(leaf) % CHUNK].fetch_add(by, Ordering::Relaxed);
    }

    /// Calls `visit` with the leaves of a range and their sums. Leaves without records may be left out.
    fn each(&self, leaves: Range<u32>, mut visit: impl FnMut(u32, u64)) {
        for first in (leaves.start / CHUNK as u32 * CHUNK as u32..leaves.end).step_by(CHUNK) {
            let Some(chunk) = self.chunks[first as usize / CHUNK].get() else { continue };
            for leaf in first.max(leaves.start)..(first + CHUNK as u32).min(leaves.end) {
                visit(leaf, chunk[leaf as usize % CHUNK].load(Ordering::Relaxed));
            }
        }
    }
}

/// The sums of one chunk of leaves, by period. The key `None` has the sums over values that never expire.
pub(super) type ChunkSums = BTreeMap<Option<Period>, [u64; CHUNK]>;

/// The digest sums of all leaves. `lasting` covers values that never expire, and `ending` covers tombstones
/// and expiring values.
#[derive(Debug, Default)]
pub(super) struct Sums {
    lasting: LeafSums,
    ending: RwLock<Ending>,
}

/// The sums over tombstones and expiring values.
#[derive(Debug)]
struct Ending {
    /// The last settled period. Deletes and expiries from before it are no longer counted.
    settled: Period,
    /// The last period that stays separate because it may be settled soon.
    last_separate: Period,
    /// The sums of the periods between `last_separate` and this one are merged into the sums of this one.
    merged: Period,
    /// The first period whose sums were merged, as a number; `u32::MAX` if there was none.
    oldest: AtomicU32,
    by_period: BTreeMap<Period, LeafSums>,
}

impl Default for Ending {
    fn default() -> Ending {
        let (settled, last_separate, merged) = Default::default();
        Ending {
            settled,
            last_separate,
            merged,
            oldest: AtomicU32::new(u32::MAX),
            by_period: BTreeMap::new(),
        }
    }
}

impl Ending {
    /// The period under which the sums for `end` are kept.
    fn place_of(&self, end: Period) -> Period {
        if end <= self.last_separate { end } else { end.max(self.merged) }
    }
}

impl Sums {
    /// Adds `by` to one sum of `leaf`: the sum for the period `end`, or the sum over values that never expire
    /// if `end` is `None`.
    pub(super) fn add(&self, leaf: u16, end: Option<Period>, by: u64) {
        if by == 0 {
            return;
        }
        let Some(end) = end else { return self.lasting.add(leaf, by) };
        let ending = read_locked(&self.ending);
        if end <= ending.settled {
            return;
        }
        if end < ending.place_of(end) {
            ending.oldest.fetch_min(end.0, Ordering::Relaxed);
        }
        if let Some(sums) = ending.by_period.get(&ending.place_of(end)) {
            return sums.add(leaf, by);
        }
        drop(ending);
        let mut ending = write_locked(&self.ending);
        if end > ending.settled {
            let end = ending.place_of(end);
            ending.by_period.entry(end).or_default().add(leaf, by);
        }
    }

    /// Calls `visit` with the sums of each leaf. The digest of a leaf is the total of its sums.
    pub(super) fn each(&self, leaves: Range<u32>, mut visit: impl FnMut(u32, u64)) {
        let ending = read_locked(&self.ending);
        self.lasting.each(leaves.clone(), &mut visit);
        ending.by_period.values().for_each(|sums| sums.each(leaves.clone(), &mut visit));
    }

    /// Sets all sums of these leaves to 0. Nobody may add to them meanwhile.
    pub(super) fn empty(&self, leaves: &Range<u32>) {
        for sums in read_locked(&self.ending).by_period.values().chain([&self.lasting]) {
            sums.each(leaves.clone(), |leaf, sum| sums.add(leaf as u16, sum.wrapping_neg()));
        }
    }

    /// Returns a copy of the sums of the chunk that begins at the leaf `first`.
    pub(super) fn chunk(&self, first: u16) -> ChunkSums {
        let ending = read_locked(&self.ending);
        let of = |sums: &LeafSums| {
            let (mut chunk, first) = ([0; CHUNK], u32::from(first));
            sums.each(first..first + CHUNK as u32, |leaf, sum| chunk[(leaf - first) as usize] = sum);
            chunk
        };
        let mut chunk = ChunkSums::new();
        chunk.extend(ending.by_period.iter().map(|(end, sums)| (Some(*end), of(sums))));
        chunk.insert(None, of(&self.lasting));
        chunk
    }

    /// Returns the period under which the sums for `end` are kept: `end` itself, or the period into which it
    /// was merged. Returns `None` if `end` is settled and no longer counted.
    pub(super) fn counted_in(&self, end: Period) -> Option<Period> {
        let ending = read_locked(&self.ending);
        (end > ending.settled).then_some(ending.place_of(end))
    }

    pub(super) fn settled(&self) -> Period {
        read_locked(&self.ending).settled
    }

    /// Returns the earliest period for which the sums still count a tombstone or an expiring value.
    pub(super) fn oldest_end(&self) -> Option<Period> {
        let ending = read_locked(&self.ending);
        let has_any = |sums: &LeafSums| {
            let mut any = false;
            sums.each(0..LEAVES, |_, sum| any |= sum != 0);
            any
        };
        let first = ending.by_period.iter().find(|(_, sums)| has_any(sums)).map(|(end, _)| *end)?;
        let is_merged = first == ending.merged;
        Some(if is_merged { first.min(Period(ending.oldest.load(Ordering::Relaxed))) } else { first })
    }

    /// Drops the sums of the periods up to `settled`. Returns `false` if this leaves the sums wrong. That
    /// happens if a merged sum covers periods on both sides of `settled`, because it cannot be split.
    pub(super) fn settle(&self, settled: Period) -> bool {
        let mut ending = write_locked(&self.ending);
        if settled <= ending.settled {
            return true;
        }
        ending.settled = settled;
        ending.by_period.retain(|end, _| *end > settled);
        let merged = ending.merged;
        if settled <= ending.last_separate && ending.last_separate < merged {
            return true;
        }
        let is_right = ending.by_period.remove(&merged).is_none();
        ending.merged = settled;
        ending.last_separate = Period(settled.0.saturating_add(NEXT_PERIODS));
        *ending.oldest.get_mut() = u32::MAX;
        is_right
    }

    /// Merges the sums of old periods. `present` is the current period.
    pub(super) fn merge_old(&self, present: Period) {
        let old = Period(present.0.saturating_sub(SEPARATE_PERIODS));
        let mut ending = write_locked(&self.ending);
        if old <= ending.merged.max(ending.last_separate) {
            return;
        }
        ending.merged = old;
        let from = ending.last_separate.next();
        let mut earlier = ending.by_period.split_off(&from);
        ending.by_period.append(&mut earlier.split_off(&old.next()));
        let Some((first, _)) = earlier.first_key_value() else { return };
        ending.oldest.fetch_min(first.0, Ordering::Relaxed);
        let merged = LeafSums::default();
        for sums in earlier.values() {
            sums.each(0..LEAVES, |leaf, sum| {
                if sum != 0 {
                    merged.add(leaf as u16, sum);
                }
            });
        }
        ending.by_period.insert(old, merged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(sums: &Sums, leaf: u32) -> u64 {
        let mut total = 0u64;
        sums.each(leaf..leaf + 1, |_, sum| total = total.wrapping_add(sum));
        total
    }

    #[test]
    fn what_ended_before_a_settled_period_does_not_count() {
        let sums = Sums::default();
        sums.add(7, None, 1);
        for (end, by) in [(10, 10), (11, 100), (12, 1000)] {
            sums.add(7, Some(Period(end)), by);
        }
        assert_eq!(digest(&sums, 7), 1111);
        assert!(sums.settle(Period(11)));
        assert_eq!((digest(&sums, 7), sums.settled()), (1001, Period(11)));
        sums.add(7, Some(Period(9)), 5);
        assert_eq!(digest(&sums, 7), 1001);
        assert!(sums.settle(Period(3)) && sums.settled() == Period(11), "it never goes back");
    }

    #[test]
    fn old_periods_are_merged() {
        let sums = Sums::default();
        (1..=100).for_each(|end| sums.add(end as u16, Some(Period(end)), 1));
        sums.merge_old(Period(100));
        assert_eq!(sums.chunk(0).len(), 1 + 1 + SEPARATE_PERIODS as usize);
        sums.add(5, Some(Period(5)), 1);
        assert_eq!((digest(&sums, 5), digest(&sums, 100)), (2, 1));
        assert_eq!(sums.oldest_end(), Some(Period(1)));
        assert!(sums.settle(Period(80)));
        assert_eq!((digest(&sums, 5), digest(&sums, 80), digest(&sums, 81)), (0, 0, 1));
        sums.merge_old(Period(130));
        assert!(sums.settle(Period(90)));
        assert_eq!([90, 91, 97].map(|leaf| digest(&sums, leaf)), [0, 1, 1]);
        assert!(!sums.settle(Period(97)), "the sums of the periods 97 and 98 cannot be divided");
        assert_eq!((digest(&sums, 98), digest(&sums, 99)), (0, 1));
    }

    #[test]
    fn settling_far_behind_the_present_seldom_needs_a_recount() {
        let sums = Sums::default();
        let mut recounts = 0;
        for settled in 1..=100 {
            recounts += u32::from(!sums.settle(Period(settled)));
            sums.merge_old(Period(settled + 1000));
            sums.add(7, Some(Period(settled + 500)), 1);
        }
        assert_eq!(recounts, 100 / (NEXT_PERIODS + 1));
    }
}
