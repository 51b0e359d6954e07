//! [`Manifest`]: the log of edits. CURRENT names the current MANIFEST. `FORMAT.md` specifies both.
//!
//! These rules protect the state of the store from crashes and failed writes:
//!
//! - A new MANIFEST is complete before CURRENT names it. The file and its name are synced. Then `CURRENT.tmp`
//!   is written, synced and renamed to CURRENT, and the rename is synced. After a crash in between, the old
//!   MANIFEST is still the current one.
//! - An edit is synced before anybody acts on it. After a failure nothing more is written, because the end of
//!   the file is unknown until it is read again.
//! - A MANIFEST that was loaded is appended to only if it is [proven](Manifest::reopen) to be durable.
//! - The *mirror* gets each edit once it is durable in the MANIFEST, and is synced too. So it has all that
//!   anybody has acted on, and nothing that the MANIFEST may lack after a crash.

use super::edit::VersionEdit;
use super::encoding::DecodeError;
use super::file_meta::Reclaim;
use super::replayed::Replayed;
use super::state::StoreState;
use crate::encryption::{Keys, PLAIN};
use crate::fs::filename::FileName;
use crate::fs::{Env, WritableFile};
use crate::options::Recovery;
use crate::record::{
    Expect, Framing, HEADER_LEN, LogEnd, LogHeader, LogKey, LogKind, LogReader, MAX_PAYLOAD_LEN,
    append_encrypted, begin_log,
};
use crate::{Error, Result};
use esker_table::ByteSource;
use esker_table::codec::checksum::crc32c;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The number of a store's first MANIFEST.
pub(crate) const FIRST_MANIFEST: u64 = 1;

/// The largest length of CURRENT.
const MAX_CURRENT_LEN: u64 = 256;

/// Returns the content of a CURRENT file that points to MANIFEST `number`.
pub(crate) fn encode_current(number: u64) -> String {
    let name = FileName::Manifest(number).to_string();
    format!("{name} {:08x}\n", crc32c(name.as_bytes()))
}

/// Parses the content of a CURRENT file and returns the MANIFEST's number. Returns `None` if the content is
/// damaged.
pub(crate) fn decode_current(bytes: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (name, _) = text.split_once(' ')?;
    match FileName::parse(name) {
        Some(FileName::Manifest(number)) => (encode_current(number) == text).then_some(number),
        _ => None,
    }
}

/// The number of the current MANIFEST. `None` if there is no CURRENT.
///
/// # Errors
/// `Corruption` if CURRENT is damaged. `Io`.
pub(crate) fn read_current(env: &dyn Env, dir: &Path) -> Result<Option<u64>> {
    let path = FileName::Current.path(dir);
    let failed = |e| Error::io(&path, "read", e);
    let source = match env.open(&path) {
        Ok(source) => source,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(failed(e)),
    };
    let bytes = source.read(0, source.len().min(MAX_CURRENT_LEN) as usize).map_err(failed)?;
    let what = "it does not name a MANIFEST; run `esker repair` to rebuild it from the tables";
    decode_current(&bytes).map(Some).ok_or_else(|| Error::corruption(&path, 0, what))
}

/// Writes and syncs `CURRENT.tmp`, pointing to MANIFEST `number`.
fn write_next_current(env: &dyn Env, dir: &Path, number: u64) -> Result<()> {
    let tmp = FileName::CurrentTmp.path(dir);
    let file = env.create(&tmp).map_err(|e| Error::io(&tmp, "create", e))?;
    file.append(encode_current(number).as_bytes()).map_err(|e| Error::io(&tmp, "write", e))?;
    file.sync().map_err(|e| Error::io(&tmp, "sync", e))
}

/// Renames `CURRENT.tmp` to CURRENT. This makes the MANIFEST that it names the current one. The MANIFEST's
/// file and name must be durable.
fn switch_current(env: &dyn Env, dir: &Path) -> Result<()> {
    let (tmp, current) = (FileName::CurrentTmp.path(dir), FileName::Current.path(dir));
    env.rename(&tmp, &current).map_err(|e| Error::io(&current, "replace", e))?;
    env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e))
}

/// A MANIFEST that accepts edits.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(super) number: u64,
    path: PathBuf,
    mirror_path: PathBuf,
    /// `None` while they are [closed](Manifest::close_files).
    files: Option<Files>,
    /// The last bytes of the MANIFEST, which the mirror lacks.
    unmirrored: Vec<u8>,
    key: Option<LogKey>,
    /// The bytes written.
    pub(super) len: u64,
    /// The bytes synced: everything except the last seal, which is the empty record after an edit. The
    /// mirror has just these.
    pub(super) synced: u64,
    /// The offset at which the first edit ends. That edit is a snapshot of the whole state.
    snapshot_end: u64,
}

#[derive(Debug)]
struct Files {
    manifest: Box<dyn WritableFile>,
    mirror: Box<dyn WritableFile>,
}

impl Manifest {
    /// Creates MANIFEST `number`, which begins with `snapshot` and replaces `previous` (0 if there is none),
    /// and makes it the current one.
    ///
    /// # Errors
    /// `Io`, or `Invalid` if the snapshot is too long for a record. Either the old or the new MANIFEST is
    /// then the current one, and it is complete.
    pub(crate) fn create(
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        number: u64,
        previous: u64,
        snapshot: &VersionEdit,
    ) -> Result<Manifest> {
        let header = LogHeader { kind: LogKind::Manifest, number, previous, previous_end: 0 };
        let written = Manifest::begin(env, dir, keys, &header).and_then(|mut manifest| {
            manifest.append(snapshot)?;
            manifest.snapshot_end = manifest.len;
            env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e))?;
            write_next_current(env, dir, number)?;
            Ok(manifest)
        });
        if written.is_err() {
            // The previous MANIFEST stays the current one, and the disk may be full.
            remove(env, dir, number);
            let _ = env.remove_file(&FileName::CurrentTmp.path(dir));
            return written;
        }
        switch_current(env, dir)?;
        written
    }

    /// Goes on in a MANIFEST that is not encrypted, and whose snapshot ends at `snapshot_end`. Returns `None`
    /// unless its last edit is sealed, which proves both syncs, and the mirror has the same bytes.
    pub(super) fn reopen(env: &dyn Env, dir: &Path, number: u64, snapshot_end: u64) -> Option<Manifest> {
        let [path, mirror_path] = FileName::of_manifest(number).map(|name| name.path(dir));
        let read = |path: &Path| {
            // An append would change the other directory too.
            let file = env.open(path).ok().filter(|_| !env.is_linked(path))?;
            file.read(0, usize::try_from(file.len()).ok()?).ok()
        };
        let (bytes, mirrored) = (read(&path)?, read(&mirror_path)?);
        let (len, synced, mut seal) = (bytes.len() as u64, mirrored.len() as u64, Vec::new());
        Framing::of(number, false).append(&mut seal, synced, synced, &[]);
        if bytes.strip_prefix(&*mirrored) != Some(&*seal) {
            return None;
        }
        let mut manifest = Manifest {
            number,
            path,
            mirror_path,
            files: None,
            unmirrored: seal,
            key: None,
            len,
            synced,
            snapshot_end,
        };
        manifest.open_files(env).ok()?;
        manifest.has_open_files().then_some(manifest)
    }

    /// Gives the descriptors back, until the files are [opened](Manifest::open_files) again.
    pub(super) fn close_files(&mut self) {
        self.files = None;
    }

    /// Whether the environment can open the files again.
    pub(super) fn can_reopen(&self, env: &dyn Env) -> bool {
        env.reopen(&self.path, self.len, false).is_ok()
    }

    pub(super) fn has_open_files(&self) -> bool {
        self.files.is_some()
    }

    /// Opens the files. They stay closed if they are not as they were left, so that a new MANIFEST must take
    /// their place.
    ///
    /// # Errors
    /// A [shortage](Error::is_shortage).
    pub(super) fn open_files(&mut self, env: &dyn Env) -> Result<()> {
        if self.has_open_files() {
            return Ok(());
        }
        let reopen = |path: &Path, len: u64| {
            let file = env
                .file_len(path)
                .and_then(|found| (found == len).then(|| env.reopen(path, len, false)).transpose());
            match file.map_err(|error| Error::io(path, "open", error)) {
                Err(error) if !error.is_shortage() => Ok(None),
                file => file,
            }
        };
        let (manifest, mirror) = (reopen(&self.path, self.len)?, reopen(&self.mirror_path, self.synced)?);
        self.files = manifest.zip(mirror).map(|(manifest, mirror)| Files { manifest, mirror });
        Ok(())
    }

    /// Creates both files, and writes the header.
    fn begin(env: &dyn Env, dir: &Path, keys: &Keys, header: &LogHeader) -> Result<Manifest> {
        let [path, mirror_path] = FileName::of_manifest(header.number).map(|name| name.path(dir));
        let features = LogKind::Manifest.features();
        let (bytes, key) = begin_log(header, features, keys).map_err(|e| Error::io(&path, "create", e))?;
        let file = env.create(&path).map_err(|e| Error::io(&path, "create", e))?;
        let mirror = env.create(&mirror_path).map_err(|e| Error::io(&mirror_path, "create", e))?;
        file.append(&bytes).map_err(|e| Error::io(&path, "write", e))?;
        Ok(Manifest {
            number: header.number,
            path,
            mirror_path,
            files: Some(Files { manifest: file, mirror }),
            unmirrored: bytes.to_vec(),
            key,
            len: HEADER_LEN as u64,
            synced: 0,
            snapshot_end: 0,
        })
    }

    /// Whether a new MANIFEST must replace this one before the next edit. That is so if the edits are larger
    /// than both the snapshot and `least` bytes, or if the store has a new key.
    pub(super) fn is_unfit(&self, least: u64, keys: &Keys) -> bool {
        self.len - self.snapshot_end > self.snapshot_end.max(least)
            || self.key.as_ref().map_or(PLAIN, |key| key.id) != keys.current()
    }

    /// Makes an edit durable in both files. Then writes a seal: an empty record, which proves that the edit
    /// was synced. The files must be open.
    ///
    /// # Errors
    /// `Invalid` if the edit is too long for a record. Nothing is then written. `Io` if writing failed. The
    /// edit may then be durable or not, and nothing more may be appended.
    pub(crate) fn append(&mut self, edit: &VersionEdit) -> Result<()> {
        let mut payload = Vec::new();
        edit.encode(&mut payload);
        if payload.len() > MAX_PAYLOAD_LEN {
            return Err(Error::invalid("version edit", format!("{} bytes are too many", payload.len())));
        }
        let files = self.files.take().ok_or(Error::Closed)?;
        self.write(&*files.manifest, &payload)?;
        files.manifest.sync().map_err(|e| Error::io(&self.path, "sync", e))?;
        self.synced = self.len;
        let bytes = std::mem::take(&mut self.unmirrored);
        files.mirror.append(&bytes).map_err(|e| Error::io(&self.mirror_path, "write", e))?;
        files.mirror.sync().map_err(|e| Error::io(&self.mirror_path, "sync", e))?;
        self.write(&*files.manifest, &[])?;
        self.files = Some(files);
        Ok(())
    }

    /// Appends a record, which states how far the file is synced. The synced length excludes the preceding
    /// seal, because a crash can tear that seal and this record together.
    fn write(&mut self, file: &dyn WritableFile, payload: &[u8]) -> Result<()> {
        let mut record = Vec::new();
        Framing::of(self.number, self.key.is_some()).append(&mut record, self.len, self.synced, &[payload]);
        let appended = match &self.key {
            Some(key) => append_encrypted(file, key, self.len, &mut record),
            None => file.append(&record),
        };
        appended.map_err(|e| Error::io(&self.path, "write", e))?;
        self.len += record.len() as u64;
        self.unmirrored.append(&mut record);
        Ok(())
    }
}

/// Removes MANIFEST `number` and its mirror. A file that stays is removed at the next opening.
pub(super) fn remove(env: &dyn Env, dir: &Path, number: u64) {
    for name in FileName::of_manifest(number) {
        let _ = env.remove_file(&name.path(dir));
    }
}

/// The result of loading a MANIFEST.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) number: u64,
    pub(crate) path: PathBuf,
    pub(crate) state: StoreState,
    /// How many edits were read.
    pub(crate) edits: u64,
    /// The end of the first of these edits, and of all intact records.
    pub(crate) first_end: u64,
    pub(crate) offset: u64,
    /// How the MANIFEST ends. An interrupted edit leaves a torn tail.
    pub(crate) end: LogEnd,
    /// Whether the MANIFEST uses a feature that this version of Esker can read but not write.
    pub(crate) read_only: bool,
}

/// Like [`read_current`], but a missing file is the error `MissingFile` or `NoStore`.
pub(super) fn current(env: &dyn Env, dir: &Path) -> Result<u64> {
    match read_current(env, dir)? {
        Some(number) => Ok(number),
        None if exists(env, dir)? => Err(Error::MissingFile {
            path: FileName::Current.path(dir),
            what: "the directory holds other files of a store".to_owned(),
        }),
        None => Err(Error::NoStore { path: dir.to_owned() }),
    }
}

/// Reads the current MANIFEST.
///
/// # Errors
/// `NoStore` if the directory has neither CURRENT nor other files of a store. `MissingFile` if CURRENT or the
/// MANIFEST that it names is lost. `Corruption`. `Unsupported`. `Io`.
pub(crate) fn load(
    env: &dyn Env,
    dir: &Path,
    keys: &Keys,
    recovery: Recovery,
    reclaim: &Arc<Reclaim>,
) -> Result<Loaded> {
    let number = current(env, dir)?;
    let path = FileName::Manifest(number).path(dir);
    let loaded = replay(open(env, &path)?, &path, keys, number, recovery, reclaim)?;
    if loaded.edits == 0 {
        // CURRENT names a MANIFEST only after its snapshot is durable.
        return Err(Error::corruption(&path, HEADER_LEN as u64, "the snapshot that it begins with is lost"));
    }
    Ok(loaded)
}

/// Reads the edits that MANIFEST `number` has got since it ended at `offset`, with this `state`.
///
/// # Errors
/// `MissingFile`, `Corruption`, `Unsupported`, `Io`.
pub(super) fn load_more(
    env: &dyn Env,
    dir: &Path,
    keys: &Keys,
    (number, offset): (u64, u64),
    state: StoreState,
    recovery: Recovery,
    reclaim: &Arc<Reclaim>,
) -> Result<Loaded> {
    let path = FileName::Manifest(number).path(dir);
    replay_from(open(env, &path)?, &path, keys, (number, offset), state, recovery, reclaim)
}

fn open(env: &dyn Env, path: &Path) -> Result<Arc<dyn ByteSource>> {
    env.open(path).map_err(|e| Error::of_needed(path, "open", e, "CURRENT names it"))
}

/// Applies the edits of a MANIFEST to an empty state.
///
/// # Errors
/// `Corruption`, `Unsupported`, `Io`.
pub(crate) fn replay(
    source: Arc<dyn ByteSource>,
    path: &Path,
    keys: &Keys,
    number: u64,
    recovery: Recovery,
    reclaim: &Arc<Reclaim>,
) -> Result<Loaded> {
    replay_from(source, path, keys, (number, HEADER_LEN as u64), StoreState::default(), recovery, reclaim)
}

/// Applies the edits from `offset` on to `state`.
fn replay_from(
    source: Arc<dyn ByteSource>,
    path: &Path,
    keys: &Keys,
    (number, offset): (u64, u64),
    state: StoreState,
    recovery: Recovery,
    reclaim: &Arc<Reclaim>,
) -> Result<Loaded> {
    let (mut replayed, mut edits, mut first_end, mut last_offset) = (Replayed::after(state), 0, None, 0);
    // If CURRENT names a MANIFEST, the MANIFEST's header is durable.
    let expect = Expect { kind: LogKind::Manifest, number, recovery, synced: HEADER_LEN as u64 };
    let mut reader = LogReader::open(source, path, expect, keys)?.skipped_to(offset)?;
    while let Some(record) = reader.next()? {
        if record.payload.is_empty() {
            continue;
        }
        let edit = VersionEdit::decode(&record.payload, reclaim).map_err(|e| match e {
            DecodeError::Damaged(what) => Error::corruption(path, record.offset, what),
            DecodeError::Unsupported(what) => Error::Unsupported { path: path.to_owned(), what },
        })?;
        replayed.apply(edit).map_err(|what| Error::corruption(path, record.offset, what))?;
        edits += 1;
        first_end.get_or_insert(record.end);
        last_offset = record.offset;
    }
    let state = replayed.finish().map_err(|what| Error::corruption(path, last_offset, what))?;
    let (end, read_only) = (reader.outcome(), reader.is_read_only());
    Ok(Loaded {
        number,
        path: path.to_owned(),
        state,
        edits,
        first_end: first_end.unwrap_or(offset),
        offset: reader.offset(),
        end,
        read_only,
    })
}

/// Whether a directory holds a store or the remains of one. An interrupted creation does not count: it leaves
/// no CURRENT, at most the first MANIFEST, and neither a table nor a log segment.
///
/// # Errors
/// `Io` if the directory cannot be read.
pub(crate) fn exists(env: &dyn Env, dir: &Path) -> Result<bool> {
    let names = match env.read_dir(dir) {
        Ok(names) => names,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(Error::io(dir, "list", e)),
    };
    Ok(names.iter().filter_map(|name| FileName::parse(name)).any(|name| {
        !matches!(name, FileName::Lock | FileName::CurrentTmp) && name.manifest() != Some(FIRST_MANIFEST)
    }))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
