//! The methods of [`Db`] for layers.

use crate::Keyspace;
use crate::api::{Db, TableFiles};
use crate::background;
use crate::batch::WriteBatch;
use crate::error::{Error, Result};
use crate::tools::backup::create::backup_of_origin;
use crate::tools::{BackupPlace, BackupReport};
use std::path::{Path, PathBuf};

#[doc(hidden)]
impl Db {
    /// Like [`ingest_batch`](Db::ingest_batch), and calls `before_pause` once the tables are built. From then
    /// until this returns, other writes may have to wait for several syncs. An event loop can hold its writes
    /// back meanwhile.
    ///
    /// # Errors
    /// Those of [`ingest_batch`](Db::ingest_batch).
    pub fn ingest_batch_with(&self, batch: &WriteBatch, before_pause: impl FnOnce()) -> Result<()> {
        self.ingest_unsorted(batch, Box::new(before_pause))
    }

    /// Like [`backup`](Db::backup), but records the generation as a backup of the store in `origin`. `self`
    /// must be open read-only. It must be either `origin` itself, perhaps as a [reader](Db::open_reader), or
    /// a checkpoint of `origin` that was never opened for writing. Either way, you can back up a store that
    /// another program has open.
    ///
    /// The generation has the path and the identity of `origin`. The identity and the checksums are
    /// remembered there, in the files `STORE-ID` and `CHECKSUMS`.
    ///
    /// # Errors
    /// Those of [`backup`](Db::backup). `Invalid` if this store was opened for writing. `NotEmpty` if
    /// `origin` is a store of another engine.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = |name| dir.path().join(name);
    /// use esker::{Db, tools::Backups};
    /// let db = Db::open(path("store"))?;
    /// db.put("k", "v")?;
    /// db.checkpoint(path("checkpoint"))?;
    ///
    /// let checkpoint = Db::builder().read_only(true).open(path("checkpoint"))?;
    /// let generation = checkpoint.backup_for(path("store"), path("backups"))?.generation;
    /// assert!(generation.store.ends_with("store"));
    ///
    /// Backups::open(path("backups"))?.restore(None, path("restored"))?;
    /// assert_eq!(Db::open(path("restored"))?.get("k")?.unwrap(), "v");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn backup_for(&self, origin: impl AsRef<Path>, to: impl Into<BackupPlace>) -> Result<BackupReport> {
        let core = self.core();
        if !core.read_only {
            return Err(Error::invalid("backup_for", "open the store read-only, or use `backup`"));
        }
        backup_of_origin(core, origin.as_ref(), to.into())
    }

    /// Like [`ingest_files_in`](Db::ingest_files_in), but never replaces or deletes a pair, even one that is
    /// written meanwhile.
    ///
    /// # Errors
    /// Those of [`ingest_files_in`](Db::ingest_files_in). `Invalid` if two files of a keyspace overlap, or if
    /// it has a key within the range of a file.
    pub fn ingest_files_in_gaps(&self, parts: &[(&Keyspace, &[PathBuf])]) -> Result<u64> {
        let mut surveys = Vec::new();
        for (keyspace, paths) in parts {
            let files = TableFiles::survey(keyspace, paths.iter().map(PathBuf::as_path))?;
            files.check(|_| false)?;
            surveys.push((keyspace, files));
        }
        let check = || surveys.iter().try_for_each(|(keyspace, files)| files.check_gaps(keyspace));
        // This only saves the work of copying.
        check()?;
        self.ingest_parts(parts, check)
    }

    /// Whether a write would have to wait or be slowed because flushes or compactions are behind. A thread
    /// that must not block can check this before it writes, and leave the waiting to another thread; see
    /// [`keep_step`](Db::keep_step).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// assert!(!db.is_stalled());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn is_stalled(&self) -> bool {
        self.core().committer.backpressure.is_stalling()
    }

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
