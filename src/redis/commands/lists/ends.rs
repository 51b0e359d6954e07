//! Commands that work at the ends of lists: pushes, pops and moves.

use super::first_key::{End, Pop, can_pop, last_timeout, pop_count};
use super::indexes::write_elements;
use crate::args::Args;
use crate::collection::{Collection, Kind};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

const ENDS: [&str; 2] = ["LEFT", "RIGHT"];

fn push_event(end: End) -> &'static str {
    if end == End::Head { "lpush" } else { "rpush" }
}

fn pop_event(end: End) -> &'static str {
    if end == End::Head { "lpop" } else { "rpop" }
}

fn insert(list: &mut Collection, end: End, element: &[u8]) -> Result<(), ErrorReply> {
    list.main.insert_at(if end == End::Head { 0 } else { list.len() }, b"", element)
}

/// Removes up to `count` elements, and writes them without a header.
fn take(list: &mut Collection, end: End, count: usize, reply: &mut Reply<'_>) -> Result<(), ErrorReply> {
    let positions = end.positions(list.len(), count);
    write_elements(list, positions.clone(), end == End::Tail, reply)?;
    list.main.remove_range(positions)
}

/// `LPUSH` and `RPUSH`, and with `creates` false `LPUSHX` and `RPUSHX`.
pub(super) fn push(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    end: End,
    creates: bool,
) -> CommandResult {
    let key = args.get(1);
    let len = context.edit(key, Kind::List, |list, _| {
        if creates || !list.is_empty() {
            args.from(2).iter().try_for_each(|element| insert(list, end, element))?;
        }
        Ok(list.len())
    })?;
    if len > 0 {
        context.notify(b'l', push_event(end), key);
    }
    context.reply.size(len);
    Ok(Completion::Done)
}

/// `LPOP` and `RPOP`. The reply is an array if the request has a count.
pub(super) fn pop(context: &mut CommandContext<'_>, args: Args<'_>, end: End) -> CommandResult {
    if args.len() > 3 {
        return Err(ErrorReply::arity(context.command.name));
    }
    let (key, count) = (args.get(1), pop_count(args)?);
    let has_popped = context.edit(key, Kind::List, |list, reply| {
        let popped = count.unwrap_or(1).min(list.len());
        match count {
            None if list.is_empty() => reply.null(),
            None => {}
            Some(_) if list.is_empty() => reply.null_array(),
            Some(_) => reply.array(popped),
        }
        if popped > 0 {
            take(list, end, popped, reply)?;
        }
        Ok(popped > 0)
    })?;
    if has_popped {
        context.notify(b'l', pop_event(end), key);
    }
    Ok(Completion::Done)
}

/// `BLPOP` and `BRPOP`.
pub(super) fn blocking_pop(context: &mut CommandContext<'_>, args: Args<'_>, end: End) -> CommandResult {
    Pop::one(args, end)?.run(context, Kind::List, (b'l', pop_event(end)), |key, list, reply| {
        reply.array(2);
        reply.bulk(key);
        take(list, end, 1, reply)
    })
}

/// `LMPOP` and `BLMPOP`. The number of keys is at `at`.
pub(super) fn pop_many(context: &mut CommandContext<'_>, args: Args<'_>, at: usize) -> CommandResult {
    let pop = Pop::many(args, at, ENDS)?;
    pop.run(context, Kind::List, (b'l', pop_event(pop.end)), |key, list, reply| {
        reply.array(2);
        reply.bulk(key);
        reply.array(pop.count.min(list.len()));
        take(list, pop.end, pop.count, reply)
    })
}

fn move_element(context: &mut CommandContext<'_>, args: Args<'_>, from: End, to: End) -> CommandResult {
    let (source, destination) = (args.get(1), args.get(2));
    if !can_pop(context, source, Kind::List)? {
        context.found_nothing(Vec::new());
        // Redis answers a timeout with a null array, although an element is not an array.
        if context.may_block() {
            context.reply.null_array()
        } else {
            context.reply.null()
        }
        return Ok(Completion::Done);
    }
    let list = context.view(source, Kind::List)?;
    let (_, element) = list.main.at(from.positions(list.len(), 1).start)?.unwrap_or_default();
    drop(list);
    // The push comes first: it checks the type of the destination, and a list that rotates is never empty, so
    // it keeps its expiry.
    context.edit(destination, Kind::List, |list, _| insert(list, to, &element))?;
    context.notify(b'l', push_event(to), destination);
    context.edit(source, Kind::List, |list, _| list.main.remove_range(from.positions(list.len(), 1)))?;
    context.notify(b'l', pop_event(from), source);
    context.reply.bulk(&element);
    Ok(Completion::Done)
}

/// `LMOVE`, and `BLMOVE`, which has a timeout besides.
pub(super) fn lmove(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (from, to) = (End::parse(args.get(3), ENDS)?, End::parse(args.get(4), ENDS)?);
    if args.len() > 5 {
        last_timeout(args)?;
    }
    move_element(context, args, from, to)
}

/// `RPOPLPUSH`, and `BRPOPLPUSH`, which has a timeout besides.
pub(super) fn rpoplpush(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if args.len() > 3 {
        last_timeout(args)?;
    }
    move_element(context, args, End::Tail, End::Head)
}
