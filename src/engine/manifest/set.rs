//! [`VersionSet`]: the state of the store, and the only way to change it.
//!
//! ```text
//!   log_and_apply(edit)
//!     1  check the edit against the state         nothing has happened yet
//!     2  append and sync: MANIFEST, then mirror   after a crash from here on, the next opening completes the edit
//!     3  rename NNNNNN.sst.tmp to NNNNNN.sst      so a .sst that the MANIFEST does not know proves a lost edit
//!     4  install the new versions                 tables that no version names are removed after their last reader
//! ```
//!
//! A mutex serialises these steps. Everything that makes an edit takes it: flushes, compactions, ingests, new
//! log segments and changes of keyspaces. The state has its own mutex, which is never held during I/O.
//! Readers take neither, because they pin versions.
//!
//! **After a failure in step 2 or 3 the set accepts no more edits.** The edit may be durable, but it is not
//! installed. So the tables that it names must stay on disk under whichever name they have, and nothing may
//! be removed. The next opening finds out whether the edit became durable. If the cause was only a
//! [shortage](Error::is_shortage), a new MANIFEST can [replace](VersionSet::resume) the uncertain one.

use super::ages::Ages;
use super::bypassed::Bypassed;
use super::data_file::DataFile;
use super::edit::{KeyspaceId, KeyspaceRecord, VersionEdit};
use super::file_meta::{FileGuard, Reclaim};
use super::footprint::{Footprint, Footprints};
use super::inventory::{Inventory, LostTable, MayLoseTables, check_len};
use super::log::{self, FIRST_MANIFEST, Loaded, Manifest};
use super::state::StoreState;
use super::version::Version;
use crate::encryption::{Keys, PLAIN};
use crate::fs::filename::{BYPASSED, FileName};
use crate::fs::{self, Env};
use crate::lock_order::{StdRanked, rank};
use crate::options::Recovery;
use crate::record::LogEnd;
use crate::sync::std_lock;
use crate::{Error, Result};
use esker_table::SeqNo;
use std::collections::BTreeSet;
use std::io::ErrorKind::{NotFound, PermissionDenied, Unsupported};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// A MANIFEST is rewritten when its edits are larger than both this many bytes and its snapshot.
const ROTATE_AFTER: u64 = 1 << 20;

/// The same on a disk that is nearly full, where the edits would take the room for compactions, and at a
/// close, because each opening reads them.
const ROTATE_SOON: u64 = 16 << 10;

/// What `VersionSet::load` found, apart from the state itself.
#[derive(Debug)]
pub(crate) struct LoadReport {
    /// The MANIFEST that was read.
    pub(crate) manifest: PathBuf,
    /// How the MANIFEST ends. A torn tail is an edit that was never acknowledged, or the empty record after
    /// the last edit.
    pub(crate) end: LogEnd,
    /// The end of the MANIFEST's snapshot, if it was read from its start.
    snapshot_end: u64,
    /// Tables that the MANIFEST lists but that still had their temporary names. They are renamed when writing
    /// starts.
    pub(crate) rolled_forward: Vec<u64>,
    /// Files that nothing needs: to be [removed](VersionSet::remove_debris) once all of recovery has
    /// succeeded.
    pub(crate) debris: Vec<FileName>,
    /// Empty unless the caller has [allowed](VersionSet::load_despite_losses) them.
    pub(crate) lost_tables: Vec<LostTable>,
}

/// The state of the store, and the only way to change it.
#[derive(Debug)]
pub(crate) struct VersionSet {
    env: Arc<dyn Env>,
    dir: PathBuf,
    /// What all files of the store are encrypted with.
    pub(crate) keys: Keys,
    /// Locked before `state`, never after it.
    log: StdRanked<Log, { rank::MANIFEST }>,
    state: Mutex<StoreState>,
    footprints: Mutex<Footprints>,
    next_file: AtomicU64,
    next_keyspace: AtomicU32,
    reclaim: Arc<Reclaim>,
    /// Tables that keep their temporary names until writing starts.
    left_tmp: Mutex<BTreeSet<u64>>,
    rotate_after: u64,
    pub(crate) is_space_scarce: AtomicBool,
    /// Whether the MANIFEST is open only during an edit.
    closes_files: AtomicBool,
    /// The number of the last MANIFEST that scrubbing found damaged. Locked under `log`.
    damaged: Mutex<Option<u64>>,
}

#[derive(Debug)]
enum Log {
    /// The MANIFEST of this number was read up to this offset; nothing can be written yet.
    Loaded(u64, u64),
    Open(Manifest),
    /// A write failed, for this reason.
    Failed(String),
    /// Space, descriptors or memory ran out during an edit of MANIFEST `previous`; see
    /// [`VersionSet::resume`]. The files that the edit adds still have the temporary names in `unpublished`.
    Short {
        previous: u64,
        reason: String,
        unpublished: Vec<FileName>,
    },
    /// The store was closed. Another process may have opened it since.
    Closed,
}

impl Log {
    /// Fails if no edit can be written.
    fn check(&self) -> Result<()> {
        match self {
            Log::Open(_) => Ok(()),
            Log::Failed(reason) | Log::Short { reason, .. } => {
                Err(Error::ReadOnly { reason: reason.clone() })
            }
            Log::Closed => Err(Error::Closed),
            Log::Loaded(..) => Err(Error::ReadOnly { reason: "it was opened read-only".to_owned() }),
        }
    }
}

impl VersionSet {
    /// Creates a store in an existing directory. `first` is applied to the empty state. A crash leaves either
    /// a complete store, or a directory in which creation can be tried again.
    ///
    /// # Errors
    /// `Invalid` if the edit breaks an invariant. `Io`.
    pub(crate) fn create(
        env: Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        mut first: VersionEdit,
    ) -> Result<VersionSet> {
        first.next_file = first.next_file.max(Some(FIRST_MANIFEST + 1));
        let mut state = StoreState::default();
        state.apply(&first).map_err(|what| Error::invalid("version edit", what))?;
        let manifest = Manifest::create(&*env, dir, keys, FIRST_MANIFEST, 0, &state.snapshot())?;
        Ok(VersionSet::new(env, dir, keys, Log::Open(manifest), state))
    }

    fn new(env: Arc<dyn Env>, dir: &Path, keys: &Keys, log: Log, state: StoreState) -> VersionSet {
        VersionSet {
            env,
            dir: dir.to_owned(),
            keys: keys.clone(),
            log: StdRanked::new(log),
            next_file: AtomicU64::new(state.next_file),
            next_keyspace: AtomicU32::new(state.next_keyspace),
            footprints: Mutex::new(Footprints::of(&state)),
            state: Mutex::new(state),
            reclaim: Arc::default(),
            left_tmp: Mutex::default(),
            rotate_after: ROTATE_AFTER,
            is_space_scarce: AtomicBool::new(false),
            closes_files: AtomicBool::new(false),
            damaged: Mutex::default(),
        }
    }

    /// Reads the state of a store and compares it with the existing files. It changes nothing on disk. Edits
    /// are refused until [`start_writing`](VersionSet::start_writing).
    ///
    /// # Errors
    /// `NoStore`. `MissingFile` if CURRENT, the MANIFEST, or a needed table or log segment is lost.
    /// `Corruption` if one of them is damaged, if a table's length differs from its record, or if the
    /// directory has a table or a non-empty log segment that the MANIFEST does not list. `Unsupported`. `Io`.
    pub(crate) fn load(
        env: Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        recovery: Recovery,
        read_only: bool,
    ) -> Result<(VersionSet, LoadReport)> {
        VersionSet::load_despite_losses(env, dir, keys, recovery, read_only, &|_| false)
    }

    /// Like [`load`](VersionSet::load), but only reports the lost tables of keyspaces that `may_lose` them.
    pub(crate) fn load_despite_losses(
        env: Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        recovery: Recovery,
        read_only: bool,
        may_lose: MayLoseTables<'_>,
    ) -> Result<(VersionSet, LoadReport)> {
        let reclaim: Arc<Reclaim> = Arc::default();
        // Read first, so that a writer in another process cannot make it newer than the loaded MANIFEST.
        let limits = Bypassed::read(&*env, dir, keys).unwrap_or_default().limits;
        let loaded = log::load(&*env, dir, keys, recovery, &reclaim)?;
        if loaded.read_only && !read_only {
            return Err(Error::Unsupported {
                path: loaded.path,
                what: "it uses a feature that this version cannot write; open the store read-only, or with a newer Esker"
                    .to_owned(),
            });
        }
        if limits.prove_lost_edit(loaded.number, loaded.offset) || is_mirror_ahead(&*env, dir, keys, &loaded)?
        {
            let what = "it has lost an edit, as its second copy shows; run `esker repair`";
            return Err(Error::corruption(&loaded.path, loaded.offset, what));
        }
        VersionSet::from_loaded(env, dir, keys, loaded, reclaim, may_lose)
    }

    /// Like [`load`](VersionSet::load), but reads only the edits that this set lacks. It must be read-only,
    /// and its MANIFEST must still be the current one.
    pub(crate) fn load_more(&self, recovery: Recovery) -> Result<(VersionSet, LoadReport)> {
        let Log::Loaded(number, offset) = *self.log.lock() else { return Err(Error::Closed) };
        let reclaim: Arc<Reclaim> = Arc::default();
        let loaded = log::load_more(
            &*self.env,
            &self.dir,
            &self.keys,
            (number, offset),
            self.state(),
            recovery,
            &reclaim,
        )?;
        VersionSet::from_loaded(self.env.clone(), &self.dir, &self.keys, loaded, reclaim, &|_| false)
    }

    /// Compares a loaded state with the existing files.
    fn from_loaded(
        env: Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        mut loaded: Loaded,
        reclaim: Arc<Reclaim>,
        may_lose: MayLoseTables<'_>,
    ) -> Result<(VersionSet, LoadReport)> {
        // An authentic MANIFEST from before the store was wholly encrypted would vouch for forged tables.
        if !keys.allow_plain() && loaded.state.all_tables().any(|table| table.key() == PLAIN) {
            let what = "it names a table that is not encrypted, so somebody has put back an old MANIFEST; restore a backup";
            return Err(Error::corruption(&loaded.path, 0, what));
        }
        let names = env.read_dir(dir).map_err(|e| Error::io(dir, "list", e))?;
        let names: BTreeSet<FileName> = names.iter().filter_map(|name| FileName::parse(name)).collect();
        let found = Inventory { env: &*env, dir, keys, names: &names, manifest: &loaded.path };
        let lost_tables = found.lost_tables(&loaded.state, may_lose)?;
        let unpublished = found.check(&loaded.state)?;
        let rolled_forward: Vec<u64> = unpublished.iter().map(|file| file.number()).collect();
        let debris = found.debris(&loaded.state, loaded.number);
        loaded.state.obsolete.retain(|&number| names.contains(&FileName::Table(number)));
        let left_tmp = rolled_forward.iter().copied().collect();
        let set = VersionSet::new(env, dir, keys, Log::Loaded(loaded.number, loaded.offset), loaded.state);
        let highest = names.iter().filter_map(|name| name.number()).max().unwrap_or(0);
        set.next_file.fetch_max(highest + 1, Ordering::AcqRel);
        let report = LoadReport {
            manifest: loaded.path,
            end: loaded.end,
            snapshot_end: loaded.first_end,
            rolled_forward,
            debris,
            lost_tables,
        };
        Ok((VersionSet { reclaim, left_tmp: Mutex::new(left_tmp), ..set }, report))
    }

    /// Takes the state of `newer`, which was loaded later from the same store. Both must be read-only.
    pub(crate) fn take_over(&self, mut newer: VersionSet) {
        let mut log = self.log.lock();
        if matches!(*log, Log::Loaded(..)) {
            std::mem::swap(&mut *log, newer.log.get_mut());
        }
        *std_lock(&self.state) = std::mem::take(&mut std_lock(&newer.state));
        *std_lock(&self.footprints) = std::mem::take(&mut std_lock(&newer.footprints));
        *std_lock(&self.left_tmp) = std::mem::take(&mut std_lock(&newer.left_tmp));
    }

    /// Replaces the record of a keyspace after loading. [`start_writing`](VersionSet::start_writing) writes
    /// it with everything else.
    pub(crate) fn change_record(&self, id: KeyspaceId, record: KeyspaceRecord) {
        debug_assert!(matches!(*self.log.lock(), Log::Loaded(..)));
        std_lock(&self.state).change_record(id, record);
    }

    /// Like [`change_record`](VersionSet::change_record), for its ages. The log must be durable up to their
    /// end by then.
    pub(crate) fn change_ages(&self, id: KeyspaceId, ages: Ages) {
        debug_assert!(matches!(*self.log.lock(), Log::Loaded(..)));
        let state = &mut *std_lock(&self.state);
        state.last_seqno = state.last_seqno.max(ages.newest());
        state.keyspaces.entry(id).and_modify(|keyspace| keyspace.ages = ages);
    }

    /// Like [`change_record`](VersionSet::change_record), for [`StoreState::lifetimes_changed_after`].
    pub(crate) fn change_lifetimes_after(&self, seqno: u64) {
        debug_assert!(matches!(*self.log.lock(), Log::Loaded(..)));
        std_lock(&self.state).lifetimes_changed_after = seqno;
    }

    /// Accepts edits in the `loaded` MANIFEST, if that is safe, and writes nothing. Returns whether it does.
    /// The state must not have been changed since.
    pub(crate) fn go_on(&self, loaded: &LoadReport) -> bool {
        let mut log = self.log.lock();
        let Log::Loaded(number, _) = *log else { return false };
        // Debris may be the previous MANIFEST, to which CURRENT can still fall back.
        if !loaded.debris.is_empty() || !loaded.rolled_forward.is_empty() {
            return false;
        }
        let reopened = Manifest::reopen(&*self.env, &self.dir, number, loaded.snapshot_end);
        reopened.map(|manifest| *log = Log::Open(manifest)).is_some()
    }

    /// Switches to a new MANIFEST, so that no edit follows a torn one. Called after recovery has read
    /// everything else. Edits are accepted from here on.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn start_writing(&self) -> Result<()> {
        let mut log = self.log.lock();
        let Log::Loaded(number, _) = *log else { return Ok(()) };
        let started = self.rewrite(number).and_then(|manifest| {
            self.finish_renames()?;
            // The mirror takes its place.
            fs::remove_if_there(&*self.env, &self.dir.join(BYPASSED))?;
            Ok(manifest)
        });
        let manifest = started.inspect_err(|error| *log = Log::Failed(error.to_string()))?;
        *log = Log::Open(manifest);
        Ok(())
    }

    /// Saves two descriptors from now on, if the environment allows it. Each edit then needs two free ones.
    pub(crate) fn close_between_edits(&self) {
        if let Log::Open(manifest) = &mut *self.log.lock()
            && manifest.can_reopen(&*self.env)
        {
            self.closes_files.store(true, Ordering::Relaxed);
            manifest.close_files();
        }
    }

    /// Completes the interrupted renames of tables. The state must be durable. A loaded one need not be: its
    /// last edit may be only in the page cache, and after a power loss the final names would prove that the
    /// MANIFEST has lost it.
    pub(crate) fn finish_renames(&self) -> Result<()> {
        let left = std::mem::take(&mut *std_lock(&self.left_tmp));
        if left.is_empty() {
            return Ok(());
        }
        self.state()
            .files()
            .filter(|file| left.contains(&file.number()))
            .try_for_each(|file| publish(&*self.env, &self.dir, file))
    }

    /// Makes an edit durable and installs it; see the head of this file. Fills in the next file number and
    /// keyspace id. Each new table of the edit must be on disk and synced, under its temporary or final name,
    /// and its name must be synced. A log segment that the edit names must exist, and its name must be
    /// synced.
    ///
    /// `install` gets the new versions of all keyspaces that the edit names and does not drop. It runs before
    /// the next edit can be applied, so readers see versions in the order of the edits.
    ///
    /// # Errors
    /// `ReadOnly` or `Closed` if the set accepts no edits. `Invalid` if the edit breaks an invariant.
    /// `MissingFile` or `Corruption` if an added table is missing or has a wrong length, `Io` if that could
    /// not be checked, or the MANIFEST not opened. In these cases nothing has happened. `Io` if writing
    /// failed, or `Invalid` if the edit is too long for a record. All later calls then return `ReadOnly`,
    /// unless [`resume`](VersionSet::resume) succeeds.
    pub(crate) fn log_and_apply(
        &self,
        edit: VersionEdit,
        install: impl FnOnce(&[(KeyspaceId, Arc<Version>)]),
    ) -> Result<()> {
        let mut log = self.log.lock();
        install(&self.apply(&mut log, edit)?);
        Ok(())
    }

    /// Makes an edit durable, and part of the state. Returns the new versions.
    fn apply(&self, log: &mut Log, mut edit: VersionEdit) -> Result<Vec<(KeyspaceId, Arc<Version>)>> {
        log.check()?;
        edit.next_file = Some(self.next_file.load(Ordering::Acquire));
        edit.next_keyspace = Some(self.next_keyspace.load(Ordering::Acquire));
        let (checked, new_tables) = {
            let state = std_lock(&self.state);
            let checked = state.check(&edit).map_err(|what| Error::invalid("version edit", what))?;
            // One table stands for all of its bundle.
            let mut seen = BTreeSet::new();
            let new = edit
                .added()
                .map(|a| &a.meta)
                .filter(|m| !state.is_live(m.file_number()) && seen.insert(m.file_number()));
            (checked, new.cloned().collect::<Vec<_>>())
        };
        let mut unpublished = Vec::new();
        for file in new_tables.iter().map(DataFile::of) {
            match check_len(&*self.env, &self.dir, file.temporary_name(), file) {
                Err(Error::MissingFile { .. }) => check_len(&*self.env, &self.dir, file.name(), file)?,
                found => found.map(|()| unpublished.push(file))?,
            }
        }
        // A lack of descriptors must not count as a failed write.
        if let Log::Open(manifest) = log {
            manifest.open_files(&*self.env)?;
        }
        if let Err(error) = self.write(log, &edit) {
            *log = after_failure(log, &error, &unpublished);
            return Err(error);
        }
        self.publish_all(log, &unpublished)?;
        let versions: Vec<_> =
            checked.iter().filter_map(|(id, new)| Some((*id, Arc::clone(&new.as_ref()?.version)))).collect();
        for (id, new) in &checked {
            std_lock(&self.footprints).replace(*id, new.as_ref().map(|new| &*new.version));
        }
        std_lock(&self.state).take(&edit, checked);
        Ok(versions)
    }

    fn write(&self, log: &mut Log, edit: &VersionEdit) -> Result<()> {
        if let Log::Open(manifest) = log {
            let least = if self.is_space_scarce.load(Ordering::Relaxed) || edit.closed_wal.is_some() {
                ROTATE_SOON
            } else {
                self.rotate_after
            };
            let is_damaged = *std_lock(&self.damaged) == Some(manifest.number);
            if is_damaged || manifest.is_unfit(least, &self.keys) || !manifest.has_open_files() {
                *manifest = self.rewrite(manifest.number)?;
            }
            manifest.append(edit)?;
            if self.closes_files.load(Ordering::Relaxed) {
                manifest.close_files();
            }
        }
        Ok(())
    }

    /// Gives the files of a durable edit their final names.
    fn publish_all(&self, log: &mut Log, files: &[DataFile<'_>]) -> Result<()> {
        for (done, &file) in files.iter().enumerate() {
            let Err(error) = publish(&*self.env, &self.dir, file) else { continue };
            // A MANIFEST without the edit must meet none of these names.
            let take_back = |file: &DataFile<'_>| {
                self.env.rename(&file.name().path(&self.dir), &file.temporary_name().path(&self.dir)).is_ok()
            };
            *log = if error.is_shortage() && files[..done].iter().all(take_back) {
                after_failure(log, &error, files)
            } else {
                Log::Failed(error.to_string())
            };
            return Err(error);
        }
        Ok(())
    }

    /// Checks whether edits can be made.
    ///
    /// # Errors
    /// `ReadOnly` or `Closed` if not.
    pub(crate) fn check(&self) -> Result<()> {
        self.log.lock().check()
    }

    /// Whether a write failed, so that the content of the MANIFEST is unknown.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(*self.log.lock(), Log::Failed(_) | Log::Short { .. })
    }

    /// Whether a write failed only for a [shortage](Error::is_shortage). Edits are possible again after the
    /// set was [resumed](VersionSet::resume).
    pub(crate) fn is_short(&self) -> bool {
        matches!(*self.log.lock(), Log::Short { .. })
    }

    /// Accepts edits again after a shortage. The failed edit may or may not be in the old MANIFEST, so
    /// this switches to a new MANIFEST without the edit. That is safe because nobody has acted on the edit,
    /// and its tables still have their temporary names.
    ///
    /// # Errors
    /// `Io`. If the shortage lasts, the call may be repeated.
    pub(crate) fn resume(&self) -> Result<()> {
        let mut log = self.log.lock();
        let Log::Short { previous, unpublished, .. } = &*log else { return Ok(()) };
        match self.rewrite(*previous) {
            Ok(manifest) => {
                for name in unpublished {
                    // A file that cannot be removed is removed at the next opening.
                    let _ = self.env.remove_file(&name.path(&self.dir));
                }
                // An earlier attempt may have failed after it had switched CURRENT.
                let names = self.env.read_dir(&self.dir).unwrap_or_default();
                let numbers = names.iter().filter_map(|name| FileName::parse(name)?.manifest());
                for number in numbers.filter(|&number| number != manifest.number) {
                    log::remove(&*self.env, &self.dir, number);
                }
                *log = Log::Open(manifest);
                Ok(())
            }
            Err(error) if error.is_shortage() => Err(error),
            Err(error) => {
                *log = Log::Failed(error.to_string());
                Err(error)
            }
        }
    }

    /// Refuses all further edits. Waits for an edit that is being written.
    pub(crate) fn close(&self) {
        *self.log.lock() = Log::Closed;
    }

    /// Replaces MANIFEST `previous` by a new one that begins with a snapshot of the state.
    fn rewrite(&self, previous: u64) -> Result<Manifest> {
        let number = self.new_file_number();
        let snapshot = {
            let mut state = std_lock(&self.state);
            state.next_file = self.next_file.load(Ordering::Acquire);
            state.next_keyspace = self.next_keyspace.load(Ordering::Acquire);
            state.snapshot()
        };
        let manifest = Manifest::create(&*self.env, &self.dir, &self.keys, number, previous, &snapshot)?;
        log::remove(&*self.env, &self.dir, previous);
        Ok(manifest)
    }

    /// A copy of the state. The files of its tables stay on disk as long as the copy exists.
    pub(crate) fn state(&self) -> StoreState {
        std_lock(&self.state).clone()
    }

    /// Calls `look` with the state. The closure must be short and must not call this set.
    pub(crate) fn with_state<T>(&self, look: impl FnOnce(&StoreState) -> T) -> T {
        look(&std_lock(&self.state))
    }

    /// The sums and maxima over all tables.
    pub(crate) fn footprint(&self) -> Footprint {
        std_lock(&self.footprints).total()
    }

    /// The version of a keyspace.
    ///
    /// # Errors
    /// `NoSuchKeyspace` if it was dropped.
    pub(crate) fn version(&self, id: KeyspaceId) -> Result<Arc<Version>> {
        let version = self.with_state(|state| state.keyspaces.get(&id).map(|k| Arc::clone(&k.version)));
        version.ok_or_else(|| Error::NoSuchKeyspace { name: format!("number {id}") })
    }

    /// The sequence number of a keyspace's last durable change that has no record in the log, or 0. `None` if
    /// the keyspace was dropped.
    pub(crate) fn bypassed_seqno(&self, id: KeyspaceId) -> Option<SeqNo> {
        self.with_state(|state| Some(state.keyspaces.get(&id)?.bypassed_seqno))
    }

    pub(crate) fn oldest_wal(&self) -> u64 {
        self.with_state(|state| state.oldest_wal)
    }

    /// The newest log segment that is known to exist. 0 if there never was one.
    pub(crate) fn newest_wal(&self) -> u64 {
        self.with_state(|state| state.newest_wal)
    }

    /// Reads the current MANIFEST again, as an opening would. No edit can be made meanwhile.
    ///
    /// # Errors
    /// `Corruption` or `MissingFile` if the MANIFEST or CURRENT is damaged or lost. `Io`.
    pub(crate) fn verify(&self) -> Result<()> {
        self.verify_in(&*self.env, &self.dir)
    }

    /// Like [`verify`](VersionSet::verify), for CURRENT and the MANIFEST in `dir`, which may be copies.
    pub(crate) fn verify_in(&self, env: &dyn Env, dir: &Path) -> Result<()> {
        let log = self.log.lock();
        let (mode, written) = match &*log {
            Log::Open(manifest) => (Recovery::Absolute, Some((manifest.number, manifest.len))),
            // Tolerate a torn tail. A failed write may have left one, or it was already there when the store
            // was opened.
            Log::Loaded(..) | Log::Failed(_) | Log::Short { .. } | Log::Closed => {
                (Recovery::TolerateTornTail, None)
            }
        };
        let loaded = log::load(env, dir, &self.keys, mode, &Arc::default())?;
        if matches!(*log, Log::Loaded(number, end) if loaded.number == number && loaded.offset < end) {
            return Err(Error::corruption(&loaded.path, loaded.offset, "an edit that was read here is lost"));
        }
        let Some((number, written)) = written else { return Ok(()) };
        if loaded.number != number {
            let what = format!("it names MANIFEST {}, but {number} is in force", loaded.number);
            return Err(Error::corruption(&FileName::Current.path(dir), 0, what));
        }
        let len = env.file_len(&loaded.path).map_err(|e| Error::io(&loaded.path, "look at", e))?;
        // An opening goes on in this file. A copy may have an edit of its own.
        if len < written || (len > written && dir == self.dir) {
            let what = format!("it has {len} bytes, but {written} were written");
            return Err(Error::corruption(&loaded.path, len, what));
        }
        Ok(())
    }

    /// Reads the mirror of the current MANIFEST. Only a store that is being written must have a whole one.
    ///
    /// # Errors
    /// `Corruption`, `MissingFile`, `Io`.
    pub(crate) fn verify_mirror(&self) -> Result<()> {
        let path = |number| FileName::Mirror(number).path(&self.dir);
        match *self.log.lock() {
            Log::Open(Manifest { number, synced, .. }) => self.check_copy(&path(number), number, synced),
            Log::Loaded(number, _) => {
                let path = path(number);
                let file = match self.env.open(&path) {
                    Err(error) if error.kind() == NotFound => return Ok(()),
                    file => file.map_err(|error| Error::io(&path, "open", error))?,
                };
                log::replay(file, &path, &self.keys, number, Recovery::TolerateTornTail, &Arc::default())
                    .map(drop)
            }
            Log::Failed(_) | Log::Short { .. } | Log::Closed => Ok(()),
        }
    }

    /// Reads CURRENT, the MANIFEST and its mirror from the device. If one is damaged or removed, returns its
    /// path and what is wrong. The next edit then writes all three anew.
    ///
    /// # Errors
    /// `Io` for a shortage.
    pub(crate) fn scrub(&self) -> Result<Option<(PathBuf, Error)>> {
        let log = self.log.lock();
        let Log::Open(Manifest { number, synced, .. }) = *log else { return Ok(None) };
        for name in [FileName::Current].into_iter().chain(FileName::of_manifest(number)) {
            let path = name.path(&self.dir);
            let checked = match name {
                FileName::Current => log::current(&*self.env, &self.dir).map(drop),
                _ => self.check_copy(&path, number, synced),
            };
            match checked {
                Ok(()) => {}
                Err(error) if error.is_shortage() => return Err(error),
                Err(damage) => {
                    *std_lock(&self.damaged) = Some(number);
                    return Ok(Some((path, damage)));
                }
            }
        }
        Ok(None)
    }

    /// Checks that the file at `path` holds MANIFEST `number`, up to the offset `synced`.
    fn check_copy(&self, path: &Path, number: u64, synced: u64) -> Result<()> {
        let why = "it was removed while the store is open";
        let file = self.env.open_direct(path).map_err(|error| Error::of_needed(path, "open", error, why))?;
        let end = log::replay(file, path, &self.keys, number, Recovery::Absolute, &Arc::default())?.offset;
        if end < synced {
            return Err(Error::corruption(
                path,
                end,
                format!("it ends here, but {synced} bytes were synced"),
            ));
        }
        Ok(())
    }

    /// Allocates the number of a new file.
    pub(crate) fn new_file_number(&self) -> u64 {
        self.next_file.fetch_add(1, Ordering::AcqRel)
    }

    /// Allocates the id of a new keyspace.
    pub(crate) fn new_keyspace_id(&self) -> KeyspaceId {
        self.next_keyspace.fetch_add(1, Ordering::AcqRel)
    }

    /// A guard for a table that is being written.
    pub(crate) fn guard(&self, number: u64) -> Arc<FileGuard> {
        FileGuard::new(number, Arc::clone(&self.reclaim))
    }

    /// Where a file lies.
    pub(crate) fn path(&self, file: DataFile<'_>) -> PathBuf {
        if let DataFile::Table(table) = file
            && let Some(path) = &table.outside
        {
            return path.to_path_buf();
        }
        if std_lock(&self.left_tmp).contains(&file.number()) { file.temporary_name() } else { file.name() }
            .path(&self.dir)
    }

    #[cfg(test)]
    pub(crate) fn table_path(&self, number: u64) -> PathBuf {
        self.path(self.state().files().find(|file| file.number() == number).unwrap())
    }

    /// Returns the numbers of the obsolete tables whose last reader has finished since the previous call. The
    /// caller removes their files and then calls [`removed`](VersionSet::removed).
    pub(crate) fn reclaim(&self) -> Vec<u64> {
        self.reclaim.take()
    }

    /// Hands back the number of a table that could not be removed, so that the next
    /// [`reclaim`](VersionSet::reclaim) has it again.
    pub(crate) fn reclaim_later(&self, number: u64) {
        self.guard(number).mark_obsolete();
    }

    /// Notes that the file of an obsolete table is gone, so that the next MANIFEST need not list it.
    pub(crate) fn removed(&self, number: u64) {
        std_lock(&self.state).obsolete.remove(&number);
    }

    /// Like [`remove_debris`](VersionSet::remove_debris), but before anything that needs space is written.
    /// Returns the files that must wait for [`start_writing`](VersionSet::start_writing).
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn remove_debris_early(&self, debris: Vec<FileName>) -> Result<Vec<FileName>> {
        let Log::Loaded(number, _) = *self.log.lock() else { return Ok(debris) };
        if debris.is_empty() {
            return Ok(debris);
        }
        // CURRENT must not fall back to a MANIFEST that names them.
        self.env.sync_dir(&self.dir).map_err(|error| Error::io(&self.dir, "sync", error))?;
        let (unfinished, replaced): (Vec<_>, Vec<_>) =
            debris.into_iter().partition(|name| matches!(name, FileName::TableTmp(_) | FileName::Spill(_)));
        self.remove_debris(&unfinished)?;
        if replaced.is_empty() {
            return Ok(replaced);
        }
        // The edit that has replaced them may be only in the page cache.
        let path = FileName::Manifest(number).path(&self.dir);
        match self.env.file_len(&path).and_then(|len| self.env.write_again(&path, 0, len)) {
            Err(error) if matches!(error.kind(), Unsupported | PermissionDenied) => return Ok(replaced),
            written => written.map_err(|error| Error::io(&path, "make durable", error))?,
        }
        self.finish_renames()?;
        self.remove_debris(&replaced).map(|()| Vec::new())
    }

    /// Removes the files that [`load`](VersionSet::load) found to be unneeded. The loaded state must be
    /// durable.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn remove_debris(&self, debris: &[FileName]) -> Result<()> {
        for &name in debris {
            match (fs::remove_if_there(&*self.env, &name.path(&self.dir)), name) {
                (Err(error), FileName::Table(number)) if error.may_be_held_by_reader() => {
                    self.reclaim_later(number)
                }
                (Err(error), _) => return Err(error),
                (Ok(_), FileName::Table(number)) => self.removed(number),
                (Ok(_), _) => {}
            }
        }
        Ok(())
    }
}

/// Writes a MANIFEST for `state`, and a CURRENT that names it. If there is a CURRENT already, it is replaced.
/// This turns existing tables and log segments, which must be durable, into a store. The MANIFEST gets the
/// number `state.next_file`, which no other file may have. Returns that number.
///
/// # Errors
/// `Io`.
pub(crate) fn write_store(env: &dyn Env, dir: &Path, keys: &Keys, state: &StoreState) -> Result<u64> {
    let number = state.next_file.max(FIRST_MANIFEST);
    let mut snapshot = state.snapshot();
    snapshot.next_file = Some(number + 1);
    Manifest::create(env, dir, keys, number, 0, &snapshot).map(|_| number)
}

/// What `log` becomes when an edit that adds the `unpublished` files fails.
fn after_failure(log: &Log, error: &Error, unpublished: &[DataFile<'_>]) -> Log {
    let reason = error.to_string();
    match log {
        Log::Open(manifest) if error.is_shortage() => Log::Short {
            previous: manifest.number,
            reason: format!("{}: {reason}", error.shortage_prefix()),
            unpublished: unpublished.iter().map(|file| file.temporary_name()).collect(),
        },
        _ => Log::Failed(reason),
    }
}

/// Whether the mirror has an edit that the `loaded` MANIFEST lacks.
fn is_mirror_ahead(env: &dyn Env, dir: &Path, keys: &Keys, loaded: &Loaded) -> Result<bool> {
    let path = FileName::Mirror(loaded.number).path(dir);
    let len = match env.file_len(&path) {
        Err(error) if error.kind() == NotFound => 0,
        len => len.map_err(|error| Error::io(&path, "look at", error))?,
    };
    if len <= loaded.offset {
        return Ok(false);
    }
    // The mirror of a copied MANIFEST has its torn tail too.
    let file = env.open(&path).map_err(|error| Error::io(&path, "open", error))?;
    match log::replay(file, &path, keys, loaded.number, Recovery::TolerateTornTail, &Arc::default()) {
        // A damaged mirror proves nothing, and must not keep an intact store from opening.
        Err(error) if error.is_corruption() => Ok(false),
        mirror => Ok(mirror?.edits > loaded.edits),
    }
}

/// Gives a file its final name. The rename need not be durable: the MANIFEST names the file, so the next
/// opening can repeat the rename.
fn publish(env: &dyn Env, dir: &Path, file: DataFile<'_>) -> Result<()> {
    let path = file.name().path(dir);
    env.rename(&file.temporary_name().path(dir), &path).map_err(|e| Error::io(&path, "name", e))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;

#[cfg(test)]
#[cfg(not(loom))]
mod crash_tests;
