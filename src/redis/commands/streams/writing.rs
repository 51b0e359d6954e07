//! `XADD`, `XTRIM`, `XDEL` and `XSETID`: the commands that change the entries and counters of a stream.
//!
//! Trimming costs the same for any number of entries. So `~` trims as exactly as `=` does, but no more than
//! `LIMIT` entries.

use super::ids::{self, reply_id};
use crate::args::{Args, integer, is};
use crate::collection::stream::{Counters, Id, encode_fields};
use crate::collection::{Kind, Tree};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};

pub(super) const NO_KEY: ErrorReply = ErrorReply::fixed("ERR no such key");

/// Which entries stay.
#[derive(Clone, Copy)]
enum Keep {
    Newest(usize),
    From(Id),
}

/// The id that `XADD` is asked for.
#[derive(Clone, Copy, Default, PartialEq)]
enum NewId {
    #[default]
    Now,
    InMillisecond(u64),
    Exactly(Id),
}

impl NewId {
    fn after(self, last: Id, now: u64) -> Result<Id, ErrorReply> {
        let next = last.next().ok_or(ErrorReply::fixed(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ))?;
        let id = match self {
            NewId::Now => Some(next.max(Id::new(now, 0))),
            NewId::InMillisecond(millis) => {
                Some(next.max(Id::new(millis, 0))).filter(|id| id.millis() == millis)
            }
            NewId::Exactly(id) => Some(id).filter(|id| *id >= next),
        };
        id.ok_or(ErrorReply::fixed(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item",
        ))
    }
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options {
    keep: Option<Keep>,
    is_approximate: bool,
    /// The most entries to trim, unless it is 0.
    limit: Option<usize>,
    must_exist: bool,
    id: NewId,
}

fn not_negative(option: &str, text: &[u8]) -> Result<usize, ErrorReply> {
    match integer(text)? {
        ..0 => Err(ErrorReply::new(format!("ERR The {option} argument must be >= 0."))),
        number => Ok(usize::try_from(number).unwrap_or(usize::MAX)),
    }
}

impl Options {
    /// Returns the options and the arguments after them. Those of `XADD` end with the id.
    fn parse(args: Args<'_>, is_add: bool) -> Result<(Options, Args<'_>), ErrorReply> {
        let (mut options, mut rest) = (Options::default(), args.from(2));
        while !rest.is_empty() {
            let word = rest.get(0);
            rest = rest.from(1);
            if (is(word, "MAXLEN") || is(word, "MINID")) && !rest.is_empty() {
                rest = options.parse_threshold(word, rest)?;
            } else if is(word, "LIMIT") && !rest.is_empty() {
                (options.limit, rest) = (Some(not_negative("LIMIT", rest.get(0))?), rest.from(1));
            } else if !is_add {
                return Err(ErrorReply::SYNTAX);
            } else if is(word, "NOMKSTREAM") {
                options.must_exist = true;
            } else {
                options.id = match ids::open_ended(word) {
                    Some(millis) => NewId::InMillisecond(millis),
                    None if word == b"*" => NewId::Now,
                    None => NewId::Exactly(ids::exact(word)?),
                };
                break;
            }
        }
        let fault = match (options.keep, options.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if !is_add => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !options.is_approximate => "LIMIT cannot be used without the special ~ option",
            _ => return Ok((options, rest)),
        };
        Err(ErrorReply::new(format!("ERR syntax error, {fault}")))
    }

    /// Parses what follows `MAXLEN` or `MINID`, and returns the arguments after that.
    fn parse_threshold<'a>(&mut self, word: &[u8], rest: Args<'a>) -> Result<Args<'a>, ErrorReply> {
        if self.keep.is_some() {
            return Err(ErrorReply::fixed(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let at = usize::from(rest.len() > 1 && matches!(rest.get(0), b"~" | b"="));
        self.is_approximate = rest.get(0) == b"~";
        self.keep = Some(if is(word, "MAXLEN") {
            Keep::Newest(not_negative("MAXLEN", rest.get(at))?)
        } else {
            Keep::From(ids::exact(rest.get(at))?)
        });
        Ok(rest.from(at + 1))
    }

    /// Returns how many entries it has removed.
    fn trim(&self, main: &mut Tree) -> Result<usize, ErrorReply> {
        let excess = match self.keep {
            None => 0,
            Some(Keep::Newest(len)) => main.len().saturating_sub(len),
            Some(Keep::From(id)) => main.rank(&id.key())?.0,
        };
        let count = excess.min(self.limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX));
        main.remove_range(0..count).map(|()| count)
    }
}

pub(super) fn xadd(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (key, (options, fields)) = (args.get(1), Options::parse(args, true)?);
    if fields.is_empty() || fields.len() % 2 == 1 {
        return Err(ErrorReply::arity("xadd"));
    } else if options.id == NewId::Exactly(Id::ZERO) {
        return Err(ErrorReply::fixed("ERR The ID specified in XADD must be greater than 0-0"));
    } else if options.must_exist && !context.view(key, Kind::Stream)?.exists() {
        context.reply.null();
        return Ok(Completion::Done);
    }
    let now = context.keyspace.now_ms();
    let trimmed = context.edit(key, Kind::Stream, |stream, reply| {
        let counters = Counters::of(stream);
        let id = options.id.after(counters.last, now)?;
        stream.create();
        stream.main.insert_at(stream.len(), &id.key(), &encode_fields(fields.iter()))?;
        Counters { last: id, added: counters.added.saturating_add(1), ..counters }.store(stream);
        reply_id(reply, id);
        options.trim(&mut stream.main)
    })?;
    context.notify(b't', "xadd", key);
    if trimmed > 0 {
        context.notify(b't', "xtrim", key);
    }
    Ok(Completion::Done)
}

fn reply_removed(
    context: &mut CommandContext<'_>,
    event: &'static str,
    key: &[u8],
    count: usize,
) -> CommandResult {
    if count > 0 {
        context.notify(b't', event, key);
    }
    context.reply.size(count);
    Ok(Completion::Done)
}

pub(super) fn xtrim(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (key, (options, _)) = (args.get(1), Options::parse(args, false)?);
    let count = context.edit(key, Kind::Stream, |stream, _| options.trim(&mut stream.main))?;
    reply_removed(context, "xtrim", key, count)
}

pub(super) fn xdel(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let count = context.edit(args.get(1), Kind::Stream, |stream, _| {
        // As in Redis, a wrong id is an error only if the key exists.
        if !stream.exists() {
            return Ok(0);
        }
        let (mut counters, len) = (Counters::of(stream), stream.len());
        for id in args.from(2).iter().map(ids::exact).collect::<Result<Vec<_>, _>>()? {
            if stream.main.remove(&id.key())?.is_some() {
                counters.max_deleted = counters.max_deleted.max(id);
            }
        }
        counters.store(stream);
        Ok(len - stream.len())
    })?;
    reply_removed(context, "xdel", args.get(1), count)
}

pub(super) fn xsetid(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let too_small = |what, than| {
        ErrorReply::new(format!("ERR The {what} specified in XSETID is smaller than the {than}"))
    };
    let (key, last, mut options) = (args.get(1), ids::exact(args.get(2))?, args.from(3).iter());
    let (mut added, mut deleted) = (None, Id::ZERO);
    while let Some(word) = options.next() {
        match options.next() {
            Some(value) if is(word, "ENTRIESADDED") => match integer(value)? {
                ..0 => return Err(ErrorReply::fixed("ERR entries_added must be positive")),
                number => added = Some(number),
            },
            Some(value) if is(word, "MAXDELETEDID") => match ids::exact(value)? {
                id if id > last => return Err(too_small("ID", "provided max_deleted_entry_id")),
                id => deleted = id,
            },
            _ => return Err(ErrorReply::SYNTAX),
        }
    }
    context.edit(key, Kind::Stream, |stream, reply| {
        if !stream.exists() {
            return Err(NO_KEY);
        } else if Id::at(&stream.main, stream.len().saturating_sub(1))? > Some(last) {
            return Err(too_small("ID", "target stream top item"));
        } else if added.is_some_and(|added| added < stream.len() as i64) {
            return Err(too_small("entries_added", "target stream length"));
        }
        let old = Counters::of(stream);
        let max_deleted = if deleted == Id::ZERO { old.max_deleted } else { deleted };
        Counters { last, max_deleted, added: added.unwrap_or(old.added) }.store(stream);
        reply.ok();
        Ok(())
    })?;
    context.notify(b't', "xsetid", key);
    Ok(Completion::Done)
}
