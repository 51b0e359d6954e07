//! [`Shortage`]: why a disk counts as full, and when work is tried again.
//!
//! Any other [shortage](Error::is_shortage) that fails a flush or a compaction counts as a table that did not
//! fit. It too shows in no free space, and is known to be over only when a table has been written.

use crate::error::Error;
use std::time::Duration;

/// How long flushes and compactions pause after a table did not fit. Each retry fills the disk again for a
/// moment, which affects all programs that write to it. `PAUSE_IF_UNKNOWN` applies if the environment cannot
/// report the free space.
const PAUSE: Duration = Duration::from_secs(15);
const PAUSE_IF_UNKNOWN: Duration = Duration::from_secs(5);

/// The pause after a lack of descriptors or memory. Nothing tells its end, and a retry fills no disk.
const SHORT_PAUSE: Duration = Duration::from_secs(1);

/// The pause ends early if the free space has grown by more than this many bytes.
const WORTH_A_TRY: u64 = 1 << 20;

/// See the head of this file.
#[derive(Debug)]
pub(super) struct Shortage {
    pub(super) error: Error,
    /// Set until another table fits. Free space alone does not prove that one would, because a quota does not
    /// show in it.
    pub(super) retry: Option<Retry>,
}

/// When work whose tables do not fit is tried again. The default is at any time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Retry {
    /// By the environment's monotonic clock.
    pub(super) at: Duration,
    /// The free space after the incomplete table was removed.
    free: Option<u64>,
}

impl Retry {
    /// After a table did not fit.
    pub(super) fn after_pause(now: Duration, free: Option<u64>) -> Retry {
        Retry { at: now + if free.is_some() { PAUSE } else { PAUSE_IF_UNKNOWN }, free }
    }

    /// After a shortage of something other than space.
    pub(super) fn soon(now: Duration) -> Retry {
        Retry { at: now + SHORT_PAUSE, free: None }
    }

    /// Ends the pause if there is more space than at its start.
    pub(super) fn note_free_space(&mut self, free: u64) {
        if self.free.is_some_and(|before| free > before.saturating_add(WORTH_A_TRY)) {
            *self = Retry::default();
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_early_only_with_enough_new_space() {
        let mut retry = Retry::after_pause(Duration::ZERO, Some(100));
        retry.note_free_space(100 + WORTH_A_TRY);
        assert_eq!(retry.at, Duration::from_secs(15));
        retry.note_free_space(101 + WORTH_A_TRY);
        assert_eq!(retry.at, Duration::ZERO);
    }

    #[test]
    fn a_pause_is_shorter_if_the_free_space_is_unknown() {
        assert_eq!(Retry::after_pause(Duration::ZERO, None).at, Duration::from_secs(5));
    }
}
