//! [`Disk`]: the engine's [`Env`], with errors that name their file. This crate reaches all files through it.

use crate::failure::io;
use esker::env::{DirLock, Env, LocalEnv, LockMode, WritableFile};
use esker::{Builder, Error, Result, Slice};
use esker_table::ByteSource;
use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound, WouldBlock};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The environment that the caller has named, or else the local one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(Option<Arc<dyn Env>>);

// `SourceOptions` has both traits. Threads share an environment, so it already outlives the panic of a
// caller.
impl UnwindSafe for Disk {}
impl RefUnwindSafe for Disk {}

/// The directory that holds a file.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

impl Disk {
    pub(crate) const LOCAL: Disk = Disk(None);

    pub(crate) fn of(env: Arc<dyn Env>) -> Disk {
        Disk(Some(env))
    }

    pub(crate) fn is_local(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn env(&self) -> Arc<dyn Env> {
        self.0.clone().unwrap_or_else(|| Arc::new(LocalEnv))
    }

    /// Gives a builder the environment that the caller has named.
    pub(crate) fn configure(&self, builder: Builder) -> Builder {
        if self.is_local() { builder } else { builder.env(self.env()) }
    }

    /// A failure of the device is an error here, and never reads as "no".
    pub(crate) fn exists(&self, path: &Path) -> Result<bool> {
        match self.env().file_len(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == IsADirectory => Ok(true),
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(false),
            Err(error) => Err(io(path, "look at")(error)),
        }
    }

    pub(crate) fn is_dir(&self, path: &Path) -> Result<bool> {
        match self.env().read_dir(path) {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(false),
            Err(error) => Err(io(path, "list")(error)),
        }
    }

    /// The absolute path without symbolic links, as far as it exists.
    pub(crate) fn resolve(&self, path: &Path) -> Result<PathBuf> {
        match (self.env().canonicalize(path), path.file_name()) {
            (Err(error), Some(name)) if error.kind() == NotFound => {
                Ok(self.resolve(parent(path))?.join(name))
            }
            (resolved, _) => resolved.map_err(io(path, "find")),
        }
    }

    pub(crate) fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.env().read_dir(dir).map_err(io(dir, "list"))
    }

    pub(crate) fn len(&self, path: &Path) -> Result<u64> {
        self.env().file_len(path).map_err(io(path, "look at"))
    }

    pub(crate) fn open(&self, path: &Path) -> Result<Arc<dyn ByteSource>> {
        self.env().open(path).map_err(io(path, "open"))
    }

    /// Reads a whole file.
    pub(crate) fn read(&self, path: &Path) -> Result<Slice> {
        let file = self.open(path)?;
        file.read(0, usize::try_from(file.len()).unwrap_or(usize::MAX)).map_err(io(path, "read"))
    }

    /// Reads a whole file. A missing one is empty.
    pub(crate) fn read_if_there(&self, path: &Path) -> Result<Slice> {
        if self.exists(path)? { self.read(path) } else { Ok(Slice::new()) }
    }

    pub(crate) fn create(&self, path: &Path) -> Result<Box<dyn WritableFile>> {
        self.env().create(path).map_err(io(path, "create"))
    }

    /// Writes a whole file, and makes its content durable.
    pub(crate) fn write(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let file = self.create(path)?;
        file.append(bytes).map_err(io(path, "write"))?;
        file.sync().map_err(io(path, "sync"))
    }

    pub(crate) fn create_dir(&self, dir: &Path) -> Result<()> {
        self.env().create_dir_all(dir).map_err(io(dir, "create"))
    }

    pub(crate) fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.env().sync_dir(dir).map_err(io(dir, "sync"))
    }

    pub(crate) fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.env().rename(from, to).map_err(io(from, "move"))
    }

    /// Removes a file or a whole directory, if it exists.
    pub(crate) fn remove(&self, path: &Path) -> Result<()> {
        let env = self.env();
        let removed = if self.is_dir(path)? { env.remove_dir_all(path) } else { env.remove_file(path) };
        match removed {
            Err(error) if error.kind() == NotFound => Ok(()),
            removed => removed.map_err(io(path, "remove")),
        }
    }

    /// Locks a store of either engine against both.
    pub(crate) fn lock(&self, dir: &Path, mode: LockMode) -> Result<Box<dyn DirLock>> {
        let path = dir.join("LOCK");
        self.env().lock(&path, mode).map_err(|error| match error.kind() {
            WouldBlock => Error::Locked { path: dir.to_owned() },
            _ => io(&path, "lock")(error),
        })
    }
}

/// Lets a table's writer append to a file.
pub(crate) struct Appender<'a>(pub(crate) &'a dyn WritableFile);

impl std::io::Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.append(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
