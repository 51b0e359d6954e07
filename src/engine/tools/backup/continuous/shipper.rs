//! [`Shipper`]: decides when a continuous backup sends the log, makes a generation, and prunes.

use super::options::ContinuousOptions;
use super::signals::Signals;
use super::tail::Tail;
use crate::error::{Error, Result};
use crate::fs::Background;
use crate::store::{BackupLag, Core};
use crate::sync::std_lock;
use crate::tools::backup::catalog::{self, Catalog, Generation};
use crate::tools::backup::create::{Continued, backup};
use crate::tools::backup::generations::Backups;
use crate::tools::backup::identity::Identity;
use crate::tools::backup::storage::Storage;
use esker_table::SeqNo;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// The least time between two attempts at a generation, unless somebody waits. Each pauses the writers and costs a dozen requests.
const GENERATION_PAUSE: Duration = Duration::from_secs(10);

/// The same while the trail is whole, so that no write depends on the generation. Also between attempts at pruning.
const LONG_PAUSE: Duration = Duration::from_secs(300);

/// How often a look at the generation reads its whole catalog, which finds damage too.
const WHOLE_READ_EVERY: Duration = Duration::from_secs(60);

/// The work of a continuous backup. Times are those of the monotonic clock.
pub(super) struct Shipper {
    core: Arc<Core>,
    storage: Storage,
    options: ContinuousOptions,
    signals: Arc<Signals>,
    lag: Weak<Mutex<BackupLag>>,
    started_at: Duration,
    tail: Option<Tail>,
    /// The last generation on the tail's trail. Without one, the trail cannot be restored.
    base: Option<Base>,
    /// When the last attempt at a generation ended, and why it has failed.
    attempted_at: Option<Duration>,
    attempt_error: Option<String>,
    /// When the last pruning began.
    pruned_at: Option<Duration>,
    has_pruning_failed: bool,
}

struct Base {
    generation: Generation,
    began_at: Duration,
    /// The last write that the trail had when the generation was last seen.
    seen_with: SeqNo,
    read_whole_at: Duration,
}

impl Base {
    /// Whether its catalog is neither removed nor found damaged.
    fn is_there(&mut self, storage: &Storage, trail: u128) -> Result<bool> {
        let now = storage.env.monotonic();
        if now.saturating_sub(self.read_whole_at) < WHOLE_READ_EVERY {
            return catalog::is_on_trail(storage, &self.generation, trail);
        }
        let catalog = match Catalog::read(storage, self.generation.number) {
            Err(error) if error.is_corruption() => None,
            read => read?,
        };
        self.read_whole_at = now;
        Ok(catalog.is_some_and(|catalog| catalog.trail == Some(trail)))
    }
}

/// A moment before a look at the store. It answers the tickets so far.
#[derive(Clone, Copy)]
struct Round {
    ticket: u64,
    at: Duration,
}

impl Shipper {
    pub(super) fn new(
        core: Arc<Core>,
        storage: Storage,
        options: ContinuousOptions,
        signals: Arc<Signals>,
        lag: Weak<Mutex<BackupLag>>,
    ) -> Shipper {
        Shipper {
            started_at: core.store.env.monotonic(),
            core,
            storage,
            options,
            signals,
            lag,
            tail: None,
            base: None,
            attempted_at: None,
            attempt_error: None,
            pruned_at: None,
            has_pruning_failed: false,
        }
    }

    /// Works until the backup is stopped or the store is closed.
    pub(super) fn run(mut self) {
        let core = self.core.clone();
        let _alone = std_lock(&core.locks.shipping);
        while core.store.health.check_open().is_ok() && !self.signals.is_stopped() {
            let (deadline, seen) = (self.next_deadline(), self.signals.last_ticket());
            self.step();
            self.signals.sleep(deadline, seen, || false);
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        Instant::now().checked_add(self.options.interval)
    }

    fn now(&self) -> Duration {
        self.core.store.env.monotonic()
    }

    fn has_passed(&self, span: Duration, since: Option<Duration>) -> bool {
        since.is_none_or(|since| self.now().saturating_sub(since) >= span)
    }

    fn round(&self) -> Round {
        Round { ticket: self.signals.last_ticket(), at: self.now() }
    }

    /// Sends all writes so far, by a generation if one is needed and due.
    pub(super) fn step(&mut self) {
        let mut has_added = self.ship().map(|_| false);
        // Also after a failure, whose cause may lie in the old generation.
        if self.is_generation_due() {
            has_added = self.add_generation().map(|()| true);
            self.attempted_at = Some(self.now());
            self.attempt_error = has_added.as_ref().err().map(Error::to_string);
        }
        if self.base.is_none() || self.whole_trail().is_none() {
            (self.tail, self.base) = (None, None);
        }
        let is_pruning_due = self.is_pruning_due(&has_added);
        if let Err(error) = has_added {
            self.note_failure(error);
        }
        if is_pruning_due {
            self.prune();
        }
    }

    fn whole_trail(&self) -> Option<u128> {
        self.tail.as_ref().filter(|tail| !tail.is_broken).map(|tail| tail.trail)
    }

    /// Returns the round and the last write that the trail has reached, unless it is broken.
    fn ship(&mut self) -> Result<Option<(Round, SeqNo)>> {
        let (round, lag) = (self.round(), self.lag.clone());
        let Some(tail) = &mut self.tail else { return Ok(None) };
        let count = |bytes| {
            // Nobody shows the lag any more once the backup is dropped.
            std_lock(&*lag.upgrade().ok_or(Error::Closed)?).stats.shipped_bytes += bytes as u64;
            Ok(())
        };
        let Some(last) = tail.ship(&self.storage, count)? else { return Ok(None) };
        let Some(base) = &mut self.base else { return Ok(Some((round, last))) };
        // Anybody may remove a generation, and the trail is worthless without one. So each new promise needs a look at it.
        let is_new = last > base.seen_with || self.signals.is_awaited();
        if is_new && !base.is_there(&self.storage, tail.trail)? {
            self.note_removal();
            return Ok(None);
        }
        base.seen_with = last;
        self.note_success(round, last);
        Ok(Some((round, last)))
    }

    fn is_generation_due(&self) -> bool {
        let interval = self.options.generation_interval;
        let has_paused = |pause: Duration| self.has_passed(pause.min(interval), self.attempted_at);
        match self.base.as_ref().filter(|_| self.whole_trail().is_some()) {
            Some(base) => {
                has_paused(LONG_PAUSE)
                    && self.has_passed(interval, Some(base.began_at))
                    && self.core.seqno() > base.generation.seqno
            }
            None => {
                // A program often makes its keyspaces just after the start. So the first pauses are shorter.
                let age = self.attempted_at.unwrap_or_default().saturating_sub(self.started_at);
                has_paused(GENERATION_PAUSE.min(age)) || self.signals.is_awaited()
            }
        }
    }

    fn add_generation(&mut self) -> Result<()> {
        let trail = self.whole_trail().unwrap_or_else(|| {
            (self.tail, self.base) = (None, None);
            self.tail.insert(Tail::begin(&self.core, self.options.max_kept_bytes)).trail
        });
        let (core, signals, place) = (self.core.clone(), self.signals.clone(), self.storage.place.clone());
        let is_ready = AtomicBool::new(self.base.is_some());
        let (continued, round) =
            (Continued { trail, is_ready, is_stopped: &|| signals.is_stopped() }, self.round());
        let make = || backup(&core, place.clone(), &core.store.dir, true, Some(&continued));
        let (made, reached) = self.ship_beside(&make, &continued.is_ready);
        let generation = made?.generation;
        let seqno = generation.seqno;
        self.base =
            Some(Base { generation, began_at: round.at, seen_with: seqno, read_whole_at: self.now() });
        self.attempt_error = None;
        for (round, last) in [(round, seqno)].into_iter().chain(reached) {
            self.note_success(round, last);
        }
        Ok(())
    }

    /// Goes on sending the log, once the place `is_ready`, while another thread calls `work`, which may take hours. Also returns how
    /// far the trail has got.
    fn ship_beside<T: Send>(
        &mut self,
        work: &(impl Fn() -> T + Sync),
        is_ready: &AtomicBool,
    ) -> (T, Option<(Round, SeqNo)>) {
        if self.core.store.env.background() == Background::Stepped {
            return (work(), None);
        }
        let (signals, is_done) = (self.signals.clone(), AtomicBool::new(false));
        let work_and_tell = || {
            let result = work();
            is_done.store(true, SeqCst);
            signals.wake();
            result
        };
        thread::scope(|scope| {
            let Ok(worker) =
                thread::Builder::new().name("esker-backup".to_owned()).spawn_scoped(scope, work_and_tell)
            else {
                return (work(), None);
            };
            let (mut deadline, mut seen, mut reached) = (self.next_deadline(), signals.last_ticket(), None);
            let is_over = || is_done.load(SeqCst) || worker.is_finished();
            while signals.sleep(deadline, seen, is_over) && !is_over() {
                (deadline, seen) = (self.next_deadline(), signals.last_ticket());
                if !is_ready.load(SeqCst) {
                    continue;
                }
                match self.ship() {
                    Ok(further) => reached = further.or(reached),
                    // The generation may still bring what the callers wait for.
                    Err(_) if self.base.is_none() => {}
                    Err(error) => self.note_failure(error),
                }
            }
            (worker.join().unwrap_or_else(|panic| resume_unwind(panic)), reached)
        })
    }

    /// Pruning follows a new generation, so an idle store needs none. A place that is full cannot wait for that.
    fn is_pruning_due(&self, has_added: &Result<bool>) -> bool {
        if has_added.as_ref().is_err_and(Error::is_out_of_space) || self.has_pruning_failed {
            return self.has_passed(LONG_PAUSE, self.pruned_at);
        }
        matches!(has_added, Ok(true)) && self.has_passed(self.options.generation_interval, self.pruned_at)
    }

    /// Removes what is too old. A failure loses nothing, but lets the place grow without bound.
    fn prune(&mut self) {
        self.pruned_at = Some(self.now());
        let (store, place) = (self.core.store.clone(), self.storage.place.clone());
        let kept_millis = self.options.keep_for.as_millis().try_into().unwrap_or(u64::MAX);
        let prune = || {
            let backups = Backups::open_in(store.env.clone(), place.clone())?;
            let identity = Identity::next(&*store.env, &store.dir, false, |id| backups.last_count(id));
            let oldest = store.env.now_millis().saturating_sub(kept_millis);
            identity.map_or(Ok(()), |identity| backups.forget_before(identity.id, oldest).map(drop))
        };
        let (pruned, _) = self.ship_beside(&prune, &AtomicBool::new(true));
        let failure = pruned.err().map(|error| format!("old backups were not removed: {error}"));
        failure.iter().for_each(|text| store.events.report(text));
        self.has_pruning_failed = failure.is_some();
        if let Some(lag) = self.lag.upgrade() {
            std_lock(&lag).pruning_error = failure;
        }
    }

    fn note_success(&self, round: Round, last: SeqNo) {
        if let Some(lag) = self.lag.upgrade() {
            let BackupLag { stats, complete_at, .. } = &mut *std_lock(&lag);
            stats.seqno = stats.seqno.max(Some(last));
            stats.error.clone_from(&self.attempt_error);
            *complete_at = round.at.max(*complete_at);
        }
        self.signals.answer(round.ticket);
    }

    fn note_removal(&mut self) {
        (self.tail, self.base) = (None, None);
        if let Some(lag) = self.lag.upgrade() {
            std_lock(&lag).stats.seqno = None;
        }
        self.core
            .store
            .events
            .report(&"the generation of the continuous backup is removed or damaged; a new one follows");
    }

    fn note_failure(&self, error: Error) {
        let text = error.to_string();
        let is_first =
            |lag: Arc<Mutex<BackupLag>>| std_lock(&lag).stats.error.replace(text.clone()).is_none();
        if self.lag.upgrade().is_some_and(is_first) && !matches!(error, Error::Closed) {
            self.core
                .store
                .events
                .report(&format_args!("the continuous backup has failed, and keeps trying: {text}"));
        }
        self.signals.fail(error);
    }
}

impl Drop for Shipper {
    fn drop(&mut self) {
        if !self.core.is_inherited() {
            self.tail = None;
            self.signals.end();
        }
    }
}
