//! Runs the commands that a client has sent as a part of a [`Run`]. Unlike those that a script calls, they
//! may be scripts.

use super::evaluate;
use super::run::Run;
use crate::args::{Args, is};
use crate::execution::command::{Command, Flag, Queued};
use crate::reply::Reply;
use crate::scripts::{Called, Stopped};

impl Run<'_> {
    /// Runs the commands of a transaction, and returns the array of their replies.
    pub(super) fn transaction(&mut self, commands: &[Queued]) -> Result<Vec<u8>, Stopped> {
        let mut replies = Vec::new();
        Reply::new(&mut replies, self.session.resp3).array(commands.len());
        for Queued { command, args } in commands {
            self.step(self.redis.table.of(command), args.args(), &mut replies, 0)?;
        }
        Ok(replies)
    }

    /// Runs one of several commands, whose replies begin at `start` in `out`.
    pub(super) fn step(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
        out: &mut Vec<u8>,
        start: usize,
    ) -> Result<(), Stopped> {
        let before = out.len();
        let result = self.command(command, args, out)?;
        self.count(command, result.is_err());
        match result {
            Err(error) if error.is_refusal() => return Err(Stopped::Failed(error)),
            Err(error) => {
                out.truncate(before);
                Reply::new(out, self.session.resp3).error(error.text());
            }
            Ok(()) if out.len() - start > self.limits.reply_bytes => return Err(Stopped::LongReply),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Runs a command of the client, and appends its reply to `out`.
    pub(super) fn command(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
        out: &mut Vec<u8>,
    ) -> Called<()> {
        self.limits.check()?;
        if command.has(Flag::Scripting) {
            // The user may have lost the right since the command was queued.
            self.host.check_rights(command, self.session.database).map_err(Stopped::Failed)?;
            if command.has(Flag::Eval) {
                return evaluate::evaluate(self, command, args, out);
            } else if is(args.get(1), "LOAD") {
                return evaluate::load(self, args.get(2), out);
            }
        }
        for key in command.keys_of(args) {
            self.read(key)?;
        }
        self.execute(command, args, Reply::new(out, self.session.resp3))
    }
}
