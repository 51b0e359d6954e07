//! Commands that work on keys, whatever their values are: `DEL`, `EXISTS`, `TYPE`, `FLUSHDB` and the like.

use super::arguments::is;
use crate::database::{ReplicatedKeyspace, ServedKeyspace, hash, type_name};
use crate::resp::context::{CommandContext, CommandResult, Completion};
use crate::resp::error_reply::ErrorReply;
use crate::resp::parse::Args;
use crate::resp::writes::wait_durable;
use std::sync::Arc;
use std::time::SystemTime;

/// Returns the selected keyspace if it is replicated and this node is not known to have the only copy.
fn shared<'a>(context: &CommandContext<'a>) -> Result<Option<&'a Arc<ReplicatedKeyspace>>, ErrorReply> {
    Ok(match context.keyspace()? {
        // Within a transaction, commands use only the workspace.
        _ if context.workspace.is_some() => None,
        ServedKeyspace::Replicated(keyspace) if keyspace.single_copy().is_none() => Some(keyspace),
        _ => None,
    })
}

pub(super) fn del(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match shared(context)? {
        Some(keyspace) => context.delete_replicated(keyspace, args.from(1).iter()),
        None => context.delete(args.from(1)),
    }
}

pub(super) fn exists(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    if let Some(keyspace) = shared(context)? {
        return context.count_replicated(keyspace, args.from(1).iter());
    }
    context.read_many(args.from(1), |stored_values, reply| {
        reply.size(stored_values.iter().flatten().count());
        Ok(())
    })
}

pub(super) fn type_of(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.read(args.get(1), |stored, reply| {
        reply.simple(stored.map_or("none", |stored| type_name(&stored.value)));
        Ok(())
    })
}

pub(super) fn dbsize(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    context.flush_writes();
    if let ServedKeyspace::Replicated(keyspace) = context.keyspace()? {
        let scan = context.key_scan(keyspace)?;
        return context.reply_later(async move { scan.count().await }, |count, reply| {
            reply.size(count as usize);
            Ok(())
        });
    }
    context.run_blocking(|keyspace| Ok(keyspace.count()?.keys), |count, reply| reply.size(count as usize))
}

pub(super) fn randomkey(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |t| t.as_nanos());
    let random = hash(&time.to_le_bytes());
    context.flush_writes();
    if let ServedKeyspace::Replicated(keyspace) = context.keyspace()? {
        let scan = context.key_scan(keyspace)?;
        return context.reply_later(async move { scan.random_key(random).await }, |key, reply| {
            reply.optional(key.as_deref());
            Ok(())
        });
    }
    context.run_blocking(
        move |keyspace| Ok(keyspace.random_key(random)?),
        |key, reply| reply.optional(key.as_deref()),
    )
}

/// Checks the options `ASYNC` and `SYNC` of a flush, which have no effect.
fn check_flush(args: Args<'_>) -> Result<(), ErrorReply> {
    match args.len() {
        1 => Ok(()),
        2 if is(args.get(1), "ASYNC") || is(args.get(1), "SYNC") => Ok(()),
        _ => Err(ErrorReply::SYNTAX),
    }
}

pub(super) fn flushdb(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    check_flush(args)?;
    if context.has_node_requests() {
        return Ok(Completion::RunAgain);
    }
    context.flush_writes();
    match context.keyspace()? {
        ServedKeyspace::Plain(keyspace) => {
            context.reply_after_commit(Some(keyspace.clear()?), |reply| reply.ok());
            Ok(Completion::Done)
        }
        ServedKeyspace::Replicated(keyspace) => {
            let scan = context.key_scan(keyspace)?;
            context.reply_later(async move { scan.clear().await }, |(), reply| {
                reply.ok();
                Ok(())
            })
        }
    }
}

pub(super) fn flushall(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    check_flush(args)?;
    if context.has_node_requests() {
        return Ok(Completion::RunAgain);
    }
    context.flush_writes();
    let server = context.server;
    let user = context.session.user.clone();
    if let Some(database) = server
        .databases
        .existing()
        .map(|(_, database)| database)
        .find(|database| user.as_ref().is_some_and(|user| !user.may_use(&database.name)))
    {
        return Err(ErrorReply::new(format!(
            "NOPERM this user may not access the keyspace '{}'; clear single ones with FLUSHDB",
            database.name
        )));
    }
    let (mut last, mut scans) = (None, Vec::new());
    for (_, database) in server.databases.existing() {
        match database.keyspace() {
            ServedKeyspace::Plain(keyspace) => last = Some(keyspace.clear()?),
            // The cluster does not have this keyspace yet, so it is empty.
            ServedKeyspace::Replicated(keyspace) if keyspace.id().is_none() => {}
            ServedKeyspace::Replicated(keyspace) => scans.push(context.key_scan(keyspace)?),
        }
    }
    if scans.is_empty() {
        context.reply_after_commit(last, |reply| reply.ok());
        return Ok(Completion::Done);
    }
    let work = async move {
        for scan in scans {
            scan.clear().await?;
        }
        match last {
            Some(commit) => Ok(wait_durable(commit).await?),
            None => Ok(()),
        }
    };
    context.reply_later(work, |(), reply| {
        reply.ok();
        Ok(())
    })
}
