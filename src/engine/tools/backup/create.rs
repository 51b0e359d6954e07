//! Adds a generation of an open store to a directory of backups.
//!
//! 1. The state of the store is captured at one [`Moment`], as for a checkpoint.
//! 2. The log is checked and copied. From then on the store may remove its segments again.
//! 3. The tables that are missing from the pool (the files that all generations share) are copied and
//!    checked. A MANIFEST with the captured state is added.
//! 4. The catalog is written.

use super::adding::{BackupReport, NewGeneration};
use super::archive;
use super::catalog::{Catalog, Files, Head, NO_NODE};
use super::checksums::{self, Checksums};
use super::digest::Content;
use super::generations::Backups;
use super::identity::IdentityFile;
use super::place::BackupPlace;
use super::pool::Stored;
use super::steady::SteadyFile;
use super::storage::Storage;
use crate::api::Db;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fs::filename::{CHANGES, CURRENT, FileName, KEY_FILES, PROGRAM_OPTIONS};
use crate::fs::memory_env::{DIRECTORY, MemoryEnv};
use crate::fs::{Env, foreign};
use crate::key_file;
use crate::manifest::{self, DataFile, StoreState};
use crate::options::Recovery;
use crate::store::{Core, known_log};
use crate::tools::checkpoint::{KeepLog, Moment, copy_manifest, resting_keys, sync_resting};
use crate::tools::verify::verify_log;
use crate::wal;
use esker_table::ByteSource;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

/// So many segments of the log are opened before they are copied. The store can then remove them, however
/// slow the copy is.
const OPEN_SEGMENTS: usize = 64;

/// # Back up once
impl Db {
    /// Adds a generation to the [backups](crate::tools::Backups) in `to`: a [bucket](BackupPlace), or a
    /// directory, which is created if it is missing. The generation captures the store's state at the start
    /// of the call, or the moment that a [reader](Db::open_reader) sees, and is durable when the call
    /// returns. Reads continue, and writers pause only briefly. On Linux, a reader also syncs the store's
    /// log.
    ///
    /// Only the tables and the part of the log that the directory lacks are copied, and each is checked for
    /// damage. No file is linked, so damage to the store does not reach the backup. The store remembers its
    /// [identity](crate::tools::Generation::identity), and the checksums of its tables, so that the next
    /// backup need not read them. A store that was opened read-only remembers nothing.
    ///
    /// After an error or a crash, all earlier generations are intact, and the new one is complete or absent.
    ///
    /// # Errors
    /// `NotEmpty` if `to` holds files but is not a directory of backups. `Corruption` or `MissingFile` if a
    /// file to be copied is damaged. `ReadOnly` after a failure of the store: reopen the store read-only to
    /// back it up. `Closed`. `Io`, also if another call uses the directory.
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
    pub fn backup(&self, to: impl Into<BackupPlace>) -> Result<BackupReport> {
        let core = self.core();
        backup(core, to.into(), &core.store.dir, !core.read_only, None)
    }
}

/// Does the work of [`Db::backup_for`].
pub(crate) fn backup_of_origin(core: &Core, origin: &Path, to: BackupPlace) -> Result<BackupReport> {
    let origin = absolute(&*core.store.env, origin)?;
    foreign::refuse_at(&*core.store.env, &origin)?;
    backup(core, to, &origin, true, None)
}

fn absolute(env: &dyn Env, path: &Path) -> Result<PathBuf> {
    let path = env.absolute(path).map_err(|error| Error::io(path, "find", error))?;
    Ok(path.components().collect())
}

/// What a continuous backup shares with the making of one of its generations.
pub(super) struct Continued<'a> {
    pub(super) archive: u128,
    /// Set once the place is known to be one for backups. Until then, no chunk may go there.
    pub(super) is_ready: AtomicBool,
    pub(super) is_stopped: &'a (dyn Fn() -> bool + Sync),
}

/// The store `remembers` its identity and checksums in `origin`.
pub(super) fn backup(
    core: &Core,
    to: BackupPlace,
    origin: &Path,
    remembers: bool,
    continued: Option<&Continued<'_>>,
) -> Result<BackupReport> {
    let (env, health) = (&*core.store.env, &core.store.health);
    if core.read_only { health.check_open() } else { health.check_writable() }?;
    let _still = core.hold_still();
    let new = NewGeneration::begin(Storage::new(core.store.env.clone(), to)?, &[])?;
    if let Some(continued) = continued {
        archive::prepare(&new.backups.storage, continued.archive)?;
        continued.is_ready.store(true, SeqCst);
    }
    let archive = continued.map(|continued| continued.archive);
    let identity_file = IdentityFile::new(core, origin);
    let (identity, parent) =
        identity_file.next(remembers, |id| is_rolled_back(&identity_file, remembers, &new.backups, id))?;
    let (known, found) = (Checksums::read(env, origin), Checksums::default());
    let scratch = MemoryEnv::within(core.store.env.clone());
    let (files, room_checked_in) = Default::default();
    let mut run = Run { core, env, new: &new, continued, scratch, known, found, files, room_checked_in };
    run.add_program_options(origin)?;
    let Captured { seqno, millis: created_millis, state, .. } = run.copy_store()?;
    let has_new_lifetimes = seqno > 0 && state.lifetimes_changed_after >= seqno;
    // It keeps replaced tables on the disk.
    drop(state);
    let store = absolute(env, origin)?.to_string_lossy().into_owned();
    let head = Head {
        number: new.number,
        created_millis,
        seqno,
        store,
        identity,
        parent,
        archive,
        has_new_lifetimes,
        ..Head::default()
    };
    let report =
        new.complete(&mut Catalog::new(head, [(NO_NODE.to_owned(), run.files)].into_iter().collect()))?;
    // The generation is complete. The rest only saves space and time.
    let remembers = remembers && health.check_open().is_ok();
    if remembers {
        identity_file.note_reached(report.generation.as_parent(seqno, created_millis));
    }
    let must_remember = remembers && run.found != run.known;
    let remembered = if must_remember { run.found.write(env, origin) } else { Ok(()) };
    // A continuous backup tidies when it prunes.
    let tidied = if archive.is_none() { new.tidy(None) } else { Ok(()) };
    if let Err(error) = remembered.and(tidied) {
        core.store.events.report(&error);
    }
    Ok(report)
}

/// Whether `backups` have a past of the id that the store lacks. It then uses those sequence numbers again.
fn is_rolled_back(file: &IdentityFile<'_>, remembers: bool, backups: &Backups, id: u128) -> Result<bool> {
    // The place comes first, so that the store knows each of its own backups that is found there.
    let (backed_up, archived) = (backups.last_backed_up(id, |_| true)?, backups.last_archived(id)?);
    let Some((own, openings)) = file.past(id)? else { return Ok(false) };
    let is_own = |count| openings.has_used(own, count);
    // The count 0 is from before the store kept any record.
    let is_kept = |(count, seqno)| count == 0 || (is_own(count) && seqno <= openings.kept_since(own, count));
    // Such an old archive was compared when a later generation was made.
    let archived = archived.filter(|(count, _)| !openings.has_forgotten(*count));
    if backed_up.into_iter().chain(archived).all(is_kept) {
        return Ok(false);
    }
    if remembers {
        let (shared_count, _) = backups.last_backed_up(id, is_own)?.unwrap_or_default();
        file.note_rollback(openings.kept_since(own, shared_count));
    }
    Ok(true)
}

/// The store at the moment of a backup.
struct Captured {
    state: StoreState,
    keys: Keys,
    /// The sequence number of the last write.
    seqno: u64,
    /// No write is later than this, in milliseconds since 1970.
    millis: u64,
}

/// A backup of a store in progress.
struct Run<'a> {
    core: &'a Core,
    env: &'a dyn Env,
    new: &'a NewGeneration,
    continued: Option<&'a Continued<'a>>,
    /// Holds the small files that are made for the backup, in its [`DIRECTORY`].
    scratch: MemoryEnv,
    /// `known` holds the table digests that the store saved earlier. `found` holds the digests of this
    /// generation's tables.
    known: Checksums,
    found: Checksums,
    /// The files of this generation.
    files: Files,
    /// The second of the monotonic clock in which the free space was last checked.
    room_checked_in: AtomicU64,
}

impl Run<'_> {
    /// Adds all files of the store to the pool.
    fn copy_store(&mut self) -> Result<Captured> {
        let core = self.core;
        let captured = if core.read_only { self.copy_resting_log()? } else { self.copy_live_log()? };
        let Captured { state, keys, .. } = &captured;
        self.add_side_files(keys)?;
        let files = Vec::from_iter(state.files());
        let added = self.new.backups.storage.for_each(&files, |&file| self.add_table(state, file))?;
        for (file, pieces) in files.into_iter().zip(added) {
            if let [whole] = &pieces[..] {
                self.found.0.insert(checksums::key(state, file), whole.digest);
            }
            self.files.insert(file.name().to_string(), pieces);
        }
        // The MANIFEST of a read-only store may have fields that this version does not know. So it is copied
        // as it is.
        let dir = Path::new(DIRECTORY);
        let current = if core.read_only {
            copy_manifest(core, &self.scratch, dir)?
        } else {
            manifest::write_store(&self.scratch, dir, keys, state)?
        };
        for name in [FileName::Manifest(current).to_string(), CURRENT.to_owned()] {
            let pieces = self.add_scratch(&name)?;
            self.files.insert(name, pieces);
        }
        debug_assert!(
            state.files().all(|file| self.files.contains_key(&file.name().to_string())),
            "a generation lacks a table that its MANIFEST names"
        );
        self.check_wanted().map(|()| captured)
    }

    fn add_table(&self, state: &StoreState, file: DataFile<'_>) -> Result<Vec<Stored>> {
        let (core, name) = (self.core, file.name().to_string());
        self.check_wanted()?;
        let digest = self.known.0.get(&checksums::key(state, file));
        if let Some(shared) = digest.and_then(|digest| self.new.known(&name, file.len(), *digest)) {
            return Ok(vec![shared]);
        }
        self.check_room(state)?;
        let path = core.store.versions.path(file);
        let bytes = SteadyFile::new(open(self.env, &path)?, file.len());
        let check = || core.caches.tables.verify_data_file(state, file, bytes.clone(), &path);
        self.new.add(&name, Content::of(&*bytes, &path, file.len()), check)
    }

    /// Adds the first `len` bytes of a segment, which must be as intact as `replay` has found them.
    fn add_segment(
        &self,
        (number, len, file): &(u64, u64, Arc<dyn ByteSource>),
        replay: &wal::Replay,
    ) -> Result<(String, Vec<Stored>)> {
        let (name, files) = (FileName::Wal(*number), self.core.store.log_files());
        let (bytes, path) = (SteadyFile::new(file.clone(), *len), name.path(files.dir));
        let check = || replay.progress.verify(files, *number, bytes.clone());
        Ok((name.to_string(), self.new.add(&name.to_string(), Content::of(&*bytes, &path, *len), check)?))
    }

    /// After the store was closed, another process may remove its files.
    fn check_wanted(&self) -> Result<()> {
        if self.continued.is_some_and(|continued| (continued.is_stopped)()) {
            return Err(Error::Closed);
        }
        self.core.store.health.check_open()
    }

    /// The store cannot remove the tables of `state` while they are copied. A continuous backup gives up once
    /// the replaced ones take more of the disk than is left. Its next attempt reuses what has arrived.
    fn check_room(&self, state: &StoreState) -> Result<()> {
        let store = &self.core.store;
        // A check goes through all tables under a lock that flushes need. So there is at most one in a
        // second.
        let second = self.env.monotonic().as_secs();
        if self.continued.is_none() || self.room_checked_in.swap(second, SeqCst) == second {
            return Ok(());
        }
        let Some(free) = self.env.free_space(&store.dir) else { return Ok(()) };
        let replaced: u64 = store.versions.with_state(|now| {
            state.files().filter(|file| !now.is_live(file.number())).map(|file| file.len()).sum()
        });
        if replaced > free {
            let what = "the backup is so slow that the old tables which it still needs would fill the disk";
            return Err(Error::io(&store.dir, "back up", io::Error::new(io::ErrorKind::TimedOut, what)));
        }
        Ok(())
    }

    fn add_side_files(&mut self, keys: &Keys) -> Result<()> {
        let (ledger, dir) = (self.core.retention.lock().for_a_copy(), Path::new(DIRECTORY));
        ledger.write(&self.scratch, dir, keys)?;
        key_file::save(&self.scratch, dir, keys)?;
        let key_files = KEY_FILES.into_iter().filter(|_| keys.is_encrypted());
        for name in ledger.has_file().then_some(CHANGES).into_iter().chain(key_files) {
            let pieces = self.add_scratch(name)?;
            self.files.insert(name.to_owned(), pieces);
        }
        Ok(())
    }

    fn add_program_options(&mut self, origin: &Path) -> Result<()> {
        let path = origin.join(PROGRAM_OPTIONS);
        let file = match self.env.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(|error| Error::io(&path, "open", error))?,
        };
        let pieces = self.new.add(PROGRAM_OPTIONS, Content::of(&*file, &path, file.len()), || Ok(()))?;
        self.files.insert(PROGRAM_OPTIONS.to_owned(), pieces);
        Ok(())
    }

    /// Captures the state of a writable store, and copies its log.
    fn copy_live_log(&mut self) -> Result<Captured> {
        let (keep, dir) = (KeepLog::new(self.core), &self.core.store.dir);
        let Moment { state, segments, seqno, keys } = Moment::of(self.core)?;
        let millis = self.env.now_millis();
        // Otherwise a power loss could undo writes that the backup has, and give their numbers to others. A
        // store whose device fails needs the backup all the more.
        let _ = self.core.committer.sync_under_locks(self.core.committer.log_end().0);
        let numbers: Vec<u64> = segments.iter().map(|(number, _)| *number).collect();
        let replay = wal::replay(
            self.core.store.log_files(),
            &numbers,
            Recovery::Absolute,
            &known_log(&state),
            &mut |_, _, _| Ok(()),
        )?;
        let (env, mut keep) = (self.env, Some(keep));
        for (left, some) in segments.chunks(OPEN_SEGMENTS).enumerate().rev() {
            let open_one =
                |&(number, len): &(u64, u64)| Ok((number, len, open(env, &FileName::Wal(number).path(dir))?));
            let opened = some.iter().map(open_one).collect::<Result<Vec<_>>>()?;
            if left == 0 {
                drop(keep.take());
            }
            let added =
                self.new.backups.storage.for_each(&opened, |segment| self.add_segment(segment, &replay))?;
            self.files.extend(added);
        }
        Ok(Captured { state, keys, seqno, millis })
    }

    /// Copies the log of a store that was opened read-only. Verifies the log again, because the store may
    /// have been opened long ago.
    fn copy_resting_log(&mut self) -> Result<Captured> {
        let millis = self.env.now_millis();
        let replay = verify_log(self.core)?;
        sync_resting(self.core)?;
        let (state, dir) = (self.core.store.versions.state(), &self.core.store.dir);
        for number in wal::list(self.env, dir)?.into_iter().filter(|&number| number >= state.oldest_wal) {
            let file = open(self.env, &FileName::Wal(number).path(dir))?;
            let (name, pieces) = self.add_segment(&(number, file.len(), file), &replay)?;
            self.files.insert(name, pieces);
        }
        Ok(Captured { state, keys: resting_keys(self.core)?, seqno: self.core.committer.visible(), millis })
    }

    /// Adds a file that was made in memory to the pool. See [`NewGeneration::add`].
    fn add_scratch(&self, name: &str) -> Result<Vec<Stored>> {
        let path = Path::new(DIRECTORY).join(name);
        let file = open(&self.scratch, &path)?;
        self.new.add(name, Content::of(&*file, &path, file.len()), || Ok(()))
    }
}

fn open(env: &dyn Env, path: &Path) -> Result<Arc<dyn ByteSource>> {
    env.open(path).map_err(|error| Error::of_needed(path, "open", error, "the backup needs it"))
}
