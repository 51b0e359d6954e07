//! [`Dataset`]: the records that a store should have, against which the workloads check what they read.

use super::choice::{Permutation, Zipfian};
use super::presence::Presence;
use super::shape::{DbBench, Shape};
use super::store::Result;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// The error if a read returned data that was never written, or missed data that was written.
#[derive(Debug)]
pub struct Wrong(String);

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Wrong {}

#[cold]
pub(super) fn wrong<T>(what: impl Into<String>) -> Result<T> {
    Err(Box::new(Wrong(what.into())))
}

/// The key of the marker entry. Its value is a count: all records with a lower number have been written. This
/// key sorts after the keys of all records.
pub(super) const MARKER: &[u8] = b"records";

/// The records of a benchmark. All its threads share them.
pub struct Dataset {
    /// The workloads choose among the records below this number. Only `ycsb-d` also chooses records that were
    /// inserted later.
    pub(super) records: u64,
    /// What the records look like.
    pub shape: Box<dyn Shape>,
    pub(super) seed: u64,
    order: Permutation,
    pub(super) zipfian: Zipfian,
    /// The number of the next new record.
    pub(super) next_insert: AtomicU64,
    /// Without it, every record that is read must exist.
    pub(super) tracked: Option<Tracked>,
}

/// Which records exist, where workloads follow each other on one store.
pub(super) struct Tracked {
    /// Records that must be found. A bit is set after a write, and cleared before a delete.
    pub(super) present: Presence,
    /// Records that must not be found. A bit is set after a delete, and cleared before a write.
    pub(super) absent: Presence,
}

impl Dataset {
    /// Records that all exist when they are read. The checks then need no memory, but only one thread may
    /// insert.
    pub fn new(records: u64, value_size: usize, seed: u64) -> Dataset {
        Dataset::shaped(records, Box::new(DbBench { value_size }), seed)
    }

    /// Like [`new`](Dataset::new), for records of any shape.
    pub fn shaped(records: u64, shape: Box<dyn Shape>, seed: u64) -> Dataset {
        let (order, zipfian) = (Permutation::new(records, seed), Zipfian::new(records));
        Dataset { records, shape, seed, order, zipfian, next_insert: records.into(), tracked: None }
    }

    /// Tracks each record. The first `present` ones exist, and there is room for `inserts` new ones.
    pub(super) fn tracking(self, present: u64, inserts: u64) -> Dataset {
        let next = self.records.max(present);
        let bitmap = |set| Presence::new(next + inserts, set);
        let tracked = Some(Tracked { present: bitmap(present), absent: bitmap(0) });
        Dataset { next_insert: next.into(), tracked, ..self }
    }

    /// The record at position `at` of a random order. After the last record the order starts again.
    pub fn shuffled(&self, at: u64) -> u64 {
        self.order.at(if at < self.records { at } else { at % self.records })
    }

    /// Fails if a scan has passed over `gap`, and one of these records must exist.
    pub(super) fn check_gap(&self, gap: Range<u64>) -> Result<()> {
        let required = match &self.tracked {
            _ if gap.is_empty() => None,
            // Other threads may have added the later records since the scan began.
            Some(tracked) => tracked.present.first_from(gap.start).filter(|first| *first < self.records),
            None => Some(gap.start).filter(|first| *first < self.next_insert.load(Ordering::Acquire)),
        };
        match required.filter(|first| *first < gap.end) {
            Some(first) => wrong(format!("a scan skipped record {first}")),
            None => Ok(()),
        }
    }

    /// Fails unless a workload can have written `value` to record `number`, which has this key.
    pub(crate) fn check_value(&self, number: u64, key: &[u8], value: &[u8]) -> Result<()> {
        if self.shape.is_record(number, key, value) {
            return Ok(());
        }
        wrong(format!("record {number} has a value of {} bytes that was never written to it", value.len()))
    }

    /// Checks an entry that a scan has found, probably record `expected`. Returns its number, or `None` for
    /// the marker entry.
    pub(super) fn check_entry(&self, key: &[u8], value: &[u8], expected: u64) -> Result<Option<u64>> {
        if self.shape.is_record(expected, key, value) {
            return Ok(Some(expected));
        }
        match self.shape.number_of(key, self.next_insert.load(Ordering::Acquire)) {
            Some(number) => self.check_value(number, key, value).map(|()| Some(number)),
            None if key == MARKER => Ok(None),
            None => wrong("the keyspace has keys that no benchmark wrote; use another directory"),
        }
    }
}
