//! The methods that only Esker's other crates need. They stand last in the documentation of each handle.

use crate::api::{Builder, Db, Keyspace};
use crate::background;
use crate::batch::WriteBatch;
use crate::error::{Error, Result};
use crate::options::{Durability, TableIo};
use crate::read::{Bounds, Reach, Search};
use crate::sync::std_lock;
use crate::write::committer::Until;
use crate::write::{Commit, WriteOptions};

/// # For layers
///
/// Esker's server and its layer for RocksDB need these. Most programs do not.
impl Db {
    /// Leaves `bytes` of the [memory budget](crate::Builder::memory_budget) to your program, for a cache of
    /// its own, until the next call. The store's cache shrinks by as much, but by at most a quarter of the
    /// budget. The cache of a [pool](crate::memory::Pool) keeps its size.
    pub fn lend_memory(&self, bytes: usize) {
        let core = self.core();
        if !core.is_inherited() {
            let bytes = bytes.min(core.settings.memory_budget / 4);
            core.caches.lent_bytes.store(bytes, std::sync::atomic::Ordering::Relaxed);
            core.share_memory(false);
        }
    }

    /// Sleeps for the delay that a write of `bytes` bytes would get while flushes or compactions are behind:
    /// at most 10 milliseconds. Returns at once if writes are stopped completely instead of slowed. Writes
    /// with [`WriteOptions::no_stall`] are never slowed, so their callers should call this to let background
    /// work keep up.
    ///
    /// # Errors
    /// None, unless the environment leaves background work to the caller
    /// ([`Background::Stepped`](crate::env::Background::Stepped)). Then this call does a piece of that work
    /// instead of waiting, and returns its errors.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// if db.is_stalled() {
    ///     db.keep_step(100)?;
    /// }
    /// use esker::{Writable, WriteOptions};
    /// db.with(WriteOptions::default().no_stall(true)).put("k", "v")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keep_step(&self, bytes: usize) -> Result<()> {
        let core = self.core();
        core.store.health.origin.check()?;
        core.committer.backpressure.wait_if_slowed(bytes, &|| background::step(core))
    }
}

/// # For layers
///
/// Esker's server and its layer for RocksDB need these. Most programs do not.
impl Keyspace {
    /// The bytes of the tables that the next compaction takes, if one is due or running. More may be due
    /// after it.
    pub fn compaction_due(&self) -> Option<u64> {
        if self.core().is_inherited() {
            return None;
        }
        let _survey = self.core().survey();
        background::compaction_due(self.core(), &self.state)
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

    /// Call this after a read of `key`, or of any keys if that is `None`. If the read may have seen a synced
    /// write that was [submitted](Db::submit) and is not durable yet, this begins its sync. The answer to the
    /// read should then wait for the handle.
    pub fn pending_sync(&self, key: Option<&[u8]>) -> Option<Commit> {
        let committer = &self.core().committer;
        let seqnos = committer.hidden.submitted();
        if seqnos.is_empty() || self.core().is_inherited() {
            return None;
        }
        let is_concerned = self.state.with_read_state(|state| match key {
            Some(key) => state.may_have_written(Reach::Keys(&[key]), &seqnos, Search::Short),
            None => state.may_have_written(Reach::Within(&Bounds::all()), &seqnos, Search::Short),
        });
        is_concerned.then(|| Commit::barrier(committer, Durability::Synced))
    }

    /// Like [`Db::submit`], for a batch that rests on keys of this keyspace which a [size
    /// limit](Builder::in_memory_limited) may take at any time. To write an [owner](Builder::key_owner) of
    /// parts, name the owner if you have read it, and the first new part. In a store without a limit, and for
    /// an empty batch, `needed` has no effect.
    ///
    /// # Errors
    /// `Conflict` if one of the `needed` keys is absent, has expired, or is a part whose owner has gone.
    /// Nothing is written then. Those of [`Db::submit`].
    pub fn submit_if_kept(
        &self,
        batch: &WriteBatch,
        needed: &[&[u8]],
        options: WriteOptions,
    ) -> Result<Commit> {
        let (core, handle) = (self.core(), &self.handle);
        let ops = batch.checked(core.id)?;
        let options = options.or_durability(|| handle.durability_of(&ops));
        let committed = match &handle.limit {
            _ if batch.is_empty() => core.store.health.check_writable().map(|()| None)?,
            Some(limit) => Some(handle.admitted(&ops, options, || {
                limit.write_if_kept(core, &ops, (&self.state, needed), options)
            })?),
            None => Some(self.run_write(None, &ops, options, Until::Visible)?),
        };
        Ok(Commit::submitted(&core.committer, committed, options))
    }
}

/// # For layers
///
/// Esker's server and its layer for RocksDB need these. Most programs do not.
impl Builder {
    /// Makes a store with a [size limit](Builder::in_memory_limited) treat several keys as one. `owner_of`
    /// returns the key that a key is a *part* of, in the same keyspace, or `None` for an ordinary key. A part
    /// cannot own parts.
    ///
    /// A part is never evicted alone, and its use is a use of its owner. Once the owner is evicted, is
    /// deleted or has expired, the next write deletes its parts. So write the parts first, and then the
    /// owner: parts that still wait for one stay. A write fails with [`Error::Full`] if an owner and its
    /// parts, with all parts that wait, would exceed the limit. Beside other writers, write the owner with
    /// [`submit_if_kept`](Keyspace::submit_if_kept).
    ///
    /// ```
    /// use esker::memory::Eviction;
    /// use esker::Db;
    /// // `film#1` and `film#2` are parts of `film`.
    /// let builder = Db::builder().key_owner(|key| Some(&key[..key.iter().position(|&byte| byte == b'#')?]));
    /// let cache = builder.in_memory_limited(1 << 20, Eviction::LeastRecentlyUsed)?;
    /// cache.put("film#1", [0; 1000])?;
    /// cache.put("film", "1 part")?;
    /// for i in 0..5000 {
    ///     cache.put(format!("other {i}"), [0; 1000])?;
    ///     assert!(cache.contains_key("film")?);
    /// }
    /// assert!(cache.contains_key("film#1")?);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn key_owner(mut self, owner_of: fn(&[u8]) -> Option<&[u8]>) -> Self {
        self.settings.key_owner = Some(owner_of);
        self
    }

    /// How the log is written, whatever [`table_io`](Builder::table_io) says. RocksDB has one option for
    /// each.
    pub fn log_io(mut self, log_io: TableIo) -> Self {
        self.settings.log_io = Some(log_io);
        self
    }

    /// Leaves it to the operating system when [`Buffered`](Durability::Buffered) writes reach the
    /// device, as RocksDB does.
    pub fn without_timed_syncs(mut self) -> Self {
        self.settings.syncs_on_time = false;
        self
    }

    /// Whether the builder has a [key](Builder::encryption_key).
    pub fn has_encryption_key(&self) -> bool {
        self.settings.master_key.is_some()
    }
}
