//! How a command reaches whole values.
//!
//! There are three kinds of access: reads, blind writes, and read-modify-writes, which run in a
//! [transaction](mod@super::transact). Inside `EXEC` or a script, all three use the workspace instead of the
//! keyspace.

use super::command::{Command, CommandContext, CommandResult, Completion, Flag};
use super::storage::{Purpose, Workspace, sorted};
use super::transact::transact;
use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::keyspace::{Put, Reach, Transaction, hash_tag};
use crate::reply::Reply;
use crate::value::{Change, Kind, StoredValue};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Gets what a key holds, writes the reply, and returns the change of the key.
type Decide<'d, 'v> = &'d dyn Fn(Option<&StoredValue>, &mut Reply<'_>) -> Result<Change<'v>, ErrorReply>;

/// Reads and writes keys, and writes the reply. If it fails, it must not have written any key.
type Update<'u> = &'u mut dyn FnMut(&mut CommandContext<'_>, &mut dyn Transaction) -> Result<(), ErrorReply>;

/// What a key of a workspace holds, as far as `command` needs to know.
fn held<'w>(workspace: &'w mut Workspace, command: &Command, key: &[u8]) -> Option<&'w StoredValue> {
    if command.has(Flag::IgnoresContent) { workspace.peek(key) } else { workspace.encoded(key) }
}

/// Whether `puts` write several keys, all with the same hash tag. Redis Cluster does that atomically.
fn are_of_one_tag(puts: &[Put<'_>]) -> bool {
    let [first, others @ ..] = puts else { return false };
    if others.iter().all(|put| put.key == first.key) {
        return false;
    }
    hash_tag(first.key).is_some_and(|tag| others.iter().all(|put| hash_tag(put.key) == Some(tag)))
}

impl CommandContext<'_> {
    /// Reads a key and writes a reply. Counts a hit or a miss.
    pub(crate) fn read(
        &mut self,
        key: &[u8],
        answer: impl FnOnce(Option<&StoredValue>, &mut Reply<'_>) -> Result<(), ErrorReply> + Send + 'static,
    ) -> CommandResult {
        self.read_counting(key, true, answer)
    }

    /// Like [`read`](CommandContext::read), but counts a hit or a miss only if `counts` is set.
    pub(crate) fn read_counting(
        &mut self,
        key: &[u8],
        counts: bool,
        answer: impl FnOnce(Option<&StoredValue>, &mut Reply<'_>) -> Result<(), ErrorReply> + Send + 'static,
    ) -> CommandResult {
        let stored = if let Some(workspace) = &mut self.workspace {
            held(workspace, self.command, key).cloned()
        } else {
            match self.keyspace.reach() {
                Reach::Remote(remote) => {
                    return self.send(|outbox| remote.get(outbox, key, counts, Box::new(answer)));
                }
                Reach::Local(_) if self.must_wait() => return Ok(Completion::RunAgain),
                Reach::Local(local) => local.get(key)?,
            }
        };
        if counts {
            self.session.effects.count(stored.is_some());
        }
        answer(stored.as_ref(), &mut self.reply).map(|()| Completion::Done)
    }

    /// Reads several keys, at one moment if the keyspace can, and writes a reply. Counts hits and misses.
    pub(crate) fn read_many(
        &mut self,
        keys: Args<'_>,
        answer: impl Fn(&[Option<StoredValue>], &mut Reply<'_>) -> Result<(), ErrorReply> + Send + 'static,
    ) -> CommandResult {
        let reply = |context: &mut CommandContext<'_>, values: Vec<Option<StoredValue>>| {
            values.iter().for_each(|stored| context.session.effects.count(stored.is_some()));
            answer(&values, &mut context.reply)
        };
        let values = if let Some(workspace) = &mut self.workspace {
            keys.iter().map(|key| held(workspace, self.command, key).cloned()).collect()
        } else {
            match self.keyspace.reach() {
                Reach::Remote(remote) if keys.len() > 1 && remote.can_join(&mut keys.iter()) => {
                    return self.update(&sorted(keys.iter()), &mut |context, transaction| {
                        reply(context, keys.iter().map(|key| transaction.get(key)).collect::<Result<_, _>>()?)
                    });
                }
                Reach::Remote(remote) => {
                    let ignores_content = self.command.has(Flag::IgnoresContent);
                    return self
                        .send(|outbox| remote.get_all(outbox, keys, ignores_content, Box::new(answer)));
                }
                Reach::Local(_) if self.must_wait() => return Ok(Completion::RunAgain),
                Reach::Local(local) => local.get_all(keys)?,
            }
        };
        reply(self, values).map(|()| Completion::Done)
    }

    /// Sets keys to strings without reading the old values, atomically if the keyspace can, and replies OK.
    /// If it cannot, refuses several keys of one hash tag.
    pub(crate) fn put(&mut self, puts: &[Put<'_>]) -> CommandResult {
        puts.iter().try_for_each(|put| self.redis.options.check_string(put.key, put.value))?;
        if are_of_one_tag(puts) && !self.is_in_transaction() {
            self.host.note_atomic(self.session.database);
            if let Some(preparation) = self.keyspace.preparation() {
                return Ok(self.after(preparation));
            }
            self.keyspace.check_atomic(self.command.name, "set the keys of one hash tag one by one")?;
        }
        puts.iter().for_each(|put| self.notify_string(put.key, false, put.expires_at));
        let keys = || puts.iter().map(|put| put.key);
        match self.keyspace.reach() {
            _ if self.is_in_transaction() => {}
            Reach::Remote(remote)
                if (puts.len() > 1 || remote.is_busy(puts[0].key)) && remote.can_join(&mut keys()) => {}
            Reach::Remote(remote) => return self.send(|outbox| remote.put_all(outbox, puts)),
            Reach::Local(_) if self.host.has_requests() => return Ok(Completion::RunAgain),
            Reach::Local(_) => {
                if let Some(preparation) = self.keyspace.preparation() {
                    return Ok(self.after(preparation));
                }
                let start = self.reply.len();
                self.reply.ok();
                return self
                    .writes
                    .put(self.keyspace, puts, start..self.reply.len())
                    .map(|()| Completion::Done);
            }
        }
        self.update(&sorted(keys()), &mut |context, transaction| {
            puts.iter().for_each(|put| transaction.put(put.key, Cow::Borrowed(put.value), put.expires_at));
            context.reply.ok();
            Ok(())
        })
    }

    /// Deletes keys, atomically if the keyspace can, and replies how many existed. A key that is named twice
    /// counts once.
    pub(crate) fn delete(&mut self, keys: Args<'_>) -> CommandResult {
        if let Reach::Remote(remote) = self.keyspace.reach()
            && !self.is_in_transaction()
            && !remote.can_join(&mut keys.iter())
        {
            // Which of them exist is not known yet.
            keys.iter().for_each(|key| self.notify(b'g', "del", key));
            return self.send(|outbox| remote.delete_all(outbox, keys));
        }
        let (named, keys) = (keys, sorted(keys.iter()));
        self.update(&keys, &mut |context, transaction| {
            let mut there: Vec<&[u8]> = Vec::new();
            for key in &keys {
                let Some(stored) = transaction.get(key)? else { continue };
                // Those who wait for a group of a stream get an error.
                (Kind::of(&stored.value) == Some(Kind::Stream)).then(|| context.wake_later(key));
                there.push(key);
            }
            there.iter().for_each(|key| transaction.delete(key));
            if context.records_changes() {
                let mut left: BTreeSet<_> = there.iter().copied().collect();
                named.iter().filter(|key| left.remove(key)).for_each(|key| context.notify(b'g', "del", key));
            }
            context.reply.size(there.len());
            Ok(())
        })
    }

    /// Runs `update` in a transaction on `keys`, which are [`sorted`].
    pub(crate) fn update(&mut self, keys: &[&[u8]], update: Update<'_>) -> CommandResult {
        let Some(workspace) = self.workspace.take() else {
            return transact(self, keys, Purpose::Command, &mut |context, transaction| {
                update(context, transaction)?;
                Ok(None)
            });
        };
        let result = update(self, workspace);
        self.workspace = Some(workspace);
        result.map(|()| Completion::Done)
    }

    /// Reads a key, and writes the change that `decide` returns.
    pub(crate) fn modify(&mut self, key: &[u8], decide: Decide<'_, '_>) -> CommandResult {
        self.modify_counting(key, false, decide)
    }

    /// Like [`modify`](CommandContext::modify), and counts a hit or a miss if `counts` is set.
    pub(crate) fn modify_counting(
        &mut self,
        key: &[u8],
        counts: bool,
        decide: Decide<'_, '_>,
    ) -> CommandResult {
        let checked = |stored: Option<&StoredValue>, context: &mut CommandContext<'_>| {
            counts.then(|| context.session.effects.count(stored.is_some()));
            let change = decide(stored, &mut context.reply)?;
            if let Change::Put(value, _) = &change {
                context.redis.options.check_string(key, value)?;
            }
            context.notify_change(key, stored.is_some(), &change);
            Ok::<_, ErrorReply>(change)
        };
        // A workspace can change an expiry without encoding the value.
        if let Some(workspace) = self.workspace.take() {
            let applied =
                checked(held(workspace, self.command, key), self).map(|change| workspace.apply(key, change));
            self.workspace = Some(workspace);
            return applied.map(|()| Completion::Done);
        }
        self.update(&[key], &mut |context, transaction| {
            let stored = transaction.get(key)?;
            let stored = stored.as_ref();
            match (checked(stored, context)?, stored) {
                (Change::None, _) | (Change::Expire(_), None) => {}
                (Change::Put(value, expiry), _) => transaction.put(key, value, expiry.after(stored)),
                (Change::Expire(expiry), Some(old)) => {
                    transaction.put(key, Cow::Borrowed(&old.value), expiry.after(stored))
                }
                (Change::Delete, _) => transaction.delete(key),
            }
            Ok(())
        })
    }
}
