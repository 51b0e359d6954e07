//! [`TransactionCursor`]: a cursor, made of the ranges of a transaction.

use super::own_writes::OwnView;
use super::{Transaction, TransactionRange};
use crate::api::Keyspace;
use crate::error::{Error, Result};
use crate::read::{Bounds, Cursor, Position, Value};
use esker_table::Slice;
use std::ops::Bound::{Included, Unbounded};
use std::time::SystemTime;

/// A [`Cursor`] over the keys that a [`Transaction`] sees.
///
/// Like a [`TransactionRange`], it shows only the transaction's writes from before it was made. Only the keys
/// that it has passed count as read.
pub type TransactionCursor<'a> = Cursor<InTransaction<'a>>;

/// The position of a [`TransactionCursor`].
pub struct InTransaction<'a> {
    transaction: &'a Transaction,
    keyspace: Keyspace,
    own: OwnView,
    /// The direction of the last move, and the rest of the keys that way.
    ahead: Option<(bool, TransactionRange<'a>)>,
    current: Option<(Slice, Value)>,
    failed: Option<Error>,
}

impl<'a> InTransaction<'a> {
    pub(crate) fn cursor(transaction: &'a Transaction, keyspace: &Keyspace) -> Result<TransactionCursor<'a>> {
        transaction.check(keyspace)?;
        let own = transaction.own_view();
        Ok(Cursor(InTransaction {
            transaction,
            keyspace: keyspace.clone(),
            own,
            ahead: None,
            current: None,
            failed: None,
        }))
    }

    fn enter(&mut self, bounds: Bounds, forward: bool) -> Result<bool> {
        let range = TransactionRange::showing(self.transaction, &self.keyspace, bounds, self.own);
        (self.ahead, self.failed) = (Some((forward, range)), None);
        self.step(forward)
    }

    fn step(&mut self, forward: bool) -> Result<bool> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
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
}

impl Position for InTransaction<'_> {
    fn seek_first(&mut self) -> Result<bool> {
        self.enter(Bounds::all(), true)
    }

    fn seek_last(&mut self) -> Result<bool> {
        self.enter(Bounds::all(), false)
    }

    fn seek(&mut self, key: &[u8]) -> Result<bool> {
        self.enter(Bounds::new(Included(key), Unbounded), true)
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool> {
        self.enter(Bounds::new(Unbounded, Included(key)), false)
    }

    fn next(&mut self) -> Result<bool> {
        self.step(true)
    }

    fn prev(&mut self) -> Result<bool> {
        self.step(false)
    }

    fn valid(&self) -> bool {
        self.current.is_some()
    }

    fn key(&self) -> &[u8] {
        self.current.as_ref().map_or(&[], |(key, _)| key)
    }

    fn value(&self) -> &[u8] {
        self.current.as_ref().map_or(&[], |(_, value)| &value.bytes)
    }

    fn value_slice(&self) -> Slice {
        self.current.as_ref().map(|(_, value)| value.bytes.clone()).unwrap_or_default()
    }

    fn expires_at(&self) -> Option<SystemTime> {
        let (_, value) = self.current.clone()?;
        self.keyspace.with_expiry(value).1
    }
}
