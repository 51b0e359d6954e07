//! [`Health`]: whether a store accepts writes, and how failures change that.
//!
//! - The log or the MANIFEST could not be written or synced: the store is read-only until it is opened again. Even if a
//!   later write or sync succeeds, the data of the failed one may be lost.
//! - The log or the MANIFEST did not fit on the disk: the store is read-only until there is space, and then
//!   [resumes](Committer::resume). The unwritten data is still in memory, and no write that depends on that data was
//!   acknowledged.
//! - A table did not fit on the disk: the store stays writable, and flushes and compactions pause. See [`TableSpace`].
//! - Background work failed for another reason, for example because of a damaged table: the store is read-only until it is
//!   opened again.

use super::committer::Committer;
use super::context::StoreContext;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::fork::Origin;
use crate::sync::{AtomicU8, Mutex, Ordering, lock, std_lock};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

const WRITABLE: u8 = 0;
const READ_ONLY: u8 = 1;
const CLOSED: u8 = 2;
const OUT_OF_SPACE: u8 = 3;

/// The state of a store: writable, read-only (with the reason), or closed. A read-only store becomes writable again only if
/// a full disk was the reason.
#[derive(Debug)]
pub(crate) struct Health {
    state: AtomicU8,
    pub(crate) origin: Origin,
    reason: Mutex<String>,
    pub(crate) table_space: TableSpace,
}

impl Health {
    pub(crate) fn writable() -> Health {
        Health::new(WRITABLE, "")
    }

    pub(crate) fn read_only(reason: &str) -> Health {
        Health::new(READ_ONLY, reason)
    }

    fn new(state: u8, reason: &str) -> Health {
        let reason = Mutex::new(reason.to_owned());
        Health {
            state: AtomicU8::new(state),
            origin: Origin::default(),
            reason,
            table_space: TableSpace::default(),
        }
    }

    /// # Errors
    /// `ReadOnly`, `Closed` or `Forked`.
    #[inline]
    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.state.load(Ordering::Acquire) == WRITABLE && !self.origin.is_inherited() {
            Ok(())
        } else {
            Err(self.error())
        }
    }

    /// # Errors
    /// `Closed` or `Forked`.
    #[inline]
    pub(crate) fn check_open(&self) -> Result<()> {
        if self.state.load(Ordering::Acquire) == CLOSED || self.origin.is_inherited() {
            Err(self.error())
        } else {
            Ok(())
        }
    }

    #[cold]
    fn error(&self) -> Error {
        match self.state.load(Ordering::Acquire) {
            _ if self.origin.is_inherited() => Error::Forked,
            CLOSED => Error::Closed,
            _ => Error::ReadOnly { reason: lock(&self.reason).clone() },
        }
    }

    /// Makes the store read-only until it is opened again. A later failure does not change the reason. Returns whether
    /// the store was writable until now.
    pub(crate) fn fail(&self, error: &Error) -> bool {
        let mut reason = lock(&self.reason);
        let change =
            |from| self.state.compare_exchange(from, READ_ONLY, Ordering::AcqRel, Ordering::Acquire).is_ok();
        let was_writable = change(WRITABLE);
        if was_writable || change(OUT_OF_SPACE) {
            *reason = match error {
                // Do not suggest that reopening recovers the data. Another process has written to the store, or files were
                // removed, so acknowledged writes may be lost.
                Error::Locked { .. } | Error::MissingFile { .. } => error.to_string(),
                _ => format!("{error}; open the store again to recover what is on the disk"),
            };
        }
        was_writable
    }

    /// Makes the store read-only until [there is space](Health::recover). Returns whether the store was writable until now.
    fn run_out_of_space(&self, error: &Error) -> bool {
        let mut reason = lock(&self.reason);
        let is_new =
            self.state.compare_exchange(WRITABLE, OUT_OF_SPACE, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if is_new {
            *reason = format!("{error}; writing goes on by itself once there is room");
        }
        is_new
    }

    pub(crate) fn is_out_of_space(&self) -> bool {
        self.state.load(Ordering::Acquire) == OUT_OF_SPACE
    }

    /// Whether the store will never accept writes again.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.state.load(Ordering::Acquire), READ_ONLY | CLOSED)
    }

    /// Makes the store writable again if a full disk was the only reason for it to be read-only. Returns whether it did so.
    pub(super) fn recover(&self) -> bool {
        self.state.compare_exchange(OUT_OF_SPACE, WRITABLE, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Closes the store. Returns whether it was writable until now.
    pub(crate) fn close(&self) -> bool {
        self.state.swap(CLOSED, Ordering::AcqRel) == WRITABLE
    }

    /// Why the store is read-only, if it is.
    pub(crate) fn reason(&self) -> Option<String> {
        let is_read_only = matches!(self.state.load(Ordering::Acquire), READ_ONLY | OUT_OF_SPACE);
        is_read_only.then(|| lock(&self.reason).clone())
    }
}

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
    fn run_short(&self, error: &Error, now: Duration, free: Option<u64>) -> bool {
        let paused_until = now + if free.is_some() { PAUSE } else { PAUSE_IF_UNKNOWN };
        let before = std_lock(&self.failure).replace(Failure { error: error.clone(), free, paused_until });
        self.is_short.store(true, Ordering::Release);
        before.is_none()
    }

    /// Ends the pause if there is more space than after the last failure.
    fn note_free_space(&self, free: u64) {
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

impl Committer {
    /// Makes the store read-only after a failure, until it is opened again.
    pub(crate) fn fail(&self, error: &Error) {
        let is_news = self.store.health.fail(error);
        self.tell_read_only(error, is_news);
    }

    /// Makes the store read-only because the disk is full, until there is [space again](Committer::resume).
    pub(super) fn run_out_of_space(&self, error: &Error) {
        let is_news = self.store.health.run_out_of_space(error);
        self.tell_read_only(error, is_news);
    }

    fn tell_read_only(&self, error: &Error, is_news: bool) {
        if is_news {
            self.store.events.emit(&Event::ReadOnly { reason: error.to_string() });
        }
        self.backpressure.progress.signal();
        // Locks may be held here, so the sync thread or the next background step runs the callbacks.
        self.requests.wake();
    }

    /// Whether only a full disk caused the error, so that the operation can be repeated.
    pub(super) fn is_want_of_space(&self, error: &Error) -> bool {
        let versions = &self.store.versions;
        match error {
            // The error is also `ReadOnly` if another thread's MANIFEST edit did not fit on the disk. The version set knows
            // whether that was the cause.
            Error::ReadOnly { .. } => versions.is_out_of_space(),
            _ => error.is_out_of_space() && (versions.is_out_of_space() || !versions.has_failed()),
        }
    }

    /// Handles the failure of a flush, a compaction or other background work. If the failure is just that a table did not
    /// fit on the disk, the store stays writable: the incomplete table has been removed, and the work is repeated later.
    pub(crate) fn background_failed(&self, error: &Error) {
        let StoreContext { env, dir, versions, events, health, .. } = &*self.store;
        match error {
            // These are not new failures: the work was stopped, or the reason was reported when the store became read-only.
            Error::Closed | Error::Busy { .. } | Error::ReadOnly { .. } => {}
            _ if error.is_out_of_space() && health.check_writable().is_err() => {}
            _ if error.is_out_of_space() && versions.is_out_of_space() => self.run_out_of_space(error),
            _ if error.is_out_of_space() && !versions.has_failed() => {
                if health.table_space.run_short(error, env.monotonic(), env.free_space(dir)) {
                    events.report(&error);
                }
                // Writers that wait for this work get the error.
                self.backpressure.progress.signal();
            }
            _ => self.fail(error),
        }
    }

    /// Ends a pause of flushes and compactions if the disk has more space now.
    pub(crate) fn look_for_space(&self) {
        let StoreContext { env, dir, health, .. } = &*self.store;
        if health.table_space.is_short()
            && let Some(free) = env.free_space(dir)
        {
            health.table_space.note_free_space(free);
        }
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
