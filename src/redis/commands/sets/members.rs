//! Commands on the members of one set. Hashes and sorted sets share those that take a [`Kind`].

use crate::args::Args;
use crate::collection::{Collection, Kind};
use crate::commands::lists::first_key::pop_count;
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use esker::layers::random::Random;
use std::ops::Range;

/// `SCARD`, `HLEN` and `ZCARD`.
pub(crate) fn count(context: &mut CommandContext<'_>, args: Args<'_>, kind: Kind) -> CommandResult {
    let len = context.view(args.get(1), kind)?.len();
    context.reply.size(len);
    Ok(Completion::Done)
}

/// Answers with what `write` makes of each member after the key. The answers are in an array if `many` is
/// set.
pub(crate) fn look_up(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    kind: Kind,
    many: bool,
    write: fn(&mut Reply<'_>, Option<&[u8]>),
) -> CommandResult {
    let (collection, members) = (context.view(args.get(1), kind)?, args.from(2));
    if many {
        context.reply.array(members.len());
    }
    for member in members.iter() {
        context.reply.check_size()?;
        write(&mut context.reply, collection.main.get(member)?.as_deref());
    }
    Ok(Completion::Done)
}

/// Calls `change` for each member after the key, and answers how often it has returned true. If at all, it
/// announces `event`, which is a class and a name.
pub(crate) fn change_each(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    kind: Kind,
    event: (u8, &'static str),
    change: impl Fn(&mut Collection, &[u8]) -> Result<bool, ErrorReply>,
) -> CommandResult {
    let changed = context.edit(args.get(1), kind, |collection, _| {
        args.from(2).iter().map(|member| change(collection, member).map(usize::from)).sum()
    })?;
    if changed > 0 {
        context.notify(event.0, event.1, args.get(1));
    }
    context.reply.size(changed);
    Ok(Completion::Done)
}

fn add(set: &mut Collection, member: &[u8]) -> Result<bool, ErrorReply> {
    Ok(set.main.put(member, b"")?.is_none())
}

/// Removes a member of a set or a field of a hash. Returns whether it was there.
pub(crate) fn remove(collection: &mut Collection, member: &[u8]) -> Result<bool, ErrorReply> {
    Ok(collection.main.remove(member)?.is_some())
}

/// Writes members without a header.
fn write_members(set: &Collection, positions: Range<usize>, reply: &mut Reply<'_>) -> Result<(), ErrorReply> {
    set.main.visit(positions, false, &mut |member, _| {
        reply.bulk(member);
        reply.check_size().map(|()| true)
    })
}

pub(super) fn sadd(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    change_each(context, args, Kind::Set, (b's', "sadd"), add)
}

pub(super) fn srem(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    change_each(context, args, Kind::Set, (b's', "srem"), remove)
}

/// `SISMEMBER`, and with `many` `SMISMEMBER`.
pub(super) fn contains(context: &mut CommandContext<'_>, args: Args<'_>, many: bool) -> CommandResult {
    look_up(context, args, Kind::Set, many, |reply, found| reply.flag(found.is_some()))
}

pub(super) fn smembers(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let set = context.view(args.get(1), Kind::Set)?;
    context.reply.set(set.len());
    write_members(&set, 0..set.len(), &mut context.reply)?;
    Ok(Completion::Done)
}

pub(super) fn smove(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (source, destination, member) = (args.get(1), args.get(2), args.get(3));
    let set = context.view(source, Kind::Set)?;
    // As in Redis, the type of the destination matters only if the source exists.
    if !set.is_empty() {
        context.view(destination, Kind::Set)?;
    }
    let (_, is_member) = set.main.rank(member)?;
    drop(set);
    if is_member && source != destination {
        context.edit(source, Kind::Set, |set, _| remove(set, member))?;
        context.notify(b's', "srem", source);
        if context.edit(destination, Kind::Set, |set, _| add(set, member))? {
            context.notify(b's', "sadd", destination);
        }
    }
    context.reply.flag(is_member);
    Ok(Completion::Done)
}

pub(super) fn spop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (count, mut random) = (pop_count(args)?, Random::new(context.random()));
    let popped = context.edit(args.get(1), Kind::Set, |set, reply| {
        let popped = count.unwrap_or(1).min(set.len());
        match count {
            None if set.is_empty() => reply.null(),
            None => {}
            Some(_) => reply.set(popped),
        }
        // A whole set goes in one turn, and any other count member by member.
        let (turns, width) = if popped == set.len() { (popped.min(1), popped) } else { (popped, 1) };
        for _ in 0..turns {
            let at = random.index(set.len() - width + 1);
            write_members(set, at..at + width, reply)?;
            set.main.remove_range(at..at + width)?;
        }
        Ok(popped)
    })?;
    if popped > 0 {
        context.notify(b's', "spop", args.get(1));
    }
    Ok(Completion::Done)
}
