//! [`Pool`]: the files of all generations, named by their content.

use super::digest::{Content, Digest};
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::{CHANGES, FileName};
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

/// Identifies one backed-up file in the pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stored {
    /// Its name in the store. This is never a path.
    pub(super) name: String,
    pub(super) len: u64,
    pub(super) digest: Digest,
}

impl Stored {
    /// Returns `None` if the name is not valid for a file in a backup.
    pub(super) fn new(name: &str, len: u64, digest: &str) -> Option<Stored> {
        let is_known = matches!(
            FileName::parse(name),
            Some(FileName::Current | FileName::Manifest(_) | FileName::Wal(_) | FileName::Table(_))
        );
        let digest = Digest::parse(digest).filter(|_| is_known || name == CHANGES)?;
        Some(Stored { name: name.to_owned(), len, digest })
    }

    fn from_file_name(file_name: &str) -> Option<Stored> {
        let (rest, digest) = file_name.rsplit_once('-')?;
        let (name, len) = rest.rsplit_once('-')?;
        Stored::new(name, len.parse().ok()?, digest).filter(|stored| stored.file_name() == file_name)
    }

    fn file_name(&self) -> String {
        format!("{}-{}-{}", self.name, self.len, self.digest)
    }
}

/// The files of all generations.
pub(super) struct Pool<'a> {
    env: &'a dyn Env,
    dir: PathBuf,
}

impl<'a> Pool<'a> {
    /// The pool of the backups in `root`.
    pub(super) fn new(env: &'a dyn Env, root: &Path) -> Pool<'a> {
        Pool { env, dir: root.join(FILES) }
    }

    fn path(&self, file: &Stored) -> PathBuf {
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
        content: &Content<'_>,
        tmp: &Path,
        check: impl FnOnce() -> Result<()>,
    ) -> Result<Stored> {
        let file = Stored { name: name.to_owned(), len: content.len, digest: content.copy(self.env, tmp)? };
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

    /// Reads a file and checks it. Copies it if `to` is given.
    ///
    /// # Errors
    /// `Corruption` if it is missing or damaged. `Io`.
    pub(super) fn read(&self, file: &Stored, to: Option<&Path>) -> Result<()> {
        let (source, path) = (self.open(file)?, self.path(file));
        let content = Content { source: &*source, path: &path, len: file.len };
        match to.map_or_else(|| content.digest(), |to| content.copy(self.env, to))? == file.digest {
            true => Ok(()),
            false => Err(Error::corruption(&path, 0, format!("its checksum is wrong; {ADVICE}"))),
        }
    }
}
