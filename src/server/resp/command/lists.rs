//! Commands on lists that do not wait: `LPUSH`, `LPOP`, `LRANGE` and the like. Each reads the whole list, and a change writes it
//! again.

use super::arguments::{integer, parse_integer};
use crate::database::{Change, List, StoredValue};
use crate::resp::context::{CommandContext, CommandResult};
use crate::resp::error_reply::ErrorReply;
use crate::resp::parse::Args;
use std::ops::Range;

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The left end, at index 0.
    Head,
    Tail,
}

impl End {
    fn push<'a>(self, list: &mut List<'a>, element: &'a [u8]) {
        match self {
            End::Head => list.elements.push_front(element),
            End::Tail => list.elements.push_back(element),
        }
    }

    pub(super) fn pop<'a>(self, list: &mut List<'a>) -> Option<&'a [u8]> {
        match self {
            End::Head => list.elements.pop_front(),
            End::Tail => list.elements.pop_back(),
        }
    }
}

/// Decodes a stored value as a list. A missing key gives an empty list, and a string gives an error.
pub(super) fn list(stored: Option<&StoredValue>) -> Result<List<'_>, ErrorReply> {
    stored.map_or(Ok(List::default()), |stored| List::of(&stored.value).ok_or(ErrorReply::WRONG_TYPE))
}

/// Converts a Redis index, which counts from the tail if negative, to an offset from the head. The result may be outside the
/// list.
fn from_head(list: &List<'_>, index: i64) -> i64 {
    if index < 0 { index.saturating_add(list.elements.len() as i64) } else { index }
}

/// The position of the element with this index, if there is one.
fn position(list: &List<'_>, index: i64) -> Option<usize> {
    usize::try_from(from_head(list, index)).ok().filter(|at| *at < list.elements.len())
}

/// The positions of the elements from `start` to `stop`, inclusive.
fn positions(list: &List<'_>, start: i64, stop: i64) -> Range<usize> {
    let within = |at: i64| at.clamp(0, list.elements.len() as i64) as usize;
    let (start, end) = (within(from_head(list, start)), within(from_head(list, stop).saturating_add(1)));
    start..end.max(start)
}

fn push(context: &mut CommandContext<'_>, args: Args<'_>, end: End, creates: bool) -> CommandResult {
    context.wake_later(args.get(1));
    context.modify(
        args.get(1),
        |stored| {
            if stored.is_none() && !creates {
                return Ok((Change::None, 0));
            }
            let mut list = list(stored)?;
            args.from(2).iter().for_each(|element| end.push(&mut list, element));
            Ok((list.to_change(), list.elements.len()))
        },
        |len, reply| reply.size(len),
    )
}

pub(super) fn lpush(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    push(context, args, End::Head, true)
}

pub(super) fn rpush(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    push(context, args, End::Tail, true)
}

pub(super) fn lpushx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    push(context, args, End::Head, false)
}

pub(super) fn rpushx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    push(context, args, End::Tail, false)
}

/// Replies with one element, or with an array if the request has a count.
fn pop(context: &mut CommandContext<'_>, args: Args<'_>, end: End) -> CommandResult {
    let count = match args.len() {
        2 => None,
        3 => {
            let count = parse_integer(args.get(2)).and_then(|count| usize::try_from(count).ok());
            Some(count.ok_or(ErrorReply::fixed("ERR value is out of range, must be positive"))?)
        }
        _ => return Err(ErrorReply::arity(context.command.name)),
    };
    context.modify(
        args.get(1),
        |stored| {
            let mut list = list(stored)?;
            let popped = std::iter::from_fn(|| end.pop(&mut list)).take(count.unwrap_or(1));
            let popped: Vec<Vec<u8>> = popped.map(<[u8]>::to_vec).collect();
            let change = if popped.is_empty() { Change::None } else { list.to_change() };
            Ok((change, (stored.is_some(), popped)))
        },
        |(was_there, popped), reply| match count {
            None => reply.optional(popped.first().map(Vec::as_slice)),
            Some(_) if !was_there => reply.null_array(),
            Some(_) => {
                reply.array(popped.len());
                popped.iter().for_each(|element| reply.bulk(element));
            }
        },
    )
}

pub(super) fn lpop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    pop(context, args, End::Head)
}

pub(super) fn rpop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    pop(context, args, End::Tail)
}

pub(super) fn llen(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.read(args.get(1), |stored, reply| {
        reply.size(list(stored)?.elements.len());
        Ok(())
    })
}

pub(super) fn lrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, stop) = (integer(args.get(2))?, integer(args.get(3))?);
    context.read(args.get(1), move |stored, reply| {
        let list = list(stored)?;
        let positions = positions(&list, start, stop);
        reply.array(positions.len());
        list.elements.range(positions).for_each(|element| reply.bulk(element));
        Ok(())
    })
}

pub(super) fn lindex(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let index = integer(args.get(2));
    context.read(args.get(1), move |stored, reply| {
        let list = list(stored)?;
        // As in Redis, a wrong index is an error only if the key exists.
        let at = if stored.is_some() { position(&list, index?) } else { None };
        reply.optional(at.and_then(|at| list.elements.get(at).copied()));
        Ok(())
    })
}

pub(super) fn lset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.modify(
        args.get(1),
        |stored| {
            let mut list = list(Some(stored.ok_or(ErrorReply::fixed("ERR no such key"))?))?;
            let element = position(&list, integer(args.get(2))?).and_then(|at| list.elements.get_mut(at));
            *element.ok_or(ErrorReply::fixed("ERR index out of range"))? = args.get(3);
            Ok((list.to_change(), ()))
        },
        |(), reply| reply.ok(),
    )
}

/// `LREM`: removes the first `count` matches if `count` is positive, the last `-count` if it is negative, and all if it is 0.
pub(super) fn lrem(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (count, unwanted) = (integer(args.get(2))?, args.get(3));
    context.modify(
        args.get(1),
        |stored| {
            let mut list = list(stored)?;
            let matches = list.elements.iter().filter(|element| **element == unwanted).count();
            let removed =
                if count == 0 { matches } else { count.unsigned_abs().min(matches as u64) as usize };
            let doomed = if count < 0 { matches - removed..matches } else { 0..removed };
            let mut numbers = 0..;
            list.elements.retain(|element| {
                *element != unwanted || !numbers.next().is_some_and(|number| doomed.contains(&number))
            });
            Ok((if removed == 0 { Change::None } else { list.to_change() }, removed))
        },
        |removed, reply| reply.size(removed),
    )
}

pub(super) fn ltrim(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, stop) = (integer(args.get(2))?, integer(args.get(3))?);
    context.modify(
        args.get(1),
        |stored| {
            let mut list = list(stored)?;
            let kept = positions(&list, start, stop);
            list.elements.truncate(kept.end);
            list.elements.drain(..kept.start);
            // As in Redis, `WATCH` sees a write even if all elements stay.
            Ok((if stored.is_some() { list.to_change() } else { Change::None }, ()))
        },
        |(), reply| reply.ok(),
    )
}
