//! [`Run`]: one run of a transaction or script on a workspace. The commands are the ordinary ones, with the
//! rights of the user.
//!
//! An error that Redis also gives is the reply to its command, and the other commands still count, as in
//! Redis. A limit or a [refusal](ErrorReply::Refusal) of Esker stops the run, and nothing of it is written.

use crate::args::Args;
use crate::collection::PAGE_MISSING;
use crate::error_reply::ErrorReply;
use crate::execution::command::{
    Command, CommandContext, Completion, Flag, Host, PipelineWrites, Redis, Role, Session,
};
use crate::execution::storage::Workspace;
use crate::keyspace::{KeyAccess, Keyspace};
use crate::reply::Reply;
use crate::scripts::{Called, Limits, Stopped};
use std::sync::Arc;

const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";

/// Runs commands on a workspace, and reads keys into it when a command first needs them.
pub(crate) struct Run<'a> {
    pub(crate) redis: &'a Arc<Redis>,
    pub(crate) host: &'a mut dyn Host,
    pub(crate) keyspace: &'a Arc<dyn Keyspace>,
    pub(crate) session: &'a mut Session,
    pub(crate) limits: &'a Limits,
    pub(crate) workspace: Workspace,
    /// Bytes of the keys and values that were read for scripts.
    pub(crate) read_bytes: usize,
}

impl<'a> Run<'a> {
    /// Begins with an empty workspace.
    pub(crate) fn new(
        redis: &'a Arc<Redis>,
        host: &'a mut dyn Host,
        keyspace: &'a Arc<dyn Keyspace>,
        session: &'a mut Session,
        limits: &'a Limits,
    ) -> Run<'a> {
        Run { redis, host, keyspace, session, limits, workspace: Workspace::default(), read_bytes: 0 }
    }

    /// Runs a command for a script that has the keys `declared`, and returns its encoded reply. A client that
    /// tracks its reads hears of all these keys once the script has read anything, as in Redis.
    pub(super) fn call(
        &mut self,
        args: Args<'_>,
        resp3: bool,
        read_only: bool,
        declared: &mut Option<Args<'_>>,
    ) -> Called<Vec<u8>> {
        let command = match self.allowed(args, read_only) {
            Ok(command) => command,
            Err(error) => return Ok(Err(error)),
        };
        // `KEYS` blocks the thread until a scan has ended. Only a long run has a thread of its own.
        if command.has_role(Role::ScansInScripts) && self.limits.is_quick() {
            return Err(Stopped::Time);
        }
        if self.session.is_tracking && command.access == KeyAccess::Read {
            let declared = declared.take().into_iter().flat_map(|keys| keys.iter());
            declared.for_each(|key| self.host.will_read(self.session.database, key));
        }
        for key in command.keys_of(args) {
            if self.session.is_tracking && !command.access.writes() {
                self.host.will_read(self.session.database, key);
            }
            self.read_bytes += self.read(key)?;
            self.check_size()?;
        }
        let mut bytes = Vec::new();
        let result = self.execute(command, args, Reply::new(&mut bytes, resp3))?;
        self.count(command, result.is_err());
        // Some commands write their error as the reply.
        Ok(result.and_then(|()| match bytes.strip_prefix(b"-") {
            Some(error) => Err(ErrorReply::new(String::from_utf8_lossy(error).trim_end())),
            None => Ok(bytes),
        }))
    }

    /// Finds the command that a script calls, and checks that it may do so.
    fn allowed(&self, args: Args<'_>, read_only: bool) -> Result<&'static Command, ErrorReply> {
        // Redis has many commands and subcommands that Esker lacks.
        let unknown = || ErrorReply::refusal("ERR Unknown Redis command called from script");
        let (_, command) = self.redis.table.find(args.get(0)).ok_or_else(unknown)?;
        match command.takes(args).then(|| command.subcommand(args)) {
            Some(Ok(_)) => {}
            Some(Err(error)) if error.is_refusal() => return Err(unknown()),
            _ => return Err(ErrorReply::fixed("ERR Wrong number of args calling Redis command from script")),
        }
        if command.has(Flag::NoScript) || command.has(Flag::Scripting) {
            return Err(ErrorReply::fixed(NOT_ALLOWED));
        }
        if read_only && command.access.writes() {
            return Err(ErrorReply::fixed("ERR Write commands are not allowed from read-only scripts."));
        }
        self.host.check_rights(command, self.session.database)?;
        // Libraries search for their own keys in scripts.
        if command.can_join(args, self.session) || command.has_role(Role::ScansInScripts) {
            Ok(command)
        } else {
            Err(ErrorReply::refusal(NOT_ALLOWED))
        }
    }

    /// Reads a key into the workspace, unless it is there. Returns about how many bytes were added.
    pub(super) fn read(&mut self, key: &[u8]) -> Result<usize, Stopped> {
        self.limits.check()?;
        self.workspace.load(key, &**self.keyspace).map_err(Stopped::Failed)
    }

    /// Runs a command whose keys are in the workspace.
    pub(super) fn execute(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
        reply: Reply<'_>,
    ) -> Called<()> {
        let mut writes = PipelineWrites::default();
        let mut context = CommandContext {
            redis: self.redis,
            host: &mut *self.host,
            keyspace: self.keyspace,
            session: &mut *self.session,
            reply: reply.within(self.limits.reply_bytes),
            writes: &mut writes,
            command,
            access: command.access,
            workspace: Some(&mut self.workspace),
        };
        let result = (command.run)(&mut context, args).and_then(|completion| match completion {
            Completion::Done => Ok(()),
            _ => Err(ErrorReply::refusal("ERR Command not allowed inside a transaction")),
        });
        match result {
            // It may be half done, so a script must not catch the error.
            Err(error) if command.has(Flag::Collection) && (error.is_refusal() || error == PAGE_MISSING) => {
                Err(Stopped::Failed(error))
            }
            result => self.check_size().map(|()| result),
        }
    }

    pub(super) fn count(&mut self, command: &Command, has_failed: bool) {
        if let Some((index, _)) = self.redis.table.find(command.name.as_bytes()) {
            let (calls, errors) = self.session.effects.calls.entry(index).or_default();
            (*calls, *errors) = (*calls + 1, *errors + u64::from(has_failed));
        }
    }

    /// Stops a run that has read and written too much.
    fn check_size(&self) -> Result<(), Stopped> {
        if self.read_bytes + self.workspace.changed_bytes() > self.redis.options.max_batch_bytes {
            Err(Stopped::LargeBatch { has_read: self.read_bytes > 0 })
        } else {
            Ok(())
        }
    }
}
