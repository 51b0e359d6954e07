//! Commands that need neither keys nor a server: `PING`, `ECHO` and `TIME`.

use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use std::time::SystemTime;

pub(super) fn ping(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match args.len() {
        1 => context.reply.simple("PONG"),
        2 => context.reply.bulk(args.get(1)),
        _ => return Err(ErrorReply::arity("ping")),
    }
    Ok(Completion::Done)
}

/// Replies with its argument.
pub(super) fn echo(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.reply.bulk(args.get(1));
    Ok(Completion::Done)
}

pub(super) fn time(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    context.reply.array(2);
    context.reply.bulk(now.as_secs().to_string().as_bytes());
    context.reply.bulk(now.subsec_micros().to_string().as_bytes());
    Ok(Completion::Done)
}
