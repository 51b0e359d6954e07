//! [`Job`]: a transaction, a script or a command on collections.

use super::run::Run;
use crate::args::Args;
use crate::collection::PAGE_MISSING;
use crate::error_reply::ErrorReply;
use crate::execution::command::{CommandContext, Flag, Outcome, Queued};
use crate::execution::storage::{Options, WatchedKeys};
use crate::execution::transact::Ran;
use crate::scripts::{MAX_MEMORY, Stopped};
use std::sync::Arc;

/// The commands of a transaction, or a single command.
#[derive(Clone)]
pub(crate) struct Job {
    pub(super) commands: Arc<Vec<Queued>>,
    pub(super) is_transaction: bool,
}

impl Job {
    pub(crate) fn transaction(commands: Arc<Vec<Queued>>) -> Job {
        Job { commands, is_transaction: true }
    }

    /// A job of the current command.
    pub(crate) fn single(context: &CommandContext<'_>, args: Args<'_>) -> Job {
        let command = Queued { command: context.command, args: args.keep() };
        Job { commands: Arc::new(vec![command]), is_transaction: false }
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.commands.iter().any(|queued| queued.command.has(flag))
    }

    pub(super) fn has_scripts(&self) -> bool {
        self.has(Flag::Scripting)
    }

    /// The keys that the commands name, and the watched keys.
    pub(super) fn keys<'a>(&'a self, watched: &'a WatchedKeys) -> impl Iterator<Item = &'a [u8]> {
        let named = self.commands.iter().flat_map(|queued| queued.command.keys_of(queued.args.args()));
        named.chain(watched.keys().map(|(_, key)| key.as_slice()))
    }

    /// Runs the commands once. Their effects count only if the run is written, so they leave the session.
    pub(super) fn run_once(&self, mut run: Run<'_>) -> Result<Ran, Stopped> {
        let reply = match self.commands.first().filter(|_| !self.is_transaction) {
            Some(Queued { command, args }) => {
                let mut reply = Vec::new();
                let result = run.command(run.redis.table.of(command), args.args(), &mut reply);
                result.and_then(|result| result.map_err(Stopped::Failed)).map(|()| reply)
            }
            None => run.transaction(&self.commands),
        };
        // The commit finds out whether another run will find the page.
        let reply = if matches!(&reply, Err(Stopped::Failed(error)) if *error == PAGE_MISSING) {
            Ok(Vec::new())
        } else {
            reply
        };
        let effects = std::mem::take(&mut run.session.effects);
        if matches!(reply, Err(Stopped::Failed(_))) && !self.is_transaction && !self.has_scripts() {
            // Redis counts a key of the wrong type as a hit.
            run.session.effects.lookups = effects.lookups;
        }
        Ok(Ran { workspace: run.workspace, outcome: Outcome { reply: reply?, effects, commit: None } })
    }

    pub(super) fn undone(&self, why: &str) -> ErrorReply {
        let single = if self.has_scripts() { "script" } else { "command" };
        let what = if self.is_transaction { "transaction" } else { single };
        ErrorReply::new(format!("ERR nothing of the {what} was done: {why}"))
    }

    /// The error for a run that was stopped.
    pub(super) fn why(&self, options: &Options, stopped: Stopped) -> ErrorReply {
        let (answers, advice) = if self.is_transaction {
            ("answers take", "; split it into several")
        } else {
            ("answer takes", "")
        };
        self.undone(&match stopped {
            Stopped::Failed(error) if !self.is_transaction => return error,
            Stopped::Failed(error) => error.text().trim_start_matches("ERR ").to_owned(),
            Stopped::Time => {
                format!(
                    "it took longer than the {} ms that script-time-limit allows",
                    options.script_time_limit.as_millis()
                )
            }
            Stopped::Memory => format!("it needs more than {} MiB of memory", MAX_MEMORY >> 20),
            Stopped::LongReply => format!(
                "its {answers} more than the {} bytes that client-output-limit allows{advice}",
                options.client_output_limit
            ),
            Stopped::LargeBatch { has_read } => format!(
                "it {} more than the {} bytes that {}{advice}",
                if has_read { "reads and writes" } else { "writes" },
                options.max_batch_bytes,
                options.batch_limit_source
            ),
        })
    }
}
