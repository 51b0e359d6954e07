//! [`TransactionRange`]: merges the stored entries of a range with the transaction's own writes, and records
//! how far it was read.

use super::own_writes::OwnView;
use super::{Transaction, TransactionState};
use crate::api::Keyspace;
use crate::conflicts::ReadRange;
use crate::error::Result;
use crate::read::{Bounds, Cursor, Reach, Value};
use esker_table::{SeqNo, Slice};
use std::iter::FusedIterator;
use std::ops::Bound::{Excluded, Included};

/// A stretch is noted as empty if a range has stepped over this many keys in it.
const WORTH_NOTING: u32 = 2;

/// Keys and values in order, from both ends, as a [`Transaction`] sees them. The transaction may write
/// meanwhile. The range shows only the writes that were made before the range was created.
///
/// Only the part that was iterated counts as read. So a transaction that takes the first entry of a queue
/// does not conflict with writes to later keys. After an error, the range returns nothing more. A cursor also
/// gives each entry's expiry.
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
    own: OwnView,
    /// The state of each end of the iterator: index 0 is the back, and index 1 is the front.
    ends: [TransactionRangeEnd; 2],
    is_done: bool,
}

#[derive(Debug, Default)]
struct TransactionRangeEnd {
    /// The sequence number and the instant at which this end reads, and its cursor over the stored entries.
    stored: Option<((SeqNo, u64), Box<Cursor>)>,
    /// The key of the next stored entry, if the cursor stands on it already.
    next: Option<Slice>,
    /// The number, in the transaction's read set, of the key range that this end has passed.
    recorded: Option<usize>,
}

impl<'a> TransactionRange<'a> {
    pub(super) fn new(
        transaction: &'a Transaction,
        keyspace: &Keyspace,
        bounds: Bounds,
    ) -> TransactionRange<'a> {
        let own = transaction.own_view();
        TransactionRange::showing(transaction, keyspace, bounds, own)
    }

    /// A range that shows the transaction's writes of `own`.
    pub(super) fn showing(
        transaction: &'a Transaction,
        keyspace: &Keyspace,
        bounds: Bounds,
        own: OwnView,
    ) -> TransactionRange<'a> {
        let (is_done, whole) = (bounds.is_empty(), ReadRange::of(bounds));
        let (keyspace, rest, ends) = (keyspace.clone(), whole.clone(), Default::default());
        TransactionRange { transaction, keyspace, whole, rest, own, ends, is_done }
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
        let narrower =
            TransactionRange::showing(self.transaction, &self.keyspace, narrow(self.rest.bounds()), self.own);
        TransactionRange { is_done: self.is_done || narrower.is_done, ..narrower }
    }

    /// The next stored key at this end, unless the other end has passed it.
    fn peek_stored(&mut self, state: &TransactionState, forward: bool) -> Result<Option<Slice>> {
        let end = &mut self.ends[usize::from(forward)];
        let moment =
            (state.view.snapshot.as_ref().map_or(0, |snapshot| snapshot.seqno()), state.reads.instant);
        // A lock moves the snapshot forwards. The rest of the range must then be read at the new one.
        if end.stored.take_if(|(read_at, _)| *read_at != moment).is_some() {
            end.next = None;
        }
        let cursor = match &mut end.stored {
            Some((_, cursor)) => cursor,
            none => {
                let bounds = self.rest.bounds();
                let (layers, point) = self.keyspace.cursor_parts(Reach::Within(&bounds), &state.view)?;
                let cursor = Cursor::at(layers, point, bounds, &state.view);
                &mut none.insert((moment, Box::new(cursor))).1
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

    /// Records in the read set that one end has advanced past `key`, or over the whole range if `key` is
    /// `None`.
    fn pass(&mut self, state: &mut TransactionState, key: Option<&Slice>, forward: bool) {
        let mut passed = self.whole.clone();
        match key.cloned() {
            Some(key) if forward => (passed.upper, self.rest.lower) = (Included(key.clone()), Excluded(key)),
            Some(key) => (passed.lower, self.rest.upper) = (Included(key.clone()), Excluded(key)),
            None => {}
        }
        if self.transaction.is_serializable() {
            state.reads.set_range(
                &self.keyspace.state,
                &mut self.ends[usize::from(forward)].recorded,
                passed,
            );
        }
    }

    /// Moves one end over the stretches that are known to be empty. Returns whether there was any.
    fn jump(&mut self, state: &TransactionState, forward: bool) -> bool {
        let mut has_jumped = false;
        while let Some(empty) = state.writes.empty_at(self.keyspace.state.id, &self.rest, self.own, forward) {
            match (forward, empty.upper.clone()) {
                (true, Some(end)) => self.rest.lower = Included(end),
                (true, None) => self.rest.upper = Excluded(Slice::new()),
                (false, _) => self.rest.upper = Excluded(empty.lower.clone().unwrap_or_default()),
            }
            let end = &mut self.ends[usize::from(forward)];
            (end.stored, end.next, has_jumped) = (None, None, true);
        }
        has_jumped
    }

    fn find(&mut self, forward: bool) -> Result<Option<(Slice, Value)>> {
        let (transaction, id) = (self.transaction, self.keyspace.state.id);
        transaction.check(&self.keyspace)?;
        let state = &mut *transaction.state();
        state.writes.check(self.own)?;
        transaction.begin_reading(state);
        // The keys without a value, and the rest of the range before the first of them.
        let (mut passed, mut stretch) = (0u32, (self.own.end.count > 0).then(|| self.rest.clone()));
        let found = loop {
            if self.jump(state, forward) {
                passed = passed.max(WORTH_NOTING);
            }
            let own = state.writes.next_key(id, &self.rest, forward)?;
            let keys = self.peek_stored(state, forward)?.into_iter().chain(own);
            let key = if forward { keys.min() } else { keys.max() };
            self.pass(state, key.as_ref(), forward);
            let Some(key) = key else { break None };
            let (stored, moment) = (self.take_stored(&key, forward), (self.own.end, state.reads.instant));
            if let Some(value) = state.writes.value(&self.keyspace, &key, moment, || Ok(stored))? {
                if transaction.is_serializable() {
                    state.reads.note_expiry(&self.keyspace.state, &key, &value);
                }
                break Some((key, value));
            }
            passed = passed.saturating_add(1);
        };
        if let Some(stretch) = stretch.as_mut()
            && passed >= WORTH_NOTING
        {
            if let Some((key, _)) = &found {
                *if forward { &mut stretch.upper } else { &mut stretch.lower } = Excluded(key.clone());
            }
            state.writes.note_empty(id, stretch.bounds(), self.own, passed);
        }
        Ok(found)
    }

    pub(super) fn step(&mut self, forward: bool) -> Option<Result<(Slice, Value)>> {
        let found = if self.is_done { None } else { self.find(forward).transpose() };
        self.is_done = !matches!(found, Some(Ok(_)));
        found
    }
}

impl Iterator for TransactionRange<'_> {
    type Item = Result<(Slice, Slice)>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.step(true)?.map(|(key, value)| (key, value.bytes)))
    }
}

impl DoubleEndedIterator for TransactionRange<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(self.step(false)?.map(|(key, value)| (key, value.bytes)))
    }
}

impl FusedIterator for TransactionRange<'_> {}
