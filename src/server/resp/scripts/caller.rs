//! [`Caller`]: runs the commands that a script calls. These are the ordinary client commands, run with the rights of the script's
//! user.

use super::place::Place;
use crate::database::{StoredValue, Workspace};
use crate::resp::command::{self, COMMANDS};
use crate::resp::context::{CommandContext, Completion};
use crate::resp::error_reply::ErrorReply;
use crate::resp::node_requests::NodeRequests;
use crate::resp::parse::Args;
use crate::resp::reply::Reply;
use crate::resp::writes::PipelineWrites;
use std::collections::BTreeMap;

/// The script's read set: the value of each key when the script first used it.
pub(super) type Seen = BTreeMap<Vec<u8>, Option<StoredValue>>;

/// Commands that a script cannot call, as in Redis.
const NOT_IN_SCRIPTS: [&str; 23] = [
    "acl",
    "auth",
    "blpop",
    "brpop",
    "client",
    "config",
    "discard",
    "eval",
    "eval_ro",
    "evalsha",
    "evalsha_ro",
    "exec",
    "hello",
    "latency",
    "module",
    "multi",
    "quit",
    "reset",
    "role",
    "script",
    "unwatch",
    "wait",
    "watch",
];

const NOT_ALLOWED: ErrorReply = ErrorReply::fixed("ERR This Redis command is not allowed from script");

const UNDECLARED: ErrorReply = ErrorReply::fixed(
    "ERR a script in a transaction may use only the keys that are among its arguments; the same holds on several nodes",
);

/// Runs commands on a workspace, and reads keys into it when a command first needs them.
pub(super) struct Caller<'c, 'a> {
    context: &'c mut CommandContext<'a>,
    place: &'c Place<'c>,
    workspace: Workspace,
    seen: Seen,
    /// Bytes of the keys and values in `seen`.
    seen_bytes: usize,
    /// Whether commands that write are refused.
    read_only: bool,
}

impl<'c, 'a> Caller<'c, 'a> {
    pub(super) fn new(
        context: &'c mut CommandContext<'a>,
        place: &'c Place<'c>,
        read_only: bool,
    ) -> Caller<'c, 'a> {
        let (workspace, seen) = (Workspace::default(), Seen::new());
        Caller { context, place, workspace, seen, seen_bytes: 0, read_only }
    }

    /// Returns the script's read set and the workspace with its writes. Fails if they are too large together.
    pub(super) fn finish(self) -> Result<(Seen, Workspace), ErrorReply> {
        self.check_size()?;
        Ok((self.seen, self.workspace))
    }

    /// Refuses further commands once the script has read and written too much.
    fn check_size(&self) -> Result<(), ErrorReply> {
        let limit = self.context.server.served_db().max_batch_bytes();
        if self.seen_bytes + self.workspace.changed_bytes() > limit {
            return Err(ErrorReply::new(format!(
                "ERR nothing of the script was done: it reads and writes more than the {limit} bytes that {}",
                self.context.server.config.batch_limit_source()
            )));
        }
        Ok(())
    }

    /// Runs a command, and returns its encoded reply.
    pub(super) fn call(&mut self, args: Args<'_>, resp3: bool) -> Result<Vec<u8>, ErrorReply> {
        let index = command::find(args.get(0));
        let (Some(index), Some(command)) = (index, index.and_then(|index| COMMANDS.get(index))) else {
            return Err(ErrorReply::fixed("ERR Unknown Redis command called from script"));
        };
        let count = args.len() as i64;
        if count != command.arity && (command.arity > 0 || count < -command.arity) {
            return Err(ErrorReply::fixed("ERR Wrong number of args calling Redis command from script"));
        }
        if self.read_only && command.access.writes() {
            return Err(ErrorReply::fixed("ERR Write commands are not allowed from read-only scripts."));
        }
        command::check(command, args, self.context.server, self.context.session)?;
        self.check_size()?;
        command.keys_of(args).try_for_each(|key| self.read(key))?;
        let mut bytes = Vec::new();
        let (mut writes, mut node_requests) = (PipelineWrites::default(), NodeRequests::default());
        let mut context = CommandContext {
            server: self.context.server,
            session: &mut *self.context.session,
            reply: Reply::new(&mut bytes, resp3),
            writes: &mut writes,
            node_requests: &mut node_requests,
            command,
            keeps_ttl: false,
            workspace: Some(&mut self.workspace),
        };
        let result =
            match !NOT_IN_SCRIPTS.contains(&command.name) && command::is_allowed_in_script(&context, args) {
                true => (command.run)(&mut context, args),
                false => Err(NOT_ALLOWED),
            };
        self.context.server.metrics.commands.count(index, 1, u64::from(result.is_err()));
        match result? {
            // Some commands write their error as the reply.
            Completion::Done => match bytes.strip_prefix(b"-") {
                Some(error) => Err(ErrorReply::new(String::from_utf8_lossy(error).trim_end().to_owned())),
                None => Ok(bytes),
            },
            _ => Err(NOT_ALLOWED),
        }
    }

    /// Reads a key into the workspace, unless it is there.
    fn read(&mut self, key: &[u8]) -> Result<(), ErrorReply> {
        if !self.seen.contains_key(key) {
            let stored = match (self.place, &self.context.workspace) {
                (Place::Transaction, Some(outer)) if outer.has(key) => outer.get(key).cloned(),
                (Place::Transaction, _) => return Err(UNDECLARED),
                (place, _) => place.get(key)?,
            };
            // 128 bytes are about what the maps need for an entry.
            self.seen_bytes += key.len() + stored.as_ref().map_or(0, |stored| stored.value.len()) + 128;
            self.workspace.add(key, stored.clone());
            self.seen.insert(key.to_vec(), stored);
            self.check_size()?;
        }
        Ok(())
    }
}
