//! `XACK` and `XPENDING`: the entries that a group has delivered, and that are not acknowledged.

use super::groups::group_of_command;
use super::ids::{self, reply_id};
use super::ranges::count_of;
use crate::args::{Args, integer, is};
use crate::collection::stream::{Group, Id};
use crate::collection::{Kind, Tree};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use std::ops::RangeInclusive;

pub(super) fn xack(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.edit(args.get(1), Kind::Stream, |stream, reply| {
        let mut count = 0;
        // As in Redis, a wrong id is an error only if the group exists.
        if let Some(group) = Group::find(&stream.side, args.get(2))? {
            for id in args.from(3).iter().map(ids::exact).collect::<Result<Vec<_>, _>>()? {
                count += usize::from(group.release(&mut stream.side, id)?);
            }
        }
        reply.size(count);
        Ok(Completion::Done)
    })
}

/// Writes an array whose length is known only at the end. `write` writes the elements, and returns their
/// number.
pub(super) fn counted_array(
    reply: &mut Reply<'_>,
    write: impl FnOnce(&mut Reply<'_>) -> Result<usize, ErrorReply>,
) -> Result<(), ErrorReply> {
    let start = reply.len();
    let (count, elements) = (write(reply)?, reply.split_off(start));
    reply.array(count);
    reply.encoded(&elements);
    Ok(())
}

/// Writes the number of pending entries, their least and greatest id, and how many each consumer has.
fn summarize(reply: &mut Reply<'_>, side: &Tree, group: &Group) -> Result<(), ErrorReply> {
    let all = group.all_pending(side, None)?;
    reply.array(4);
    reply.size(all.len());
    if all.is_empty() {
        reply.null();
        reply.null();
        reply.null_array();
        return Ok(());
    }
    reply_id(reply, group.pending_at(side, all.start)?.id);
    reply_id(reply, group.pending_at(side, all.end - 1)?.id);
    counted_array(reply, |reply| {
        let mut owners = 0;
        group.visit_consumers(side, &mut |(name, _)| {
            if let count @ 1.. = group.all_pending(side, Some(&name))?.len() {
                owners += 1;
                reply.bulks(&[name, count.to_string().into_bytes()]);
            }
            reply.check_size().map(|()| true)
        })?;
        Ok(owners)
    })
}

/// Which pending entries to list.
struct Filter<'a> {
    min_idle: i64,
    ids: RangeInclusive<Id>,
    count: usize,
    owner: Option<&'a [u8]>,
}

impl<'a> Filter<'a> {
    fn parse(mut words: Args<'a>) -> Result<Filter<'a>, ErrorReply> {
        let mut min_idle = 0;
        if !(3..=6).contains(&words.len()) {
            return Err(ErrorReply::SYNTAX);
        } else if is(words.get(0), "IDLE") {
            (min_idle, words) = (integer(words.get(1))?, words.from(2));
        }
        let count = count_of(words.iter().nth(2).ok_or(ErrorReply::SYNTAX)?)?;
        let ids = ids::start(words.get(0))?..=ids::end(words.get(1))?;
        Ok(Filter { min_idle, ids, count, owner: words.iter().nth(3) })
    }

    /// Writes the entries, and returns their number.
    fn list(self, reply: &mut Reply<'_>, side: &Tree, group: &Group, now: u64) -> Result<usize, ErrorReply> {
        let mut listed = 0;
        group.visit_pending(side, group.pending_between(side, self.owner, self.ids)?, &mut |pending| {
            if listed < self.count && pending.idle(now) >= self.min_idle {
                listed += 1;
                reply.array(4);
                reply_id(reply, pending.id);
                reply.bulk(&pending.consumer);
                reply.integer(pending.idle(now));
                reply.integer(pending.deliveries);
            }
            reply.check_size().map(|()| listed < self.count)
        })?;
        Ok(listed)
    }
}

pub(super) fn xpending(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let filter = (args.len() > 3).then(|| Filter::parse(args.from(3))).transpose()?;
    let stream = context.view(args.get(1), Kind::Stream)?;
    let group = group_of_command(&stream, args)?;
    let now = context.keyspace.now_ms();
    match filter {
        Some(filter) => {
            counted_array(&mut context.reply, |reply| filter.list(reply, &stream.side, &group, now))?
        }
        None => summarize(&mut context.reply, &stream.side, &group)?,
    }
    Ok(Completion::Done)
}
