//! [`RangeDigests`]: digests of ranges of keys. Two replicas compare them to find the keys in which they
//! differ.
//!
//! The first two bytes of a storage key are its *leaf*. The digest of a leaf is the sum, modulo 2^64, of a
//! hash of each dot that its records hold. Two leaves with equal digests hold the same writes. The digest of
//! a larger range is the sum of its leaves. So the ranges are compared like the nodes of a Merkle tree, but
//! only the leaves need storage.
//!
//! Replicas remove tombstones and expired values at different times, which must not make their digests
//! differ. So the digests stop counting a delete or an expired value once it is older than a settled period;
//! see [`Settlement`]. To make that possible, the store keeps separate sums for each period until the period
//! is settled.
//!
//! A write adds the dots of its new record to the digest, and subtracts the dots of the record that it
//! replaces. Each record lists both sets of dots (see `RECORD.md`), so each table can store these sums for
//! its own entries; see `collector`. The sums of all tables and memtables add up to the store's digests,
//! however the tables were compacted. The store adds them up when it opens. It reads a table's records only
//! if the table's sums are missing or may be wrong.
//!
//! | file | holds |
//! |---|---|
//! | `mod` | the digests of an open keyspace |
//! | `tree` | the ranges, and the hashes of dots |
//! | `sums` | the sums, by leaf and by period |
//! | `collector` | the digests in a table |
//! | `recount` | recomputes digests from the records |
//! | `key_list` | lists the keys of leaves |

mod collector;
mod key_list;
mod recount;
mod sums;
mod tree;

pub use collector::DIGEST_COLLECTOR_NAME;
pub(crate) use collector::{TableDigests, leaves_with_sums};
pub use key_list::{KeyDigest, KeyList, LISTED_KEYS};
pub(crate) use tree::{DigestChange, hash_of};
pub use tree::{DigestRange, FANOUT, LAST_DEPTH, Parts};

use crate::causality::{Ends, Period};
use crate::store::engine::{Engine, uncached};
use crate::store::failure::Result;
use crate::store::layout::{keys_of, leaf_of, leaves_of};
use crate::store::lock::locked;
use crate::store::record::newest;
use crate::store::watermark::{Settlement, Watermark};
use esker::layers::View;
use esker::{Keyspace, Readable};
use recount::{ChunkCount, Uncounted};
use std::ops::{Range, RangeInclusive};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use sums::Sums;
use tree::{CHUNK, share_of};

/// The digests of a replicated keyspace.
#[derive(Debug, Default)]
pub(crate) struct RangeDigests {
    sums: Sums,
    /// The chunks of leaves whose digests must be recomputed. Lock this last, because a thread that holds a
    /// stripe may lock it.
    uncounted: Mutex<Uncounted>,
    /// The recount in progress, if any. Lock this before the stripes.
    count: Mutex<Option<ChunkCount>>,
    /// True while the store recomputes all digests to check the digests in the tables, and has found no
    /// mismatch so far.
    files_agree: AtomicBool,
    /// Whether a recount has left out unreadable records since the store was opened.
    has_omitted: AtomicBool,
}

impl RangeDigests {
    /// Builds the digests of `heads` by adding up the sums of its tables and of its unflushed entries. Leaves
    /// out tombstones and expired values from before the last settled period. If some sums are missing, marks
    /// all digests to be recomputed from the records. Tables of 0.1.0 have no sums, and neither do engine
    /// deletes.
    ///
    /// `doubtful` also marks all digests. It means that records were removed instead of overwritten. The sums
    /// in tables may then be wrong: compaction may have folded an engine delete into a newer record, while
    /// older records of the key remain.
    pub(crate) fn of(heads: &Keyspace, doubtful: bool, settlement: Settlement, ends: &Ends) -> RangeDigests {
        let digests = RangeDigests::default();
        digests.sums.settle(settlement.settled);
        digests.sums.merge_old(settlement.promised);
        let add = |view| digests.add_view(&view, ends) && digests.void_removed(heads, &view).is_ok();
        if !heads.view().is_ok_and(add) || doubtful {
            digests.count_all_again();
        }
        digests.files_agree.store(doubtful, Ordering::Relaxed);
        digests
    }

    /// Adds the digests of all entries. Returns `false` if some are unknown.
    fn add_view(&self, view: &View, ends: &Ends) -> bool {
        let mut complete = true;
        for table in view.tables() {
            let add = |leaf, end, by| self.sums.add(leaf, end, by);
            let collected = table.collected.as_deref();
            complete &= collected.is_some_and(|bytes| collector::each_sum(bytes, ends, add));
        }
        for entry in view.unflushed() {
            let leaf = leaf_of(&entry.key);
            let add = |dot| {
                let (end, by) = share_of(dot, ends);
                self.sums.add(leaf, end, by);
            };
            complete &= entry.value.is_some_and(|head| newest::each_dot(&head, add).is_ok());
        }
        complete
    }

    /// Tables count the records of removed leaves until compactions have dropped them, and then their range
    /// deletes. So the sums of such leaves are void. Only those that have records again need a recount.
    fn void_removed(&self, heads: &Keyspace, view: &View) -> esker::Result<()> {
        for leaves in view.deleted_ranges()?.iter().map(leaves_of).filter(|leaves| !leaves.is_empty()) {
            if heads.with(uncached()).range(keys_of(&leaves)).next().is_none() {
                self.sums.empty(&leaves);
            } else {
                self.count_range_again(&(leaves.start as u16..=(leaves.end - 1) as u16));
            }
        }
        Ok(())
    }

    /// Notes that these leaves have no records any more. The caller must hold all stripes.
    pub(crate) fn empty(&self, leaves: &Range<u32>) {
        let Uncounted { chunks, counting } = &mut *locked(&self.uncounted);
        // That recount still sees the records.
        chunks.extend(*counting);
        self.sums.empty(leaves);
    }

    /// Returns whether all digests are correct, that is, no recount is pending or running.
    pub(crate) fn are_complete(&self) -> bool {
        let uncounted = locked(&self.uncounted);
        uncounted.chunks.is_empty() && uncounted.counting.is_none()
    }

    /// Whether a store with equal digests has all records of this one, also those that cannot be read here.
    pub(crate) fn cover_all_records(&self) -> bool {
        self.are_complete() && !self.has_omitted.load(Ordering::Relaxed)
    }

    /// Notes that the digest of a leaf may be wrong.
    /// [`StoreOperation::Recount`](super::StoreOperation::Recount) corrects it.
    pub(crate) fn count_again(&self, leaf: u16) {
        locked(&self.uncounted).chunks.insert((usize::from(leaf) / CHUNK) as u8);
    }

    /// Like [`count_again`](Self::count_again), for several leaves.
    pub(crate) fn count_range_again(&self, leaves: &RangeInclusive<u16>) {
        let chunk = |leaf: u16| (usize::from(leaf) / CHUNK) as u8;
        locked(&self.uncounted).chunks.extend(chunk(*leaves.start())..=chunk(*leaves.end()));
    }

    pub(crate) fn count_all_again(&self) {
        locked(&self.uncounted).chunks.extend(0..=u8::MAX);
    }

    /// Runs one step of the recount: reads the next records of the marked leaves, and recomputes their
    /// digests. Writes continue during a recount, except while the guard of `stop_writes` lives. If all
    /// digests are correct now, calls `complete` and returns `true`.
    ///
    /// The digest leaves out records that cannot be read. So it differs from that of a replica which can read
    /// them, and the comparison finds the keys.
    pub(crate) fn recount<Guard>(
        &self,
        engine: &Engine,
        heads: &Keyspace,
        watermark: &Watermark,
        stop_writes: impl FnOnce() -> Guard,
        complete: impl FnOnce() -> Result<()>,
    ) -> Result<bool> {
        let mut count = locked(&self.count);
        // `uncounted` must not be locked while this thread locks the stripes.
        let next = if count.is_none() { locked(&self.uncounted).begin() } else { None };
        if let Some(chunk) = next {
            // A write holds its stripe until it is visible and the digests include it.
            let _stripes = stop_writes();
            *count = Some(ChunkCount::begin(chunk, &self.sums, engine.db.snapshot()));
        }
        if let Some(chunk) = &mut *count
            && chunk.step(&self.sums, heads, &watermark.ends(), || {
                self.has_omitted.store(true, Ordering::Relaxed)
            })
        {
            chunk.correct(&self.sums, || self.doubt_files());
            *count = None;
            locked(&self.uncounted).counting = None;
        }
        if self.are_complete() { complete().map(|()| true) } else { Ok(false) }
    }

    /// Notes that the digests in the tables may be wrong.
    pub(crate) fn doubt_files(&self) {
        self.files_agree.store(false, Ordering::Relaxed);
    }

    /// Returns whether the recount confirmed the digests in the tables, and resets the flag. Call this after
    /// all digests were recomputed.
    pub(crate) fn take_agreement(&self) -> bool {
        self.files_agree.swap(false, Ordering::Relaxed)
    }

    /// Releases the snapshot from which digests are being recomputed, which would keep the engine open.
    pub(crate) fn stop_counting(&self) {
        *locked(&self.count) = None;
    }

    /// Removes the tombstones and expired values from before the period `settled` from the digests. `present`
    /// is the current period.
    pub(crate) fn settle(&self, settled: Period, present: Period) {
        let Uncounted { chunks, counting } = &mut *locked(&self.uncounted);
        if settled > self.sums.settled() {
            // That recount may have filed ends that are settled now under a later, merged period.
            chunks.extend(*counting);
        }
        if !self.sums.settle(settled) {
            chunks.extend(0..=u8::MAX);
        }
        self.sums.merge_old(present);
    }

    /// Returns the last settled period. The digests leave out tombstones and expired values from before it.
    pub(crate) fn settled(&self) -> Period {
        self.sums.settled()
    }

    /// Returns the earliest period for which the digests still count a tombstone or an expiring value.
    pub(crate) fn oldest_end(&self) -> Option<Period> {
        self.sums.oldest_end()
    }

    /// Adds a change. A writer does this after its write is visible and before it releases the stripe of the
    /// key. So a recount, which locks all stripes, sees both the write and the change, or neither.
    pub(crate) fn add(&self, change: &DigestChange) {
        self.sums.add(change.leaf, None, change.lasting);
        for (end, by) in &change.ending {
            self.sums.add(change.leaf, Some(*end), *by);
        }
    }

    /// Returns the digests of the 16 parts of `range`. Counts only the leaves in `shared`, which must be in
    /// ascending order.
    pub(crate) fn parts(&self, range: DigestRange, shared: &[Range<u32>]) -> Parts {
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
    use crate::store::LEAVES;

    #[test]
    fn a_recount_that_meets_a_newly_settled_period_is_repeated() {
        let digests = RangeDigests::default();
        digests.count_again(0);
        for next in [Some(0), Some(0), None] {
            assert_eq!(locked(&digests.uncounted).begin(), next);
            digests.settle(Period(1), Period(100));
        }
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
