//! Estimates how much data a keyspace has, from a sample of its records.
//!
//! Tokens are spread evenly, so each partition has about as many records as any other.

use super::digests::{LEAVES, leaf_of};
use super::keyspace::KeyspaceId;
use super::operation::StoreFailure;
use super::pages::{each_record, first_key};
use super::records::decode_head;
use super::replicated::ReplicatedKeyspace;
use super::store::Store;
use crate::causality::{Body, Content, Sibling};
use crate::ring::Partition;
use esker::{Slice, Snapshot};
use std::ops::{Add, Mul, Range};

/// The number of records to read for an estimate. With this many, the estimated number of records is right within a few per cent.
/// Rare values that are much larger than the others may be missed.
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
    /// Adds the records in `leaves` to the sample. Once the sample has `ENOUGH` records, stops at the end of the current leaf.
    fn read(&mut self, replicated: &ReplicatedKeyspace, snapshot: &Snapshot, leaves: &Range<u32>) {
        let (mut leaf, mut end) = (leaves.start, leaves.end);
        let from = first_key(leaves.start).to_vec();
        each_record(replicated, snapshot, from, |storage_key, head| {
            // Damaged records count as absent.
            let (Some(storage_key), Some(head)) = (storage_key, head) else { return true };
            let of_this = u32::from(leaf_of(storage_key));
            if of_this >= leaves.end || (of_this > leaf && self.records >= ENOUGH) {
                end = of_this.min(leaves.end);
                return false;
            }
            leaf = of_this;
            self.records += 1;
            self.bytes += (storage_key.len() + head.len()) as u64 + separate_bytes(head, storage_key);
            true
        });
        self.leaves += end - leaves.start;
    }
}

/// Returns the total size of a record's separate values, in bytes.
fn separate_bytes(head: &Slice, storage_key: &Slice) -> u64 {
    let len = |sibling: &Sibling| match sibling.content {
        Content::Value { len, body: Body::Elsewhere, .. } => u64::from(len),
        _ => 0,
    };
    decode_head(head, storage_key).map_or(0, |record| record.set.siblings().iter().map(len).sum())
}

impl Store {
    /// Estimates the average size of the given `partitions` of `keyspace`. `all` is the total number of partitions in the
    /// cluster. Reads only a sample of the records, and no separate values.
    ///
    /// # Errors
    /// `NoSuchKeyspace`.
    pub fn partition_size(
        &self,
        keyspace: KeyspaceId,
        partitions: impl Iterator<Item = Partition>,
        all: u32,
    ) -> Result<DataSize, StoreFailure> {
        let replicated = self.replicated(keyspace)?;
        let (snapshot, width) = (self.db.snapshot(), LEAVES / all.clamp(1, LEAVES));
        let mut sample = Sample::default();
        for Partition(partition) in partitions {
            sample.read(&replicated, &snapshot, &(partition * width..(partition + 1) * width));
            if sample.records >= ENOUGH {
                break;
            }
        }
        let read = DataSize { records: sample.records as f64, bytes: sample.bytes as f64 };
        Ok(read * (f64::from(width) / f64::from(sample.leaves.max(1))))
    }
}
