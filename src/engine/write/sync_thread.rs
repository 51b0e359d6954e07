//! The sync thread, which makes submitted writes durable, runs their callbacks, and makes the timed syncs.

use super::committer::Committer;
use super::log::{Awaited, Callback, Requested};
use crate::error::{Error, Result};
use crate::fs::Background;
use crate::options::Durability;
use crate::sync::{Ordering, lock, wait};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::PoisonError;
use std::task::Waker;
use std::time::Duration;

impl Committer {
    pub(crate) fn has_reached(&self, awaited: Awaited) -> bool {
        let reached = match awaited.durability {
            Durability::Buffered => &self.log.written,
            Durability::Synced => &self.log.synced,
        };
        reached.load(Ordering::Acquire) >= awaited.lsn
    }

    /// Asks the sync thread to write or sync the log up to `lsn`. In a store without threads, the next
    /// background step does the work.
    pub(super) fn request(&self, Awaited { lsn, durability }: Awaited) {
        let mut state = lock(&self.requests.state);
        let wanted = match durability {
            Durability::Buffered => &mut state.written,
            Durability::Synced => &mut state.synced,
        };
        if lsn > *wanted {
            *wanted = lsn;
            drop(state);
            self.wake_sync_thread();
        }
    }

    /// Wakes the feeds that sleep. The caller may hold locks, so the sync thread wakes their tasks: that may
    /// run any code.
    pub(crate) fn wake_feeds(&self) {
        let tasks = self.publish.wake_readers();
        if !tasks.is_empty() {
            let at_once = Awaited { lsn: 0, durability: Durability::Buffered };
            self.requests.push(at_once, Box::new(move |_| tasks.into_iter().for_each(Waker::wake)));
            self.wake_sync_thread();
        }
    }

    fn wake_sync_thread(&self) {
        self.requests.changed.notify_one();
        self.workers.wake_syncs();
    }

    /// Returns a pending request, if there is one. A sync request comes before a write request.
    fn unfinished(&self, state: &Requested) -> Option<Awaited> {
        let synced = Awaited { lsn: state.synced, durability: Durability::Synced };
        let written = Awaited { lsn: state.written, durability: Durability::Buffered };
        [synced, written].into_iter().find(|&awaited| !self.has_reached(awaited))
    }

    /// Whether a callback is due. Other threads write and sync the log too, and not all of them run
    /// callbacks.
    fn owes_calls(&self, state: &Requested) -> bool {
        state.callbacks.iter().any(|(awaited, _)| self.has_reached(*awaited))
    }

    fn bring_to(&self, awaited: Awaited) -> Result<()> {
        if awaited.durability == Durability::Synced {
            return self.sync_to_device(awaited.lsn);
        }
        let result = self.write_to_os(awaited.lsn);
        self.notify_done();
        result
    }

    /// Whether [`serve_requests`](Committer::serve_requests) has anything to do.
    pub(crate) fn has_requests(&self) -> bool {
        let (state, health) = (lock(&self.requests.state), &self.store.health);
        self.unfinished(&state).is_some_and(|_| !health.has_ended())
            || self.time_to_sync(&state) == Some(Duration::ZERO)
            || self.owes_calls(&state)
            || (health.has_ended() && !state.callbacks.is_empty())
            || health.is_short()
    }

    /// Fulfils pending requests in a store without threads of its own: one in a pool, or
    /// [`Background::Stepped`]. Returns whether there were any.
    pub(crate) fn serve_requests(&self) -> Result<bool> {
        self.sync_if_due();
        let (wanted, owes_calls) = {
            let state = lock(&self.requests.state);
            (self.unfinished(&state), self.owes_calls(&state))
        };
        if owes_calls || self.store.health.check_writable().is_err() {
            self.notify_done();
            // If there is still no space, the next step tries again.
            let _ = self.resume();
        }
        wanted.map_or(Ok(owes_calls), |awaited| self.bring_to(awaited).map(|()| true))
    }

    /// The body of the sync thread, which makes submitted writes durable. It also prepares pages of the log,
    /// and resumes writing when a full disk has space again. `prepare` does what else writers will soon need.
    pub(crate) fn run_sync_thread(&self, prepare: impl Fn()) {
        debug_assert_eq!(self.store.env.background(), Background::Threads);
        loop {
            let (wanted, wants_pages) = {
                let mut state = lock(&self.requests.state);
                loop {
                    if state.stopped {
                        return;
                    }
                    let (wanted, time_to_sync) = (self.unfinished(&state), self.time_to_sync(&state));
                    if wanted.is_some()
                        || time_to_sync == Some(Duration::ZERO)
                        || state.pages
                        || self.owes_calls(&state)
                        || self.store.health.check_writable().is_err()
                    {
                        break (wanted, std::mem::take(&mut state.pages));
                    }
                    let changed = &self.requests.changed;
                    state = match time_to_sync {
                        Some(left) => {
                            changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                        }
                        None => wait(changed, state),
                    };
                }
            };
            self.sync_if_due();
            match wanted {
                // An error is not needed here: handles and callbacks report it.
                Some(wanted) => drop(self.bring_to(wanted)),
                None => self.notify_done(),
            }
            if wants_pages {
                self.prepare_ahead();
                prepare();
            }
            // A failure on any thread makes the store read-only. The sync thread then reports the failure to
            // the callbacks and exits. If the disk was merely full, it keeps trying to resume instead.
            if self.store.health.check_writable().is_err() {
                self.notify_done();
                while self.store.health.is_short() {
                    if self.requests.wait_to_retry() {
                        return;
                    }
                    // The task of a feed may free the space that is needed.
                    self.notify_done();
                    let _ = self.resume();
                    self.sync_if_due();
                }
                if self.store.health.has_ended() {
                    return self.notify_done();
                }
            }
        }
    }

    /// Runs the callbacks of writes that are as durable as requested. If the store no longer accepts writes,
    /// also runs all remaining callbacks, with the error. The caller must hold no lock.
    pub(crate) fn notify_done(&self) {
        let failed = self.store.health.check_writable().err();
        for callback in self.requests.take(|awaited| self.has_reached(awaited)) {
            self.call(callback, Ok(()));
        }
        if let Some(error) = failed {
            for callback in self.requests.take(|_| true) {
                self.call(callback, Err(error.clone().with_unknown_outcome()));
            }
        }
    }

    /// Runs a callback. If it panics, the sync thread goes on, other writes are not affected, and the other
    /// callbacks still run.
    fn call(&self, callback: Callback, result: Result<()>) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| callback(result))) {
            self.store.events.report(&Error::panicked("the callback of a write", &*panic));
        }
    }
}
