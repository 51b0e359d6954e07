//! [`Removal`]: removes the keys of partitions that the store gives up, or begins to gain. A partition consists of whole *leaves*,
//! the smallest ranges of keys that have a digest.

use crate::store::digests::{DigestRange, FANOUT};
use crate::store::engine::{uncached, unlimited};
use crate::store::failure::{self, Result, StoreFailure};
use crate::store::keys::Records;
use crate::store::layout::{LEAVES, first_key};
use crate::store::replicated::{MARKS, ReplicatedKeyspace};
use esker::{Durability, Keyspace, Slice, WriteBatch, WriteOptions};
use std::ops::{Bound, Range};

/// How many records one step removes. Requests wait meanwhile.
const RECORDS: usize = 250;

/// The removal of some leaves of a keyspace.
pub(super) struct Removal<'a> {
    pub(super) records: &'a Records,
    pub(super) replicated: &'a ReplicatedKeyspace,
    pub(super) leaves: Vec<Range<u32>>,
}

impl Removal<'_> {
    /// Removes all records and separate values in the leaves.
    pub(super) fn run(&self) -> Result<()> {
        let (mut from, options) = (Vec::new(), unlimited(Durability::Buffered));
        loop {
            match self.step(&from, options) {
                Ok(Some(next)) => from = next,
                // Unreadable records stay. Anti-entropy corrects them.
                Ok(None) | Err(StoreFailure::Unreadable(_)) => break,
                Err(failure) => return Err(failure),
            }
        }
        if self.replicated.digests.parts(DigestRange::ALL, &self.leaves) != [0; FANOUT] {
            let again = |leaves: &Range<u32>| leaves.start as u16..=(leaves.end - 1) as u16;
            self.leaves.iter().for_each(|leaves| self.replicated.digests.count_range_again(&again(leaves)));
        }
        Ok(())
    }

    /// Removes the next batch of records, starting at `from`. If no records are left, removes the separate values.
    /// Returns the storage key at which to continue, or `None` at the end.
    pub(super) fn step(&self, from: &[u8], options: WriteOptions) -> Result<Option<Vec<u8>>> {
        let mut found = Vec::new();
        for leaves in &self.leaves {
            found.extend(first_keys(&self.replicated.heads, leaves, from, RECORDS - found.len())?);
            if found.len() == RECORDS {
                break;
            }
        }
        if found.is_empty() {
            return self.remove_bodies(options).map(|()| None);
        }
        if from.is_empty() {
            self.replicated.distrust_files()?;
        }
        // With all stripes locked, no write is between reading its record and replacing it.
        let _stripes = self.records.stripes.lock_all();
        let mut batch = WriteBatch::new();
        for key in &found {
            self.replicated.heads.delete_to(&mut batch, key);
        }
        self.records.engine.submit(&batch, options)?;
        self.replicated.key_counter.reset();
        Ok(found.pop().map(|key| key.to_vec()))
    }

    fn remove_bodies(&self, options: WriteOptions) -> Result<()> {
        let (bodies, mut batch) = (&self.replicated.bodies, WriteBatch::new());
        for leaves in &self.leaves {
            if !first_keys(bodies, leaves, &[], 1)?.is_empty() {
                bodies.delete_range_to(&mut batch, storage_keys(leaves, &[]));
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        let _stripes = self.records.stripes.lock_all();
        // The keys of `MARKS` are in the same engine keyspace as the values, but belong to no leaf. A range delete may cover
        // them, so write them again after it.
        for mark in MARKS {
            if let Some(value) = bodies.get(mark).map_err(failure::of_read)? {
                bodies.put_to(&mut batch, mark, value);
            }
        }
        self.records.engine.submit(&batch, options).map(drop)
    }
}

/// Returns up to `most` keys of `leaves`, starting at `from`. Skips the keys of [`MARKS`].
fn first_keys(keyspace: &Keyspace, leaves: &Range<u32>, from: &[u8], most: usize) -> Result<Vec<Slice>> {
    let pairs = keyspace.range_with(storage_keys(leaves, from), &uncached());
    let keys = pairs.map(|pair| pair.map(|(key, _)| key).map_err(failure::of_read));
    let is_mark = |key: &Result<Slice, _>| key.as_ref().is_ok_and(|key| MARKS.contains(&&key[..]));
    keys.filter(|key| !is_mark(key)).take(most).collect()
}

/// Returns the range of storage keys that belong to `leaves` and are not below `from`.
fn storage_keys(leaves: &Range<u32>, from: &[u8]) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    let first = |leaf| first_key(leaf).to_vec();
    let end = if leaves.end < LEAVES { Bound::Excluded(first(leaves.end)) } else { Bound::Unbounded };
    (Bound::Included(first(leaves.start).max(from.to_vec())), end)
}
