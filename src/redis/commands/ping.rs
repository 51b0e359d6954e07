//! Commands that need neither keys nor a server: `PING`, `ECHO` and `TIME`.

use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use std::time::{Duration, SystemTime};

/// `TIME` shows the system's clock, which has microseconds, if it is this close to the keyspace's.
const SAME_TIME: Duration = Duration::from_millis(100);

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
    if let Some(wait) = context.wait_for_time() {
        return Ok(wait);
    }
    // Scripts compute expiries from the reply.
    let of_keys = Duration::from_millis(context.keyspace.known_ms()?);
    let own = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = if own.abs_diff(of_keys) < SAME_TIME { own } else { of_keys };
    context.reply.array(2);
    context.reply.bulk(now.as_secs().to_string().as_bytes());
    context.reply.bulk(now.subsec_micros().to_string().as_bytes());
    Ok(Completion::Done)
}
