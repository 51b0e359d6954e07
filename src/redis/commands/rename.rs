//! Commands that store a value under another key: `RENAME`, `RENAMENX`, `COPY` and `MOVE`.

use crate::args::{Args, integer, is};
use crate::error_reply::ErrorReply;
use crate::execution::{
    CommandContext, CommandResult, Completion, Database, Job, Resume, Transfer, WatchedKeys,
};
use crate::keyspace::Reach;

const NO_SUCH_KEY: ErrorReply = ErrorReply::fixed("ERR no such key");
const SAME: ErrorReply = ErrorReply::fixed("ERR source and destination objects are the same");

fn renamed(context: &mut CommandContext<'_>, args: Args<'_>, replaces: bool) -> Result<bool, ErrorReply> {
    let events = (Some("rename_from"), "rename_to");
    context
        .transfer(Transfer { source: args.get(1), destination: args.get(2), replaces, events })?
        .ok_or(NO_SUCH_KEY)
}

pub(super) fn rename(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    renamed(context, args, true)?;
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn renamenx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let is_done = renamed(context, args, false)?;
    context.reply.flag(is_done);
    Ok(Completion::Done)
}

pub(super) fn copy(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (mut replaces, mut target) = (false, None);
    let mut options = args.from(3).iter();
    while let Some(word) = options.next() {
        match word {
            w if is(w, "REPLACE") => replaces = true,
            w if is(w, "DB") => target = Some(database(context, options.next().ok_or(ErrorReply::SYNTAX)?)?),
            _ => return Err(ErrorReply::SYNTAX),
        }
    }
    let transfer =
        Transfer { source: args.get(1), destination: args.get(2), replaces, events: (None, "copy_to") };
    if let Some(target) = target.filter(|(number, _)| *number != context.session.database) {
        return to_database(context, &target, transfer);
    } else if transfer.source == transfer.destination {
        return Err(SAME);
    } else if !context.is_in_transaction() {
        return Job::single(context, args).run(context, &WatchedKeys::new());
    }
    let is_done = context.transfer(transfer)?;
    context.session.effects.count(is_done.is_some());
    context.reply.flag(is_done == Some(true));
    Ok(Completion::Done)
}

pub(super) fn move_key(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (key, target, events) =
        (args.get(1), database(context, args.get(2))?, (Some("move_from"), "move_to"));
    if target.0 == context.session.database {
        return Err(SAME);
    }
    to_database(context, &target, Transfer { source: key, destination: key, replaces: false, events })
}

/// Parses the number of a database.
fn database(context: &CommandContext<'_>, word: &[u8]) -> Result<Database, ErrorReply> {
    let number = usize::try_from(integer(word)?).ok();
    number.and_then(|number| Some((number, context.host.keyspace(number)?))).ok_or(ErrorReply::NO_DATABASE)
}

/// Copies or moves a value to another database. No lock covers two keyspaces, so the command takes a
/// reservation on both keys instead.
fn to_database(context: &mut CommandContext<'_>, target: &Database, transfer: Transfer<'_>) -> CommandResult {
    let name = context.command.name.to_uppercase();
    let not_across = || {
        ErrorReply::refusal(format!(
            "ERR {name} to another database works only on a single node, and not in a transaction or script: read the value, SELECT \
             the other database, and set it"
        ))
    };
    let is_there = match (context.keyspace.reach(), context.keyspace.preparation()) {
        // Nothing was ever written to this keyspace.
        (Reach::Local(_), Some(_)) => false,
        _ if context.is_in_transaction() => return Err(not_across()),
        (_, Some(preparation)) => return Ok(context.after(preparation)),
        (Reach::Remote(_), None) => return Err(not_across()),
        _ if context.must_wait() => return Ok(Completion::RunAgain),
        (Reach::Local(local), None) if matches!(&context.session.resume, Resume::WithTurn(reservation) if reservation.covers(transfer.source)) => {
            local.get(transfer.source)?.is_some()
        }
        _ => return Ok(context.reserve([transfer.source, transfer.destination].into_iter().collect())),
    };
    context.host.check_rights(context.command, target.0)?;
    transfer.events.0.is_none().then(|| context.session.effects.count(is_there));
    match (target.1.reach(), target.1.preparation()) {
        _ if !is_there => context.reply.flag(false),
        (_, Some(preparation)) => return Ok(context.after(preparation)),
        (Reach::Remote(_), None) => return Err(not_across()),
        (Reach::Local(_), None) => return context.transfer_to(target, transfer),
    }
    Ok(Completion::Done)
}
