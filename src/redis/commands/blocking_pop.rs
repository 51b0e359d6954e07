//! `BLPOP` and `BRPOP`. `execution/blocking.rs` says how they wait.

use super::editing::list;
use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, sorted};
use crate::value::End;
use std::borrow::Cow;
use std::time::Duration;

/// Parses the last argument: seconds, with a fraction.
pub(crate) fn timeout(args: Args<'_>) -> Result<Duration, ErrorReply> {
    let text = std::str::from_utf8(args.get(args.len().saturating_sub(1))).ok();
    let seconds = text.and_then(|text| text.parse::<f64>().ok()).filter(|seconds| !seconds.is_nan());
    let seconds = seconds.ok_or(ErrorReply::fixed("ERR timeout is not a float or out of range"))?;
    if seconds < 0.0 {
        return Err(ErrorReply::fixed("ERR timeout is negative"));
    }
    // Rounding up keeps a tiny timeout from becoming 0, which means forever.
    match (seconds * 1000.0).ceil() {
        millis if millis < i64::MAX as f64 => Ok(Duration::from_millis(millis as u64)),
        _ => Err(ErrorReply::fixed("ERR timeout is out of range")),
    }
}

/// Pops from the first key that has a list, and replies with the key and the element.
fn pop_first(context: &mut CommandContext<'_>, args: Args<'_>, end: End) -> CommandResult {
    timeout(args)?;
    // As in Redis, a key that holds a string is an error only before the wait begins. Later attempts skip such a key.
    let skips_strings = context.session.has_blocked();
    let keys = args.from(1).iter().take(args.len().saturating_sub(2));
    context.update(&sorted(keys.clone()), &mut |context, transaction| {
        for key in keys.clone() {
            let stored = transaction.get(key)?;
            let mut list = match list(stored.as_ref()) {
                Ok(list) => list,
                Err(_) if skips_strings => continue,
                Err(error) => {
                    context.reply.error(error.text());
                    return Ok(());
                }
            };
            let (Some(stored), Some(element)) = (stored, list.pop(end)) else { continue };
            match list.is_empty() {
                true => transaction.delete(key),
                false => transaction.put(key, Cow::Owned(list.encode()), stored.expires_at),
            }
            context.reply.bulks(&[key.to_vec(), element]);
            return Ok(());
        }
        context.reply.null_array();
        Ok(())
    })
}

pub(super) fn blpop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    pop_first(context, args, End::Head)
}

pub(super) fn brpop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    pop_first(context, args, End::Tail)
}
