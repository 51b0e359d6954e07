//! [`Removal`]: removes the keys of partitions that the store gives up, or begins to gain. A partition consists of whole *leaves*,
//! the smallest ranges of keys that have a digest.

use crate::store::engine::uncached;
use crate::store::failure::{self, Result};
use crate::store::keys::Records;
use crate::store::layout::keys_of;
use crate::store::replicated::{MARKS, ReplicatedKeyspace};
use esker::{Keyspace, WriteBatch, WriteOptions};
use std::ops::Range;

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
        for keyspace in [heads, bodies] {
            for leaves in self.leaves.iter().filter(|leaves| may_have_keys(keyspace, leaves)) {
                keyspace.delete_range_to(&mut batch, keys_of(leaves));
            }
        }
        if !batch.is_empty() {
            // The keys of `MARKS` are in the same engine keyspace as the values, but belong to no leaf. A range delete may cover
            // them, so write them again after it.
            for mark in MARKS {
                if let Some(value) = bodies.get(mark).map_err(failure::of_read)? {
                    bodies.put_to(&mut batch, mark, value);
                }
            }
            self.records.engine.submit(&batch, options)?;
            key_counter.reset();
        }
        self.leaves.iter().for_each(|leaves| digests.empty(leaves));
        Ok(())
    }
}

/// Whether the leaves have any key but those of [`MARKS`], or cannot be read.
fn may_have_keys(keyspace: &Keyspace, leaves: &Range<u32>) -> bool {
    !keyspace
        .range_with(keys_of(leaves), &uncached())
        .all(|pair| pair.is_ok_and(|(key, _)| MARKS.contains(&&key[..])))
}
