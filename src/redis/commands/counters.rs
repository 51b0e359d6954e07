//! Commands on numbers: `INCR`, `DECR` and the like.

use super::editing::string;
use super::long_double::LongDouble;
use crate::args::{Args, integer};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult};
use crate::value::{Change, Expiry};
use std::borrow::Cow;

fn add(context: &mut CommandContext<'_>, key: &[u8], difference: i64) -> CommandResult {
    context.modify(key, &|stored, reply| {
        let before = string(stored)?.map_or(Ok(0), integer)?;
        let sum = before
            .checked_add(difference)
            .ok_or(ErrorReply::fixed("ERR increment or decrement would overflow"))?;
        reply.integer(sum);
        Ok(Change::Put(Cow::Owned(sum.to_string().into_bytes()), Expiry::Keep))
    })
}

pub(super) fn incr(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    add(context, args.get(1), 1)
}

pub(super) fn decr(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    add(context, args.get(1), -1)
}

pub(super) fn incrby(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    add(context, args.get(1), integer(args.get(2))?)
}

pub(super) fn decrby(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let difference = integer(args.get(2))?.checked_neg();
    add(context, args.get(1), difference.ok_or(ErrorReply::fixed("ERR decrement would overflow"))?)
}

pub(super) fn incrbyfloat(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let fraction = |text: &[u8]| LongDouble::parse(text).ok_or(ErrorReply::NOT_A_FLOAT);
    context.modify(args.get(1), &|stored, reply| {
        let before = string(stored)?.map_or(Ok(LongDouble::ZERO), fraction)?;
        let sum = before.plus(fraction(args.get(2))?);
        if sum.is_infinite() {
            return Err(ErrorReply::fixed("ERR increment would produce NaN or Infinity"));
        }
        let text = sum.show().into_bytes();
        reply.bulk(&text);
        Ok(Change::Put(Cow::Owned(text), Expiry::Keep))
    })
}
