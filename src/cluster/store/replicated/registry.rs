//! [`Registry`]: the replicated keyspaces of a store. Their list is stored in `esker.node`.
//!
//! ```text
//! ┌─────────┬──────────────┬─────────┬────────┬────────────┬─────────────────┬──────┐
//! │ version │ count varint │  id u32 │ mode 1 │ replicas 1 │ name len varint │ name │ ... count times, by id
//! └─────────┴──────────────┴─────────┴────────┴────────────┴─────────────────┴──────┘
//! mode: 0 causal, 1 last-write-wins, 2 linearizable
//! ```

use super::ReplicatedKeyspace;
use crate::bytes::{Reader, Writer};
use crate::causality::{ConflictMode, VectorClock};
use crate::store::engine::load;
use crate::store::failure::{OpenError, Result, StoreFailure};
use crate::store::keyspace::{KeyspaceDefinition, KeyspaceId};
use crate::store::layout;
use crate::store::lock::{read_locked, write_locked};
use esker::{Keyspace, Writable, WriteBatch};
use std::collections::BTreeMap;
use std::sync::{Arc, RwLock, RwLockReadGuard};

pub(crate) const KEYSPACES_KEY: &str = "keyspaces";
const VERSION: u8 = 1;

/// Open keyspaces, by number.
pub(crate) type Keyspaces = BTreeMap<KeyspaceId, Arc<ReplicatedKeyspace>>;

/// The keyspaces that the store serves.
#[derive(Default)]
pub(crate) struct Registry(RwLock<Keyspaces>);

impl Registry {
    /// Reads the stored list.
    pub(crate) fn load(node: &Keyspace) -> Result<Vec<KeyspaceDefinition>, OpenError> {
        Ok(load(node, KEYSPACES_KEY, decode)?.unwrap_or_default())
    }

    /// Adds a write to `batch` that stores the list of `keyspaces`.
    pub(crate) fn put_to(
        node: &Keyspace,
        batch: &mut WriteBatch,
        keyspaces: &Keyspaces,
    ) -> esker::Result<()> {
        batch.keyspace(node).put(KEYSPACES_KEY, encode(keyspaces.values().map(|open| &open.definition)))
    }

    pub(crate) fn get(&self, id: KeyspaceId) -> Result<Arc<ReplicatedKeyspace>> {
        read_locked(&self.0).get(&id).cloned().ok_or(StoreFailure::NoSuchKeyspace(id))
    }

    /// Like [`get`](Self::get), for a write of `key`. Fails if the key is too long.
    pub(crate) fn for_key(&self, id: KeyspaceId, key: &[u8]) -> Result<Arc<ReplicatedKeyspace>> {
        layout::check_key(key).and_then(|()| self.get(id))
    }

    /// The keyspaces, which cannot change while the guard lives.
    pub(crate) fn all(&self) -> RwLockReadGuard<'_, Keyspaces> {
        read_locked(&self.0)
    }

    /// Returns the clock of the clears for each keyspace that has one.
    pub(crate) fn cleared(&self) -> Vec<(KeyspaceId, VectorClock)> {
        let cleared = |(id, replicated): (&KeyspaceId, &Arc<ReplicatedKeyspace>)| {
            Some((*id, replicated.cleared.get()?.clock().clone()))
        };
        self.all().iter().filter_map(cleared).collect()
    }

    pub(crate) fn replace(&self, keyspaces: Keyspaces) {
        *write_locked(&self.0) = keyspaces;
    }
}

pub(crate) fn encode<'a>(definitions: impl ExactSizeIterator<Item = &'a KeyspaceDefinition>) -> Vec<u8> {
    let mut out = vec![VERSION];
    let mut writer = Writer::new(&mut out);
    writer.len(definitions.len());
    for KeyspaceDefinition { id, name, mode, replicas } in definitions {
        writer.raw(&id.0.to_le_bytes());
        writer.u8(match mode {
            ConflictMode::Causal => 0,
            ConflictMode::LastWriteWins => 1,
            ConflictMode::Linearizable => 2,
        });
        writer.u8(*replicas);
        writer.text(name);
    }
    out
}

/// Returns `None` if the bytes are damaged.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<KeyspaceDefinition>> {
    let definition = |reader: &mut Reader<'_>| {
        let id = KeyspaceId(reader.u32()?);
        let mode = match reader.u8()? {
            0 => ConflictMode::Causal,
            1 => ConflictMode::LastWriteWins,
            2 => ConflictMode::Linearizable,
            _ => return None,
        };
        Some(KeyspaceDefinition { id, mode, replicas: reader.u8()?, name: reader.text()? })
    };
    Reader::new(bytes.strip_prefix(&[VERSION])?).whole(|reader| reader.list(7, definition)).ok()
}
