//! `XREAD` and `XREADGROUP`. Both first find the streams that have something to give, and change nothing if
//! there are none.

use super::groups::{NEW_CONSUMER, no_group};
use super::ids;
use super::progress::Extent;
use super::ranges::{count_of, first, reply_entries, reply_entry};
use crate::args::{Args, is, parse_integer};
use crate::collection::stream::{Counters, Group, Id, Pending};
use crate::collection::{Collection, Kind};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;
use std::ops::Range;
use std::time::Duration;

/// As in Redis, a client that has waited gets at most this many entries of a stream, unless it has given a
/// count.
const AFTER_WAITING: usize = 1000;

/// A consumer that reads its empty history is recorded as seen only after this many milliseconds. So a loop
/// of such reads does not write each time.
const SEEN_EVERY: u64 = 1000;

/// The arguments of both commands.
#[derive(Default)]
struct Request<'a> {
    timeout: Option<Duration>,
    /// 0 means any number.
    count: usize,
    /// The names of the group and of the consumer.
    reader: Option<(&'a [u8], &'a [u8])>,
    needs_no_ack: bool,
    /// The indexes of the keys. As many ids follow them.
    keys: Range<usize>,
}

fn milliseconds(text: &[u8]) -> Result<Duration, ErrorReply> {
    let millis =
        parse_integer(text).ok_or(ErrorReply::fixed("ERR timeout is not an integer or out of range"))?;
    u64::try_from(millis).map(Duration::from_millis).map_err(|_| ErrorReply::fixed("ERR timeout is negative"))
}

/// Which options a request may have.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// Those of `XREAD`.
    Plain,
    /// Those of `XREADGROUP`.
    Group,
}

impl<'a> Request<'a> {
    fn parse(args: Args<'a>, form: Form) -> Result<Request<'a>, ErrorReply> {
        let (mut request, mut at) = (Request::default(), 1);
        let only_with_group = |option| match form {
            Form::Group => Ok(()),
            Form::Plain => Err(ErrorReply::new(format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            ))),
        };
        while request.keys.is_empty() {
            let (word, value, more) = (args.get(at), args.get(at + 1), args.from(at + 1).len());
            if is(word, "BLOCK") && more > 0 {
                (request.timeout, at) = (Some(milliseconds(value)?), at + 2);
            } else if is(word, "COUNT") && more > 0 {
                (request.count, at) = (count_of(value)?, at + 2);
            } else if is(word, "STREAMS") && more % 2 == 1 {
                return Err(ErrorReply::fixed(
                    "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
                ));
            } else if is(word, "STREAMS") && more > 0 {
                request.keys = at + 1..at + 1 + more / 2;
            } else if is(word, "GROUP") && more > 1 {
                only_with_group("GROUP")?;
                (request.reader, at) = (Some((value, args.get(at + 2))), at + 3);
            } else if is(word, "NOACK") {
                only_with_group("NOACK")?;
                (request.needs_no_ack, at) = (true, at + 1);
            } else {
                return Err(ErrorReply::SYNTAX);
            }
        }
        Ok(request)
    }

    /// The request as this attempt serves it.
    fn of(context: &CommandContext<'_>, args: Args<'a>, form: Form) -> Result<Request<'a>, ErrorReply> {
        let mut request = Request::parse(args, form)?;
        if request.count == 0 {
            request.count = if context.has_blocked() { AFTER_WAITING } else { usize::MAX };
        }
        Ok(request)
    }

    /// Each key with its id.
    fn streams(&self, args: Args<'a>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        args.from(self.keys.start).iter().zip(args.from(self.keys.end).iter())
    }
}

/// The indexes of the keys. There are none if the arguments are wrong.
pub(super) fn keys(args: Args<'_>, form: Form) -> Range<usize> {
    Request::parse(args, form).map_or(0..0, |request| request.keys)
}

pub(super) fn timeout(args: Args<'_>, form: Form) -> Result<Option<Duration>, ErrorReply> {
    Request::parse(args, form).map(|request| request.timeout)
}

/// The positions of the entries after `id`.
fn after(stream: &Collection, id: Id) -> Result<Range<usize>, ErrorReply> {
    // A reader that keeps up needs no page.
    if id >= Counters::of(stream).last {
        return Ok(0..0);
    }
    stream.main.rank(&id.key()).map(|(rank, is_there)| rank + usize::from(is_there)..stream.len())
}

/// Begins a reply that has this many streams. If there are none, the command may wait.
fn reply_streams(context: &mut CommandContext<'_>, count: usize, memo: Vec<u8>) {
    match count {
        0 => {
            context.found_nothing(memo);
            context.reply.null_array();
        }
        _ if context.reply.is_resp3() => context.reply.map(count),
        _ => context.reply.array(count),
    }
}

/// Begins the part of one stream. The array of its entries must follow.
fn reply_key(reply: &mut Reply<'_>, key: &[u8]) {
    if !reply.is_resp3() {
        reply.array(2);
    }
    reply.bulk(key);
}

pub(super) fn xread(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let request = Request::of(context, args, Form::Plain)?;
    let (mut found, mut memo) = (Vec::new(), Vec::new());
    for (at, (key, id)) in request.streams(args).enumerate() {
        // As in Redis, a key of another type is an error only before the wait begins.
        let stream = match context.view(key, Kind::Stream) {
            Err(error) if error == ErrorReply::WRONG_TYPE && context.has_blocked() => continue,
            stream => stream?,
        };
        let id = match (context.memo().chunks(size_of::<Id>()).nth(at), id) {
            (Some(first_time), _) => Id::of(first_time)?,
            (None, b"$") => Counters::of(&stream).last,
            (None, b">") => {
                return Err(ErrorReply::fixed(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
                ));
            }
            (None, id) => ids::exact(id)?,
        };
        memo.extend(id.key());
        let positions = first(after(&stream, id)?, request.count);
        if !positions.is_empty() {
            found.push((key, stream, positions));
        }
    }
    reply_streams(context, found.len(), memo);
    for (key, stream, positions) in found {
        reply_key(&mut context.reply, key);
        reply_entries(&mut context.reply, &stream.main, positions, false)?;
    }
    Ok(Completion::Done)
}

/// A stream and its group for `XREADGROUP`. The errors are others for a client that has waited.
fn open_group(context: &mut CommandContext<'_>, key: &[u8], name: &[u8]) -> Result<Group, ErrorReply> {
    let has_blocked = context.has_blocked();
    if has_blocked && context.kind_of(key)? != Some(Some(Kind::Stream)) {
        return Err(ErrorReply::fixed("UNBLOCKED the stream key no longer exists"));
    }
    Group::find(&context.view(key, Kind::Stream)?.side, name)?.ok_or_else(|| {
        if has_blocked {
            ErrorReply::fixed("NOGROUP the consumer group this client was blocked on no longer exists")
        } else {
            no_group(key, name, " in XREADGROUP with GROUP option")
        }
    })
}

/// One consumer's read of one stream.
struct Delivery<'d> {
    group: Group,
    consumer: &'d [u8],
    request: &'d Request<'d>,
    now: u64,
}

impl Delivery<'_> {
    /// Delivers the entries that the group has not read. Returns whether the consumer is new.
    fn of_news(mut self, stream: &mut Collection, reply: &mut Reply<'_>) -> Result<bool, ErrorReply> {
        let positions = first(after(stream, self.group.last_delivered)?, self.request.count);
        let (extent, side) = (Extent::of(stream)?, &mut stream.side);
        let mut pending =
            Pending { id: Id::ZERO, consumer: self.consumer.to_vec(), delivered_at: self.now, deliveries: 1 };
        reply.array(positions.len());
        stream.main.visit(positions, false, &mut |key, fields| {
            pending.id = Id::of(key)?;
            extent.advance(&mut self.group, pending.id);
            if !self.request.needs_no_ack {
                self.group.assign(side, &pending)?;
            }
            reply_entry(reply, pending.id, Some(fields)).map(|()| true)
        })?;
        self.group.store(side)?;
        self.group.see(side, self.consumer, self.now)
    }

    /// Delivers the consumer's pending entries from `start` on again. Returns whether the consumer is new.
    fn of_history(
        self,
        stream: &mut Collection,
        reply: &mut Reply<'_>,
        start: Id,
    ) -> Result<bool, ErrorReply> {
        let (Delivery { group, consumer, request, now }, side) = (self, &mut stream.side);
        let positions = first(group.pending_between(side, Some(consumer), start..=Id::MAX)?, request.count);
        reply.array(positions.len());
        if positions.is_empty()
            && group.seen_at(side, consumer)?.is_some_and(|seen| seen.abs_diff(now) < SEEN_EVERY)
        {
            return Ok(false);
        }
        // No key comes or goes, so the positions stay valid.
        for position in positions {
            let pending = group.pending_at(side, position)?;
            let fields = stream.main.get(&pending.id.key())?;
            reply_entry(reply, pending.id, fields.as_deref())?;
            if fields.is_some() {
                let deliveries = pending.deliveries.saturating_add(1);
                group.assign(side, &Pending { delivered_at: now, deliveries, ..pending })?;
            }
        }
        group.see(side, consumer, now)
    }
}

pub(super) fn xreadgroup(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let request = &Request::of(context, args, Form::Group)?;
    let (name, consumer) =
        request.reader.ok_or(ErrorReply::fixed("ERR Missing GROUP option for XREADGROUP"))?;
    // Each key comes with the id at which its history starts, or `None` for new entries.
    let mut wanted = Vec::with_capacity(request.keys.len());
    for (key, id) in request.streams(args) {
        open_group(context, key, name)?;
        wanted.push(match id {
            b">" => (key, None),
            b"$" => {
                return Err(ErrorReply::fixed(
                    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
                     specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
                ));
            }
            id => (key, ids::exact(id)?.next()),
        });
    }
    // A key may be named twice, so the number of streams in the reply is known only at the end.
    let (start, mut served) = (context.reply.len(), 0);
    for (key, history) in wanted {
        let group = open_group(context, key, name)?;
        if history.is_none() && after(&*context.view(key, Kind::Stream)?, group.last_delivered)?.is_empty() {
            continue;
        }
        served += 1;
        reply_key(&mut context.reply, key);
        let delivery = Delivery { group, consumer, request, now: context.keyspace.now_ms() };
        let is_new = context.edit(key, Kind::Stream, |stream, reply| match history {
            Some(start) => delivery.of_history(stream, reply, start),
            None => delivery.of_news(stream, reply),
        })?;
        if is_new {
            context.notify(b't', NEW_CONSUMER, key);
        }
    }
    let streams = context.reply.split_off(start);
    reply_streams(context, served, Vec::new());
    context.reply.encoded(&streams);
    Ok(Completion::Done)
}
