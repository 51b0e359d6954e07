//! [`RecentWrites`]: the keys of the last few thousand operations, against which transactions check their
//! reads.
//!
//! The list exists only while transactions overlap with other writes. So programs without such transactions
//! do not pay for it.

use super::digests::{Digest, Digests};
use crate::batch::{Op, Ops};
use crate::manifest::KeyspaceId;
use crate::metrics::step;
use esker_table::{Kind, SeqNo};
use std::ops::Range;

/// Each half of the list is full at `HALF_OPS` operations or `HALF_BYTES` bytes of keys. Tests use a small
/// limit, so that the list overflows.
const HALF_OPS: usize = if cfg!(test) { 2 } else { 4096 };
const HALF_BYTES: usize = 256 << 10;

/// The list has two halves. When the newer one is full, it replaces the older one. All of this happens under
/// the commit lock.
#[derive(Debug)]
pub(crate) struct RecentWrites {
    older: Half,
    newer: Half,
    /// The list has every operation after this sequence number.
    after: SeqNo,
    /// How many halves have filled up since a transaction last read the list.
    unused_halves: u32,
}

#[derive(Debug, Default)]
struct Half {
    ops: Vec<RecentOp>,
    /// One for each operation. Most checks read only these.
    digests: Vec<Digest>,
    bytes: Vec<u8>,
}

/// An operation without its value. `key` and `end` are offsets into `Half::bytes`.
#[derive(Debug)]
struct RecentOp {
    kind: Kind,
    keyspace: KeyspaceId,
    key: Range<u32>,
    /// The offset after the end key of a range delete. The end key follows `key` in the bytes.
    end: u32,
}

impl Half {
    fn push(&mut self, op: &Op<'_>) {
        self.digests.push(Digest::of(op));
        let start = self.bytes.len() as u32;
        self.bytes.extend_from_slice(op.key);
        let key = start..self.bytes.len() as u32;
        self.bytes.extend_from_slice(op.range_end().unwrap_or_default());
        self.ops.push(RecentOp { kind: op.kind, keyspace: op.keyspace, key, end: self.bytes.len() as u32 });
    }

    fn ops_from(&self, first: usize, wanted: Digests) -> impl Iterator<Item = Op<'_>> {
        let ops = self.digests.iter().zip(&self.ops).skip(first).inspect(|_| step());
        ops.filter(move |(digest, _)| wanted.contain(**digest)).map(|(_, op)| Op {
            kind: op.kind,
            keyspace: op.keyspace,
            key: &self.bytes[op.key.start as usize..op.key.end as usize],
            value: &self.bytes[op.key.end as usize..op.end as usize],
        })
    }
}

impl RecentWrites {
    /// Creates an empty list. The next operation has the sequence number `last + 1`.
    pub(crate) fn new(last: SeqNo) -> RecentWrites {
        RecentWrites { older: Half::default(), newer: Half::default(), after: last, unused_halves: 0 }
    }

    /// Adds the next operations. Returns `false` if no transaction has read the list for so long that the
    /// caller should drop it.
    pub(crate) fn add(&mut self, ops: &Ops<'_>) -> bool {
        for op in ops.iter() {
            if self.newer.ops.len() >= HALF_OPS || self.newer.bytes.len() >= HALF_BYTES {
                self.after += self.older.ops.len() as u64;
                std::mem::swap(&mut self.older, &mut self.newer);
                self.newer.ops.clear();
                self.newer.digests.clear();
                self.newer.bytes.clear();
                self.unused_halves += 1;
                if self.unused_halves > 2 {
                    return false;
                }
            }
            self.newer.push(&op);
        }
        true
    }

    /// Keeps the list from being dropped soon.
    pub(crate) fn note_use(&mut self) {
        self.unused_halves = 0;
    }

    /// The `wanted` operations after `since`. Values are empty, except that a range delete has its end key.
    /// `None` if the list does not reach back that far.
    pub(crate) fn since(&mut self, since: SeqNo, wanted: Digests) -> Option<impl Iterator<Item = Op<'_>>> {
        self.note_use();
        let first = usize::try_from(since.checked_sub(self.after)?).ok()?;
        Some(
            self.older
                .ops_from(first, wanted)
                .chain(self.newer.ops_from(first.saturating_sub(self.older.ops.len()), wanted)),
        )
    }
}
