//! The commit handles of submitted writes.

use super::World;
use super::halt::{Check, ok, wrong};
use crate::op::{Then, Waits};
use crate::settings::Workers;
use crate::tally::call;
use esker::{Commit, Error};
use std::sync::{Arc, OnceLock};

/// A write that was submitted without waiting.
#[derive(Debug)]
pub(super) struct Submitted {
    handle: Handle,
    /// The order of the commit. 0 if it is unlogged, and so promises nothing.
    order: u64,
    synced: bool,
}

#[derive(Debug)]
enum Handle {
    Kept(Commit),
    Called(Arc<OnceLock<esker::Result<()>>>),
}

impl Submitted {
    /// Whether the handle reports the write as durable.
    fn poll(&self) -> Option<Result<(), Error>> {
        match &self.handle {
            Handle::Kept(commit) => commit.poll(),
            Handle::Called(result) => result.get().cloned(),
        }
    }
}

impl World {
    /// Handles a commit as the case has decided.
    pub(super) fn submitted(&mut self, commit: Commit, then: Then, waits: Waits, is_logged: bool) -> Check {
        let (order, synced) = (if is_logged { self.history.last } else { 0 }, waits.synced);
        let handle = match then {
            Then::Wait => {
                ok("wait", call!(Commit::wait(&commit)))?;
                self.acknowledged(order, synced);
                return match commit.poll() {
                    Some(Ok(())) => Ok(()),
                    other => wrong!("a commit that was waited for polls as {other:?}"),
                };
            }
            Then::Keep => {
                if waits.deferred {
                    call!(Commit::begin(&commit));
                }
                Handle::Kept(commit)
            }
            Then::Call => {
                let result = Arc::new(OnceLock::new());
                let called = result.clone();
                call!(Commit::on_done(commit, move |done| drop(called.set(done))));
                Handle::Called(result)
            }
        };
        self.held.commits.push(Submitted { handle, order, synced });
        self.poll_commits()
    }

    /// Polls all handles. If a write is durable, everything before it is durable too.
    pub(super) fn poll_commits(&mut self) -> Check {
        let mut is_later_durable = false;
        let mut waiting = Vec::new();
        for submitted in std::mem::take(&mut self.held.commits).into_iter().rev() {
            match submitted.poll() {
                Some(Ok(())) => {
                    is_later_durable |= submitted.synced;
                    self.acknowledged(submitted.order, submitted.synced);
                }
                // A callback may be delayed until the next step.
                None if is_later_durable
                    && submitted.synced
                    && matches!(submitted.handle, Handle::Kept(_)) =>
                {
                    return wrong!("a write is durable, but not one before it: {submitted:?}");
                }
                None => waiting.push(submitted),
                Some(Err(error)) => return ok("a submitted commit", Err(error)),
            }
        }
        waiting.reverse();
        self.held.commits = waiting;
        Ok(())
    }

    /// Forgets the writes whose callbacks were told of a shortage that is over now. They promise nothing.
    pub(super) fn forget_commits_in_doubt(&mut self) {
        let is_in_doubt = |error: Error| error.is_shortage() && error.is_outcome_unknown();
        self.held.commits.retain(|commit| !commit.poll().is_some_and(|told| told.is_err_and(is_in_doubt)));
    }

    /// Checks that no submitted write is pending.
    pub(super) fn all_done(&mut self, what: &str) -> Check {
        self.poll_commits()?;
        // Another thread may be about to call a callback.
        let is_due = |submitted: &&Submitted| {
            self.store.workers == Workers::Stepped || matches!(submitted.handle, Handle::Kept(_))
        };
        match self.held.commits.iter().find(is_due) {
            None => Ok(()),
            Some(submitted) => wrong!("{what}, but a write is not durable: {submitted:?}"),
        }
    }
}
