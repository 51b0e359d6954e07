//! [`transact`]: runs a command, `EXEC` or `WATCH` in a transaction, whatever the keyspace is.
//!
//! A local keyspace locks the keys, so the work runs once. A remote one gives an [`Attempt`] with the values that the keys
//! probably hold. The work runs on these, and its reply and effects are set aside until the commit has succeeded. If a key holds
//! something else, the command runs again in the next attempt. So a client gets only a reply that rests on confirmed values.

use super::context::{CommandContext, CommandResult, Completion};
use super::run::Ran;
use super::session::{Effects, Outcome, Resume};
use super::turns::{Turn, TurnKeys, Turns};
use crate::error_reply::ErrorReply;
use crate::keyspace::{Attempt, Keyspace, Later, Reach, Remote, Transaction};
use esker::Commit;
use std::sync::Arc;
use tokio::time::{Instant, timeout};

/// What runs in a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// One command that uses no watches.
    Command,
    /// `EXEC` without scripts, or `WATCH`.
    Watching,
    /// A job with scripts. Once it has lost an attempt, it takes a turn on its keys.
    Scripts,
}

/// Why nothing was written.
pub(crate) enum Unwritten {
    /// A key no longer holds what the script has read.
    Changed,
    /// A watched key was written, or has expired.
    WatchBroken,
    /// The keyspace needs this preparation first.
    Unprepared(Later<()>),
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
                trial.run(context, keys, purpose, work)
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
        Err(Unwritten::WatchBroken | Unwritten::Changed | Unwritten::Long(_)) => context.reply.null_array(),
    }
    Ok(Completion::Done)
}

/// Waits for the first attempt, and runs the command again.
fn begin(context: &CommandContext<'_>, remote: &dyn Remote, keys: &[&[u8]]) -> CommandResult {
    if let Some(preparation) = context.keyspace.preparation().filter(|_| context.access.writes()) {
        return Ok(context.after(preparation));
    }
    let (attempt, keyspace) =
        (remote.begin(keys, context.access, context.command.name)?, context.keyspace.clone());
    Ok(Completion::Pending(Box::pin(async {
        Ok(Resume::WithAttempt(Box::new(Trial {
            keyspace,
            attempt: attempt.await?,
            has_lost: false,
            turn: None,
        })))
    })))
}

/// The current attempt of a command, and what the command keeps from one attempt to the next.
pub struct Trial {
    keyspace: Arc<dyn Keyspace>,
    attempt: Box<dyn Attempt>,
    has_lost: bool,
    turn: Option<Turn>,
}

impl Trial {
    /// Runs `work` in the attempt. Unless that settles the command, it then waits for the commit.
    fn run(
        mut self: Box<Trial>,
        context: &mut CommandContext<'_>,
        keys: &[&[u8]],
        purpose: Purpose,
        work: Work<'_>,
    ) -> CommandResult {
        let (start, is_confirmed, mut long_run) = (context.reply.len(), self.attempt.is_confirmed(), None);
        match work(context, self.attempt.transaction()) {
            Err(Unwritten::Failed(error)) if is_confirmed => return Err(error),
            // The error may come from a wrong guess. A commit without changes gets the true values.
            Ok(()) | Err(Unwritten::Failed(_)) => {}
            Err(Unwritten::Long(run)) => long_run = Some(run),
            Err(_) => context.reply.null_array(),
        }
        if is_confirmed && long_run.is_none() && !self.attempt.transaction().has_changes() {
            return Ok(Completion::Done);
        }
        let effects = std::mem::take(&mut context.session.effects);
        let outcome = Outcome { reply: context.reply.split_off(start), effects, commit: None };
        let needs_turn = purpose == Purpose::Scripts && (self.has_lost || long_run.is_some());
        let turn = needs_turn.then(|| (context.redis.turns.clone(), keys.iter().copied().collect()));
        Ok(Completion::Pending(Box::pin(self.commit(outcome, long_run, turn))))
    }

    /// Writes the changes, or has the values confirmed. A long run comes first, and replaces `outcome`.
    async fn commit(
        mut self: Box<Trial>,
        mut outcome: Outcome,
        long_run: Option<Later<Ran>>,
        turn: Option<(Arc<Turns>, TurnKeys)>,
    ) -> Result<Resume, ErrorReply> {
        if let Some(run) = long_run {
            let (began, ran) = (Instant::now(), run.await?);
            ran.workspace.write_to(self.attempt.transaction());
            self.attempt.allow_for(began.elapsed());
            outcome = ran.outcome;
        }
        if self.attempt.transaction().has_changes() {
            if let Some((turns, keys)) = turn.filter(|_| self.turn.is_none()) {
                let turn = timeout(self.attempt.time_left(), turns.take(keys)).await;
                self.turn = Some(turn.map_err(|_| ErrorReply::CONTENDED)?);
            }
        } else if self.attempt.is_confirmed() {
            return Ok(Resume::Finished(Box::new(outcome)));
        }
        let Some(next) = self.attempt.commit().await? else { return Ok(Resume::Finished(Box::new(outcome))) };
        (self.attempt, self.has_lost) = (next, true);
        Ok(Resume::WithAttempt(self))
    }
}
