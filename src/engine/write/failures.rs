//! How a failure changes the store's [health](crate::context::Health), and who is told.

use super::committer::Committer;
use crate::context::StoreContext;
use crate::error::Error;
use crate::event::Event;

impl Committer {
    /// Makes the store read-only after a failure, until it is opened again.
    pub(crate) fn fail(&self, error: &Error) {
        let is_news = self.store.health.fail(error);
        self.tell_read_only(error, is_news);
    }

    /// Makes the store read-only for a [shortage](Error::is_shortage), until it [resumes](Committer::resume).
    pub(super) fn run_short(&self, error: &Error) {
        let is_news = self.store.health.run_short(error);
        self.tell_read_only(error, is_news);
    }

    fn tell_read_only(&self, error: &Error, is_news: bool) {
        if is_news {
            self.store.events.emit(&Event::ReadOnly { reason: error.to_string() });
        }
        self.backpressure.progress.signal();
        // Locks may be held here, so the sync thread or the next background step runs the callbacks.
        self.requests.wake();
        self.workers.wake_syncs();
    }

    /// Whether only a [shortage](Error::is_shortage) caused the error, so that the operation can be repeated.
    pub(super) fn is_passing(&self, error: &Error) -> bool {
        let versions = &self.store.versions;
        match error {
            // The error is also `ReadOnly` if another thread's MANIFEST edit has met one. The
            // version set knows whether that was the cause.
            Error::ReadOnly { .. } => versions.is_short(),
            _ => error.is_shortage() && (versions.is_short() || !versions.has_failed()),
        }
    }

    /// Handles the failure of a flush, a compaction or other background work. After a mere
    /// [shortage](Error::is_shortage), the store stays writable: incomplete tables have been removed, and the
    /// work is repeated later.
    pub(crate) fn background_failed(&self, error: &Error) {
        let StoreContext { versions, events, health, disk, .. } = &*self.store;
        match error {
            // These are not new failures: the work was stopped, or the reason was reported when the store
            // became read-only.
            Error::Closed | Error::Busy { .. } | Error::ReadOnly { .. } => {}
            _ if error.is_shortage() && health.check_writable().is_err() => {}
            _ if error.is_shortage() && versions.is_short() => self.run_short(error),
            _ if error.is_shortage() && !versions.has_failed() => {
                if disk.note_misfit(error) {
                    events.report(&error);
                }
                // Writers that wait for this work get the error.
                self.backpressure.progress.signal();
            }
            _ => self.fail(error),
        }
    }
}
