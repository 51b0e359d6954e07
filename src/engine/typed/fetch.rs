//! [`TypedFetch`]: a typed get that does not block its caller.

use super::key::{AsKey, Key, KeyWriter};
use super::keyspace::Typed;
use super::pairs::{Types, value_of};
use super::value::Value;
use crate::api::Fetch;
use crate::error::Result;
use crate::read::ReadOptions;
use crate::scope::Scoped;
use esker_table::Slice;
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A [`Fetch`] whose output is that of [`Typed::get`].
#[must_use = "await it, or ask `if_ready`"]
pub struct TypedFetch<V: ?Sized> {
    fetch: Fetch,
    /// For the error if the value is of another type.
    key: KeyWriter,
    types: Types<(), V>,
}

impl<K: Key, V: Value + ?Sized> Typed<K, V> {
    /// Like [`Keyspace::fetch`](crate::Keyspace::fetch).
    pub fn fetch(&self, key: impl AsKey<K>) -> TypedFetch<V> {
        let key = KeyWriter::of(&key);
        TypedFetch { fetch: self.raw().fetch(&key), key, types: PhantomData }
    }
}

impl<K: Key, V: Value + ?Sized> Typed<K, V, Scoped<'_, ReadOptions>> {
    /// Like [`Keyspace::fetch`](crate::Keyspace::fetch), in a snapshot or with options.
    pub fn fetch(&self, key: impl AsKey<K>) -> TypedFetch<V> {
        let key = KeyWriter::of(&key);
        TypedFetch { fetch: self.raw().fetch(&key), key, types: PhantomData }
    }
}

impl<V: Value + ?Sized> TypedFetch<V> {
    /// The answer, if it was in memory. `None` says that a get would have waited.
    pub fn if_ready(&self) -> Option<Result<Option<V::Read>>> {
        self.fetch.if_ready().map(|answer| self.decode(answer))
    }

    fn decode(&self, answer: Result<Option<Slice>>) -> Result<Option<V::Read>> {
        answer?.map(|value| value_of::<V>(self.key.as_ref(), value)).transpose()
    }
}

impl<V: Value + ?Sized> Future for TypedFetch<V> {
    type Output = Result<Option<V::Read>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.fetch).poll(context).map(|answer| self.decode(answer))
    }
}

impl<V: ?Sized> fmt::Debug for TypedFetch<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedFetch").field(&self.fetch).finish()
    }
}
