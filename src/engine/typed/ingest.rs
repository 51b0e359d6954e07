//! [`TypedIngestWriter`]: an ingest with types.

use super::key::{AsKey, Key, KeyWriter};
use super::keyspace::{Typed, bytes_of, operand_of};
use super::value::Value;
use crate::api::IngestWriter;
use crate::error::Result;
use crate::expiry::Expiry;
use std::fmt;

/// Takes the entries of one [`Typed::ingest`], in ascending order of their keys. It has the errors of
/// [`IngestWriter`].
pub struct TypedIngestWriter<'w, 'k, K, V: ?Sized> {
    keyspace: &'w Typed<K, V>,
    raw: &'w mut IngestWriter<'k>,
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, V: Value + ?Sized> TypedIngestWriter<'_, '_, K, V> {
    /// Sets a key to a value.
    pub fn put(&mut self, key: impl AsKey<K>, value: &V::Written) -> Result<()> {
        self.raw.put(KeyWriter::of(&key), bytes_of::<V>(value)?)
    }

    /// Sets a key to a value that expires.
    pub fn put_expiring(
        &mut self,
        key: impl AsKey<K>,
        value: &V::Written,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        self.raw.put_expiring(KeyWriter::of(&key), bytes_of::<V>(value)?, expiry)
    }

    /// Merges an operand; see [`Typed::merge`].
    pub fn merge(&mut self, key: impl AsKey<K>, operand: &V::Written) -> Result<()> {
        self.raw.merge(KeyWriter::of(&key), operand_of::<V>(self.keyspace.raw(), operand)?)
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl AsKey<K>) -> Result<()> {
        self.raw.delete(KeyWriter::of(&key))
    }
}

impl<K, V: ?Sized> fmt::Debug for TypedIngestWriter<'_, '_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.raw.fmt(f)
    }
}

#[allow(clippy::missing_errors_doc)]
impl<K: Key, V: Value + ?Sized> Typed<K, V> {
    /// Adds the sorted entries that `fill` writes, atomically, and returns their number; see
    /// [`Keyspace::ingest`](crate::Keyspace::ingest).
    pub fn ingest(
        &self,
        fill: impl FnOnce(&mut TypedIngestWriter<'_, '_, K, V>) -> Result<()>,
    ) -> Result<u64> {
        self.raw().ingest(|raw| fill(&mut TypedIngestWriter { keyspace: self, raw }))
    }
}
