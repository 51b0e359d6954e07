//! `XGROUP`, and how other commands find a group.

use super::ids;
use crate::args::{Args, integer, is};
use crate::collection::stream::{Counters, Group};
use crate::collection::{Collection, Kind};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::reply::Reply;

pub(super) const SUBCOMMANDS: &[(&str, i64)] =
    &[("CREATE", -5), ("CREATECONSUMER", 5), ("DELCONSUMER", 5), ("DESTROY", 4), ("SETID", -5)];

/// The event of each command that creates a consumer.
pub(super) const NEW_CONSUMER: &str = "xgroup-createconsumer";

/// The error for wrong options of a subcommand.
pub(super) fn wrong_options(args: Args<'_>) -> ErrorReply {
    let [command, subcommand] = [0, 1].map(|at| String::from_utf8_lossy(args.get(at)));
    ErrorReply::new(format!(
        "ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {} HELP.",
        command.to_uppercase()
    ))
}

/// The error for a missing key or group.
pub(super) fn no_group(key: &[u8], name: &[u8], ending: &str) -> ErrorReply {
    let [key, name] = [key, name].map(String::from_utf8_lossy);
    ErrorReply::new(format!("NOGROUP No such key '{key}' or consumer group '{name}'{ending}"))
}

/// The group of a command whose arguments begin with the key and the group.
pub(super) fn group_of_command(stream: &Collection, args: Args<'_>) -> Result<Group, ErrorReply> {
    Group::find(&stream.side, args.get(2))?.ok_or_else(|| no_group(args.get(1), args.get(2), ""))
}

/// The same for a subcommand, which has another error.
pub(super) fn group_of_subcommand(stream: &Collection, args: Args<'_>) -> Result<Group, ErrorReply> {
    Group::find(&stream.side, args.get(3))?.ok_or_else(|| {
        let [key, name] = [2, 3].map(|at| String::from_utf8_lossy(args.get(at)));
        ErrorReply::new(format!("NOGROUP No such consumer group '{name}' for key name '{key}'"))
    })
}

/// The options of `CREATE` and `SETID`.
#[derive(Default)]
struct Options {
    makes_stream: bool,
    entries_read: Option<i64>,
}

impl Options {
    fn parse(args: Args<'_>, subcommand: &str) -> Result<Options, ErrorReply> {
        let (mut options, mut words) = (Options::default(), args.from(5).iter());
        while let Some(word) = words.next() {
            if subcommand == "CREATE" && is(word, "MKSTREAM") {
                options.makes_stream = true;
                continue;
            }
            let value =
                words.next().filter(|_| is(word, "ENTRIESREAD")).ok_or_else(|| wrong_options(args))?;
            options.entries_read = match integer(value)? {
                ..-1 => return Err(ErrorReply::fixed("ERR value for ENTRIESREAD must be positive or -1")),
                -1 => None,
                read => Some(read),
            };
        }
        Ok(options)
    }
}

/// The event of a subcommand, if it has done anything.
type Done = Result<Option<&'static str>, ErrorReply>;

fn create(stream: &mut Collection, reply: &mut Reply<'_>, args: Args<'_>, entries_read: Option<i64>) -> Done {
    let last_delivered = match args.get(4) {
        _ if args.len() > 8 => return Err(wrong_options(args)),
        b"$" => Counters::of(stream).last,
        id => ids::exact(id)?,
    };
    if Group::find(&stream.side, args.get(3))?.is_some() {
        return Err(ErrorReply::fixed("BUSYGROUP Consumer Group name already exists"));
    }
    stream.create();
    stream.count_as_growth();
    Group { name: args.get(3).to_vec(), last_delivered, entries_read }.store(&mut stream.side)?;
    reply.ok();
    Ok(Some("xgroup-create"))
}

fn set_id(stream: &mut Collection, reply: &mut Reply<'_>, args: Args<'_>, entries_read: Option<i64>) -> Done {
    let group = group_of_subcommand(stream, args)?;
    let last_delivered = match args.get(4) {
        _ if args.len() > 7 => return Err(wrong_options(args)),
        b"$" => Counters::of(stream).last,
        id => ids::bound(id, 0)?,
    };
    Group { last_delivered, entries_read, ..group }.store(&mut stream.side)?;
    reply.ok();
    Ok(Some("xgroup-setid"))
}

fn destroy(stream: &mut Collection, reply: &mut Reply<'_>, args: Args<'_>) -> Done {
    let group = Group::find(&stream.side, args.get(3))?;
    reply.flag(group.is_some());
    group.map(|group| group.destroy(&mut stream.side).map(|()| "xgroup-destroy")).transpose()
}

fn create_consumer(stream: &mut Collection, reply: &mut Reply<'_>, args: Args<'_>, now: u64) -> Done {
    let (group, name) = (group_of_subcommand(stream, args)?, args.get(4));
    let is_new = group.seen_at(&stream.side, name)?.is_none() && group.see(&mut stream.side, name, now)?;
    if is_new {
        stream.count_as_growth();
    }
    reply.flag(is_new);
    Ok(is_new.then_some(NEW_CONSUMER))
}

fn delete_consumer(stream: &mut Collection, reply: &mut Reply<'_>, args: Args<'_>) -> Done {
    let pending = group_of_subcommand(stream, args)?.remove_consumer(&mut stream.side, args.get(4))?;
    reply.size(pending.unwrap_or(0));
    Ok(pending.map(|_| "xgroup-delconsumer"))
}

pub(super) fn xgroup(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let Some(subcommand) = context.subcommand(args)? else { return Ok(Completion::Done) };
    let (key, Options { makes_stream, entries_read }) = (args.get(2), Options::parse(args, subcommand)?);
    let now = context.keyspace.now_ms();
    let event = context.edit(key, Kind::Stream, |stream, reply| match subcommand {
        _ if !stream.exists() && !makes_stream => Err(ErrorReply::fixed(
            "ERR The XGROUP subcommand requires the key to exist. \
             Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.",
        )),
        "CREATE" => create(stream, reply, args, entries_read),
        "SETID" => set_id(stream, reply, args, entries_read),
        "DESTROY" => destroy(stream, reply, args),
        "CREATECONSUMER" => create_consumer(stream, reply, args, now),
        _ => delete_consumer(stream, reply, args),
    })?;
    if let Some(event) = event {
        context.notify(b't', event, key);
        // A waiting consumer may have entries to read now, or have lost its group.
        if matches!(subcommand, "SETID" | "DESTROY") {
            context.wake_later(key);
        }
    }
    Ok(Completion::Done)
}
