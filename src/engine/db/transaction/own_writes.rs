//! [`OwnWrites`]: the batch of a transaction, and an index that lets the transaction read its own writes.
//!
//! Operations are indexed only when a read follows them. So a transaction that reads first and then writes costs no more than
//! its batch.

use crate::db::Keyspace;
use crate::error::Result;
use crate::manifest::KeyspaceId;
use crate::operator::Operands;
use crate::read::{self, Value};
use crate::write::WriteBatch;
use crate::write::batch::{BatchPosition, Op};
use crate::write::conflicts::ReadRange;
use esker_table::{Kind, Slice, Trailer};
use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;

/// The uncommitted writes of a transaction, with an index for reading them.
#[derive(Debug, Default)]
pub(super) struct OwnWrites {
    pub(super) batch: WriteBatch,
    /// The operations before this position are indexed.
    indexed: BatchPosition,
    /// The positions of the operations on each key, ascending.
    by_key: BTreeMap<KeyspaceId, BTreeMap<Slice, Vec<BatchPosition>>>,
    range_deletes: Vec<BatchPosition>,
    /// Caches merge results, so that a read applies only the operands added since the last read. For each key that was read,
    /// maps the position of its newest applied operand to the resulting value. The cache stays valid: the stored value under
    /// the operands counts as read, so it cannot change without a conflict.
    merged: BTreeMap<BatchPosition, Slice>,
}

impl OwnWrites {
    /// Indexes all operations. Returns the end of the batch.
    pub(super) fn index(&mut self) -> BatchPosition {
        while let Some((op, next)) = self.batch.op_at(self.indexed) {
            let positions = match op.kind {
                Kind::RangeDelete => &mut self.range_deletes,
                _ => self.by_key.entry(op.keyspace).or_default().entry(op.key.into()).or_default(),
            };
            positions.push(std::mem::replace(&mut self.indexed, next));
        }
        self.indexed
    }

    /// Removes the operations from `end` on.
    pub(super) fn truncate(&mut self, end: BatchPosition) {
        let mut at = end;
        while let Some((op, next)) = self.batch.op_at(at).filter(|_| at < self.indexed) {
            if op.kind == Kind::RangeDelete {
                self.range_deletes.pop();
            } else if let Some(keys) = self.by_key.get_mut(&op.keyspace)
                && let Some(positions) = keys.get_mut(op.key)
            {
                positions.pop();
                if positions.is_empty() {
                    keys.remove(op.key);
                }
            }
            at = next;
        }
        self.merged.split_off(&end);
        self.indexed = self.indexed.min(end);
        self.batch.truncate(end);
    }

    /// Returns the first key in `range` that has an indexed operation, or the last such key if `forward` is false.
    pub(super) fn next_key(&self, keyspace: KeyspaceId, range: &ReadRange, forward: bool) -> Option<Slice> {
        let (keys, (lower, upper)) = (self.by_key.get(&keyspace)?, range.as_bytes());
        // One bound at a time, because a map panics at an inverted range.
        let next = match forward {
            true => keys.range::<[u8], _>((lower, Unbounded)).next(),
            false => keys.range::<[u8], _>((Unbounded, upper)).next_back(),
        };
        next.map(|(key, _)| key).filter(|key| range.contains(key)).cloned()
    }

    /// The operations at `positions` that come before `end`, newest first.
    fn before<'a>(
        &'a self,
        positions: &'a [BatchPosition],
        end: BatchPosition,
    ) -> impl Iterator<Item = (BatchPosition, Op<'a>)> {
        let earlier = &positions[..positions.partition_point(|&at| at < end)];
        earlier.iter().rev().filter_map(|&at| Some((at, self.batch.op_at(at)?.0)))
    }

    /// The value of a key after the operations before `end`, which must be indexed. Calls `stored` only if the result depends
    /// on the value in the store.
    pub(super) fn value(
        &mut self,
        keyspace: &Keyspace,
        key: &[u8],
        end: BatchPosition,
        stored: impl FnOnce() -> Result<Option<Value>>,
    ) -> Result<Option<Value>> {
        let id = keyspace.state.id;
        let covers = |op: &Op<'_>| op.keyspace == id && op.key <= key && key < op.value;
        let cover = self.before(&self.range_deletes, end).find(|(_, op)| covers(op)).map(|(at, _)| at);
        let positions = self.by_key.get(&id).and_then(|keys| keys.get(key)).map_or(&[][..], Vec::as_slice);
        let (mut operands, mut newest) = (Operands::default(), None);
        let base = self.before(positions, end).take_while(|(at, _)| cover < Some(*at)).find(|(at, op)| {
            let is_new_operand = op.kind == Kind::Merge && !self.merged.contains_key(at);
            if is_new_operand {
                operands.push(Trailer::new(u64::from(at.count), op.kind), op.value);
                newest.get_or_insert(*at);
            }
            !is_new_operand
        });
        let value = match base {
            Some((at, op)) if op.kind == Kind::Merge => self.merged.get(&at).cloned().map(Value::lasting),
            Some((_, op)) if op.kind != Kind::Delete => {
                let now = keyspace.core().store.env.now_millis();
                Value::unless_expired(Trailer::new(0, op.kind), op.value.into(), now)
            }
            None if cover.is_none() => stored()?,
            _ => None,
        };
        let Some(newest) = newest else { return Ok(value) };
        let (operator, value) =
            (keyspace.options().merge_operator.as_deref(), value.map(|value| value.bytes));
        let merged = read::apply(operator, key, value.as_deref(), &operands)?;
        if let Some(older) = base.map(|(at, _)| at) {
            self.merged.remove(&older);
        }
        self.merged.insert(newest, merged.clone());
        Ok(Some(Value::lasting(merged)))
    }
}
