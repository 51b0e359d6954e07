//! `XLEN`, `XRANGE` and `XREVRANGE`, and entries as replies.

use super::ids::{self, reply_id};
use crate::args::{Args, integer, is};
use crate::collection::stream::{Id, between, decode_fields};
use crate::collection::{Kind, Tree};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use std::ops::Range;

/// Parses a count. A negative one is 0.
pub(super) fn count_of(text: &[u8]) -> Result<usize, ErrorReply> {
    integer(text).map(|count| usize::try_from(count.max(0)).unwrap_or(usize::MAX))
}

/// The first `count` of `positions`.
pub(super) fn first(positions: Range<usize>, count: usize) -> Range<usize> {
    positions.start..positions.start + positions.len().min(count)
}

/// Writes an entry. `fields` is `None` if it was deleted.
pub(super) fn reply_entry(reply: &mut Reply<'_>, id: Id, fields: Option<&[u8]>) -> Result<(), ErrorReply> {
    reply.array(2);
    reply_id(reply, id);
    match fields.map(decode_fields).transpose()? {
        Some(words) => {
            reply.array(words.len());
            words.iter().for_each(|word| reply.bulk(word));
        }
        None => reply.null_array(),
    }
    reply.check_size()
}

/// Writes an array of the entries at `positions`, all of which exist.
pub(super) fn reply_entries(
    reply: &mut Reply<'_>,
    main: &Tree,
    positions: Range<usize>,
    reverse: bool,
) -> Result<(), ErrorReply> {
    reply.array(positions.len());
    main.visit(positions, reverse, &mut |key, fields| {
        reply_entry(reply, Id::of(key)?, Some(fields)).map(|()| true)
    })
}

pub(super) fn xlen(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let len = context.view(args.get(1), Kind::Stream)?.len();
    context.reply.size(len);
    Ok(Completion::Done)
}

fn range(context: &mut CommandContext<'_>, args: Args<'_>, reverse: bool) -> CommandResult {
    let (start, end) = if reverse { (3, 2) } else { (2, 3) };
    let ids = ids::start(args.get(start))?..=ids::end(args.get(end))?;
    let (mut options, mut count) = (args.from(4).iter(), usize::MAX);
    while let Some(word) = options.next() {
        count = count_of(options.next().filter(|_| is(word, "COUNT")).ok_or(ErrorReply::SYNTAX)?)?;
    }
    let stream = context.view(args.get(1), Kind::Stream)?;
    if count == 0 && stream.exists() {
        context.reply.null_array();
        return Ok(Completion::Done);
    }
    let all = between(&stream.main, b"", ids)?;
    let positions = if reverse { all.end - all.len().min(count)..all.end } else { first(all, count) };
    reply_entries(&mut context.reply, &stream.main, positions, reverse).map(|()| Completion::Done)
}

pub(super) fn xrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    range(context, args, false)
}

pub(super) fn xrevrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    range(context, args, true)
}
