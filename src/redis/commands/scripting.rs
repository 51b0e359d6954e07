//! `EVAL`, `EVALSHA`, their variants that only read, and `SCRIPT`.

use crate::args::{Args, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion, Job, WatchedKeys};

pub(super) const SCRIPT: &[(&str, i64)] = &[("EXISTS", -3), ("FLUSH", -2), ("KILL", 2), ("LOAD", 3)];

/// Runs the current command as a job of its own.
pub(super) fn eval(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    Job::single(context, args).run(context, &WatchedKeys::new())
}

pub(super) fn script(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let scripts = &context.redis.scripts;
    match context.subcommand(args)? {
        Some("LOAD") => return eval(context, args),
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
            context.host.check_unrestricted("script|flush")?;
            scripts.clear();
            context.reply.ok();
        }
        Some(_) => {
            context.host.check_unrestricted("script|kill")?;
            if !scripts.kill() {
                return Err(ErrorReply::fixed("NOTBUSY No scripts in execution right now."));
            }
            context.reply.ok();
        }
        None => {}
    }
    Ok(Completion::Done)
}
