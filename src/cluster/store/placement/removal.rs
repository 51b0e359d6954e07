//! [`Removal`]: removes the keys of partitions that the store gives up, or begins to gain. A partition
//! consists of whole *leaves*, the smallest ranges of keys that have a digest.

use crate::store::engine::uncached;
use crate::store::failure::{self, Result};
use crate::store::keys::Records;
use crate::store::layout::{keys_of, leaf_of};
use crate::store::replicated::{MARKS, ReplicatedKeyspace};
use esker::{Keyspace, Readable, Writable, WriteBatch, WriteOptions};
use std::ops::{Bound, Range};

/// The removal of some leaves of a keyspace.
pub(super) struct Removal<'a> {
    pub(super) records: &'a Records,
    pub(super) replicated: &'a ReplicatedKeyspace,
    pub(super) leaves: Vec<Range<u32>>,
}

impl Removal<'_> {
    /// Removes all records and separate values in the leaves, by range deletes.
    pub(super) fn run(&self, options: WriteOptions) -> Result<()> {
        let (ReplicatedKeyspace { heads, bodies, digests, key_counter, .. }, mut batch) =
            (self.replicated, WriteBatch::new());
        // With all stripes locked, no write is between reading its record and replacing it.
        let _stripes = self.records.stripes.lock_all();
        for leaves in &self.leaves {
            let (mut start, end) = keys_of(leaves);
            delete(heads, (start.clone(), end.clone()), &mut batch)?;
            // The keys of `MARKS` lie among the values, but belong to no leaf.
            for mark in MARKS.into_iter().filter(|mark| leaves.contains(&leaf_of(mark).into())) {
                let mark = Bound::Excluded(mark.to_vec());
                delete(bodies, (start, mark.clone()), &mut batch)?;
                start = mark;
            }
            delete(bodies, (start, end), &mut batch)?;
        }
        if !batch.is_empty() {
            self.records.engine.submit(&batch, options)?;
            key_counter.reset();
        }
        self.leaves.iter().for_each(|leaves| digests.empty(leaves));
        Ok(())
    }
}

/// Deletes a range, unless it is known to be empty. Each start removes all leaves that the store has ever
/// given up.
fn delete(keyspace: &Keyspace, keys: (Bound<Vec<u8>>, Bound<Vec<u8>>), batch: &mut WriteBatch) -> Result<()> {
    if keyspace.with(uncached()).range(keys.clone()).next().is_some() {
        batch.keyspace(keyspace).delete_range(keys).map_err(failure::of_write)?;
    }
    Ok(())
}
