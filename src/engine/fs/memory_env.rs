//! [`MemoryEnv`]: an environment that keeps the files of one store in memory.
//!
//! The store's directory is [`DIRECTORY`]. All other paths go to another environment, so a checkpoint creates
//! a copy on disk. Each file is an anonymous memory map, so its memory returns to the operating system as
//! soon as the file and its last reader are gone.

use super::{DirLock, Env, LocalEnv, LockMode, TableQuota, WritableFile, within};
use crate::sync::std_lock;
use esker_table::{BlockSource, ByteSource, Slice};
use memmap2::MmapMut;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

/// The directory name of an in-memory store. The directory always exists.
pub(crate) const DIRECTORY: &str = ":memory:";

/// The minimum size of a file's memory map. Only the pages that are written take memory.
const MIN_MAP: usize = 1 << 20;

/// See the head of this file.
pub(crate) struct MemoryEnv {
    outside: Arc<dyn Env>,
    quota: Arc<TableQuota>,
    files: Mutex<BTreeMap<PathBuf, Arc<MemoryFile>>>,
}

struct MemoryFile(Mutex<Content>);

enum Content {
    /// A map that no reader shares, and the number of bytes that are written.
    Growing(MmapMut, usize),
    /// Bytes that readers may share. An append copies them.
    Shared(Slice),
}

impl Content {
    fn bytes(&self) -> &[u8] {
        match self {
            Content::Growing(map, len) => &map[..*len],
            Content::Shared(bytes) => bytes,
        }
    }

    fn append(&mut self, more: &[u8]) -> io::Result<()> {
        let (start, end) = (self.bytes().len(), self.bytes().len() + more.len());
        if !matches!(self, Content::Growing(map, _) if end <= map.len()) {
            let mut map = MmapMut::map_anon(end.saturating_mul(4).max(MIN_MAP))?;
            // With huge pages, the unused end of the map would take memory too.
            #[cfg(all(target_os = "linux", not(miri)))]
            let _ = map.advise(memmap2::Advice::NoHugePage);
            map[..start].copy_from_slice(self.bytes());
            *self = Content::Growing(map, start);
        }
        if let Content::Growing(map, len) = self {
            map[start..end].copy_from_slice(more);
            *len = end;
        }
        Ok(())
    }

    fn share(&mut self) -> Slice {
        let bytes = match std::mem::replace(self, Content::Shared(Slice::new())) {
            Content::Growing(map, len) => Slice::from_owner(Arc::new(map)).into_part(0..len),
            Content::Shared(bytes) => bytes,
        };
        *self = Content::Shared(bytes.clone());
        bytes
    }
}

impl WritableFile for Arc<MemoryFile> {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        std_lock(&self.0).append(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader of a file that may still grow, limited to the file's length when it was opened. Reads return
/// copies. Sharing the bytes would make the next append copy the whole file. That would happen often, because
/// a change feed reopens the log after each write.
struct Opened(Arc<MemoryFile>, u64);

impl ByteSource for Opened {
    fn len(&self) -> u64 {
        self.1
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let content = std_lock(&self.0.0);
        let bytes = content.bytes();
        Ok(Slice::copy_from(&bytes[within(self.1.min(bytes.len() as u64), offset, len as u64)?]))
    }

    fn is_mapped(&self) -> bool {
        false
    }
}

/// The first `len` bytes.
fn front(bytes: Slice, len: u64) -> io::Result<Slice> {
    Ok(bytes.slice(within(bytes.len() as u64, 0, len)?))
}

/// Nobody else can reach the files, so the lock has nothing to do.
#[derive(Debug)]
struct NoLock;

impl DirLock for NoLock {}

fn is_outside(path: &Path) -> bool {
    !path.starts_with(DIRECTORY)
}

impl Default for MemoryEnv {
    fn default() -> MemoryEnv {
        // A map of a file in memory takes nothing from the system.
        MemoryEnv { quota: TableQuota::unlimited(), outside: Arc::new(LocalEnv), files: Mutex::default() }
    }
}

impl MemoryEnv {
    /// An empty directory in memory. `outside` has all other paths, the clock, and the quota for open tables.
    pub(crate) fn within(outside: Arc<dyn Env>) -> MemoryEnv {
        MemoryEnv { quota: outside.table_quota(), outside, files: Mutex::default() }
    }

    fn file(&self, path: &Path) -> io::Result<Arc<MemoryFile>> {
        std_lock(&self.files).get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Env for MemoryEnv {
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        if path == Path::new(DIRECTORY) { Ok(path.to_owned()) } else { self.outside.absolute(path) }
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        if is_outside(path) {
            return self.outside.create(path);
        }
        let file = Arc::new(MemoryFile(Mutex::new(Content::Shared(Slice::new()))));
        std_lock(&self.files).insert(path.to_owned(), file.clone());
        Ok(Box::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        if is_outside(path) {
            return self.outside.open(path);
        }
        let file = self.file(path)?;
        let len = std_lock(&file.0).bytes().len() as u64;
        Ok(Arc::new(Opened(file, len)))
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        if is_outside(path) {
            return self.outside.map(path, len);
        }
        let bytes = std_lock(&self.file(path)?.0).share();
        Ok(BlockSource::from_memory(front(bytes, len)?).bytes().clone())
    }

    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        if is_outside(path) {
            return self.outside.truncate(path, len);
        }
        let file = self.file(path)?;
        let mut content = std_lock(&file.0);
        *content = Content::Shared(front(content.share(), len)?);
        Ok(())
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        if is_outside(path) {
            return self.outside.file_len(path);
        }
        Ok(std_lock(&self.file(path)?.0).bytes().len() as u64)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        if is_outside(path) {
            return self.outside.read_dir(path);
        }
        let files = std_lock(&self.files);
        let inside = files.keys().filter(|file| file.parent() == Some(path));
        Ok(inside.filter_map(|file| Some(file.file_name()?.to_str()?.to_owned())).collect())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if is_outside(path) { self.outside.create_dir_all(path) } else { Ok(()) }
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        if is_outside(path) {
            return self.outside.remove_dir_all(path);
        }
        std_lock(&self.files).retain(|file, _| !file.starts_with(path));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        if is_outside(path) {
            return self.outside.remove_file(path);
        }
        let removed = std_lock(&self.files).remove(path);
        removed.map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match (is_outside(from), is_outside(to)) {
            (true, true) => self.outside.rename(from, to),
            (false, false) => {
                let mut files = std_lock(&self.files);
                let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
                files.insert(to.to_owned(), file);
                Ok(())
            }
            _ => Err(io::ErrorKind::CrossesDevices.into()),
        }
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        if is_outside(from) && is_outside(to) {
            self.outside.hard_link(from, to)
        } else {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    fn table_quota(&self) -> Arc<TableQuota> {
        self.quota.clone()
    }

    fn file_limit(&self) -> Option<u64> {
        self.outside.file_limit()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        if is_outside(path) { self.outside.sync_dir(path) } else { Ok(()) }
    }

    fn lock(&self, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
        if is_outside(path) { self.outside.lock(path, mode) } else { Ok(Box::new(NoLock)) }
    }

    fn now_millis(&self) -> u64 {
        self.outside.now_millis()
    }

    fn monotonic(&self) -> Duration {
        self.outside.monotonic()
    }
}

impl fmt::Debug for MemoryEnv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryEnv")
    }
}

impl fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryFile")
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn an_append_after_a_read_does_not_copy_the_file() {
        let (env, path) = (MemoryEnv::default(), Path::new(DIRECTORY).join("log"));
        let address = || std_lock(&env.file(&path).unwrap().0).bytes().as_ptr();
        let file = env.create(&path).unwrap();
        file.append(b"first").unwrap();
        let (before, source) = (address(), env.open(&path).unwrap());
        file.append(b" second").unwrap();
        assert_eq!(address(), before);
        assert_eq!(source.read(1, 4).unwrap(), "irst");
        assert!(source.read(1, 5).is_err());
    }
}
