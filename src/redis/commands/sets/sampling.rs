//! Random members of a collection: `SRANDMEMBER`, `HRANDFIELD` and `ZRANDMEMBER`. Every member is equally
//! likely.

use crate::args::{Args, integer, is};
use crate::collection::{Kind, score_of};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use esker::layers::random::Random;
use std::collections::HashMap;

/// Writes the header for `count` members. If each has a value, RESP3 has an array of pairs, and RESP2 a flat
/// one.
pub(crate) fn begin_members(reply: &mut Reply<'_>, count: usize, with_values: bool) {
    reply.array(if with_values && !reply.is_resp3() { 2 * count } else { count });
}

/// Writes one of the members after [`begin_members`]. If it has a value, that must follow.
pub(crate) fn write_member(reply: &mut Reply<'_>, member: &[u8], with_value: bool) {
    if with_value && reply.is_resp3() {
        reply.array(2);
    }
    reply.bulk(member);
}

/// Parses the count, and whether values are wanted.
fn parse(args: Args<'_>, kind: Kind) -> Result<(i64, bool), ErrorReply> {
    if kind == Kind::Set && args.len() > 3 {
        return Err(ErrorReply::SYNTAX);
    }
    let count = integer(args.get(2))?;
    let size = count.checked_abs().ok_or(ErrorReply::fixed(
        "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
    ))?;
    match args.len() {
        3 => Ok((count, false)),
        4 if is(args.get(3), if kind == Kind::Hash { "WITHVALUES" } else { "WITHSCORES" }) => (size
            <= i64::MAX / 2)
            .then_some((count, true))
            .ok_or(ErrorReply::fixed("ERR value is out of range")),
        _ => Err(ErrorReply::SYNTAX),
    }
}

/// Answers with one member, or with an array if there is a count. A negative count allows repetitions.
pub(crate) fn random_members(context: &mut CommandContext<'_>, args: Args<'_>, kind: Kind) -> CommandResult {
    let has_count = args.len() > 2;
    let (count, with_values) = if has_count { parse(args, kind)? } else { (-1, false) };
    let (collection, mut random) = (context.view(args.get(1), kind)?, Random::new(context.random()));
    let (len, repeats, reply) = (collection.len(), count < 0, &mut context.reply);
    let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX / 2);
    let count = if repeats && len > 0 { count } else { count.min(len) };
    // Each member is a lookup, so a reply that cannot fit is refused before the first.
    let limit = context.redis.options.client_output_limit;
    if count > limit / b"$0\r\n\r\n".len() {
        return Err(ErrorReply::refusal(format!(
            "ERR {count} members take more than the {limit} bytes that client-output-limit allows; ask for fewer"
        )));
    }
    if has_count {
        begin_members(reply, count, with_values);
    } else if len == 0 {
        reply.null();
    }
    let mut write = |positions| {
        collection.main.visit(positions, false, &mut |member, value| {
            write_member(reply, member, with_values);
            match kind {
                Kind::Hash if with_values => reply.bulk(value),
                Kind::SortedSet if with_values => reply.score(score_of(value)),
                _ => {}
            }
            reply.check_size().map(|()| true)
        })
    };
    if !repeats && count == len {
        return write(0..len).map(|()| Completion::Done);
    }
    // The first steps of a Fisher-Yates shuffle of all positions. Only those that have moved take memory.
    let mut moved = HashMap::new();
    for step in 0..count {
        let at = if repeats {
            random.index(len)
        } else {
            let (drawn, first) = (step + random.index(len - step), moved.remove(&step).unwrap_or(step));
            if drawn == step { first } else { moved.insert(drawn, first).unwrap_or(drawn) }
        };
        write(at..at + 1)?;
    }
    Ok(Completion::Done)
}
