//! [`LocalLock`]: the lock of a store, made of the operating system's advisory locks.
//!
//! The store locks two things: the file `LOCK`, which every version of Esker locks, and the directory. The
//! file alone is not enough, because somebody may remove it, and the next process would then create and lock
//! a new one. Where directories cannot be locked, [`DirLock::check`] notices that the file was replaced. On
//! Windows, nobody can remove the file while the store has it open.
//!
//! An advisory lock (flock(2)) belongs to an open file description, not to a process. So a second attempt to
//! lock the store fails even within the same process, and the lock ends when its process dies. A forked child
//! would inherit the open file and its lock, so it [closes](Uninherited) its copy. A child that is about to
//! run another program may have one for a moment all the same. So the store also unlocks explicitly.
//!
//! LevelDB, RocksDB and Pebble lock a file of the same name with record locks (fcntl(2)). Linux keeps these
//! apart from flock(2), so there the file gets both kinds. On macOS and the BSDs, each kind excludes the
//! other anyway. A process loses its record locks on a file when it closes any descriptor of that file. So a
//! file whose lock was refused stays open; see [`REFUSED`].

#[cfg(target_os = "linux")]
use super::system::lock_records;
use super::{DirLock, LockMode, LockState, lock_owner};
use crate::fork::Uninherited;
use crate::sync::std_lock;
use std::fs::{File, Metadata, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// How many times to try if the file is replaced while it is being locked.
const ATTEMPTS: usize = 100;

/// The open files whose lock was refused, each with its mode. Closing one would unlock a RocksDB that
/// runs in this process. The next attempt uses the file again, so retries take no further descriptors.
///
/// Nobody waits for the mutex, because a forked child may inherit it locked.
static REFUSED: Mutex<Vec<(Uninherited, LockMode)>> = Mutex::new(Vec::new());

/// Identifies a file on this machine by its device and inode numbers. All zeros where the system has no such
/// numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) device: u64,
    pub(super) inode: u64,
}

impl Identity {
    #[cfg(unix)]
    pub(super) fn of(found: &Metadata) -> Identity {
        use std::os::unix::fs::MetadataExt;
        Identity { device: found.dev(), inode: found.ino() }
    }

    /// On Windows the open file `LOCK` keeps its name, so there is nothing to compare.
    #[cfg(not(unix))]
    pub(super) fn of(_found: &Metadata) -> Identity {
        Identity { device: 0, inode: 0 }
    }
}

/// The directory that holds the file `LOCK`.
pub(super) trait LockDir: Send + Sync + std::fmt::Debug {
    /// Opens the file `LOCK`. Creates it for an exclusive lock.
    fn open(&self, path: &Path, mode: LockMode) -> io::Result<File>;

    /// Returns the identity of the file that `path` currently resolves to.
    fn identity(&self, path: &Path) -> io::Result<Identity>;

    /// Opens a new descriptor of the directory, for use by one lock. `Unsupported` where the system cannot
    /// open directories.
    fn directory(&self) -> io::Result<File>;

    /// Returns whether the directory's path now resolves to another directory, or no longer exists.
    fn is_moved(&self) -> bool;
}

/// Locks the file at `path` and its directory.
pub(super) fn take(parent: Arc<dyn LockDir>, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
    let dir = match Uninherited::open(|| parent.directory()) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(None),
        opened => lock(opened?, mode).map(Some),
    };
    let dir = match dir {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
        // This system cannot lock directories.
        Err(_) => None,
        Ok(dir) => dir,
    };
    let file = lock_file(&*parent, path, mode)?;
    Ok(Box::new(LocalLock { parent, path: path.to_owned(), mode, file: Mutex::new(file), _dir: dir }))
}

/// Locks the file at `path`. For a shared lock, returns `None` if the file is missing. A reader does not
/// create the file, because it must also work in a directory that it cannot write to.
fn lock_file(parent: &dyn LockDir, path: &Path, mode: LockMode) -> io::Result<Option<Locked>> {
    for _ in 0..ATTEMPTS {
        let file = match refused_before(parent, path, mode)
            .map_or_else(|| Uninherited::open(|| parent.open(path, mode)), Ok)
        {
            Err(error) if mode == LockMode::Shared && error.kind() == io::ErrorKind::NotFound => {
                return Ok(None);
            }
            Err(error) if super::system::is_open_unshared(&error) => {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            opened => lock_both_ways(opened?, mode)?,
        };
        // The file may have been replaced before it was locked. Then the lock protects nothing.
        if parent.identity(path).is_ok_and(|there| file.is(there)) {
            return Ok(Some(file));
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

/// Takes the file at `path` out of [`REFUSED`].
fn refused_before(parent: &dyn LockDir, path: &Path, mode: LockMode) -> Option<Uninherited> {
    let wanted = (parent.identity(path).ok()?, mode);
    let mut refused = REFUSED.try_lock().ok()?;
    let at = refused.iter().position(|(file, mode)| {
        !file.origin.is_inherited()
            && file.metadata().is_ok_and(|found| (Identity::of(&found), *mode) == wanted)
    })?;
    Some(refused.swap_remove(at).0)
}

/// Returns the error for a file that somebody else has locked, and keeps the file in [`REFUSED`].
fn refuse_and_keep(file: Uninherited, mode: LockMode) -> io::Error {
    let error = refusal(&file);
    if cfg!(unix) {
        match REFUSED.try_lock() {
            Ok(mut refused) => refused.push((file, mode)),
            Err(_) => std::mem::forget(file),
        }
    }
    error
}

fn lock_both_ways(file: Uninherited, mode: LockMode) -> io::Result<Locked> {
    // Other errors mean that there are no record locks here, so no other engine has one.
    if lock_records(&file, Some(mode)).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
        return Err(refuse_and_keep(file, mode));
    }
    if try_flock(&file, mode).is_ok() {
        return Ok(Locked { file });
    }
    // A network file system may make a record lock of flock(2), and find our own in its way. Then one lock is
    // enough.
    let _ = lock_records(&file, None);
    lock(file, mode)
}

#[cfg(not(target_os = "linux"))]
fn lock_records(_file: &File, _mode: Option<LockMode>) -> io::Result<()> {
    Ok(())
}

fn lock(file: Uninherited, mode: LockMode) -> io::Result<Locked> {
    match try_flock(&file, mode) {
        Ok(()) => Ok(Locked { file }),
        // On macOS and the BSDs, this may be another engine's record lock.
        Err(TryLockError::WouldBlock) if file.metadata().is_ok_and(|found| found.is_file()) => {
            Err(refuse_and_keep(file, mode))
        }
        Err(TryLockError::WouldBlock) => Err(refusal(&file)),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn try_flock(file: &File, mode: LockMode) -> Result<(), TryLockError> {
    match mode {
        LockMode::Exclusive => file.try_lock(),
        LockMode::Shared => file.try_lock_shared(),
    }
}

fn refusal(file: &File) -> io::Error {
    let by = lock_owner::of(file).unwrap_or_else(|| "another process".to_owned());
    io::Error::new(io::ErrorKind::WouldBlock, by)
}

/// A locked file or directory.
#[derive(Debug)]
struct Locked {
    file: Uninherited,
}

impl Locked {
    fn is(&self, there: Identity) -> bool {
        !self.file.origin.is_inherited()
            && self.file.metadata().is_ok_and(|mine| Identity::of(&mine) == there)
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        if !self.file.origin.is_inherited() {
            let _ = lock_records(&self.file, None);
            let _ = self.file.unlock();
        }
    }
}

/// See the head of this file.
#[derive(Debug)]
struct LocalLock {
    parent: Arc<dyn LockDir>,
    path: PathBuf,
    mode: LockMode,
    file: Mutex<Option<Locked>>,
    _dir: Option<Locked>,
}

impl DirLock for LocalLock {
    fn check(&self) -> io::Result<LockState> {
        let mut file = std_lock(&self.file);
        if let Some(mine) = &*file {
            let there = self.parent.identity(&self.path);
            if !there.is_ok_and(|there| mine.is(there)) {
                return match lock_file(&*self.parent, &self.path, self.mode) {
                    Ok(renewed) => {
                        *file = renewed;
                        Ok(LockState::Renewed)
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(LockState::Lost),
                    Err(error) => Err(error),
                };
            }
        }
        Ok(if self.parent.is_moved() { LockState::Moved } else { LockState::Held })
    }
}

/// A lock's directory, looked up by its path each time.
#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
pub(super) struct ByPath(PathBuf);

#[cfg(not(target_os = "linux"))]
impl ByPath {
    pub(super) fn new(dir: &Path) -> ByPath {
        ByPath(dir.to_owned())
    }
}

#[cfg(not(target_os = "linux"))]
impl LockDir for ByPath {
    fn open(&self, path: &Path, mode: LockMode) -> io::Result<File> {
        let mut options = File::options();
        // The standard library would also let others remove or rename the file.
        #[cfg(windows)]
        {
            use windows_sys::Win32::Storage::FileSystem::{FILE_SHARE_READ, FILE_SHARE_WRITE};
            std::os::windows::fs::OpenOptionsExt::share_mode(
                &mut options,
                FILE_SHARE_READ | FILE_SHARE_WRITE,
            );
        }
        match mode {
            // Not truncated: another process may hold the file.
            LockMode::Exclusive => options.write(true).create(true).truncate(false).open(path),
            LockMode::Shared => options.read(true).open(path),
        }
    }

    fn identity(&self, path: &Path) -> io::Result<Identity> {
        std::fs::metadata(path).map(|found| Identity::of(&found))
    }

    #[cfg(unix)]
    fn directory(&self) -> io::Result<File> {
        File::open(&self.0)
    }

    #[cfg(not(unix))]
    fn directory(&self) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn is_moved(&self) -> bool {
        !self.0.exists()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::super::{Env, LocalEnv};
    use super::*;
    use std::fs;

    fn take(dir: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>> {
        LocalEnv.lock(&dir.join("LOCK"), mode)
    }

    fn is_refused(dir: &Path, mode: LockMode) -> bool {
        matches!(take(dir, mode), Err(e) if e.kind() == io::ErrorKind::WouldBlock)
    }

    #[test]
    fn one_writer_or_many_readers() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        // Readers do not create the file.
        let reader = take(dir, LockMode::Shared).unwrap();
        assert!(!dir.join("LOCK").exists());
        assert!(is_refused(dir, LockMode::Exclusive), "the directory is locked without the file too");
        drop(reader);
        let writer = take(dir, LockMode::Exclusive).unwrap();
        assert!(is_refused(dir, LockMode::Exclusive) && is_refused(dir, LockMode::Shared));
        drop(writer);
        let readers = [0, 1].map(|_| take(dir, LockMode::Shared).unwrap());
        assert!(is_refused(dir, LockMode::Exclusive));
        drop(readers);
        take(dir, LockMode::Exclusive).unwrap();
    }

    #[test]
    fn the_record_locks_of_other_engines_and_ours_exclude_each_other() {
        use rustix::fs::FlockOperation::{NonBlockingLockExclusive, Unlock};
        let dir = tempfile::tempdir().unwrap();
        let (dir, theirs) = (dir.path(), File::create(dir.path().join("LOCK")).unwrap());
        for mode in [LockMode::Exclusive, LockMode::Shared] {
            rustix::fs::fcntl_lock(&theirs, NonBlockingLockExclusive).unwrap();
            // A refusal leaves their lock in place.
            assert!((0..3).all(|_| is_refused(dir, mode)));
            rustix::fs::fcntl_lock(&theirs, Unlock).unwrap();
            let _ours = take(dir, mode).unwrap();
            // A traditional record lock would end here.
            drop(File::open(dir.join("LOCK")).unwrap());
            assert!(rustix::fs::fcntl_lock(&theirs, NonBlockingLockExclusive).is_err());
        }
        // 0.1.0 and 0.1.1 use only flock(2).
        theirs.try_lock().unwrap();
        assert!(is_refused(dir, LockMode::Shared) && is_refused(dir, LockMode::Exclusive));
    }

    #[test]
    fn a_removed_file_lets_nobody_in_and_is_made_again() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, file) = (dir.path(), dir.path().join("LOCK"));
        let writer = take(dir, LockMode::Exclusive).unwrap();
        assert_eq!(writer.check().unwrap(), LockState::Held);
        fs::remove_file(&file).unwrap();
        assert!(is_refused(dir, LockMode::Exclusive) && is_refused(dir, LockMode::Shared));
        assert_eq!(writer.check().unwrap(), LockState::Renewed);
        assert_eq!(writer.check().unwrap(), LockState::Held);
        // Versions of Esker that lock only the file are kept out while it exists, and get in once it is
        // removed.
        assert!(File::open(&file).unwrap().try_lock().is_err());
        fs::remove_file(&file).unwrap();
        let other = File::create(&file).unwrap();
        other.try_lock().unwrap();
        assert_eq!(writer.check().unwrap(), LockState::Lost);
        assert!(is_refused(dir, LockMode::Shared));
    }

    #[test]
    fn a_lock_is_given_up_though_a_child_has_what_was_opened() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("LOCK");
        let parent = Arc::new(super::super::local::dir_handle::DirHandle::open(dir.path()).unwrap());
        let file = lock_file(&*parent, &path, LockMode::Exclusive).unwrap().unwrap();
        let dir_lock = lock(Uninherited::open(|| parent.directory()).unwrap(), LockMode::Exclusive).unwrap();
        // A child that is spawned has copies of the open files until it runs its program.
        let inherited = [&file, &dir_lock].map(|locked| locked.file.try_clone().unwrap());
        drop((file, dir_lock));
        drop(take(dir.path(), LockMode::Exclusive).unwrap());
        drop(inherited);
    }

    #[test]
    fn who_is_refused_learns_who_holds_it() {
        let dir = tempfile::tempdir().unwrap();
        let _writer = take(dir.path(), LockMode::Exclusive).unwrap();
        let refused = take(dir.path(), LockMode::Exclusive).unwrap_err().to_string();
        assert!(["this process itself", "another process"].contains(&&*refused), "{refused}");
    }

    #[test]
    fn a_directory_that_was_moved_is_noticed() {
        let base = tempfile::tempdir().unwrap();
        let (dir, moved) = (base.path().join("store"), base.path().join("moved"));
        fs::create_dir(&dir).unwrap();
        let writer = take(&dir, LockMode::Exclusive).unwrap();
        fs::rename(&dir, &moved).unwrap();
        assert_eq!(writer.check().unwrap(), LockState::Moved);
        fs::create_dir(&dir).unwrap();
        assert_eq!(writer.check().unwrap(), LockState::Moved);
        assert!(is_refused(&moved, LockMode::Exclusive) && !is_refused(&dir, LockMode::Exclusive));
    }
}
