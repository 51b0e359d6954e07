//! [`Image`]: the files of a store as they were at one moment, while a writer goes on changing them.
//!
//! An image is what a copy of the directory would hold if the writer had been killed at that moment. So the
//! ordinary recovery can read it, and finds a prefix of the writes. Nothing is copied: the image keeps the
//! files open, which keeps them readable after the writer has removed them, and it remembers their lengths.
//! The writer never learns of it. [`HeldFile`] says what happens if the tables are too many for that.
//!
//! [`capture`] finds such a moment. This file shows it to the engine as an [`Env`].

mod capture;
mod frozen;

pub(crate) use capture::Listing;

use crate::error::{Error, Result};
use crate::fs::filename::{BYPASSED, CHANGES, FileName, KEY_FILES};
use crate::fs::{Background, DirLock, Env, HeldFile, LockMode, Opened, TableQuota, WritableFile};
use crate::options::TableIo;
use crate::sync::std_lock;
use esker_table::ByteSource;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

/// An environment in which a store's directory stands still. All other paths are those of the real one.
pub(crate) struct Image {
    env: Arc<dyn Env>,
    dir: PathBuf,
    /// Finds what has the path of the directory now: an environment that is not held, and the absolute path.
    by_path: (Arc<dyn Env>, PathBuf),
    io: TableIo,
    listing: Mutex<Arc<Listing>>,
    /// The tables of the listing, and those of earlier ones until they are [released](Image::keep_only).
    tables: Mutex<BTreeMap<u64, Arc<HeldFile>>>,
}

impl Image {
    /// An empty image of the store in `dir`. `held` is `env`, [held](Env::hold) to that directory.
    pub(crate) fn new(env: Arc<dyn Env>, held: Arc<dyn Env>, dir: &Path, io: TableIo) -> Image {
        let absolute = env.absolute(dir).unwrap_or_else(|_| dir.to_owned());
        Image {
            env: held,
            dir: dir.to_owned(),
            by_path: (env, absolute),
            io,
            listing: Mutex::default(),
            tables: Mutex::default(),
        }
    }

    /// Fails if another store has taken the path of the directory.
    pub(crate) fn check_path(&self) -> Result<()> {
        let own = || self.env.fingerprint(&FileName::Current.path(&self.dir));
        let (env, path) = &self.by_path;
        let before = own();
        let there = env.fingerprint(&FileName::Current.path(path));
        // The writer may replace the file between two looks.
        if there.is_some() && there != before && own() == before {
            return Err(Error::replaced(&self.dir));
        }
        Ok(())
    }

    pub(crate) fn listing(&self) -> Arc<Listing> {
        std_lock(&self.listing).clone()
    }

    /// Moves the image to another moment.
    pub(crate) fn show(&self, listing: Arc<Listing>) {
        *std_lock(&self.listing) = listing;
    }

    /// Releases all but these tables, and the log segments for which `is_needed` is false.
    pub(crate) fn keep_only(&self, tables: &BTreeSet<u64>, is_needed: impl Fn(u64) -> bool) {
        std_lock(&self.tables).retain(|number, _| tables.contains(number));
        let mut listing = Listing::clone(&self.listing());
        let stays = |name: &String| FileName::parse(name).and_then(FileName::segment).is_none_or(&is_needed);
        listing.files.retain(|name, _| stays(name));
        listing.names.retain(stays);
        self.show(Arc::new(listing));
    }

    fn name<'p>(&self, path: &'p Path) -> Option<&'p str> {
        path.strip_prefix(&self.dir).ok()?.to_str()
    }

    /// The file of the table with this number.
    pub(crate) fn table(&self, number: u64) -> Option<Arc<HeldFile>> {
        std_lock(&self.tables).get(&number).cloned()
    }

    fn table_number(&self, path: &Path) -> Option<u64> {
        match FileName::parse(self.name(path)?)? {
            FileName::Table(number) | FileName::TableTmp(number) => Some(number),
            _ => None,
        }
    }

    fn held(&self, path: &Path) -> Option<Arc<HeldFile>> {
        self.table(self.table_number(path)?)
    }

    /// The file at `path`, if it is one that changes: a log, or a file that is replaced.
    fn changing(&self, path: &Path) -> Option<io::Result<Arc<dyn ByteSource>>> {
        let name = self.name(path).filter(|name| is_changing(name))?;
        Some(self.listing().files.get(name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into()))
    }

    /// Opens a file by `open`, unless the image has it.
    fn opened(&self, path: &Path, open: impl Fn(&dyn Env, &Path) -> Opened) -> Opened {
        match self.held(path) {
            Some(held) => held.open(open),
            None => self.changing(path).unwrap_or_else(|| open(&*self.env, path)),
        }
    }
}

fn is_changing(name: &str) -> bool {
    [BYPASSED, CHANGES].contains(&name)
        || KEY_FILES.contains(&name)
        || matches!(FileName::parse(name), Some(FileName::Current | FileName::Manifest(_) | FileName::Wal(_)))
}

impl Env for Image {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        self.opened(path, |env, path| env.open(path))
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        self.held(path)
            .filter(|held| held.len == len)
            .map_or_else(|| self.env.map(path, len), |held| held.map())
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        if let Some(held) = self.held(path) {
            return Ok(held.len);
        }
        match self.changing(path) {
            Some(file) => file.map(|file| file.len()),
            // The mirror goes on after the MANIFEST of the image has ended.
            None if matches!(self.name(path).and_then(FileName::parse), Some(FileName::Mirror(_))) => {
                Err(io::ErrorKind::NotFound.into())
            }
            // A listing can miss a table that is being renamed. Recovery must miss it too, because nothing
            // keeps that file.
            None if self.table_number(path).is_some() => Err(io::ErrorKind::NotFound.into()),
            None => self.env.file_len(path),
        }
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        if path == self.dir { Ok(self.listing().names.clone()) } else { self.env.read_dir(path) }
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let Some(held) = self.held(from) else { return self.env.hard_link(from, to) };
        // If the table is gone, or another file has its name, the caller copies it instead.
        let is_linked =
            self.env.fingerprint(from) == held.fingerprint && self.env.hard_link(from, to).is_ok();
        if is_linked { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
    }

    crate::fs::unchanged! {
        fn hold(dir: &Path) -> io::Result<Option<Arc<dyn Env>>>;
        fn absolute(path: &Path) -> io::Result<PathBuf>;
        fn create(path: &Path) -> io::Result<Box<dyn WritableFile>>;
        fn truncate(path: &Path, len: u64) -> io::Result<()>;
        fn fingerprint(path: &Path) -> Option<u64>;
        fn create_dir_all(path: &Path) -> io::Result<()>;
        fn remove_dir_all(path: &Path) -> io::Result<()>;
        fn remove_file(path: &Path) -> io::Result<()>;
        fn rename(from: &Path, to: &Path) -> io::Result<()>;
        fn sync_beside_writer(path: &Path) -> io::Result<()>;
        fn sync_dir(path: &Path) -> io::Result<()>;
        fn lock(path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>>;
        fn now_millis() -> u64;
        fn monotonic() -> Duration;
        fn free_space(dir: &Path) -> Option<u64>;
        fn memory_limit() -> Option<u64>;
        fn are_reads_cold(reads: usize) -> bool;
        fn file_limit() -> Option<u64>;
        fn table_quota() -> Arc<TableQuota>;
        fn background() -> Background;
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Image").field("dir", &self.dir).finish_non_exhaustive()
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::fs::LocalEnv;

    #[test]
    fn a_table_that_the_listing_has_missed_is_missing() {
        let dir = tempfile::tempdir().unwrap();
        let image = Image::new(Arc::new(LocalEnv), Arc::new(LocalEnv), dir.path(), TableIo::Pread);
        let table = FileName::Table(7).path(dir.path());
        image.advance(|| Ok(())).unwrap();
        std::fs::write(&table, "table").unwrap();
        assert_eq!(image.file_len(&table).unwrap_err().kind(), io::ErrorKind::NotFound);
        image.advance(|| Ok(())).unwrap();
        assert_eq!(image.file_len(&table).unwrap(), 5);
    }
}
