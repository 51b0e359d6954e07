//! [`Keyspaces`]: the states of all open keyspaces, by number and by name.

use super::agenda::Agenda;
use super::state::KeyspaceState;
use crate::fork;
use crate::manifest::KeyspaceId;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

/// The keyspaces of an open store.
#[derive(Debug, Default)]
pub(crate) struct Keyspaces {
    map: RwLock<KeyspaceMap>,
    pub(crate) agenda: Agenda,
}

/// The keyspaces by name and by id.
#[derive(Debug, Default)]
pub(crate) struct KeyspaceMap {
    pub(crate) by_name: BTreeMap<String, Arc<KeyspaceState>>,
    pub(crate) by_id: BTreeMap<KeyspaceId, Arc<KeyspaceState>>,
}

impl Keyspaces {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, KeyspaceMap> {
        self.map.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn len(&self) -> usize {
        self.read().by_id.len()
    }

    /// Sets up the agenda after an opening.
    pub(crate) fn begin_agenda(&self, now_millis: u64) {
        self.agenda.begin(&self.read().by_id, now_millis);
    }

    /// Takes the next round of compactions from the agenda.
    pub(crate) fn for_compactions(&self, now: Duration) -> Vec<Arc<KeyspaceState>> {
        self.agenda.for_compactions(&self.read().by_id, now)
    }

    /// Takes the next round of early flushes from the agenda.
    pub(crate) fn for_flushes(&self, now: Duration) -> Vec<Arc<KeyspaceState>> {
        self.agenda.for_flushes(&self.read().by_id, now)
    }

    pub(crate) fn insert(&self, keyspace: Arc<KeyspaceState>) {
        let _forks = fork::hold_off();
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.by_id.insert(keyspace.id, keyspace.clone());
        map.by_name.insert(keyspace.name().to_owned(), keyspace);
    }

    pub(crate) fn rename(&self, keyspace: &Arc<KeyspaceState>, name: &str) {
        let _forks = fork::hold_off();
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.by_name.remove(keyspace.name());
        keyspace.set_name(name);
        map.by_name.insert(name.to_owned(), keyspace.clone());
    }

    /// Replaces all keyspaces at once. Returns the old ones.
    pub(crate) fn replace(&self, new: Keyspaces) -> KeyspaceMap {
        let new = new.map.into_inner().unwrap_or_else(PoisonError::into_inner);
        let _forks = fork::hold_off();
        std::mem::replace(&mut self.map.write().unwrap_or_else(PoisonError::into_inner), new)
    }

    pub(crate) fn remove(&self, name: &str) {
        let _forks = fork::hold_off();
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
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
