//! [`TransactionRange`]: merges the stored entries of a range with the transaction's own writes, and records how far it was read.

use super::{Transaction, TransactionState};
use crate::db::Keyspace;
use crate::error::Result;
use crate::read::{Bounds, Cursor, Value};
use crate::write::batch::BatchPosition;
use crate::write::conflicts::ReadRange;
use esker_table::{SeqNo, Slice};
use std::iter::FusedIterator;
use std::ops::Bound::{Excluded, Included};

/// Keys and values in order, from both ends, as a [`Transaction`] sees them. The transaction may write meanwhile. The range shows
/// only the writes that were made before the range was created.
///
/// Only the part that was iterated counts as read. So a transaction that takes the first entry of a queue does not conflict
/// with writes to later keys. After an error, the range returns nothing more. Use [`Transaction::get_expiring`] to get an
/// entry's expiry.
///
/// A range steps over each key that the transaction itself has deleted. So to take many entries in one transaction, iterate over
/// one range instead of asking for the first entry again and again.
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
    /// The state of each end of the iterator: index 0 is the back, and index 1 is the front.
    ends: [TransactionRangeEnd; 2],
    is_done: bool,
}

#[derive(Debug, Default)]
struct TransactionRangeEnd {
    /// The sequence number at which this end reads, and its cursor over the stored entries.
    stored: Option<(SeqNo, Box<Cursor>)>,
    /// The key of the next stored entry, if the cursor stands on it already.
    next: Option<Slice>,
    /// The index, in the transaction's read set, of the key range that this end has passed.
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

    /// Leaves out `key` and all keys before it, like [`Range::after`](crate::Range::after).
    #[must_use]
    pub fn after(self, key: impl AsRef<[u8]>) -> TransactionRange<'a> {
        self.narrowed(|bounds| bounds.after(key.as_ref()))
    }

    /// Leaves out `key` and all keys after it, like [`Range::before`](crate::Range::before).
    #[must_use]
    pub fn before(self, key: impl AsRef<[u8]>) -> TransactionRange<'a> {
        self.narrowed(|bounds| bounds.before(key.as_ref()))
    }

    fn narrowed(self, narrow: impl FnOnce(Bounds) -> Bounds) -> TransactionRange<'a> {
        let narrower = TransactionRange::new(self.transaction, &self.keyspace, narrow(self.rest.bounds()));
        TransactionRange { own_end: self.own_end, is_done: self.is_done || narrower.is_done, ..narrower }
    }

    /// The next stored key at this end, unless the other end has passed it.
    fn peek_stored(&mut self, state: &TransactionState, forward: bool) -> Result<Option<Slice>> {
        let end = &mut self.ends[usize::from(forward)];
        let seqno = state.view.snapshot.as_ref().map_or(0, |snapshot| snapshot.seqno());
        // A lock moves the snapshot forwards. The rest of the range must then be read at the new one.
        if end.stored.take_if(|(read_at, _)| *read_at != seqno).is_some() {
            end.next = None;
        }
        let cursor = match &mut end.stored {
            Some((_, cursor)) => cursor,
            none => {
                let (layers, _) = self.keyspace.cursor_parts(&state.view)?;
                // Prefer the shared list of gaps (known series of deletes that scans skip) to the snapshot's own list, which
                // starts empty. With an empty list, each transaction that takes the first entry of a queue would step over all
                // earlier deletes.
                let own_gaps = state.view.snapshot.clone().filter(|_| !layers.has_memtables_since(seqno));
                let cursor = Cursor::new(layers, seqno, self.rest.bounds(), &state.view, own_gaps);
                &mut none.insert((seqno, Box::new(cursor))).1
            }
        };
        if end.next.is_none() && if forward { cursor.next() } else { cursor.prev() }? {
            end.next = Some(cursor.key().into());
        }
        Ok(end.next.clone().filter(|key| self.rest.contains(key)))
    }

    /// Takes the next stored entry at this end if it has this key.
    fn take_stored(&mut self, key: &Slice, forward: bool) -> Option<Value> {
        let end = &mut self.ends[usize::from(forward)];
        end.next.take_if(|next| next == key)?;
        end.stored.as_ref().map(|(_, cursor)| cursor.expiring_value())
    }

    /// Records in the read set that one end has advanced past `key`, or over the whole range if `key` is `None`.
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
            let stored = self.take_stored(&key, forward);
            let stored =
                || Ok(stored.inspect(|value| state.reads.note_expiry(&self.keyspace.state, &key, value)));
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
