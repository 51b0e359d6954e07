//! Pauses and resumes the compactions of background work.

use super::{Db, Keyspace};
use crate::error::{Error, Result};
use crate::sync::std_lock;

impl Keyspace {
    /// Stops the background compactions of this keyspace, until [`resume_compaction`](Keyspace::resume_compaction) or the close of the
    /// store. Waits for one that is running. Flushes go on, and so does [`compact`](Keyspace::compact). Writers do not wait for
    /// compactions meanwhile, so each flush adds a run that reads must search. This suits a bulk load.
    ///
    /// # Errors
    /// `Invalid` in a store with a size limit, which needs compactions to keep it. `NoSuchKeyspace`, `Closed`.
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// db.pause_compaction()?;
    /// (0..1000u32).try_for_each(|i| db.put(i.to_le_bytes(), "loaded"))?;
    /// db.compact(..)?;
    /// db.resume_compaction()?;
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn pause_compaction(&self) -> Result<()> {
        if self.handle.has_limit() {
            return Err(Error::invalid(
                "pause_compaction",
                "a store with a size limit needs its compactions",
            ));
        }
        self.set_paused(true)?;
        drop(std_lock(&self.state.compacting));
        Ok(())
    }

    /// Lets background work compact this keyspace again. If many runs have piled up, writers wait until it has caught up.
    ///
    /// # Errors
    /// `NoSuchKeyspace`, `Closed`.
    pub fn resume_compaction(&self) -> Result<()> {
        self.set_paused(false)
    }

    fn set_paused(&self, yes: bool) -> Result<()> {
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

    fn for_each_keyspace(&self, change: fn(&Keyspace) -> Result<()>) -> Result<()> {
        self.core().all_keyspaces().into_iter().try_for_each(|state| {
            match change(&Keyspace::new(self.handle.clone(), state)) {
                Err(Error::NoSuchKeyspace { .. }) => Ok(()),
                changed => changed,
            }
        })
    }
}
