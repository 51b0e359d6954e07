//! [`Pairs`] and [`TypedCursor`]: the ranges and cursors of a typed keyspace.

use super::key::{self, AsKey, Key, KeyWriter};
use super::value::Value;
use crate::error::{Error, Result};
use crate::read::{Cursor, Position, Range, Stored};
use crate::scope::Pages;
use esker_table::Slice;
use std::fmt;
use std::marker::PhantomData;

/// Names types that are not held, so they decide nothing about `Send` and `Sync`.
pub(super) type Types<K, V> = PhantomData<fn(&K, &V)>;

#[inline]
pub(super) fn key_of<K: Key>(bytes: &[u8]) -> Result<K> {
    key::decode(bytes)
        .ok_or_else(|| undecodable(bytes, format!("it is not a key of the type `{}`", K::name())))
}

#[inline]
pub(super) fn value_of<V: Value + ?Sized>(key: &[u8], bytes: Slice) -> Result<V::Read> {
    V::decode(bytes)
        .map_err(|why| undecodable(key, format!("its value is not of the type `{}`: {why}", V::name())))
}

#[inline]
pub(super) fn pair_of<K: Key, V: Value + ?Sized>((key, value): (Slice, Slice)) -> Result<(K, V::Read)> {
    Ok((key_of(&key)?, value_of::<V>(&key, value)?))
}

#[cold]
fn undecodable(key: &[u8], what: String) -> Error {
    Error::Undecodable { key: key.to_vec(), what }
}

/// The pairs of a range, from both ends, like a [`Range`]. It goes on after a pair that is `Undecodable`.
pub struct Pairs<K, V: ?Sized, R = Range>(pub(super) R, pub(super) Types<K, V>);

impl<K, V: ?Sized, R: Pages> Pairs<K, V, R> {
    /// Only the keys. The values are not decoded.
    pub fn keys(self) -> impl DoubleEndedIterator<Item = Result<K>>
    where
        K: Key,
    {
        self.0.keys().map(|key| key_of(&key?))
    }

    /// Leaves out `key` and all keys before it. Pass the last key of a page to get the next page.
    #[must_use]
    pub fn after(self, key: impl AsKey<K>) -> Self {
        Pairs(self.0.after(KeyWriter::of(&key)), PhantomData)
    }

    /// Leaves out `key` and all keys after it.
    #[must_use]
    pub fn before(self, key: impl AsKey<K>) -> Self {
        Pairs(self.0.before(KeyWriter::of(&key)), PhantomData)
    }
}

impl<K: Key, V: Value + ?Sized, R: Pages> Iterator for Pairs<K, V, R> {
    type Item = Result<(K, V::Read)>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        Some(self.0.next()?.and_then(pair_of::<K, V>))
    }
}

impl<K: Key, V: Value + ?Sized, R: Pages> DoubleEndedIterator for Pairs<K, V, R> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(self.0.next_back()?.and_then(pair_of::<K, V>))
    }
}

impl<K, V: ?Sized, R: fmt::Debug> fmt::Debug for Pairs<K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A position among the keys, which moves like a [`Cursor`] and has its errors. It decodes only what you ask
/// for.
pub struct TypedCursor<K, V: ?Sized, P = Stored>(pub(super) Cursor<P>, pub(super) Types<K, V>);

#[allow(clippy::missing_errors_doc, clippy::should_implement_trait)]
impl<K: Key, V: Value + ?Sized, P: Position> TypedCursor<K, V, P> {
    /// Goes to the first key.
    pub fn seek_first(&mut self) -> Result<bool> {
        self.0.seek_first()
    }

    /// Goes to the last key.
    pub fn seek_last(&mut self) -> Result<bool> {
        self.0.seek_last()
    }

    /// Goes to the first key at or after `key`.
    pub fn seek(&mut self, key: impl AsKey<K>) -> Result<bool> {
        self.0.seek(KeyWriter::of(&key))
    }

    /// Goes to the last key at or before `key`.
    pub fn seek_for_prev(&mut self, key: impl AsKey<K>) -> Result<bool> {
        self.0.seek_for_prev(KeyWriter::of(&key))
    }

    /// Goes to the next key.
    pub fn next(&mut self) -> Result<bool> {
        self.0.next()
    }

    /// Goes to the previous key.
    pub fn prev(&mut self) -> Result<bool> {
        self.0.prev()
    }

    /// The current key. `None` if the cursor stands on no entry.
    pub fn key(&self) -> Result<Option<K>> {
        self.0.valid().then(|| key_of(self.0.key())).transpose()
    }

    /// The current value. `None` if the cursor stands on no entry.
    pub fn value(&self) -> Result<Option<V::Read>> {
        self.0.valid().then(|| value_of::<V>(self.0.key(), self.0.value_slice())).transpose()
    }

    /// The cursor over the bytes, which also knows when the entry expires.
    pub fn raw(&self) -> &Cursor<P> {
        &self.0
    }
}

impl<K, V: ?Sized, P: Position> fmt::Debug for TypedCursor<K, V, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
