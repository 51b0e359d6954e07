//! [`Signal`]: tells waiting threads to look again.

use crate::sync::std_lock;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

/// Counts signals. A thread reads the count before it looks at the state, so it misses no change between its
/// look and its wait.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    count: Mutex<u64>,
    changed: Condvar,
}

impl Signal {
    pub(crate) fn count(&self) -> u64 {
        *std_lock(&self.count)
    }

    /// Wakes all threads that wait.
    pub(crate) fn signal(&self) {
        *std_lock(&self.count) += 1;
        self.changed.notify_all();
    }

    /// Waits until the count is no longer `seen`, for at most `limit`.
    pub(crate) fn wait(&self, seen: u64, limit: Option<Duration>) {
        let (count, is_unchanged) = (std_lock(&self.count), |count: &mut u64| *count == seen);
        match limit {
            Some(limit) => drop(self.changed.wait_timeout_while(count, limit, is_unchanged)),
            None => drop(self.changed.wait_while(count, is_unchanged)),
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_signal_between_looking_and_waiting_is_not_missed() {
        let signal = Signal::default();
        let seen = signal.count();
        signal.signal();
        signal.wait(seen, None);
    }
}
