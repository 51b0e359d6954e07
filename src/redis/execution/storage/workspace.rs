//! [`Workspace`]: the keys of a job as its commands see them. Each command sees the changes of those before
//! it. The changes are written to the store after all commands have run.
//!
//! A command that uses a part of a value *opens* it. Later commands edit the open value in place, and it is
//! encoded once. So n pushes to a list cost n steps, and not n².

use super::collections::Storage;
use super::drafts::Drafts;
use crate::collection::{Collection, Home, PAGE_MISSING};
use crate::error_reply::ErrorReply;
use crate::keyspace::{Keyspace, PageChanges, Reach, Reader, Transaction};
use crate::value::{Change, Expiry, Kind, MARK, StoredValue, is_collection};
use esker::Slice;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// About how many bytes a workspace needs for a key, besides the key and its value.
const ENTRY_BYTES: usize = 128;

/// An in-memory copy of the keys that a job uses. It records which keys were changed.
#[derive(Default)]
pub(crate) struct Workspace {
    keys: BTreeMap<Vec<u8>, KeyState>,
    /// Bytes of the changed values.
    changed_bytes: usize,
    /// Reads further keys of a remote keyspace.
    reader: Option<Reader>,
    /// Those of all collections that were opened.
    pub(crate) homes: Vec<Arc<Home>>,
    /// On several nodes: what the earlier attempts of the job have written.
    pub(crate) drafts: Option<Arc<Drafts>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct KeyState {
    /// What the key held when it was added.
    read: Option<StoredValue>,
    stored: Option<StoredValue>,
    open: Option<Open>,
    /// Whether only `open` has the content. The value in `stored` is then some other one of the same type.
    is_edited: bool,
    changed: bool,
}

#[derive(Clone, Debug)]
enum Open {
    Collection(Arc<Collection>),
    Text(Vec<u8>),
}

impl KeyState {
    fn edited(&self) -> Option<&Open> {
        self.open.as_ref().filter(|_| self.is_edited)
    }

    fn changed_bytes(&self) -> usize {
        match self.edited() {
            Some(Open::Collection(collection)) => collection.held_bytes(),
            Some(Open::Text(text)) => text.len(),
            None => self.stored.as_ref().filter(|_| self.changed).map_or(0, |stored| stored.value.len()),
        }
    }

    /// Opens the value as a string. `None` if it is a collection.
    fn text(&mut self) -> Option<&mut Vec<u8>> {
        if !matches!(self.open, Some(Open::Text(_))) {
            let value = self.stored.as_ref().map_or(&[][..], |stored| &stored.value);
            self.open = Some(Open::Text(Some(value).filter(|value| !is_collection(value))?.to_vec()));
            self.is_edited = false;
        }
        if let Some(Open::Text(text)) = &mut self.open { Some(text) } else { None }
    }

    /// Records that the open value was edited.
    fn mark_edited(&mut self) {
        let value = match &self.open {
            Some(Open::Collection(collection)) if !collection.exists() => None,
            _ if self.stored.is_some() => self.stored.as_ref().map(|stored| stored.value.clone()),
            Some(Open::Collection(collection)) => {
                Some(Slice::from([MARK, &[collection.kind as u8]].concat()))
            }
            _ => Some(Slice::default()),
        };
        let expires_at = Expiry::Keep.after(self.stored.as_ref());
        (self.stored, self.is_edited, self.changed) =
            (value.map(|value| StoredValue { value, expires_at }), true, true);
    }

    fn apply(&mut self, change: Change<'_>) {
        let (value, expiry) = match change {
            Change::None => return,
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
        let mut workspace = Workspace { reader: transaction.reader(), ..Workspace::default() };
        for key in keys {
            workspace.add(key, transaction.get(key)?);
        }
        Ok(workspace)
    }

    /// Reads a key, unless the workspace has it. Returns about how many bytes were added.
    pub(crate) fn load(&mut self, key: &[u8], keyspace: &dyn Keyspace) -> Result<usize, ErrorReply> {
        if self.keys.contains_key(key) {
            return Ok(0);
        }
        let stored = match (&self.reader, keyspace.reach()) {
            (Some(reader), _) => reader(key),
            (None, Reach::Local(local)) => local.get(key),
            _ => Err(ErrorReply::fixed(
                "ERR this keyspace can read only the keys that are among the arguments",
            )),
        };
        let stored = stored.map_err(|error| ErrorReply::refusal(error.text()))?;
        let bytes = key.len() + stored.as_ref().map_or(0, |stored| stored.value.len()) + ENTRY_BYTES;
        self.add(key, stored);
        Ok(bytes)
    }

    fn add(&mut self, key: &[u8], stored: Option<StoredValue>) {
        self.keys.insert(key.to_vec(), KeyState { read: stored.clone(), stored, ..KeyState::default() });
    }

    /// Returns all keys, in order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.keys().map(Vec::as_slice)
    }

    /// What a key held when it was added.
    pub(crate) fn first_read(&self, key: &[u8]) -> Option<&StoredValue> {
        self.keys.get(key)?.read.as_ref()
    }

    /// What a key holds at this point. Of a collection, only the type and the expiry are sure to be right.
    pub(crate) fn encoded(&mut self, key: &[u8]) -> Option<&StoredValue> {
        let state = self.keys.get_mut(key)?;
        if let (Some(Open::Text(text)), Some(stored), true) =
            (&state.open, &mut state.stored, state.is_edited)
        {
            (stored.value, state.is_edited) = (Slice::copy_from(text), false);
        }
        state.stored.as_ref()
    }

    /// Like [`encoded`](Workspace::encoded), but encodes nothing. The type and the expiry are right, and the
    /// content may be wrong.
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

    /// Opens the collection in a key, which is empty if the key does not exist.
    pub(crate) fn collection(
        &mut self,
        key: &[u8],
        kind: Kind,
        storage: Storage<'_>,
    ) -> Result<&Arc<Collection>, ErrorReply> {
        self.load(key, &**storage.keyspace)?;
        let state = self.keys.get_mut(key).ok_or(ErrorReply::PANICKED)?;
        if !matches!(&state.open, Some(Open::Collection(open)) if open.kind == kind) {
            let header = state.stored.as_ref().map(|stored| stored.value.as_bytes());
            if header.is_some_and(|header| Kind::of(header) != Some(kind)) {
                return Err(ErrorReply::WRONG_TYPE);
            }
            let home = Arc::new(storage.home(key, kind));
            self.homes.push(home.clone());
            let collection = match header {
                Some(header) => Collection::open(kind, header, home)?,
                None => Collection::new(kind, home),
            };
            self.changed_bytes -= state.changed_bytes();
            (state.open, state.is_edited) = (Some(Open::Collection(Arc::new(collection))), false);
            self.changed_bytes += state.changed_bytes();
        }
        if let Some(Open::Collection(open)) = &state.open { Ok(open) } else { Err(ErrorReply::PANICKED) }
    }

    /// Calls `edit` with the [`collection`](Workspace::collection) that was opened in a key.
    pub(crate) fn edit_collection<T>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut Collection) -> Result<T, ErrorReply>,
    ) -> Result<T, ErrorReply> {
        self.change(key, |state| {
            let Some(Open::Collection(open)) = &mut state.open else { return Err(ErrorReply::PANICKED) };
            let (before, collection) = (open.changes(), Arc::make_mut(open));
            let result = edit(collection);
            if collection.changes() != before && (collection.exists() || state.stored.is_some()) {
                state.mark_edited();
            }
            result
        })
    }

    /// Replaces what a key holds, and its expiry.
    pub(crate) fn put_collection(&mut self, key: &[u8], collection: Collection) {
        self.change(key, |state| {
            (state.stored, state.open) = (None, Some(Open::Collection(Arc::new(collection))));
            state.mark_edited();
        });
    }

    /// Returns what a key holds with its expiry, for another key or keyspace.
    pub(crate) fn copy_of(
        &mut self,
        key: &[u8],
        storage: Storage<'_>,
    ) -> Result<Option<KeyState>, ErrorReply> {
        self.load(key, &**storage.keyspace)?;
        let Some(stored) = self.encoded(key).cloned() else { return Ok(None) };
        let mut copy = KeyState { changed: true, ..KeyState::default() };
        if let Some(kind) = Kind::of(&stored.value) {
            let mut collection = self.collection(key, kind, storage)?.clone();
            Arc::make_mut(&mut collection).is_copy = true;
            (copy.open, copy.is_edited) = (Some(Open::Collection(collection)), true);
        }
        Ok(Some(KeyState { stored: Some(stored), ..copy }))
    }

    /// Replaces what a key holds by a [copy](Workspace::copy_of).
    pub(crate) fn put_copy(&mut self, key: &[u8], copy: KeyState) {
        self.change(key, |state| *state = KeyState { read: state.read.take(), ..copy });
    }

    /// Calls `edit` with the string in a key, which is empty if the key does not exist. It returns whether it
    /// has written.
    pub(crate) fn edit_text(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut Vec<u8>) -> Result<bool, ErrorReply>,
    ) -> Result<bool, ErrorReply> {
        self.change(key, |state| {
            let has_written = edit(state.text().ok_or(ErrorReply::WRONG_TYPE)?)?;
            has_written.then(|| state.mark_edited());
            Ok(has_written)
        })
    }

    /// Returns the total size of the changed values.
    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// The keys that were changed, and whether each exists now.
    pub(crate) fn changed_keys(&self) -> impl Iterator<Item = (&[u8], bool)> {
        self.keys
            .iter()
            .filter(|(_, state)| state.changed)
            .map(|(key, state)| (&key[..], state.stored.is_some()))
    }

    /// Whether no change adds a key, a string or an element. The consumers of a stream may still note what
    /// they have read.
    pub(crate) fn only_removes(&self) -> bool {
        self.keys.values().filter(|state| state.changed && state.stored.is_some()).all(|state| {
            matches!(state.edited(), Some(Open::Collection(open)) if state.read.is_some() && !open.is_copy && !open.main.has_gained)
        })
    }

    /// The key of a collection of which a page was not found. The commands have then stopped halfway.
    pub(crate) fn broken_key(&self) -> Option<&[u8]> {
        self.homes.iter().find(|home| home.misses_page.load(Ordering::Relaxed)).map(|home| &home.owner[..])
    }

    /// Saves the collections, and makes all changes in the transaction of an attempt.
    pub(crate) fn write_with_pages(
        &mut self,
        storage: Storage<'_>,
        transaction: &mut dyn Transaction,
    ) -> Result<(), ErrorReply> {
        let mut pages = PageChanges::default();
        self.save(storage, &mut pages)?;
        transaction.add_pages(pages);
        self.write_to(transaction);
        Ok(())
    }

    /// Writes the new pages of the changed collections, and encodes their headers. No command may run
    /// afterwards.
    pub(crate) fn save(&mut self, storage: Storage<'_>, changes: &mut PageChanges) -> Result<(), ErrorReply> {
        self.broken_key().map_or(Ok(()), |_| Err(PAGE_MISSING))?;
        for (key, state) in self.keys.iter_mut().filter(|(_, state)| state.is_edited) {
            if let Some(Open::Collection(open)) =
                state.open.take_if(|open| matches!(open, Open::Collection(_)))
            {
                let header =
                    storage.save(key, Arc::unwrap_or_clone(open), self.drafts.as_deref(), changes)?;
                state.apply(
                    header.map_or(Change::Delete, |header| Change::Put(Cow::Owned(header), Expiry::Keep)),
                );
            }
        }
        Ok(())
    }

    /// Makes the net changes of the commands in `transaction`. Collections must be [saved](Workspace::save).
    pub(crate) fn write_to(&self, transaction: &mut dyn Transaction) {
        for (key, state) in self.keys.iter().filter(|(_, state)| state.changed) {
            match (&state.stored, state.edited()) {
                (None, _) => transaction.delete(key),
                (Some(stored), Some(Open::Text(text))) => {
                    transaction.put(key, Cow::Borrowed(text), stored.expires_at)
                }
                (Some(stored), _) => transaction.put(key, Cow::Borrowed(&stored.value), stored.expires_at),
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
