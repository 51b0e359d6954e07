//! Commands on a range of a sorted set: `ZRANGE` and its older forms, `ZRANGESTORE`, the counts and the
//! removals.

use super::bounds::{Bounds, By};
use super::layout::{Span, put};
use crate::args::{Args, integer, is};
use crate::collection::{Collection, Kind};
use crate::commands::sets::algebra::store;
use crate::commands::sets::allowance::Allowance;
use crate::commands::sets::sampling::{begin_members, write_member};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

/// Writes one of the members after [`begin_members`].
pub(super) fn write_scored(
    reply: &mut Reply<'_>,
    member: &[u8],
    score: f64,
    with_score: bool,
) -> Result<(), ErrorReply> {
    write_member(reply, member, with_score);
    if with_score {
        reply.score(score);
    }
    reply.check_size()
}

/// The members that a client asks for.
struct Query<'a> {
    bounds: Bounds<'a>,
    reverse: bool,
    offset: i64,
    /// Negative for no limit.
    count: i64,
    with_scores: bool,
}

impl<'a> Query<'a> {
    /// Parses two bounds and the options after them. `fixed` has what the name of an older command says: the
    /// kind of bounds, and whether the order is reversed.
    fn parse(args: Args<'a>, fixed: Option<(By, bool)>, stores: bool) -> Result<Query<'a>, ErrorReply> {
        let (mut by, mut reverse) = fixed.unzip();
        let (mut offset, mut count, mut with_scores, mut at) = (0, -1, false, 2);
        while at < args.len() {
            match args.get(at) {
                option if !stores && is(option, "WITHSCORES") => with_scores = true,
                option if is(option, "LIMIT") && at + 2 < args.len() => {
                    (offset, count) = (integer(args.get(at + 1))?, integer(args.get(at + 2))?);
                    at += 2;
                }
                option if reverse.is_none() && is(option, "REV") => reverse = Some(true),
                option if by.is_none() && is(option, "BYLEX") => by = Some(By::Member),
                option if by.is_none() && is(option, "BYSCORE") => by = Some(By::Score),
                _ => return Err(ErrorReply::SYNTAX),
            }
            at += 1;
        }
        let (by, reverse) = (by.unwrap_or(By::Rank), reverse.unwrap_or(false));
        if by == By::Rank && count != -1 {
            return Err(ErrorReply::fixed(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if by == By::Member && with_scores {
            return Err(ErrorReply::fixed(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let lower = usize::from(reverse && by != By::Rank);
        let bounds = Bounds::parse(by, args.get(lower), args.get(1 - lower))?;
        Ok(Query { bounds, reverse, offset: if by == By::Rank { 0 } else { offset }, count, with_scores })
    }

    fn span(&self, set: &Collection) -> Result<Span, ErrorReply> {
        let mut span = self.bounds.span(set)?;
        let (start, end) = (span.positions.start, span.positions.end);
        // A negative offset skips everything, and a negative count takes everything.
        let at_most =
            |number: i64, most: usize| usize::try_from(number).map_or(most, |number| number.min(most));
        let skipped = at_most(self.offset, span.len());
        let count = at_most(self.count, span.len() - skipped);
        span.positions = match self.bounds {
            _ if !self.reverse => start + skipped..start + skipped + count,
            Bounds::Ranks(..) => set.len() - end..set.len() - start,
            _ => end - skipped - count..end - skipped,
        };
        Ok(span)
    }
}

/// `ZRANGE`, and with `fixed` its older forms.
pub(super) fn range(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    fixed: Option<(By, bool)>,
) -> CommandResult {
    let query = Query::parse(args.from(2), fixed, false)?;
    let set = context.view(args.get(1), Kind::SortedSet)?;
    let (span, reply) = (query.span(&set)?, &mut context.reply);
    begin_members(reply, span.len(), query.with_scores);
    span.visit(&set, query.reverse, |member, score| write_scored(reply, member, score, query.with_scores))?;
    Ok(Completion::Done)
}

pub(super) fn zrangestore(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let query = Query::parse(args.from(3), None, true)?;
    let set = context.view(args.get(2), Kind::SortedSet)?;
    let mut result = context.new_collection(args.get(1), Kind::SortedSet);
    let allowance = Allowance::new(context);
    query.span(&set)?.visit(&set, false, |member, score| {
        put(&mut result, member, score)?;
        allowance.check_result(&result)
    })?;
    store(context, args.get(1), result, (b'z', "zrangestore"))
}

/// `ZCOUNT` and `ZLEXCOUNT`.
pub(super) fn count_range(context: &mut CommandContext<'_>, args: Args<'_>, by: By) -> CommandResult {
    let bounds = Bounds::parse(by, args.get(2), args.get(3))?;
    let set = context.view(args.get(1), Kind::SortedSet)?;
    context.reply.size(bounds.span(&set)?.len());
    Ok(Completion::Done)
}

/// `ZREMRANGEBYRANK`, `ZREMRANGEBYSCORE` and `ZREMRANGEBYLEX`.
pub(super) fn remove_range(context: &mut CommandContext<'_>, args: Args<'_>, by: By) -> CommandResult {
    let bounds = Bounds::parse(by, args.get(2), args.get(3))?;
    let removed = context.edit(args.get(1), Kind::SortedSet, |set, _| {
        let span = bounds.span(set)?;
        let removed = span.len();
        span.remove(set).map(|()| removed)
    })?;
    if removed > 0 {
        context.notify(b'z', context.command.name, args.get(1));
    }
    context.reply.size(removed);
    Ok(Completion::Done)
}
