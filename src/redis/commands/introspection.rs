//! `COMMAND`: describes the commands to clients.

use crate::args::{Args, is};
use crate::error_reply::ErrorReply;
use crate::execution::{Command, CommandContext, CommandResult, Completion, Flag, Table};
use crate::keyspace::KeyAccess;
use crate::reply::Reply;

pub(super) const SUBCOMMANDS: &[(&str, i64)] =
    &[("COUNT", 2), ("DOCS", -2), ("GETKEYS", -4), ("INFO", -2), ("LIST", -2)];

pub(super) fn command(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let names = args.from(2);
    let word = if args.len() == 1 { Some("INFO") } else { context.subcommand(args)? };
    let (reply, table) = (&mut context.reply, &context.redis.table);
    let commands = table.commands();
    match word {
        Some("COUNT") => reply.size(commands.len()),
        Some("LIST") if names.is_empty() => {
            reply.array(commands.len());
            commands.iter().for_each(|command| reply.bulk(command.name.as_bytes()));
        }
        Some("LIST") => return Err(ErrorReply::SYNTAX),
        Some("INFO") if names.is_empty() => {
            reply.array(commands.len());
            commands.iter().for_each(|command| describe(command, reply));
        }
        Some("INFO") => {
            reply.array(names.len());
            for name in names.iter() {
                match table.find(name) {
                    Some((_, command)) => describe(command, reply),
                    None => reply.null(),
                }
            }
        }
        Some("DOCS") => {
            let is_requested =
                |c: &&&Command| names.is_empty() || names.iter().any(|name| is(name, &c.name.to_uppercase()));
            reply.map(commands.iter().filter(is_requested).count());
            commands.iter().filter(is_requested).for_each(|command| document(command, reply));
        }
        Some(_) => keys_of(table, names, reply)?,
        None => {}
    }
    Ok(Completion::Done)
}

/// Writes the `COMMAND INFO` entry of `command`: name, arity, flags, key positions and categories. The last
/// three fields (tips, key specifications and subcommands) are empty.
fn describe(command: &Command, reply: &mut Reply<'_>) {
    reply.array(10);
    reply.bulk(command.name.as_bytes());
    reply.integer(command.arity);
    let (flag, category) = match command.access {
        KeyAccess::None => ("fast", "@connection"),
        KeyAccess::Read => ("readonly", "@read"),
        KeyAccess::Write | KeyAccess::Update | KeyAccess::Atomic => ("write", "@write"),
    };
    let flags = [
        Some(flag),
        command.has(Flag::NoAuth).then_some("no_auth"),
        command.more_keys.map(|_| "movablekeys"),
    ];
    reply.set(flags.iter().flatten().count());
    flags.iter().flatten().for_each(|flag| reply.simple(flag));
    for number in [command.keys.first, command.keys.last, command.keys.step] {
        reply.integer(number);
    }
    reply.set(2);
    reply.simple(category);
    reply.simple(&format!("@{}", command.group));
    for _ in 0..3 {
        reply.array(0);
    }
}

fn document(command: &Command, reply: &mut Reply<'_>) {
    reply.bulk(command.name.as_bytes());
    reply.map(3);
    for (field, text) in [("summary", command.summary), ("since", "1.0.0"), ("group", command.group)] {
        reply.bulk(field.as_bytes());
        reply.bulk(text.as_bytes());
    }
}

/// Replies to `COMMAND GETKEYS`: lists the keys of the command in `args`.
fn keys_of(table: &Table, args: Args<'_>, reply: &mut Reply<'_>) -> Result<(), ErrorReply> {
    let (_, command) = table.find(args.get(0)).ok_or(ErrorReply::fixed("ERR Invalid command specified"))?;
    if !command.takes(args) {
        return Err(ErrorReply::fixed("ERR Invalid number of arguments specified for command"));
    }
    if command.keys.step <= 0 && !command.has(Flag::Eval) && command.more_keys.is_none() {
        return Err(ErrorReply::fixed("ERR The command has no key arguments"));
    }
    let keys: Vec<&[u8]> = command.keys_of(args).collect();
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
    Ok(())
}
