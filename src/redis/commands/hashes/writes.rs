//! Commands that change a hash. As in Redis, `WATCH` sees a write even if a field gets the value that it has.

use crate::args::{Args, integer, parse_integer};
use crate::collection::Kind;
use crate::commands::long_double::LongDouble;
use crate::commands::sets::members::{change_each, remove};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

/// Sets the fields, and returns how many are new.
fn set_fields(context: &mut CommandContext<'_>, args: Args<'_>) -> Result<usize, ErrorReply> {
    if args.len() % 2 == 1 {
        return Err(ErrorReply::arity(context.command.name));
    }
    let added = context.edit(args.get(1), Kind::Hash, |hash, _| {
        let before = hash.len();
        for at in (2..args.len()).step_by(2) {
            hash.main.put(args.get(at), args.get(at + 1))?;
        }
        hash.touch();
        Ok(hash.len() - before)
    })?;
    context.notify(b'h', "hset", args.get(1));
    Ok(added)
}

pub(super) fn hset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let added = set_fields(context, args)?;
    context.reply.size(added);
    Ok(Completion::Done)
}

pub(super) fn hmset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    set_fields(context, args)?;
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn hsetnx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (_, exists) = context.view(args.get(1), Kind::Hash)?.main.rank(args.get(2))?;
    if !exists {
        set_fields(context, args)?;
    }
    context.reply.flag(!exists);
    Ok(Completion::Done)
}

pub(super) fn hdel(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    change_each(context, args, Kind::Hash, (b'h', "hdel"), remove)
}

/// Sets a field to what `add` makes of its value. A missing field counts as 0.
fn increment(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    add: impl FnOnce(&[u8], &mut Reply<'_>) -> Result<String, ErrorReply>,
) -> CommandResult {
    let (key, field) = (args.get(1), args.get(2));
    context.edit(key, Kind::Hash, |hash, reply| {
        let sum = add(hash.main.get(field)?.as_deref().unwrap_or(b"0"), reply)?;
        hash.touch();
        hash.main.put(field, sum.as_bytes())
    })?;
    context.notify(b'h', context.command.name, key);
    Ok(Completion::Done)
}

pub(super) fn hincrby(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let difference = integer(args.get(3))?;
    increment(context, args, |before, reply| {
        let sum = parse_integer(before)
            .ok_or(ErrorReply::fixed("ERR hash value is not an integer"))?
            .checked_add(difference)
            .ok_or(ErrorReply::fixed("ERR increment or decrement would overflow"))?;
        reply.integer(sum);
        Ok(sum.to_string())
    })
}

pub(super) fn hincrbyfloat(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let difference = LongDouble::parse(args.get(3)).ok_or(ErrorReply::NOT_A_FLOAT)?;
    if difference.is_infinite() {
        return Err(ErrorReply::fixed("ERR value is NaN or Infinity"));
    }
    increment(context, args, |before, reply| {
        let before = LongDouble::parse(before).ok_or(ErrorReply::fixed("ERR hash value is not a float"))?;
        let sum = before.plus(difference);
        if sum.is_infinite() {
            return Err(ErrorReply::fixed("ERR increment would produce NaN or Infinity"));
        }
        let text = sum.show();
        reply.bulk(text.as_bytes());
        Ok(text)
    })
}
