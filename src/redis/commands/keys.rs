//! Commands that work on keys, whatever their values are: `DEL`, `EXISTS`, `TYPE`, `FLUSHDB` and the like.

use crate::args::{Args, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion, Event, Outcome, Resume};
use crate::keyspace::{Cleared, Keyspace, Reach, hash, wait_durable};
use crate::value::type_name;
use std::sync::Arc;
use std::time::SystemTime;

pub(super) fn del(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.delete(args.from(1))
}

pub(super) fn exists(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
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
    context.reply_later(context.keyspace.clone().count(), |counts, reply| reply.size(counts.keys as usize))
}

pub(super) fn randomkey(context: &mut CommandContext<'_>, _args: Args<'_>) -> CommandResult {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |t| t.as_nanos());
    let key = context.keyspace.clone().random_key(hash(&time.to_le_bytes()));
    context.reply_later(key, |key, reply| reply.optional(key.as_deref()))
}

/// Checks the options `ASYNC` and `SYNC` of a flush, which have no effect.
pub fn check_flush(args: Args<'_>) -> Result<(), ErrorReply> {
    match args.len() {
        1 => Ok(()),
        2 if is(args.get(1), "ASYNC") || is(args.get(1), "SYNC") => Ok(()),
        _ => Err(ErrorReply::SYNTAX),
    }
}

pub(super) fn flushdb(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    check_flush(args)?;
    flush(context, vec![(context.session.database, context.keyspace.clone())])
}

/// Deletes all keys of these databases, and replies. Those that need no wait are cleared first, with no wait
/// between them.
pub fn flush(context: &mut CommandContext<'_>, databases: Vec<(usize, Arc<dyn Keyspace>)>) -> CommandResult {
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    let (start, mut last, mut others) = (context.reply.len(), None, Vec::new());
    let is_local = |(_, keyspace): &(usize, Arc<dyn Keyspace>)| matches!(keyspace.reach(), Reach::Local(_));
    let (pause, mut events) =
        (databases.iter().any(is_local).then(|| context.redis.collections.headers.pause()), Vec::new());
    for (database, keyspace) in databases {
        if context.records_changes() {
            events.push(Event::Cleared { database });
        }
        match keyspace.clear()? {
            Cleared::Now(commit) => last = commit.or(last),
            Cleared::Later(clear) => others.push(clear),
        }
    }
    if others.is_empty() {
        events.into_iter().for_each(|event| context.announce(event));
        context.reply.ok();
        context.writes.add_commit(last, start..context.reply.len());
        return Ok(Completion::Done);
    }
    Ok(Completion::Pending(Box::pin(async move {
        for clear in others {
            clear.await?;
        }
        drop(pause);
        if let Some(commit) = last {
            wait_durable(commit).await?;
        }
        let mut outcome = Outcome { reply: b"+OK\r\n".to_vec(), ..Outcome::default() };
        outcome.effects.events = events;
        Ok(Resume::Finished(Box::new(outcome)))
    })))
}
