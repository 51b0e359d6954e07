//! [`Signals`]: what the callers of a continuous backup and its thread tell each other.
//!
//! A caller that waits draws a *ticket*. The thread notes the last ticket before a sync point. Once the
//! backup has that, that ticket and all earlier ones are answered.

use crate::error::{Error, Result};
use crate::sync::std_lock;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Signals {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The last ticket that was drawn, and the last that is answered.
    asked: u64,
    answered: u64,
    waiters: usize,
    /// How many attempts have failed, and why the last one has.
    failures: u64,
    failure: Option<Error>,
    /// Whether any round may be the last.
    is_finishing: bool,
    is_stopped: bool,
    has_ended: bool,
}

impl Signals {
    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut std_lock(&self.state));
        self.changed.notify_all();
    }

    fn wait_until(
        &self,
        deadline: Option<Instant>,
        is_over: impl Fn(&State) -> bool,
    ) -> MutexGuard<'_, State> {
        let (state, goes_on) = (std_lock(&self.state), |state: &mut State| !is_over(state));
        match deadline {
            None => self.changed.wait_while(state, goes_on).unwrap_or_else(PoisonError::into_inner),
            Some(deadline) => {
                let left = deadline.saturating_duration_since(Instant::now());
                self.changed
                    .wait_timeout_while(state, left, goes_on)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0
            }
        }
    }

    /// Draws a ticket, calls `meanwhile`, and waits for the answer or a failure.
    pub(super) fn ask_and_wait(&self, deadline: Option<Instant>, meanwhile: impl FnOnce()) -> Result<()> {
        let (mut ticket, mut failures) = (0, 0);
        self.change(|state| {
            (state.asked, state.waiters) = (state.asked + 1, state.waiters + 1);
            (ticket, failures) = (state.asked, state.failures);
        });
        meanwhile();
        let mut state = self.wait_until(deadline, |state| {
            state.answered >= ticket || state.failures > failures || state.has_ended
        });
        state.waiters -= 1;
        match &state.failure {
            _ if state.answered >= ticket => Ok(()),
            _ if state.has_ended => Err(Error::Closed),
            Some(failure) if state.failures > failures => Err(failure.clone()),
            _ => Err(Error::Busy { what: "its backup does not have all writes yet" }),
        }
    }

    pub(super) fn begin_to_finish(&self) {
        self.change(|state| state.is_finishing = true);
    }

    pub(super) fn is_finishing(&self) -> bool {
        std_lock(&self.state).is_finishing
    }

    pub(super) fn stop(&self) {
        self.change(|state| state.is_stopped = true);
    }

    pub(super) fn is_stopped(&self) -> bool {
        std_lock(&self.state).is_stopped
    }

    pub(super) fn wait_for_end(&self, deadline: Option<Instant>) {
        drop(self.wait_until(deadline, |state| state.has_ended));
    }

    pub(super) fn last_ticket(&self) -> u64 {
        std_lock(&self.state).asked
    }

    pub(super) fn is_awaited(&self) -> bool {
        let state = std_lock(&self.state);
        state.waiters > 0 && state.asked > state.answered
    }

    /// Sleeps until the deadline, a ticket after `seen`, or a [`wake`](Signals::wake) that finds `is_over`.
    /// Returns `false` once the backup is stopped.
    pub(super) fn sleep(&self, deadline: Option<Instant>, seen: u64, is_over: impl Fn() -> bool) -> bool {
        !self.wait_until(deadline, |state| state.is_stopped || state.asked > seen || is_over()).is_stopped
    }

    pub(super) fn wake(&self) {
        self.change(|_| ());
    }

    pub(super) fn answer(&self, ticket: u64) {
        self.change(|state| state.answered = state.answered.max(ticket));
    }

    pub(super) fn fail(&self, error: Error) {
        self.change(|state| (state.failures, state.failure) = (state.failures + 1, Some(error)));
    }

    pub(super) fn end(&self) {
        self.change(|state| state.has_ended = true);
    }
}
