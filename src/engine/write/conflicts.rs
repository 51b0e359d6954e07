//! [`ReadSet`]: what a transaction has read, and the check that no other write has changed it.
//!
//! A transaction commits only if its reads are unchanged up to the last assigned sequence number. The check and the append happen
//! under one hold of the commit lock. So the whole transaction takes effect at that point, and transactions are serializable in
//! the order of their sequence numbers. Plain writes count like those of transactions.
//!
//! | writes since the reads | how they are checked |
//! |---|---|
//! | none | not at all |
//! | few | against [`RecentWrites`], under the commit lock |
//! | many | in the memtables and tables, without the lock. Then the writes that came meanwhile are checked. |
//!
//! If many writes come during each of [`FREE_ROUNDS`] such rounds, the next one keeps the lock. So every check ends.

use super::batch::Op;
use super::committer::{CommitState, Committer};
use super::keyspace_state::KeyspaceState;
use super::recent::RecentWrites;
use crate::error::{Error, Result};
use crate::read::Bounds;
use crate::sync::{MutexGuard, lock};
use esker_table::{Kind, SeqNo, Slice};
use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;

const FREE_ROUNDS: u32 = 3;

/// The most pairs of a write and a read range that are compared under the commit lock.
const MOST_COMPARISONS: u64 = 1 << 16;

/// The keys and ranges that a transaction has read. The transaction must hold a snapshot at or below `since`.
#[derive(Debug, Default)]
pub(crate) struct ReadSet {
    /// Everything that was read is known to be unchanged up to this sequence number.
    pub(crate) since: SeqNo,
    keyspaces: Vec<KeyspaceReads>,
    /// How often the current check has searched the memtables and tables.
    rounds: u32,
}

#[derive(Debug)]
struct KeyspaceReads {
    keyspace: Arc<KeyspaceState>,
    keys: BTreeSet<Box<[u8]>>,
    ranges: Vec<ReadRange>,
}

/// A range of keys. Unlike [`Bounds`], it can end at any key without a copy of that key.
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
        if op.kind != Kind::RangeDelete {
            return self.keys.contains(op.key) || self.ranges.iter().any(|range| range.contains(op.key));
        }
        let first = self.keys.range::<[u8], _>((Included(op.key), Unbounded)).next();
        first.is_some_and(|key| **key < *op.value)
            || self.ranges.iter().any(|range| range.bounds().meets(op.key, op.value))
    }

    /// Searches the memtables and tables for a change after `since`.
    fn check_stored(&self, since: SeqNo) -> Result<()> {
        let state = self.keyspace.read_state();
        if self.keyspace.is_dropped() {
            return Err(Error::NoSuchKeyspace { name: self.keyspace.name().to_owned() });
        }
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
                });
                self.keyspaces.len() - 1
            });
        &mut self.keyspaces[at]
    }

    pub(crate) fn add_key(&mut self, keyspace: &Arc<KeyspaceState>, key: &[u8]) {
        self.reads_in(keyspace).keys.insert(key.into());
    }

    /// Adds a range, or replaces the one that an earlier call with the same `index` has added.
    pub(crate) fn set_range(
        &mut self,
        keyspace: &Arc<KeyspaceState>,
        index: &mut Option<usize>,
        range: ReadRange,
    ) {
        let ranges = &mut self.reads_in(keyspace).ranges;
        match *index {
            Some(index) => ranges[index] = range,
            None => {
                *index = Some(ranges.len());
                ranges.push(range);
            }
        }
    }

    /// Checks the reads against the recent writes up to `last`. `None` if these are not all known, or too many.
    fn check_recent(&self, recent: &mut RecentWrites, last: SeqNo) -> Option<Result<()>> {
        let mut ops = recent.since(self.since)?;
        let ranges: usize = self.keyspaces.iter().map(|reads| reads.ranges.len()).sum();
        if self.rounds == 0 && (last - self.since).saturating_mul(ranges as u64) > MOST_COMPARISONS {
            return None;
        }
        Some(ops.try_for_each(
            |op| match self.keyspaces.iter().find(|reads| reads.keyspace.id == op.keyspace) {
                Some(reads) if reads.is_changed_by(&op) => Err(reads.conflict(op.key)),
                _ => Ok(()),
            },
        ))
    }
}

impl Committer {
    /// Checks the reads up to the last assigned sequence number. May release the lock in between, so that there are newer writes
    /// when this returns. Writers must not be paused.
    ///
    /// # Errors
    /// `Conflict`, once the conflicting write is visible: a new transaction then reads it. Errors of reading tables.
    #[cold]
    pub(super) fn check_reads<'a>(
        &'a self,
        mut state: MutexGuard<'a, CommitState>,
        reads: &mut ReadSet,
    ) -> Result<MutexGuard<'a, CommitState>> {
        let last = state.next_seqno - 1;
        let recent = state.recent.get_or_insert_with(|| Box::new(RecentWrites::new(last)));
        match reads.check_recent(recent, last) {
            Some(Ok(())) => reads.rounds = 0,
            Some(Err(conflict)) => {
                drop(state);
                self.wait_visible(last);
                return Err(conflict);
            }
            None => {
                reads.rounds += 1;
                // Writers insert and publish without the commit lock, so they can finish even if it is kept.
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

    /// Checks that the reads are unchanged up to `seqno`, which is visible, and lets them count as read at that number.
    ///
    /// # Errors
    /// Those of [`check_reads`](Committer::check_reads).
    pub(crate) fn advance_reads(&self, reads: &mut ReadSet, seqno: SeqNo) -> Result<()> {
        if reads.since < seqno && !reads.is_empty() {
            let state = self.wait_unpaused(lock(&self.state), false)?;
            drop(self.check_reads(state, reads)?);
        }
        (reads.since, reads.rounds) = (seqno, 0);
        Ok(())
    }
}
