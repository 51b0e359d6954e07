//! [`Commit`]: the handle of a visible write, which tells when the write is durable.

use super::committer::{Committed, Committer};
use super::log::Awaited;
use super::options::WriteOptions;
use crate::error::Result;
use crate::fork::Origin;
use crate::options::Durability;
use crate::wal::Lsn;
use std::fmt;
use std::sync::Arc;

/// A submitted write. Readers see it already. [`wait`](Commit::wait), [`poll`](Commit::poll) and
/// [`on_done`](Commit::on_done) tell when it is as durable as requested, or that it failed. If the handle is
/// dropped, the write still becomes durable. The exception is a [`deferred`](crate::WriteOptions::deferred)
/// write, which is only sure to become durable on request. Async code can [await](crate::scope::CommitFuture)
/// the handle.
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

impl Commit {
    /// Creates the handle of a visible write, and starts to make the write durable unless it is deferred.
    /// `committed` is `None` for an empty batch.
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

    /// Requests `durability` for all writes so far, and returns a handle that reports when they have reached
    /// it.
    pub(crate) fn barrier(committer: &Arc<Committer>, durability: Durability) -> Commit {
        // Read the sequence number first. The log up to `lsn` then contains all writes up to that number.
        let seqno = committer.visible();
        let lsn = match durability {
            Durability::Buffered => committer.unwritten_end(),
            Durability::Synced => committer.log_end().0,
        };
        Commit::requested(committer, Awaited { lsn, durability }, seqno)
    }

    /// Returns a handle that reports when the log is synced up to `lsn`.
    pub(crate) fn of_sync(committer: &Arc<Committer>, lsn: Lsn) -> Commit {
        Commit::requested(committer, Awaited { lsn, durability: Durability::Synced }, committer.visible())
    }

    fn requested(committer: &Arc<Committer>, awaited: Awaited, seqno: u64) -> Commit {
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

    /// Starts to give this write, and all earlier ones, the durability that this write requested. Does not
    /// wait. This is only needed if the write was [`deferred`](crate::WriteOptions::deferred).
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
        // An error is not returned here, because the write is visible already. The store becomes read-only,
        // and the other methods of the handle report the error.
        let is_done = self.committer.has_reached(self.awaited)
            || durability == Durability::Buffered && self.committer.try_write_to_os(lsn).unwrap_or(false);
        if !is_done {
            self.committer.request(self.awaited);
        }
    }

    /// Waits until the write is as durable as requested.
    ///
    /// # Errors
    /// `Io` or `ReadOnly` if the log could not be written or synced. The write stays visible, and its
    /// [outcome is unknown](crate::Error::is_outcome_unknown).
    pub fn wait(&self) -> Result<()> {
        self.committer.store.health.origin.check()?;
        self.committer.persist(self.awaited.lsn, self.awaited.durability)
    }

    /// Returns `Ok` if the write is as durable as requested, an error if it failed, and `None` if neither is
    /// known yet. Never blocks. Does not [begin](Commit::begin) a deferred write.
    pub fn poll(&self) -> Option<Result<()>> {
        if self.committer.has_reached(self.awaited) {
            return Some(Ok(()));
        }
        self.committer.store.health.check_writable().err().map(|error| Err(error.with_unknown_outcome()))
    }

    /// [Begins](Commit::begin) the write, and calls `done` once it is as durable as requested, or has failed.
    /// If that is already known, `done` is called at once. Otherwise it is called on the sync thread, or on
    /// any thread that syncs the log or closes the store. `done` must not block.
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
