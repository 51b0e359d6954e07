//! [`OwnWrites`]: the batch of a transaction, and an index that lets the transaction read its own writes.
//!
//! Operations are indexed only when a read follows them. So a transaction that reads first and then writes
//! costs no more than its batch.
//!
//! Operations that do not fit into memory are [spilled](Spilled). Their spills are their index. If only
//! the index is too large, the operations stay in the batch too, and are committed from there.
//!
//! A range steps over the keys that the transaction has deleted. It notes such a stretch as *empty*, and
//! later ranges jump over it. So taking the first entry of a queue again and again takes linear time.

use super::own_range_deletes::OwnRangeDeletes;
use crate::api::{Keyspace, Spilled};
use crate::batch::WriteBatch;
use crate::batch::{BatchPosition, Op};
use crate::conflicts::{RangeMap, ReadRange};
use crate::entry::{Entry, is_operand};
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::operator::Operands;
use crate::read::{self, Bounds, Value};
use crate::store::Core;
use esker_table::{Slice, Trailer};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;

/// To note a stretch as empty, a range checks the operations since its creation. It gives up if they
/// outnumber the keys that it has passed by more than this.
const LATER_OPS: u32 = 16;

/// What a key takes in the index beside its bytes, and what each of its operations adds.
const KEY_BYTES: usize = 144;
const POSITION_BYTES: usize = size_of::<BatchPosition>();

/// The transaction's operations that one range shows.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnView {
    /// It shows those before this position.
    pub(super) end: BatchPosition,
    /// Counts the views of the transaction. Unlike positions, these numbers are not used again after a
    /// rollback.
    number: u64,
}

/// The uncommitted writes of a transaction, with an index for reading them.
#[derive(Debug, Default)]
pub(super) struct OwnWrites {
    pub(super) batch: WriteBatch,
    /// The operations before `spilled_to`, which is not before the start of `batch`.
    pub(super) spilled: Spilled,
    spilled_to: BatchPosition,
    /// Whether [`spill_index`](OwnWrites::spill_index) has failed for a read.
    pub(super) cannot_spill_index: bool,
    /// The operations before this position are indexed.
    indexed: BatchPosition,
    /// The positions of the operations on each key from `spilled_to` on, ascending.
    by_key: BTreeMap<KeyspaceId, BTreeMap<Slice, Vec<BatchPosition>>>,
    /// About the memory of `by_key`.
    by_key_bytes: usize,
    range_deletes: OwnRangeDeletes,
    /// Stretches without a value, each with the number of the first view for which that holds. They count as
    /// read, so only the transaction's own writes and rollbacks can fill them.
    empty: BTreeMap<KeyspaceId, RangeMap<u64>>,
    views: u64,
    /// Where rollbacks have ended, each with the number of the last view before it. Both ascend: a rollback
    /// replaces the earlier ones that did not go further.
    rollbacks: Vec<(u64, BatchPosition)>,
    /// Caches merge results, so that a read applies only the operands added since the last read. For each key
    /// that was read, maps the position of its newest applied operand to the resulting value. The cache stays
    /// valid: the stored value under the operands counts as read, so it cannot change without a conflict.
    merged: BTreeMap<BatchPosition, Slice>,
}

impl OwnWrites {
    /// Indexes all operations. Returns the end of the batch.
    pub(super) fn index(&mut self) -> BatchPosition {
        self.index_with(true)
    }

    /// About the memory of the index. With `is_read`, that is the index of all operations.
    #[inline]
    pub(super) fn index_bytes(&self, is_read: bool) -> usize {
        let unindexed = if is_read { self.batch.end().count - self.indexed.count } else { 0 };
        self.by_key_bytes + unindexed as usize * (KEY_BYTES + POSITION_BYTES)
    }

    /// The same with the batch.
    #[inline]
    pub(super) fn memory(&self, is_read: bool) -> usize {
        self.batch.byte_len() + self.index_bytes(is_read)
    }

    /// Whether some operations are only in spills.
    pub(super) fn is_large(&self) -> bool {
        self.batch.start().count > 0
    }

    /// Moves the operations of the batch out of memory. After an error, nothing has changed.
    pub(super) fn spill(&mut self, core: &Core) -> Result<()> {
        self.spill_index(core)?;
        self.batch.forget();
        Ok(())
    }

    /// Copies the operations to spills, which replace their index. After an error, nothing has changed.
    pub(super) fn spill_index(&mut self, core: &Core) -> Result<()> {
        self.spilled.add_from(core, &self.batch, self.spilled_to)?;
        self.spilled_to = self.index_with(false);
        (self.by_key, self.by_key_bytes, self.merged) = Default::default();
        Ok(())
    }

    #[inline]
    fn index_with(&mut self, has_keys: bool) -> BatchPosition {
        while let Some((op, next)) = self.batch.op_at(self.indexed) {
            let at = std::mem::replace(&mut self.indexed, next);
            match op.range_end() {
                Some(_) => self.range_deletes.push(&op, at),
                None if !has_keys => {}
                None => {
                    let positions = self.by_key.entry(op.keyspace).or_default().entry(op.key.into());
                    let positions = positions.or_insert_with(|| {
                        self.by_key_bytes += KEY_BYTES + op.key.len();
                        Vec::with_capacity(1)
                    });
                    positions.push(at);
                    self.by_key_bytes += POSITION_BYTES;
                }
            }
            if let Some(empty) = self.empty.get_mut(&op.keyspace)
                && gives_value(&op)
            {
                empty.remove(&op.bounds());
            }
        }
        self.indexed
    }

    /// Indexes all operations, and returns a view of them.
    pub(super) fn view(&mut self) -> OwnView {
        self.views += 1;
        OwnView { end: self.index(), number: self.views }
    }

    /// Undoes the operations from `end` on, and with them the views that show any.
    pub(super) fn roll_back(&mut self, end: BatchPosition) {
        self.rollbacks.truncate(self.rollbacks.partition_point(|&(_, earlier)| earlier < end));
        self.rollbacks.push((self.views, end));
        self.truncate(end);
    }

    /// Fails if a rollback has undone an operation that the view shows.
    pub(super) fn check(&self, view: OwnView) -> Result<()> {
        let since = self.rollbacks.partition_point(|&(last_view, _)| last_view < view.number);
        if self.rollbacks.get(since).is_some_and(|&(_, end)| end < view.end) {
            let what = "a rollback has undone writes that this range or cursor shows; make a new one";
            return Err(Error::invalid("savepoint", what));
        }
        Ok(())
    }

    /// Removes the operations from `end` on.
    pub(super) fn truncate(&mut self, end: BatchPosition) {
        if end < self.batch.start() {
            self.truncate(self.batch.start());
            self.spilled.range_deletes_from(end).iter().for_each(|op| self.range_deletes.pop(op));
            self.empty.clear();
            self.indexed = end;
        }
        if end < self.spilled_to {
            self.spilled.truncate(end);
            self.spilled_to = end;
        }
        let undone: Vec<Op<'_>> =
            self.batch.ops_from(end).take(self.indexed.count.saturating_sub(end.count) as usize).collect();
        for op in undone.iter().rev() {
            if op.range_end().is_some() {
                self.range_deletes.pop(op);
            } else if let Some(keys) = self.by_key.get_mut(&op.keyspace)
                && let Some(positions) = keys.get_mut(op.key)
            {
                positions.pop();
                self.by_key_bytes -= POSITION_BYTES;
                if positions.is_empty() {
                    self.by_key_bytes -= KEY_BYTES + op.key.len();
                    keys.remove(op.key);
                }
            }
            if let Some(empty) = self.empty.get_mut(&op.keyspace) {
                empty.remove(&op.bounds());
            }
        }
        self.merged.split_off(&end);
        self.indexed = self.indexed.min(end);
        self.batch.truncate(end);
    }

    /// Notes that `view` shows no value within `bounds`, which must count as read. `passed` is the number of
    /// keys that were stepped over to learn this.
    pub(super) fn note_empty(&mut self, keyspace: KeyspaceId, bounds: Bounds, view: OwnView, passed: u32) {
        let fills = |op: Op<'_>| op.keyspace == keyspace && gives_value(&op) && bounds.contains(op.key);
        let later = self.batch.end().count - view.end.count;
        let are_at_hand = later <= passed.saturating_add(LATER_OPS) && view.end >= self.batch.start();
        if are_at_hand && !self.batch.ops_from(view.end).any(fills) {
            self.empty.entry(keyspace).or_default().insert(bounds, view.number);
        }
    }

    /// Returns the stretch at the front of `range` that is known to be empty in `view`, or the one at its
    /// back if `forward` is false.
    pub(super) fn empty_at(
        &self,
        keyspace: KeyspaceId,
        range: &ReadRange,
        view: OwnView,
        forward: bool,
    ) -> Option<&Bounds> {
        let (empty, range) = (self.empty.get(&keyspace)?, range.bounds());
        let reaches_back = |stretch: &Bounds| stretch.upper().is_none_or(|end| range.is_above(end));
        let (stretch, since) = if forward {
            empty.get(range.lower().unwrap_or_default())
        } else {
            empty.last_before(range.upper()).filter(|(stretch, _)| reaches_back(stretch))
        }?;
        (*since <= view.number && !range.is_empty()).then_some(stretch)
    }

    /// Returns the first key in `range` that has an indexed operation, or the last such key if `forward` is
    /// false.
    pub(super) fn next_key(
        &mut self,
        keyspace: KeyspaceId,
        range: &ReadRange,
        forward: bool,
    ) -> Result<Option<Slice>> {
        let (lower, upper) = range.as_bytes();
        // One bound at a time, because a map panics at an inverted range.
        let next = self.by_key.get(&keyspace).and_then(|keys| {
            if forward {
                keys.range::<[u8], _>((lower, Unbounded)).next()
            } else {
                keys.range::<[u8], _>((Unbounded, upper)).next_back()
            }
        });
        let next = next.map(|(key, _)| key).filter(|key| range.contains(key)).cloned();
        if self.spilled.is_empty() {
            return Ok(next);
        }
        let keys = self.spilled.next_key(keyspace, &range.bounds(), forward)?.into_iter().chain(next);
        Ok(if forward { keys.min() } else { keys.max() })
    }

    /// The operations on a key that come before `end`, newest first: each with its position, its trailer and
    /// its stored bytes.
    fn before<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        end: BatchPosition,
    ) -> impl Iterator<Item = Result<(BatchPosition, Trailer, Cow<'a, [u8]>)>> {
        let positions =
            self.by_key.get(&keyspace).and_then(|keys| keys.get(key)).map_or(&[][..], Vec::as_slice);
        let in_memory =
            positions[..positions.partition_point(|&at| at < end)].iter().rev().filter_map(|&at| {
                let (op, next) = self.batch.op_at(at)?;
                Some(Ok((at, op.trailer(next.count.into()), Cow::Borrowed(op.value))))
            });
        let mut end = end;
        in_memory.chain(std::iter::from_fn(move || {
            let older = self.spilled.get(keyspace, key, end).transpose()?;
            Some(older.map(|(at, found)| {
                end = at;
                (at, found.trailer, Cow::Owned(found.value.to_vec()))
            }))
        }))
    }

    /// The value of a key after the operations before `end`, which must be indexed, with expiry judged at
    /// `instant`. Calls `stored` only if the result depends on the value in the store.
    pub(super) fn value(
        &mut self,
        keyspace: &Keyspace,
        key: &[u8],
        (end, instant): (BatchPosition, u64),
        stored: impl FnOnce() -> Result<Option<Value>>,
    ) -> Result<Option<Value>> {
        let id = keyspace.state.id;
        let cover = self.range_deletes.covering(id, key, end);
        let (mut operands, mut newest, mut base) = (Operands::default(), None, None);
        for older in self.before(id, key, end) {
            let (at, trailer, bytes) = older?;
            if cover > Some(at) {
                break;
            }
            if !is_operand(trailer) || self.merged.contains_key(&at) {
                base = Some((at, trailer, bytes));
                break;
            }
            operands.push(trailer, &bytes);
            newest.get_or_insert(at);
        }
        let value =
            match base.as_ref().and_then(|(at, trailer, bytes)| Some((*at, Entry::decode(*trailer, bytes)?)))
            {
                Some((at, Entry::Operand { .. })) => self.merged.get(&at).cloned().map(Value::lasting),
                Some((_, Entry::Value { bytes, expires_at })) => {
                    Value::unless_expired(bytes.into(), expires_at, || instant)
                }
                None if cover.is_none() => stored()?,
                _ => None,
            };
        let Some(newest) = newest else { return Ok(value) };
        let options = keyspace.options();
        let operator = options.merge_operator.as_deref();
        let merged = read::apply(operator, key, value.as_ref().map(|value| &*value.bytes), &operands)?;
        if let Some(older) = base.map(|(at, ..)| at) {
            self.merged.remove(&older);
        }
        self.merged.insert(newest, merged.clone());
        Ok(Some(Value::merged(merged, value.as_ref())))
    }
}

fn gives_value(op: &Op<'_>) -> bool {
    op.entry().and_then(Entry::bytes).is_some()
}
