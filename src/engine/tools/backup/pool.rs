//! [`Pool`]: the files of all generations, named by their content.

use super::digest::{Content, Digest, Output};
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::{CHANGES, FileName, KEY_FILES};
use esker_table::ByteSource;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The subdirectory that holds the pool.
pub(super) const FILES: &str = "files";

/// The advice in errors about a damaged file. This module avoids [`Error::MissingFile`], whose advice suits only stores.
const ADVICE: &str =
    "restore another generation; if the store still exists, remove this file and make a new backup";

/// Identifies a file of the pool: a backed-up file, or a piece of one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stored {
    /// The name in the store. This is never a path.
    pub(super) name: String,
    /// Where the piece begins in the store's file.
    pub(super) offset: u64,
    pub(super) len: u64,
    pub(super) digest: Digest,
}

/// Whether a backup can have a file with this name.
pub(super) fn is_file_name(name: &str) -> bool {
    use FileName::{Current, Manifest, Table, Wal};
    name == CHANGES
        || KEY_FILES.contains(&name)
        || matches!(FileName::parse(name), Some(Current | Manifest(_) | Wal(_) | Table(_)))
}

impl Stored {
    /// Returns `None` if an argument is not valid for a file in a backup.
    pub(super) fn new(name: &str, offset: u64, len: u64, digest: &str) -> Option<Stored> {
        let digest =
            Digest::parse(digest).filter(|_| is_file_name(name) && offset.checked_add(len).is_some())?;
        Some(Stored { name: name.to_owned(), offset, len, digest })
    }

    /// Where the piece ends in the store's file.
    pub(super) fn end(&self) -> u64 {
        self.offset + self.len
    }

    fn from_file_name(file_name: &str) -> Option<Stored> {
        let (rest, digest) = file_name.rsplit_once('-')?;
        let (start, len) = rest.rsplit_once('-')?;
        let (name, offset) = start.split_once('+').unwrap_or((start, "0"));
        Stored::new(name, offset.parse().ok()?, len.parse().ok()?, digest)
            .filter(|stored| stored.file_name() == file_name)
    }

    fn file_name(&self) -> String {
        match self {
            Stored { name, offset: 0, len, digest } => format!("{name}-{len}-{digest}"),
            Stored { name, offset, len, digest } => format!("{name}+{offset}-{len}-{digest}"),
        }
    }
}

/// The files of all generations.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) env: Arc<dyn Env>,
    dir: PathBuf,
}

impl Pool {
    /// The pool of the backups in `root`.
    pub(super) fn new(env: Arc<dyn Env>, root: &Path) -> Pool {
        Pool { env, dir: root.join(FILES) }
    }

    pub(super) fn path(&self, file: &Stored) -> PathBuf {
        self.dir.join(file.file_name())
    }

    /// Lists the files in the pool. Skips files whose names Esker would not generate.
    pub(super) fn list(&self) -> Result<BTreeSet<Stored>> {
        let names = self.env.read_dir(&self.dir).map_err(|error| Error::io(&self.dir, "list", error))?;
        Ok(names.iter().filter_map(|name| Stored::from_file_name(name)).collect())
    }

    /// Copies `content` to `tmp`, calls `check` to verify the original, and then renames `tmp` into the pool. The new name is
    /// durable only after [`sync`](Pool::sync).
    pub(super) fn add(
        &self,
        name: &str,
        content: Content<'_>,
        tmp: &Path,
        check: impl FnOnce() -> Result<()>,
    ) -> Result<Stored> {
        let mut output = Output::create(&*self.env, tmp)?;
        let digest = content.read(|_, bytes| output.append(bytes))?;
        output.sync()?;
        drop(output);
        let file = Stored { name: name.to_owned(), offset: content.start, len: content.len(), digest };
        // The copy has brought the file into the page cache, so the check need not wait for the device.
        check()?;
        let path = self.path(&file);
        self.env.rename(tmp, &path).map_err(|error| Error::io(&path, "create", error))?;
        Ok(file)
    }

    pub(super) fn sync(&self) -> Result<()> {
        self.env.sync_dir(&self.dir).map_err(|error| Error::io(&self.dir, "sync", error))
    }

    pub(super) fn remove(&self, file: &Stored) -> Result<()> {
        let path = self.path(file);
        self.env.remove_file(&path).map_err(|error| Error::io(&path, "remove", error))
    }

    /// Opens a file.
    ///
    /// # Errors
    /// `Corruption` if it is missing or has a wrong length. `Io`.
    pub(super) fn open(&self, file: &Stored) -> Result<Arc<dyn ByteSource>> {
        let path = self.path(file);
        match self.env.open(&path) {
            Ok(source) if source.len() == file.len => Ok(source),
            Ok(source) => {
                let what = format!("it has {} bytes instead of {}; {ADVICE}", source.len(), file.len);
                Err(Error::corruption(&path, source.len().min(file.len), what))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(Error::corruption(
                &path,
                0,
                "it is missing; restore another generation, or make a new backup",
            )),
            Err(error) => Err(Error::io(&path, "open", error)),
        }
    }

    /// Reads a file, passes its parts with their offsets to `each`, and checks it.
    ///
    /// # Errors
    /// `Corruption` if it is missing or damaged. `Io`. Those of `each`.
    pub(super) fn read(&self, file: &Stored, each: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<()> {
        let (source, path) = (self.open(file)?, self.path(file));
        if Content::of(&*source, &path, file.len).read(each)? == file.digest {
            Ok(())
        } else {
            Err(Error::corruption(&path, 0, format!("its checksum is wrong; {ADVICE}")))
        }
    }

    /// Joins `pieces` in the new file `to`, checks them, and syncs the file.
    pub(super) fn copy(&self, pieces: &[Stored], to: &Path) -> Result<()> {
        let mut output = Output::create(&*self.env, to)?;
        pieces.iter().try_for_each(|piece| self.read(piece, |_, bytes| output.append(bytes)))?;
        output.sync()
    }

    /// Whether `piece` is intact, and `original` has the same bytes at its offset.
    ///
    /// # Errors
    /// If `original` cannot be read.
    pub(super) fn is_part_of(&self, piece: &Stored, original: Content<'_>) -> Result<bool> {
        let mut is_equal = Ok(true);
        let read = self.read(piece, |offset, bytes| {
            is_equal = original.has(piece.offset + offset, bytes);
            // Any error ends the reading.
            if matches!(is_equal, Ok(true)) { Ok(()) } else { Err(Error::Closed) }
        });
        Ok(is_equal? && read.is_ok())
    }
}
