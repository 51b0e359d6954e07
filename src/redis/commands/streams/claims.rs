//! `XCLAIM` and `XAUTOCLAIM`: a consumer takes over pending entries. If it gets none, it is neither created
//! nor recorded as seen.

use super::groups::{NEW_CONSUMER, group_of_command};
use super::ids::{self, reply_id};
use super::pending::counted_array;
use super::ranges::reply_entry;
use crate::args::{Args, is, parse_integer};
use crate::collection::stream::{Group, Id, Pending};
use crate::collection::{Collection, Kind};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

/// `XAUTOCLAIM` looks at no more than this many pending entries for each one that it may claim.
const ATTEMPTS: i64 = 10;

/// Redis takes no greater count for `XAUTOCLAIM`.
const MAX_COUNT: i64 = i64::MAX / 16;

fn number(text: &[u8], what: &str, command: &str) -> Result<i64, ErrorReply> {
    parse_integer(text).ok_or_else(|| ErrorReply::new(format!("ERR Invalid {what} argument for {command}")))
}

/// What has become of an id.
#[derive(PartialEq)]
enum Fate {
    Claimed,
    /// Its entry is gone, so it is no longer pending.
    Dropped,
    Unchanged,
}

/// The terms of a claim.
struct Claim<'a> {
    consumer: &'a [u8],
    min_idle: i64,
    now: u64,
    delivered_at: u64,
    /// Replaces the number of deliveries.
    deliveries: Option<i64>,
    /// Whether an entry that is not pending is claimed too.
    is_forced: bool,
    /// Whether the reply has only ids. That does not count as a delivery.
    is_brief: bool,
}

impl<'a> Claim<'a> {
    /// Parses the arguments that both commands have.
    fn new(args: Args<'a>, command: &str, now: u64) -> Result<Claim<'a>, ErrorReply> {
        let (consumer, min_idle) = (args.get(3), number(args.get(4), "min-idle-time", command)?);
        Ok(Claim {
            consumer,
            min_idle,
            now,
            delivered_at: now,
            deliveries: None,
            is_forced: false,
            is_brief: false,
        })
    }

    /// Parses the options of `XCLAIM`, and returns the id of `LASTID`.
    fn parse_options(&mut self, options: Args<'_>) -> Result<Id, ErrorReply> {
        let (mut words, mut last, now) = (options.iter(), Id::ZERO, self.now);
        // A time before 1970 or in the future is no error, because the client's clock may differ.
        let past = |time: i64| u64::try_from(time).map_or(now, |time| time.min(now));
        while let Some(word) = words.next() {
            let unknown = || {
                ErrorReply::new(format!("ERR Unrecognized XCLAIM option '{}'", String::from_utf8_lossy(word)))
            };
            let mut value = |what| number(words.next().ok_or_else(unknown)?, what, "XCLAIM");
            match word.to_ascii_uppercase().as_slice() {
                b"FORCE" => self.is_forced = true,
                b"JUSTID" => self.is_brief = true,
                b"IDLE" => self.delivered_at = past((now as i64).saturating_sub(value("IDLE option")?)),
                b"TIME" => self.delivered_at = past(value("TIME option")?),
                b"RETRYCOUNT" => {
                    self.deliveries = Some(value("RETRYCOUNT option")?).filter(|count| *count >= 0)
                }
                b"LASTID" => last = ids::exact(words.next().ok_or_else(unknown)?)?,
                _ => return Err(unknown()),
            }
        }
        Ok(last)
    }

    /// Claims one entry if the terms allow it, and then writes it.
    fn take(
        &self,
        stream: &mut Collection,
        group: &Group,
        id: Id,
        reply: &mut Reply<'_>,
    ) -> Result<Fate, ErrorReply> {
        let Some(fields) = stream.main.get(&id.key())? else {
            return group.release(&mut stream.side, id).map(|_| Fate::Dropped);
        };
        let so_far = match group.pending(&stream.side, id)? {
            Some(pending) if pending.idle(self.now) >= self.min_idle => pending.deliveries,
            None if self.is_forced => 1,
            _ => return Ok(Fate::Unchanged),
        };
        let deliveries = self.deliveries.unwrap_or(so_far.saturating_add(i64::from(!self.is_brief)));
        let pending =
            Pending { id, consumer: self.consumer.to_vec(), delivered_at: self.delivered_at, deliveries };
        group.assign(&mut stream.side, &pending)?;
        if self.is_brief {
            reply_id(reply, id)
        } else {
            reply_entry(reply, id, Some(&fields))?
        }
        reply.check_size().map(|()| Fate::Claimed)
    }

    /// Claims or drops up to `count` pending entries from `start` on, and writes the reply of `XAUTOCLAIM`.
    /// Returns how many it has claimed.
    fn sweep(
        &self,
        stream: &mut Collection,
        group: &Group,
        start: Id,
        count: i64,
        reply: &mut Reply<'_>,
    ) -> Result<usize, ErrorReply> {
        let (offset, mut claimed, mut dropped) = (reply.len(), 0, Vec::new());
        let mut next = group.first_pending(&stream.side, start)?;
        for _ in 0..count * ATTEMPTS {
            let Some(id) = next.filter(|_| ((claimed + dropped.len()) as i64) < count) else { break };
            match self.take(stream, group, id, reply)? {
                Fate::Claimed => claimed += 1,
                Fate::Dropped => dropped.push(id),
                Fate::Unchanged => {}
            }
            next = id.next().map_or(Ok(None), |start| group.first_pending(&stream.side, start))?;
        }
        let entries = reply.split_off(offset);
        reply.array(3);
        reply_id(reply, next.unwrap_or(Id::ZERO));
        reply.array(claimed);
        reply.encoded(&entries);
        reply.array(dropped.len());
        for id in dropped {
            reply_id(reply, id);
            reply.check_size()?;
        }
        Ok(claimed)
    }
}

/// Lets `claim` work on the group that `args` name. It returns how many entries the consumer has got.
fn claim_in_group(
    context: &mut CommandContext<'_>,
    args: Args<'_>,
    claim: impl FnOnce(&mut Collection, &mut Group, &mut Reply<'_>) -> Result<usize, ErrorReply>,
) -> CommandResult {
    let now = context.keyspace.now_ms();
    let is_new = context.edit(args.get(1), Kind::Stream, |stream, reply| {
        let mut group = group_of_command(stream, args)?;
        Ok(claim(stream, &mut group, reply)? > 0 && group.see(&mut stream.side, args.get(3), now)?)
    })?;
    if is_new {
        context.notify(b't', NEW_CONSUMER, args.get(1));
    }
    Ok(Completion::Done)
}

pub(super) fn xclaim(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let now = context.keyspace.now_ms();
    claim_in_group(context, args, |stream, group, reply| {
        let (mut claim, mut claimed) = (Claim::new(args, "XCLAIM", now)?, 0);
        let ids: Vec<Id> = args.from(5).iter().map_while(|word| ids::exact(word).ok()).collect();
        group.last_delivered = group.last_delivered.max(claim.parse_options(args.from(5 + ids.len()))?);
        group.store(&mut stream.side)?;
        counted_array(reply, |reply| {
            for id in ids {
                claimed += usize::from(claim.take(stream, group, id, reply)? == Fate::Claimed);
            }
            Ok(claimed)
        })?;
        Ok(claimed)
    })
}

pub(super) fn xautoclaim(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (mut claim, start) =
        (Claim::new(args, "XAUTOCLAIM", context.keyspace.now_ms())?, ids::start(args.get(5))?);
    let (mut words, mut count) = (args.from(6).iter(), 100);
    while let Some(word) = words.next() {
        if is(word, "JUSTID") {
            claim.is_brief = true;
        } else {
            let value = parse_integer(words.next().filter(|_| is(word, "COUNT")).ok_or(ErrorReply::SYNTAX)?);
            count = value
                .filter(|count| (1..=MAX_COUNT).contains(count))
                .ok_or(ErrorReply::fixed("ERR COUNT must be > 0"))?;
        }
    }
    claim_in_group(context, args, |stream, group, reply| claim.sweep(stream, group, start, count, reply))
}
