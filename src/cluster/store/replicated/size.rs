//! Estimates how much data a keyspace has, from a sample of its records.
//!
//! Tokens are spread evenly, so each partition has about as many records as any other.

use super::ReplicatedKeyspace;
use crate::causality::{Body, Content, Sibling};
use crate::ring::Partition;
use crate::store::layout::{LEAVES, first_key, leaf_of};
use crate::store::record::{HeadRecord, each_record};
use esker::{Slice, Snapshot};
use std::ops::{Add, Mul, Range};

/// The number of records to read for an estimate. With this many, the estimated number of records is right
/// within a few per cent. Rare values that are much larger than the others may be missed.
const ENOUGH: u64 = 10_000;

/// An amount of data.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct DataSize {
    /// The number of records.
    pub records: f64,
    /// Their size before compression, in bytes.
    pub bytes: f64,
}

impl Add for DataSize {
    type Output = DataSize;

    fn add(self, other: DataSize) -> DataSize {
        DataSize { records: self.records + other.records, bytes: self.bytes + other.bytes }
    }
}

impl Mul<f64> for DataSize {
    type Output = DataSize;

    fn mul(self, by: f64) -> DataSize {
        DataSize { records: self.records * by, bytes: self.bytes * by }
    }
}

/// The records that were read, and the number of leaves (ranges of keys) that were searched for them.
#[derive(Default)]
struct Sample {
    records: u64,
    bytes: u64,
    leaves: u32,
}

impl Sample {
    /// Adds the records in `leaves` to the sample. Once the sample has `ENOUGH` records, stops at the end of
    /// the current leaf.
    fn read(&mut self, replicated: &ReplicatedKeyspace, snapshot: &Snapshot, leaves: &Range<u32>) {
        let (mut leaf, mut end) = (leaves.start, leaves.end);
        let from = first_key(leaves.start).to_vec();
        each_record(&replicated.heads, snapshot, from, |storage_key, head| {
            // Damaged records count as absent.
            let Some(head) = head else { return true };
            let of_this = u32::from(leaf_of(storage_key));
            if of_this >= leaves.end || (of_this > leaf && self.records >= ENOUGH) {
                end = of_this.min(leaves.end);
                return false;
            }
            leaf = of_this;
            self.records += 1;
            self.bytes += (storage_key.len() + head.len()) as u64 + separate_bytes(head);
            true
        });
        self.leaves += end - leaves.start;
    }
}

/// Returns the total size of a record's separate values, in bytes.
fn separate_bytes(head: &Slice) -> u64 {
    let len = |sibling: &Sibling| match sibling.content {
        Content::Value { len, body: Body::Elsewhere, .. } => u64::from(len),
        _ => 0,
    };
    HeadRecord::decode(head).map_or(0, |record| record.set.siblings().iter().map(len).sum())
}

/// Estimates the average size of `partitions`. `all` is the total number of partitions.
pub(crate) fn estimate(
    replicated: &ReplicatedKeyspace,
    snapshot: &Snapshot,
    partitions: impl Iterator<Item = Partition>,
    all: u32,
) -> DataSize {
    let (mut sample, width) = (Sample::default(), LEAVES / all.clamp(1, LEAVES));
    for Partition(partition) in partitions {
        sample.read(replicated, snapshot, &(partition * width..(partition + 1) * width));
        if sample.records >= ENOUGH {
            break;
        }
    }
    let read = DataSize { records: sample.records as f64, bytes: sample.bytes as f64 };
    read * (f64::from(width) / f64::from(sample.leaves.max(1)))
}
