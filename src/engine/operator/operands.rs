//! [`Operands`]: the operands of one key that a read or a compaction has collected.
//!
//! An operand must be applied exactly once. But after a repair, a store may hold it twice: as it was written,
//! and inside of a combined operand or a value. So each entry says which writes it contains. It contains all
//! writes of its key from its [oldest sequence number](oldest_seqno) up to its own.

use super::MergeOperator;
use crate::entry::{Entry, oldest_seqno};
use esker_table::{SeqNo, Trailer};
use std::ops::Range;

/// Operands of one key, newest first.
#[derive(Debug, Default)]
pub(crate) struct Operands {
    /// The trailer of each operand, and where its stored value is in `bytes`.
    list: Vec<(Trailer, Range<usize>)>,
    bytes: Vec<u8>,
}

impl Operands {
    /// The *weight* of an operand of `len` bytes: about the memory that it takes in a memtable, and a measure
    /// of the work of reading it.
    pub(crate) fn weight_of(len: usize) -> usize {
        len + 64
    }

    /// The [weight](Operands::weight_of) of all operands.
    pub(crate) fn weight(&self) -> usize {
        self.bytes.len() + self.list.len() * Operands::weight_of(0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.list.clear();
        self.bytes.clear();
    }

    /// The operands as they are stored, newest first.
    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = (Trailer, &[u8])> {
        self.list.iter().map(|(trailer, range)| (*trailer, &self.bytes[range.clone()]))
    }

    /// The sequence number of the newest operand. 0 if there is none.
    pub(crate) fn newest(&self) -> SeqNo {
        self.list.first().map_or(0, |(trailer, _)| trailer.seqno())
    }

    /// The sequence number of the oldest write that the operands contain.
    pub(crate) fn oldest(&self) -> Option<SeqNo> {
        self.entries().next_back().map(|(trailer, stored)| oldest_seqno(trailer, stored))
    }

    /// Adds the next older operand, unless the operands collected so far already include it.
    pub(crate) fn push(&mut self, trailer: Trailer, stored: &[u8]) {
        if self.oldest().is_some_and(|oldest| oldest <= oldest_seqno(trailer, stored)) {
            return;
        }
        self.keep_after(trailer.seqno());
        let start = self.bytes.len();
        self.bytes.extend_from_slice(stored);
        self.list.push((trailer, start..self.bytes.len()));
    }

    /// Removes the operands with sequence numbers up to `seqno`, because the entry at `seqno` already
    /// includes them.
    pub(crate) fn keep_after(&mut self, seqno: SeqNo) {
        while let Some((_, range)) = self.list.pop_if(|(trailer, _)| trailer.seqno() <= seqno) {
            self.bytes.truncate(range.start);
        }
    }

    fn oldest_first(&self) -> Vec<&[u8]> {
        self.entries().rev().filter_map(|(trailer, stored)| Entry::decode(trailer, stored)?.bytes()).collect()
    }

    /// Applies the operands to a value. There must be at least one.
    pub(crate) fn apply(
        &self,
        operator: &dyn MergeOperator,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Vec<u8>, String> {
        operator.merge(key, value, &self.oldest_first())
    }

    /// Combines all operands into one entry. Returns `None` if there are fewer than two, or if the operator
    /// cannot combine them.
    pub(crate) fn combine(&self, operator: &dyn MergeOperator, key: &[u8]) -> Option<(Trailer, Vec<u8>)> {
        let oldest = self.oldest().filter(|_| self.list.len() > 1)?;
        let bytes = operator.combine(key, &self.oldest_first())?;
        let (kind, stored) = Entry::Operand { bytes: &bytes[..], oldest: Some(oldest) }.encode();
        Some((Trailer::new(self.newest(), kind), stored.into_owned()))
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::operator::Append;

    fn collected(entries: &[(SeqNo, Option<SeqNo>, &str)]) -> Operands {
        let mut operands = Operands::default();
        for &(seqno, oldest, text) in entries {
            let (kind, stored) = Entry::Operand { bytes: text.as_bytes(), oldest }.encode();
            operands.push(Trailer::new(seqno, kind), &stored);
        }
        operands
    }

    #[test]
    fn a_write_that_is_stored_twice_counts_once() {
        let histories: [&[_]; 4] = [
            &[(9, None, "c"), (7, None, "b"), (7, None, "b"), (5, None, "a")],
            &[(9, Some(7), "bc"), (9, None, "c"), (7, None, "b"), (5, None, "a")],
            &[(9, None, "c"), (7, None, "b"), (7, Some(5), "ab"), (5, None, "a")],
            &[(9, None, "c"), (7, None, "b"), (9, Some(5), "abc")],
        ];
        for history in histories {
            let operands = collected(history);
            assert_eq!(operands.apply(&Append, b"k", Some(b">")).unwrap(), b">abc", "{history:?}");
            assert_eq!((operands.newest(), operands.oldest()), (9, Some(5)));
        }
    }
}
