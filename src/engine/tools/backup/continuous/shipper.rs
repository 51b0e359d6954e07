//! [`Shipper`]: decides when a continuous backup sends the log, and when it makes a generation.
//!
//! ```text
//!   NoArchive ──▶ FirstGeneration ──▶ Archiving ──┐ later generations
//!       ▲            │ it fails          │  ▲─────┘
//!       └────────────┴───────────────────┘ the archive breaks, or its generation is removed
//! ```

use super::base::{Base, check_files};
use super::job::Job;
use super::pruner::Pruner;
use crate::error::{Error, Result};
use crate::fs::Background;
use crate::sync::std_lock;
use crate::tools::backup::archive::Chunk;
use crate::tools::backup::catalog::Generation;
use crate::tools::backup::create::{Continued, backup};
use crate::tools::backup::reach::Reach;
use esker_table::SeqNo;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use std::{io, thread};

/// The least time between two attempts at a generation, unless somebody waits. Each pauses the writers, and
/// costs about twenty requests.
const GENERATION_PAUSE: Duration = Duration::from_secs(10);

/// The same while the archive is whole, so that no write depends on the generation. An idle backup also
/// checks its generation this often.
const LONG_PAUSE: Duration = Duration::from_secs(300);

/// How long each round sends the chunks of earlier archives. Only a restore to a past moment needs them.
const FOR_EARLIER_ARCHIVES: Duration = Duration::from_secs(1);

/// Whether a restore can use the log that is sent now.
enum State {
    /// The store keeps no log for the backup. Only a generation can bring its writes there.
    NoArchive,
    /// The log goes to a new archive, which no restore can use until its first generation is complete. The
    /// shipper is in this state only during [`Shipper::add_generation`].
    FirstGeneration {
        /// The last round that succeeded, and its last write. Its callers wait on until the generation is
        /// complete.
        sent: Option<(Round, SeqNo)>,
    },
    /// A restore gets the generation, and every write that was sent since. Only in this state does the
    /// shipper tell callers that their writes are backed up.
    Archiving(Box<Base>),
}

/// One attempt to back up all writes so far. Its success answers the callers who waited when it began.
#[derive(Clone, Copy)]
struct Round {
    /// The ticket of the last caller who had begun to wait. It is read before the round fixes its last write,
    /// so the round covers the writes of all callers up to this one.
    ticket: u64,
    /// After a success, the backup has every write from before this time.
    began_at: Duration,
    /// The same by the wall clock.
    began_millis: u64,
}

impl Round {
    /// How far the backup reaches once this round has sent all writes up to `last`.
    fn reach(self, last: SeqNo) -> Reach {
        Reach { seqno: last, millis: self.began_millis }
    }
}

/// See the head of this file. Times are those of the monotonic clock.
pub(super) struct Shipper {
    job: Arc<Job>,
    state: State,
    pruner: Pruner,
    /// When the shipper was created. The first pauses between generations grow with the time since then.
    started_at: Duration,
    /// When the last attempt at a generation ended, with or without success. `None` until the first one ends.
    attempted_at: Option<Duration>,
    /// Why that attempt failed. It stays until a generation succeeds, in any state. Meanwhile the statistics
    /// show an error even if the log arrives, and pruning starts only if space runs out.
    attempt_error: Option<String>,
}

impl Shipper {
    pub(super) fn new(job: Arc<Job>) -> Shipper {
        Shipper {
            state: State::NoArchive,
            pruner: Pruner::new(job.clone()),
            started_at: job.now(),
            attempted_at: None,
            attempt_error: None,
            job,
        }
    }

    /// Works until the backup is stopped or the store is closed.
    pub(super) fn run(mut self) {
        let job = self.job.clone();
        let _alone = job.core.locks.shipping.lock();
        while job.core.store.health.check_open().is_ok() && !job.signals.is_stopped() {
            let deadline = job.after_interval();
            let seen = job.signals.last_ticket();
            self.step();
            job.signals.sleep(deadline, seen, || false);
        }
        self.pruner.join();
    }

    fn round(&self) -> Round {
        Round {
            ticket: self.job.signals.last_ticket(),
            began_at: self.job.now(),
            began_millis: self.job.storage.env.now_millis(),
        }
    }

    /// Sends all writes so far, by a generation if one is needed and due.
    pub(super) fn step(&mut self) {
        let mut outcome = self.ship();
        if outcome.is_ok() {
            self.inspect_place();
        }
        // Also after a failure, whose cause may lie in the old generation.
        if self.is_generation_due() {
            outcome = self.add_generation();
            self.attempted_at = Some(self.job.now());
            self.attempt_error = outcome.as_ref().err().map(Error::to_string);
        }
        // The end of the backup interrupts a generation, but the log beside that has arrived.
        if matches!(outcome, Ok(()) | Err(Error::Closed)) {
            self.tend_base(Base::record_reach);
        }
        let is_full = outcome.as_ref().is_err_and(Error::is_out_of_space);
        if let Err(error) = outcome {
            self.note_failure(error);
        }
        // Pruning would remove the files of a failed generation, which the next attempt needs.
        if is_full || self.attempt_error.is_none() {
            self.pruner.step(is_full);
        }
    }

    /// Searches for a successor, and for the files of the generation. Listings may be slow while puts work,
    /// so the log is sent meanwhile.
    fn inspect_place(&mut self) {
        let State::Archiving(base) = &mut self.state else { return };
        let Some(search) = base.begin_search(&self.job) else { return };
        let (job, number) = (self.job.clone(), base.generation.number);
        let inspect = || (search.run(&job.storage), check_files(&job.storage, number));
        let (found, checked) = self.ship_beside(&inspect, &AtomicBool::new(true));
        self.tend_base(|base, _| found.map(|found| base.end_search(found)));
        if let State::Archiving(base) = &mut self.state
            && let Err(error) = checked
            && error.is_corruption()
        {
            base.lacks_file = true;
            let text = format!("it cannot be restored until a new generation is complete: {error}");
            job.core.store.events.report(&format_args!("the continuous backup has lost a file, and {text}"));
            job.show(|lag| lag.stats.error = Some(text.clone()));
            self.attempt_error = Some(text);
        }
    }

    /// No write depends on this `work`, so its failure fails no wait.
    fn tend_base(&mut self, work: impl FnOnce(&mut Base, &Job) -> Result<()>) {
        let store = &self.job.core.store;
        if let State::Archiving(base) = &mut self.state
            && store.health.check_open().is_ok()
            && let Err(error) = work(base, &self.job)
        {
            store.events.report(&error);
        }
    }

    /// Sends the log, and saves what it could not send.
    fn ship(&mut self) -> Result<()> {
        let round = self.round();
        self.job.backlog.lock().round_began_at = Some(round.began_at);
        let outcome = match self.send_log() {
            Ok(Some(last)) => self.confirm(round, last),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        let mut backlog = self.job.backlog.lock();
        backlog.round_began_at = None;
        if outcome.is_err() {
            backlog.save();
        }
        if !backlog.goes_on() && matches!(self.state, State::Archiving(_)) {
            self.state = State::NoArchive;
        }
        outcome
    }

    /// Adds a sync point, and sends the chunks up to it. Returns its last write, unless the archive breaks
    /// before that.
    fn send_log(&self) -> Result<Option<SeqNo>> {
        let backlog = &self.job.backlog;
        let goal = backlog.lock().add_sync_point()?;
        let began_at = self.job.now();
        while !self.job.has_passed(FOR_EARLIER_ARCHIVES, Some(began_at)) {
            let Some((chunk, bytes)) = backlog.lock().next_earlier()? else { break };
            self.send(chunk, &bytes)?;
        }
        while !goal.is_some_and(|last| backlog.lock().has_sent(last)) {
            let Some((chunk, bytes)) = backlog.lock().next_current()? else { return Ok(None) };
            self.send(chunk, &bytes)?;
        }
        Ok(goal)
    }

    fn send(&self, chunk: Chunk, bytes: &[u8]) -> Result<()> {
        let job = &self.job;
        let began_at = job.now();
        match chunk.write(&job.storage, bytes) {
            Ok(()) => {
                job.show(|lag| lag.stats.shipped_bytes += bytes.len() as u64);
                job.backlog.lock().note_sent(chunk.archive, job.now().saturating_sub(began_at))
            }
            // Somebody has removed the archive from its directory.
            Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                job.backlog.lock().discard(chunk.archive);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Takes note that the archive has the write `last`.
    fn confirm(&mut self, round: Round, last: SeqNo) -> Result<()> {
        match &mut self.state {
            State::NoArchive => {}
            State::FirstGeneration { sent } => *sent = Some((round, last)),
            State::Archiving(base) => {
                // Anybody may remove a generation, and an archive is worthless without one.
                let is_new_promise = last > base.seen_with || self.job.signals.is_awaited();
                let is_due = is_new_promise || self.job.has_passed(LONG_PAUSE, Some(base.read_whole_at));
                if is_due && !base.is_there(&self.job)? {
                    self.job.backlog.lock().discard(base.archive);
                    self.job.show(|lag| lag.stats.seqno = None);
                    let what =
                        "the generation of the continuous backup is removed or damaged; a new one follows";
                    self.job.core.store.events.report(&what);
                } else {
                    base.seen_with = last;
                    base.reach = round.reach(last);
                    self.note_success(round, last);
                }
            }
        }
        Ok(())
    }

    fn is_generation_due(&self) -> bool {
        let job = &self.job;
        let interval = job.options.generation_interval;
        let has_paused = |pause: Duration| job.has_passed(pause.min(interval), self.attempted_at);
        if let State::Archiving(base) = &self.state {
            let is_outdated =
                job.has_passed(interval, Some(base.began_at)) && job.core.seqno() > base.generation.seqno;
            if base.lacks_file {
                return has_paused(GENERATION_PAUSE);
            }
            return has_paused(LONG_PAUSE) && (is_outdated || base.is_replaced);
        }
        // A program often makes its keyspaces just after the start. So the first pauses are shorter.
        let age = self.attempted_at.unwrap_or_default().saturating_sub(self.started_at);
        has_paused(GENERATION_PAUSE.min(age)) || job.signals.is_awaited()
    }

    /// Makes a generation, and begins a log archive if there is none. A failure discards only an archive that
    /// it began.
    fn add_generation(&mut self) -> Result<()> {
        let job = self.job.clone();
        let archive = if let State::Archiving(base) = &self.state {
            base.archive
        } else {
            let archive = job.backlog.lock().begin_archive()?;
            self.state = State::FirstGeneration { sent: None };
            archive
        };
        let is_first = matches!(self.state, State::FirstGeneration { .. });
        let is_stopped = &|| job.signals.is_stopped();
        let continued = Continued { archive, is_ready: AtomicBool::new(!is_first), is_stopped };
        let make = || {
            let _turn = std_lock(&job.turn);
            backup(&job.core, job.storage.place.clone(), &job.core.store.dir, true, Some(&continued))
        };
        let round = self.round();
        let made = self.ship_beside(&make, &continued.is_ready);
        if made.is_err() && is_first {
            job.backlog.lock().discard(archive);
            self.state = State::NoArchive;
        }
        self.note_generation(archive, made?.generation, round);
        Ok(())
    }

    /// Makes a complete generation the base of `archive`, and answers the callers who waited for it.
    fn note_generation(&mut self, archive: u128, generation: Generation, round: Round) {
        let seqno = generation.seqno;
        self.pruner.note_generation(generation.number);
        self.attempt_error = None;
        let mut base = Base::new(&self.job, archive, generation, round.began_at);
        base.reach = match &self.state {
            // A later generation may have writes that the archive never gets.
            State::Archiving(earlier) => earlier.reach,
            State::FirstGeneration { sent: Some((later, last)) } => {
                later.reach(*last).max(round.reach(seqno))
            }
            State::FirstGeneration { sent: None } => round.reach(seqno),
            State::NoArchive => Reach::default(),
        };
        let before = std::mem::replace(&mut self.state, State::Archiving(Box::new(base)));
        self.job.backlog.lock().note_base();
        self.note_success(round, seqno);
        if let State::FirstGeneration { sent: Some((round, last)) } = before {
            self.note_success(round, last);
        }
    }

    /// Goes on sending the log, once the place `is_ready`, while another thread calls `work`, which may take
    /// hours.
    fn ship_beside<T: Send>(&mut self, work: &(impl Fn() -> T + Sync), is_ready: &AtomicBool) -> T {
        let job = self.job.clone();
        if job.storage.env.background() == Background::Stepped {
            return work();
        }
        let is_done = AtomicBool::new(false);
        let work_and_tell = || {
            let result = work();
            is_done.store(true, SeqCst);
            job.signals.wake();
            result
        };
        thread::scope(|scope| {
            let builder = thread::Builder::new().name("esker-backup".to_owned());
            let Ok(worker) = builder.spawn_scoped(scope, work_and_tell) else { return work() };
            let is_over = || is_done.load(SeqCst) || worker.is_finished();
            let mut deadline = job.after_interval();
            let mut seen = job.signals.last_ticket();
            while job.signals.sleep(deadline, seen, is_over) && !is_over() {
                deadline = job.after_interval();
                seen = job.signals.last_ticket();
                // A first generation may still bring what the callers wait for.
                if is_ready.load(SeqCst)
                    && let Err(error) = self.ship()
                    && !matches!(self.state, State::FirstGeneration { .. })
                {
                    self.note_failure(error);
                }
            }
            worker.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    fn note_success(&self, round: Round, last: SeqNo) {
        self.job.show(|lag| {
            lag.stats.seqno = lag.stats.seqno.max(Some(last));
            lag.stats.error.clone_from(&self.attempt_error);
            lag.complete_at = round.began_at.max(lag.complete_at);
        });
        self.job.signals.answer(round.ticket);
    }

    fn note_failure(&self, error: Error) {
        let is_first = self.job.show(|lag| lag.stats.error.replace(error.to_string()).is_none());
        if is_first == Some(true) && !matches!(error, Error::Closed) {
            let events = &self.job.core.store.events;
            events.report(&format_args!("the continuous backup has failed, and keeps trying: {error}"));
        }
        self.job.signals.fail(error);
    }
}

impl Drop for Shipper {
    fn drop(&mut self) {
        let job = &self.job;
        if job.core.is_inherited() {
            return;
        }
        if let State::Archiving(base) = &self.state
            && base.seen_with > base.generation.seqno
            && job.core.store.health.check_open().is_ok()
        {
            let millis = job.storage.env.now_millis();
            job.identity_file().note_reached(base.generation.as_parent(base.seen_with, millis));
        }
        job.backlog.lock().close();
        job.signals.stop();
        job.signals.end();
    }
}
