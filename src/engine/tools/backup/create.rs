//! Adds a generation of an open store to a directory of backups.
//!
//! 1. The state of the store is captured at one [`Moment`], as for a checkpoint.
//! 2. The log is checked and copied. From then on the store may remove its segments again.
//! 3. The tables that are missing from the pool (the files that all generations share) are copied and checked. A MANIFEST with
//!    the captured state is added.
//! 4. The catalog is written.

use super::adding::{BackupReport, NewGeneration};
use super::catalog::{Catalog, Files, Head, NO_NODE};
use super::checksums::{self, Checksums};
use super::digest::Content;
use super::identity::Identity;
use crate::api::Db;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fs::filename::{CHANGES, CURRENT, FileName, KEY_FILES};
use crate::fs::{Env, foreign};
use crate::key_file;
use crate::manifest::{self, DataFile, StoreState};
use crate::options::Recovery;
use crate::store::{Core, known_log};
use crate::sync::std_lock;
use crate::tools::checkpoint::{KeepLog, Moment, resting_keys};
use crate::tools::verify::verify_log;
use crate::wal;
use std::path::{Path, PathBuf};

impl Db {
    /// Adds a generation to the [backups](crate::Backups) in the directory `to`, which is created if it is missing. The generation
    /// captures the store's state at the start of the call, or the moment that a [reader](Db::open_reader) sees,
    /// and is durable when the call returns. Reads continue, and writers
    /// pause only briefly.
    ///
    /// Only the tables and the part of the log that the directory lacks are copied, and each is checked for damage. No file is linked,
    /// so damage to the store does not reach the backup. The store remembers its [identity](crate::Generation::identity), and the
    /// checksums of its tables, so that the next backup need not read them. A store that was opened read-only remembers nothing: see
    /// [`backup_for`](Db::backup_for).
    ///
    /// After an error or a crash, all earlier generations are intact, and the new one is complete or absent.
    ///
    /// # Errors
    /// `NotEmpty` if `to` holds files but is not a directory of backups. `Corruption` or `MissingFile` if a file to be copied
    /// is damaged. `ReadOnly` after a failure of the store: reopen the store read-only to back it up. `Closed`. `Io`, also if
    /// another call uses the directory.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let path = |name| dir.path().join(name);
    /// use esker::{Db, tools::Backups};
    /// let db = Db::open(path("store"))?;
    /// db.put("k", "monday")?;
    /// let monday = db.backup(path("backups"))?.generation;
    /// db.put("k", "tuesday")?;
    /// db.backup(path("backups"))?;
    ///
    /// Backups::open(path("backups"))?.restore(Some(monday.number), path("restored"))?;
    /// assert_eq!(Db::open(path("restored"))?.get("k")?.unwrap(), "monday");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn backup(&self, to: impl AsRef<Path>) -> Result<BackupReport> {
        let core = self.core();
        backup(core, to.as_ref(), &core.store.dir, !core.read_only)
    }

    /// Like [`backup`](Db::backup), but records the generation as a backup of the store in `origin`. `self` must be open
    /// read-only. It must be either `origin` itself, perhaps as a [reader](Db::open_reader), or a checkpoint of `origin` that was never
    /// opened for writing. Either way, you can back up a store that another program has open.
    ///
    /// The generation has the path and the identity of `origin`. The identity and the checksums are remembered there, in the files
    /// `STORE-ID` and `CHECKSUMS`.
    ///
    /// # Errors
    /// Those of [`backup`](Db::backup). `Invalid` if this store was opened for writing. `NotEmpty` if `origin` is a store of
    /// another engine.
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
    pub fn backup_for(&self, origin: impl AsRef<Path>, to: impl AsRef<Path>) -> Result<BackupReport> {
        let core = self.core();
        if !core.read_only {
            return Err(Error::invalid("backup_for", "open the store read-only, or use `backup`"));
        }
        let origin = absolute(&*core.store.env, origin.as_ref())?;
        foreign::refuse_at(&*core.store.env, &origin)?;
        backup(core, to.as_ref(), &origin, true)
    }
}

pub(super) fn absolute(env: &dyn Env, path: &Path) -> Result<PathBuf> {
    let path = env.absolute(path).map_err(|error| Error::io(path, "find", error))?;
    Ok(path.components().collect())
}

fn backup(core: &Core, to: &Path, origin: &Path, remembers: bool) -> Result<BackupReport> {
    let (env, health) = (&*core.store.env, &core.store.health);
    if core.read_only { health.check_open() } else { health.check_writable() }?;
    let _still = core.hold_still();
    let new = NewGeneration::begin(core.store.env.clone(), &absolute(env, to)?, &[])?;
    let created_millis = env.now_millis();
    let identity = Identity::next(env, origin, remembers, |id| new.backups.last_count(id));
    let (known, found) = (Checksums::read(env, origin), Checksums::default());
    let mut run = Run { core, env, new: &new, known, found, files: Files::new() };
    let seqno = run.copy_store()?;
    let store = absolute(env, origin)?.to_string_lossy().into_owned();
    let head = Head { number: new.number, created_millis, seqno, store, identity, ..Head::default() };
    let report = new.complete(&Catalog::new(head, [(NO_NODE.to_owned(), run.files)].into()))?;
    // The generation is complete. The rest only saves space and time.
    let must_remember = remembers && run.found != run.known && health.check_open().is_ok();
    let remembered = if must_remember { run.found.write(env, origin) } else { Ok(()) };
    if let Err(error) = remembered.and(new.backups.sweep(None)) {
        core.store.events.report(&error);
    }
    Ok(report)
}

/// A backup of a store in progress.
struct Run<'a> {
    core: &'a Core,
    env: &'a dyn Env,
    new: &'a NewGeneration,
    /// `known` holds the table digests that the store saved earlier. `found` holds the digests of this generation's tables.
    known: Checksums,
    found: Checksums,
    /// The files of this generation.
    files: Files,
}

impl Run<'_> {
    /// Adds all files of the store to the pool. Returns the sequence number of the last write.
    fn copy_store(&mut self) -> Result<u64> {
        let core = self.core;
        let (state, seqno, keys) =
            if core.read_only { self.copy_resting_log()? } else { self.copy_live_log()? };
        self.add_ledger_and_keys(&keys)?;
        for file in state.files() {
            // After the store was closed, another process may remove its files.
            core.store.health.check_open()?;
            let DataFile::Table(table) = file;
            let (key, name) = (checksums::key(&state, table), file.name().to_string());
            let check = || core.caches.tables.slot(table).table()?.verify();
            match self.known.0.get(&key).and_then(|digest| self.new.known(&name, file.len(), *digest)) {
                Some(shared) => _ = self.files.insert(name.clone(), vec![shared]),
                None => self.add(&name, &core.store.versions.path(file), file.len(), check)?,
            }
            self.found.0.extend(self.files[&name].first().map(|whole| (key, whole.digest)));
        }
        // The MANIFEST of a read-only store may have fields that this version does not know. So it is copied as it is.
        let dir = if core.read_only { core.store.dir.clone() } else { self.new.incoming.clone() };
        if core.read_only {
            core.store.versions.verify()?
        } else {
            manifest::write_store(self.env, &dir, &keys, &state)?
        }
        let current =
            manifest::read_current(self.env, &dir)?.ok_or_else(|| Error::NoStore { path: dir.clone() })?;
        for name in [FileName::Manifest(current).to_string(), CURRENT.to_owned()] {
            self.add_whole(&name, &dir.join(&name))?;
        }
        core.store.health.check_open().map(|()| seqno)
    }

    fn add_ledger_and_keys(&mut self, keys: &Keys) -> Result<()> {
        let (ledger, dir) = (std_lock(&self.core.retention).for_a_copy(), &self.new.incoming);
        ledger.write(self.env, dir, keys)?;
        key_file::save(self.env, dir, keys)?;
        let key_files = KEY_FILES.into_iter().filter(|_| keys.is_encrypted());
        ledger
            .has_file()
            .then_some(CHANGES)
            .into_iter()
            .chain(key_files)
            .try_for_each(|name| self.add_whole(name, &dir.join(name)))
    }

    /// Captures the state of a writable store, and copies its log.
    fn copy_live_log(&mut self) -> Result<(StoreState, u64, Keys)> {
        let (_keep, dir) = (KeepLog::new(self.core), &self.core.store.dir);
        let Moment { state, segments, seqno, keys } = Moment::of(self.core)?;
        let numbers: Vec<u64> = segments.iter().map(|(number, _)| *number).collect();
        wal::replay(
            self.core.store.log_files(),
            &numbers,
            Recovery::Absolute,
            &known_log(&state),
            &mut |_, _, _| Ok(()),
        )?;
        for (number, len) in segments {
            let name = FileName::Wal(number);
            self.add(&name.to_string(), &name.path(dir), len, || Ok(()))?;
        }
        Ok((state, seqno, keys))
    }

    /// Copies the log of a store that was opened read-only. Verifies the log again, because the store may have been opened long
    /// ago.
    fn copy_resting_log(&mut self) -> Result<(StoreState, u64, Keys)> {
        verify_log(self.core)?;
        let (state, dir) = (self.core.store.versions.state(), &self.core.store.dir);
        for number in wal::list(self.env, dir)?.into_iter().filter(|&number| number >= state.oldest_wal) {
            let name = FileName::Wal(number);
            self.add_whole(&name.to_string(), &name.path(dir))?;
        }
        Ok((state, self.core.committer.visible(), resting_keys(self.core)?))
    }

    fn add_whole(&mut self, name: &str, path: &Path) -> Result<()> {
        let len = self.env.file_len(path).map_err(|error| Error::io(path, "look at", error))?;
        self.add(name, path, len, || Ok(()))
    }

    /// Adds the first `len` bytes of a file to the generation. See [`NewGeneration::add`].
    fn add(&mut self, name: &str, path: &Path, len: u64, check: impl FnOnce() -> Result<()>) -> Result<()> {
        let file = self
            .env
            .open(path)
            .map_err(|error| Error::of_needed(path, "open", error, "the backup needs it"))?;
        let pieces = self.new.add(name, Content::of(&*file, path, len), check)?;
        self.files.insert(name.to_owned(), pieces);
        Ok(())
    }
}
