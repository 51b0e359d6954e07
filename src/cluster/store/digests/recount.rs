//! [`ChunkCount`]: recomputes the digests of leaves from their records.

use super::sums::{ChunkSums, Sums};
use super::tree::{CHUNK, share_of, tokens_of};
use crate::causality::Ends;
use crate::store::layout::{self, leaf_of};
use crate::store::record::{RecordDot, each_record_noting, newest};
use esker::{Keyspace, Snapshot};
use std::collections::BTreeSet;

/// The number of records that one step of recomputing digests reads. A step takes some milliseconds, in which
/// the node does nothing else.
const COUNTED_RECORDS: usize = 5_000;

/// The chunks of [`CHUNK`] leaves whose digests may be wrong.
#[derive(Debug, Default)]
pub(super) struct Uncounted {
    pub(super) chunks: BTreeSet<u8>,
    /// The chunk that is being recomputed. It was removed from `chunks`, and is added again only if it needs
    /// another recount.
    pub(super) counting: Option<u8>,
}

impl Uncounted {
    pub(super) fn begin(&mut self) -> Option<u8> {
        self.counting = self.chunks.pop_first();
        self.counting
    }
}

/// The progress of recomputing the digests of a chunk.
#[derive(Debug)]
pub(super) struct ChunkCount {
    first: u16,
    /// The sums when the snapshot was taken.
    sums: ChunkSums,
    counted: ChunkSums,
    snapshot: Snapshot,
    /// The storage key at which to continue.
    from: Vec<u8>,
}

impl ChunkCount {
    pub(super) fn begin(chunk: u8, sums: &Sums, snapshot: Snapshot) -> ChunkCount {
        let first = u16::from(chunk) * CHUNK as u16;
        let from = tokens_of(first).0.to_be_bytes().to_vec();
        ChunkCount { first, sums: sums.chunk(first), counted: ChunkSums::new(), snapshot, from }
    }

    /// Adds the next records to `counted`. Returns `true` at the end. Calls `omits` if some cannot be read.
    pub(super) fn step(&mut self, sums: &Sums, heads: &Keyspace, ends: &Ends, omits: impl Fn()) -> bool {
        let (mut seen, last) = (0, tokens_of(self.first + (CHUNK as u16 - 1)).1);
        let counted = &mut self.counted;
        let start = std::mem::take(&mut self.from);
        let next = each_record_noting(
            heads,
            &self.snapshot,
            start,
            |_| omits(),
            |storage_key, head| {
                if seen == COUNTED_RECORDS || layout::token(storage_key) > last {
                    return false;
                }
                seen += 1;
                let Some(head) = head else { return true };
                // Digests include cleared writes as long as records hold them.
                let mut held = Vec::new();
                let is_readable = newest::each_dot(head, |dot| {
                    if let RecordDot::Held(_) = dot {
                        held.push(share_of(dot, ends));
                    }
                });
                if is_readable.is_err() {
                    omits();
                }
                for (end, hash) in held.into_iter().filter(|_| is_readable.is_ok()) {
                    let Some(end) = end.map_or(Some(None), |end| sums.counted_in(end).map(Some)) else {
                        continue;
                    };
                    let sum = &mut counted.entry(end).or_insert([0; CHUNK])
                        [usize::from(leaf_of(storage_key)) % CHUNK];
                    *sum = sum.wrapping_add(hash);
                }
                true
            },
        );
        let Some(next) = next.filter(|next| layout::token(next) <= last) else { return true };
        self.from = next;
        false
    }

    /// Adds the differences between `counted` and `sums` to `digests`. Calls `differs` before each.
    pub(super) fn correct(&self, digests: &Sums, differs: impl Fn()) {
        let (none, mut ends) = ([0; CHUNK], BTreeSet::new());
        ends.extend(self.sums.keys().chain(self.counted.keys()));
        for end in ends {
            let (sums, counted) =
                (self.sums.get(end).unwrap_or(&none), self.counted.get(end).unwrap_or(&none));
            for (at, (sum, counted)) in sums.iter().zip(counted).enumerate().filter(|(_, (a, b))| a != b) {
                differs();
                digests.add(self.first + at as u16, *end, counted.wrapping_sub(*sum));
            }
        }
    }
}
