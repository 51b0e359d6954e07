//! [`Scrubber`]: the settings, the progress and the pace of a store's scrubbing.

use super::bookmark::{Bookmark, Pass};
use super::queue::Queue;
use crate::error::{Error, Result};
use crate::fs::{Background, Env};
use crate::sync::std_lock;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often a waiting read looks whether its table is obsolete.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The longest sleep between two tables. The environment's clock need not be that of the system.
const LONGEST_SLEEP: Duration = Duration::from_secs(8);
/// The pause after a failure that says nothing about a file, such as too many open files.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// A crash costs the progress of about this time.
const SAVE_EVERY: Duration = Duration::from_secs(60);

/// How far [scrubbing](crate::Db::set_scrubbing) has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubStats {
    /// When the last complete pass began, in milliseconds since 1970. Every table was read or written since.
    pub all_read_since_millis: Option<u64>,
    /// The passes that have ended since the store was opened.
    pub passes: u64,
    /// The bytes that were read since the store was opened.
    pub read_bytes: u64,
    /// The damaged files that were written anew from memory since the store was opened.
    pub mended_files: u64,
    /// The size of the tables that the current pass has not finished. 0 between passes.
    pub left_bytes: u64,
    /// Whether the pass that [`scrub_now`](crate::Db::scrub_now) has asked for has yet to end.
    pub is_requested: bool,
    /// Why the last step failed, if it did. It is tried again. Damage is no failure.
    pub error: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) bookmark: Bookmark,
    pub(crate) stats: ScrubStats,
    /// Counts the requests for a pass. What was begun before a request does not count for it.
    pub(crate) requests: u64,
    bytes_per_second: Option<u64>,
    every: Duration,
    /// When the last pass began or resumed. This and the other times are monotonic.
    began_at: Option<Duration>,
    /// When the rate allows the next read.
    read_at: Duration,
    saved_at: Duration,
    is_started: bool,
    is_stopped: bool,
}

impl State {
    /// When the next read is due. `None` while scrubbing is off.
    fn due_at(&self) -> Option<Duration> {
        let is_on = !self.is_stopped && (self.bytes_per_second.is_some() || self.stats.is_requested);
        let rests = self.bookmark.pass.is_none() && !self.is_urgent();
        let next_pass = self.began_at.filter(|_| rests).map(|began| began.saturating_add(self.every));
        is_on.then(|| self.read_at.max(next_pass.unwrap_or_default()))
    }

    fn is_urgent(&self) -> bool {
        self.stats.is_requested || !self.bookmark.suspects.is_empty()
    }

    pub(crate) fn is_due(&self, now: Duration) -> bool {
        self.due_at().is_some_and(|due| due <= now)
    }

    pub(crate) fn is_save_due(&self, now: Duration) -> bool {
        now >= self.saved_at + SAVE_EVERY
    }

    pub(crate) fn begin_pass(&mut self, pass: Pass, now: Duration) {
        (self.bookmark.pass, self.began_at) = (Some(pass), Some(now));
    }

    /// Notes that a table was read, or is gone.
    pub(crate) fn move_past(&mut self, number: u64) {
        if !self.bookmark.suspects.remove(&number)
            && let Some(pass) = &mut self.bookmark.pass
        {
            pass.left.start = number + 1;
        }
    }

    pub(crate) fn end_pass(&mut self) {
        self.bookmark.complete_millis = self.bookmark.pass.take().map(|pass| pass.began_millis);
        self.stats.passes += 1;
        self.stats.is_requested = false;
    }

    pub(crate) fn note_failure(&mut self, error: &Error, now: Duration) {
        (self.stats.error, self.read_at) = (Some(error.to_string()), now + RETRY_PAUSE);
    }
}

/// The scrubbing of one store.
#[derive(Debug)]
pub(crate) struct Scrubber {
    env: Arc<dyn Env>,
    /// Held during a step.
    pub(crate) turn: Mutex<Queue>,
    /// What this opening last wrote to the file. Held while it is written, and locked before `state`.
    saved: Mutex<Bookmark>,
    state: Mutex<State>,
    changed: Condvar,
}

impl Scrubber {
    pub(crate) fn new(env: Arc<dyn Env>) -> Scrubber {
        let (turn, saved, state, changed) = Default::default();
        Scrubber { env, turn, saved, state, changed }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        std_lock(&self.state)
    }

    pub(crate) fn stats(&self) -> ScrubStats {
        let state = self.state();
        ScrubStats { all_read_since_millis: state.bookmark.complete_millis, ..state.stats.clone() }
    }

    /// At the first call, reads the bookmark in `dir` and calls `spawn`. The lock keeps a close from missing
    /// the new thread.
    pub(crate) fn start(&self, dir: &Path, spawn: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut state = self.state();
        if state.is_stopped {
            return Err(Error::Closed);
        }
        if !state.is_started {
            spawn()?;
            let now = self.env.monotonic();
            state.bookmark = Bookmark::read(&*self.env, dir);
            state.began_at = state.bookmark.pass.is_some().then_some(now);
            (state.saved_at, state.is_started) = (now, true);
        }
        Ok(())
    }

    pub(crate) fn set(&self, bytes_per_second: Option<u64>, every: Duration) {
        let mut state = self.state();
        (state.bytes_per_second, state.every, state.read_at) = (bytes_per_second, every, Duration::ZERO);
        self.changed.notify_all();
    }

    /// Replaces the current pass by one at full speed.
    pub(crate) fn request(&self) {
        let mut state = self.state();
        state.requests += 1;
        (state.stats.is_requested, state.stats.error) = (true, None);
        (state.bookmark.pass, state.read_at) = (None, Duration::ZERO);
        self.changed.notify_all();
    }

    pub(crate) fn stop(&self) {
        self.state().is_stopped = true;
        self.changed.notify_all();
    }

    /// Waits until a step is due. Returns `false` if the store closes.
    pub(crate) fn wait_for_work(&self) -> bool {
        self.wait(LONGEST_SLEEP, |state| !state.is_stopped)
    }

    /// Waits until the rate allows a read. Returns `false` if nobody needs it any more. Without a thread of
    /// its own, scrubbing reads a whole table at once, and pauses after it.
    pub(super) fn wait_for_read(&self, requests: u64, is_needed: impl Fn() -> bool) -> bool {
        let goes_on = |state: &State| state.due_at().is_some() && state.requests == requests && is_needed();
        self.env.background() == Background::Stepped || self.wait(LOOK_EVERY, goes_on)
    }

    fn wait(&self, look_every: Duration, goes_on: impl Fn(&State) -> bool) -> bool {
        let mut state = self.state();
        while goes_on(&state) {
            let left = state.due_at().unwrap_or(Duration::MAX).saturating_sub(self.env.monotonic());
            if left.is_zero() {
                return true;
            }
            let woken = self.changed.wait_timeout(state, left.min(look_every));
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        false
    }

    /// Counts a read of `bytes`, and puts off the next one as if it had `cost` bytes. Idle time earns no
    /// burst.
    pub(super) fn charge(&self, bytes: u64, cost: u64) {
        let mut state = self.state();
        state.stats.read_bytes += bytes;
        if let Some(rate) = state.bytes_per_second.filter(|_| !state.is_urgent()) {
            let pause = Duration::from_secs_f64(cost as f64 / rate as f64);
            state.read_at = state.read_at.max(self.env.monotonic()) + pause;
        }
    }

    /// Writes the bookmark with the `damaged` tables. Does nothing unless this opening has read a table.
    pub(crate) fn save(&self, dir: &Path, damaged: Vec<u64>) -> Result<()> {
        let mut saved = std_lock(&self.saved);
        let (mut bookmark, has_read) = {
            let mut state = self.state();
            state.saved_at = self.env.monotonic();
            (state.bookmark.clone(), state.stats.read_bytes > 0)
        };
        bookmark.suspects.extend(damaged);
        if has_read && bookmark != *saved {
            bookmark.write(&*self.env, dir)?;
            *saved = bookmark;
        }
        Ok(())
    }
}
