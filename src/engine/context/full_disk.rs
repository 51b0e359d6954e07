//! [`FullDisk`]: whether a store lacks space. `store/reserve.rs` has the design.
//!
//! Any other [shortage](Error::is_shortage) that fails a flush or a compaction counts as a table that did not
//! fit. It too shows in no free space, and is known to be over only when a table has been written.

use crate::error::{Error, Result};
use crate::sync::{Ordering, std_lock};
use std::sync::atomic::AtomicBool;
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

/// The disk is *full* from when nothing is left to free, or a table does not fit, until there is room again.
/// Meanwhile no writer waits for background work, and pickers choose what saves space.
#[derive(Debug, Default)]
pub(crate) struct FullDisk {
    is_full: AtomicBool,
    shortage: std::sync::Mutex<Option<Shortage>>,
}

#[derive(Debug)]
struct Shortage {
    error: Error,
    /// Set until another table fits. Free space alone does not prove that one would, because a quota does not
    /// show in it.
    retry: Option<Retry>,
}

/// When work whose tables do not fit is tried again. The default is at any time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retry {
    at: Duration,
    /// The free space after the incomplete table was removed.
    free: Option<u64>,
}

impl Retry {
    /// After a pause that begins `now`, by the environment's clock.
    pub(crate) fn after_pause(now: Duration, free: Option<u64>) -> Retry {
        Retry { at: now + if free.is_some() { PAUSE } else { PAUSE_IF_UNKNOWN }, free }
    }

    /// The same after a shortage of something other than space.
    pub(crate) fn soon(now: Duration) -> Retry {
        Retry { at: now + SHORT_PAUSE, free: None }
    }
}

impl FullDisk {
    /// Returns whether the disk had room until now.
    pub(crate) fn begin(&self, error: &Error, retry: Option<Retry>) -> bool {
        let mut shortage = std_lock(&self.shortage);
        if shortage.is_none() || retry.is_some() {
            *shortage = Some(Shortage { error: error.clone(), retry });
        }
        !self.is_full.swap(true, Ordering::AcqRel)
    }

    /// Takes note that the disk reports enough room. Returns whether that has ended a shortage.
    pub(crate) fn end(&self) -> bool {
        let mut shortage = std_lock(&self.shortage);
        let has_ended = shortage.take_if(|shortage| shortage.retry.is_none()).is_some();
        self.is_full.store(shortage.is_some(), Ordering::Release);
        has_ended
    }

    /// Takes note that a table did fit.
    pub(crate) fn note_fit(&self) {
        if let Some(shortage) = &mut *std_lock(&self.shortage) {
            shortage.retry = None;
        }
    }

    /// Ends the pause if there is more space than at its start.
    pub(crate) fn note_free_space(&self, free: u64) {
        if let Some(Shortage { retry: Some(retry), .. }) = &mut *std_lock(&self.shortage)
            && retry.free.is_some_and(|before| free > before.saturating_add(WORTH_A_TRY))
        {
            *retry = Retry::default();
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// Whether flushes and compactions must pause.
    pub(crate) fn is_paused(&self, now: Duration) -> bool {
        let retry = || std_lock(&self.shortage).as_ref()?.retry;
        self.is_full() && retry().is_some_and(|retry| now < retry.at)
    }

    /// Whether a pause is over, and no table has been tried since. The shortage may then be long past.
    pub(crate) fn is_retry_due(&self, now: Duration) -> bool {
        let retry = std_lock(&self.shortage).as_ref().and_then(|shortage| shortage.retry);
        retry.is_some_and(|retry| now >= retry.at)
    }

    /// A writer calls this before it waits for flushes or compactions.
    ///
    /// # Errors
    /// Why the disk is full.
    pub(crate) fn check(&self) -> Result<()> {
        std_lock(&self.shortage).as_ref().map_or(Ok(()), |shortage| Err(shortage.error.clone()))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn after_a_failure_only_a_table_that_fits_ends_the_shortage() {
        let disk = FullDisk::default();
        assert!(!disk.is_paused(Duration::ZERO) && disk.check().is_ok());
        assert!(disk.begin(&Error::Closed, Some(Retry::after_pause(Duration::ZERO, Some(100)))));
        assert!(!disk.begin(&Error::Closed, None) && disk.check().is_err());
        disk.note_free_space(100 + WORTH_A_TRY);
        assert!(disk.is_paused(Duration::from_secs(14)) && !disk.is_paused(PAUSE));
        disk.note_free_space(101 + WORTH_A_TRY);
        assert!(!disk.is_paused(PAUSE / 2) && !disk.end() && disk.is_full());
        assert!(disk.check().is_err());
        assert!(!disk.begin(&Error::Closed, Some(Retry::after_pause(Duration::ZERO, None))), "known already");
        assert!(disk.is_paused(Duration::from_secs(4)) && !disk.is_paused(Duration::from_secs(6)));
        disk.note_fit();
        assert!(disk.end() && !disk.is_full() && disk.check().is_ok());
    }
}
