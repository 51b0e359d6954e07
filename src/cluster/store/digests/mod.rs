//! [`RangeDigests`]: digests of ranges of keys. Two replicas compare them to find the keys in which they differ.
//!
//! The first two bytes of a storage key are its *leaf*. The digest of a leaf is the sum, modulo 2^64, of a hash of each dot
//! that its records hold. Two leaves with equal digests hold the same writes. The digest of a larger range is the sum
//! of its leaves. So the ranges are compared like the nodes of a Merkle tree, but only the leaves need storage.
//!
//! Each replica removes tombstones and expired values at its own time. So the digests stop counting them once the delete or the
//! expiry lies before a settled period; see [`Settlement`](super::Settlement). Until then there are separate sums for each
//! period.
//!
//! A write adds the dots that its record holds, and subtracts those of the record that it replaces. Records name both (see
//! `RECORD.md`), so each table carries the same sums for its own entries; see `collector`. All tables and memtables together give
//! the digests of the store, whatever was compacted. A store adds up these sums when it opens. It reads the records of a table
//! only if the table's sums are missing or may be wrong.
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
    /// How often all leaves were divided to get this range: 0 for all leaves, [`LAST_DEPTH`] for the smallest range.
    pub depth: u8,
    /// The position of the range among those of its depth.
    pub index: u16,
}

impl DigestRange {
    /// All leaves.
    pub const ALL: DigestRange = DigestRange { depth: 0, index: 0 };

    /// One of the ranges into which this one is divided. The parts of a range of [`LAST_DEPTH`] are leaves.
    pub fn part(self, at: usize) -> DigestRange {
        DigestRange { depth: self.depth + 1, index: self.index << FANOUT_BITS | at as u16 }
    }

    /// Whether the depth and the index are those of a range.
    pub fn is_valid(self) -> bool {
        self.depth <= LAST_DEPTH && u32::from(self.index) < 1 << (u32::from(self.depth) * FANOUT_BITS)
    }

    fn leaves(self) -> Range<u32> {
        let len = LEAVES >> (u32::from(self.depth) * FANOUT_BITS);
        let start = u32::from(self.index) * len;
        start..start + len
    }
}

/// The digests of the parts of a range.
pub type Parts = [u64; FANOUT];

/// The leaf of a storage key.
pub(super) fn leaf_of(storage_key: &[u8]) -> u16 {
    match storage_key {
        [first, second, ..] => u16::from_be_bytes([*first, *second]),
        _ => 0,
    }
}

/// The part of a digest that one dot contributes. It does not include the key, because a dot belongs to one key only.
fn hash_of(dot: Dot) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&dot.actor.0.to_le_bytes());
    bytes[8..].copy_from_slice(&dot.counter.to_le_bytes());
    xxh3_64(&bytes)
}

/// The sum to which a dot in a record belongs, and what it adds there. The sum is that of a period; `None` is for what does not
/// end.
fn share_of(dot: RecordDot, periods: Periods) -> (Option<Period>, u64) {
    let (replaced, is_held) = match dot {
        RecordDot::Held(held) => (held, true),
        RecordDot::Replaced(replaced) => (replaced, false),
    };
    let hash = hash_of(replaced.dot);
    (replaced.end(periods), if is_held { hash } else { hash.wrapping_neg() })
}

/// A change of a record, as a change of the sums of its leaf.
#[derive(Clone, Debug, Default)]
pub(super) struct DigestChange {
    leaf: u16,
    /// The change of the sum for values that do not end.
    lasting: u64,
    /// The changes of the sums for what ends, by period.
    ending: Vec<(Period, u64)>,
}

impl DigestChange {
    /// The change if a record with the dots `before` is replaced by one with the siblings of `after`.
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
    /// Locked last, because a thread that holds a stripe may lock it.
    uncounted: Mutex<Uncounted>,
    /// Locked before the stripes.
    count: Mutex<Option<ChunkCount>>,
    /// Whether the store recomputes all digests to check those in the files, and has found none wrong so far.
    files_agree: AtomicBool,
}

impl RangeDigests {
    /// Adds up the digests of the tables and of the entries that are in no table yet, without what ended before the last settled
    /// period. If that fails, all digests must be recomputed from the records.
    ///
    /// Tables of the first release have no digests, and neither have deletes of the engine. `doubtful` says that records were
    /// removed without a newer one in their place. Digests in tables may then be wrong: compaction may have merged a delete of
    /// the engine into a newer record, while older records of the key remain.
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

    /// Whether the digests are right.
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

    /// Notes that the digests in the files may be wrong.
    pub(super) fn doubt_files(&self) {
        self.files_agree.store(false, Ordering::Relaxed);
    }

    /// Whether the digests in the files were right. Called after all digests were recomputed. Returns `true` only once.
    pub(super) fn take_agreement(&self) -> bool {
        self.files_agree.swap(false, Ordering::Relaxed)
    }

    /// Releases the snapshot from which digests are being recomputed, which would keep the engine open.
    pub(super) fn stop_counting(&self) {
        *locked(&self.count) = None;
    }

    /// Removes from the digests what ended before the period `settled`. `present` is the current period.
    pub(super) fn settle(&self, settled: Period, present: Period) {
        if !self.sums.settle(settled) {
            self.count_all_again();
        }
        self.sums.merge_old(present);
    }

    /// What ended before this period is not counted.
    pub(super) fn settled(&self) -> Period {
        self.sums.settled()
    }

    /// The first period in which something ends that still counts.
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

    /// The digests of the parts of a range. Only leaves in `shared` count, which must be ascending.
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
