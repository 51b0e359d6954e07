//! [`Job`]: what the threads of a continuous backup have in common.

use super::backlog::Backlog;
use super::options::ContinuousOptions;
use super::signals::Signals;
use crate::lock_order::{Ranked, rank};
use crate::store::{Archiver, BackupLag, Core};
use crate::sync::std_lock;
use crate::tools::backup::identity::IdentityFile;
use crate::tools::backup::storage::Storage;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// See the head of this file.
pub(super) struct Job {
    pub(super) core: Arc<Core>,
    pub(super) storage: Storage,
    pub(super) options: ContinuousOptions,
    pub(super) signals: Arc<Signals>,
    pub(super) backlog: Ranked<Backlog, { rank::BACKLOG }>,
    /// See [`Turn`](crate::tools::backup::sweep::Turn).
    pub(super) turn: Mutex<()>,
    pub(super) lag: Weak<Mutex<BackupLag>>,
}

impl Job {
    /// The time of the monotonic clock.
    pub(super) fn now(&self) -> Duration {
        self.storage.env.monotonic()
    }

    pub(super) fn has_passed(&self, span: Duration, since: Option<Duration>) -> bool {
        since.is_none_or(|since| self.now().saturating_sub(since) >= span)
    }

    pub(super) fn after_interval(&self) -> Option<Instant> {
        Instant::now().checked_add(self.options.interval)
    }

    /// Changes what the store's statistics show. `None` once the backup is dropped.
    pub(super) fn show<T>(&self, change: impl FnOnce(&mut BackupLag) -> T) -> Option<T> {
        self.lag.upgrade().map(|lag| change(&mut std_lock(&lag)))
    }

    pub(super) fn identity_file(&self) -> IdentityFile<'_> {
        IdentityFile::new(&self.core, &self.core.store.dir)
    }

    /// [Tends](Backlog::tend) the backlog until the backup is stopped.
    pub(super) fn tend_backlog(&self) {
        while self.signals.sleep(self.after_interval(), u64::MAX, || false) {
            self.backlog.lock().tend();
        }
    }
}

impl Archiver for Job {
    fn add_sync_point(&self) {
        // The next round meets the same error, and reports it.
        let _ = self.backlog.lock().add_sync_point();
    }
}
