//! [`Keyspaces`]: the states of all open keyspaces, by number and by name.

use super::state::KeyspaceState;
use crate::fork;
use crate::manifest::KeyspaceId;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

/// The keyspaces of an open store.
#[derive(Debug, Default)]
pub(crate) struct Keyspaces(RwLock<KeyspaceMap>);

/// The keyspaces by name and by id.
#[derive(Debug, Default)]
pub(crate) struct KeyspaceMap {
    pub(crate) by_name: BTreeMap<String, Arc<KeyspaceState>>,
    pub(crate) by_id: BTreeMap<KeyspaceId, Arc<KeyspaceState>>,
}

impl Keyspaces {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, KeyspaceMap> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn insert(&self, keyspace: Arc<KeyspaceState>) {
        let _forks = fork::hold_off();
        let mut map = self.0.write().unwrap_or_else(PoisonError::into_inner);
        map.by_id.insert(keyspace.id, keyspace.clone());
        map.by_name.insert(keyspace.name().to_owned(), keyspace);
    }

    pub(crate) fn rename(&self, keyspace: &Arc<KeyspaceState>, name: &str) {
        let _forks = fork::hold_off();
        let mut map = self.0.write().unwrap_or_else(PoisonError::into_inner);
        map.by_name.remove(keyspace.name());
        keyspace.set_name(name);
        map.by_name.insert(name.to_owned(), keyspace.clone());
    }

    /// Replaces all keyspaces at once. Returns the old ones.
    pub(crate) fn replace(&self, new: Keyspaces) -> KeyspaceMap {
        let new = new.0.into_inner().unwrap_or_else(PoisonError::into_inner);
        let _forks = fork::hold_off();
        std::mem::replace(&mut self.0.write().unwrap_or_else(PoisonError::into_inner), new)
    }

    pub(crate) fn remove(&self, name: &str) {
        let _forks = fork::hold_off();
        let mut map = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(keyspace) = map.by_name.remove(name) {
            map.by_id.remove(&keyspace.id);
        }
    }
}

impl KeyspaceMap {
    /// All keyspaces, ordered by name.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<KeyspaceState>> {
        self.by_name.values()
    }
}
