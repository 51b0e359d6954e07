//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
//!
//! After `MULTI`, commands are checked and queued. `EXEC` runs them as a [`Job`], so that others see either
//! all of their writes or none, also after a restart. A keyspace that cannot do this refuses `MULTI`, and
//! every command up to `EXEC` or `DISCARD` is refused too. So a client that checks only the reply to `EXEC`
//! learns that nothing was done.

use crate::args::Args;
use crate::error_reply::ErrorReply;
use crate::execution::{
    ABORTED, AbortReason, Command, CommandContext, CommandResult, Completion, Flag, Job, Purpose, Queue,
    Role, Session, Watched, sorted, transact,
};
use crate::keyspace::{Reach, Watch};

/// The advice in the error message when a keyspace does not support transactions.
const WITHOUT: &str = "send them without it (in most libraries: a pipeline without a transaction)";

/// Queues a command.
pub(crate) fn queue(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let limit = context.redis.options.max_request_bytes;
    let Some(queue) = &context.session.multi.queue else { return Ok(Completion::Done) };
    if queue.aborted == Some(AbortReason::NotSupported) {
        return Err(ErrorReply::fixed(
            "ERR not done, since MULTI was refused: end the transaction with DISCARD, and send the commands without one",
        ));
    }
    context.command.subcommand(args)?;
    if !context.command.can_join(args, context.session) {
        return Err(ErrorReply::new(format!(
            "ERR Command not allowed inside a transaction: {}",
            context.command.name.to_uppercase()
        )));
    }
    if queue.bytes > limit {
        return Err(ErrorReply::new(format!(
            "ERR the commands since MULTI take more than the {limit} bytes that max-request-bytes allows; split them into several transactions"
        )));
    }
    context.session.multi.add(context.command, args);
    context.reply.simple("QUEUED");
    Ok(Completion::Done)
}

/// Aborts the open transaction if this error means that a command could not be queued.
pub(crate) fn abort_on_error(
    session: &mut Session,
    command: Option<&Command>,
    error: ErrorReply,
) -> ErrorReply {
    match command {
        Some(command)
            if command.has_role(Role::RunsTransaction) && error == ErrorReply::arity(command.name) =>
        {
            session.discard();
            let why = error.text().split_once(' ').map_or("", |(_, why)| why);
            ErrorReply::new(format!("EXECABORT Transaction discarded because of: {why}"))
        }
        _ if !session.multi.is_open() => error,
        Some(command) if command.has(Flag::Immediate) && error != ErrorReply::arity(command.name) => error,
        _ => {
            session.multi.abort();
            error
        }
    }
}

pub(super) fn multi(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    if context.session.multi.is_open() {
        return Err(ErrorReply::fixed("ERR MULTI calls can not be nested"));
    }
    let database = context.session.database;
    let mut others = context.session.multi.watched.iter().filter(|((of, _), _)| *of != database);
    let possible = if others.any(|(_, watched)| watched.is_shared || context.keyspace.is_shared()) {
        Err(ErrorReply::fixed(
            "ERR the keys that are watched are of another database, which needs a single node; SELECT that one, or UNWATCH",
        ))
    } else {
        context.keyspace.check_atomic("multi", WITHOUT)
    };
    let aborted = possible.is_err().then_some(AbortReason::NotSupported);
    context.session.multi.queue = Some(Box::new(Queue { aborted, ..Queue::default() }));
    possible?;
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn discard(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    if !context.session.multi.is_open() {
        return Err(ErrorReply::fixed("ERR DISCARD without MULTI"));
    }
    context.session.discard();
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn unwatch(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    (context.session.multi.watched, context.session.multi.watched_bytes) = Default::default();
    context.reply.ok();
    Ok(Completion::Done)
}

pub(super) fn watch(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if context.session.multi.is_open() {
        return Err(ErrorReply::fixed("ERR WATCH inside MULTI is not allowed"));
    }
    context.keyspace.check_atomic("watch", WITHOUT)?;
    let keys = args.from(1);
    match context.keyspace.reach() {
        Reach::Local(_) if context.must_wait() => Ok(Completion::RunAgain),
        // One key after the other, so that a long `WATCH` does not hold up all writers.
        Reach::Local(local) => {
            add_watches(context, keys, &mut |key| local.watch(key)).map(|()| Completion::Done)
        }
        Reach::Remote(_) => {
            transact(context, &sorted(keys.iter()), Purpose::Watching, &mut |context, transaction| {
                add_watches(context, keys, &mut |key| transaction.watch(key))?;
                Ok(None)
            })
        }
    }
}

/// Watches the keys that are not watched yet, and replies.
fn add_watches(
    context: &mut CommandContext<'_>,
    keys: Args<'_>,
    watch: &mut dyn FnMut(&[u8]) -> Result<Watch, ErrorReply>,
) -> Result<(), ErrorReply> {
    let limit = context.redis.options.max_request_bytes;
    let (multi, is_shared) = (&mut context.session.multi, context.keyspace.is_shared());
    for key in keys.iter() {
        let watched_key = (context.session.database, key.to_vec());
        if multi.watched.contains_key(&watched_key) {
            continue;
        }
        if multi.bytes() + key.len() > limit {
            return Err(ErrorReply::new(format!(
                "ERR the keys that are watched take more than the {limit} bytes that max-request-bytes allows; UNWATCH some"
            )));
        }
        multi.watched.insert(watched_key, Watched { watch: watch(key)?.into(), is_shared });
        // 128 bytes are about what the map needs for an entry.
        multi.watched_bytes += key.len() + 128;
    }
    context.reply.ok();
    Ok(())
}

pub(super) fn exec(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    let Some(queue) = &context.session.multi.queue else {
        return Err(ErrorReply::fixed("ERR EXEC without MULTI"));
    };
    let job = queue.aborted.is_none().then(|| Job::transaction(queue.commands.clone()));
    let transaction = std::mem::take(&mut context.session.multi);
    let completion = job.ok_or(ABORTED)?.run(context, &transaction.watched)?;
    if !matches!(completion, Completion::Done) {
        // Put the transaction back, because `EXEC` may run again.
        context.session.multi = transaction;
    }
    Ok(completion)
}
