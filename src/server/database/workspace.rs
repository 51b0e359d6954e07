//! [`Workspace`]: the keys of a transaction as its commands see them. Each command sees the changes of those before it. The
//! changes are written to the store after all commands have run.

use super::value::{Change, Expiry, StoredValue};
use esker::Slice;
use std::borrow::Cow;
use std::collections::HashMap;
use std::time::Instant;

/// An in-memory copy of the keys that a transaction or script uses. It records which keys were changed.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    keys: HashMap<Vec<u8>, KeyState>,
    /// Bytes of the changed values.
    changed_bytes: usize,
    /// The deadline for all scripts of the transaction. It is set when the first one begins.
    pub(crate) scripts_end: Option<Instant>,
}

#[derive(Debug, Default)]
struct KeyState {
    stored: Option<StoredValue>,
    changed: bool,
}

impl Workspace {
    /// Creates a workspace from keys and their stored values.
    pub(crate) fn of<'k>(held: impl Iterator<Item = (&'k [u8], Option<StoredValue>)>) -> Workspace {
        let state = |(key, stored): (&[u8], _)| (key.to_vec(), KeyState { stored, changed: false });
        Workspace { keys: held.map(state).collect(), ..Workspace::default() }
    }

    /// Whether the workspace has a key.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    /// Adds `key` with its stored value.
    pub(crate) fn add(&mut self, key: &[u8], stored: Option<StoredValue>) {
        self.keys.insert(key.to_vec(), KeyState { stored, changed: false });
    }

    /// What a key holds at this point of the transaction.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&StoredValue> {
        self.keys.get(key)?.stored.as_ref()
    }

    /// Applies the change of a command to a key.
    pub(crate) fn apply(&mut self, key: &[u8], change: Change<'_>) {
        if matches!(change, Change::None) {
            return;
        }
        if !self.keys.contains_key(key) {
            self.keys.insert(key.to_vec(), KeyState::default());
        }
        let Some(state) = self.keys.get_mut(key) else { return };
        let was_changed = std::mem::replace(&mut state.changed, true);
        let before = state.stored.take();
        let len = |stored: &Option<StoredValue>| stored.as_ref().map_or(0, |stored| stored.value.len());
        self.changed_bytes -= if was_changed { len(&before) } else { 0 };
        let kept = before.as_ref().and_then(|stored| stored.expires_at);
        let expires_at = |expiry| match expiry {
            Expiry::Never => None,
            Expiry::Keep => kept,
            Expiry::At(at) => Some(at),
        };
        state.stored = match change {
            Change::Put(value, expiry) => {
                Some(StoredValue { value: Slice::from(value.into_owned()), expires_at: expires_at(expiry) })
            }
            Change::Expire(expiry) => {
                before.map(|stored| StoredValue { expires_at: expires_at(expiry), ..stored })
            }
            Change::Delete | Change::None => None,
        };
        self.changed_bytes += len(&state.stored);
    }

    /// Returns the total size of the changed values.
    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Whether any key was changed.
    pub(crate) fn is_changed(&self) -> bool {
        self.keys.values().any(|state| state.changed)
    }

    /// Returns the net change that the commands have made to `key`.
    pub(crate) fn outcome(&self, key: &[u8]) -> Change<'static> {
        match self.keys.get(key).filter(|state| state.changed) {
            None => Change::None,
            Some(KeyState { stored: None, .. }) => Change::Delete,
            Some(KeyState { stored: Some(stored), .. }) => {
                let expiry = stored.expires_at.map_or(Expiry::Never, Expiry::At);
                Change::Put(Cow::Owned(stored.value.to_vec()), expiry)
            }
        }
    }
}
