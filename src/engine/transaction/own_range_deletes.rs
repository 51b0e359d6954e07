//! [`OwnRangeDeletes`]: finds the range delete of a transaction that covers a key.

use crate::batch::{BatchPosition, Op};
use crate::conflicts::RangeMap;
use crate::manifest::KeyspaceId;
use crate::metrics::step;
use crate::read::Bounds;
use std::collections::BTreeMap;

/// The range deletes of a batch, by their positions in it.
#[derive(Debug, Default)]
pub(super) struct OwnRangeDeletes {
    /// For each key, the newest one that covers it.
    newest: BTreeMap<KeyspaceId, RangeMap<BatchPosition>>,
    /// The parts of `newest` that each one has replaced, descending.
    replaced: BTreeMap<BatchPosition, Vec<(Bounds, BatchPosition)>>,
}

impl OwnRangeDeletes {
    pub(super) fn push(&mut self, op: &Op<'_>, at: BatchPosition) {
        let replaced = self.newest.entry(op.keyspace).or_default().insert(op.bounds(), at);
        self.replaced.insert(at, replaced);
    }

    /// Undoes the last [`push`](OwnRangeDeletes::push), which added `op`.
    pub(super) fn pop(&mut self, op: &Op<'_>) {
        let newest = self.newest.entry(op.keyspace).or_default();
        newest.remove(&op.bounds());
        for (bounds, at) in self.replaced.pop_last().into_iter().flat_map(|(_, parts)| parts) {
            newest.insert(bounds, at);
        }
    }

    /// The position of the newest range delete before `end` that covers the key.
    pub(super) fn covering(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        end: BatchPosition,
    ) -> Option<BatchPosition> {
        let mut at = self.newest.get(&keyspace)?.get(key)?.1;
        while at >= end {
            step();
            let parts = self.replaced.get(&at)?;
            let part = parts.get(parts.partition_point(|(bounds, _)| bounds.is_below(key)));
            at = part.filter(|(bounds, _)| !bounds.is_above(key))?.1;
        }
        Some(at)
    }
}
