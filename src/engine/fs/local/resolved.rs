//! [`ResolvedEnv`]: the operating system's files, on systems other than Linux. On Linux, `DirHandleEnv` opens
//! files relative to an open directory instead.
//!
//! The directory's path is resolved once, to an absolute path without symbolic links. If the directory is
//! moved, the store does not follow it.

use crate::fs::{DirLock, Env, LocalEnv, LockMode, WritableFile};
use esker_table::ByteSource;
use std::borrow::Cow;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The operating system's files. Paths below the store's path are looked up in the directory as it was first
/// resolved.
#[derive(Clone, Debug)]
pub(super) struct ResolvedEnv {
    /// The path under which the store was opened.
    path: PathBuf,
    resolved: PathBuf,
}

impl ResolvedEnv {
    /// Resolves the path of a directory.
    pub(super) fn new(path: &Path) -> io::Result<ResolvedEnv> {
        let resolved = LocalEnv.absolute(path)?.canonicalize()?;
        Ok(ResolvedEnv { path: path.to_owned(), resolved })
    }

    fn at<'a>(&self, path: &'a Path) -> Cow<'a, Path> {
        match path.strip_prefix(&self.path) {
            Ok(name) if !name.has_root() => Cow::Owned(self.resolved.join(name)),
            _ => Cow::Borrowed(path),
        }
    }
}

impl Env for ResolvedEnv {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        LocalEnv.create(&self.at(path))
    }
    fn create_mapped(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        LocalEnv.create_mapped(&self.at(path))
    }
    fn reopen(&self, path: &Path, len: u64, is_mapped: bool) -> io::Result<Box<dyn WritableFile>> {
        LocalEnv.reopen(&self.at(path), len, is_mapped)
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        LocalEnv.open(&self.at(path))
    }
    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        LocalEnv.map(&self.at(path), len)
    }
    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        LocalEnv.truncate(&self.at(path), len)
    }
    fn write_again(&self, path: &Path, from: u64, end: u64) -> io::Result<()> {
        LocalEnv.write_again(&self.at(path), from, end)
    }
    fn file_len(&self, path: &Path) -> io::Result<u64> {
        LocalEnv.file_len(&self.at(path))
    }
    fn fingerprint(&self, path: &Path) -> Option<u64> {
        LocalEnv.fingerprint(&self.at(path))
    }
    fn is_locked(&self, path: &Path) -> bool {
        LocalEnv.is_locked(&self.at(path))
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        LocalEnv.read_dir(&self.at(path))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        LocalEnv.create_dir_all(&self.at(path))
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        LocalEnv.remove_dir_all(&self.at(path))
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        LocalEnv.remove_file(&self.at(path))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        LocalEnv.rename(&self.at(from), &self.at(to))
    }
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        LocalEnv.hard_link(&self.at(from), &self.at(to))
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        LocalEnv.sync_dir(&self.at(path))
    }
    fn lock(&self, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
        LocalEnv.lock(&self.at(path), mode)
    }
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        LocalEnv.absolute(path)
    }
    fn now_millis(&self) -> u64 {
        LocalEnv.now_millis()
    }
    fn monotonic(&self) -> Duration {
        LocalEnv.monotonic()
    }
    fn free_space(&self, dir: &Path) -> Option<u64> {
        LocalEnv.free_space(&self.at(dir))
    }
    fn allocate(&self, path: &Path, len: u64) -> io::Result<()> {
        LocalEnv.allocate(&self.at(path), len)
    }
    fn is_linked(&self, path: &Path) -> bool {
        LocalEnv.is_linked(&self.at(path))
    }
    fn memory_limit(&self) -> Option<u64> {
        LocalEnv.memory_limit()
    }
    fn are_reads_cold(&self, reads: usize) -> bool {
        LocalEnv.are_reads_cold(reads)
    }
    fn file_limit(&self) -> Option<u64> {
        LocalEnv.file_limit()
    }
}
