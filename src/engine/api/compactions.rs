//! Steers the compactions of background work: pauses them, waits for them, and drops tables without one.

use super::{Db, Keyspace};
use crate::background;
use crate::error::{Error, Result};
use crate::read::KeyRange;
use crate::sync::{std_lock, std_try_lock};
use std::time::{Duration, Instant};

impl Keyspace {
    /// The bytes of the tables that the next compaction takes, if one is due or running. More may be due after it.
    pub fn compaction_due(&self) -> Option<u64> {
        if self.core().is_inherited() {
            return None;
        }
        let _survey = self.core().survey();
        background::compaction_due(self.core(), &self.state)
    }

    /// Drops the tables below L0 that lie wholly within a range, which frees their space at once. Which keys that deletes is not
    /// specified, but each key keeps its value or loses it whole. So with a merge operator, a table stays if newer entries overlap it.
    /// Snapshots lose those keys too, and transactions do not learn of it. Use [`delete_range`](Keyspace::delete_range) as well to delete
    /// all keys of the range.
    ///
    /// The drop [bypasses the log](crate#changes-that-bypass-the-log): it flushes the keyspace, and all earlier writes are durable before it is.
    ///
    /// # Errors
    /// `Invalid` if a fold does not [allow](crate::Fold::allows_range_deletes) it, and in a store with a size limit. `ReadOnly`, `NoSuchKeyspace`, `Closed`, `Io`.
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

    /// Stops the background compactions of this keyspace, until [`resume_compaction`](Keyspace::resume_compaction) or the close of the
    /// store. Interrupts those that are running, unless they end within a tenth of a second.
    /// Flushes go on, and so does [`compact`](Keyspace::compact). Writers do not wait for
    /// compactions meanwhile, so each flush adds a run that reads must search. This suits a bulk load. A
    /// [FIFO limit](crate::CompactionStrategy::Fifo) still holds.
    ///
    /// # Errors
    /// `Invalid` in a store with a size limit, which needs compactions to keep it. `NoSuchKeyspace`, `Closed`.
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

    /// Lets background work compact this keyspace again. If many runs have piled up, writers wait until it has caught up.
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `Closed`.
    pub fn resume_compaction(&self) -> Result<()> {
        self.set_compaction_paused(false)
    }

    /// Pauses or resumes compactions, and does not wait for one that is running.
    ///
    /// # Errors
    /// Those of [`pause_compaction`](Keyspace::pause_compaction).
    pub fn set_compaction_paused(&self, yes: bool) -> Result<()> {
        if yes && self.handle.has_limit() {
            return Err(Error::invalid(
                "pause_compaction",
                "a store with a size limit needs its compactions",
            ));
        }
        self.check_open()?;
        let core = self.core();
        let _ddl = std_lock(&core.locks.ddl);
        self.state.pause(yes);
        core.committer.backpressure.progress.signal();
        core.committer.workers.wake();
        Ok(())
    }
}

impl Db {
    /// Helps with the flushes and compactions that are due, until none is due or running. That includes those which otherwise wait for
    /// a pause in the writes. Returns `false` if `timeout` has passed first. A compaction that this thread has begun is finished all the same.
    ///
    /// # Errors
    /// Those of [`step_background`](Db::step_background).
    pub fn wait_for_compaction(&self, timeout: Duration) -> Result<bool> {
        let (core, began) = (self.core(), Instant::now());
        core.store.health.check_open()?;
        core.all_keyspaces().iter().for_each(|keyspace| keyspace.note_rest(core.store.env.monotonic()));
        let is_running = || {
            let all = core.all_keyspaces();
            // An estimate may make a compaction due.
            std_try_lock(&core.locks.counting).is_none()
                || std_try_lock(&core.reserve.attempts.running).is_none()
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

    /// Limits the bytes a second that all merges of the store write together, until it is closed. That leaves the device to readers.
    /// Flushes do not count, and [`compact`](Keyspace::compact) does. Writers are slowed if merges fall behind. `None`, the default, is no limit.
    ///
    /// The limit is lifted while the store frees space on a full disk. If the store [shares its limit](crate::Builder::compaction_rate),
    /// this changes it for all.
    ///
    /// # Errors
    /// `Invalid` below 64 KiB. `Closed`.
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// db.set_compaction_rate(Some(100 << 20))?;
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn set_compaction_rate(&self, bytes_per_second: Option<u64>) -> Result<()> {
        self.core().store.health.check_open()?;
        self.core().compaction_rate.set(bytes_per_second)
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

    /// [Compacts](Keyspace::compact) all keys of all keyspaces. `db.compact(..)` covers only the default keyspace.
    ///
    /// # Errors
    /// Those of [`Keyspace::compact`].
    pub fn compact_all(&self) -> Result<()> {
        self.for_each_keyspace(|keyspace| keyspace.compact(..))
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
