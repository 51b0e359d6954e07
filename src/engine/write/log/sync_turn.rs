//! [`SyncTurn`]: lets one thread at a time sync the log for all.

use crate::sync::{Condvar, Mutex, lock, wait};

/// Lets one thread sync at a time. All waiting threads are woken at the end of each sync, and most then find their
/// records synced. A mutex would wake only one of them, and a running thread could lock the mutex before the woken one.
#[derive(Default)]
pub(crate) struct SyncTurn {
    taken: Mutex<bool>,
    ended: Condvar,
}

/// A guard that gives its holder the exclusive right to sync the log.
pub(crate) struct Turn<'a>(&'a SyncTurn);

impl SyncTurn {
    /// Waits until no other thread is syncing, and returns the guard. Returns `None` if `is_done` becomes true first.
    pub(crate) fn take(&self, is_done: impl Fn() -> bool) -> Option<Turn<'_>> {
        let mut taken = lock(&self.taken);
        loop {
            if is_done() {
                return None;
            }
            if !*taken {
                *taken = true;
                return Some(Turn(self));
            }
            taken = wait(&self.ended, taken);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *lock(&self.0.taken) = false;
        self.0.ended.notify_all();
    }
}
