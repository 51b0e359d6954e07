//! [`Storage`]: lists, reads and removes the files of backups by name, alike in a directory and in a bucket.

use super::bucket::Bucket;
use super::listing::{list_completely, mark_end};
use super::place::BackupPlace;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::sync::std_lock;
use crate::workers::run_parts;
use esker_table::{ByteSource, Slice, TableError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// How many requests go to a bucket at once.
pub(super) const TRANSFERS: usize = 8;

/// The advice in errors about a damaged file. Backups avoid [`Error::MissingFile`], whose advice suits only
/// stores.
pub(super) const ADVICE: &str =
    "restore another generation; if the store still exists, remove this file and make a new backup";

pub(super) const MISSING: &str = "it is missing; restore another generation, or make a new backup";

/// A place of backups, with the environment of this machine.
#[derive(Clone, Debug)]
pub(super) struct Storage {
    pub(super) env: Arc<dyn Env>,
    /// The path of a directory is absolute.
    pub(super) place: BackupPlace,
}

impl Storage {
    pub(super) fn new(env: Arc<dyn Env>, mut place: BackupPlace) -> Result<Storage> {
        if let Some(path) = place.directory() {
            // A backup that stays on this machine by mistake is found out too late.
            if begins_like_url(path) && env.read_dir(path).is_err() {
                let what = format!(
                    "{place} looks like a URL, but would be a directory of this machine; write s3://BUCKET/PREFIX, which a program \
                     passes through `esker_s3::place`, or begin the path with ./"
                );
                return Err(Error::invalid("backups", what));
            }
            let path = env.absolute(path).map_err(|error| Error::io(path, "find", error))?;
            place.path = path.components().collect();
        }
        Ok(Storage { env, place })
    }

    pub(super) fn bucket(&self) -> Option<&Arc<dyn Bucket>> {
        self.place.bucket.as_ref()
    }

    /// The path or the URL of a file.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        match self.bucket() {
            Some(_) => format!("{}/{name}", self.place).into(),
            None => name.split('/').fold(self.place.path.clone(), |path, part| path.join(part)),
        }
    }

    /// Turns the failure of `action` on the file `name` into an error.
    pub(super) fn failed(&self, name: &str, action: &'static str) -> impl Fn(io::Error) -> Error + use<> {
        let path = self.path(name);
        move |error| Error::io(&path, action, error)
    }

    pub(super) fn note_progress(&self, bytes: usize) {
        if let Some(progress) = &self.place.progress {
            progress(bytes as u64);
        }
    }

    /// Lets later listings of a folder in a bucket prove that they are [complete](super::listing).
    pub(super) fn mark_end(&self, folder: &str) -> Result<()> {
        let Some(bucket) = self.bucket() else { return Ok(()) };
        mark_end(&**bucket, folder).map_err(self.failed(folder, "write to"))
    }

    /// The names in a folder, which may be missing. A bucket also tells the lengths.
    pub(super) fn list(&self, folder: &str) -> Result<Vec<(String, Option<u64>)>> {
        let listed = match self.bucket() {
            Some(bucket) => {
                // Nothing depends on what the top folder lacks.
                let entries =
                    if folder.is_empty() { bucket.list(folder) } else { list_completely(&**bucket, folder) };
                entries.map(|all| all.into_iter().map(|one| (one.name, Some(one.len))).collect())
            }
            None => {
                let names = self.env.read_dir(&self.path(folder));
                names.map(|names| names.into_iter().map(|name| (name, None)).collect())
            }
        };
        match listed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed.map_err(self.failed(folder, "list")),
        }
    }

    /// Reads a small file. `None` if it is missing.
    pub(super) fn read(&self, name: &str) -> Result<Option<Slice>> {
        self.read_start(name, None)
    }

    /// Like [`read`](Storage::read), for at most `len` bytes.
    pub(super) fn read_start(&self, name: &str, len: Option<u64>) -> Result<Option<Slice>> {
        const MAX_BYTES: u64 = u32::MAX as u64;
        let read = match self.bucket() {
            Some(bucket) => bucket.get(name, len.map(|len| 0..len)).map(Slice::from),
            None => {
                let file = self.env.open(&self.path(name));
                file.and_then(|file| file.read(0, file.len().min(len.unwrap_or(MAX_BYTES)) as usize))
            }
        };
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(self.failed(name, "read")),
        }
    }

    /// Opens a file that should have `len` bytes. A bucket is not asked before the first read.
    pub(super) fn open(&self, name: &str, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        match self.bucket() {
            Some(bucket) => Ok(Arc::new(Object { bucket: bucket.clone(), name: name.to_owned(), len })),
            None => self.env.open(&self.path(name)),
        }
    }

    /// Makes the creations and removals in a folder durable.
    pub(super) fn sync(&self, folder: &str) -> Result<()> {
        match self.bucket() {
            Some(_) => Ok(()),
            None => self.env.sync_dir(&self.path(folder)).map_err(self.failed(folder, "sync")),
        }
    }

    /// Calls `work` for each item, for a bucket on several threads. Returns the results in order. Begins
    /// nothing after an error.
    pub(super) fn for_each<I: Sync, T: Send>(
        &self,
        items: &[I],
        work: impl Fn(&I) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        let results = Vec::from_iter(items.iter().map(|_| Mutex::new(None)));
        self.for_each_index(items.len(), &|index| {
            *std_lock(&results[index]) = Some(work(&items[index])?);
            Ok(())
        })?;
        Ok(results.iter().filter_map(|result| std_lock(result).take()).collect())
    }

    fn for_each_index(&self, count: usize, work: &(dyn Fn(usize) -> Result<()> + Sync)) -> Result<()> {
        let threads = if self.bucket().is_some() { TRANSFERS.min(count) } else { 1 };
        let left = Mutex::new(0..count);
        let take_next = || std_lock(&left).next();
        run_parts(self.env.background(), "esker-backup", threads, &|_| {
            std::iter::from_fn(take_next).try_for_each(work).inspect_err(|_| *std_lock(&left) = 0..0)
        })
    }
}

/// Whether `path` begins with a scheme such as `s3:/`. One letter is a drive of Windows.
fn begins_like_url(path: &Path) -> bool {
    let is_scheme = |word: &str| word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_alphanumeric());
    path.to_string_lossy().trim_start().split_once(":/").is_some_and(|(first, _)| is_scheme(first))
}

/// An object that should have `len` bytes. Each read is a request.
struct Object {
    bucket: Arc<dyn Bucket>,
    name: String,
    len: u64,
}

impl ByteSource for Object {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset.checked_add(len as u64).filter(|end| *end <= self.len);
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        if len == 0 {
            return Ok(Slice::new());
        }
        let damage = |what: &str| Err(io::Error::other(TableError::corruption(offset, what)));
        match self.bucket.get(&self.name, Some(offset..end)) {
            Ok(bytes) if bytes.len() == len => Ok(bytes.into()),
            Ok(_) => damage(&format!("it has fewer than {} bytes; {ADVICE}", self.len)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => damage(MISSING),
            Err(error) => Err(error),
        }
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
