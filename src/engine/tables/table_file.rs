//! [`TableFile`]: finds and opens the file of a table, as often as eviction makes that necessary.

use super::bundle;
use super::read_mode::{MappedTable, ReadMode};
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::filename::FileName;
use crate::fs::{Env, HeldFile, Hold, LazyFile, Opened, Permit, if_room};
use crate::manifest::{DataFile, FileMeta};
use crate::options::TableIo;
use crate::sync::std_lock;
use esker_table::ByteSource;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Where the tables of a store are, and how they are read.
pub(super) struct TableDir {
    pub(super) origin: Origin,
    pub(super) env: Arc<dyn Env>,
    pub(super) path: PathBuf,
    pub(super) io: TableIo,
    pub(super) read_mode: Arc<ReadMode>,
    /// Whether the store is closed. A missing table is then not corruption: the next process that opens the
    /// store removes obsolete tables, even if readers of this handle still need them.
    pub(super) closed: AtomicBool,
}

impl TableDir {
    fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }
}

/// The file of a table that a version lists.
pub(super) struct TableFile {
    dir: Arc<TableDir>,
    meta: Arc<FileMeta>,
    /// Set when the store stops protecting the file. Locked while the file is opened, so that this cannot
    /// happen in between.
    held: Mutex<Option<Arc<HeldFile>>>,
}

impl TableFile {
    pub(super) fn new(dir: &Arc<TableDir>, meta: &Arc<FileMeta>) -> Arc<TableFile> {
        Arc::new(TableFile { dir: dir.clone(), meta: meta.clone(), held: Mutex::default() })
    }

    /// The final path of the file.
    fn path(&self) -> PathBuf {
        let inside = || FileName::Table(self.meta.file_number()).path(&self.dir.path);
        self.meta.outside.as_deref().map_or_else(inside, Path::to_path_buf)
    }

    /// What messages call the table.
    pub(super) fn name(&self) -> PathBuf {
        self.meta.outside.as_deref().map_or_else(|| self.meta.name_in(&self.dir.path), Path::to_path_buf)
    }

    /// Whether the engine wrote the file, and maps are allowed.
    pub(super) fn may_be_mapped(&self) -> bool {
        self.meta.own && self.dir.io == TableIo::Mmap
    }

    /// Calls `call` with the file's path. A new table may still have its temporary name, and may lose it at
    /// any moment.
    fn at_path<T>(&self, call: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
        if self.dir.is_closed() {
            // The name may belong to a table of another store by now.
            return Err(io::ErrorKind::NotFound.into());
        }
        let if_missing = |error: io::Error, path: PathBuf| {
            if error.kind() == io::ErrorKind::NotFound { call(&path) } else { Err(error) }
        };
        call(&self.path())
            .or_else(|error| {
                if_missing(error, DataFile::of(&self.meta).temporary_name().path(&self.dir.path))
            })
            .or_else(|error| if_missing(error, self.path()))
    }

    /// Keeps the file readable after its removal.
    pub(super) fn hold(&self) {
        let hold = match self.dir.io {
            _ if !self.meta.own => Hold::Descriptor,
            TableIo::Mmap => Hold::Map,
            _ => Hold::DescriptorOrMap,
        };
        // An error is reported when the table is read.
        self.hold_by(|| self.at_path(|path| HeldFile::new(&self.dir.env, path, hold)).ok().map(Arc::new));
    }

    /// Reads from the result of `hold` from now on, unless the file is held already.
    pub(super) fn hold_by(&self, hold: impl FnOnce() -> Option<Arc<HeldFile>>) {
        let mut held = std_lock(&self.held);
        if held.is_none() {
            *held = hold();
        }
    }

    fn len(&self) -> io::Result<u64> {
        match &*std_lock(&self.held) {
            Some(held) => Ok(held.len),
            None => self.at_path(|path| self.dir.env.file_len(path)),
        }
    }

    fn map(&self) -> Opened {
        let file = match &*std_lock(&self.held) {
            Some(held) => held.map(),
            None => self.at_path(|path| self.dir.env.map(path, DataFile::of(&self.meta).len())),
        };
        Ok(bundle::table_in(file?, &self.meta))
    }

    fn open(&self) -> Opened {
        let open = |env: &dyn Env, path: &Path| env.open(path);
        let file = match &*std_lock(&self.held) {
            Some(held) => held.open(open),
            None => self.at_path(|path| open(&*self.dir.env, path)),
        };
        Ok(bundle::table_in(file?, &self.meta))
    }

    /// The table's bytes. Only a resident table is mapped, because only its permit counts a map.
    pub(super) fn bytes(self: &Arc<Self>, is_resident: bool) -> Result<Arc<dyn ByteSource>> {
        self.check_len(self.len().map_err(|e| self.fail(e))?)?;
        let len = self.meta.size;
        let this = self.clone();
        let map = if is_resident && self.may_be_mapped() { if_room(self.map()) } else { Ok(None) };
        let Some(map) = map.map_err(|e| self.fail(e))? else {
            let file = LazyFile::new(&self.dir.env, len, move || this.open());
            file.keep(self.open().map_err(|e| self.fail(e))?);
            return Ok(Arc::new(file));
        };
        let spare = map.clone();
        let open =
            move || Ok(this.open().ok().filter(|file| file.len() == len).unwrap_or_else(|| spare.clone()));
        let file = LazyFile::new(&self.dir.env, len, open);
        Ok(Arc::new(MappedTable::new(map, file, &self.dir.read_mode, &self.meta.guard)))
    }

    /// The table's bytes as the device has them.
    pub(super) fn open_direct(&self) -> Result<Arc<dyn ByteSource>> {
        let file = self.at_path(|path| self.dir.env.open_direct(path)).map_err(|e| self.fail(e))?;
        self.check_len(file.len()).map(|()| bundle::table_in(file, &self.meta))
    }

    fn check_len(&self, len: u64) -> Result<()> {
        let size = DataFile::of(&self.meta).len();
        if len != size {
            let what = format!("the file has {len} bytes, but the MANIFEST says {size}");
            return Err(Error::corruption(&self.name(), len.min(size), what));
        }
        Ok(())
    }

    fn fail(&self, error: io::Error) -> Error {
        let (path, size) = (self.name(), DataFile::of(&self.meta).len());
        match error.kind() {
            io::ErrorKind::NotFound if self.dir.is_closed() => Error::Closed,
            io::ErrorKind::NotFound => {
                Error::MissingFile { path, what: "the MANIFEST names this table".to_owned() }
            }
            io::ErrorKind::UnexpectedEof => {
                let what = format!("the file is shorter than the {size} bytes that the MANIFEST says");
                Error::corruption(&path, size, what)
            }
            _ => Error::io(&path, "open", error),
        }
    }
}

/// The file of a temporary table, which no version lists.
pub(crate) struct UnlistedFile {
    pub(crate) bytes: Arc<dyn ByteSource>,
    /// Allows the file to stay open.
    permit: Option<Permit>,
}

impl UnlistedFile {
    pub(super) fn open(dir: &Arc<TableDir>, path: &Path, len: u64) -> io::Result<UnlistedFile> {
        let (env, quota, is_mapped) = (&dir.env, dir.env.table_quota(), dir.io == TableIo::Mmap);
        let permit = if is_mapped { quota.resident() } else { quota.held_descriptor(env.file_limit()) };
        let opened = match permit {
            Some(_) if is_mapped => if_room(env.map(path, len))?,
            Some(_) => Some(env.open(path)?),
            None => None,
        };
        if let Some(bytes) = opened {
            return Ok(UnlistedFile { bytes, permit });
        }
        let name = TemporaryName { dir: dir.clone(), path: path.to_owned() };
        Ok(UnlistedFile { bytes: Arc::new(LazyFile::new(env, len, move || name.open())), permit: None })
    }

    /// Whether the file is opened on demand. It then removes its name itself, when its bytes are dropped.
    pub(crate) fn needs_name(&self) -> bool {
        self.permit.is_none()
    }
}

/// A name that is valid while the store is open. The next opening removes it, and may give it to another
/// file.
struct TemporaryName {
    dir: Arc<TableDir>,
    path: PathBuf,
}

impl TemporaryName {
    fn open(&self) -> Opened {
        let file = self.dir.env.open(&self.path);
        if self.dir.is_closed() { Err(io::Error::other("the store is closed")) } else { file }
    }
}

impl Drop for TemporaryName {
    fn drop(&mut self) {
        if !self.dir.is_closed() && !self.dir.origin.is_inherited() {
            // After a failure, the next opening removes the file.
            let _ = self.dir.env.remove_file(&self.path);
        }
    }
}
