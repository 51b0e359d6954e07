//! [`TableSpace`]: pauses flushes and compactions while their tables do not fit on the disk.

use crate::error::{Error, Result};
use crate::sync::{Ordering, std_lock};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// How long flushes and compactions pause after they have filled the disk. Each retry fills the disk again for a moment,
/// which affects all programs that write to it. `PAUSE_IF_UNKNOWN` applies if the environment cannot report the free space.
const PAUSE: Duration = Duration::from_secs(15);

const PAUSE_IF_UNKNOWN: Duration = Duration::from_secs(5);

/// The pause ends early if the free space has grown by more than this many bytes.
const WORTH_A_TRY: u64 = 1 << 20;

/// Tracks whether new tables fit on the disk. While they do not fit, flushes and compactions pause, but the store stays
/// writable: the log may still have space for deletes, which later free space.
#[derive(Debug, Default)]
pub(crate) struct TableSpace {
    is_short: AtomicBool,
    failure: std::sync::Mutex<Option<Failure>>,
}

/// The failure of the last table that did not fit.
#[derive(Debug)]
struct Failure {
    error: Error,
    /// The free space after the incomplete table was removed.
    free: Option<u64>,
    paused_until: Duration,
}

impl TableSpace {
    /// Records that a table did not fit. `now` is the environment's time. Returns `true` if this is the first such failure
    /// since a table last fit.
    pub(crate) fn run_short(&self, error: &Error, now: Duration, free: Option<u64>) -> bool {
        let paused_until = now + if free.is_some() { PAUSE } else { PAUSE_IF_UNKNOWN };
        let before = std_lock(&self.failure).replace(Failure { error: error.clone(), free, paused_until });
        self.is_short.store(true, Ordering::Release);
        before.is_none()
    }

    /// Ends the pause if there is more space than after the last failure.
    pub(crate) fn note_free_space(&self, free: u64) {
        if let Some(failure) = &mut *std_lock(&self.failure)
            && failure.free.is_some_and(|before| free > before.saturating_add(WORTH_A_TRY))
        {
            failure.paused_until = Duration::ZERO;
        }
    }

    /// Records that a table did fit.
    pub(crate) fn recover(&self) {
        if self.is_short() {
            std_lock(&self.failure).take();
            self.is_short.store(false, Ordering::Release);
        }
    }

    /// Whether the last table did not fit.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Acquire)
    }

    /// Whether flushes and compactions must pause.
    pub(crate) fn is_paused(&self, now: Duration) -> bool {
        self.is_short() && std_lock(&self.failure).as_ref().is_some_and(|failure| now < failure.paused_until)
    }

    /// Fails if the last table did not fit on the disk. A writer calls this before it waits for flushes or compactions.
    ///
    /// # Errors
    /// The error of the last table that did not fit.
    pub(crate) fn check(&self) -> Result<()> {
        std_lock(&self.failure).as_ref().map_or(Ok(()), |failure| Err(failure.error.clone()))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use std::io;
    use std::path::Path;

    #[test]
    fn background_work_pauses_until_there_is_more_space() {
        let error = Error::io(Path::new("table"), "write", io::ErrorKind::StorageFull.into());
        let (space, second) = (TableSpace::default(), Duration::from_secs(1));
        assert!(!space.is_paused(second) && space.check().is_ok());
        assert!(space.run_short(&error, second, Some(5 << 20)));
        assert!(space.is_paused(second * 15) && space.check().is_err());
        space.note_free_space(5 << 20);
        assert!(space.is_paused(second * 2));
        space.note_free_space(7 << 20);
        assert!(!space.is_paused(second * 2) && space.check().is_err());
        assert!(!space.run_short(&error, second, None), "known already");
        assert!(space.is_paused(second * 5) && !space.is_paused(second * 7));
        space.recover();
        assert!(space.check().is_ok());
    }
}
