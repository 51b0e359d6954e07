//! [`KeyspaceDefinition`]: the definition of a replicated keyspace.

use crate::causality::{ConflictMode, ContextKey};
use std::fmt;

/// The number of a replicated keyspace in its cluster. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyspaceId(pub u32);

impl KeyspaceId {
    /// Returns the `ContextKey` that binds a causal context to `key` in this keyspace.
    pub fn context_key(self, key: &[u8]) -> ContextKey {
        ContextKey::new(self.0, key)
    }
}

impl fmt::Display for KeyspaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// The definition of a replicated keyspace. All nodes have the same one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyspaceDefinition {
    /// Its number.
    pub id: KeyspaceId,
    /// Its name.
    pub name: String,
    /// How concurrent writes are resolved.
    pub mode: ConflictMode,
    /// The replication factor of the keyspace, at most that of the ring.
    pub replicas: u8,
}
