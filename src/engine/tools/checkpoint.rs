//! Checkpoints: copies of an open store, made with hard links.
//!
//! 1. Keyspaces without a log are flushed.
//! 2. Writers pause. Meanwhile these keyspaces are flushed again, the log's buffer is written to the
//!    operating system, and the store's state and the end of the log are noted. The state pins its tables.
//!    Log segments are kept until they are copied.
//! 3. Writing continues. Tables are linked, the log is copied up to the noted end, and a MANIFEST with the
//!    noted state is written. Whatever was copied is read back and verified.
//!
//! The copy is made in a directory with a temporary name, which is synced and renamed at the end. So a crash
//! leaves a complete copy or none.

use crate::api::Db;
use crate::background;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::fs::{self, Env, foreign, refuses_links};
use crate::key_file;
use crate::manifest::{self, ClosedWal, DataFile, StoreState};
use crate::options::Recovery;
use crate::record::{LogKind, Salvage};
use crate::store::directory::{UNFINISHED_CHECKPOINT, create_dir, sync_parent};
use crate::store::{Core, known_log};
use crate::wal::{self, LogFiles};
use esker_table::SeqNo;
use std::path::{Path, PathBuf};

/// Keeps log segments from being removed.
pub(super) struct KeepLog<'a>(&'a Core);

impl<'a> KeepLog<'a> {
    /// Prevents the removal of log segments until the returned guard is dropped.
    pub(super) fn new(core: &'a Core) -> KeepLog<'a> {
        *core.locks.log_readers.lock() += 1;
        KeepLog(core)
    }
}

impl Drop for KeepLog<'_> {
    fn drop(&mut self) {
        *self.0.locks.log_readers.lock() -= 1;
        // Does nothing if another checkpoint or verification still reads the log.
        self.0.remove_old_segments();
    }
}

/// # Copy a store
impl Db {
    /// Copies the current state of the store into a new directory, which can be opened as a store. Tables are
    /// hard links if the file system supports them, so this takes little time and space. Reads continue, and
    /// writers pause only briefly. A [reader](Db::open_reader) copies the moment that it sees, as a crash
    /// would have left it: without unlogged writes that were not flushed, and without proof of where its log
    /// ends. On Linux it also syncs the store's log.
    ///
    /// The copy is made next to `to`, under the same name with `.tmp` at the end, and renamed when it is
    /// complete. An interrupted checkpoint leaves the temporary directory behind. The next checkpoint to `to`
    /// replaces it.
    ///
    /// # Errors
    /// `NotEmpty` if `to` exists, or if the temporary directory exists and holds anything but an unfinished
    /// checkpoint. `MissingFile` or `Corruption` if a segment of the log, or a table that must be copied, is
    /// missing or damaged. `ReadOnly`, `Closed`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path().join("store"))?;
    /// db.put("k", "v")?;
    /// db.checkpoint(dir.path().join("copy"))?;
    /// let copy = esker::Db::open(dir.path().join("copy"))?;
    /// assert!(copy.contains_key("k")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn checkpoint(&self, to: impl AsRef<Path>) -> Result<()> {
        checkpoint(self.core(), to.as_ref())
    }
}

fn checkpoint(core: &Core, to: &Path) -> Result<()> {
    let health = &core.store.health;
    if core.read_only { health.check_open() } else { health.check_writable() }?;
    // One checkpoint at a time. A concurrent checkpoint to the same path would mistake our temporary files
    // for leftovers of a crash.
    let _one = core.locks.copying.lock();
    let env = core.store.env.as_ref();
    // Make `to` absolute, so that it keeps its meaning if the working directory changes during the copy.
    // There is a second reason: the environment resolves every path that starts with the store's path inside
    // the store's directory. If the working directory has changed since the store was opened, a relative `to`
    // could start with that path by accident.
    let to = &env.absolute(to).map_err(|error| Error::io(to, "find", error))?;
    if env.read_dir(to).is_ok() || env.file_len(to).is_ok() {
        foreign::refuse_at(env, to)?;
        let what = "it exists already; give a new directory for the checkpoint".to_owned();
        return Err(Error::NotEmpty { path: to.to_owned(), what });
    }
    let tmp = temporary(to);
    if let Ok(names) = env.read_dir(&tmp) {
        if !names.is_empty() && !names.iter().any(|name| name == UNFINISHED_CHECKPOINT) {
            let what =
                "the checkpoint is made under this name first; move or remove what is there".to_owned();
            return Err(Error::NotEmpty { path: tmp, what });
        }
        env.remove_dir_all(&tmp).map_err(|error| Error::io(&tmp, "remove", error))?;
    }
    create_dir(env, &tmp)?;
    let mark = tmp.join(UNFINISHED_CHECKPOINT);
    env.create(&mark).map_err(|error| Error::io(&mark, "create", error))?;
    // Files that outlast a power loss without the mark would block the next attempt.
    env.sync_dir(&tmp).map_err(|error| Error::io(&tmp, "sync", error))?;
    let filled = if core.read_only { fill_from_resting(core, &tmp) } else { fill(core, &tmp) }
        .and_then(|()| put_in_place(env, &tmp, to));
    if filled.is_err() {
        // The error already says what went wrong. The next attempt removes anything that remains.
        let _ = env.remove_dir_all(&tmp);
    }
    filled
}

fn temporary(to: &Path) -> PathBuf {
    let mut name = to.file_name().unwrap_or_default().to_owned();
    name.push(".tmp");
    to.with_file_name(name)
}

fn put_in_place(env: &dyn Env, tmp: &Path, to: &Path) -> Result<()> {
    env.sync_dir(tmp).map_err(|error| Error::io(tmp, "sync", error))?;
    env.rename(tmp, to).map_err(|error| Error::io(to, "create", error))?;
    // Ignore errors: the copy is complete, and a leftover marker file does no harm.
    let _ = env.remove_file(&to.join(UNFINISHED_CHECKPOINT));
    sync_parent(env, to)
}

fn fill(core: &Core, tmp: &Path) -> Result<()> {
    let env = core.store.env.as_ref();
    let _keep = KeepLog::new(core);
    let moment = Moment::of(core)?;
    // A backup of the copy must hold no write that a power loss undoes here: that would look like a rollback.
    core.sync_log()?;
    debug_assert!(moment.segments.is_sorted(), "the segments of a copy are out of order");
    debug_assert!(
        [moment.state.oldest_wal, moment.state.newest_wal]
            .iter()
            .all(|named| moment.segments.iter().any(|(number, _)| number == named)),
        "a copy lacks a segment that its MANIFEST names"
    );
    moment.state.files().try_for_each(|file| link(core, &moment.state, file, tmp))?;
    copy_log(core, &moment.segments, &moment.state, Recovery::Absolute, tmp)?;
    core.retention.lock().for_a_copy().write(env, tmp, &moment.keys)?;
    key_file::save(env, tmp, &moment.keys)?;
    manifest::write_store(env, tmp, &moment.keys, &moment.state).map(drop)
}

/// Copies a store that is opened read-only. Its MANIFEST may have fields that this version does not know, so
/// it is copied as it is.
fn fill_from_resting(core: &Core, tmp: &Path) -> Result<()> {
    let (_still, env, dir) = (core.hold_still(), core.store.env.as_ref(), &core.store.dir);
    let (state, keys) = (core.store.versions.state(), resting_keys(core)?);
    sync_resting(core)?;
    state.files().try_for_each(|file| link(core, &state, file, tmp))?;
    core.retention.lock().for_a_copy().write(env, tmp, &keys)?;
    key_file::save(env, tmp, &keys)?;
    let current = copy_manifest(core, env, tmp)?;
    write_mirror(env, tmp, current)?;
    let numbers = wal::list(env, dir)?.into_iter().filter(|&number| number >= state.oldest_wal);
    let segments = numbers.map(|number| Ok((number, len_of(env, &FileName::Wal(number).path(dir))?)));
    copy_log(core, &segments.collect::<Result<Vec<_>>>()?, &state, Recovery::TolerateTornTail, tmp)
}

/// Copies the MANIFEST of a store that is opened read-only, and CURRENT, into `to` of `target`. Verifies the
/// copies, and returns the MANIFEST's number.
pub(super) fn copy_manifest(core: &Core, target: &dyn Env, to: &Path) -> Result<u64> {
    let (env, dir) = (&*core.store.env, &core.store.dir);
    let current = manifest::read_current(env, dir)?.ok_or_else(|| Error::NoStore { path: dir.clone() })?;
    for name in [FileName::Manifest(current), FileName::Current] {
        let from = name.path(dir);
        copy(env, &from, len_of(env, &from)?, target, &name.path(to))?;
    }
    core.store.versions.verify_in(target, to).map_err(in_original(core))?;
    Ok(current)
}

/// Gives the copied MANIFEST `number` in `dir` its mirror.
pub(super) fn write_mirror(env: &dyn Env, dir: &Path, number: u64) -> Result<()> {
    let [manifest, mirror] = FileName::of_manifest(number).map(|name| name.path(dir));
    copy(env, &manifest, len_of(env, &manifest)?, env, &mirror)
}

/// Copies segments, each given by its number and its length. Then reads the copies as an opening would.
fn copy_log(
    core: &Core,
    segments: &[(u64, u64)],
    state: &StoreState,
    mode: Recovery,
    tmp: &Path,
) -> Result<()> {
    let files @ LogFiles { env, dir, .. } = core.store.log_files();
    for &(number, len) in segments {
        let name = FileName::Wal(number);
        copy(env, &name.path(dir), len, env, &name.path(tmp))?;
    }
    let numbers = Vec::from_iter(segments.iter().map(|(number, _)| *number));
    let copies = LogFiles { dir: tmp, ..files };
    wal::replay(copies, &numbers, mode, &known_log(state), &mut |_, _, _| Ok(()))
        .map_err(in_original(core))?;
    Ok(())
}

/// Makes an error about a damaged copy name the store's own file, because the copy will be gone.
fn in_original(core: &Core) -> impl Fn(Error) -> Error {
    |error| match error {
        Error::Corruption { path, offset, what } => {
            Error::corruption(&core.store.dir.join(path.file_name().unwrap_or_default()), offset, what)
        }
        error => error,
    }
}

/// Syncs the log and the MANIFEST of a store that is opened read-only. Its writer may not have done so. A
/// backup with writes that a power loss then undoes would make the store look rolled back.
pub(super) fn sync_resting(core: &Core) -> Result<()> {
    let (env, dir) = (&*core.store.env, &core.store.dir);
    let segments = wal::list(env, dir)?.into_iter().map(FileName::Wal);
    for name in segments.chain(manifest::read_current(env, dir)?.map(FileName::Manifest)) {
        // The writer may have removed the file. A store whose device fails needs the copy all the more.
        let _ = env.sync_beside_writer(&name.path(dir));
    }
    Ok(())
}

/// The keys for a copy of a store that is opened read-only: those of the files that it sees.
pub(super) fn resting_keys(core: &Core) -> Result<Keys> {
    let (env, dir, keys) = (&*core.store.env, &core.store.dir, core.store.keys().frozen());
    if key_file::names_in(env, dir)?.is_empty() {
        return Ok(Keys::NONE);
    }
    // A reader that has failed to catch up may have newer keys than files.
    key_file::reload(env, dir, &keys, core.settings.encrypts_existing).map(|()| keys)
}

/// The state of an open store at one moment, which a copy of the store must reproduce.
pub(super) struct Moment {
    /// The state for the MANIFEST of the copy. It pins its tables.
    pub(super) state: StoreState,
    /// The numbers of the log's segments, ascending, each with its length.
    pub(super) segments: Vec<(u64, u64)>,
    /// The sequence number of the last write.
    pub(super) seqno: SeqNo,
    /// They open all these files.
    pub(super) keys: Keys,
}

impl Moment {
    /// Captures the store's state: steps 1 and 2 of the module documentation. The caller must [keep the
    /// log](KeepLog).
    pub(super) fn of(core: &Core) -> Result<Moment> {
        let (env, dir) = (core.store.env.as_ref(), &core.store.dir);
        let _keys_stay = core.locks.keys.lock();
        // Entries that are not logged must be in tables. Most of them are flushed now, before writers have to
        // wait.
        background::flush_unlogged(core)?;
        let (mut state, (last_segment, log_end), seqno, written, left) = {
            let _pause = core.committer.pause();
            background::flush_unlogged(core)?;
            // Read the state before the end of the log. A flush may start a new segment at any time and
            // record it as the oldest. In the other order, the state's oldest segment could lie after that
            // end.
            let state = core.store.versions.state();
            let (lsn, end, seqno, _) = core.committer.log_end_and_seqnos();
            core.committer.write_to_os(lsn)?;
            let left = core.committer.log.closed_segments();
            (state, end, seqno, core.committer.written_end(), left)
        };
        let mut segments = Vec::new();
        for number in chain(core.store.log_files(), &state, last_segment)? {
            let path = FileName::Wal(number).path(dir);
            let len = match written {
                _ if number == last_segment => log_end,
                // The file that is being written has preallocated zeros after its records.
                Some((segment, len)) if number == segment => len,
                // A closed segment may still have preallocated zeros, which background work may truncate at
                // any time.
                _ => match left.get(&number) {
                    Some(len) => *len,
                    None => len_of(env, &path)?,
                },
            };
            segments.push((number, len));
        }
        state.newest_wal = last_segment;
        state.closed_wal = Some(ClosedWal { segment: last_segment, len: log_end, may_grow: false });
        state.next_file = core.store.versions.new_file_number();
        state.obsolete.clear();
        Ok(Moment { state, segments, seqno, keys: core.store.keys().frozen() })
    }
}

/// Returns the log segments that `state` needs, up to segment `last`, and checks that they form an unbroken
/// chain.
///
/// # Errors
/// `MissingFile` if one of them is missing, and `Corruption` if a header is damaged: the copy would silently
/// lack entries. `Unsupported`. `Io`.
fn chain(LogFiles { env, dir, keys }: LogFiles<'_>, state: &StoreState, last: u64) -> Result<Vec<u64>> {
    let mut segments = wal::list(env, dir)?;
    segments.retain(|&number| number >= state.oldest_wal && number <= last);
    let missing = |number: u64| {
        let what = "the checkpoint needs this segment of the log".to_owned();
        Err(Error::MissingFile { path: FileName::Wal(number).path(dir), what })
    };
    for number in [state.oldest_wal, last] {
        if number != 0 && !segments.contains(&number) {
            return missing(number);
        }
    }
    let mut before = None;
    for &number in &segments {
        let path = FileName::Wal(number).path(dir);
        let source = env.open(&path).map_err(|error| Error::io(&path, "open", error))?;
        let log = Salvage::open(source, &path, LogKind::Wal, number, keys)?;
        // The oldest needed segment may follow one that is not needed any more. The very first segment
        // follows none.
        let first_needed = number == state.oldest_wal;
        match log.previous() {
            Some(previous) if before != Some(previous) && !first_needed => return missing(previous),
            None if before.is_some() || !log.has_header() => {
                return Err(Error::corruption(&path, 0, "its header is damaged"));
            }
            _ => before = Some(number),
        }
    }
    Ok(segments)
}

/// Links a file of `state` into `tmp`. If the file system does not support links, copies it and verifies the
/// copy.
fn link(core: &Core, state: &StoreState, file: DataFile<'_>, tmp: &Path) -> Result<()> {
    let env = &*core.store.env;
    let (from, to) = (core.store.versions.path(file), file.name().path(tmp));
    match env.hard_link(&from, &to) {
        Err(error) if refuses_links(error.kind()) => copy(env, &from, file.len(), env, &to)?,
        linked => return linked.map_err(|error| Error::io(&to, "link", error)),
    }
    let copied = env.open(&to).map_err(|error| Error::io(&to, "open", error))?;
    core.caches.tables.verify_data_file(state, file, copied, &from)
}

fn len_of(env: &dyn Env, path: &Path) -> Result<u64> {
    env.file_len(path).map_err(|error| Error::io(path, "look at", error))
}

/// Copies the first `len` bytes of a file to the file `to` of `target`.
fn copy(env: &dyn Env, from: &Path, len: u64, target: &dyn Env, to: &Path) -> Result<()> {
    let source = env.open(from).map_err(|error| Error::io(from, "open", error))?;
    let file = target.create(to).map_err(|error| Error::io(to, "create", error))?;
    fs::copy_front(&*source, from, len, &|bytes| {
        file.append(bytes).map_err(|error| Error::io(to, "write", error))
    })?;
    file.sync().map_err(|error| Error::io(to, "sync", error))
}
