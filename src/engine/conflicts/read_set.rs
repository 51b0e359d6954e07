//! [`ReadSet`]: what a transaction has read. [`crate::write::validation`] checks that it is unchanged.

use super::digests::Digests;
use super::range_map::RangeMap;
use crate::batch::Op;
use crate::error::{Error, Result};
use crate::keyspaces::{KeyspaceMap, KeyspaceState};
use crate::metrics::step;
use crate::read::{Bounds, Value};
use esker_table::{SeqNo, Slice};
use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;

/// The keys and ranges that a transaction has read. The transaction must hold a snapshot at or below `since`.
#[derive(Debug, Default)]
pub(crate) struct ReadSet {
    /// Everything that was read is known to be unchanged up to this sequence number.
    pub(crate) since: SeqNo,
    /// The instant by which the reads judge expiry, in milliseconds since 1970.
    pub(crate) instant: u64,
    /// No snapshot that could disagree on an expiry has an earlier instant. Set just before the commit.
    pub(crate) earliest_instant: u64,
    /// No value that was read expires before this time. `None` if none expires.
    pub(crate) first_expiry: Option<u64>,
    /// Ascending by keyspace id.
    pub(crate) keyspaces: Vec<KeyspaceReads>,
    /// The ranges that are not in `keyspaces` yet. Each step of a scan replaces its range here, which takes
    /// no search.
    growing: Vec<(Arc<KeyspaceState>, ReadRange)>,
    /// How many ranges have left `growing`.
    settled: usize,
    /// Those of the single keys of all keyspaces.
    digests: Digests,
}

/// What a transaction has read in one keyspace.
#[derive(Clone, Debug)]
pub(crate) struct KeyspaceReads {
    pub(crate) keyspace: Arc<KeyspaceState>,
    /// The keys that had a value.
    found: BTreeSet<Box<[u8]>>,
    /// The keys that had none, or in whose value something under the newest operand may have expired.
    pub(super) missing: BTreeSet<Box<[u8]>>,
    pub(super) ranges: RangeMap<()>,
    pub(super) expiring: Option<ExpiringReads>,
}

/// A summary of the values that were read and have an expiry.
#[derive(Clone, Debug)]
pub(super) struct ExpiringReads {
    /// The earliest expiry of a single entry, and its key. `u64::MAX` if there is only the keyspace's time to
    /// live.
    pub(super) first: (u64, Vec<u8>),
    pub(super) lowest: Vec<u8>,
    pub(super) highest: Vec<u8>,
}

/// A range of keys. Unlike [`Bounds`], each end can be inclusive or exclusive, so a key can serve as a bound
/// without being copied.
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
    /// Whether any key from `start` up to `end` (exclusive) was read.
    pub(super) fn meets(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let has_key = |keys: &BTreeSet<Box<[u8]>>| {
            let first = keys.range::<[u8], _>((Included(start), Unbounded)).next();
            first.is_some_and(|key| end.is_none_or(|end| **key < *end))
        };
        has_key(&self.found) || has_key(&self.missing) || self.ranges.meets(start, end)
    }

    /// Whether the operation changes something that was read.
    pub(super) fn is_changed_by(&self, op: &Op<'_>) -> bool {
        match op.range_end() {
            // Before its commit, a range delete may have no end.
            Some(end) => self.meets(op.key, Some(end).filter(|end| !end.is_empty())),
            None => {
                self.found.contains(op.key)
                    || self.missing.contains(op.key)
                    || self.ranges.get(op.key).is_some()
            }
        }
    }

    /// Fails with `Conflict` if the operation changes something that was read.
    pub(super) fn check_op(&self, op: &Op<'_>) -> Result<()> {
        if self.is_changed_by(op) { Err(self.conflict(op.key)) } else { Ok(()) }
    }

    /// Searches the memtables and tables for a change after `since`.
    pub(crate) fn check_stored(&self, since: SeqNo) -> Result<()> {
        let state = self.keyspace.read_state();
        for key in self.found.iter().chain(&self.missing) {
            step();
            if state.is_changed(key, since)? {
                return Err(self.conflict(key));
            }
        }
        if !self.ranges.is_empty()
            && let Some(start) =
                state.range_deleted(since, |start, end| self.ranges.meets(start, Some(end)))?
        {
            return Err(self.conflict(&start));
        }
        for bounds in self.ranges.ranges() {
            if let Some(key) = state.written_within(bounds, since, |_| Ok(true))? {
                return Err(self.conflict(&key));
            }
        }
        Ok(())
    }

    pub(super) fn conflict(&self, key: &[u8]) -> Error {
        Error::Conflict { keyspace: self.keyspace.name().to_owned(), key: key.to_vec() }
    }
}

impl ReadSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.keyspaces.is_empty() && self.growing.is_empty()
    }

    /// A filter of the operations that may conflict. The ranges must be [settled](ReadSet::settle).
    pub(crate) fn digests(&self) -> Digests {
        if self.keyspaces.iter().all(|reads| reads.ranges.is_empty()) { self.digests } else { Digests::ALL }
    }

    /// Whether it can have found a value expired.
    pub(crate) fn may_have_met_expiry(&self) -> bool {
        let settled = self.keyspaces.iter().map(|reads| &reads.keyspace);
        settled.chain(self.growing.iter().map(|(keyspace, _)| keyspace)).any(|keyspace| keyspace.may_expire())
    }

    fn reads_in(&mut self, keyspace: &Arc<KeyspaceState>) -> &mut KeyspaceReads {
        let found = self.keyspaces.binary_search_by_key(&keyspace.id, |reads| reads.keyspace.id);
        let at = found.unwrap_or_else(|at| {
            let (found, missing, ranges, expiring) = Default::default();
            self.keyspaces
                .insert(at, KeyspaceReads { keyspace: keyspace.clone(), found, missing, ranges, expiring });
            at
        });
        &mut self.keyspaces[at]
    }

    /// Records that a key was looked up.
    pub(crate) fn add_key(&mut self, keyspace: &Arc<KeyspaceState>, key: &[u8], has_value: bool) {
        self.digests.add(key);
        let may_lack_parts = keyspace.may_expire() && keyspace.operator.get().is_some();
        let reads = self.reads_in(keyspace);
        if has_value && !may_lack_parts { &mut reads.found } else { &mut reads.missing }.insert(key.into());
    }

    /// Lets the keys of these operations count as read. The commit itself refuses those of a dropped
    /// keyspace.
    pub(crate) fn add_writes<'a>(&mut self, keyspaces: &KeyspaceMap, ops: impl Iterator<Item = Op<'a>>) {
        for op in ops {
            self.digests.add(op.key);
            let Some(reads) = keyspaces.by_id.get(&op.keyspace).map(|keyspace| self.reads_in(keyspace))
            else {
                continue;
            };
            match op.range_end() {
                Some(_) => drop(reads.ranges.insert(op.bounds(), ())),
                None => drop(reads.found.insert(op.key.into())),
            }
        }
    }

    /// Lists a keyspace, without any of its keys.
    pub(crate) fn name_keyspace(&mut self, keyspace: &Arc<KeyspaceState>) {
        self.reads_in(keyspace);
    }

    /// Notes the expiry of a value that was read, if it has one.
    pub(crate) fn note_expiry(&mut self, keyspace: &Arc<KeyspaceState>, key: &[u8], value: &Value) {
        // A read does not tell when the time to live of the keyspace ends a value.
        let by_ttl = keyspace.ttl_buckets.has_ttl().then(|| self.instant.saturating_add(1));
        let Some(soonest) = by_ttl.or(value.validity.changes_at()) else { return };
        self.first_expiry = Some(self.first_expiry.map_or(soonest, |first| first.min(soonest)));
        let millis = value.validity.changes_at().unwrap_or(u64::MAX);
        let expiring = self.reads_in(keyspace).expiring.get_or_insert_with(|| ExpiringReads {
            first: (millis, key.to_vec()),
            lowest: key.to_vec(),
            highest: key.to_vec(),
        });
        if millis < expiring.first.0 {
            expiring.first.0 = millis;
            key.clone_into(&mut expiring.first.1);
        }
        if *key < *expiring.lowest {
            key.clone_into(&mut expiring.lowest);
        } else if *key > *expiring.highest {
            key.clone_into(&mut expiring.highest);
        }
    }

    /// Records a range that a scan has passed. It must contain the range of the scan's last call. `number`
    /// belongs to the scan, and is `None` at first.
    pub(crate) fn set_range(
        &mut self,
        keyspace: &Arc<KeyspaceState>,
        number: &mut Option<usize>,
        range: ReadRange,
    ) {
        match number.and_then(|number| number.checked_sub(self.settled)) {
            Some(index) => self.growing[index].1 = range,
            None => {
                *number = Some(self.settled + self.growing.len());
                self.growing.push((keyspace.clone(), range));
            }
        }
    }

    /// Makes the new ranges searchable. Must precede a check.
    pub(crate) fn settle(&mut self) {
        self.settled += self.growing.len();
        for (keyspace, range) in std::mem::take(&mut self.growing) {
            self.reads_in(&keyspace).ranges.insert(range.bounds(), ());
        }
    }
}
