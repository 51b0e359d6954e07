//! [`OwnWrites`]: the batch of a transaction, with an index by which the transaction reads it.

use crate::batch::{Batch, Write};
use crate::family::Family;
use crate::status::{Code, Result};
use esker::Slice;
use std::collections::BTreeMap;
use std::ops::Bound::{self, Unbounded};

#[derive(Debug, Default)]
pub(crate) struct OwnWrites {
    pub(crate) batch: Batch,
    /// The offsets of the operations, by family and key. Those from `indexed` on are added when somebody reads.
    index: BTreeMap<u32, BTreeMap<Slice, Vec<usize>>>,
    offsets: Vec<usize>,
    indexed: usize,
}

impl OwnWrites {
    pub(crate) fn add(&mut self, write: Write, family: u32, key: &[u8], value: &[u8]) {
        self.offsets.push(self.batch.data().len());
        self.batch.add(write, family, key, value);
    }

    pub(crate) fn clear(&mut self) {
        self.batch.clear();
        self.offsets.clear();
        (self.index, self.indexed) = Default::default();
    }

    /// Undoes the writes since the batch's newest savepoint.
    pub(crate) fn roll_back(&mut self) -> Result<()> {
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
    pub(crate) fn value(
        &mut self,
        family: &Family,
        key: &[u8],
        before: impl FnOnce() -> Result<Option<Slice>>,
    ) -> Result<Option<Slice>> {
        self.catch_up();
        let Some(offsets) = self.index.get(&family.id()).and_then(|keys| keys.get(key)) else {
            return before();
        };
        let mut newest_first = offsets.iter().rev().filter_map(|&offset| self.batch.op_at(offset)).peekable();
        let mut operands = Vec::from_iter(std::iter::from_fn(|| {
            Some(newest_first.next_if(|op| op.write == Write::Merge)?.value)
        }));
        let value = match newest_first.next() {
            Some(op) => (op.write == Write::Put).then(|| op.value.into()),
            None => before()?,
        };
        if operands.is_empty() {
            return Ok(value);
        }
        operands.reverse();
        let Some(operator) = &family.operator else {
            return Ok(value);
        };
        let merged = operator.merge(key, value.as_deref(), &operands);
        merged
            .map(|value| Some(value.into()))
            .map_err(|what| Code::Corruption.with(format!("Merge operator failed: {what}")))
    }
}
