//! [`AtomicUse`]: whether clients of a database send commands that need a single node, or a linearizable
//! keyspace.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How messages name those commands.
pub(crate) const ATOMIC_COMMANDS: &str = "counters, collections, transactions or scripts";

/// What lets them run on several nodes.
pub(crate) const TO_LINEARIZABLE: &str = "run `esker cluster keyspace --all --conflicts linearizable`";

/// A use counts for this long, so that a job of every night is not forgotten.
const REMEMBERED: Duration = Duration::from_secs(25 * 3600);

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct AtomicUse {
    /// Whether there was a use since the last question. So a command need not read the clock.
    is_new: AtomicBool,
    last: Mutex<Option<Instant>>,
}

impl AtomicUse {
    #[inline]
    pub(crate) fn note(&self) {
        if !self.is_new.load(Ordering::Relaxed) {
            self.is_new.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn is_recent(&self) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_new.swap(false, Ordering::Relaxed) {
            *last = Some(Instant::now());
        }
        last.is_some_and(|last| last.elapsed() < REMEMBERED)
    }
}
