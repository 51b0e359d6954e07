//! [`Health`]: whether a store accepts writes, and how failures change that.
//!
//! - The log or the MANIFEST could not be written or synced: the store is read-only until it is opened again.
//!   Even if a later write or sync succeeds, the data of the failed one may be lost.
//! - The log or the MANIFEST met a [shortage](Error::is_shortage), such as a full disk: the store is
//!   read-only until that is over, and then resumes. No write that needs unwritten data was acknowledged.
//! - A flush or a compaction met a shortage: the store stays writable, and they pause. See [`crate::space`].
//! - Background work failed for another reason, for example because of a damaged table: the store is
//!   read-only until it is opened again.

use crate::error::{Error, OPEN_AGAIN, Result};
use crate::fork::Origin;
use crate::sync::{AtomicU8, Mutex, Ordering, lock};

const WRITABLE: u8 = 0;
const READ_ONLY: u8 = 1;
const CLOSED: u8 = 2;
const SHORT: u8 = 3;

/// The state of a store: writable, read-only (with the reason), or closed. A read-only store becomes writable
/// again only if a shortage was the reason.
#[derive(Debug)]
pub(crate) struct Health {
    state: AtomicU8,
    pub(crate) origin: Origin,
    reason: Mutex<String>,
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
        Health { state: AtomicU8::new(state), origin: Origin::default(), reason }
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

    /// Makes the store read-only until it is opened again. A later failure does not change the reason.
    /// Returns whether the store was writable until now.
    pub(crate) fn fail(&self, error: &Error) -> bool {
        let mut reason = lock(&self.reason);
        let change =
            |from| self.state.compare_exchange(from, READ_ONLY, Ordering::AcqRel, Ordering::Acquire).is_ok();
        let was_writable = change(WRITABLE);
        if was_writable || change(SHORT) {
            *reason = match error {
                // Do not suggest that reopening recovers the data. Another process has written to the store,
                // or files were removed, so acknowledged writes may be lost.
                Error::Locked { .. } | Error::MissingFile { .. } => error.to_string(),
                _ => format!("{error}{OPEN_AGAIN} to recover what is on the disk"),
            };
        }
        was_writable
    }

    /// Makes the store read-only until a shortage [is over](Health::recover). Returns whether the store was
    /// writable until now.
    pub(crate) fn run_short(&self, error: &Error) -> bool {
        let mut reason = lock(&self.reason);
        let is_new =
            self.state.compare_exchange(WRITABLE, SHORT, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if is_new {
            let prefix = error.shortage_prefix();
            *reason = format!("{prefix}: {error}; writing goes on by itself once there is room");
        }
        is_new
    }

    pub(crate) fn is_short(&self) -> bool {
        self.state.load(Ordering::Acquire) == SHORT
    }

    /// Whether the store will never accept writes again.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.state.load(Ordering::Acquire), READ_ONLY | CLOSED)
    }

    /// Makes the store writable again if a shortage was the only reason for it to be read-only. Returns
    /// whether it did so.
    pub(crate) fn recover(&self) -> bool {
        self.state.compare_exchange(SHORT, WRITABLE, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Closes the store. Returns whether it was writable until now.
    pub(crate) fn close(&self) -> bool {
        self.state.swap(CLOSED, Ordering::AcqRel) == WRITABLE
    }

    /// Why the store is read-only, if it is.
    pub(crate) fn reason(&self) -> Option<String> {
        let is_read_only = matches!(self.state.load(Ordering::Acquire), READ_ONLY | SHORT);
        is_read_only.then(|| lock(&self.reason).clone())
    }
}
