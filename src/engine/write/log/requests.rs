//! [`SyncRequests`]: what submitted writes ask of the sync thread.

use crate::error::Result;
use crate::options::Durability;
use crate::sync::{Condvar, Mutex, lock};
use crate::wal::Lsn;
use std::sync::PoisonError;
use std::time::Duration;

/// The pause between two attempts to write while the disk is full.
const RETRY_EVERY: Duration = Duration::from_millis(500);

pub(crate) type Callback = Box<dyn FnOnce(Result<()>) + Send>;

/// How far the log must be written or synced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Awaited {
    pub(crate) lsn: Lsn,
    pub(crate) durability: Durability,
}

/// The pending requests of submitted writes: how far the log must be written and synced, and which callbacks
/// to run then.
#[derive(Default)]
pub(crate) struct SyncRequests {
    pub(crate) state: Mutex<Requested>,
    pub(crate) changed: Condvar,
}

#[derive(Default)]
pub(crate) struct Requested {
    /// How far the log must be written to the operating system.
    pub(crate) written: Lsn,
    /// How far the log must be synced.
    pub(crate) synced: Lsn,
    /// When the [timed sync](crate::write::timed_sync) is due, by the environment's monotonic clock.
    pub(crate) sync_at: Option<Duration>,
    pub(crate) callbacks: Vec<(Awaited, Callback)>,
    /// Whether the next pages of the log should be prepared.
    pub(crate) pages: bool,
    pub(crate) stopped: bool,
}

impl SyncRequests {
    pub(crate) fn push(&self, awaited: Awaited, done: Callback) {
        lock(&self.state).callbacks.push((awaited, done));
    }

    /// Removes and returns the callbacks for which `done` is true. No callback is missed: a caller of `push`
    /// checks afterwards whether its write is done or has failed, and then runs the callbacks itself.
    pub(crate) fn take(&self, done: impl Fn(Awaited) -> bool) -> Vec<Callback> {
        let mut state = lock(&self.state);
        state.callbacks.extract_if(.., |(awaited, _)| done(*awaited)).map(|(_, callback)| callback).collect()
    }

    /// Wakes the sync thread. Takes the lock first, because the sync thread checks the store's health under
    /// that lock before it waits. Without the lock, a wake-up between the check and the wait would be lost.
    pub(crate) fn wake(&self) {
        drop(lock(&self.state));
        self.changed.notify_all();
    }

    /// Waits before the next attempt after the disk was full. Returns whether the thread must end.
    pub(crate) fn wait_to_retry(&self) -> bool {
        let state = lock(&self.state);
        if state.stopped {
            return true;
        }
        self.changed.wait_timeout(state, RETRY_EVERY).unwrap_or_else(PoisonError::into_inner).0.stopped
    }

    /// Ends the sync thread.
    pub(crate) fn stop(&self) {
        lock(&self.state).stopped = true;
        self.changed.notify_all();
    }
}
