//! [`PooledEnv`]: shows the pieces in the pool as the directory of a store, so that it can be read without a restore.

use super::catalog::Files;
use super::pool::{Pool, Stored};
use crate::api::{Builder, Db};
use crate::error::Result;
use crate::fs::{DirLock, Env, LockMode, TableQuota, WritableFile};
use esker_table::{ByteSource, Slice};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Opens a store of `files` read-only. It appears in `dir`, which does not exist. The store keeps `lock`, which keeps its files from
/// being removed.
pub(super) fn open(
    pool: Pool,
    dir: PathBuf,
    files: Files,
    lock: Option<Box<dyn DirLock>>,
    builder: Builder,
) -> Result<Db> {
    let env = PooledEnv { pool, dir: dir.clone(), files, _lock: lock };
    builder.env(Arc::new(env)).read_only(true).open(dir)
}

/// An environment with one directory, which cannot be changed.
#[derive(Debug)]
struct PooledEnv {
    pool: Pool,
    dir: PathBuf,
    files: Files,
    _lock: Option<Box<dyn DirLock>>,
}

#[derive(Debug)]
struct NoLock;

impl DirLock for NoLock {}

impl PooledEnv {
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
        let (env, pool) = (&self.pool.env, &self.pool);
        match self.pieces(path)? {
            [whole] => env.open(&pool.path(whole)),
            pieces => {
                let pieces = pieces.iter().map(|piece| (piece.end(), pool.path(piece))).collect();
                Ok(Arc::new(Pieces { env: env.clone(), pieces }))
            }
        }
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        match self.pieces(path)? {
            [whole] => self.pool.env.map(&self.pool.path(whole), len),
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
        self.pool.env.now_millis()
    }

    fn monotonic(&self) -> Duration {
        self.pool.env.monotonic()
    }

    fn memory_limit(&self) -> Option<u64> {
        self.pool.env.memory_limit()
    }

    fn table_quota(&self) -> Arc<TableQuota> {
        self.pool.env.table_quota()
    }

    fn file_limit(&self) -> Option<u64> {
        self.pool.env.file_limit()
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

/// A log segment in several pieces. The log is read in long runs, so each read opens the pieces that it needs.
struct Pieces {
    env: Arc<dyn Env>,
    /// The offset at which each piece ends, and its path.
    pieces: Vec<(u64, PathBuf)>,
}

impl ByteSource for Pieces {
    fn len(&self) -> u64 {
        self.pieces.last().map_or(0, |(end, _)| *end)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset.checked_add(len as u64).filter(|end| *end <= self.len());
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        let (mut bytes, mut start) = (Vec::with_capacity(len), 0);
        for (piece_end, path) in &self.pieces {
            let (from, to) = (offset.max(start), end.min(*piece_end));
            if from < to {
                bytes.extend_from_slice(&self.env.open(path)?.read(from - start, (to - from) as usize)?);
            }
            start = *piece_end;
        }
        Ok(bytes.into())
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
