//! Commands that store a value under another key: `RENAME`, `RENAMENX` and `COPY`.

use super::arguments::{integer, is};
use crate::database::{Change, Expiry, StoredValue};
use crate::resp::context::{CommandContext, CommandResult};
use crate::resp::error_reply::ErrorReply;
use crate::resp::parse::Args;
use crate::resp::reply::Reply;
use std::borrow::Cow;

/// The result of storing a value under another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moved {
    Done,
    /// The source key does not exist.
    NoSource,
    /// The destination key exists, and must not be replaced.
    Taken,
}

/// Returns a change that writes the value and the expiry of `stored`.
fn same(stored: &StoredValue) -> Change<'static> {
    Change::Put(Cow::Owned(stored.value.to_vec()), stored.expires_at.map_or(Expiry::Never, Expiry::At))
}

/// Copies the value of the first key to the second. Deletes the first key unless `stays` is set. Overwrites an existing second
/// key only if `replaces` is set.
fn put_under(
    context: &mut CommandContext<'_>,
    keys: Args<'_>,
    stays: bool,
    replaces: bool,
    answer: impl FnOnce(Moved, &mut Reply<'_>),
) -> CommandResult {
    let is_one = keys.get(0) == keys.get(1);
    let decide = |stored_values: &[Option<StoredValue>]| match stored_values {
        [Some(_), _] if is_one => {
            (vec![Change::None, Change::None], if replaces { Moved::Done } else { Moved::Taken })
        }
        [Some(_), Some(_)] if !replaces => (vec![Change::None, Change::None], Moved::Taken),
        [Some(stored), _] => {
            (vec![if stays { Change::None } else { Change::Delete }, same(stored)], Moved::Done)
        }
        _ => (vec![Change::None, Change::None], Moved::NoSource),
    };
    context.wake_later(keys.get(1));
    context.modify_many(keys.iter().take(2), decide, answer)
}

fn no_such_key(reply: &mut Reply<'_>) {
    reply.error("ERR no such key");
}

pub(super) fn rename(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    put_under(context, args.from(1), false, true, |moved, reply| match moved {
        Moved::NoSource => no_such_key(reply),
        _ => reply.ok(),
    })
}

pub(super) fn renamenx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    put_under(context, args.from(1), false, false, |moved, reply| match moved {
        Moved::NoSource => no_such_key(reply),
        moved => reply.flag(moved == Moved::Done),
    })
}

pub(super) fn copy(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (mut replaces, mut number) = (false, context.session.database as i64);
    let mut options = args.from(3).iter();
    while let Some(word) = options.next() {
        match word {
            w if is(w, "REPLACE") => replaces = true,
            w if is(w, "DB") => number = integer(options.next().ok_or(ErrorReply::SYNTAX)?)?,
            _ => return Err(ErrorReply::SYNTAX),
        }
    }
    if number != context.session.database as i64 {
        return Err(ErrorReply::fixed(
            "ERR COPY works within one database here: read the value, SELECT the other, and set it",
        ));
    }
    if args.get(1) == args.get(2) {
        return Err(ErrorReply::fixed("ERR source and destination objects are the same"));
    }
    put_under(context, args.from(1), true, replaces, |moved, reply| reply.flag(moved == Moved::Done))
}
