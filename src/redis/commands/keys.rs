//! Commands that work on keys, whatever their values are: `DEL`, `EXISTS`, `TYPE`, `FLUSHDB` and the like.

use crate::args::{Args, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult};
use crate::keyspace::hash;
use crate::value::type_name;
use std::time::SystemTime;

pub(super) fn del(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.delete(args.from(1))
}

pub(super) fn exists(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.read_many(args.from(1), |stored_values, reply| {
        reply.size(stored_values.iter().flatten().count());
        Ok(())
    })
}

pub(super) fn type_of(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.read(args.get(1), |stored, reply| {
        reply.simple(stored.map_or("none", |stored| type_name(&stored.value)));
        Ok(())
    })
}

pub(super) fn dbsize(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.reply_later(context.keyspace.clone().count(), |counts, reply| reply.size(counts.keys as usize))
}

pub(super) fn randomkey(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |t| t.as_nanos());
    let key = context.keyspace.clone().random_key(hash(&time.to_le_bytes()));
    context.reply_later(key, |key, reply| reply.optional(key.as_deref()))
}

/// Checks the options `ASYNC` and `SYNC` of a flush, which have no effect.
pub fn check_flush(args: Args<'_>) -> Result<(), ErrorReply> {
    match args.len() {
        1 => Ok(()),
        2 if is(args.get(1), "ASYNC") || is(args.get(1), "SYNC") => Ok(()),
        _ => Err(ErrorReply::SYNTAX),
    }
}

pub(super) fn flushdb(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    check_flush(args)?;
    context.reply_later(context.keyspace.clone().clear(), |(), reply| reply.ok())
}
