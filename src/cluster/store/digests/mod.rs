//! [`RangeDigests`]: digests of ranges of keys. Two replicas compare them to find the keys in which they differ.
//!
//! The first two bytes of a storage key are its *leaf*. The digest of a leaf is the sum, modulo 2^64, of a hash of each dot
//! that its records hold. Two leaves with equal digests hold the same writes. The digest of a larger range is the sum
//! of its leaves. So the ranges are compared like the nodes of a Merkle tree, but only the leaves need storage.
//!
//! Replicas remove tombstones and expired values at different times, which must not make their digests differ. So the digests
//! stop counting a delete or an expired value once it is older than a settled period; see [`Settlement`](super::Settlement). To
//! make that possible, the store keeps separate sums for each period until the period is settled.
//!
//! A write adds the dots of its new record to the digest, and subtracts the dots of the record that it replaces. Each record
//! lists both sets of dots (see `RECORD.md`), so each table can store these sums for its own entries; see `collector`. The sums
//! of all tables and memtables add up to the store's digests, however the tables were compacted. The store adds them up when it
//! opens. It reads a table's records only if the table's sums are missing or may be wrong.
//!
//! | file | holds |
//! |---|---|
//! | `mod` | the digests of an open keyspace |
//! | `sums` | the sums, by leaf and by period |
//! | `collector` | the digests in a table |
//! | `recount` | reads records, to list the keys of leaves and to recompute digests |

mod collector;
mod recount;
mod sums;

pub use collector::DIGEST_COLLECTOR_NAME;
pub(super) use collector::{DigestTrust, TableDigests};
use recount::{ChunkCount, Uncounted};
pub use recount::{KeyDigest, KeyList, LISTED_KEYS};
use sums::Sums;

use super::head_record::ReplacedDot;
use super::newest::{self, RecordDot};
use super::settlement::Settlement;
use super::store::locked;
use crate::causality::{Dot, Period, Periods, SiblingSet};
use crate::ring::MAX_PARTITIONS;
use esker::{Keyspace, View};
use std::ops::{Range, RangeInclusive};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use xxhash_rust::xxh3::xxh3_64;

/// The number of leaves. A leaf is never larger than a partition, so a replica stores either all of it or nothing.
pub const LEAVES: u32 = 1 << 16;
const _: () = assert!(LEAVES >= MAX_PARTITIONS);

/// The binary logarithm of [`FANOUT`].
const FANOUT_BITS: u32 = 4;
/// The number of ranges into which a range is divided.
pub const FANOUT: usize = 1 << FANOUT_BITS;

/// The depth of the ranges that consist of [`FANOUT`] leaves.
pub const LAST_DEPTH: u8 = 3;

/// The number of leaves whose digests are allocated together.
const CHUNK: usize = 256;

/// A range of leaves: an inner node of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DigestRange {
    /// The depth of the range in the tree: 0 for the root, which has all leaves, and [`LAST_DEPTH`] for the smallest ranges.
    pub depth: u8,
    /// The position of the range among those of its depth.
    pub index: u16,
}

impl DigestRange {
    /// All leaves.
    pub const ALL: DigestRange = DigestRange { depth: 0, index: 0 };

    /// Returns child number `at` of this range. The children of a range at [`LAST_DEPTH`] are single leaves.
    pub fn part(self, at: usize) -> DigestRange {
        DigestRange { depth: self.depth + 1, index: self.index << FANOUT_BITS | at as u16 }
    }

    /// Returns whether `depth` and `index` are within the bounds of the tree.
    pub fn is_valid(self) -> bool {
        self.depth <= LAST_DEPTH && u32::from(self.index) < 1 << (u32::from(self.depth) * FANOUT_BITS)
    }

    fn leaves(self) -> Range<u32> {
        let len = LEAVES >> (u32::from(self.depth) * FANOUT_BITS);
        let start = u32::from(self.index) * len;
        start..start + len
    }
}

/// The digests of the 16 equal parts of a range.
pub type Parts = [u64; FANOUT];

/// The leaf of a storage key.
pub(super) fn leaf_of(storage_key: &[u8]) -> u16 {
    match storage_key {
        [first, second, ..] => u16::from_be_bytes([*first, *second]),
        _ => 0,
    }
}

/// Returns the amount that `dot` adds to a digest. The hash does not include the key, because a dot belongs to only one key.
fn hash_of(dot: Dot) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&dot.actor.0.to_le_bytes());
    bytes[8..].copy_from_slice(&dot.counter.to_le_bytes());
    xxh3_64(&bytes)
}

/// Returns which sum `dot` belongs to, and the amount to add to that sum. The sum is identified by the first period after the
/// sibling's delete or expiry, or by `None` for a value that never expires. The amount is negated for a replaced dot.
fn share_of(dot: RecordDot, periods: Periods) -> (Option<Period>, u64) {
    let (replaced, is_held) = match dot {
        RecordDot::Held(held) => (held, true),
        RecordDot::Replaced(replaced) => (replaced, false),
    };
    let hash = hash_of(replaced.dot);
    (replaced.end(periods), if is_held { hash } else { hash.wrapping_neg() })
}

/// The amounts by which writing one record changes the digest sums of its leaf.
#[derive(Clone, Debug, Default)]
pub(super) struct DigestChange {
    leaf: u16,
    /// The change of the sum over values that never expire.
    lasting: u64,
    /// The changes of the sums over tombstones and expiring values, by period.
    ending: Vec<(Period, u64)>,
}

impl DigestChange {
    /// Computes the change for replacing a record that has the dots `before` with a record that has the siblings of `after`.
    pub(super) fn new(
        storage_key: &[u8],
        before: &[ReplacedDot],
        after: &SiblingSet,
        periods: Periods,
    ) -> DigestChange {
        let mut change = DigestChange { leaf: leaf_of(storage_key), ..DigestChange::default() };
        after.siblings().iter().for_each(|held| change.add(RecordDot::Held(held.into()), periods));
        before.iter().for_each(|replaced| change.add(RecordDot::Replaced(*replaced), periods));
        change
    }

    fn add(&mut self, dot: RecordDot, periods: Periods) {
        match share_of(dot, periods) {
            (None, by) => self.lasting = self.lasting.wrapping_add(by),
            (Some(end), by) => self.ending.push((end, by)),
        }
    }
}

/// The digests of a replicated keyspace.
#[derive(Debug, Default)]
pub(super) struct RangeDigests {
    sums: Sums,
    /// The chunks of leaves whose digests must be recomputed. Lock this last, because a thread that holds a stripe may lock it.
    uncounted: Mutex<Uncounted>,
    /// The recount in progress, if any. Lock this before the stripes.
    count: Mutex<Option<ChunkCount>>,
    /// True while the store recomputes all digests to check the digests in the tables, and has found no mismatch so far.
    files_agree: AtomicBool,
}

impl RangeDigests {
    /// Builds the digests of `heads` by adding up the sums of its tables and of its unflushed entries. Leaves out tombstones and
    /// expired values from before the last settled period. If some sums are missing, marks all digests to be recomputed from the
    /// records. Tables of 0.1.0 have no sums, and neither do engine deletes.
    ///
    /// `doubtful` also marks all digests. It means that records were removed instead of overwritten. The sums in tables may then
    /// be wrong: compaction may have merged an engine delete into a newer record, while older records of the key remain.
    pub(super) fn of(
        heads: &Keyspace,
        doubtful: bool,
        settlement: Settlement,
        periods: Periods,
    ) -> RangeDigests {
        let digests = RangeDigests::default();
        digests.sums.settle(settlement.settled);
        digests.sums.merge_old(settlement.promised);
        if !heads.view().is_ok_and(|view| digests.add_view(&view, periods)) || doubtful {
            digests.count_all_again();
        }
        digests.files_agree.store(doubtful, Ordering::Relaxed);
        digests
    }

    /// Adds the digests of all entries. Returns `false` if some are unknown.
    fn add_view(&self, view: &View, periods: Periods) -> bool {
        let mut complete = true;
        for table in view.tables() {
            let add = |leaf, end, by| self.sums.add(leaf, end, by);
            let collected = table.collected.as_deref();
            complete &= collected.is_some_and(|bytes| collector::each_sum(bytes, periods, add));
        }
        for entry in view.unflushed() {
            let leaf = leaf_of(&entry.key);
            let add = |dot| {
                let (end, by) = share_of(dot, periods);
                self.sums.add(leaf, end, by);
            };
            complete &= entry.value.is_some_and(|head| newest::each_dot(&head, add).is_ok());
        }
        complete
    }

    /// Returns whether all digests are correct, that is, no recount is pending or running.
    pub(super) fn are_complete(&self) -> bool {
        let uncounted = locked(&self.uncounted);
        uncounted.chunks.is_empty() && !uncounted.counting
    }

    /// Notes that the digest of a leaf may be wrong. [`StoreOperation::Recount`](super::StoreOperation::Recount) corrects
    /// it.
    pub(super) fn count_again(&self, leaf: u16) {
        locked(&self.uncounted).chunks.insert((usize::from(leaf) / CHUNK) as u8);
    }

    /// Like [`count_again`](Self::count_again), for several leaves.
    pub(super) fn count_range_again(&self, leaves: &RangeInclusive<u16>) {
        let chunk = |leaf: u16| (usize::from(leaf) / CHUNK) as u8;
        locked(&self.uncounted).chunks.extend(chunk(*leaves.start())..=chunk(*leaves.end()));
    }

    fn count_all_again(&self) {
        locked(&self.uncounted).chunks.extend(0..=u8::MAX);
    }

    /// Notes that the digests in the tables may be wrong.
    pub(super) fn doubt_files(&self) {
        self.files_agree.store(false, Ordering::Relaxed);
    }

    /// Returns whether the recount confirmed the digests in the tables, and resets the flag. Call this after all digests were
    /// recomputed.
    pub(super) fn take_agreement(&self) -> bool {
        self.files_agree.swap(false, Ordering::Relaxed)
    }

    /// Releases the snapshot from which digests are being recomputed, which would keep the engine open.
    pub(super) fn stop_counting(&self) {
        *locked(&self.count) = None;
    }

    /// Removes the tombstones and expired values from before the period `settled` from the digests. `present` is the current
    /// period.
    pub(super) fn settle(&self, settled: Period, present: Period) {
        if !self.sums.settle(settled) {
            self.count_all_again();
        }
        self.sums.merge_old(present);
    }

    /// Returns the last settled period. The digests leave out tombstones and expired values from before it.
    pub(super) fn settled(&self) -> Period {
        self.sums.settled()
    }

    /// Returns the earliest period for which the digests still count a tombstone or an expiring value.
    pub(super) fn oldest_end(&self) -> Option<Period> {
        self.sums.oldest_end()
    }

    /// Adds a change. A writer does this after its write is visible and before it releases the stripe of the key. So a
    /// recount, which locks all stripes, sees both the write and the change, or neither.
    pub(super) fn add(&self, change: &DigestChange) {
        self.sums.add(change.leaf, None, change.lasting);
        for (end, by) in &change.ending {
            self.sums.add(change.leaf, Some(*end), *by);
        }
    }

    /// Returns the digests of the 16 parts of `range`. Counts only the leaves in `shared`, which must be in ascending order.
    pub(super) fn parts(&self, range: DigestRange, shared: &[Range<u32>]) -> Parts {
        let leaves = range.leaves();
        let part_len = (leaves.end - leaves.start) / FANOUT as u32;
        let mut parts = Parts::default();
        for span in shared.iter().filter(|span| span.start < leaves.end && leaves.start < span.end) {
            self.sums.each(span.start.max(leaves.start)..span.end.min(leaves.end), |leaf, sum| {
                let part = &mut parts[((leaf - leaves.start) / part_len) as usize];
                *part = part.wrapping_add(sum);
            });
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_divide_all_leaves() {
        let mut range = DigestRange::ALL;
        assert_eq!(range.leaves(), 0..LEAVES);
        for at in [3, 15, 0] {
            let (outer, part) = (range.leaves(), range.part(at));
            let len = (outer.end - outer.start) / FANOUT as u32;
            assert_eq!(part.leaves(), outer.start + at as u32 * len..outer.start + (at as u32 + 1) * len);
            assert!(part.is_valid());
            range = part;
        }
        assert_eq!((range.depth, range.part(7).index), (LAST_DEPTH, 0x3f07));
        assert!(!range.part(7).is_valid() && !DigestRange { depth: 1, index: 16 }.is_valid());
    }

    #[test]
    fn parts_count_only_shared_leaves() {
        let among =
            |digests: &RangeDigests, range, leaves| digests.parts(range, std::slice::from_ref(&leaves));
        let digests = RangeDigests::default();
        for (leaf, lasting) in [(0, 1), (9, 10), (4095, 100), (4096, 1000), (65_535, 10_000)] {
            digests.add(&DigestChange { leaf, lasting, ending: Vec::new() });
        }
        let all = among(&digests, DigestRange::ALL, 0..LEAVES);
        assert_eq!((all[0], all[1], all[2], all[15]), (111, 1000, 0, 10_000));
        let some = digests.parts(DigestRange::ALL, &[0..9, 4095..4097, 65_535..65_536]);
        assert_eq!((some[0], some[1], some[15]), (101, 1000, 10_000));
        let first = among(&digests, DigestRange { depth: LAST_DEPTH, index: 0 }, 5..100);
        assert_eq!((first[0], first[9]), (0, 10));
    }
}
