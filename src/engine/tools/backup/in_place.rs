//! [`PooledEnv`]: shows the pieces in the pool as the directory of a store, so that it can be read without a
//! restore.

use super::catalog::Files;
use super::digest::BackupSource;
use super::pool::{Pool, Stored};
use super::read_ahead::ReadAhead;
use crate::api::{Builder, Db};
use crate::error::Result;
use crate::fs::{DirLock, Env, LockMode, TableQuota, WritableFile};
use esker_table::{ByteSource, Slice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

/// Opens a store of `files` read-only. It appears in `dir`, which does not exist. The store keeps `lock`,
/// which keeps its files from being removed.
pub(super) fn open(
    pool: Pool,
    dir: PathBuf,
    files: Files,
    lock: Option<Box<dyn DirLock>>,
    builder: Builder,
) -> Result<Db> {
    let reader = Arc::new(Reader { pool: pool.clone(), original: None, ahead: ReadAhead::new() });
    PooledEnv { pool, dir, files, reader, _lock: lock }.open_store(builder)
}

/// Like [`open`], but spares a bucket the downloads if there is an `original`.
pub(super) fn open_with(
    original: Option<Original>,
    pool: Pool,
    dir: PathBuf,
    files: Files,
    builder: Builder,
) -> Result<Db> {
    let reader = Arc::new(Reader { pool: pool.clone(), original, ahead: ReadAhead::new() });
    PooledEnv { pool, dir, files, reader, _lock: None }.open_store(builder)
}

/// The checkpoint from which the files were copied.
pub(super) struct Original(pub(super) Arc<dyn BackupSource + Send + Sync>);

impl fmt::Debug for Original {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Original")
    }
}

/// An environment with one directory, which cannot be changed.
#[derive(Debug)]
struct PooledEnv {
    pool: Pool,
    dir: PathBuf,
    files: Files,
    reader: Arc<Reader>,
    _lock: Option<Box<dyn DirLock>>,
}

#[derive(Debug)]
struct NoLock;

impl DirLock for NoLock {}

impl PooledEnv {
    fn open_store(self, builder: Builder) -> Result<Db> {
        let dir = self.dir.clone();
        builder.env(Arc::new(self)).read_only(true).open(dir)
    }

    fn pieces(&self, path: &Path) -> io::Result<&[Stored]> {
        let pieces = path.file_name().and_then(|name| self.files.get(name.to_str()?));
        pieces.map(Vec::as_slice).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

fn refused<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Env for PooledEnv {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        let (storage, pieces) = (&self.pool.storage, self.pieces(path)?);
        match pieces {
            [whole] if storage.bucket().is_none() => storage.env.open(&self.pool.path(whole)),
            _ => Ok(Arc::new(Pieces { pieces: pieces.to_vec(), reader: self.reader.clone() })),
        }
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        let storage = &self.pool.storage;
        match self.pieces(path)? {
            [whole] if storage.bucket().is_none() => storage.env.map(&self.pool.path(whole), len),
            _ => self.open(path),
        }
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        Ok(self.pieces(path)?.last().map_or(0, Stored::end))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        // The store's directory has no subdirectories.
        if path == self.dir {
            Ok(self.files.keys().cloned().collect())
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    fn lock(&self, _: &Path, _: LockMode) -> io::Result<Box<dyn DirLock>> {
        Ok(Box::new(NoLock))
    }

    fn now_millis(&self) -> u64 {
        self.pool.storage.env.now_millis()
    }

    fn monotonic(&self) -> Duration {
        self.pool.storage.env.monotonic()
    }

    fn memory_limit(&self) -> Option<u64> {
        self.pool.storage.env.memory_limit()
    }

    fn table_quota(&self) -> Arc<TableQuota> {
        self.pool.storage.env.table_quota()
    }

    fn file_limit(&self) -> Option<u64> {
        self.pool.storage.env.file_limit()
    }

    fn create(&self, _: &Path) -> io::Result<Box<dyn WritableFile>> {
        refused()
    }

    fn truncate(&self, _: &Path, _: u64) -> io::Result<()> {
        refused()
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refused()
    }

    fn hard_link(&self, _: &Path, _: &Path) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refused()
    }
}

/// Reads the pieces of one store.
#[derive(Debug)]
struct Reader {
    pool: Pool,
    original: Option<Original>,
    ahead: ReadAhead<Stored>,
}

impl Reader {
    /// `start` counts from the beginning of `piece`.
    fn fetch(&self, piece: &Stored, start: u64, len: usize) -> io::Result<Slice> {
        let storage = &self.pool.storage;
        storage.note_progress(len);
        match &self.original {
            Some(Original(source)) => source.read(&piece.name, piece.offset + start, len).map(Slice::from),
            None => storage.open(&piece.full_name(), piece.len)?.read(start, len),
        }
    }
}

/// A log segment in several pieces, or any file in a bucket. Each read opens the pieces that it needs.
struct Pieces {
    pieces: Vec<Stored>,
    reader: Arc<Reader>,
}

impl ByteSource for Pieces {
    fn len(&self) -> u64 {
        self.pieces.last().map_or(0, Stored::end)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset.checked_add(len as u64).filter(|end| *end <= self.len());
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        crate::fs::no_wait::check()?;
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let at = offset + bytes.len() as u64;
            let piece = &self.pieces[self.pieces.partition_point(|piece| piece.end() <= at)];
            let wanted = at - piece.offset..end - piece.offset;
            let fetch = |start, len| self.reader.fetch(piece, start, len);
            self.reader.ahead.read_some(piece, piece.len, wanted, &mut bytes, fetch)?;
        }
        Ok(bytes.into())
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
