//! Commands that search a list for an element: `LPOS`, `LINSERT` and `LREM`.

use super::first_key::{End, at_least};
use crate::args::{Args, integer, is};
use crate::collection::{Collection, Kind};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use std::ops::Range;

/// Calls `found` with the position of each element that equals `wanted`, until it returns false. The search
/// begins at one end of `within`.
fn search(
    list: &Collection,
    within: Range<usize>,
    from: End,
    wanted: &[u8],
    mut found: impl FnMut(usize) -> Result<bool, ErrorReply>,
) -> Result<(), ErrorReply> {
    let mut positions = within.clone();
    list.main.visit(within, from == End::Tail, &mut |_, element| {
        let position = if from == End::Head { positions.next() } else { positions.next_back() };
        match position {
            Some(at) if element == wanted => found(at),
            _ => Ok(true),
        }
    })
}

fn find(
    list: &Collection,
    within: Range<usize>,
    from: End,
    wanted: &[u8],
) -> Result<Option<usize>, ErrorReply> {
    let mut first = None;
    search(list, within, from, wanted, |at| {
        first = Some(at);
        Ok(false)
    })?;
    Ok(first)
}

/// Reads 0 as no limit.
fn or_all(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

/// Splits a signed count into the end at which to begin, and how many.
fn directed(count: i64) -> (End, usize) {
    (
        if count < 0 { End::Tail } else { End::Head },
        usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX),
    )
}

pub(super) fn lpos(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (mut rank, mut count, mut longest) = (1, None, 0);
    for at in (3..args.len()).step_by(2) {
        let (option, value) = (args.get(at), args.get(at + 1));
        if at + 1 == args.len() {
            return Err(ErrorReply::SYNTAX);
        } else if is(option, "RANK") {
            rank = Some(integer(value)?).filter(|rank| *rank != 0).ok_or(ErrorReply::fixed(
                "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start \
                 from the end of the list",
            ))?;
        } else if is(option, "COUNT") {
            count = Some(or_all(at_least(value, 0, "ERR COUNT can't be negative")?));
        } else if is(option, "MAXLEN") {
            longest = at_least(value, 0, "ERR MAXLEN can't be negative")?;
        } else {
            return Err(ErrorReply::SYNTAX);
        }
    }
    let list = context.view(args.get(1), Kind::List)?;
    let ((from, rank), reply) = (directed(rank), &mut context.reply);
    let (start, mut seen, mut written) = (reply.len(), 0, 0);
    search(&list, from.positions(list.len(), or_all(longest)), from, args.get(2), |at| {
        seen += 1;
        if seen >= rank {
            reply.size(at);
            written += 1;
        }
        reply.check_size().map(|()| written < count.unwrap_or(1))
    })?;
    if count.is_some() {
        let matches = reply.split_off(start);
        reply.array(written);
        reply.encoded(&matches);
    } else if written == 0 {
        reply.null();
    }
    Ok(Completion::Done)
}

pub(super) fn linsert(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let is_after = End::parse(args.get(2), ["BEFORE", "AFTER"])? == End::Tail;
    let answer = context.edit(args.get(1), Kind::List, |list, _| {
        let Some(pivot) = find(list, 0..list.len(), End::Head, args.get(3))? else {
            return Ok(if list.is_empty() { 0 } else { -1 });
        };
        list.main.insert_at(pivot + usize::from(is_after), b"", args.get(4))?;
        Ok(list.len() as i64)
    })?;
    if answer > 0 {
        context.notify(b'l', "linsert", args.get(1));
    }
    context.reply.integer(answer);
    Ok(Completion::Done)
}

pub(super) fn lrem(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (from, count) = directed(integer(args.get(2))?);
    let removed = context.edit(args.get(1), Kind::List, |list, _| {
        let (mut within, mut removed) = (0..list.len(), 0);
        while removed < or_all(count)
            && let Some(at) = find(list, within, from, args.get(3))?
        {
            list.main.remove_range(at..at + 1)?;
            within = if from == End::Head { at..list.len() } else { 0..at };
            removed += 1;
        }
        Ok(removed)
    })?;
    if removed > 0 {
        context.notify(b'l', "lrem", args.get(1));
    }
    context.reply.size(removed);
    Ok(Completion::Done)
}
