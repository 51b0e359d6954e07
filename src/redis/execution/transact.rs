//! [`transact`]: runs a command, `EXEC` or `WATCH` in a transaction, whatever the keyspace is.
//!
//! A local keyspace locks the keys, so the work runs once. A remote one gives an [`Attempt`] with the values that the keys
//! probably hold. The work runs on these, and its reply and effects are set aside until the commit has succeeded. If a key holds
//! something else, the command runs again in the next attempt. So a client gets only a reply that rests on confirmed values.
//!
//! A job blocks its thread while it reads or writes pages on other nodes. So it holds a [`ThreadPermit`] while it runs, but not
//! while it waits for its attempt or its commit.

use super::context::{CommandContext, CommandResult, Completion};
use super::header_locks::Paused;
use super::redis::Redis;
use super::run::Ran;
use super::session::{Effects, Outcome, Resume};
use super::workspace::Storage;
use crate::collection::PAGE_MISSING;
use crate::error_reply::ErrorReply;
use crate::keyspace::{Attempt, Keyspace, Later, Reach, Remote, ThreadPermit, Transaction};
use esker::Commit;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Work that takes longer than this gets more time, and keeps other nodes away for longer.
const SLOW: Duration = Duration::from_millis(10);

const NO_THREAD: ErrorReply = ErrorReply::fixed(
    "OVERLOADED too many commands wait for other nodes, and nothing was done; try again later, or raise request-timeout",
);

/// What runs in a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// One command that uses no watches.
    Command,
    /// A job, or `WATCH`.
    Watching,
}

/// Why nothing was written.
pub(crate) enum Unwritten {
    /// A key no longer holds what the script has read.
    Changed,
    /// A watched key was written, or has expired.
    WatchBroken,
    /// The keyspace needs this preparation first.
    Unprepared(Later<()>),
    /// A database is being flushed.
    Paused(Paused),
    /// The job needs this long run.
    Long(Later<Ran>),
    Failed(ErrorReply),
}

impl From<ErrorReply> for Unwritten {
    fn from(error: ErrorReply) -> Unwritten {
        Unwritten::Failed(error)
    }
}

/// The work of a transaction, which also writes the reply. If it fails, it must not have written any key.
type Work<'w> = &'w mut dyn FnMut(&mut CommandContext<'_>, &mut dyn Transaction) -> Result<(), Unwritten>;

/// Returns the keys as a transaction needs them: sorted and distinct.
pub(crate) fn sorted<'k>(keys: impl Iterator<Item = &'k [u8]>) -> Vec<&'k [u8]> {
    let mut keys: Vec<&[u8]> = keys.collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Runs `work` atomically on `keys`, which are [`sorted`], and commits. The command, and so `work`, may run several times.
pub(crate) fn transact(
    context: &mut CommandContext<'_>,
    keys: &[&[u8]],
    purpose: Purpose,
    work: Work<'_>,
) -> CommandResult {
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    let (keyspace, start) = (context.keyspace, context.reply.len());
    if let Reach::Remote(remote) = keyspace.reach() {
        return match std::mem::take(&mut context.session.resume) {
            Resume::WithAttempt(trial) if Arc::ptr_eq(&trial.keyspace, keyspace) => {
                trial.run(context, purpose, work)
            }
            _ => begin(context, remote, keys),
        };
    }
    let written = locked(&**keyspace, keys, purpose, &mut |transaction| work(context, transaction));
    if written.is_err() && purpose != Purpose::Command {
        context.session.effects = Effects::default();
    }
    conclude(context, start, written)
}

/// Runs `work` while `keys` are locked, and commits. Only a local keyspace can do that.
pub(super) fn locked(
    keyspace: &dyn Keyspace,
    keys: &[&[u8]],
    purpose: Purpose,
    work: &mut dyn FnMut(&mut dyn Transaction) -> Result<(), Unwritten>,
) -> Result<Option<Commit>, Unwritten> {
    let Reach::Local(local) = keyspace.reach() else { return Err(Unwritten::WatchBroken) };
    let mut result = Ok(());
    let mut checked = |transaction: &mut dyn Transaction| {
        result = work(transaction).and_then(|()| match keyspace.preparation() {
            Some(preparation) if transaction.has_changes() => Err(Unwritten::Unprepared(preparation)),
            _ => Ok(()),
        });
        result.is_ok()
    };
    let commit = if purpose == Purpose::Command {
        local.update(keys, &mut checked)
    } else {
        local.transact(keys, &mut checked)
    }?;
    result.map(|()| commit)
}

/// Completes a command on a local keyspace. If it was written, its reply is the output from `start` on.
pub(super) fn conclude(
    context: &mut CommandContext<'_>,
    start: usize,
    written: Result<Option<Commit>, Unwritten>,
) -> CommandResult {
    match written {
        Ok(commit) => context.writes.add_commit(commit, start..context.reply.len()),
        Err(Unwritten::Failed(error)) => return Err(error),
        Err(Unwritten::Unprepared(preparation)) => return Ok(context.after(preparation)),
        Err(Unwritten::Paused(paused)) => {
            return Ok(Completion::Pending(Box::pin(async {
                paused.wait().await;
                Ok(Resume::Again)
            })));
        }
        Err(Unwritten::WatchBroken | Unwritten::Changed | Unwritten::Long(_)) => context.reply.null_array(),
    }
    Ok(Completion::Done)
}

/// Waits for the first attempt, and runs the command again.
fn begin(context: &CommandContext<'_>, remote: &dyn Remote, keys: &[&[u8]]) -> CommandResult {
    if let Some(preparation) = context.keyspace.preparation()
        && context.access.writes()
    {
        return Ok(context.after(preparation));
    }
    let (attempt, keyspace) =
        (remote.begin(keys, context.access, context.command.name)?, context.keyspace.clone());
    let (redis, patience) = (context.redis.clone(), remote.patience());
    Ok(Completion::Pending(Box::pin(async move {
        let trial = Trial { redis, keyspace, attempt: attempt.await?, patience, permit: None };
        Ok(Resume::WithAttempt(Box::new(trial)))
    })))
}

/// The current attempt of a command.
pub struct Trial {
    redis: Arc<Redis>,
    keyspace: Arc<dyn Keyspace>,
    attempt: Box<dyn Attempt>,
    /// How long it may wait for a permit.
    patience: Duration,
    /// The permit for the next run, if it had to wait for one.
    permit: Option<ThreadPermit>,
}

impl Trial {
    /// Runs `work` in the attempt. Unless that settles the command, it then waits for the commit.
    fn run(
        mut self: Box<Trial>,
        context: &mut CommandContext<'_>,
        purpose: Purpose,
        work: Work<'_>,
    ) -> CommandResult {
        let mut permit = self.permit.take();
        if purpose == Purpose::Watching && permit.is_none() {
            permit = self.redis.remote_jobs.try_take();
            if permit.is_none() {
                return Ok(Completion::Pending(Box::pin(self.run_later())));
            }
        }
        let (start, began) = (context.reply.len(), Instant::now());
        let failure = match work(context, self.attempt.transaction()) {
            Ok(()) => None,
            Err(Unwritten::Failed(error)) => Some(error),
            Err(Unwritten::Long(run)) => return Ok(Completion::Pending(Box::pin(self.run_long(run)))),
            Err(_) => {
                context.reply.null_array();
                None
            }
        };
        if self.is_settled(failure.as_ref()) {
            return failure.map_or(Ok(Completion::Done), Err);
        }
        self.allow_for_time_since(began);
        let effects = std::mem::take(&mut context.session.effects);
        let outcome = Outcome { reply: context.reply.split_off(start), effects, commit: None };
        Ok(Completion::Pending(Box::pin(self.commit(failure.map_or(Ok(outcome), Err)))))
    }

    /// Waits for a permit, and runs the command again in the same attempt.
    async fn run_later(mut self: Box<Trial>) -> Result<Resume, ErrorReply> {
        let began = Instant::now();
        self.permit = Some(self.wait_for_permit().await?);
        self.allow_for_time_since(began);
        Ok(Resume::WithAttempt(self))
    }

    async fn wait_for_permit(&self) -> Result<ThreadPermit, ErrorReply> {
        tokio::time::timeout(self.patience, self.redis.remote_jobs.take()).await.map_err(|_| NO_THREAD)
    }

    fn allow_for_time_since(&mut self, began: Instant) {
        let took = began.elapsed();
        if took > SLOW {
            self.attempt.allow_for(took);
        }
    }

    /// Whether the outcome needs no commit. An error may come from a wrong guess, and a missing page from a later write.
    fn is_settled(&mut self, failure: Option<&ErrorReply>) -> bool {
        self.attempt.is_confirmed()
            && !self.attempt.transaction().has_changes()
            && failure != Some(&PAGE_MISSING)
    }

    async fn run_long(mut self: Box<Trial>, run: Later<Ran>) -> Result<Resume, ErrorReply> {
        let began = Instant::now();
        let outcome = match run.await {
            Ok(Ran { mut workspace, outcome }) => {
                let _permit = self.wait_for_permit().await?;
                let storage = Storage { redis: &self.redis, keyspace: &self.keyspace };
                workspace.write_with_pages(storage, self.attempt.transaction()).map(|()| outcome)
            }
            Err(error) => Err(error),
        };
        self.attempt.allow_for(began.elapsed());
        match outcome {
            // A script that has used up its time does not get it again.
            Err(error) if !error.is_refusal() && error != PAGE_MISSING => Err(error),
            outcome if self.is_settled(outcome.as_ref().err()) => {
                outcome.map(|outcome| Resume::Finished(Box::new(outcome)))
            }
            outcome => self.commit(outcome).await,
        }
    }

    /// Has the values confirmed, and writes the changes.
    async fn commit(
        mut self: Box<Trial>,
        outcome: Result<Outcome, ErrorReply>,
    ) -> Result<Resume, ErrorReply> {
        let Some(next) = self.attempt.commit().await? else {
            return Ok(Resume::Finished(Box::new(outcome?)));
        };
        self.attempt = next;
        Ok(Resume::WithAttempt(self))
    }
}
