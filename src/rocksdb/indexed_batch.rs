//! [`IndexedBatch`]: a batch with an index, by which a program or a transaction reads what it has written.

use crate::batch::{Batch, Write};
use crate::family::Family;
use crate::status::{Code, Result, Status};
use esker::Slice;
use esker::operator::MergeOperator;
use std::collections::BTreeMap;
use std::ops::Bound::{self, Unbounded};

/// A batch that can be read. [`Iter::with_writes`](crate::Iter::with_writes) shows it above a store.
#[derive(Debug, Default)]
pub struct IndexedBatch {
    pub(crate) batch: Batch,
    /// The offsets of the operations, by family and key. Those from `indexed` on are added when somebody
    /// reads.
    index: BTreeMap<u32, BTreeMap<Slice, Vec<usize>>>,
    offsets: Vec<usize>,
    indexed: usize,
}

impl IndexedBatch {
    /// Its operations.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// Adds an operation. After a range delete, the write of the batch fails.
    pub fn add(&mut self, write: Write, family: u32, key: &[u8], value: &[u8]) {
        match write {
            Write::DeleteRange => {
                return self.refuse(Status::refused("range deletes in a batch with an index"));
            }
            Write::LogData => {}
            _ => self.offsets.push(self.batch.data().len()),
        }
        self.batch.add(write, family, key, value);
    }

    /// Makes the write of the batch fail.
    pub fn refuse(&mut self, status: Status) {
        self.batch.refuse(status);
    }

    /// Sets a savepoint.
    pub fn set_savepoint(&mut self) {
        self.batch.set_savepoint();
    }

    /// Removes all operations and savepoints.
    pub fn clear(&mut self) {
        self.batch.clear();
        self.offsets.clear();
        (self.index, self.indexed) = Default::default();
    }

    /// Undoes the writes since the batch's newest savepoint, and removes that. `NotFound` if there is none.
    pub fn roll_back(&mut self) -> Result<()> {
        let end = self.batch.savepoint().unwrap_or(usize::MAX);
        while let Some(offset) = self.offsets.pop_if(|offset| *offset >= end) {
            if self.offsets.len() >= self.indexed {
                continue;
            }
            let Some(op) = self.batch.op_at(offset) else {
                continue;
            };
            let keys = self.index.entry(op.family).or_default();
            if keys.get_mut(op.key).is_some_and(|offsets| offsets.pop().is_some() && offsets.is_empty()) {
                keys.remove(op.key);
            }
        }
        self.indexed = self.indexed.min(self.offsets.len());
        self.batch.pop_savepoint(true)
    }

    fn catch_up(&mut self) {
        for &offset in &self.offsets[self.indexed..] {
            let Some(op) = self.batch.op_at(offset) else { continue };
            self.index.entry(op.family).or_default().entry(op.key.into()).or_default().push(offset);
        }
        self.indexed = self.offsets.len();
    }

    /// The first written key from `from` on, in one direction.
    pub(crate) fn key_from(&mut self, family: u32, from: Bound<&[u8]>, forward: bool) -> Option<Slice> {
        self.catch_up();
        let keys = self.index.get(&family)?;
        let found = if forward {
            keys.range::<[u8], _>((from, Unbounded)).next()
        } else {
            keys.range::<[u8], _>((Unbounded, from)).next_back()
        };
        found.map(|(key, _)| key.clone())
    }

    /// The value of a key after these writes. `before` gives the value without them.
    pub fn value(
        &mut self,
        family: &Family,
        key: &[u8],
        before: impl FnOnce() -> Result<Option<Slice>>,
    ) -> Result<Option<Slice>> {
        self.value_in(family.id(), family.operator.as_deref(), key, |_| before())
    }

    /// The value of a key by these writes alone. `MergeInProgress` if they have only operands for it.
    pub fn own_value(&mut self, family: Option<&Family>, key: &[u8]) -> Result<Option<Slice>> {
        let before =
            |has_operands| match has_operands {
                true => Err(Code::MergeInProgress
                    .with("the batch has only operands for the key; read it with the store")),
                false => Ok(None),
            };
        self.value_in(
            family.map_or(0, Family::id),
            family.and_then(|family| family.operator.as_deref()),
            key,
            before,
        )
    }

    /// `before` is told whether there are operands above its value.
    fn value_in(
        &mut self,
        family: u32,
        operator: Option<&dyn MergeOperator>,
        key: &[u8],
        before: impl FnOnce(bool) -> Result<Option<Slice>>,
    ) -> Result<Option<Slice>> {
        self.catch_up();
        let Some(offsets) = self.index.get(&family).and_then(|keys| keys.get(key)) else {
            return before(false);
        };
        let mut newest_first = offsets.iter().rev().filter_map(|&offset| self.batch.op_at(offset)).peekable();
        let mut operands = Vec::from_iter(std::iter::from_fn(|| {
            Some(newest_first.next_if(|op| op.write == Write::Merge)?.value)
        }));
        let value = match newest_first.next() {
            Some(op) => (op.write == Write::Put).then(|| op.value.into()),
            None => before(true)?,
        };
        if operands.is_empty() {
            return Ok(value);
        }
        operands.reverse();
        let operator = operator.ok_or_else(|| {
            Code::InvalidArgument.with("the batch has operands; name a column family with a merge operator")
        })?;
        let merged = operator.merge(key, value.as_deref(), &operands);
        merged
            .map(|value| Some(value.into()))
            .map_err(|what| Code::Corruption.with(format!("Merge operator failed: {what}")))
    }
}
