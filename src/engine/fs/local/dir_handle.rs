//! [`DirHandle`]: an open directory in which a store's files are looked up by name.
//!
//! A path can resolve to a different directory later: the process may change its working directory, a symlink
//! in the path may change, or the directory may be moved and replaced. If the store resolved the full path
//! for each file, its files could end up in two directories. So a store opens its directory once, and opens
//! each file by its name in it (openat(2) and similar calls). Paths that do not begin with the store's path
//! are looked up as usual.

use crate::fs::direct::Direct;
use crate::fs::lock::{Identity, LockDir};
use crate::fs::mapped_log::MappedLog;
use crate::fs::positioned::Positioned;
use crate::fs::{DirLock, Env, LocalEnv, LockMode, WritableFile, local_file, lock, mmap, system};
use esker_table::ByteSource;
use rustix::fs::{AtFlags, CWD, Dir, DirEntry, Mode, OFlags};
use rustix::io::retry_on_intr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The permissions of new files and directories, before the process's umask. The directory of a store decides
/// who may read it, so whatever lies within is open to those.
const FILE_MODE: Mode = Mode::from_raw_mode(0o666);
const DIR_MODE: Mode = Mode::from_raw_mode(0o777);

/// An open directory.
#[derive(Debug)]
pub(in crate::fs) struct DirHandle {
    /// The path under which the store was opened. Paths of its files begin with it.
    path: PathBuf,
    /// The same path, absolute, as it was when the directory was opened.
    absolute: PathBuf,
    dir: File,
}

/// A path relative to an open directory, as openat(2) takes it.
struct PathAt<'a>(BorrowedFd<'a>, &'a Path);

impl DirHandle {
    /// Opens the directory at `path`.
    pub(in crate::fs) fn open(path: &Path) -> io::Result<DirHandle> {
        let absolute = LocalEnv.absolute(path)?;
        let dir = File::open(&absolute)?;
        if !dir.metadata()?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        Ok(DirHandle { path: path.to_owned(), absolute, dir })
    }

    /// Returns `path` relative to the directory, or `.` for the directory itself. Returns `None` if the path
    /// does not begin with the directory's path, or continues with `..`.
    fn name_of<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        let name = path.strip_prefix(&self.path).ok()?;
        let is_below = name.components().all(|part| matches!(part, Component::Normal(_)));
        is_below.then_some(if name.as_os_str().is_empty() { Path::new(".") } else { name })
    }

    fn path_at<'a>(&'a self, path: &'a Path) -> PathAt<'a> {
        match self.name_of(path) {
            Some(name) => PathAt(self.dir.as_fd(), name),
            None => PathAt(CWD, path),
        }
    }
}

impl PathAt<'_> {
    fn open(&self, flags: OFlags) -> io::Result<File> {
        let open = || rustix::fs::openat(self.0, self.1, flags | OFlags::CLOEXEC, FILE_MODE);
        Ok(File::from(retry_on_intr(open)?))
    }

    /// Removes everything in this directory.
    fn clear(&self) -> io::Result<()> {
        let dir = self.open(OFlags::RDONLY | OFlags::DIRECTORY)?;
        for entry in entries(Dir::read_from(&dir)?) {
            let entry = entry?;
            let name = entry.file_name();
            let removed = rustix::fs::unlinkat(&dir, name, AtFlags::empty());
            // These errors are what `unlinkat` returns for a directory.
            if matches!(removed, Err(rustix::io::Errno::ISDIR | rustix::io::Errno::PERM)) {
                PathAt(dir.as_fd(), Path::new(std::ffi::OsStr::from_bytes(name.to_bytes()))).clear()?;
                rustix::fs::unlinkat(&dir, name, AtFlags::REMOVEDIR)?;
            } else {
                removed?;
            }
        }
        Ok(())
    }
}

/// The entries of a directory, without `.` and `..`.
fn entries(dir: Dir) -> impl Iterator<Item = rustix::io::Result<DirEntry>> {
    dir.filter(|entry| !entry.as_ref().is_ok_and(|entry| [c".", c".."].contains(&entry.file_name())))
}

impl LockDir for DirHandle {
    fn open(&self, path: &Path, mode: LockMode) -> io::Result<File> {
        self.path_at(path).open(match mode {
            // Not truncated: another process may hold the file.
            LockMode::Exclusive => OFlags::WRONLY | OFlags::CREATE,
            LockMode::Shared => OFlags::RDONLY,
        })
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        let PathAt(dir, name) = self.path_at(path);
        let stat = rustix::fs::statat(dir, name, AtFlags::empty())?;
        Ok(Identity { device: stat.st_dev as u64, inode: stat.st_ino as u64 })
    }

    fn directory(&self) -> io::Result<File> {
        // Open the directory again: a lock belongs to one open file description, and is released when that is
        // closed.
        self.path_at(&self.path).open(OFlags::RDONLY | OFlags::DIRECTORY)
    }

    fn is_moved(&self) -> bool {
        let here = self.dir.metadata().map(|found| Identity::of(&found));
        let there = std::fs::metadata(&self.absolute).map(|found| Identity::of(&found));
        !matches!((here, there), (Ok(here), Ok(there)) if here == there)
    }
}

/// An `Env` that keeps the store's directory open and resolves the store's files relative to it.
#[derive(Clone, Debug)]
pub(super) struct DirHandleEnv(Arc<DirHandle>);

impl DirHandleEnv {
    /// Opens the directory at `path`.
    pub(super) fn new(path: &Path) -> io::Result<DirHandleEnv> {
        Ok(DirHandleEnv(Arc::new(DirHandle::open(path)?)))
    }

    fn open_file(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        self.0.path_at(path).open(flags)
    }
}

impl Env for DirHandleEnv {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let file = self.open_file(path, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC)?;
        Ok(Box::new(local_file::LocalFile::new(file, 0)))
    }

    fn create_mapped(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let file = self.open_file(path, OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC)?;
        Ok(Box::new(MappedLog::new(file, 0)))
    }

    fn reopen(&self, path: &Path, len: u64, is_mapped: bool) -> io::Result<Box<dyn WritableFile>> {
        Ok(super::reopened(self.open_file(path, OFlags::RDWR | OFlags::NOFOLLOW)?, len, is_mapped))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        Ok(Arc::new(Positioned::new(self.open_file(path, OFlags::RDONLY)?)?))
    }

    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        Ok(Arc::new(Direct::new(self.open_file(path, OFlags::RDONLY)?)?))
    }

    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>> {
        mmap::map(&self.open_file(path, OFlags::RDONLY)?, len)
    }

    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        local_file::truncate(&self.open_file(path, OFlags::WRONLY)?, len)
    }

    fn write_again(&self, path: &Path, from: u64, end: u64) -> io::Result<()> {
        local_file::write_again(&self.open_file(path, OFlags::RDWR)?, from, end)
    }

    fn sync_beside_writer(&self, path: &Path) -> io::Result<()> {
        // Linux reports a failed write-back to each descriptor that was open then: see fsync(2). Other
        // systems may report it only once.
        self.open_file(path, OFlags::RDONLY)?.sync_data()
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        let PathAt(dir, name) = self.0.path_at(path);
        Ok(rustix::fs::statat(dir, name, AtFlags::empty())?.st_size as u64)
    }

    fn fingerprint(&self, path: &Path) -> Option<u64> {
        local_file::fingerprint(&self.open_file(path, OFlags::PATH).ok()?.metadata().ok()?)
    }

    fn is_locked(&self, path: &Path) -> bool {
        let file = self.open_file(path, OFlags::PATH).and_then(|file| file.metadata());
        file.is_ok_and(|file| crate::fs::lock_owner::process_of(&file).is_some())
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        let dir = Dir::new(self.open_file(path, OFlags::RDONLY | OFlags::DIRECTORY)?)?;
        // Esker's file names are ASCII, so the lossy conversion of a non-UTF-8 name never matches one of
        // them.
        entries(dir).map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let Some(name) = self.0.name_of(path) else { return LocalEnv.create_dir_all(path) };
        let dir = self.0.dir.as_fd();
        let mut levels: Vec<&Path> = name.ancestors().filter(|level| !level.as_os_str().is_empty()).collect();
        levels.reverse();
        for level in levels {
            match rustix::fs::mkdirat(dir, level, DIR_MODE) {
                Ok(()) => {
                    let above = level.parent().filter(|above| !above.as_os_str().is_empty());
                    PathAt(dir, above.unwrap_or(Path::new("."))).open(OFlags::RDONLY)?.sync_all()?;
                }
                Err(rustix::io::Errno::EXIST) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let Some(name) = self.0.name_of(path) else { return LocalEnv.remove_dir_all(path) };
        let dir = self.0.dir.as_fd();
        PathAt(dir, name).clear()?;
        if name == Path::new(".") {
            // The directory itself must be removed by path. Skip that if it was moved, because the path may
            // now name another directory.
            return if self.0.is_moved() { Ok(()) } else { std::fs::remove_dir(&self.0.absolute) };
        }
        Ok(rustix::fs::unlinkat(dir, name, AtFlags::REMOVEDIR)?)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let PathAt(dir, name) = self.0.path_at(path);
        Ok(rustix::fs::unlinkat(dir, name, AtFlags::empty())?)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (PathAt(from_dir, from), PathAt(to_dir, to)) = (self.0.path_at(from), self.0.path_at(to));
        Ok(rustix::fs::renameat(from_dir, from, to_dir, to)?)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (PathAt(from_dir, from), PathAt(to_dir, to)) = (self.0.path_at(from), self.0.path_at(to));
        Ok(rustix::fs::linkat(from_dir, from, to_dir, to, AtFlags::empty())?)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        if self.0.name_of(path) == Some(Path::new(".")) {
            // Sync through the descriptor that has been open all the time, because the system reports a
            // failed write-back of the directory only to descriptors that were open when it happened.
            return self.0.dir.sync_all();
        }
        self.open_file(path, OFlags::RDONLY | OFlags::DIRECTORY)?.sync_all()
    }

    fn lock(&self, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
        // A lock also covers the directory of the locked file. That directory may differ from the store's,
        // for example for backups.
        if self.0.name_of(path).is_some_and(|name| name.components().count() == 1) {
            lock::take(self.0.clone(), path, mode)
        } else {
            LocalEnv.lock(path, mode)
        }
    }

    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        LocalEnv.absolute(path)
    }

    fn free_space(&self, dir: &Path) -> Option<u64> {
        system::free_space_of(&self.open_file(dir, OFlags::RDONLY | OFlags::DIRECTORY).ok()?)
    }

    fn update_free_space(&self, dir: &Path) {
        if let Ok(dir) = self.open_file(dir, OFlags::RDONLY | OFlags::DIRECTORY) {
            system::update_free_space(&dir);
        }
    }

    fn allocate(&self, path: &Path, len: u64) -> io::Result<()> {
        local_file::allocate(&self.open_file(path, OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW)?, len)
    }

    fn is_linked(&self, path: &Path) -> bool {
        let PathAt(dir, name) = self.0.path_at(path);
        rustix::fs::statat(dir, name, AtFlags::empty()).is_ok_and(|found| found.st_nlink > 1)
    }

    fn now_millis(&self) -> u64 {
        LocalEnv.now_millis()
    }

    fn monotonic(&self) -> Duration {
        LocalEnv.monotonic()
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

    fn lower_priority(&self, niceness: u8) {
        LocalEnv.lower_priority(niceness);
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::resolved::ResolvedEnv;
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn files_are_found_in_the_directory_that_the_path_led_to_at_first() {
        for is_held in [true, false] {
            let base = tempfile::tempdir().unwrap();
            let at = |name: &str| base.path().join(name);
            fs::create_dir(at("v1")).unwrap();
            fs::create_dir(at("v2")).unwrap();
            symlink("v1", at("current")).unwrap();
            let dir = at("current");
            let env: Arc<dyn Env> = if is_held {
                Arc::new(DirHandleEnv::new(&dir).unwrap())
            } else {
                Arc::new(ResolvedEnv::new(&dir).unwrap())
            };
            fs::remove_file(at("current")).unwrap();
            symlink("v2", at("current")).unwrap();
            if is_held {
                fs::rename(at("v1"), at("moved")).unwrap();
            }
            let first = at(if is_held { "moved" } else { "v1" });

            env.create(&dir.join("a")).unwrap().append(b"content").unwrap();
            env.create_mapped(&dir.join("log")).unwrap().append(b"record").unwrap();
            env.rename(&dir.join("a"), &dir.join("b")).unwrap();
            env.hard_link(&dir.join("b"), &at("outside")).unwrap();
            env.create_dir_all(&dir.join("lost/and/found")).unwrap();
            env.hard_link(&dir.join("b"), &dir.join("lost/and/found/b")).unwrap();
            env.truncate(&dir.join("b"), 4).unwrap();
            env.write_again(&dir.join("b"), 1, 3).unwrap();
            env.sync_dir(&dir).unwrap();
            env.sync_dir(&dir.join("lost")).unwrap();
            assert!(env.free_space(&dir).is_some());
            assert_eq!(fs::read(first.join("lost/and/found/b")).unwrap(), b"con");
            assert_eq!(env.file_len(&dir.join("b")).unwrap(), 3);
            assert_eq!(env.open(&dir.join("b")).unwrap().read(0, 3).unwrap(), b"con");
            assert_eq!(env.map(&dir.join("b"), 2).unwrap().read(0, 2).unwrap(), b"co");
            let mut names = env.read_dir(&dir).unwrap();
            names.sort_unstable();
            assert_eq!(names, ["b", "log", "lost"]);
            assert_eq!(env.read_dir(&at("v2")).unwrap(), [""; 0]);
            assert_eq!(fs::read(at("outside")).unwrap(), b"con");
            env.remove_file(&dir.join("log")).unwrap();
            env.remove_dir_all(&dir.join("lost")).unwrap();
            assert_eq!(fs::read_dir(&first).unwrap().count(), 1);
            assert_eq!(env.open(&dir.join("log")).err().unwrap().kind(), io::ErrorKind::NotFound);
        }
    }

    #[test]
    fn a_directory_is_removed_with_its_name_unless_that_leads_elsewhere() {
        let base = tempfile::tempdir().unwrap();
        let (dir, moved) = (base.path().join("store"), base.path().join("moved"));
        for is_moved in [false, true] {
            fs::create_dir(&dir).unwrap();
            let env = DirHandleEnv::new(&dir).unwrap();
            env.create_dir_all(&dir.join("a/b")).unwrap();
            env.create(&dir.join("a/file")).unwrap();
            if is_moved {
                fs::rename(&dir, &moved).unwrap();
                fs::create_dir(&dir).unwrap();
                fs::write(dir.join("other"), "").unwrap();
            }
            env.remove_dir_all(&dir).unwrap();
            assert_eq!(dir.exists(), is_moved);
        }
        assert!(dir.join("other").exists());
        assert_eq!(fs::read_dir(moved).unwrap().count(), 0);
    }

    #[test]
    fn only_paths_below_the_directory_are_in_it() {
        let base = tempfile::tempdir().unwrap();
        let dir = DirHandle::open(base.path()).unwrap();
        let name = |path: &str| dir.name_of(&base.path().join(path)).map(Path::to_owned);
        assert_eq!(name(""), Some(PathBuf::from(".")));
        assert_eq!(name("./a//b"), Some(PathBuf::from("a//b")));
        assert_eq!(name("../a"), None);
        assert_eq!(dir.name_of(Path::new("a")), None);
        let here = DirHandle::open(Path::new("")).unwrap();
        assert_eq!(here.name_of(Path::new("a")), Some(Path::new("a")));
        assert_eq!(here.name_of(Path::new("/a")), None);
    }
}
