//! Commands on lists that do not wait: `LPUSH`, `LPOP`, `LRANGE` and the like.

use super::editing::{edit_list, read_list};
use crate::args::{Args, integer, parse_integer};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult};
use crate::value::{End, OpenList};
use std::ops::Range;

/// Converts a Redis index, which counts from the tail if negative, to an offset from the head. The result may be outside the
/// list.
fn from_head(list: &OpenList, index: i64) -> i64 {
    if index < 0 { index.saturating_add(list.len() as i64) } else { index }
}

/// The position of the element with this index, if there is one.
fn position(list: &OpenList, index: i64) -> Option<usize> {
    usize::try_from(from_head(list, index)).ok().filter(|at| *at < list.len())
}

/// The positions of the elements from `start` to `stop`, inclusive.
fn positions(list: &OpenList, start: i64, stop: i64) -> Range<usize> {
    let within = |at: i64| at.clamp(0, list.len() as i64) as usize;
    let (start, end) = (within(from_head(list, start)), within(from_head(list, stop).saturating_add(1)));
    start..end.max(start)
}

fn push(context: &mut CommandContext<'_>, args: Args<'_>, end: End, creates: bool) -> CommandResult {
    let (options, key, elements) = (&context.redis.options, args.get(1), args.from(2));
    context.wake_later(key);
    edit_list(context, key, &|list, reply| {
        let pushes = creates || !list.is_empty();
        if pushes {
            let more: usize = elements.iter().map(|element| OpenList::ELEMENT_BYTES + element.len()).sum();
            options.check_pair(key, list.encoded_len() + more)?;
            elements.iter().for_each(|element| list.push(end, element));
        }
        reply.size(list.len());
        Ok(pushes)
    })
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
    edit_list(context, args.get(1), &|list, reply| {
        let was_there = !list.is_empty();
        let popped: Vec<Vec<u8>> = std::iter::from_fn(|| list.pop(end)).take(count.unwrap_or(1)).collect();
        match count {
            None => reply.optional(popped.first().map(Vec::as_slice)),
            Some(_) if !was_there => reply.null_array(),
            Some(_) => reply.bulks(&popped),
        }
        Ok(!popped.is_empty())
    })
}

pub(super) fn lpop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    pop(context, args, End::Head)
}

pub(super) fn rpop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    pop(context, args, End::Tail)
}

pub(super) fn llen(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    read_list(context, args.get(1), |list, reply| {
        reply.size(list.len());
        Ok(())
    })
}

pub(super) fn lrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, stop) = (integer(args.get(2))?, integer(args.get(3))?);
    read_list(context, args.get(1), move |list, reply| {
        let positions = positions(list, start, stop);
        reply.array(positions.len());
        list.range(positions).for_each(|element| reply.bulk(element));
        Ok(())
    })
}

pub(super) fn lindex(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let index = integer(args.get(2));
    read_list(context, args.get(1), move |list, reply| {
        // As in Redis, a wrong index is an error only if the key exists.
        let at = if list.is_empty() { None } else { position(list, index?) };
        reply.optional(at.and_then(|at| list.get(at)));
        Ok(())
    })
}

pub(super) fn lset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (options, key, element) = (&context.redis.options, args.get(1), args.get(3));
    edit_list(context, key, &|list, reply| {
        if list.is_empty() {
            return Err(ErrorReply::fixed("ERR no such key"));
        }
        let at = position(list, integer(args.get(2))?).ok_or(ErrorReply::fixed("ERR index out of range"))?;
        options.check_pair(key, list.encoded_len() - list.get(at).map_or(0, <[u8]>::len) + element.len())?;
        list.set(at, element);
        reply.ok();
        Ok(true)
    })
}

/// Removes the first `count` matches if `count` is positive, the last `-count` if it is negative, and all if it is 0. Returns how
/// many.
fn remove_matches(list: &mut OpenList, unwanted: &[u8], count: i64) -> usize {
    let is_match = |at: &usize| list.get(*at) == Some(unwanted);
    // One match is usually near the end at which the search begins, so the rest of the list is left alone.
    if count.unsigned_abs() == 1 {
        let at = if count > 0 { (0..list.len()).find(is_match) } else { (0..list.len()).rfind(is_match) };
        return usize::from(at.and_then(|at| list.remove(at)).is_some());
    }
    let matches = (0..list.len()).filter(is_match).count();
    let removed = if count == 0 { matches } else { count.unsigned_abs().min(matches as u64) as usize };
    let doomed = if count < 0 { matches - removed..matches } else { 0..removed };
    let mut numbers = 0..;
    list.retain(|element| {
        element != unwanted || !numbers.next().is_some_and(|number| doomed.contains(&number))
    });
    removed
}

pub(super) fn lrem(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let count = integer(args.get(2))?;
    edit_list(context, args.get(1), &|list, reply| {
        let removed = remove_matches(list, args.get(3), count);
        reply.size(removed);
        Ok(removed > 0)
    })
}

pub(super) fn ltrim(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, stop) = (integer(args.get(2))?, integer(args.get(3))?);
    edit_list(context, args.get(1), &|list, reply| {
        // As in Redis, `WATCH` sees a write even if all elements stay.
        let was_there = !list.is_empty();
        list.trim(positions(list, start, stop));
        reply.ok();
        Ok(was_there)
    })
}
