//! Commands on several sorted sets: `ZUNION`, `ZINTER`, `ZDIFF`, and the forms that store or count their
//! result. An input may also be a plain set.

use super::layout::{member_of, put, side_key};
use super::ranges::write_scored;
use super::scores::parse_score;
use crate::args::{Args, integer, is};
use crate::collection::{Kind, score_bytes, score_of};
use crate::commands::sets::algebra::{count_limit, store};
use crate::commands::sets::allowance::Allowance;
use crate::commands::sets::combination::{Combination, Operation};
use crate::commands::sets::sampling::begin_members;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};

/// What becomes of the result. Each has its own options.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Reply,
    Key,
    Count,
}

struct Request {
    combination: Combination,
    with_scores: bool,
    limit: usize,
}

/// Reads the keys, whose number is the first of `args`, and parses the options after them.
fn open(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    operation: Operation,
    output: Output,
) -> Result<Request, ErrorReply> {
    let Ok(count @ 1..) = usize::try_from(integer(args.get(0))?) else {
        let name = context.command.name;
        return Err(ErrorReply::new(format!("ERR at least 1 input key is needed for '{name}' command")));
    };
    let (keys, options) = args.from(1).split_at(count);
    if keys.len() < count {
        return Err(ErrorReply::SYNTAX);
    }
    let inputs = keys.iter().map(|key| {
        let is_plain = context.kind_of(key)? == Some(Some(Kind::Set));
        context.view(key, if is_plain { Kind::Set } else { Kind::SortedSet })
    });
    let combination = Combination::new(operation, inputs.collect::<Result<_, _>>()?);
    let mut request = Request { combination, with_scores: false, limit: 0 };
    let mut at = 0;
    while at < options.len() {
        at += 1 + request.read_option(options.get(at), options.from(at + 1), output)?;
    }
    Ok(request)
}

impl Request {
    /// Reads one option, and returns how many of `values` belong to it.
    fn read_option(&mut self, option: &[u8], values: Args<'_>, output: Output) -> Result<usize, ErrorReply> {
        let Combination { operation, inputs, aggregate } = &mut self.combination;
        let merges_scores = *operation != Operation::Difference && output != Output::Count;
        if merges_scores && is(option, "WEIGHTS") && values.len() >= inputs.len() {
            for (input, weight) in inputs.iter_mut().zip(values.iter()) {
                input.weight =
                    parse_score(weight).ok_or(ErrorReply::fixed("ERR weight value is not a float"))?;
            }
            Ok(inputs.len())
        } else if merges_scores && is(option, "AGGREGATE") {
            *aggregate = match values.get(0) {
                name if is(name, "SUM") => |a, b| a + b,
                name if is(name, "MIN") => f64::min,
                name if is(name, "MAX") => f64::max,
                _ => return Err(ErrorReply::SYNTAX),
            };
            Ok(1)
        } else if output == Output::Reply && is(option, "WITHSCORES") {
            self.with_scores = true;
            Ok(0)
        } else if output == Output::Count && is(option, "LIMIT") && !values.is_empty() {
            self.limit = count_limit(values.get(0))?;
            Ok(1)
        } else {
            Err(ErrorReply::SYNTAX)
        }
    }
}

pub(super) fn combine(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    operation: Operation,
) -> CommandResult {
    let Request { combination, with_scores, .. } = open(context, args.from(1), operation, Output::Reply)?;
    let (mut keys, mut allowance) = (Vec::new(), Allowance::new(context));
    combination.visit(allowance, &mut |member, score| {
        keys.push(side_key(&score_bytes(score), member));
        allowance.take(member.len()).map(|()| true)
    })?;
    keys.sort_unstable();
    begin_members(&mut context.reply, keys.len(), with_scores);
    for key in keys {
        write_scored(&mut context.reply, member_of(&key), score_of(&key), with_scores)?;
    }
    Ok(Completion::Done)
}

pub(super) fn combine_into(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    operation: Operation,
) -> CommandResult {
    let Request { combination, .. } = open(context, args.from(2), operation, Output::Key)?;
    let mut result = context.new_collection(args.get(1), Kind::SortedSet);
    let allowance = Allowance::new(context);
    combination.visit(allowance, &mut |member, score| {
        put(&mut result, member, score)?;
        allowance.check_result(&result).map(|()| true)
    })?;
    store(context, args.get(1), result, (b'z', context.command.name))
}

pub(super) fn zintercard(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let Request { combination, limit, .. } =
        open(context, args.from(1), Operation::Intersection, Output::Count)?;
    let count = combination.count(Allowance::new(context), limit)?;
    context.reply.size(count);
    Ok(Completion::Done)
}
