//! [`Command`] and [`CommandContext`]: a command, what it gets, and how it waits.
//!
//! [`Redis`] is declared here too, because a command gets it, and it has the table of commands.

use super::host::Host;
use super::outcome::Outcome;
use super::row::{Flag, HELP, Row};
use super::session::{Resume, Session};
use super::table::ByName;
use super::writes::PipelineWrites;
use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::execution::storage::{Collections, Options, Storage, Workspace};
use crate::execution::waits::{Reservations, Waiters};
use crate::keyspace::{KeyAccess, Keyspace, Later, Outbox, ScanPositions, Sent, ThreadQuota};
use crate::reply::Reply;
use crate::scripts::Scripts;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// How far a command got.
pub enum Completion {
    /// The reply is in the output.
    Done,
    /// The reply is in the output. The connection closes after sending it.
    Close,
    /// The command must wait for the future, whose result says how to continue. Later commands wait too.
    Pending(Later<Resume>),
    /// The command has added requests to those of the pipeline. The host inserts its reply when they are
    /// answered.
    Sent,
    /// The command has done nothing. It must run again once all earlier commands are answered.
    RunAgain,
    /// A blocking command has found nothing. It must run again after [`Session::next_attempt`].
    Blocked,
}

/// What a command returns. After an error, what it has added to the reply is removed.
pub type CommandResult = Result<Completion, ErrorReply>;

/// A command: its description, and the function that runs it.
#[derive(Debug)]
pub struct Command {
    pub(super) row: Row,
    pub(crate) run: fn(&mut CommandContext<'_>, Args<'_>) -> CommandResult,
    pub(super) is_alone: fn(Args<'_>, &Session) -> bool,
}

impl Deref for Command {
    type Target = Row;

    fn deref(&self) -> &Row {
        &self.row
    }
}

/// The commands that clients can call.
pub type Table = ByName<Command>;

/// What all connections share.
#[derive(Debug)]
pub struct Redis {
    /// The commands.
    pub table: Table,
    /// Their limits.
    pub options: Options,
    /// Whether commands record their changes as [events](crate::Event).
    pub records_changes: AtomicBool,
    /// The threads for writes to local keyspaces that are large, or [would
    /// stall](crate::Executor::would_stall).
    pub local_writes: ThreadQuota,
    /// The threads for jobs that may wait for pages on other nodes.
    pub(crate) remote_jobs: ThreadQuota,
    pub(crate) collections: Collections,
    pub(crate) scripts: Scripts,
    pub(crate) reservations: Arc<Reservations>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) scan_positions: Arc<ScanPositions>,
}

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
    /// The keys as the commands of a transaction or script see them. If this is set, the keyspace is neither
    /// read nor written.
    pub(crate) workspace: Option<&'a mut Workspace>,
}

impl<'a> CommandContext<'a> {
    /// Whether the command is part of a transaction or script, and so must not wait.
    pub fn is_in_transaction(&self) -> bool {
        self.workspace.is_some()
    }

    /// Makes the connection's earlier writes visible. Call this before anything that could see them. Returns
    /// `true` if some are requests that are not answered yet: the command must then [run
    /// again](Completion::RunAgain).
    pub fn must_wait(&mut self) -> bool {
        self.writes.flush();
        self.host.has_requests()
    }

    /// Returns the subcommand in capitals. `HELP` is answered here and returns `None`.
    pub fn subcommand(&mut self, args: Args<'_>) -> Result<Option<&'static str>, ErrorReply> {
        let Row { name, subcommands, .. } = &self.command.row;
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

    /// What a command that needs [the time](crate::keyspace::Keyspace::known_ms) must wait for first. A
    /// transaction has waited as a whole.
    pub(crate) fn wait_for_time(&self) -> Option<Completion> {
        if self.is_in_transaction() {
            return None;
        }
        self.keyspace.search_for_time().map(|search| self.after(search))
    }

    /// Waits for `work`, which sees the connection's earlier writes. Then `answer` writes the reply from its
    /// result.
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

    /// If another client has a reservation on one of `keys`, returns a completion that waits for it, and then
    /// runs the command again.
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
    pub(crate) fn will_read(&self, command: &Row, args: Args<'_>) {
        if self.session.is_tracking && command.access == KeyAccess::Read && !command.has(Flag::Eval) {
            command.keys_of(args).for_each(|key| self.host.will_read(self.session.database, key));
        }
    }

    /// Tells the host if the command needs to run atomically.
    pub(crate) fn note_access(&self) {
        if self.access == KeyAccess::Atomic {
            self.host.note_atomic(self.session.database);
        }
    }

    pub(crate) fn storage(&self) -> Storage<'a> {
        self.redis.collections.of(self.keyspace)
    }
}
