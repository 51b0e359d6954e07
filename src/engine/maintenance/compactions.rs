//! Steers flushes and compactions: starts them, pauses them, waits for them, and drops tables without one.

use crate::api::{Db, Keyspace};
use crate::background;
use crate::error::{Error, Result};
use crate::read::{Bounds, KeyRange};
use crate::space::Work;
use crate::sync::std_try_lock;
use std::time::{Duration, Instant};

/// # Flush and compact
///
/// Background work does both by itself. Use [`compact`](Keyspace::compact) to free space at once.
impl Keyspace {
    /// Flushes the memtables of this keyspace to tables.
    ///
    /// # Errors
    /// `ReadOnly`, `Closed`, `NoSuchKeyspace`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("k", "v")?;
    /// db.flush()?;
    /// assert_eq!(db.stats().keyspaces[0].entries, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn flush(&self) -> Result<()> {
        self.check_open()?;
        let _awaited = self.core().committer.workers.await_flush();
        background::flush_keyspace(self.core(), &self.state)
    }

    /// Flushes the memtables, then compacts the tables of a range down to the bottom level. Deleted and
    /// overwritten entries in the range then take no more space, unless a snapshot needs them. Returns when
    /// all of this is done, and the replaced tables are removed. A range, a cursor or a copy of the store
    /// that still reads them keeps them. Tables of a keyspace with
    /// [`CompactionStrategy::Fifo`](crate::options::CompactionStrategy::Fifo) are never compacted together.
    ///
    /// Writes and other compactions go on meanwhile, and the free background threads help. A table of the
    /// last level stays as it is if it has nothing to drop, was written with the present options, and the
    /// keyspace has neither a filter nor a fold.
    ///
    /// Small keyspaces share files. Each such file that has a replaced table is copied without it, whichever
    /// keyspace that was of.
    ///
    /// [Long values](crate#long-values) of the range may lie in many value tables. Each of them that has a
    /// dead value is rewritten whole. So is each that was a segment of the log, if it holds anything besides
    /// its live long values, and if its smallest and largest key enclose a part of the range. With random
    /// keys, the first `compact` of a narrow range may thus rewrite all long values.
    ///
    /// # Errors
    /// `ReadOnly`, `Closed`, `NoSuchKeyspace`, `Io`. `Corruption`, `MissingFile` or `Unsupported` if a table
    /// cannot be read.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("a", "1")?;
    /// db.delete("a")?;
    /// db.compact(..)?;
    /// assert_eq!(db.approximate_size(..)?, 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias("compact_range", "major_compact"))]
    pub fn compact(&self, range: impl KeyRange) -> Result<()> {
        self.compact_with_progress(range, |_, _| {})
    }

    /// Like [`compact`](Keyspace::compact). Calls `progress` at the start and after each step, with the bytes
    /// of tables that are done, and with those of all.
    ///
    /// # Errors
    /// Those of [`compact`](Keyspace::compact).
    pub fn compact_with_progress(
        &self,
        range: impl KeyRange,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<()> {
        self.compact_tables(&range.bounds(), &mut progress)?;
        background::rebundle_all(self.core())
    }

    /// The same, but the replaced tables stay in their bundles.
    fn compact_tables(&self, bounds: &Bounds, progress: &mut dyn FnMut(u64, u64)) -> Result<()> {
        self.check_open()?;
        background::flush_keyspace(self.core(), &self.state)?;
        background::compact_range(self.core(), &self.state, bounds, &mut |done, all| {
            progress(done, all);
            true
        })
    }

    /// Stops the background compactions of this keyspace, until
    /// [`resume_compaction`](Keyspace::resume_compaction) or the close of the store. Interrupts those that
    /// are running, unless they end within a tenth of a second. Flushes go on, and so does
    /// [`compact`](Keyspace::compact). Writers do not wait for compactions meanwhile, so each flush adds a
    /// run that reads must search. This suits a bulk load. A [FIFO
    /// limit](crate::options::CompactionStrategy::Fifo) still holds.
    ///
    /// # Errors
    /// `Invalid` in a store with a size limit, which needs compactions to keep it. `NoSuchKeyspace`,
    /// `Closed`.
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// db.pause_compaction()?;
    /// (0..1000u32).try_for_each(|i| db.put(i.to_le_bytes(), "loaded"))?;
    /// db.compact_all()?;
    /// db.resume_compaction()?;
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn pause_compaction(&self) -> Result<()> {
        self.set_compaction_paused(true)?;
        drop(self.state.claims.interrupt_and_claim_all());
        Ok(())
    }

    /// Lets background work compact this keyspace again. If many runs have piled up, writers wait until it
    /// has caught up.
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `Closed`.
    pub fn resume_compaction(&self) -> Result<()> {
        self.set_compaction_paused(false)
    }

    /// Drops the tables below L0 that lie wholly within a range, which frees their space at once. Which keys
    /// that deletes is not specified, but each key keeps its value or loses it whole. So with a merge
    /// operator, a table stays if newer entries overlap it. Snapshots lose those keys too, and transactions
    /// do not learn of it. Use [`delete_range`](Keyspace::delete_range) as well to delete all keys of the
    /// range.
    ///
    /// The drop [bypasses the log](crate#changes-that-bypass-the-log): it flushes the keyspace, and all
    /// earlier writes are durable before it is.
    ///
    /// # Errors
    /// `Invalid` in a store with a size limit. `ReadOnly`, `NoSuchKeyspace`, `Closed`, `Io`.
    #[doc(alias = "delete_file_in_range")]
    pub fn drop_tables(&self, range: impl KeyRange) -> Result<()> {
        self.check_open().and_then(|()| self.check_range_deletes())?;
        if self.handle.has_limit() {
            return Err(Error::invalid(
                "drop_tables",
                "a store with a size limit counts its keys; delete the range",
            ));
        }
        background::drop_tables(self.core(), &self.state, &range.bounds())
    }
}

/// # Flush and compact all keyspaces
///
/// Background work does both by itself. Use [`compact_all`](Db::compact_all) to free space at once.
impl Db {
    /// Flushes all memtables of all keyspaces to tables.
    ///
    /// # Errors
    /// `ReadOnly`, `Closed`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.put("k", "v")?;
    /// db.flush()?;
    /// assert_eq!(db.stats().memtable_bytes, 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn flush(&self) -> Result<()> {
        let core = self.core();
        core.store.health.check_writable()?;
        let _awaited = core.committer.workers.await_flush();
        background::flush_keyspaces(core, &core.all_keyspaces())
    }

    /// [Compacts](Keyspace::compact) all keys of all keyspaces. `db.compact(..)` covers only the default
    /// keyspace.
    ///
    /// # Errors
    /// Those of [`Keyspace::compact`].
    pub fn compact_all(&self) -> Result<()> {
        self.for_each_keyspace(|keyspace| keyspace.compact_tables(&Bounds::all(), &mut |_, _| {}))?;
        background::rebundle_all(self.core())
    }

    /// Helps with the flushes and compactions that are due, until none is due or running. That includes those
    /// which otherwise wait for a pause in the writes. Returns `false` if `timeout` has passed first. A
    /// compaction that this thread has begun is finished all the same.
    ///
    /// # Errors
    /// Those of [`step_background`](Db::step_background).
    pub fn wait_for_compaction(&self, timeout: Duration) -> Result<bool> {
        let (core, began) = (self.core(), Instant::now());
        core.store.health.check_open()?;
        core.all_keyspaces().iter().for_each(|keyspace| keyspace.note_rest(core.store.env.monotonic()));
        core.timing.activity.note_newest(core.committer.visible(), core.store.env.monotonic());
        core.timing.activity.note_rest();
        let is_running = || {
            let all = core.all_keyspaces();
            // An estimate may make a compaction due.
            std_try_lock(&core.locks.counting).is_none()
                || core.store.disk.is_at(Work::Freeing)
                || all.iter().any(|one| !one.claims.running().is_empty() || !one.sealed().is_empty())
        };
        loop {
            let was_running = is_running();
            if !background::step(core)? {
                if !was_running && !is_running() {
                    core.remove_replaced();
                    return Ok(true);
                }
                std::thread::sleep(Duration::from_millis(2));
            }
            if began.elapsed() > timeout {
                return Ok(false);
            }
        }
    }

    /// Does one piece of background work. Only needed if the environment leaves that work to the caller
    /// ([`Background::Stepped`](crate::env::Background::Stepped)). Returns whether there was any.
    ///
    /// # Errors
    /// `ReadOnly` or `Closed` if the store accepts no writes. Otherwise the error of the work. The store is
    /// then read-only, unless only a table did not fit on the disk.
    pub fn step_background(&self) -> Result<bool> {
        self.core().store.health.origin.check()?;
        let core = self.core();
        // Scrubbing is no part of `step`, which writers call while they wait.
        Ok(background::step(core)? || (core.committer.workers.stepped && background::scrub_step(core)))
    }

    /// [Pauses](Keyspace::pause_compaction) the compactions of all keyspaces that exist now.
    ///
    /// # Errors
    /// `Invalid` in a store with a size limit. `Closed`.
    pub fn pause_compaction(&self) -> Result<()> {
        self.for_each_keyspace(Keyspace::pause_compaction)
    }

    /// [Resumes](Keyspace::resume_compaction) the compactions of all keyspaces.
    ///
    /// # Errors
    /// `Closed`.
    pub fn resume_compaction(&self) -> Result<()> {
        self.for_each_keyspace(Keyspace::resume_compaction)
    }

    /// Limits the bytes a second that all compactions of the store write together, until it is closed. That
    /// leaves the device to readers. Flushes do not count, and [`compact`](Keyspace::compact) does. Writers
    /// are slowed if compactions fall behind. `None`, the default, is no limit.
    ///
    /// The limit is lifted while the store frees space on a full disk. If the store [shares its
    /// limit](crate::Builder::compaction_rate), this changes it for all.
    ///
    /// # Errors
    /// `Invalid` below 64 KiB. `Closed`.
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// db.set_compaction_rate(Some(100 << 20))?;
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias = "rate_limiter")]
    pub fn set_compaction_rate(&self, bytes_per_second: Option<u64>) -> Result<()> {
        self.core().store.health.check_open()?;
        self.core().compaction_rate.set(bytes_per_second)
    }

    fn for_each_keyspace(&self, change: fn(&Keyspace) -> Result<()>) -> Result<()> {
        self.core().all_keyspaces().into_iter().try_for_each(|state| {
            match change(&Keyspace::new(self.handle.clone(), state)) {
                Err(Error::NoSuchKeyspace { .. }) => Ok(()),
                changed => changed,
            }
        })
    }
}
