//! [`TypedChange`]: the changes of a feed, with types.

use super::key::Key;
use super::keyspace::Typed;
use super::pairs::{key_of, value_of};
use super::prefix::Prefix;
use super::value::Value;
use crate::changes::{Change, ChangeKind, Changes};
use crate::error::Result;
use crate::expiry::system_time;
use esker_table::Slice;
use std::time::SystemTime;

/// A change of a typed keyspace. See [`Typed::decode`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TypedChange<K, V> {
    /// The key has this value, until this time if there is one.
    Put(K, V, Option<SystemTime>),
    /// This operand is merged into the key's value.
    Merge(K, V),
    /// The key is deleted.
    Delete(K),
    /// Any number of keys have changed: by a range delete, an ingest, a very large commit, or the drop of the
    /// keyspace. The [`Change`] says which.
    Many,
}

impl<K: Key, V: Value + ?Sized> Typed<K, V> {
    /// A feed of future changes to the keys that begin with these parts; see
    /// [`Keyspace::watch`](crate::Keyspace::watch). For all keys, use `raw().watch("")`.
    ///
    /// # Errors
    /// Those of [`Keyspace::watch`](crate::Keyspace::watch).
    pub fn watch<M>(&self, prefix: impl Prefix<K, M>) -> Result<Changes> {
        self.raw().watch(prefix.prefix_bytes())
    }

    /// Decodes a change from any feed. Returns `None` if its keyspace has another name. A dropped keyspace of
    /// the same name may have had other types, so stop at its drop.
    ///
    /// # Errors
    /// `Undecodable`.
    ///
    /// ```
    /// use esker::typed::TypedChange;
    /// let db = esker::Db::in_memory()?;
    /// let scores = db.typed_keyspace::<(u32, String), u64>("scores", Default::default())?;
    /// let mut round = scores.watch(7)?;
    /// scores.put((7, "ada"), &31)?;
    /// let batch = round.try_next()?.unwrap();
    /// assert_eq!(scores.decode(&batch.changes[0])?, Some(TypedChange::Put((7, "ada".to_owned()), 31, None)));
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn decode(&self, change: &Change) -> Result<Option<TypedChange<K, V::Read>>> {
        if *change.keyspace != *self.raw().name() {
            return Ok(None);
        }
        let read = |key: &[u8], value: &Slice| value_of::<V>(key, value.clone());
        Ok(Some(match &change.kind {
            ChangeKind::Put { key, value } => TypedChange::Put(key_of(key)?, read(key, value)?, None),
            ChangeKind::PutExpiring { key, value, expires_millis } => {
                TypedChange::Put(key_of(key)?, read(key, value)?, Some(system_time(*expires_millis)))
            }
            ChangeKind::Merge { key, operand } => TypedChange::Merge(key_of(key)?, read(key, operand)?),
            ChangeKind::Delete { key } => TypedChange::Delete(key_of(key)?),
            _ => TypedChange::Many,
        }))
    }
}
