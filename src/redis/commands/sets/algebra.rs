//! Commands on several sets: `SUNION`, `SINTER`, `SDIFF`, and the forms that store or count their result.

use super::allowance::Allowance;
use super::combination::{Combination, Operation};
use crate::args::{Args, is};
use crate::collection::{Collection, Kind};
use crate::commands::lists::first_key::at_least;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};

/// Replaces a key by the result of a command, and answers with its size. `event` is a class and a name. An
/// empty result deletes the key.
pub(crate) fn store(
    context: &mut CommandContext<'_>,
    key: &[u8],
    result: Collection,
    event: (u8, &'static str),
) -> CommandResult {
    let len = result.len();
    let has_existed = context.replace(key, result)?;
    if len > 0 {
        context.notify(event.0, event.1, key);
    } else if has_existed {
        context.notify(b'g', "del", key);
    }
    context.reply.size(len);
    Ok(Completion::Done)
}

/// Parses the `LIMIT` of `SINTERCARD` and `ZINTERCARD`.
pub(crate) fn count_limit(text: &[u8]) -> Result<usize, ErrorReply> {
    at_least(text, 0, "ERR LIMIT can't be negative")
}

fn open(
    context: &mut CommandContext<'_>,
    keys: Args<'_>,
    operation: Operation,
) -> Result<Combination, ErrorReply> {
    let sets = keys.iter().map(|key| context.view(key, Kind::Set)).collect::<Result<_, _>>()?;
    Ok(Combination::new(operation, sets))
}

pub(super) fn combine(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    operation: Operation,
) -> CommandResult {
    let (combination, allowance) = (open(context, args.from(1), operation)?, Allowance::new(context));
    let reply = &mut context.reply;
    let (start, mut count) = (reply.len(), 0);
    combination.visit(allowance, &mut |member, _| {
        count += 1;
        reply.bulk(member);
        reply.check_size().map(|()| true)
    })?;
    let members = reply.split_off(start);
    reply.set(count);
    reply.encoded(&members);
    Ok(Completion::Done)
}

pub(super) fn combine_into(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    operation: Operation,
) -> CommandResult {
    let combination = open(context, args.from(2), operation)?;
    let mut result = context.new_collection(args.get(1), Kind::Set);
    let allowance = Allowance::new(context);
    combination.visit(allowance, &mut |member, _| {
        // The members come in order, so their places need no search.
        result.main.insert_at(result.len(), member, b"")?;
        allowance.check_result(&result).map(|()| true)
    })?;
    store(context, args.get(1), result, (b's', context.command.name))
}

pub(super) fn sintercard(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let count = at_least(args.get(1), 1, "ERR numkeys should be greater than 0")?;
    let ((keys, options), mut limit) = (args.from(2).split_at(count), 0);
    if keys.len() < count {
        return Err(ErrorReply::fixed("ERR Number of keys can't be greater than number of args"));
    }
    for at in (0..options.len()).step_by(2) {
        if !is(options.get(at), "LIMIT") || at + 1 == options.len() {
            return Err(ErrorReply::SYNTAX);
        }
        limit = count_limit(options.get(at + 1))?;
    }
    let count = open(context, keys, Operation::Intersection)?.count(Allowance::new(context), limit)?;
    context.reply.size(count);
    Ok(Completion::Done)
}
