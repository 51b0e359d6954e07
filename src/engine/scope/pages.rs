//! [`Pages`]: what the ranges of all scopes have in common.

use crate::error::Result;
use crate::read::Range;
use crate::transaction::TransactionRange;
use esker_table::Slice;

/// The methods of [`Range`], for code that works in any scope.
pub trait Pages: DoubleEndedIterator<Item = Result<(Slice, Slice)>> {
    /// See [`Range::after`].
    #[must_use]
    fn after(self, key: impl AsRef<[u8]>) -> Self;

    /// See [`Range::before`].
    #[must_use]
    fn before(self, key: impl AsRef<[u8]>) -> Self;

    /// See [`Range::keys`]. The range of a transaction reads the values all the same.
    fn keys(self) -> impl DoubleEndedIterator<Item = Result<Slice>>
    where
        Self: Sized,
    {
        self.map(|pair| Ok(pair?.0))
    }
}

impl Pages for Range {
    fn after(self, key: impl AsRef<[u8]>) -> Self {
        self.after(key)
    }

    fn before(self, key: impl AsRef<[u8]>) -> Self {
        self.before(key)
    }

    fn keys(self) -> impl DoubleEndedIterator<Item = Result<Slice>> {
        self.keys()
    }
}

impl Pages for TransactionRange<'_> {
    fn after(self, key: impl AsRef<[u8]>) -> Self {
        self.after(key)
    }

    fn before(self, key: impl AsRef<[u8]>) -> Self {
        self.before(key)
    }
}
