//! [`transact`]: runs a command, `EXEC` or `WATCH` in a transaction, whatever the keyspace is.
//!
//! A local keyspace locks the keys, so the work runs once. A remote one gives an
//! [`Attempt`](crate::keyspace::Attempt) with the values that the keys probably hold. The work runs on these,
//! and its reply and effects are set aside until the commit has succeeded. If a key holds something else, the
//! command runs again in the next attempt. So a client gets only a reply that rests on confirmed values.
//!
//! A job blocks its thread while it reads or writes pages on other nodes. So it holds a [`ThreadPermit`]
//! while it runs, but not while it waits for its attempt or its commit.

use super::command::{CommandContext, CommandResult, Completion, Effects, Outcome, Redis, Resume, Trial};
use super::storage::{Purpose, Unwritten, Workspace, locked};
use crate::collection::PAGE_MISSING;
use crate::error_reply::ErrorReply;
use crate::keyspace::{Later, Reach, Remote, ThreadPermit, Transaction};
use esker::Commit;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Work that takes longer than this gets more time, and keeps other nodes away for longer.
const SLOW: Duration = Duration::from_millis(10);

const NO_THREAD: ErrorReply = ErrorReply::fixed(
    "OVERLOADED too many commands wait for other nodes, and nothing was done; try again later, or raise request-timeout",
);

/// The result of a run of a job.
pub(crate) struct Ran {
    pub(super) workspace: Workspace,
    pub(super) outcome: Outcome,
}

/// The work of a transaction, which also writes the reply. If it fails, it must not have written any key. In
/// an attempt, it may return a long run instead of doing anything.
type Work<'w> =
    &'w mut dyn FnMut(&mut CommandContext<'_>, &mut dyn Transaction) -> Result<Option<Later<Ran>>, Unwritten>;

/// Runs `work` atomically on `keys`, which are sorted, and commits. The command, and so `work`, may run
/// several times.
pub(crate) fn transact(
    context: &mut CommandContext<'_>,
    keys: &[&[u8]],
    purpose: Purpose,
    work: Work<'_>,
) -> CommandResult {
    if context.must_wait() {
        return Ok(Completion::RunAgain);
    }
    context.note_access();
    let (keyspace, start) = (context.keyspace, context.reply.len());
    if let Reach::Remote(remote) = keyspace.reach() {
        return match std::mem::take(&mut context.session.resume) {
            Resume::WithAttempt(trial) if Arc::ptr_eq(&trial.keyspace, keyspace) => {
                trial.run(context, purpose, work)
            }
            _ => begin(context, remote, keys),
        };
    }
    let written = locked(&**keyspace, keys, purpose, &mut |transaction| match work(context, transaction)? {
        // It must not hold the locks.
        Some(_long_run) => Err(Unwritten::Changed),
        None => Ok(()),
    });
    if written.is_err() && purpose != Purpose::Command {
        context.session.effects = Effects::default();
    }
    conclude(context, start, written)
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
        Err(Unwritten::WatchBroken | Unwritten::Changed) => context.reply.null_array(),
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
    if let Some(wait) = context.wait_for_time() {
        return Ok(wait);
    }
    let (attempt, keyspace) =
        (remote.begin(keys, context.access, context.command.name)?, context.keyspace.clone());
    let patience = remote.patience();
    Ok(Completion::Pending(Box::pin(async move {
        let trial = Trial { keyspace, attempt: attempt.await?, patience, permit: None };
        Ok(Resume::WithAttempt(Box::new(trial)))
    })))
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
            permit = context.redis.remote_jobs.try_take();
            if permit.is_none() {
                return Ok(Completion::Pending(Box::pin(self.run_later(context.redis.clone()))));
            }
        }
        let (start, began) = (context.reply.len(), Instant::now());
        let failure = match work(context, self.attempt.transaction()) {
            Ok(None) => None,
            Ok(Some(run)) => {
                return Ok(Completion::Pending(Box::pin(self.run_long(context.redis.clone(), run))));
            }
            Err(Unwritten::Failed(error)) => Some(error),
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
    async fn run_later(mut self: Box<Trial>, redis: Arc<Redis>) -> Result<Resume, ErrorReply> {
        let began = Instant::now();
        self.permit = Some(self.wait_for_permit(&redis).await?);
        self.allow_for_time_since(began);
        Ok(Resume::WithAttempt(self))
    }

    async fn wait_for_permit(&self, redis: &Redis) -> Result<ThreadPermit, ErrorReply> {
        tokio::time::timeout(self.patience, redis.remote_jobs.take()).await.map_err(|_| NO_THREAD)
    }

    fn allow_for_time_since(&mut self, began: Instant) {
        let took = began.elapsed();
        if took > SLOW {
            self.attempt.allow_for(took);
        }
    }

    /// Whether the outcome needs no commit. An error may come from a wrong guess, and a missing page from a
    /// later write.
    fn is_settled(&mut self, failure: Option<&ErrorReply>) -> bool {
        self.attempt.is_confirmed()
            && !self.attempt.transaction().has_changes()
            && failure != Some(&PAGE_MISSING)
    }

    async fn run_long(
        mut self: Box<Trial>,
        redis: Arc<Redis>,
        run: Later<Ran>,
    ) -> Result<Resume, ErrorReply> {
        let began = Instant::now();
        let outcome = match run.await {
            Ok(Ran { mut workspace, outcome }) => {
                let _permit = self.wait_for_permit(&redis).await?;
                let storage = redis.collections.of(&self.keyspace);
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
        if outcome.as_ref().err() == Some(&PAGE_MISSING) {
            self.attempt.missed_page();
        }
        let Some(next) = self.attempt.commit().await? else {
            return Ok(Resume::Finished(Box::new(outcome?)));
        };
        self.attempt = next;
        Ok(Resume::WithAttempt(self))
    }
}
