//! Commands that remove the members with the lowest or highest scores: `ZPOPMIN`, `BZPOPMIN`, `ZMPOP` and the
//! like.

use super::layout::Span;
use crate::args::Args;
use crate::collection::{Collection, Kind};
use crate::commands::lists::first_key::{End, Pop, pop_count};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

fn event(end: End) -> &'static str {
    if end == End::Head { "zpopmin" } else { "zpopmax" }
}

/// Removes up to `count` members, and writes each with its score, in an array of their own if `nests` is set.
fn take(
    set: &mut Collection,
    end: End,
    count: usize,
    nests: bool,
    reply: &mut Reply<'_>,
) -> Result<(), ErrorReply> {
    let span = Span::of_ranks(end.positions(set.len(), count));
    span.visit(set, end == End::Tail, |member, score| {
        if nests {
            reply.array(2);
        }
        reply.bulk(member);
        reply.score(score);
        reply.check_size()
    })?;
    span.remove(set)
}

/// `ZPOPMIN` and `ZPOPMAX`.
pub(super) fn pop(context: &mut CommandContext<'_>, args: Args<'_>, end: End) -> CommandResult {
    let count = pop_count(args)?;
    let popped = context.edit(args.get(1), Kind::SortedSet, |set, reply| {
        let (popped, nests) = (count.unwrap_or(1).min(set.len()), count.is_some() && reply.is_resp3());
        reply.array(if nests { popped } else { 2 * popped });
        take(set, end, popped, nests, reply).map(|()| popped)
    })?;
    if popped > 0 {
        context.notify(b'z', event(end), args.get(1));
    }
    Ok(Completion::Done)
}

/// `BZPOPMIN` and `BZPOPMAX`.
pub(super) fn blocking_pop(context: &mut CommandContext<'_>, args: Args<'_>, end: End) -> CommandResult {
    Pop::one(args, end)?.run(context, Kind::SortedSet, (b'z', event(end)), |key, set, reply| {
        reply.array(3);
        reply.bulk(key);
        take(set, end, 1, false, reply)
    })
}

/// `ZMPOP` and `BZMPOP`. The number of keys is at `at`.
pub(super) fn pop_many(context: &mut CommandContext<'_>, args: Args<'_>, at: usize) -> CommandResult {
    let pop = Pop::many(args, at, ["MIN", "MAX"])?;
    pop.run(context, Kind::SortedSet, (b'z', event(pop.end)), |key, set, reply| {
        reply.array(2);
        reply.bulk(key);
        reply.array(pop.count.min(set.len()));
        take(set, pop.end, pop.count, true, reply)
    })
}
