//! [`TransactionRange`]: merges the stored entries of a range with the transaction's own writes, and records how far it was read.

use super::{Transaction, TransactionState};
use crate::db::Keyspace;
use crate::error::Result;
use crate::read::{Bounds, Range, Value};
use crate::write::batch::BatchPosition;
use crate::write::conflicts::ReadRange;
use esker_table::{SeqNo, Slice};
use std::iter::FusedIterator;
use std::ops::Bound::{Excluded, Included};

/// Keys and values in order, from both ends, as a [`Transaction`] sees them. The transaction may write meanwhile. The range shows
/// only the writes that were made before it.
///
/// Only the part that was iterated counts as read. So a transaction that takes the first entry of a queue does not conflict with
/// writes behind that entry. After an error, the range returns nothing more.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// db.put("draft/1", "Hello")?;
/// db.transaction(|tx| {
///     tx.put("draft/2", "World")?;
///     for pair in tx.prefix("draft/") {
///         let (key, text) = pair?;
///         tx.put([b"sent/", &key[6..]].concat(), text)?;
///         tx.delete(key)?;
///     }
///     Ok(())
/// })?;
/// assert_eq!((db.prefix("draft/").count(), db.prefix("sent/").count()), (0, 2));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct TransactionRange<'a> {
    transaction: &'a Transaction,
    keyspace: Keyspace,
    whole: ReadRange,
    /// The keys that neither end has passed.
    rest: ReadRange,
    /// The range shows the transaction's operations before this position.
    own_end: BatchPosition,
    /// The back, and then the front.
    ends: [TransactionRangeEnd; 2],
    is_done: bool,
}

#[derive(Debug, Default)]
struct TransactionRangeEnd {
    /// The stored entries, and the sequence number at which they are read.
    stored: Option<(SeqNo, Box<Range>)>,
    /// The next stored entry, if it was read already.
    next: Option<(Slice, Slice)>,
    /// Where the read set has the keys that this end has passed.
    recorded: Option<usize>,
}

impl<'a> TransactionRange<'a> {
    pub(super) fn new(
        transaction: &'a Transaction,
        keyspace: &Keyspace,
        bounds: Bounds,
    ) -> TransactionRange<'a> {
        let (is_done, whole) = (bounds.is_empty(), ReadRange::of(bounds));
        let own_end = transaction.state.borrow_mut().writes.index();
        let (keyspace, rest, ends) = (keyspace.clone(), whole.clone(), Default::default());
        TransactionRange { transaction, keyspace, whole, rest, own_end, ends, is_done }
    }

    /// The next stored key at this end, unless the other end has passed it.
    fn peek_stored(&mut self, state: &TransactionState, forward: bool) -> Result<Option<Slice>> {
        let end = &mut self.ends[usize::from(forward)];
        let seqno = state.view.snapshot.as_ref().map_or(0, |snapshot| snapshot.seqno());
        // A lock moves the snapshot forwards. The rest of the range must then be read at the new one.
        if end.stored.take_if(|(read_at, _)| *read_at != seqno).is_some() {
            end.next = None;
        }
        let open = || (seqno, Box::new(self.keyspace.range_within(self.rest.bounds(), &state.view)));
        let (_, stored) = end.stored.get_or_insert_with(open);
        if end.next.is_none() {
            end.next = if forward { stored.next() } else { stored.next_back() }.transpose()?;
        }
        Ok(end.next.as_ref().map(|(key, _)| key).filter(|key| self.rest.contains(key)).cloned())
    }

    /// Records that an end has passed `key`, or everything if there is no key.
    fn pass(&mut self, state: &mut TransactionState, key: Option<&Slice>, forward: bool) {
        let mut passed = self.whole.clone();
        match key.cloned() {
            Some(key) if forward => (passed.upper, self.rest.lower) = (Included(key.clone()), Excluded(key)),
            Some(key) => (passed.lower, self.rest.upper) = (Included(key.clone()), Excluded(key)),
            None => {}
        }
        state.reads.set_range(&self.keyspace.state, &mut self.ends[usize::from(forward)].recorded, passed);
    }

    fn find(&mut self, forward: bool) -> Result<Option<(Slice, Slice)>> {
        let transaction = self.transaction;
        transaction.check(&self.keyspace)?;
        let state = &mut *transaction.state.borrow_mut();
        transaction.begin_reading(state);
        loop {
            let own = state.writes.next_key(self.keyspace.state.id, &self.rest, forward);
            let keys = self.peek_stored(state, forward)?.into_iter().chain(own);
            let key = if forward { keys.min() } else { keys.max() };
            self.pass(state, key.as_ref(), forward);
            let Some(key) = key else { return Ok(None) };
            let stored = self.ends[usize::from(forward)].next.take_if(|(stored, _)| *stored == key);
            let stored = || Ok(stored.map(|(_, value)| Value::lasting(value)));
            if let Some(value) = state.writes.value(&self.keyspace, &key, self.own_end, stored)? {
                return Ok(Some((key, value.bytes)));
            }
        }
    }

    fn step(&mut self, forward: bool) -> Option<Result<(Slice, Slice)>> {
        let found = if self.is_done { None } else { self.find(forward).transpose() };
        self.is_done = !matches!(found, Some(Ok(_)));
        found
    }
}

impl Iterator for TransactionRange<'_> {
    type Item = Result<(Slice, Slice)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step(true)
    }
}

impl DoubleEndedIterator for TransactionRange<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.step(false)
    }
}

impl FusedIterator for TransactionRange<'_> {}
