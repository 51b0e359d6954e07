//! [`Commit`]: the handle of a visible write, which tells when the write is durable. [`SyncRequests`] and the sync thread
//! make submitted writes durable in the background.

use super::committer::{Committed, Committer};
use super::group_commit::Lsn;
use super::options::WriteOptions;
use super::workers::Duty;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::Background;
use crate::options::Durability;
use crate::sync::{Condvar, Mutex, Ordering, lock, wait};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

/// The pause between two attempts to write while the disk is full.
const RETRY_EVERY: Duration = Duration::from_millis(500);

type Callback = Box<dyn FnOnce(Result<()>) + Send>;

/// A submitted write. Readers see it already. [`wait`](Commit::wait), [`poll`](Commit::poll) and
/// [`on_done`](Commit::on_done) tell when it is as durable as requested, or that it failed. If the handle is dropped, the
/// write still becomes durable. The exception is a [`deferred`](crate::WriteOptions::deferred) write, which is only sure to
/// become durable on request. Async code can [await](crate::scope::CommitFuture) the handle.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{Durability, WriteBatch, WriteOptions};
/// use std::sync::mpsc::channel;
/// let mut batch = WriteBatch::new();
/// batch.put("k", "v");
/// let commit = db.submit(&batch, WriteOptions::new(Durability::Synced))?;
/// let (done, told) = channel();
/// commit.on_done(move |result| drop(done.send(result.is_ok())));
/// assert!(told.recv()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Commit {
    committer: Arc<Committer>,
    awaited: Awaited,
    seqno: u64,
}

/// How far the log must be written or synced.
#[derive(Clone, Copy, Debug)]
struct Awaited {
    lsn: Lsn,
    durability: Durability,
}

impl Commit {
    /// Creates the handle of a visible write, and starts to make the write durable unless it is deferred. `committed` is
    /// `None` for an empty batch.
    pub(crate) fn submitted(
        committer: &Arc<Committer>,
        committed: Option<Committed>,
        options: WriteOptions,
    ) -> Commit {
        let Some(Committed { lsn, last_seqno: seqno }) = committed else {
            let awaited = Awaited { lsn: 0, durability: Durability::Buffered };
            return Commit { committer: committer.clone(), awaited, seqno: committer.visible() };
        };
        let awaited = Awaited { lsn, durability: options.durability };
        let commit = Commit { committer: committer.clone(), awaited, seqno };
        if options.durability == Durability::Synced || options.deferred {
            // If the log cannot be written, the handle reports it.
            drop(committer.write_large_buffer(lsn));
        }
        if !options.deferred {
            commit.begin();
        }
        commit
    }

    /// Requests `durability` for all writes so far, and returns a handle that reports when they have reached it.
    pub(crate) fn barrier(committer: &Arc<Committer>, durability: Durability) -> Commit {
        // Read the sequence number first. The log up to `lsn` then contains all writes up to that number.
        let seqno = committer.visible();
        let awaited = Awaited { lsn: committer.log_end().0, durability };
        if !committer.has_reached(awaited) {
            committer.request(awaited);
        }
        Commit { committer: committer.clone(), awaited, seqno }
    }

    /// The process that has opened the store.
    pub(super) fn origin(&self) -> Origin {
        self.committer.store.health.origin
    }

    /// The sequence number of the write's last operation. Later writes have higher numbers.
    pub fn seqno(&self) -> u64 {
        self.seqno
    }

    /// Starts to give this write, and all earlier ones, the durability that this write requested. Does not wait. This is
    /// only needed if the write was [`deferred`](crate::WriteOptions::deferred).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Durability, WriteBatch, WriteOptions};
    /// let (mut batch, mut last) = (WriteBatch::new(), None);
    /// for n in 0..100u8 {
    ///     batch.clear();
    ///     batch.put([n], "v");
    ///     last = Some(db.submit(&batch, WriteOptions::new(Durability::Synced).deferred(true))?);
    /// }
    /// let last = last.expect("a hundred were submitted");
    /// last.begin();
    /// last.wait()?; // and so are the others
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn begin(&self) {
        if self.committer.store.health.origin.is_inherited() {
            return;
        }
        let Awaited { lsn, durability } = self.awaited;
        // An error is not returned here, because the write is visible already. The store becomes read-only, and the other
        // methods of the handle report the error.
        let is_done = self.committer.has_reached(self.awaited)
            || durability == Durability::Buffered && self.committer.try_write_to_os(lsn).unwrap_or(false);
        if !is_done {
            self.committer.request(self.awaited);
        }
    }

    /// Waits until the write is as durable as requested.
    ///
    /// # Errors
    /// `Io`, `ReadOnly` or `Closed` if the log could not be written; the write may then be lost.
    pub fn wait(&self) -> Result<()> {
        self.committer.store.health.origin.check()?;
        self.committer.persist(self.awaited.lsn, self.awaited.durability)
    }

    /// Returns `Ok` if the write is as durable as requested, an error if it failed, and `None` if neither is known yet.
    /// Never blocks. Does not [begin](Commit::begin) a deferred write.
    pub fn poll(&self) -> Option<Result<()>> {
        if self.committer.has_reached(self.awaited) {
            return Some(Ok(()));
        }
        self.committer.store.health.check_writable().err().map(Err)
    }

    /// [Begins](Commit::begin) the write, and calls `done` once it is as durable as requested, or has failed. If that
    /// is already known, `done` is called at once. Otherwise it is called on the sync thread, or on any thread that syncs
    /// the log or closes the store. `done` must not block.
    pub fn on_done(self, done: impl FnOnce(Result<()>) + Send + 'static) {
        self.begin();
        if let Some(result) = self.poll() {
            return done(result);
        }
        self.committer.requests.push(self.awaited, Box::new(done));
        // The write may have become durable, or have failed, since the first poll.
        if self.poll().is_some() {
            self.committer.notify_done();
        }
    }
}

impl fmt::Debug for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Commit").field("seqno", &self.seqno).field("done", &self.poll().is_some()).finish()
    }
}

/// The pending requests of submitted writes: how far the log must be written and synced, and which callbacks to run then.
#[derive(Default)]
pub(crate) struct SyncRequests {
    state: Mutex<Requested>,
    changed: Condvar,
}

#[derive(Default)]
struct Requested {
    /// How far the log must be written to the operating system.
    written: Lsn,
    /// How far the log must be synced.
    synced: Lsn,
    callbacks: Vec<(Awaited, Callback)>,
    stopped: bool,
}

impl SyncRequests {
    fn push(&self, awaited: Awaited, done: Callback) {
        lock(&self.state).callbacks.push((awaited, done));
    }

    /// Removes and returns the callbacks for which `done` is true. No callback is missed: a caller of `push` checks
    /// afterwards whether its write is done or has failed, and then runs the callbacks itself.
    fn take(&self, done: impl Fn(Awaited) -> bool) -> Vec<Callback> {
        let mut state = lock(&self.state);
        state.callbacks.extract_if(.., |(awaited, _)| done(*awaited)).map(|(_, callback)| callback).collect()
    }

    /// Wakes the sync thread. Takes the lock first, because the sync thread checks the store's health under that lock
    /// before it waits. Without the lock, a wake-up between the check and the wait would be lost.
    pub(crate) fn wake(&self) {
        drop(lock(&self.state));
        self.changed.notify_all();
    }

    /// Waits before the next attempt after the disk was full. Returns whether the thread must end.
    fn wait_to_retry(&self) -> bool {
        let state = lock(&self.state);
        if state.stopped {
            return true;
        }
        self.changed.wait_timeout(state, RETRY_EVERY).unwrap_or_else(PoisonError::into_inner).0.stopped
    }

    /// Ends the sync thread.
    pub(crate) fn stop(&self) {
        lock(&self.state).stopped = true;
        self.changed.notify_all();
    }
}

impl Committer {
    fn has_reached(&self, awaited: Awaited) -> bool {
        let reached = match awaited.durability {
            Durability::Buffered => &self.log.written,
            Durability::Synced => &self.log.synced,
        };
        reached.load(Ordering::Acquire) >= awaited.lsn
    }

    /// Asks the sync thread to write or sync the log up to `lsn`. In a store without threads, the next background step does
    /// the work.
    fn request(&self, Awaited { lsn, durability }: Awaited) {
        let mut state = lock(&self.requests.state);
        let wanted = match durability {
            Durability::Buffered => &mut state.written,
            Durability::Synced => &mut state.synced,
        };
        if lsn > *wanted {
            *wanted = lsn;
            drop(state);
            self.requests.changed.notify_one();
            if self.workers.are_shared {
                self.workers.wake_for(Duty::Sync);
            }
        }
    }

    /// Returns a pending request, if there is one. A sync request comes before a write request.
    fn unfinished(&self, state: &Requested) -> Option<Awaited> {
        let synced = Awaited { lsn: state.synced, durability: Durability::Synced };
        let written = Awaited { lsn: state.written, durability: Durability::Buffered };
        [synced, written].into_iter().find(|&awaited| !self.has_reached(awaited))
    }

    /// Whether a callback is due. Other threads write and sync the log too, and not all of them run callbacks.
    fn owes_calls(&self, state: &Requested) -> bool {
        state.callbacks.iter().any(|(awaited, _)| self.has_reached(*awaited))
    }

    fn bring_to(&self, awaited: Awaited) -> Result<()> {
        if awaited.durability == Durability::Synced {
            return self.sync_to_device(awaited.lsn);
        }
        let result = self.write_to_os(awaited.lsn);
        self.notify_done();
        result
    }

    /// Fulfils pending requests in a store without threads of its own ([`Background::Stepped`]). Returns whether there were any.
    pub(crate) fn serve_requests(&self) -> Result<bool> {
        let (wanted, owes_calls) = {
            let state = lock(&self.requests.state);
            (self.unfinished(&state), self.owes_calls(&state))
        };
        if owes_calls || self.store.health.check_writable().is_err() {
            self.notify_done();
            // If there is still no space, the next step tries again.
            let _ = self.resume();
        }
        wanted.map_or(Ok(owes_calls), |awaited| self.bring_to(awaited).map(|()| true))
    }

    /// The body of the sync thread, which makes submitted writes durable. It also resumes writing when a full disk has
    /// space again.
    pub(crate) fn run_sync_thread(&self) {
        debug_assert_eq!(self.store.env.background(), Background::Threads);
        loop {
            let wanted = {
                let mut state = lock(&self.requests.state);
                loop {
                    if state.stopped {
                        return;
                    }
                    let wanted = self.unfinished(&state);
                    if wanted.is_some()
                        || self.owes_calls(&state)
                        || self.store.health.check_writable().is_err()
                    {
                        break wanted;
                    }
                    state = wait(&self.requests.changed, state);
                }
            };
            match wanted {
                // An error is not needed here: handles and callbacks report it.
                Some(wanted) => drop(self.bring_to(wanted)),
                None => self.notify_done(),
            }
            // A failure on any thread makes the store read-only. The sync thread then reports the failure to the callbacks
            // and exits. If the disk was merely full, it keeps trying to resume instead.
            if self.store.health.check_writable().is_err() {
                self.notify_done();
                while self.store.health.is_out_of_space() {
                    if self.requests.wait_to_retry() {
                        return;
                    }
                    let _ = self.resume();
                }
                if self.store.health.has_ended() {
                    return self.notify_done();
                }
            }
        }
    }

    /// Runs the callbacks of writes that are as durable as requested. If the store no longer accepts writes, also runs all
    /// remaining callbacks, with the error. The caller must hold no lock.
    pub(crate) fn notify_done(&self) {
        let failed = self.store.health.check_writable().err();
        for callback in self.requests.take(|awaited| self.has_reached(awaited)) {
            self.call(callback, Ok(()));
        }
        if let Some(error) = failed {
            for callback in self.requests.take(|_| true) {
                self.call(callback, Err(error.clone()));
            }
        }
    }

    /// Runs a callback. If it panics, the sync thread goes on, other writes are not affected, and the other callbacks
    /// still run.
    fn call(&self, callback: Callback, result: Result<()>) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| callback(result))) {
            self.store.events.report(&Error::panicked("the callback of a write", &*panic));
        }
    }
}
