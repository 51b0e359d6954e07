//! [`TransactionCursor`]: a cursor, made of the ranges of a transaction.

use super::own_writes::OwnView;
use super::{Transaction, TransactionRange};
use crate::api::Keyspace;
use crate::error::{Error, Result};
use crate::read::{Bounds, Value};
use esker_table::Slice;
use std::fmt;
use std::ops::Bound::{Included, Unbounded};
use std::time::SystemTime;

/// A position among the keys that a [`Transaction`] sees. It moves like a [`Cursor`](crate::Cursor), and has
/// its errors.
///
/// Like a [`TransactionRange`], it shows only the transaction's writes from before it was made. Only the keys
/// that it has passed count as read.
pub struct TransactionCursor<'a> {
    transaction: &'a Transaction,
    keyspace: Keyspace,
    own: OwnView,
    /// The direction of the last move, and the rest of the keys that way.
    ahead: Option<(bool, TransactionRange<'a>)>,
    current: Option<(Slice, Value)>,
    failed: Option<Error>,
}

#[allow(clippy::missing_errors_doc, clippy::should_implement_trait)]
impl<'a> TransactionCursor<'a> {
    pub(crate) fn new(transaction: &'a Transaction, keyspace: &Keyspace) -> Result<TransactionCursor<'a>> {
        transaction.check(keyspace)?;
        let own = transaction.state().writes.view();
        Ok(TransactionCursor {
            transaction,
            keyspace: keyspace.clone(),
            own,
            ahead: None,
            current: None,
            failed: None,
        })
    }

    fn enter(&mut self, bounds: Bounds, forward: bool) -> Result<bool> {
        let range = TransactionRange::showing(self.transaction, &self.keyspace, bounds, self.own);
        (self.ahead, self.failed) = (Some((forward, range)), None);
        self.step(forward)
    }

    fn step(&mut self, forward: bool) -> Result<bool> {
        self.failed.clone().map_or(Ok(()), Err)?;
        let Some((_, range)) = self.ahead.as_mut().filter(|(way, _)| *way == forward) else {
            let bounds = match (&self.current, forward) {
                (None, _) => Bounds::all(),
                (Some((key, _)), true) => Bounds::all().after(key),
                (Some((key, _)), false) => Bounds::all().before(key),
            };
            return self.enter(bounds, forward);
        };
        self.current = None;
        self.current =
            range.step(forward).transpose().inspect_err(|error| self.failed = Some(error.clone()))?;
        Ok(self.valid())
    }

    /// Goes to the first key.
    pub fn seek_first(&mut self) -> Result<bool> {
        self.enter(Bounds::all(), true)
    }

    /// Goes to the last key.
    pub fn seek_last(&mut self) -> Result<bool> {
        self.enter(Bounds::all(), false)
    }

    /// Goes to the first key at or after `key`.
    pub fn seek(&mut self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.enter(Bounds::new(Included(key.as_ref()), Unbounded), true)
    }

    /// Goes to the last key at or before `key`.
    pub fn seek_for_prev(&mut self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.enter(Bounds::new(Unbounded, Included(key.as_ref())), false)
    }

    /// Goes to the next key.
    pub fn next(&mut self) -> Result<bool> {
        self.step(true)
    }

    /// Goes to the previous key.
    pub fn prev(&mut self) -> Result<bool> {
        self.step(false)
    }

    /// Whether the cursor stands on an entry.
    pub fn valid(&self) -> bool {
        self.current.is_some()
    }

    /// The current key. Empty if the cursor stands on no entry.
    pub fn key(&self) -> &[u8] {
        self.current.as_ref().map_or(&[], |(key, _)| key)
    }

    /// The current value. Empty if the cursor stands on no entry.
    pub fn value(&self) -> &[u8] {
        self.current.as_ref().map_or(&[], |(_, value)| &value.bytes)
    }

    /// The value as a [`Slice`] that outlives the next move.
    pub fn value_slice(&self) -> Slice {
        self.current.as_ref().map(|(_, value)| value.bytes.clone()).unwrap_or_default()
    }

    /// When the current entry expires. `None` if it does not, or if the cursor stands on no entry.
    pub fn expires_at(&self) -> Option<SystemTime> {
        let (_, value) = self.current.clone()?;
        self.keyspace.with_expiry(value).1
    }
}

impl fmt::Debug for TransactionCursor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionCursor")
            .field("key", &self.current.as_ref().map(|(key, _)| key))
            .finish_non_exhaustive()
    }
}
