//! How a [`Command`] is defined, and where it may run.

use super::context::{Command, CommandContext, CommandResult};
use super::row::{Flag, KeySpec, Role, Row, Timeout};
use super::session::Session;
use crate::args::Args;
use crate::keyspace::KeyAccess;
use std::ops::Range;

impl Command {
    /// Creates a command. `arity` is the number of arguments, including the name. A negative number is a
    /// minimum: -2 means at least two.
    pub const fn new(
        name: &'static str,
        arity: i64,
        access: KeyAccess,
        keys: KeySpec,
        group: &'static str,
        summary: &'static str,
        run: fn(&mut CommandContext<'_>, Args<'_>) -> CommandResult,
    ) -> Command {
        let row = Row {
            name,
            arity,
            access,
            keys,
            group,
            summary,
            flags: &[],
            roles: &[],
            string_event: name,
            subcommands: &[],
            timeout: None,
            more_keys: None,
        };
        Command { row, run, is_alone: |_, _| false }
    }

    /// Sets the flags.
    pub const fn with(self, flags: &'static [Flag]) -> Command {
        Command { row: Row { flags, ..self.row }, ..self }
    }

    /// Sets the roles.
    pub const fn roles(self, roles: &'static [Role]) -> Command {
        Command { row: Row { roles, ..self.row }, ..self }
    }

    /// Sets the keyspace event for a string that the command writes. By default that is the command's name.
    pub(crate) const fn announces(self, string_event: &'static str) -> Command {
        Command { row: Row { string_event, ..self.row }, ..self }
    }

    /// Sets the subcommands: their names in capitals, each with an arity that includes the command and the
    /// subcommand.
    pub const fn subcommands(self, subcommands: &'static [(&'static str, i64)]) -> Command {
        Command { row: Row { subcommands, ..self.row }, ..self }
    }

    /// Treats the command as if it had [`Flag::Alone`] when `is_alone` is true.
    pub const fn alone_if(self, is_alone: fn(Args<'_>, &Session) -> bool) -> Command {
        Command { is_alone, ..self }
    }

    /// Lets the command wait. If `timeout` fails, the command runs once, and must give the error itself.
    pub(crate) const fn blocks(self, timeout: Timeout) -> Command {
        Command { row: Row { timeout: Some(timeout), ..self.row }, ..self }
    }

    /// Sets which further arguments are keys.
    pub(crate) const fn more_keys(self, keys: fn(Args<'_>) -> Range<usize>) -> Command {
        Command { row: Row { more_keys: Some(keys), ..self.row }, ..self }
    }

    /// Whether the command can run in a transaction or a script.
    pub(crate) fn can_join(&self, args: Args<'_>, session: &Session) -> bool {
        !self.has(Flag::Alone) && !(self.is_alone)(args, session)
    }

    /// Returns the keys on which its reply may depend. `None` stands for keys that it does not name.
    pub(crate) fn keys_read<'a>(
        &self,
        args: Args<'a>,
        session: &Session,
    ) -> impl Iterator<Item = Option<&'a [u8]>> + use<'a> {
        let may_read = self.may_read() && self.takes(args);
        let mut named = may_read.then(|| self.keys_of(args)).into_iter().flatten().peekable();
        let reads_others =
            may_read && (named.peek().is_none() || self.has(Flag::Eval) || !self.can_join(args, session));
        named.map(Some).chain(reads_others.then_some(None))
    }
}
