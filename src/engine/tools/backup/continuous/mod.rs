//! [`ContinuousBackup`]: sends the writes of a store to a place of backups as they come.
//!
//! The [shipper] makes a generation, and then adds the log to its [archive](super::archive). Whatever the log
//! does not show *breaks* the archive: a sequence number without a record, other keyspaces or options,
//! another key, or a clock that is set back. A new archive then begins with a new generation. So does each
//! start, because a clone of the store may start too. A restore never crosses a break. The store keeps only
//! the [backlog] of the backup.

mod ages;
mod backlog;
mod base;
mod job;
mod options;
mod outbox;
mod pruner;
mod shipper;
mod signals;
mod tail;

pub use options::ContinuousOptions;

use super::bucket::is_in_doubt;
use super::place::BackupPlace;
use super::storage::Storage;
use crate::api::Db;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::Background;
use crate::lock_order::Ranked;
use crate::store::{BackupLag, BackupStats};
use crate::sync::std_lock;
use backlog::Backlog;
use job::Job;
use shipper::Shipper;
use signals::Signals;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// How long [`ContinuousBackup::finish`] begins new attempts after a failure, and how long it pauses before
/// each.
const LAST_ATTEMPTS: Duration = Duration::from_secs(60);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

/// A running [continuous backup](Db::back_up_continuously). It ends when this is dropped, or when the store
/// is closed. Neither waits for the last writes: call [`finish`](ContinuousBackup::finish) for that. A drop
/// before the close saves the unsent log in the store, and the next backup to the same place sends it.
/// What the disk has no room for is given up: those writes arrive with the next generation, and no restore
/// reaches a moment among them.
#[must_use = "the backup ends when this is dropped"]
pub struct ContinuousBackup {
    signals: Arc<Signals>,
    /// Weak, so that the memory of a closed store is freed.
    /// Only the drop uses it, so a panic cannot show it half changed.
    job: AssertUnwindSafe<Weak<Job>>,
    /// The store shows it in its statistics while this exists.
    lag: Arc<Mutex<BackupLag>>,
    /// Set if the environment has no threads. The caller of `wait` then does the work.
    stepped: Option<Mutex<Shipper>>,
    origin: Origin,
}

/// # Back up continuously
impl Db {
    /// Begins to back up the store continuously to `to`, a [bucket](BackupPlace) or a directory. A thread
    /// makes a generation, and then syncs the log and sends its new part once a second. It sends nothing
    /// while the store is idle. See [`restore_until`](crate::tools::Backups::restore_until) for an example.
    ///
    /// Ingests, large commits, unlogged writes, and changes of keyspaces or keys arrive only with a new
    /// generation. Those are up to ten seconds apart, unless somebody [waits](ContinuousBackup::wait).
    ///
    /// The call does not reach out to `to`. Failures never stop writes. They show in
    /// [`Stats::backup`](crate::stats::Stats::backup), as events, and to those who wait. The backup tries
    /// again by itself.
    ///
    /// # Errors
    /// `Invalid` if one is running, if an option is zero, or if `to` is a URL as a text. `ReadOnly`,
    /// `Closed`. `Io` if no thread can be started.
    pub fn back_up_continuously(
        &self,
        to: impl Into<BackupPlace>,
        options: ContinuousOptions,
    ) -> Result<ContinuousBackup> {
        let (core, env) = (self.core(), &self.core().store.env);
        core.store.health.check_writable().and_then(|()| options.check())?;
        let storage = Storage::new(env.clone(), to.into())?;
        let lag = BackupLag {
            stats: BackupStats::default(),
            complete_at: env.monotonic(),
            pruning_error: None,
            has_ended: false,
        };
        let (lag, signals) = (Arc::new(Mutex::new(lag)), Arc::new(Signals::default()));
        let mut shown = std_lock(&core.backup_lag);
        if shown.upgrade().is_some_and(|last| !std_lock(&last).has_ended) {
            return Err(Error::invalid("backup", "the store has a continuous backup; end that first"));
        }
        *shown = Arc::downgrade(&lag);
        drop(shown);
        let job = Arc::new(Job {
            core: core.clone(),
            backlog: Ranked::new(Backlog::open(core.clone(), &storage.place, options.clone())),
            storage,
            options,
            signals: signals.clone(),
            turn: Mutex::default(),
            lag: Arc::downgrade(&lag),
        });
        core.unnumbered.set_archiver(Arc::<Job>::downgrade(&job));
        let shipper = Shipper::new(job.clone());
        let mut stepped = None;
        if env.background() == Background::Stepped {
            stepped = Some(Mutex::new(shipper));
        } else {
            let tender = job.clone();
            env.spawn("esker-backlog", Box::new(move || tender.tend_backlog()))
                .and_then(|_| env.spawn("esker-backup", Box::new(move || shipper.run())))
                .map_err(|error| Error::io(&core.store.dir, "start a thread for", error))?;
        }
        let job = AssertUnwindSafe(Arc::downgrade(&job));
        Ok(ContinuousBackup { signals, job, lag, stepped, origin: Origin::default() })
    }
}

impl ContinuousBackup {
    /// Sends all writes so far at once, and waits until a restore would get them. Calls from several threads
    /// share their requests.
    ///
    /// # Errors
    /// That of an attempt which fails meanwhile. `Busy` after the `timeout`. `Closed`. The backup goes on in
    /// any case.
    pub fn wait(&self, timeout: Duration) -> Result<()> {
        self.origin.check()?;
        let deadline = Instant::now().checked_add(timeout);
        self.signals
            .ask_and_wait(deadline, || self.stepped.iter().for_each(|shipper| std_lock(shipper).step()))
    }

    /// [Waits](ContinuousBackup::wait) for all writes so far, and ends the backup. Call it before the store
    /// is closed. After a failure that may pass, it tries again for up to a minute of the `timeout`.
    ///
    /// # Errors
    /// Those of [`wait`](ContinuousBackup::wait).
    pub fn finish(self, timeout: Duration) -> Result<()> {
        self.origin.check()?;
        self.signals.begin_to_finish();
        let began = Instant::now();
        let deadline = began.checked_add(timeout);
        while let Err(error) = self.wait(timeout.saturating_sub(began.elapsed())) {
            let Error::Io { source, .. } = &error else { return Err(error) };
            let may_pass = is_in_doubt(source) || source.kind() == io::ErrorKind::ResourceBusy;
            let has_time = began.elapsed() + 2 * ATTEMPT_PAUSE < timeout.min(LAST_ATTEMPTS);
            if !may_pass || !has_time || self.stepped.is_some() {
                return Err(error);
            }
            std::thread::sleep(ATTEMPT_PAUSE);
        }
        if self.stepped.is_none() {
            // It may be pruning, and hold the lock of a directory.
            self.signals.stop();
            self.signals.wait_for_end(deadline);
        }
        Ok(())
    }
}

impl Drop for ContinuousBackup {
    fn drop(&mut self) {
        if self.origin.is_inherited() {
            return;
        }
        std_lock(&self.lag).has_ended = true;
        // The shipper may hang in a request until the process ends.
        if let Some(job) = self.job.upgrade() {
            job.backlog.lock().close();
        }
        self.signals.stop();
    }
}

impl fmt::Debug for ContinuousBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContinuousBackup").finish_non_exhaustive()
    }
}
