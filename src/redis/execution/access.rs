//! How a command with [`Flag::Collection`](super::Flag::Collection) reaches its keys. It always has a
//! workspace.

use super::command::{CommandContext, CommandResult, Completion};
use super::retry::{KEPT_LOSING, Stage};
use super::storage::{Terms, Unwritten, WatchedKeys, Workspace, write};
use super::transact::conclude;
use super::waits::Reservation;
use crate::collection::Collection;
use crate::error_reply::ErrorReply;
use crate::keyspace::{KeyAccess, Keyspace};
use crate::reply::Reply;
use crate::value::{Change, Expiry, Kind, is_collection, refuse_collection};
use esker::Slice;
use std::borrow::Cow;
use std::sync::Arc;

/// The number of a database, and its keyspace.
pub(crate) type Database = (usize, Arc<dyn Keyspace>);

/// What a key gets from another one.
#[derive(Clone, Copy)]
pub(crate) struct Transfer<'k> {
    pub(crate) source: &'k [u8],
    pub(crate) destination: &'k [u8],
    /// Whether the destination may exist.
    pub(crate) replaces: bool,
    /// The event of the source, if it is deleted, and that of the destination.
    pub(crate) events: (Option<&'static str>, &'static str),
}

impl CommandContext<'_> {
    /// The workspace, with `key` in it.
    fn holding(&mut self, key: &[u8]) -> Result<&mut Workspace, ErrorReply> {
        let workspace = self.workspace.as_deref_mut().ok_or(ErrorReply::PANICKED)?;
        workspace.load(key, &**self.keyspace).map(|_| workspace)
    }

    /// The collection in a key, which is empty if the key does not exist. A command that only reads counts a
    /// hit or a miss.
    pub(crate) fn view(&mut self, key: &[u8], kind: Kind) -> Result<Arc<Collection>, ErrorReply> {
        if self.command.access == KeyAccess::Read {
            let is_found = self.holding(key)?.peek(key).is_some();
            self.session.effects.count(is_found);
        }
        self.view_uncounted(key, kind)
    }

    /// Like [`view`](CommandContext::view), but counts nothing.
    pub(crate) fn view_uncounted(&mut self, key: &[u8], kind: Kind) -> Result<Arc<Collection>, ErrorReply> {
        let storage = self.storage();
        self.holding(key)?.collection(key, kind, storage).cloned()
    }

    /// `None` if the key does not exist, and `Some(None)` for a string.
    pub(crate) fn kind_of(&mut self, key: &[u8]) -> Result<Option<Option<Kind>>, ErrorReply> {
        Ok(self.holding(key)?.peek(key).map(|stored| Kind::of(&stored.value)))
    }

    /// The value of a key, if it is a string.
    pub(crate) fn string_of(&mut self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        Ok(self
            .holding(key)?
            .encoded(key)
            .map(|stored| stored.value.clone())
            .filter(|value| !is_collection(value)))
    }

    /// Lets `edit` change the collection in a key, which is empty if the key does not exist. Keeps the
    /// expiry. Deletes the key if the collection ceases to exist, and wakes the clients that wait for it if
    /// it grows.
    pub(crate) fn edit<T>(
        &mut self,
        key: &[u8],
        kind: Kind,
        edit: impl FnOnce(&mut Collection, &mut Reply<'_>) -> Result<T, ErrorReply>,
    ) -> Result<T, ErrorReply> {
        let (storage, reply) = (self.storage(), &mut self.reply);
        let workspace = self.workspace.as_deref_mut().ok_or(ErrorReply::PANICKED)?;
        let state = |collection: &Collection| (collection.exists(), collection.len(), collection.numbers());
        let (existed, len, numbers) = state(workspace.collection(key, kind, storage)?);
        let (result, now) = workspace.edit_collection(key, |open| Ok((edit(open, reply)?, state(open))))?;
        match (existed, now.0) {
            (false, true) => self.notify(b'n', "new", key),
            (true, false) => self.note_emptied(key),
            _ => {}
        }
        // Nobody waits for a list that has elements. A stream may be trimmed as it grows.
        if matches!(kind, Kind::List | Kind::SortedSet) && len == 0 && now.1 > 0 || now.2 != numbers {
            self.wake_later(key);
        }
        Ok(result)
    }

    /// An empty collection, with which to [`replace`](CommandContext::replace) `key`.
    pub(crate) fn new_collection(&self, key: &[u8], kind: Kind) -> Collection {
        Collection::new(kind, self.storage().home(key, kind))
    }

    /// Replaces the value and the expiry of a key, or deletes it if `with` is empty. Returns whether the key
    /// existed.
    pub(crate) fn replace(&mut self, key: &[u8], with: Collection) -> Result<bool, ErrorReply> {
        if !with.exists() {
            return self.set_string(key, None);
        }
        let (existed, home) = (self.kind_of(key)?.is_some(), with.home().clone());
        self.holding(key)?.put_collection(key, with);
        self.holding(key)?.homes.push(home);
        (!existed).then(|| self.notify(b'n', "new", key));
        self.wake_later(key);
        Ok(existed)
    }

    /// Like [`replace`](CommandContext::replace), with a string.
    pub(crate) fn set_string(&mut self, key: &[u8], value: Option<Vec<u8>>) -> Result<bool, ErrorReply> {
        let existed = self.kind_of(key)?.is_some();
        let change = match value {
            Some(value) => {
                self.redis.options.check_string(key, &value)?;
                (!existed).then(|| self.notify(b'n', "new", key));
                Change::Put(Cow::Owned(value), Expiry::Never)
            }
            None if existed => Change::Delete,
            None => Change::None,
        };
        self.holding(key).map(|workspace| workspace.apply(key, change)).map(|()| existed)
    }

    /// Lets `edit` change the string in a key, which is empty if the key does not exist. Keeps the expiry.
    /// Both return whether the string has changed.
    pub(crate) fn edit_string(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut Vec<u8>, &mut Reply<'_>) -> Result<bool, ErrorReply>,
    ) -> Result<bool, ErrorReply> {
        let (existed, reply) = (self.kind_of(key)?.is_some(), &mut self.reply);
        let workspace = self.workspace.as_deref_mut().ok_or(ErrorReply::PANICKED)?;
        let has_changed = workspace.edit_text(key, |text| {
            edit(text, reply).and_then(|has_changed| refuse_collection(text).map(|()| has_changed))
        })?;
        (has_changed && !existed).then(|| self.notify(b'n', "new", key));
        Ok(has_changed)
    }

    /// Stores the value and the expiry of a key under another one. Returns `None` if there is no source, and
    /// otherwise whether the destination was free or may be replaced.
    pub(crate) fn transfer(&mut self, transfer: Transfer<'_>) -> Result<Option<bool>, ErrorReply> {
        let (Transfer { source, destination, replaces, events }, storage) = (transfer, self.storage());
        let Some(copy) = self.holding(source)?.copy_of(source, storage)? else { return Ok(None) };
        let workspace = self.holding(destination)?;
        let is_free = replaces || workspace.peek(destination).is_none();
        if is_free && source != destination {
            workspace.put_copy(destination, copy);
            events.0.inspect(|_| workspace.apply(source, Change::Delete));
            let expires_at = Expiry::Keep.after(workspace.peek(destination));
            self.announce_transfer(transfer, self.session.database, expires_at);
        }
        Ok(Some(is_free))
    }

    fn announce_transfer(&mut self, transfer: Transfer<'_>, database: usize, expires_at: Option<u64>) {
        let selected = std::mem::replace(&mut self.session.database, database);
        self.notify(b'n', "new", transfer.destination);
        self.wake_later(transfer.destination);
        self.session.database = selected;
        transfer.events.0.inspect(|name| self.notify(b'g', name, transfer.source));
        self.session.database = database;
        self.record(b'g', transfer.events.1, transfer.destination, expires_at);
        self.session.database = selected;
    }

    /// Like [`transfer`](CommandContext::transfer) to another local database, for a command that has a
    /// reservation on both keys and no workspace. Replies whether it has done anything. The source is deleted
    /// last, so a crash may leave both keys, but never none.
    pub(crate) fn transfer_to(
        &mut self,
        (database, keyspace): &Database,
        transfer: Transfer<'_>,
    ) -> CommandResult {
        let (Transfer { source, destination, replaces, events }, start) = (transfer, self.reply.len());
        let has_copied = self.session.runs.has_copied;
        if self.begin_run() == Stage::GivenUp {
            let done = if has_copied { "the key is now in both databases" } else { "nothing was done" };
            return Err(ErrorReply::new(format!("ERR {done}: {KEPT_LOSING}")));
        }
        let (here, there) = (self.storage(), self.redis.collections.of(keyspace));
        let terms = Terms {
            watched: &WatchedKeys::new(),
            database: 0,
            reservation: &Reservation::default(),
            is_locked: true,
        };
        let _held = match here.collections.headers.lock([source, destination].into_iter()) {
            Ok(held) => held,
            Err(paused) => return conclude(self, start, Err(Unwritten::Paused(paused))),
        };
        let (mut from, mut to) = (Workspace::default(), Workspace::default());
        to.load(destination, &**keyspace)?;
        let is_free = replaces || has_copied || to.peek(destination).is_none();
        let Some(copy) = from.copy_of(source, here)?.filter(|_| is_free) else {
            self.reply.flag(false);
            return Ok(Completion::Done);
        };
        to.put_copy(destination, copy);
        let mut written = write(there, &mut to, terms);
        if written.is_ok() && events.0.is_some() {
            self.session.runs.has_copied = true;
            from.apply(source, Change::Delete);
            written = write(here, &mut from, terms);
        }
        if matches!(written, Err(Unwritten::Changed)) {
            return Ok(self.retry([source, destination].into_iter().collect()));
        }
        self.announce_transfer(transfer, *database, Expiry::Keep.after(to.peek(destination)));
        self.reply.flag(true);
        conclude(self, start, written)
    }

    /// Whether the command waits if it [finds nothing](CommandContext::found_nothing).
    pub(crate) fn may_block(&self) -> bool {
        self.session.wait.is_some()
    }

    /// Whether an earlier attempt of the command has found nothing.
    pub(crate) fn has_blocked(&self) -> bool {
        self.session.has_blocked()
    }

    /// Says that the reply is the one for a timeout. If the command may still wait, it does, and then runs
    /// again.
    pub(crate) fn found_nothing(&mut self, memo: Vec<u8>) {
        self.session.effects.nothing = Some(memo);
    }

    /// What the first attempt has passed to [`found_nothing`](CommandContext::found_nothing).
    pub(crate) fn memo(&self) -> &[u8] {
        self.session.wait.as_ref().and_then(|wait| wait.memo.as_deref()).unwrap_or_default()
    }

    pub(crate) fn random(&mut self) -> u64 {
        self.redis.collections.pages.random()
    }
}
