//! Commands that read a hash.

use crate::args::Args;
use crate::collection::Kind;
use crate::commands::sets::members::look_up;
use crate::execution::{CommandContext, CommandResult, Completion};

/// `HGET`, and with `many` `HMGET`.
pub(super) fn get(context: &mut CommandContext<'_>, args: Args<'_>, many: bool) -> CommandResult {
    look_up(context, args, Kind::Hash, many, |reply, value| reply.optional(value))
}

pub(super) fn hexists(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (_, exists) = context.view(args.get(1), Kind::Hash)?.main.rank(args.get(2))?;
    context.reply.flag(exists);
    Ok(Completion::Done)
}

pub(super) fn hstrlen(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    look_up(context, args, Kind::Hash, false, |reply, value| reply.size(value.map_or(0, <[u8]>::len)))
}

/// `HKEYS`, `HVALS` and `HGETALL`.
pub(super) fn all(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    fields: bool,
    values: bool,
) -> CommandResult {
    let (hash, reply) = (context.view(args.get(1), Kind::Hash)?, &mut context.reply);
    if fields && values {
        reply.map(hash.len())
    } else {
        reply.array(hash.len())
    }
    hash.main.visit(0..hash.len(), false, &mut |field, value| {
        if fields {
            reply.bulk(field);
        }
        if values {
            reply.bulk(value);
        }
        reply.check_size().map(|()| true)
    })?;
    Ok(Completion::Done)
}
