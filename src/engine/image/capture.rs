//! [`Listing`]: one moment of a store's directory, and how it is found.
//!
//! 1. Note which MANIFEST is current, and its length.
//! 2. List the directory, and open all files.
//! 3. Find the ends of the log's segments, the newest first. A writer fills them in the opposite order, so no
//!    gap can lie between them.
//! 4. Start again if the MANIFEST has changed. Otherwise no table was replaced, and no change has passed the
//!    log by, up to that end.
//!
//! Each attempt keeps what the one before has opened and scanned, so the attempts get shorter than the time
//! between two edits.

use super::frozen::{Frozen, end_before, freeze_segment};
use super::{Image, is_changing};
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::fs::{HeldFile, Hold};
use crate::manifest::read_current;
use crate::options::TableIo;
use crate::record::HEADER_LEN;
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use crate::wal::LogPlace;
use esker_table::ByteSource;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// How often the directory is listed before a reader gives up.
const ATTEMPTS: usize = 1000;

/// How often a listing must lead to the same error before that counts as damage, and not as a race with the
/// writer.
const SAME_ERRORS: usize = 3;

/// The current MANIFEST at one moment.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ManifestEnd {
    number: u64,
    /// The fingerprint of CURRENT. It tells the MANIFEST from that of another store with the same number.
    current: Option<u64>,
    len: u64,
}

/// The directory at one moment.
#[derive(Clone, Default)]
pub(crate) struct Listing {
    /// `None` if it cannot be read.
    manifest: Option<ManifestEnd>,
    /// The end of the log's last record. `None` if something other than zeros follows it, or if the log has
    /// no segment.
    log_end: Option<LogPlace>,
    pub(super) names: Vec<String>,
    /// The files that change, by name.
    pub(super) files: FlatMap<String, Arc<dyn ByteSource>>,
    /// For each segment that was scanned, the end of its last record.
    scanned: BTreeMap<u64, u64>,
}

impl Listing {
    /// Whether the MANIFEST and the log have only grown since `earlier`. An opening that cuts a segment makes
    /// a new MANIFEST, and so does a repair that replaces a table.
    pub(crate) fn continues(&self, earlier: &Listing) -> bool {
        let identity = |listing: &Listing| listing.manifest.map(|end| (end.number, end.current));
        identity(self) == identity(earlier)
    }

    /// Whether the MANIFEST is as it was `earlier`.
    pub(crate) fn has_manifest_of(&self, earlier: &Listing) -> bool {
        self.manifest == earlier.manifest
    }

    /// Whether the log is known to end where it did `earlier`.
    pub(crate) fn has_log_of(&self, earlier: &Listing) -> bool {
        self.log_end.is_some() && self.log_end == earlier.log_end
    }
}

/// Whether a file could not be opened because it is gone. Windows denies access to a removed file that is
/// still open elsewhere.
fn is_removed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
        || cfg!(windows) && error.kind() == io::ErrorKind::PermissionDenied
}

impl Image {
    /// Moves the image to the present, and calls `load` on it. If that fails, the image stays where it was.
    pub(crate) fn advance<T>(&self, mut load: impl FnMut() -> Result<T>) -> Result<T> {
        let before = self.listing();
        let (mut last, mut failures) = (before.clone(), Vec::new());
        for _ in 0..ATTEMPTS {
            let loaded = self.list(&last).and_then(|listing| {
                last = Arc::new(listing);
                if last.manifest != self.manifest() {
                    return Ok(None);
                }
                self.sync_growth(&before, &last);
                self.show(last.clone());
                load().map(Some).inspect_err(|_| self.show(before.clone()))
            });
            match loaded {
                Ok(Some(loaded)) => return Ok(loaded),
                Ok(None) => {}
                // A listing can miss a file that is being renamed, and a segment can lose its zeros while it
                // is read.
                Err(error) if error.is_corruption() || is_overtaken(&error) => {
                    failures.retain(|other| *other == error.to_string());
                    failures.push(error.to_string());
                    if failures.len() == SAME_ERRORS {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Err(Error::Busy { what: "its writer changes the files faster than they can be listed" })
    }

    /// Syncs what the log and the MANIFEST have gained since `before`. The writer may be in the middle of
    /// that sync, and nobody may act on a synced write before it is durable.
    fn sync_growth(&self, before: &Listing, now: &Listing) {
        let first = before.log_end.map_or(0, |(segment, _)| segment);
        let has_grown = |name: &FileName| match *name {
            FileName::Wal(number) => number >= first && !now.has_log_of(before),
            FileName::Manifest(_) => !now.has_manifest_of(before),
            _ => false,
        };
        for name in now.files.keys().filter_map(|name| FileName::parse(name)).filter(has_grown) {
            // The writer may have removed the file. And a store whose device fails must still be readable.
            let _ = self.env.sync_beside_writer(&name.path(&self.dir));
        }
    }

    fn manifest(&self) -> Option<ManifestEnd> {
        let number = read_current(&*self.env, &self.dir).ok()??;
        let current = self.env.fingerprint(&FileName::Current.path(&self.dir));
        let len = self.env.file_len(&FileName::Manifest(number).path(&self.dir)).ok()?;
        Some(ManifestEnd { number, current, len })
    }

    /// Steps 1 to 3.
    fn list(&self, last: &Listing) -> Result<Listing> {
        let mut listing = Listing { manifest: self.manifest(), ..Listing::default() };
        let is_same_writer = listing.continues(last);
        for name in self.env.read_dir(&self.dir).map_err(|error| Error::io(&self.dir, "list", error))? {
            let (path, parsed) = (self.dir.join(&name), FileName::parse(&name));
            let held = match parsed {
                Some(FileName::Table(number)) => self.hold_table(number, true, is_same_writer),
                Some(FileName::TableTmp(number)) => self.hold_table(number, false, is_same_writer),
                _ if is_changing(&name) => {
                    self.env.open(&path).map_err(|error| Error::io(&path, "open", error)).map(|file| {
                        let current =
                            listing.manifest.filter(|end| parsed == Some(FileName::Manifest(end.number)));
                        listing.files.insert(
                            name.clone(),
                            Arc::new(Frozen::at(file, current.map_or(u64::MAX, |end| end.len))),
                        );
                    })
                }
                _ => Ok(()),
            };
            match held {
                Err(Error::Io { source, .. }) if is_removed(&source) => {}
                held => held.map(|()| listing.names.push(name))?,
            }
        }
        let none = BTreeMap::new();
        self.freeze_log(&mut listing, if is_same_writer { &last.scanned } else { &none }).map(|()| listing)
    }

    fn hold_table(&self, number: u64, is_final: bool, is_same_writer: bool) -> Result<()> {
        let path =
            if is_final { FileName::Table(number) } else { FileName::TableTmp(number) }.path(&self.dir);
        let held = std_lock(&self.tables)
            .get(&number)
            .filter(|held| held.next_path.is_none())
            .map(|held| held.fingerprint);
        match held {
            Some(held)
                if is_same_writer || self.env.fingerprint(&path).is_none_or(|now| Some(now) == held) =>
            {
                return Ok(());
            }
            Some(_) => return Err(Error::replaced(&self.dir)),
            None => {}
        }
        let hold = match self.io {
            // Only the final name proves that a table is complete.
            _ if !is_final => Hold::Descriptor,
            TableIo::Mmap => Hold::Map,
            _ => Hold::DescriptorOrMap,
        };
        let mut file =
            HeldFile::new(&self.env, &path, hold).map_err(|error| Error::io(&path, "open", error))?;
        file.next_path = (!is_final).then(|| FileName::Table(number).path(&self.dir));
        std_lock(&self.tables).insert(number, Arc::new(file));
        Ok(())
    }

    /// Step 3. `scanned` has the ends that an earlier listing has found.
    fn freeze_log(&self, listing: &mut Listing, scanned: &BTreeMap<u64, u64>) -> Result<()> {
        let mut segments: Vec<u64> =
            listing.files.keys().filter_map(|name| FileName::parse(name)?.segment()).collect();
        segments.sort_unstable();
        let (mut linked_end, mut has_records, mut is_clean) = (None, false, true);
        for &number in segments.iter().rev() {
            let (name, path) = (FileName::Wal(number).to_string(), FileName::Wal(number).path(&self.dir));
            // It is opened again, because it may have grown since the newer segments were looked at.
            let file = self.env.open(&path).unwrap_or_else(|_| listing.files[&name].clone());
            let frozen = match linked_end {
                Some(end) => Frozen::at(file.clone(), end),
                None => freeze_segment(
                    &*self.env,
                    file.clone(),
                    &path,
                    number,
                    *scanned.get(&number).unwrap_or(&(HEADER_LEN as u64)),
                )?,
            };
            let is_empty = frozen.front <= HEADER_LEN as u64;
            linked_end = if is_empty { None } else { end_before(&file, &path, number)? };
            if !has_records {
                (listing.log_end, has_records) = (Some((number, frozen.front)), !is_empty);
            }
            is_clean &= frozen.tail.is_empty();
            listing.scanned.insert(number, frozen.front.max(HEADER_LEN as u64));
            listing.files.insert(name, Arc::new(frozen));
        }
        listing.log_end.take_if(|_| !is_clean);
        Ok(())
    }
}

/// Whether the writer may have cut or removed a file that was being read, or changed its keys between two
/// files.
fn is_overtaken(error: &Error) -> bool {
    matches!(error, Error::WrongKey { .. })
        || matches!(error, Error::Io { source, .. } if matches!(source.kind(), io::ErrorKind::UnexpectedEof | HeldFile::GONE))
}
