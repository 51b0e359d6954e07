//! [`Workspace`]: the keys of a transaction or script as its commands see them. Each command sees the changes of those before it.
//! The changes are written to the store after all commands have run.
//!
//! A command that changes a part of a value *opens* it. Later commands edit the open value in place, and it is encoded once, when
//! somebody needs all of it. So n pushes to a list cost n steps, and not n².

use crate::error_reply::ErrorReply;
use crate::keyspace::Transaction;
use crate::value::{Change, Expiry, OpenList, StoredValue, is_list};
use esker::Slice;
use std::borrow::Cow;
use std::collections::HashMap;

/// An in-memory copy of the keys that a transaction or script uses. It records which keys were changed.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    keys: HashMap<Vec<u8>, KeyState>,
    /// Bytes of the changed values.
    changed_bytes: usize,
}

#[derive(Debug, Default)]
struct KeyState {
    /// What the key held when it was added.
    read: Option<StoredValue>,
    stored: Option<StoredValue>,
    open: Option<Open>,
    /// Whether only `open` has the content. The value in `stored` is then a short one of the same type.
    is_edited: bool,
    changed: bool,
}

#[derive(Debug)]
enum Open {
    List(OpenList),
    Text(Vec<u8>),
}

impl KeyState {
    fn edited(&self) -> Option<&Open> {
        self.open.as_ref().filter(|_| self.is_edited)
    }

    fn changed_bytes(&self) -> usize {
        match self.edited() {
            Some(Open::List(list)) => list.encoded_len(),
            Some(Open::Text(text)) => text.len(),
            None => self.stored.as_ref().filter(|_| self.changed).map_or(0, |stored| stored.value.len()),
        }
    }

    fn encode_edited(&self) -> Option<Vec<u8>> {
        Some(match self.edited()? {
            Open::List(list) => list.encode(),
            Open::Text(text) => text.clone(),
        })
    }

    /// Opens the value as a list. `None` if it is a string.
    fn list(&mut self) -> Option<&mut OpenList> {
        if !matches!(self.open, Some(Open::List(_))) {
            self.open = Some(Open::List(OpenList::of(self.stored.as_ref())?));
        }
        if let Some(Open::List(list)) = &mut self.open { Some(list) } else { None }
    }

    /// Opens the value as a string. `None` if it is a list.
    fn text(&mut self) -> Option<&mut Vec<u8>> {
        if !matches!(self.open, Some(Open::Text(_))) {
            let value = self.stored.as_ref().map_or(&[][..], |stored| &stored.value);
            self.open = Some(Open::Text(Some(value).filter(|value| !is_list(value))?.to_vec()));
        }
        if let Some(Open::Text(text)) = &mut self.open { Some(text) } else { None }
    }

    /// Records that the open value was edited.
    fn mark_edited(&mut self) {
        let value = match &self.open {
            Some(Open::List(list)) if list.is_empty() => return self.apply(Change::Delete),
            Some(Open::List(_)) => OpenList::shortest(),
            _ => Slice::default(),
        };
        let expires_at = self.stored.as_ref().and_then(|stored| stored.expires_at);
        (self.stored, self.is_edited, self.changed) = (Some(StoredValue { value, expires_at }), true, true);
    }

    fn apply(&mut self, change: Change<'_>) {
        let (value, expiry) = match change {
            Change::None => return,
            Change::List(list) => return self.apply(Change::Put(Cow::Owned(list), Expiry::Keep)),
            Change::Expire(expiry) => (self.stored.as_ref().map(|stored| stored.value.clone()), expiry),
            Change::Put(value, expiry) => {
                (self.open, self.is_edited) = (None, false);
                (Some(Slice::from(value.into_owned())), expiry)
            }
            Change::Delete => {
                (self.open, self.is_edited) = (None, false);
                (None, Expiry::Never)
            }
        };
        let expires_at = expiry.after(self.stored.as_ref());
        (self.stored, self.changed) = (value.map(|value| StoredValue { value, expires_at }), true);
    }
}

impl Workspace {
    /// Creates a workspace with what `keys` hold in `transaction`.
    pub(crate) fn of(keys: &[&[u8]], transaction: &mut dyn Transaction) -> Result<Workspace, ErrorReply> {
        let mut workspace = Workspace::default();
        for key in keys {
            workspace.add(key, transaction.get(key)?);
        }
        Ok(workspace)
    }

    /// Whether the workspace has a key.
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    /// Adds `key` with its stored value.
    pub(crate) fn add(&mut self, key: &[u8], stored: Option<StoredValue>) {
        self.keys.insert(key.to_vec(), KeyState { read: stored.clone(), stored, ..KeyState::default() });
    }

    /// Returns all keys, in any order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.keys().map(Vec::as_slice)
    }

    /// What a key held when it was added.
    pub(crate) fn first_read(&self, key: &[u8]) -> Option<&StoredValue> {
        self.keys.get(key)?.read.as_ref()
    }

    /// What a key holds at this point of the transaction.
    pub(crate) fn encoded(&mut self, key: &[u8]) -> Option<&StoredValue> {
        let state = self.keys.get_mut(key)?;
        if let (Some(value), Some(stored)) = (state.encode_edited(), &mut state.stored) {
            (stored.value, state.is_edited) = (Slice::from(value), false);
        }
        state.stored.as_ref()
    }

    /// Like [`encoded`](Workspace::encoded), but encodes nothing. The type and the expiry are right, and the content may be wrong.
    pub(crate) fn peek(&self, key: &[u8]) -> Option<&StoredValue> {
        self.keys.get(key)?.stored.as_ref()
    }

    /// The content of a string, if it has been edited.
    pub(crate) fn edited_text(&self, key: &[u8]) -> Option<&[u8]> {
        if let Open::Text(text) = self.keys.get(key)?.edited()? { Some(text) } else { None }
    }

    /// Calls `change` with the state of a key, and keeps `changed_bytes` right.
    fn change<R>(&mut self, key: &[u8], change: impl FnOnce(&mut KeyState) -> R) -> R {
        let state = match self.keys.get_mut(key) {
            Some(state) => state,
            None => self.keys.entry(key.to_vec()).or_default(),
        };
        self.changed_bytes -= state.changed_bytes();
        let result = change(state);
        self.changed_bytes += state.changed_bytes();
        result
    }

    /// Applies the change of a command to a key.
    pub(crate) fn apply(&mut self, key: &[u8], change: Change<'_>) {
        self.change(key, |state| state.apply(change));
    }

    /// Calls `edit` with the list in a key, which is empty if the key does not exist. `edit` returns whether it has written.
    pub(crate) fn edit_list(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut OpenList) -> Result<bool, ErrorReply>,
    ) -> Result<(), ErrorReply> {
        self.change(key, |state| {
            edit(state.list().ok_or(ErrorReply::WRONG_TYPE)?)?.then(|| state.mark_edited());
            Ok(())
        })
    }

    /// Like [`edit_list`](Workspace::edit_list), for a string. `edit` writes unless it fails.
    pub(crate) fn edit_text(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut Vec<u8>) -> Result<(), ErrorReply>,
    ) -> Result<(), ErrorReply> {
        self.change(key, |state| {
            edit(state.text().ok_or(ErrorReply::WRONG_TYPE)?).map(|()| state.mark_edited())
        })
    }

    /// Returns the total size of the changed values.
    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Makes the net changes of the commands in `transaction`, in the order of the keys.
    pub(crate) fn write_to(&self, transaction: &mut dyn Transaction) {
        let mut changed: Vec<_> = self.keys.iter().filter(|(_, state)| state.changed).collect();
        changed.sort_unstable_by_key(|(key, _)| *key);
        for (key, state) in changed {
            match &state.stored {
                Some(StoredValue { value, expires_at }) => {
                    transaction.put(
                        key,
                        state.encode_edited().map_or(Cow::Borrowed(&**value), Cow::Owned),
                        *expires_at,
                    );
                }
                None => transaction.delete(key),
            }
        }
    }
}

impl Transaction for Workspace {
    fn get(&mut self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        Ok(self.encoded(key).cloned())
    }

    fn put(&mut self, key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<u64>) {
        self.apply(key, Change::Put(value, expires_at.map_or(Expiry::Never, Expiry::At)));
    }

    fn delete(&mut self, key: &[u8]) {
        self.apply(key, Change::Delete);
    }

    fn has_changes(&self) -> bool {
        self.keys.values().any(|state| state.changed)
    }
}
