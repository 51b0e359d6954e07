//! `XINFO`: describes a stream, its groups and their consumers.

use super::groups::{group_of_subcommand, wrong_options};
use super::ids::reply_id;
use super::progress::Extent;
use super::ranges::{first, reply_entries, reply_entry};
use super::writing::NO_KEY;
use crate::args::{Args, integer, is};
use crate::collection::stream::{Group, Id};
use crate::collection::{Collection, Kind, Tree};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

pub(super) const SUBCOMMANDS: &[(&str, i64)] = &[("CONSUMERS", 4), ("GROUPS", 3), ("STREAM", -3)];

/// How many entries of each list `FULL` shows by default.
const SHOWN: usize = 10;

/// Redis keeps up to this many entries in a node. The fields about its tree are estimated from that.
const NODE_ENTRIES: usize = 100;

/// Writes the name of a field. Its value must follow.
fn field<'r, 'a>(reply: &'r mut Reply<'a>, name: &str) -> &'r mut Reply<'a> {
    reply.bulk(name.as_bytes());
    reply
}

fn consumers(reply: &mut Reply<'_>, side: &Tree, group: &Group, now: u64) -> Result<(), ErrorReply> {
    reply.array(group.consumer_count(side)?);
    group.visit_consumers(side, &mut |(name, seen_at)| {
        reply.map(3);
        field(reply, "name").bulk(&name);
        field(reply, "pending").size(group.all_pending(side, Some(&name))?.len());
        field(reply, "idle").integer(now.saturating_sub(seen_at) as i64);
        reply.check_size().map(|()| true)
    })
}

/// Writes three fields.
fn progress(reply: &mut Reply<'_>, extent: &Extent, group: &Group) {
    reply_id(field(reply, "last-delivered-id"), group.last_delivered);
    for (name, number) in [("entries-read", group.entries_read), ("lag", extent.lag(group))] {
        match number {
            Some(number) => field(reply, name).integer(number),
            None => field(reply, name).null(),
        }
    }
}

fn groups(reply: &mut Reply<'_>, stream: &Collection) -> Result<(), ErrorReply> {
    let (side, extent) = (&stream.side, Extent::of(stream)?);
    reply.array(Group::count(side)?);
    Group::visit(side, &mut |group| {
        reply.map(6);
        field(reply, "name").bulk(&group.name);
        field(reply, "consumers").size(group.consumer_count(side)?);
        field(reply, "pending").size(group.all_pending(side, None)?.len());
        progress(reply, &extent, &group);
        reply.check_size().map(|()| true)
    })
}

/// Writes two fields: the number of pending entries of `owner` or of the whole group, and the first `count`
/// of them.
fn pending(
    reply: &mut Reply<'_>,
    side: &Tree,
    group: &Group,
    owner: Option<&[u8]>,
    count: usize,
) -> Result<(), ErrorReply> {
    let all = group.all_pending(side, owner)?;
    field(reply, "pel-count").size(all.len());
    field(reply, "pending").array(all.len().min(count));
    group.visit_pending(side, first(all, count), &mut |pending| {
        reply.array(if owner.is_none() { 4 } else { 3 });
        reply_id(reply, pending.id);
        if owner.is_none() {
            reply.bulk(&pending.consumer);
        }
        reply.integer(pending.delivered_at as i64);
        reply.integer(pending.deliveries);
        reply.check_size().map(|()| true)
    })?;
    reply.check_size()
}

fn groups_in_full(
    reply: &mut Reply<'_>,
    side: &Tree,
    extent: &Extent,
    count: usize,
) -> Result<(), ErrorReply> {
    reply.array(Group::count(side)?);
    Group::visit(side, &mut |group| {
        reply.map(7);
        field(reply, "name").bulk(&group.name);
        progress(reply, extent, &group);
        pending(reply, side, &group, None, count)?;
        field(reply, "consumers").array(group.consumer_count(side)?);
        group.visit_consumers(side, &mut |(name, seen_at)| {
            reply.map(4);
            field(reply, "name").bulk(&name);
            field(reply, "seen-time").integer(seen_at as i64);
            pending(reply, side, &group, Some(&name), count).map(|()| true)
        })?;
        Ok(true)
    })
}

/// With `FULL`, returns how many entries of each list to show.
fn full_count(args: Args<'_>) -> Result<Option<usize>, ErrorReply> {
    match args.len() {
        3 => Ok(None),
        4 if is(args.get(3), "FULL") => Ok(Some(SHOWN)),
        6 if is(args.get(3), "FULL") && is(args.get(4), "COUNT") => Ok(Some(match integer(args.get(5))? {
            ..0 => SHOWN,
            0 => usize::MAX,
            count => usize::try_from(count).unwrap_or(usize::MAX),
        })),
        _ => Err(wrong_options(args)),
    }
}

fn describe(reply: &mut Reply<'_>, stream: &Collection, full_count: Option<usize>) -> Result<(), ErrorReply> {
    let (extent, len) = (Extent::of(stream)?, stream.len());
    reply.map(if full_count.is_some() { 9 } else { 10 });
    field(reply, "length").size(len);
    field(reply, "radix-tree-keys").size(len.div_ceil(NODE_ENTRIES));
    field(reply, "radix-tree-nodes").size(len.div_ceil(NODE_ENTRIES) + 1);
    reply_id(field(reply, "last-generated-id"), extent.counters.last);
    reply_id(field(reply, "max-deleted-entry-id"), extent.counters.max_deleted);
    field(reply, "entries-added").integer(extent.counters.added);
    reply_id(field(reply, "recorded-first-entry-id"), extent.first.unwrap_or(Id::ZERO));
    if let Some(count) = full_count {
        reply_entries(field(reply, "entries"), &stream.main, first(0..len, count), false)?;
        return groups_in_full(field(reply, "groups"), &stream.side, &extent, count);
    }
    field(reply, "groups").size(Group::count(&stream.side)?);
    for (name, position) in [("first-entry", 0), ("last-entry", len.saturating_sub(1))] {
        match stream.main.at(position)? {
            Some((key, fields)) => reply_entry(field(reply, name), Id::of(&key)?, Some(&fields))?,
            None => field(reply, name).null(),
        }
    }
    Ok(())
}

pub(super) fn xinfo(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let Some(subcommand) = context.subcommand(args)? else { return Ok(Completion::Done) };
    let now = context.keyspace.now_ms();
    let (stream, reply) = (context.view(args.get(2), Kind::Stream)?, &mut context.reply);
    match subcommand {
        _ if !stream.exists() => return Err(NO_KEY),
        "CONSUMERS" => consumers(reply, &stream.side, &group_of_subcommand(&stream, args)?, now)?,
        "GROUPS" => groups(reply, &stream)?,
        _ => describe(reply, &stream, full_count(args)?)?,
    }
    Ok(Completion::Done)
}
