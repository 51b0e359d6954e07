//! `COMMAND`: describes the commands to clients.

use super::subcommands::{Subcommands, subcommand};
use super::{COMMANDS, Command, KeyAccess, arguments::is, find};
use crate::resp::context::{CommandContext, CommandResult, Completion};
use crate::resp::error_reply::ErrorReply;
use crate::resp::parse::Args;
use crate::resp::reply::Reply;

pub(super) const SUBCOMMANDS: Subcommands =
    &[("COUNT", 2), ("DOCS", -2), ("GETKEYS", -4), ("INFO", -2), ("LIST", -2)];

pub(super) fn command(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let names = args.from(2);
    let word = if args.len() == 1 { Some("INFO") } else { subcommand(context, args, SUBCOMMANDS)? };
    let reply = &mut context.reply;
    match word {
        Some("COUNT") => reply.size(COMMANDS.len()),
        Some("LIST") if names.len() == 0 => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|command| reply.bulk(command.name.as_bytes()));
        }
        Some("LIST") => return Err(ErrorReply::SYNTAX),
        Some("INFO") if names.len() == 0 => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|command| describe(command, reply));
        }
        Some("INFO") => {
            reply.array(names.len());
            for name in names.iter() {
                match find(name).and_then(|index| COMMANDS.get(index)) {
                    Some(command) => describe(command, reply),
                    None => reply.null(),
                }
            }
        }
        Some("DOCS") => {
            let is_requested =
                |c: &&Command| names.len() == 0 || names.iter().any(|name| is(name, &c.name.to_uppercase()));
            reply.map(COMMANDS.iter().filter(is_requested).count());
            COMMANDS.iter().filter(is_requested).for_each(|command| document(command, reply));
        }
        Some(_) => keys_of(names, reply)?,
        None => {}
    }
    Ok(Completion::Done)
}

/// Writes the `COMMAND INFO` entry of `command`: name, arity, flags, key positions and categories. The last three fields (tips,
/// key specifications and subcommands) are empty.
fn describe(command: &Command, reply: &mut Reply<'_>) {
    reply.array(10);
    reply.bulk(command.name.as_bytes());
    reply.integer(command.arity);
    let (flag, category) = match command.access {
        KeyAccess::None => ("fast", "@connection"),
        KeyAccess::Read => ("readonly", "@read"),
        KeyAccess::Write | KeyAccess::ReadModifyWrite => ("write", "@write"),
    };
    let flags = [Some(flag), command.no_auth.then_some("no_auth")];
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
fn keys_of(args: Args<'_>, reply: &mut Reply<'_>) -> Result<(), ErrorReply> {
    let command = find(args.get(0)).and_then(|index| COMMANDS.get(index));
    let command = command.ok_or(ErrorReply::fixed("ERR Invalid command specified"))?;
    let count = args.len() as i64;
    if count != command.arity && (command.arity > 0 || count < -command.arity) {
        return Err(ErrorReply::fixed("ERR Invalid number of arguments specified for command"));
    }
    if command.keys.step <= 0 && !command.runs_script() {
        return Err(ErrorReply::fixed("ERR The command has no key arguments"));
    }
    let keys: Vec<&[u8]> = command.keys_of(args).collect();
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
    Ok(())
}
