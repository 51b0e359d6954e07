//! [`CommandContext`]: what a command gets, and how it reaches its keys.
//!
//! There are three kinds of access: reads, blind writes, and read-modify-writes, which run in a [transaction](mod@super::transact).
//! Inside `EXEC` or a script, all three use the workspace instead of the keyspace.

use super::command::{Command, Flag, HELP};
use super::host::Host;
use super::redis::Redis;
use super::session::{Outcome, Resume, Session};
use super::transact::{Purpose, sorted, transact};
use super::workspace::Workspace;
use super::writes::PipelineWrites;
use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::keyspace::{KeyAccess, Keyspace, Later, Outbox, Put, Reach, Sent, Transaction};
use crate::reply::Reply;
use crate::value::{Change, Kind, StoredValue};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How far a command got.
pub enum Completion {
    /// The reply is in the output.
    Done,
    /// The reply is in the output. The connection closes after sending it.
    Close,
    /// The command must wait for the future, whose result says how to continue. Later commands wait too.
    Pending(Later<Resume>),
    /// The command has added requests to those of the pipeline. The host inserts its reply when they are answered.
    Sent,
    /// The command has done nothing. It must run again once all earlier commands are answered.
    RunAgain,
    /// A blocking command has found nothing. It must run again after [`Session::next_attempt`].
    Blocked,
}

/// What a command returns. After an error, what it has added to the reply is removed.
pub type CommandResult = Result<Completion, ErrorReply>;

/// Gets what a key holds, writes the reply, and returns the change of the key.
type Decide<'d, 'v> = &'d dyn Fn(Option<&StoredValue>, &mut Reply<'_>) -> Result<Change<'v>, ErrorReply>;

/// Reads and writes keys, and writes the reply. If it fails, it must not have written any key.
type Update<'u> = &'u mut dyn FnMut(&mut CommandContext<'_>, &mut dyn Transaction) -> Result<(), ErrorReply>;

/// The environment in which a command runs.
pub struct CommandContext<'a> {
    /// What all connections share.
    pub redis: &'a Arc<Redis>,
    /// What the program supplies to this connection.
    pub host: &'a mut dyn Host,
    /// The keyspace of the selected database.
    pub keyspace: &'a Arc<dyn Keyspace>,
    /// The state of the connection.
    pub session: &'a mut Session,
    /// Takes the reply.
    pub reply: Reply<'a>,
    /// The blind writes of earlier commands.
    pub writes: &'a mut PipelineWrites,
    pub(crate) command: &'static Command,
    /// What the command does to keys: what its row says, unless it has found that its options need less.
    pub(crate) access: KeyAccess,
    /// The keys as the commands of a transaction or script see them. If this is set, the keyspace is neither read nor written.
    pub(crate) workspace: Option<&'a mut Workspace>,
}

/// What a key of a workspace holds, as far as `command` needs to know.
fn held<'w>(workspace: &'w mut Workspace, command: &Command, key: &[u8]) -> Option<&'w StoredValue> {
    if command.has(Flag::IgnoresContent) { workspace.peek(key) } else { workspace.encoded(key) }
}

impl CommandContext<'_> {
    /// Whether the command is part of a transaction or script, and so must not wait.
    pub fn is_in_transaction(&self) -> bool {
        self.workspace.is_some()
    }

    /// Makes the connection's earlier writes visible. Call this before anything that could see them. Returns `true` if some are
    /// requests that are not answered yet: the command must then [run again](Completion::RunAgain).
    pub fn must_wait(&mut self) -> bool {
        self.writes.flush();
        self.host.has_requests()
    }

    /// Returns the subcommand in capitals. `HELP` is answered here and returns `None`.
    pub fn subcommand(&mut self, args: Args<'_>) -> Result<Option<&'static str>, ErrorReply> {
        let Command { name, subcommands, .. } = self.command;
        let found = self.command.subcommand(args)?;
        if found != Some(HELP.0) {
            return Ok(found);
        }
        self.reply.array(subcommands.len() + 1);
        self.reply.simple(&format!("{} <subcommand> [<arg> ...]. Subcommands are:", name.to_uppercase()));
        subcommands.iter().for_each(|(name, _)| self.reply.simple(name));
        Ok(None)
    }

    /// Waits for the [preparation](Keyspace::preparation) of a keyspace, and runs the command again.
    pub fn after(&self, preparation: Later<()>) -> Completion {
        if self.host.has_requests() {
            Completion::RunAgain
        } else {
            Completion::Pending(Box::pin(async { preparation.await.map(|()| Resume::Again) }))
        }
    }

    /// Waits for `work`, which sees the connection's earlier writes. Then `answer` writes the reply from its result.
    pub fn reply_later<R: 'static>(
        &mut self,
        work: Later<R>,
        answer: impl FnOnce(R, &mut Reply<'_>) + Send + 'static,
    ) -> CommandResult {
        if self.must_wait() {
            return Ok(Completion::RunAgain);
        }
        let resp3 = self.session.resp3;
        Ok(Completion::Pending(Box::pin(async move {
            let (result, mut outcome) = (work.await?, Box::<Outcome>::default());
            answer(result, &mut Reply::new(&mut outcome.reply, resp3));
            Ok(Resume::Finished(outcome))
        })))
    }

    /// Lets `send` add the command's requests to those of the pipeline.
    pub fn send(&mut self, send: impl FnOnce(Outbox<'_>) -> Result<Sent, ErrorReply>) -> CommandResult {
        self.writes.flush();
        // The place of the reply is not known while an earlier reply may still be replaced.
        if self.writes.has_unconfirmed() {
            return Ok(Completion::RunAgain);
        }
        let requests = self.host.requests().ok_or(ErrorReply::fixed("ERR this host sends no requests"))?;
        match send(Outbox { requests, offset: self.reply.len(), resp3: self.session.resp3 })? {
            Sent::Together => Ok(Completion::Sent),
            Sent::NotYet => Ok(Completion::RunAgain),
            Sent::Alone(reply) => self.reply_later(reply, |encoded, reply| reply.encoded(&encoded)),
        }
    }

    /// If another client has a reservation on one of `keys`, returns a completion that waits for it, and then runs the
    /// command again.
    pub(crate) fn wait_for_reservations<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Option<Completion> {
        let reservations = &self.redis.reservations;
        if !reservations.is_any_taken() || matches!(self.session.resume, Resume::WithTurn(_)) {
            return None;
        }
        let keys: Vec<&[u8]> = keys.collect();
        keys.iter().any(|key| reservations.is_taken(key)).then(|| {
            let pass = reservations.clone().pass(keys.into_iter().collect());
            Completion::Pending(Box::pin(async { Ok(Resume::WithTurn(Box::new(pass.await))) }))
        })
    }

    /// Tells the host which keys a command is about to read, if the client tracks its reads.
    #[inline]
    pub(crate) fn will_read(&self, command: &Command, args: Args<'_>) {
        if self.session.is_tracking && command.access == KeyAccess::Read && !command.has(Flag::Eval) {
            command.keys_of(args).for_each(|key| self.host.will_read(self.session.database, key));
        }
    }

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
    pub(crate) fn put(&mut self, puts: &[Put<'_>]) -> CommandResult {
        puts.iter().try_for_each(|put| self.redis.options.check_string(put.key, put.value))?;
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

    /// Deletes keys, atomically if the keyspace can, and replies how many existed. A key that is named twice counts once.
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
                Ok(update(context, transaction)?)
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
