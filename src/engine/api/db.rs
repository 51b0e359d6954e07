//! [`Db`]: the handle of a whole store.

use super::handle::Handle;
use super::{Keyspace, Snapshot, Spilled, Stats, large, stats};
use crate::background::{self, Pool};
use crate::batch::WriteBatch;
use crate::conflicts::{OutsideWrites, ReadSet};
use crate::error::Result;
use crate::in_memory::Limit;
use crate::options::Durability;
use crate::store::{self, Core, DEFAULT_KEYSPACE_NAME, RecoveryReport, Settings, directory};
use crate::write::committer::Until;
use crate::write::{Commit, WriteOptions};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

/// An embedded, ordered, durable key-value store in one directory.
///
/// Handles are cheap to clone and share the store. The store is closed by [`close`](Db::close), which reports
/// errors, or when the last handle is dropped; a [`Keyspace`] and a [`Snapshot`] are handles too. All methods
/// may be called from any thread. A forked child cannot use a store that it has inherited: its calls fail
/// with [`Forked`](crate::Error::Forked), its statistics are empty, and closing it leaves the parent's files
/// alone. The child can open a [reader](Db::open_reader), or other stores.
///
/// A store has one or more keyspaces. The methods of [`Keyspace`] can also be called on a `Db`, and then use
/// the keyspace [`DEFAULT_KEYSPACE_NAME`], which always exists. The exceptions are [`Db::flush`],
/// [`Db::pause_compaction`] and [`Db::resume_compaction`], which apply to all keyspaces. So for
/// [`get`](Keyspace::get), [`put`](Keyspace::put) and [`range`](Keyspace::range), see [`Keyspace`]. [Where to
/// look](crate#where-to-look) names a method for each task.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use esker::{Db, Durability, WriteBatch};
///
/// let db = Db::open(dir.path())?;
/// db.put("user/1", "ada")?;
/// assert_eq!(db.get("user/1")?.as_deref(), Some(b"ada".as_slice()));
///
/// let mut batch = WriteBatch::new();
/// batch.put("user/2", "alan").delete("user/1");
/// db.write(batch, Durability::Synced)?;
///
/// for entry in db.range("user/1"..="user/9").rev() {
///     let (key, value) = entry?;
///     println!("{key:?} {value:?}");
/// }
/// # Ok::<(), esker::Error>(())
/// # .map_err(Into::<Box<dyn std::error::Error>>::into)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[doc(alias = "Database")]
pub struct Db {
    pub(crate) default: Keyspace,
}

impl Deref for Db {
    type Target = Keyspace;

    fn deref(&self) -> &Keyspace {
        &self.default
    }
}

impl Db {
    pub(super) fn open_with(
        settings: Settings,
        pool: Option<Pool>,
        dir: &Path,
        limit: Option<Box<Limit>>,
    ) -> Result<Db> {
        Db::open_by(settings, pool, limit, |settings| store::open(settings, dir))
    }

    /// Opens a store by `open`, which also returns the number of log segments that it has replayed.
    pub(crate) fn open_by(
        settings: Settings,
        pool: Option<Pool>,
        limit: Option<Box<Limit>>,
        open: impl FnOnce(Settings) -> Result<(Core, usize)>,
    ) -> Result<Db> {
        let handle = Handle::open(settings, pool, limit, open)?;
        let default = handle.core.keyspace(DEFAULT_KEYSPACE_NAME)?;
        Ok(Db { default: Keyspace::new(handle, default) })
    }
}

/// # Write batches
///
/// Use [`write`](Db::write), or [`submit`](Db::submit) in async code. If the writes depend on reads, use a
/// [transaction](Db::transaction).
impl Db {
    /// Writes a batch atomically: after a crash, either all of it or none of it exists. Returns when the
    /// batch is visible and has the requested durability. Above [`max_batch_bytes`](Db::max_batch_bytes), it
    /// is a [large commit](crate#large-commits).
    ///
    /// # Errors
    /// `KeyTooLong`, `ValueTooLong`, `BatchTooLarge`, `NoSuchKeyspace`, `Invalid`: nothing was written.
    /// `Corruption`: the write had to wait for a compaction that a damaged table blocks, and nothing was
    /// written. `Io`, `ReadOnly`, `Closed`: nothing was written, unless the [outcome is
    /// unknown](crate::Error::is_outcome_unknown).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Durability, WriteBatch};
    /// db.put("from", "100")?;
    /// let mut batch = WriteBatch::new();
    /// batch.delete("from").put("to", "100");
    /// db.write(batch, Durability::Synced)?;
    /// assert_eq!(db.range(..).count(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "apply_batch")]
    pub fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        self.write_with(&batch, WriteOptions::new(durability))
    }

    /// Like [`write`](Db::write), with options. The batch can be used again.
    ///
    /// # Errors
    /// Those of [`write`](Db::write). `Busy` if the write would have to wait and `no_stall` is set.
    pub fn write_with(&self, batch: &WriteBatch, options: WriteOptions) -> Result<()> {
        let core = self.core();
        if batch.is_empty() && batch.checked(core.id).is_ok() {
            return core.store.health.check_writable();
        }
        let ops = batch.checked(core.id)?;
        if self.handle.is_large(batch, options) {
            let mut spilled = Spilled::default();
            spilled.add(core, batch)?;
            return large::commit(core, &mut spilled, ops.count(), &mut ReadSet::default(), false).map(drop);
        }
        self.run_write(None, &ops, options, Until::Durable).map(drop)
    }

    /// Calls `write`, and also returns the sequence number of the last commit that it has made to this store
    /// on this thread, or `None` if it has made none. That works for every way to write: a put, a batch, a
    /// transaction or an ingest. A commit of several operations has the number of its last one. A snapshot,
    /// or a [reader](Db::open_reader), has the commit if its `seqno` is at least that.
    ///
    /// # Errors
    /// That of `write`.
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// let ((), first) = db.numbered(|| db.put("visits", "1"))?;
    /// let (old, second) = db.numbered(|| db.transaction(|tx| {
    ///     let old = tx.get("visits")?;
    ///     tx.put("visits", "2")?;
    ///     Ok(old)
    /// }))?;
    /// assert!(old.is_some() && first < second && second == Some(db.snapshot().seqno()));
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias("sequence_number", "commit_seqno"))]
    pub fn numbered<T, E>(&self, write: impl FnOnce() -> Result<T, E>) -> Result<(T, Option<u64>), E> {
        let (written, seqno) = OutsideWrites::last_of(self.core().id, write);
        written.map(|result| (result, seqno))
    }

    /// Writes a batch without waiting for its durability. The batch is visible when this returns. The
    /// returned handle tells when it is as durable as requested, so an event loop never has to block on an
    /// fsync. The call may still be slowed or have to wait if flushes or compactions are behind, and it waits
    /// while an ingest, a checkpoint or the drop of a keyspace pauses writers. With `no_stall` it is never
    /// slowed, and fails with `Busy` instead of waiting. Use [`deferred`](WriteOptions::deferred) to submit
    /// many batches at once.
    ///
    /// # Errors
    /// Those of [`write_with`](Db::write_with), except for errors of making the batch durable.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, Durability, WriteBatch, WriteOptions};
    /// let db = Db::open(dir.path())?;
    /// let mut batch = WriteBatch::new();
    /// batch.put("k", "v");
    /// let commit = db.submit(&batch, WriteOptions::new(Durability::Synced))?;
    /// assert!(db.contains_key("k")?);
    /// commit.wait()?;
    /// assert!(matches!(commit.poll(), Some(Ok(()))));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "async")]
    pub fn submit(&self, batch: &WriteBatch, options: WriteOptions) -> Result<Commit> {
        let core = self.core();
        let ops = batch.checked(core.id)?;
        let options = options.or_durability(|| self.handle.durability_of(&ops));
        let committed = if batch.is_empty() {
            core.store.health.check_writable().map(|()| None)?
        } else {
            Some(self.run_write(None, &ops, options, Until::Visible)?)
        };
        Ok(Commit::submitted(&core.committer, committed, options))
    }

    /// The largest [`byte_len`](WriteBatch::byte_len) of a batch with several operations that goes through
    /// the log: half the memory budget, at most 2 GiB. A larger one is a [large commit](crate#large-commits).
    /// [`submit`](Db::submit), writes with `no_stall` and stores with a size limit refuse it with
    /// `BatchTooLarge`.
    pub fn max_batch_bytes(&self) -> usize {
        self.core().committer.limits.batch_bytes
    }
}

/// # Make writes durable
///
/// Use [`sync`](Db::sync), or [`barrier`](Db::barrier) in async code.
impl Db {
    /// Makes everything written so far survive a power loss, whatever durability the writes asked for. Does
    /// not cover keyspaces without a log, which need [`flush`](Db::flush). Flushes the keyspaces that have
    /// [unlogged](WriteOptions::unlogged) writes in memory.
    ///
    /// # Errors
    /// `ReadOnly`, `Closed`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// for i in 0..100u32 {
    ///     db.put(i.to_be_bytes(), "buffered")?;
    /// }
    /// db.sync()?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("fsync", "persist"))]
    pub fn sync(&self) -> Result<()> {
        self.core().store.health.check_writable()?;
        background::flush_unlogged_writes(self.core())?;
        self.sync_log()
    }

    /// Like [`sync`](Db::sync), but covers only the writes that are in the log. It never flushes.
    ///
    /// # Errors
    /// `ReadOnly`, `Closed`, `Io`.
    #[doc(alias("wal", "flush_wal", "sync_wal"))]
    pub fn sync_log(&self) -> Result<()> {
        let core = self.core();
        core.store.health.check_writable()?;
        let synced = core.committer.sync_to_device(core.committer.log_end().0);
        // Run pending callbacks. Another thread may have synced the log already without being able to run
        // them.
        core.committer.notify_done();
        synced
    }

    /// Returns a handle that reports when all earlier writes have reached `durability`, whichever thread made
    /// them and whatever durability they asked for. Use it before you answer a request with data that another
    /// thread may have written. It does not cover keyspaces without a log. It writes nothing and does not
    /// wait, unless [unlogged](WriteOptions::unlogged) writes must be flushed.
    ///
    /// # Errors
    /// `ReadOnly`, `Closed`. `Io` if that flush fails.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::Durability;
    /// db.put("k", "buffered")?;
    /// let value = db.get("k")?;
    /// db.barrier(Durability::Synced)?.wait()?;
    /// println!("{value:?} survives a power loss");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn barrier(&self, durability: Durability) -> Result<Commit> {
        self.core().store.health.check_writable()?;
        let barrier = Commit::barrier(&self.core().committer, durability);
        background::flush_unlogged_writes(self.core())?;
        Ok(barrier)
    }
}

/// # Take a snapshot
impl Db {
    /// A snapshot of the whole store at this moment.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// db.put("k", "old")?;
    /// let snapshot = db.snapshot();
    /// db.put("k", "new")?;
    /// assert_eq!(snapshot.get("k")?.as_deref(), Some(b"old".as_slice()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("begin_read", "read_tx"))]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(self)
    }

    /// The sequence number of the newest write that reads see. Each operation takes one number, from 1 on.
    #[inline]
    #[doc(alias = "latest_sequence_number")]
    pub fn seqno(&self) -> u64 {
        self.core().seqno()
    }
}

/// # Observe a store
impl Db {
    /// Statistics about the contents and the work of the store.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("k", "v")?;
    /// db.get("k")?;
    /// let stats = db.stats();
    /// assert_eq!((stats.writes, stats.gets, stats.hits), (1, 1, 1));
    /// println!("{stats}");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("metrics", "property_value"))]
    pub fn stats(&self) -> Stats {
        stats::stats(self.core())
    }

    /// A report of what was found and done when the store was opened.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// assert!(db.recovery().torn.is_empty(), "a crash left a torn log");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn recovery(&self) -> &RecoveryReport {
        &self.core().recovery
    }

    /// The directory in which the store was opened.
    pub fn path(&self) -> &Path {
        &self.core().store.dir
    }
}

/// # Close or remove a store
impl Db {
    /// Closes the store. Stops background work, even in the middle of a compaction, makes everything durable
    /// and releases the directory. Other handles then return `Error::Closed`. Unlogged writes are flushed. So
    /// are large memtables, which the next opening then need not replay.
    ///
    /// A close abandons running compactions. But if the store was written to and is closed within 30 seconds
    /// of its opening, it first does some that are due: 64 MiB of them, and one more of up to 2 GiB.
    /// Otherwise a program that always runs briefly would never compact.
    /// [`pause_compaction`](Db::pause_compaction), a rate limit or a nearly full disk prevents that.
    ///
    /// # Errors
    /// `Io` if the log could not be synced, a table could not be written, or the disk is still full.
    /// `ReadOnly` if an earlier failure made the store read-only. After an error the store is closed too, and
    /// writes that were not durable may be lost.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("k", "v")?;
    /// db.clone().close()?;
    /// assert!(matches!(db.get("k"), Err(esker::Error::Closed)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn close(self) -> Result<()> {
        self.handle.close()
    }

    /// Removes a store and all of its files.
    ///
    /// # Errors
    /// `NoStore` if there is none. `Locked` if it is in use. `NotEmpty` if the directory also holds other
    /// files; nothing is removed then. `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = dir.path().join("store");
    /// esker::Db::open(&path)?.close()?;
    /// esker::Db::destroy(&path)?;
    /// assert!(!path.exists());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn destroy(path: impl AsRef<Path>) -> Result<()> {
        directory::destroy(&(Arc::new(crate::env::LocalEnv) as _), path.as_ref())
    }
}
