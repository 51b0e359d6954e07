//! [`Row`]: a row of the table of commands.
//!
//! The row has all that others need to know about a command: the replies to `COMMAND`, the checks of users'
//! rights, the metrics, and where the command may run.

use crate::args::{Args, integer};
use crate::error_reply::ErrorReply;
use crate::keyspace::KeyAccess;
use std::ops::Range;
use std::time::Duration;

/// The positions of the keys among the arguments, as Redis counts them: the name is 0, and -1 is the last
/// argument.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) step: i64,
}

impl KeySpec {
    /// No keys among the arguments.
    pub const NONE: KeySpec = KeySpec { first: 0, last: 0, step: 0 };
    /// The first argument is the key.
    pub const FIRST: KeySpec = KeySpec { first: 1, last: 1, step: 1 };
    /// The second argument is the key.
    pub const SECOND: KeySpec = KeySpec { first: 2, last: 2, step: 1 };
    /// The first two arguments are keys.
    pub const TWO: KeySpec = KeySpec { first: 1, last: 2, step: 1 };
    /// All arguments are keys.
    pub const ALL: KeySpec = KeySpec { first: 1, last: -1, step: 1 };
    /// All arguments but the last are keys.
    pub const BUT_LAST: KeySpec = KeySpec { first: 1, last: -2, step: 1 };
}

/// What sets a command apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// A client may run it before it authenticates.
    NoAuth,
    /// A client may run it while the store is being loaded.
    Loading,
    /// A script cannot call it, as in Redis.
    NoScript,
    /// It cannot run in a transaction or script, because it waits, or uses keys that it does not name.
    Alone,
    /// It runs at once after `MULTI`, instead of being queued.
    Immediate,
    /// It may use collections, and so always runs on a workspace.
    Collection,
    /// It may use another database, and so makes its workspace itself.
    Crosses,
    /// Its reply is short, so it may share a workspace with its neighbours in a pipeline.
    Batched,
    /// While it waits, each wake-up of a key reaches it, and not only the client that has waited longest.
    WakesAll,
    /// It needs only the type and the expiry of a key.
    IgnoresContent,
    /// It may use the interpreter. A script cannot call it.
    Scripting,
    /// It runs a script, and takes the number of its keys as an argument.
    Eval,
    /// It names the script by its digest.
    ByDigest,
    /// Its script must not write.
    ReadOnlyScript,
}

/// What a command does, where code outside the command depends on it.
///
/// These are flags too. They are apart because programs may match on all of [`Flag`], which therefore cannot
/// grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It removes elements and returns them, or runs commands that may. So its reply may have their only
    /// copy.
    MayPop,
    /// It opens a transaction.
    BeginsTransaction,
    /// It runs the queued commands, and so ends the transaction.
    RunsTransaction,
    /// It drops the queued commands, and so ends the transaction.
    DiscardsTransaction,
    /// It may lock keys, although its access does not write.
    LocksKeys,
    /// It scans the whole keyspace. A script may call it despite [`Flag::Alone`], on a thread of its own.
    ScansInScripts,
    /// It sends a message to subscribers. A user who may only read cannot run it.
    Publishes,
    /// A client may run it while it has subscriptions in RESP2.
    ForSubscribers,
    /// It does not use up a `CLIENT CACHING`, which then applies to the next command.
    KeepsCaching,
}

/// The subcommand that every command with subcommands has.
pub(crate) const HELP: (&str, i64) = ("HELP", 2);

/// Says how long a command waits if it finds nothing: not at all for `None`, and for ever for zero.
pub(super) type Timeout = fn(Args<'_>) -> Result<Option<Duration>, ErrorReply>;

/// The description of a [`Command`](crate::Command).
#[derive(Debug)]
pub struct Row {
    /// The name, in lower case.
    pub name: &'static str,
    pub(crate) arity: i64,
    /// The most that the command does to keys. Its options may ask for less.
    pub access: KeyAccess,
    pub(crate) keys: KeySpec,
    pub(crate) group: &'static str,
    pub(crate) summary: &'static str,
    pub(super) flags: &'static [Flag],
    pub(super) roles: &'static [Role],
    /// The keyspace event for a string that the command writes.
    pub(crate) string_event: &'static str,
    pub(crate) subcommands: &'static [(&'static str, i64)],
    pub(crate) timeout: Option<Timeout>,
    pub(crate) more_keys: Option<fn(Args<'_>) -> Range<usize>>,
}

impl Row {
    /// Whether the command has a flag.
    #[inline]
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether the command has a role.
    #[inline]
    pub fn has_role(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Whether the number of arguments is right.
    pub(crate) fn takes(&self, args: Args<'_>) -> bool {
        fits(args, self.arity)
    }

    /// Whether its reply may depend on what keys hold.
    pub(crate) fn may_read(&self) -> bool {
        self.access != KeyAccess::None || self.has_role(Role::RunsTransaction)
    }

    /// Returns the arguments in `args` that are keys. If a script's number of keys is invalid, there are
    /// none.
    pub(crate) fn keys_of<'a>(&self, args: Args<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let KeySpec { first, last, step } = if self.has(Flag::Eval) {
            KeySpec { first: 3, last: 2 + key_count(args).unwrap_or(0) as i64, step: 1 }
        } else {
            self.keys
        };
        let last = if last < 0 { args.len() as i64 + last } else { last };
        let indexes = (first..=last).step_by(usize::try_from(step.max(1)).unwrap_or(1));
        let more = self.more_keys.map_or(0..0, |keys| keys(args));
        indexes
            .filter(move |_| step > 0)
            .map(|index| index as usize)
            .chain(more)
            .filter(move |index| *index < args.len())
            .map(move |index| args.get(index))
    }

    /// Returns the subcommand in capitals, if the command has any, and checks its number of arguments.
    pub(crate) fn subcommand(&self, args: Args<'_>) -> Result<Option<&'static str>, ErrorReply> {
        if self.subcommands.is_empty() || args.len() == 1 {
            return Ok(None);
        }
        let (given, mut all) = (args.get(1), self.subcommands.iter().chain([&HELP]));
        let Some((name, arity)) = all.find(|(name, _)| given.eq_ignore_ascii_case(name.as_bytes())) else {
            let (given, command) = (String::from_utf8_lossy(given), self.name.to_uppercase());
            return Err(ErrorReply::refusal(format!(
                "ERR unknown subcommand '{given}'. Try {command} HELP."
            )));
        };
        if fits(args, *arity) {
            Ok(Some(name))
        } else {
            Err(ErrorReply::arity(&format!("{}|{}", self.name, name.to_lowercase())))
        }
    }
}

fn fits(args: Args<'_>, arity: i64) -> bool {
    let count = args.len() as i64;
    count == arity || arity < 0 && count >= -arity
}

/// Parses the argument after the script: how many of the arguments that follow are keys.
pub(crate) fn key_count(args: Args<'_>) -> Result<usize, ErrorReply> {
    let count = integer(args.get(2))?;
    match usize::try_from(count) {
        Err(_) => Err(ErrorReply::fixed("ERR Number of keys can't be negative")),
        Ok(count) if count > args.len().saturating_sub(3) => {
            Err(ErrorReply::fixed("ERR Number of keys can't be greater than number of args"))
        }
        Ok(count) => Ok(count),
    }
}
