//! [`PooledEnv`]: shows the pieces in the pool as the directory of a store, so that it can be read without a restore.

use super::catalog::Files;
use super::pool::{Pool, Stored};
use crate::api::{Builder, Db};
use crate::error::Result;
use crate::fs::{DirLock, Env, LockMode, TableQuota, WritableFile};
use crate::sync::std_lock;
use esker_table::{ByteSource, Slice};
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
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
    let env = PooledEnv { pool, dir: dir.clone(), files, chunks: Arc::default(), _lock: lock };
    builder.env(Arc::new(env)).read_only(true).open(dir)
}

/// An environment with one directory, which cannot be changed.
#[derive(Debug)]
struct PooledEnv {
    pool: Pool,
    dir: PathBuf,
    files: Files,
    chunks: Arc<Chunks>,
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
        let (storage, pieces) = (&self.pool.storage, self.pieces(path)?);
        match pieces {
            [whole] if storage.bucket().is_none() => storage.env.open(&self.pool.path(whole)),
            _ => Ok(Arc::new(Pieces {
                pool: self.pool.clone(),
                pieces: pieces.to_vec(),
                chunks: self.chunks.clone(),
            })),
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

/// A bucket is read in chunks of this length, because a request for each block would take too long.
const CHUNK: u64 = 1 << 20;

/// Enough for a scan that merges all levels.
const KEPT_CHUNKS: usize = 32;

/// The chunks that were read last, by their file and offset. The most recent is first.
type Chunks = Mutex<VecDeque<(Stored, u64, Slice)>>;

/// A log segment in several pieces, or any file in a bucket. Each read opens the pieces that it needs.
struct Pieces {
    pool: Pool,
    pieces: Vec<Stored>,
    chunks: Arc<Chunks>,
}

impl Pieces {
    /// The chunk of `piece` that begins at its offset `start`.
    fn chunk(&self, piece: &Stored, start: u64) -> io::Result<Slice> {
        let take = |chunks: &mut VecDeque<(Stored, u64, Slice)>| {
            chunks.remove(chunks.iter().position(|(of, at, _)| *at == start && of == piece)?)
        };
        let kept = take(&mut std_lock(&self.chunks));
        let bytes = match kept {
            Some((.., bytes)) => bytes,
            None => {
                let (storage, len) = (&self.pool.storage, CHUNK.min(piece.len - start) as usize);
                storage.note_progress(len);
                storage.open(&piece.full_name(), piece.len)?.read(start, len)?
            }
        };
        let mut chunks = std_lock(&self.chunks);
        chunks.push_front((piece.clone(), start, bytes.clone()));
        chunks.truncate(KEPT_CHUNKS);
        Ok(bytes)
    }
}

impl ByteSource for Pieces {
    fn len(&self) -> u64 {
        self.pieces.last().map_or(0, Stored::end)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset.checked_add(len as u64).filter(|end| *end <= self.len());
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let at = offset + bytes.len() as u64;
            let piece = &self.pieces[self.pieces.partition_point(|piece| piece.end() <= at)];
            let within = at - piece.offset;
            let chunk = self.chunk(piece, within / CHUNK * CHUNK)?;
            let rest = &chunk[(within % CHUNK) as usize..];
            bytes.extend_from_slice(&rest[..rest.len().min((end - at) as usize)]);
        }
        Ok(bytes.into())
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
