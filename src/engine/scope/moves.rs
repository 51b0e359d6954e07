//! [`Pages`] and [`Seek`]: what the ranges and the cursors of all scopes have in common.

use crate::error::Result;
use crate::read::{Cursor, Range};
use crate::transaction::{TransactionCursor, TransactionRange};
use esker_table::Slice;
use std::time::SystemTime;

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

macro_rules! seek {
    ($(fn $name:ident($($mut:ident)?; $this:ident $(, $key:ident)?) -> $result:ty;)*) => {
        /// The methods of [`Cursor`], for code that works in any scope.
        #[allow(clippy::missing_errors_doc)]
        pub trait Seek {
            $(
                #[doc = concat!("See [`Cursor::", stringify!($name), "`].")]
                fn $name(&$($mut)? $this $(, $key: impl AsRef<[u8]>)?) -> $result;
            )*
        }

        impl Seek for Cursor {
            $(#[inline] fn $name(&$($mut)? $this $(, $key: impl AsRef<[u8]>)?) -> $result { Self::$name($this $(, $key)?) })*
        }

        impl Seek for TransactionCursor<'_> {
            $(fn $name(&$($mut)? $this $(, $key: impl AsRef<[u8]>)?) -> $result { Self::$name($this $(, $key)?) })*
        }
    };
}

seek! {
    fn seek_first(mut; self) -> Result<bool>;
    fn seek_last(mut; self) -> Result<bool>;
    fn seek(mut; self, key) -> Result<bool>;
    fn seek_for_prev(mut; self, key) -> Result<bool>;
    fn next(mut; self) -> Result<bool>;
    fn prev(mut; self) -> Result<bool>;
    fn valid(; self) -> bool;
    fn key(; self) -> &[u8];
    fn value(; self) -> &[u8];
    fn value_slice(; self) -> Slice;
    fn expires_at(; self) -> Option<SystemTime>;
}
