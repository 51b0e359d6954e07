//! [`ReadSet`]: what a transaction has read, and the check that no other write has changed it.
//!
//! A transaction commits only if its reads are unchanged up to the last assigned sequence number. The commit lock is held from
//! the end of the check through the append to the log. So the whole transaction takes effect at that point, and transactions are
//! serializable in the order of their sequence numbers. Writes outside of transactions cause conflicts too.
//!
//! | writes since the reads | how they are checked |
//! |---|---|
//! | none | not at all |
//! | few | against [`RecentWrites`], under the commit lock |
//! | many | in the memtables and tables, without the lock. Then the writes that came meanwhile are checked. |
//!
//! A value that expires before the commit counts as changed, because later transactions no longer see it.
//!
//! Many new writes may arrive during a search of the memtables and tables, and they may require another search. After
//! [`FREE_ROUNDS`] searches without the commit lock, the next search holds the lock. This guarantees that the check terminates.

use super::batch::Op;
use super::committer::{CommitState, Committer};
use super::keyspace_state::KeyspaceState;
use super::recent::RecentWrites;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::read::{Bounds, Value};
use crate::sync::{MutexGuard, lock};
use esker_table::{Kind, SeqNo, Slice};
use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;

const FREE_ROUNDS: u32 = 3;

/// Limits the work under the commit lock. If the number of writes times the number of unsorted read ranges exceeds this,
/// the check first releases the lock and sorts the ranges.
const MOST_COMPARISONS: u64 = 1 << 12;

/// The keys and ranges that a transaction has read. The transaction must hold a snapshot at or below `since`.
#[derive(Debug, Default)]
pub(crate) struct ReadSet {
    /// Everything that was read is known to be unchanged up to this sequence number.
    pub(crate) since: SeqNo,
    keyspaces: Vec<KeyspaceReads>,
    /// How many times the current check has searched the memtables and tables.
    rounds: u32,
    /// The earliest expiry time among the values read, and the conflict to report once that time has come.
    first_expiry: Option<(u64, Error)>,
}

#[derive(Debug)]
struct KeyspaceReads {
    keyspace: Arc<KeyspaceState>,
    keys: BTreeSet<Box<[u8]>>,
    ranges: Vec<ReadRange>,
    /// A copy of `ranges`, sorted and merged so that no two overlap. Empty until a check needs them.
    sorted: Vec<Bounds>,
}

/// A range of keys. Unlike [`Bounds`], each end can be inclusive or exclusive, so a key can serve as a bound without being
/// copied.
#[derive(Clone, Debug)]
pub(crate) struct ReadRange {
    pub(crate) lower: Bound<Slice>,
    pub(crate) upper: Bound<Slice>,
}

impl ReadRange {
    pub(crate) fn of(bounds: Bounds) -> ReadRange {
        ReadRange {
            lower: bounds.lower.map_or(Unbounded, Included),
            upper: bounds.upper.map_or(Unbounded, Excluded),
        }
    }

    pub(crate) fn as_bytes(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (self.lower.as_ref().map(Slice::as_bytes), self.upper.as_ref().map(Slice::as_bytes))
    }

    pub(crate) fn bounds(&self) -> Bounds {
        let (lower, upper) = self.as_bytes();
        Bounds::new(lower, upper)
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        RangeBounds::<[u8]>::contains(&self.as_bytes(), key)
    }
}

impl KeyspaceReads {
    /// Whether the operation changes something that was read.
    fn is_changed_by(&self, op: &Op<'_>) -> bool {
        let next = self.sorted.get(self.sorted.partition_point(|bounds| bounds.is_above(op.key)));
        if op.kind != Kind::RangeDelete {
            return self.keys.contains(op.key)
                || next.is_some_and(|bounds| !bounds.is_below(op.key))
                || self.unsorted().iter().any(|range| range.contains(op.key));
        }
        let first = self.keys.range::<[u8], _>((Included(op.key), Unbounded)).next();
        first.is_some_and(|key| **key < *op.value)
            || next.is_some_and(|bounds| bounds.meets(op.key, op.value))
            || self.unsorted().iter().any(|range| range.bounds().meets(op.key, op.value))
    }

    fn unsorted(&self) -> &[ReadRange] {
        if self.sorted.is_empty() { &self.ranges } else { &[] }
    }

    fn sort(&mut self) {
        self.sorted = self.ranges.iter().map(ReadRange::bounds).collect();
        self.sorted.sort_unstable_by(|a, b| a.lower.cmp(&b.lower));
        self.sorted.dedup_by(|next, joined| {
            let overlaps = !joined.is_above(next.lower().unwrap_or_default());
            if overlaps {
                joined.upper = joined.upper.take().zip(next.upper.take()).map(|(a, b)| a.max(b));
            }
            overlaps
        });
    }

    /// Searches the memtables and tables for a change after `since`.
    fn check_stored(&self, since: SeqNo) -> Result<()> {
        let state = self.keyspace.read_state();
        for key in &self.keys {
            if state.is_changed(key, since)? {
                return Err(self.conflict(key));
            }
        }
        for range in &self.ranges {
            if let Some(key) = state.changed_within(&range.bounds(), since)? {
                return Err(self.conflict(&key));
            }
        }
        Ok(())
    }

    fn conflict(&self, key: &[u8]) -> Error {
        Error::Conflict { keyspace: self.keyspace.name().to_owned(), key: key.to_vec() }
    }
}

impl ReadSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.keyspaces.is_empty()
    }

    fn reads_in(&mut self, keyspace: &Arc<KeyspaceState>) -> &mut KeyspaceReads {
        let at =
            self.keyspaces.iter().position(|reads| reads.keyspace.id == keyspace.id).unwrap_or_else(|| {
                self.keyspaces.push(KeyspaceReads {
                    keyspace: keyspace.clone(),
                    keys: BTreeSet::new(),
                    ranges: Vec::new(),
                    sorted: Vec::new(),
                });
                self.keyspaces.len() - 1
            });
        &mut self.keyspaces[at]
    }

    pub(crate) fn add_key(&mut self, keyspace: &Arc<KeyspaceState>, key: &[u8]) {
        self.reads_in(keyspace).keys.insert(key.into());
    }

    /// Notes the expiry of a value that was read, if it has one.
    pub(crate) fn note_expiry(&mut self, keyspace: &Arc<KeyspaceState>, key: &[u8], value: &Value) {
        if let Some(millis) = value.expires_at
            && self.first_expiry.as_ref().is_none_or(|(first, _)| millis < *first)
        {
            self.first_expiry = Some((millis, self.reads_in(keyspace).conflict(key)));
        }
    }

    /// Checks for the changes that happen without a write: a value that was read has expired, or a keyspace was dropped.
    ///
    /// # Errors
    /// `Conflict`, `NoSuchKeyspace`.
    pub(super) fn check_alive(&self, env: &dyn Env) -> Result<()> {
        if let Some(reads) = self.keyspaces.iter().find(|reads| reads.keyspace.is_dropped()) {
            return Err(Error::NoSuchKeyspace { name: reads.keyspace.name().to_owned() });
        }
        match &self.first_expiry {
            Some((millis, conflict)) if *millis <= env.now_millis() => Err(conflict.clone()),
            _ => Ok(()),
        }
    }

    /// Records a range that was read. If `index` is `None`, adds the range and stores its position in `index`. Otherwise
    /// replaces the range at that position.
    pub(crate) fn set_range(
        &mut self,
        keyspace: &Arc<KeyspaceState>,
        index: &mut Option<usize>,
        range: ReadRange,
    ) {
        let KeyspaceReads { ranges, sorted, .. } = self.reads_in(keyspace);
        sorted.clear();
        match *index {
            Some(index) => ranges[index] = range,
            None => {
                *index = Some(ranges.len());
                ranges.push(range);
            }
        }
    }

    /// Checks the reads against the recent writes. Returns `None` if `recent` does not reach back to `since`.
    fn check_recent(&self, recent: &mut RecentWrites) -> Option<Result<()>> {
        let mut ops = recent.since(self.since)?;
        Some(ops.try_for_each(
            |op| match self.keyspaces.iter().find(|reads| reads.keyspace.id == op.keyspace) {
                Some(reads) if reads.is_changed_by(&op) => Err(reads.conflict(op.key)),
                _ => Ok(()),
            },
        ))
    }
}

impl Committer {
    /// Checks the reads up to the last assigned sequence number. May release the lock temporarily, so newer, unchecked writes may
    /// exist when this returns. Writers must not be paused.
    ///
    /// # Errors
    /// `Conflict`. It is returned only after the conflicting write is visible, so that a retry reads that write. `Busy` if
    /// `no_stall` is set and writers were paused meanwhile. Errors of reading tables.
    #[cold]
    pub(super) fn check_reads<'a>(
        &'a self,
        mut state: MutexGuard<'a, CommitState>,
        reads: &mut ReadSet,
        no_stall: bool,
    ) -> Result<MutexGuard<'a, CommitState>> {
        let unsorted: usize = reads.keyspaces.iter().map(|reads| reads.unsorted().len()).sum();
        if (state.next_seqno - reads.since).saturating_mul(unsorted as u64) > MOST_COMPARISONS {
            drop(state);
            reads.keyspaces.iter_mut().for_each(KeyspaceReads::sort);
            state = self.wait_unpaused(lock(&self.state), no_stall)?;
        }
        let last = state.next_seqno - 1;
        let recent = state.recent.get_or_insert_with(|| Box::new(RecentWrites::new(last)));
        match reads.check_recent(recent) {
            Some(Ok(())) => reads.rounds = 0,
            Some(Err(conflict)) => {
                drop(state);
                self.wait_visible(last);
                return Err(conflict);
            }
            None => {
                reads.rounds += 1;
                // Writers insert and publish without the commit lock, so they can finish even while this thread holds the lock.
                let kept = if reads.rounds > FREE_ROUNDS {
                    Some(state)
                } else {
                    drop(state);
                    None
                };
                self.wait_visible(last);
                reads.keyspaces.iter().try_for_each(|keyspace| keyspace.check_stored(reads.since))?;
                state = kept.unwrap_or_else(|| lock(&self.state));
            }
        }
        reads.since = last;
        Ok(state)
    }

    /// Checks that the reads are unchanged up to `seqno`, and from then on treats them as made at `seqno`. `seqno` must be
    /// visible.
    ///
    /// # Errors
    /// Those of [`check_reads`](Committer::check_reads).
    pub(crate) fn advance_reads(&self, reads: &mut ReadSet, seqno: SeqNo) -> Result<()> {
        if reads.since < seqno && !reads.is_empty() {
            let state = self.wait_unpaused(lock(&self.state), false)?;
            drop(self.check_reads(state, reads, false)?);
        }
        (reads.since, reads.rounds) = (seqno, 0);
        Ok(())
    }
}
