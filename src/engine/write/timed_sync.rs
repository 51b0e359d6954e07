//! The sync that follows each write within a second.
//!
//! The first commit after a timed sync plans the next one. So an idle store has no timer, and does no I/O.
//!
//! A flush makes all logged writes before its seal durable, so it puts the sync off. If memtables are filled
//! and flushed within that time, their log is removed before it reaches the device.
//!
//! If the log has not grown during the sync, a closing record follows. It says that all before it was synced.
//! Without it, recovery would take damage in the last records for a torn end.

use super::committer::Committer;
use super::log::Requested;
use crate::sync::lock;
use std::time::Duration;

/// The time from a write to the start of its sync. The rest of the second is for the device.
const DELAY: Duration = Duration::from_millis(800);

/// The same in a pool, whose thread looks only twice a second.
const DELAY_IN_POOL: Duration = Duration::from_millis(300);

impl Committer {
    /// Sets the time of the next sync. The caller must hold no lock.
    #[cold]
    pub(super) fn plan_sync(&self) {
        lock(&self.requests.state).sync_at = Some(self.store.env.monotonic() + self.sync_delay());
        self.requests.changed.notify_one();
        self.workers.wake_syncs_later();
    }

    pub(crate) fn has_planned_sync(&self) -> bool {
        lock(&self.requests.state).sync_at.is_some()
    }

    /// Takes note that all logged writes up to the time `durable_at` are durable.
    pub(crate) fn put_off_sync(&self, durable_at: Duration) {
        if let Some(sync_at) = &mut lock(&self.requests.state).sync_at {
            *sync_at = (*sync_at).max(durable_at + self.sync_delay());
        }
    }

    fn sync_delay(&self) -> Duration {
        if self.workers.are_shared { DELAY_IN_POOL } else { DELAY }
    }

    /// The time until the planned sync, if there is one.
    pub(super) fn time_to_sync(&self, requested: &Requested) -> Option<Duration> {
        requested.sync_at.map(|at| at.saturating_sub(self.store.env.monotonic()))
    }

    /// Makes the planned sync, if its time has come. The caller must hold no lock.
    pub(super) fn sync_if_due(&self) {
        {
            let mut requested = lock(&self.requests.state);
            if self.time_to_sync(&requested) != Some(Duration::ZERO) {
                return;
            }
            requested.sync_at = None;
        }
        let end = {
            let buffer = &mut self.state.lock().log;
            buffer.plans_sync = true;
            buffer.appended
        };
        // A failure makes the store read-only, which the next call reports.
        let synced = self.sync_to_device(end).and_then(|()| self.store.health.check_writable());
        let closed = synced.and_then(|()| {
            let closing = {
                let buffer = &mut self.state.lock().log;
                // Otherwise a later commit has planned another sync.
                buffer.plans_sync.then(|| buffer.append_payload(&[]))
            };
            closing.map_or(Ok(()), |end| self.sync_to_device(end))
        });
        if closed.is_err()
            && !self.store.health.has_ended()
            && std::mem::take(&mut self.state.lock().log.plans_sync)
        {
            self.plan_sync();
        }
    }
}
