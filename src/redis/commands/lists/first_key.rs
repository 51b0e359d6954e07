//! Pops from the first of several keys that has an element: what `BLPOP`, `LMPOP`, `BZPOPMIN` and `ZMPOP`
//! have in common.

use crate::args::{Args, is, parse_integer};
use crate::collection::{Collection, Kind};
use crate::commands::blocking::seconds;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use std::ops::Range;
use std::time::Duration;

/// The end of a list or sorted set. A sorted set has its lowest score at the head.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Head,
    Tail,
}

impl End {
    /// Parses one of `words`, which name the head and the tail.
    pub(super) fn parse(text: &[u8], words: [&str; 2]) -> Result<End, ErrorReply> {
        match words.map(|word| is(text, word)) {
            [true, _] => Ok(End::Head),
            [_, true] => Ok(End::Tail),
            _ => Err(ErrorReply::SYNTAX),
        }
    }

    /// The positions of up to `count` elements at this end.
    pub(crate) fn positions(self, len: usize, count: usize) -> Range<usize> {
        match self {
            End::Head => 0..count.min(len),
            End::Tail => len.saturating_sub(count)..len,
        }
    }
}

/// Parses an integer of at least `least`. Any other text gives `error`.
pub(crate) fn at_least(text: &[u8], least: usize, error: &'static str) -> Result<usize, ErrorReply> {
    let number = parse_integer(text).and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number >= least).ok_or(ErrorReply::fixed(error))
}

/// Parses the optional count after the key of `LPOP`, `SPOP` and `ZPOPMIN`.
pub(crate) fn pop_count(args: Args<'_>) -> Result<Option<usize>, ErrorReply> {
    match args.len() {
        2 => Ok(None),
        3 => at_least(args.get(2), 0, "ERR value is out of range, must be positive").map(Some),
        _ => Err(ErrorReply::SYNTAX),
    }
}

/// Parses the timeout of a command that has it as its last argument.
pub(crate) fn last_timeout(args: Args<'_>) -> Result<Option<Duration>, ErrorReply> {
    seconds(args.get(args.len().saturating_sub(1))).map(Some)
}

/// Parses the timeout of `BLMPOP` and `BZMPOP`.
pub(crate) fn first_timeout(args: Args<'_>) -> Result<Option<Duration>, ErrorReply> {
    seconds(args.get(1)).map(Some)
}

/// What a client asks to pop.
pub(crate) struct Pop<'a> {
    keys: Args<'a>,
    pub(crate) end: End,
    pub(crate) count: usize,
}

impl<'a> Pop<'a> {
    /// Parses the arguments of `BLPOP` and the like: keys and a timeout.
    pub(crate) fn one(args: Args<'a>, end: End) -> Result<Pop<'a>, ErrorReply> {
        last_timeout(args)?;
        Ok(Pop { keys: args.split_at(args.len() - 1).0.from(1), end, count: 1 })
    }

    /// Parses the arguments of `LMPOP` and the like. The number of keys is at `at`, after the timeout if
    /// there is one.
    pub(crate) fn many(args: Args<'a>, at: usize, ends: [&str; 2]) -> Result<Pop<'a>, ErrorReply> {
        let keys = at_least(args.get(at), 1, "ERR numkeys should be greater than 0")?;
        let (keys, rest) = args.from(at + 1).split_at(keys);
        let end = End::parse(rest.get(0), ends)?;
        let (count, used) = if rest.len() >= 3 && is(rest.get(1), "COUNT") {
            (at_least(rest.get(2), 1, "ERR count should be greater than 0")?, 3)
        } else {
            (1, 1)
        };
        if rest.len() > used {
            return Err(ErrorReply::SYNTAX);
        }
        if at > 1 {
            first_timeout(args)?;
        }
        Ok(Pop { keys, end, count })
    }

    /// Calls `pop` with the first key that exists, and announces `event`, which is a class and a name.
    pub(crate) fn run(
        &self,
        context: &mut CommandContext<'_>,
        kind: Kind,
        event: (u8, &'static str),
        pop: impl Fn(&[u8], &mut Collection, &mut Reply<'_>) -> Result<(), ErrorReply>,
    ) -> CommandResult {
        for key in self.keys.iter() {
            if can_pop(context, key, kind)? {
                context.edit(key, kind, |collection, reply| pop(key, collection, reply))?;
                context.notify(event.0, event.1, key);
                return Ok(Completion::Done);
            }
        }
        context.found_nothing(Vec::new());
        context.reply.null_array();
        Ok(Completion::Done)
    }
}

/// Whether the key holds a collection of this kind. As in Redis, another type is an error only before the
/// wait begins.
pub(super) fn can_pop(context: &mut CommandContext<'_>, key: &[u8], kind: Kind) -> Result<bool, ErrorReply> {
    match context.kind_of(key)? {
        Some(found) if found == Some(kind) => Ok(true),
        Some(_) if !context.has_blocked() => Err(ErrorReply::WRONG_TYPE),
        _ => Ok(false),
    }
}
