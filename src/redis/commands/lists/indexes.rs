//! Commands that address the elements of a list by index: `LRANGE`, `LINDEX`, `LSET` and `LTRIM`.

use crate::args::{Args, integer};
use crate::collection::{Collection, Kind};
use crate::commands::positions::positions;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use std::ops::Range;

/// The position of the element with this index, which counts from the tail if it is negative.
fn position(list: &Collection, index: i64) -> Option<usize> {
    let from_head = if index < 0 { index + list.len() as i64 } else { index };
    usize::try_from(from_head).ok().filter(|at| *at < list.len())
}

/// Writes elements without a header.
pub(super) fn write_elements(
    list: &Collection,
    positions: Range<usize>,
    reverse: bool,
    reply: &mut Reply<'_>,
) -> Result<(), ErrorReply> {
    list.main.visit(positions, reverse, &mut |_, element| {
        reply.bulk(element);
        reply.check_size().map(|()| true)
    })
}

pub(super) fn llen(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let len = context.view(args.get(1), Kind::List)?.len();
    context.reply.size(len);
    Ok(Completion::Done)
}

pub(super) fn lrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, stop) = (integer(args.get(2))?, integer(args.get(3))?);
    let list = context.view(args.get(1), Kind::List)?;
    let positions = positions(list.len(), start, stop);
    context.reply.array(positions.len());
    write_elements(&list, positions, false, &mut context.reply)?;
    Ok(Completion::Done)
}

pub(super) fn lindex(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let list = context.view(args.get(1), Kind::List)?;
    // As in Redis, a wrong index is an error only if the key exists.
    let found = if list.is_empty() { None } else { position(&list, integer(args.get(2))?) };
    match found {
        Some(at) => write_elements(&list, at..at + 1, false, &mut context.reply)?,
        None => context.reply.null(),
    }
    Ok(Completion::Done)
}

pub(super) fn lset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.edit(args.get(1), Kind::List, |list, _| {
        if list.is_empty() {
            return Err(ErrorReply::fixed("ERR no such key"));
        }
        let at = position(list, integer(args.get(2))?).ok_or(ErrorReply::fixed("ERR index out of range"))?;
        list.main.remove_range(at..at + 1)?;
        list.main.insert_at(at, b"", args.get(3))
    })?;
    context.notify(b'l', "lset", args.get(1));
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn ltrim(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, stop) = (integer(args.get(2))?, integer(args.get(3))?);
    let was_there = context.edit(args.get(1), Kind::List, |list, _| {
        if list.is_empty() {
            return Ok(false);
        }
        // As in Redis, `WATCH` sees a write even if all elements stay.
        list.touch();
        let kept = positions(list.len(), start, stop);
        list.main.remove_range(kept.end..list.len())?;
        list.main.remove_range(0..kept.start).map(|()| true)
    })?;
    if was_there {
        context.notify(b'l', "ltrim", args.get(1));
    }
    context.reply.ok();
    Ok(Completion::Done)
}
