//! Commands that store a value under another key: `RENAME`, `RENAMENX` and `COPY`.

use crate::args::{Args, integer, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion, Resume, sorted};
use crate::keyspace::{Keyspace, Reach};
use crate::value::StoredValue;
use std::borrow::Cow;
use std::sync::Arc;

/// The result of storing a value under another key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moved {
    Done,
    /// The source key does not exist.
    NoSource,
    /// The destination key exists, and must not be replaced.
    Taken,
}

/// Copies the value of the first key to the second. Deletes the first key unless `stays` is set. Overwrites an existing second
/// key only if `replaces` is set.
fn put_under(
    context: &mut CommandContext<'_>,
    keys: Args<'_>,
    stays: bool,
    replaces: bool,
    answer: fn(&mut CommandContext<'_>, Moved),
) -> CommandResult {
    let (source, destination) = (keys.get(0), keys.get(1));
    context.wake_later(destination);
    context.update(&sorted(keys.iter().take(2)), &mut |context, transaction| {
        let moved = match (transaction.get(source)?, transaction.get(destination)?) {
            (None, _) => Moved::NoSource,
            (_, Some(_)) if !replaces => Moved::Taken,
            _ if source == destination => Moved::Done,
            (Some(stored), _) => {
                (!stays).then(|| transaction.delete(source));
                transaction.put(destination, Cow::Borrowed(&stored.value), stored.expires_at);
                Moved::Done
            }
        };
        answer(context, moved);
        Ok(())
    })
}

const NO_SUCH_KEY: &str = "ERR no such key";

pub(super) fn rename(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    put_under(context, args.from(1), false, true, |context, moved| match moved {
        Moved::NoSource => context.reply.error(NO_SUCH_KEY),
        _ => context.reply.ok(),
    })
}

pub(super) fn renamenx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    put_under(context, args.from(1), false, false, |context, moved| match moved {
        Moved::NoSource => context.reply.error(NO_SUCH_KEY),
        moved => context.reply.flag(moved == Moved::Done),
    })
}

pub(super) fn copy(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (mut replaces, mut target) = (false, None);
    let mut options = args.from(3).iter();
    while let Some(word) = options.next() {
        match word {
            w if is(w, "REPLACE") => replaces = true,
            w if is(w, "DB") => target = Some(database(context, options.next().ok_or(ErrorReply::SYNTAX)?)?),
            _ => return Err(ErrorReply::SYNTAX),
        }
    }
    if let Some(target) = target.filter(|(number, _)| *number != context.session.database) {
        return copy_to_database(context, args.get(1), target, args.get(2), replaces);
    }
    if args.get(1) == args.get(2) {
        return Err(ErrorReply::fixed("ERR source and destination objects are the same"));
    }
    put_under(context, args.from(1), true, replaces, |context, moved| {
        context.session.effects.count(moved != Moved::NoSource);
        context.reply.flag(moved == Moved::Done);
    })
}

/// The number of a database, and its keyspace.
type Database = (usize, Arc<dyn Keyspace>);

/// Parses the argument of `DB`.
fn database(context: &CommandContext<'_>, word: &[u8]) -> Result<Database, ErrorReply> {
    let number = usize::try_from(integer(word)?).ok();
    number.and_then(|number| Some((number, context.host.keyspace(number)?))).ok_or(ErrorReply::NO_DATABASE)
}

/// The error of a `COPY` to another database that cannot be atomic.
fn not_across() -> ErrorReply {
    ErrorReply::refusal(
        "ERR COPY to another database works only on a single node, and not in a transaction or script: read the value, SELECT the \
         other database, and set it",
    )
}

/// Copies a value to another database. No lock covers two keyspaces, so the command takes a turn on both keys instead.
fn copy_to_database(
    context: &mut CommandContext<'_>,
    source: &[u8],
    (number, keyspace): Database,
    destination: &[u8],
    replaces: bool,
) -> CommandResult {
    let stored = match (context.keyspace.reach(), context.keyspace.preparation()) {
        // Nothing was ever written to this keyspace.
        (Reach::Local(_), Some(_)) => None,
        _ if context.is_in_transaction() => return Err(not_across()),
        (_, Some(preparation)) => return Ok(context.after(preparation)),
        (Reach::Remote(_), None) => return Err(not_across()),
        _ if context.must_wait() => return Ok(Completion::RunAgain),
        (Reach::Local(local), None) if matches!(&context.session.resume, Resume::WithTurn(turn) if turn.covers(source)) => {
            local.get(source)?
        }
        _ => {
            let turn = context.redis.turns.clone().take([source, destination].into_iter().collect());
            return Ok(Completion::Pending(Box::pin(async { Ok(Resume::WithTurn(Box::new(turn.await))) })));
        }
    };
    context.host.check_rights(context.command, number)?;
    context.session.effects.count(stored.is_some());
    let Some(copy) = stored else {
        context.reply.flag(false);
        return Ok(Completion::Done);
    };
    let selected = std::mem::replace(&mut context.session.database, number);
    let (host, session, writes, reply) =
        (&mut *context.host, &mut *context.session, &mut *context.writes, context.reply.reborrow());
    let mut on_target =
        CommandContext { keyspace: &keyspace, host, session, writes, reply, workspace: None, ..*context };
    let completion = put_copy(&mut on_target, destination, &copy, replaces);
    context.session.database = selected;
    completion
}

/// Writes a copy to the selected database. Replies whether it has.
fn put_copy(
    context: &mut CommandContext<'_>,
    key: &[u8],
    copy: &StoredValue,
    replaces: bool,
) -> CommandResult {
    if let Some(preparation) = context.keyspace.preparation() {
        return Ok(context.after(preparation));
    }
    let Reach::Local(_) = context.keyspace.reach() else { return Err(not_across()) };
    context.wake_later(key);
    context.update(&[key], &mut |context, transaction| {
        let is_free = transaction.get(key)?.is_none() || replaces;
        is_free.then(|| transaction.put(key, Cow::Borrowed(&copy.value), copy.expires_at));
        context.reply.flag(is_free);
        Ok(())
    })
}
