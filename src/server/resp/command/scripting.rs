//! `EVAL`, `EVALSHA`, their variants that only read, and `SCRIPT`.

use super::arguments::{integer, is};
use super::subcommands::{Subcommands, subcommand};
use super::{KeySpec, check_unrestricted};
use crate::resp::context::{CommandContext, CommandResult, Completion};
use crate::resp::error_reply::ErrorReply;
use crate::resp::parse::Args;
use crate::resp::scripts::{self, Digest, Invocation, Scripts};

pub(super) const SCRIPT: Subcommands = &[("EXISTS", -3), ("FLUSH", -2), ("KILL", 2), ("LOAD", 3)];

/// Parses the argument after the script: how many of the arguments that follow are keys.
fn key_count(args: Args<'_>) -> Result<usize, ErrorReply> {
    let count = integer(args.get(2))?;
    match usize::try_from(count) {
        Err(_) => Err(ErrorReply::fixed("ERR Number of keys can't be negative")),
        Ok(count) if count > args.len().saturating_sub(3) => {
            Err(ErrorReply::fixed("ERR Number of keys can't be greater than number of args"))
        }
        Ok(count) => Ok(count),
    }
}

/// Returns the positions of a script's declared keys in `args`. If the key count is invalid, the range is empty.
pub(super) fn declared_keys(args: Args<'_>) -> KeySpec {
    KeySpec { first: 3, last: 2 + key_count(args).unwrap_or(0) as i64, step: 1 }
}

/// Checks that a script compiles, adds it to the script cache, and returns its digest.
fn keep(scripts: &Scripts, text: &[u8]) -> Result<Digest, ErrorReply> {
    let digest = Scripts::digest(text);
    if !scripts.has(&digest) {
        scripts::check_syntax(text)?;
        scripts.add(&digest, text);
    }
    Ok(digest)
}

fn run(context: &mut CommandContext<'_>, args: Args<'_>, text: &[u8], digest: &Digest) -> CommandResult {
    let (keys, arguments) = args.from(3).split_at(key_count(args)?);
    let read_only = context.command.name.ends_with("_ro");
    scripts::run(context, &Invocation { text, digest, keys, arguments, read_only })
}

pub(super) fn eval(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    key_count(args)?;
    let text = args.get(1);
    let digest = keep(&context.server.scripts, text)?;
    run(context, args, text, &digest)
}

pub(super) fn evalsha(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    const NO_SCRIPT: ErrorReply = ErrorReply::fixed("NOSCRIPT No matching script. Please use EVAL.");
    let digest = args.get(1);
    if digest.len() != 40 {
        return Err(NO_SCRIPT);
    }
    key_count(args)?;
    let (digest, text) = context.server.scripts.get(digest).ok_or(NO_SCRIPT)?;
    run(context, args, &text, &digest)
}

pub(super) fn script(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let scripts = &context.server.scripts;
    match subcommand(context, args, SCRIPT)? {
        Some("LOAD") => {
            let digest = keep(scripts, args.get(2))?;
            context.reply.bulk(digest.as_bytes());
        }
        Some("EXISTS") => {
            let digests = args.from(2);
            context.reply.array(digests.len());
            digests.iter().for_each(|digest| context.reply.flag(scripts.get(digest).is_some()));
        }
        Some("FLUSH") => {
            let mode = args.get(2);
            if args.len() > 3 || args.len() == 3 && !is(mode, "SYNC") && !is(mode, "ASYNC") {
                return Err(ErrorReply::fixed("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
            }
            check_unrestricted(context.session, "script|flush")?;
            scripts.clear();
            context.reply.ok();
        }
        Some(_) => {
            check_unrestricted(context.session, "script|kill")?;
            if !scripts.kill() {
                return Err(ErrorReply::fixed("NOTBUSY No scripts in execution right now."));
            }
            context.reply.ok();
        }
        None => {}
    }
    Ok(Completion::Done)
}
