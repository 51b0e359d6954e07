//! The environment: files, clock and background threads.
//!
//! The rest of the engine reaches them through the trait [`Env`]. [`LocalEnv`] implements it with the
//! operating system. `SimEnv` (feature `testing`) keeps a whole file system in memory and knows what has been
//! synced. It numbers all calls, and tests choose the call at which the device fails or the power is lost.

#[cfg(target_os = "linux")]
mod cgroup;
#[cfg(all(target_os = "linux", not(miri)))]
mod cold_reads;
#[cfg(target_os = "linux")]
mod direct;
mod eviction;
pub(crate) mod filename;
pub(crate) mod foreign;
mod held_file;
mod interrupted;
mod lazy_file;
mod local;
mod local_file;
mod lock;
mod lock_owner;
#[cfg(target_os = "linux")]
mod mapped_log;
pub(crate) mod memory_env;
mod mmap;
pub(crate) mod no_wait;
mod positioned;
mod quota;
mod ready_pages;
#[cfg(any(test, feature = "testing"))]
#[cfg_attr(
    not(feature = "testing"),
    allow(dead_code, unreachable_pub, reason = "the feature makes it public")
)]
pub(crate) mod simulated;
mod system;

pub(crate) use eviction::{Evictable, Permit};
pub(crate) use held_file::{HeldFile, Hold};
pub(crate) use interrupted::again_if_interrupted;
pub(crate) use lazy_file::{LazyFile, Opened};
pub use local::LocalEnv;
pub use quota::TableQuota;
pub(crate) use ready_pages::{LONG_RECORD, ReadyPages, STRETCH};
pub(crate) use system::is_of_damage;

use crate::error::{Error, Result};
use esker_table::ByteSource;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Returns whether an error of `hard_link` means that the link is impossible and the file must be copied
/// instead. The file system may not support links (FAT reports "permission denied"), the new name may be on
/// another device, or the file may have too many links.
pub(crate) fn refuses_links(kind: io::ErrorKind) -> bool {
    use io::ErrorKind::{CrossesDevices, PermissionDenied, TooManyLinks, Unsupported};
    matches!(kind, CrossesDevices | PermissionDenied | TooManyLinks | Unsupported)
}

/// Passes methods of [`Env`] on to the field `env`.
macro_rules! unchanged {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($argument: $kind),*) -> $result {
            self.env.$name($($argument),*)
        }
    )*};
}
pub(crate) use unchanged;

/// Whether the disk is full, or the user's quota is used up.
pub(crate) fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Turns a map that the address space has no room for into `None`.
pub(crate) fn if_room<T>(mapped: io::Result<T>) -> io::Result<Option<T>> {
    match mapped {
        Err(error) if error.kind() == io::ErrorKind::OutOfMemory => Ok(None),
        mapped => mapped.map(Some),
    }
}

/// A buffer to read into. A block may be as long as a value, so a lack of memory is an error.
fn zeros(len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    bytes.try_reserve_exact(len)?;
    bytes.resize(len, 0);
    Ok(bytes)
}

/// Removes a file. Returns whether it existed.
pub(crate) fn remove_if_there(env: &dyn Env, path: &Path) -> Result<bool> {
    match env.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true).map_err(|error| Error::io(path, "remove", error)),
    }
}

/// Passes the first `len` bytes of `source`, the file at `path`, to `append`, a mebibyte at a time.
pub(crate) fn copy_front(
    source: &dyn ByteSource,
    path: &Path,
    len: u64,
    append: &dyn Fn(&[u8]) -> Result<()>,
) -> Result<()> {
    (0..len).step_by(1 << 20).try_for_each(|at| {
        let piece = source.read(at, (len - at).min(1 << 20) as usize);
        append(&piece.map_err(|error| Error::io(path, "read", error))?)
    })
}

/// The range of `len` bytes at `offset`. `UnexpectedEof` unless it lies within a file of `file_len` bytes.
#[inline]
fn within(file_len: u64, offset: u64, len: u64) -> io::Result<Range<usize>> {
    match offset.checked_add(len).filter(|&end| end <= file_len) {
        Some(end) => Ok(offset as usize..end as usize),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// A file that is written from front to back. Threads may share it, but the caller makes one append at a
/// time. A sync may run during an append, and covers at least what was appended before the sync began.
pub trait WritableFile: Send + Sync + fmt::Debug {
    /// Appends all bytes and hands them to the operating system.
    ///
    /// # Errors
    /// Any error of the operating system. The file may then end with a part of the bytes.
    fn append(&self, bytes: &[u8]) -> io::Result<()>;

    /// Makes more pages ready for the current lease. It may run during any other call. A log calls it every
    /// few KiB, while other threads can write. The default does nothing.
    #[doc(hidden)]
    fn prepare(&self) {}

    /// The pages of a mapped log. A file without any gets all its bytes through `append`.
    #[doc(hidden)]
    fn ready_pages(&self) -> Option<&dyn ReadyPages> {
        None
    }

    /// Whether an append that failed because the disk was full may be repeated. The repeated append then
    /// writes at the same offset. If `false`, nothing can be appended after such a failure.
    fn appends_again(&self) -> bool {
        false
    }

    /// Makes everything appended so far durable, except for the file's name in its directory.
    ///
    /// # Errors
    /// Any error of the operating system. Do not retry: data may be lost even if a later sync succeeds.
    fn sync(&self) -> io::Result<()>;

    /// Asks the system to begin writing `len` appended bytes from `offset` on to the device, so that a later
    /// sync is short. It makes nothing durable, and an environment may ignore it.
    ///
    /// # Errors
    /// An error of the device, or a lack of space.
    #[doc(hidden)]
    fn start_writeback(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Preallocates space by writing zeros from `from` up to `end`. The range must lie after the appended
    /// data. Later appends overwrite the zeros. Once the zeros are synced, syncing such an append need not
    /// update the file's length or block addresses. Nobody may append during the call. An environment that
    /// gains nothing from this may write fewer zeros, or none.
    ///
    /// # Errors
    /// Any error of the operating system. Some zeros may have been written.
    fn reserve(&self, _from: u64, _end: u64) -> io::Result<()> {
        Ok(())
    }

    /// Truncates the file to `end`, the end of the appended data, which removes the preallocated zeros. The
    /// file then stops writing zeros ahead by itself. Nobody may append during the call.
    ///
    /// # Errors
    /// Any error of the operating system.
    fn take_back(&self, _end: u64) -> io::Result<()> {
        Ok(())
    }
}

/// The lock of an open store. Dropping it releases the lock.
pub trait DirLock: Send + Sync + fmt::Debug {
    /// Checks whether the lock still keeps others out: somebody may have removed its file or moved the
    /// directory. Called from time to time while the store is open.
    ///
    /// # Errors
    /// Any error of the operating system, for example because the directory is gone.
    fn check(&self) -> io::Result<LockState> {
        Ok(LockState::Held)
    }
}

/// The state of a [lock](DirLock).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockState {
    /// The lock is held.
    Held,
    /// The lock is held, but the path by which the directory was opened now resolves to another directory, or
    /// no longer exists.
    Moved,
    /// The lock's file was removed or replaced, and this store has locked the new file. Another process may
    /// have opened the store in between.
    Renewed,
    /// The lock's file was replaced, and somebody else has locked the new file.
    Lost,
}

/// Who may hold a lock at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockMode {
    /// One writer and nobody else.
    Exclusive,
    /// Any number of readers.
    Shared,
}

/// How background work runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Background {
    /// On dedicated threads.
    Threads,
    /// Only in calls of [`Db::step_background`](crate::Db::step_background), and in writes that would
    /// otherwise have to wait for background work. So the caller's threads do all the work, and the caller
    /// decides the order.
    Stepped,
}

/// Files, clock and threads.
///
/// The paths of a store's files begin with the path that the store was opened with. The engine relies on
/// these error kinds: `NotFound`, `NotADirectory`, `UnexpectedEof`, `WouldBlock` for locks, and `StorageFull`
/// or `QuotaExceeded` for a full disk. If a hard link fails with `CrossesDevices`, `PermissionDenied`,
/// `TooManyLinks` or `Unsupported`, the engine does without the link. All other errors are failures, unless a
/// method says otherwise.
pub trait Env: Send + Sync + fmt::Debug + 'static {
    /// Returns an environment that is pinned to the existing directory `dir`. That environment resolves all
    /// paths under `dir` in the same directory, even if `dir` later names another one. Returns `None` if
    /// paths never change their meaning, or if this environment cannot pin a directory.
    ///
    /// # Errors
    /// Any error of the operating system.
    fn hold(&self, _dir: &Path) -> io::Result<Option<Arc<dyn Env>>> {
        Ok(None)
    }

    /// An absolute path that stays valid when the process changes its working directory.
    ///
    /// # Errors
    /// See [`hold`](Env::hold).
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }

    /// The absolute path of an existing file or directory, without symbolic links. The default knows no
    /// links.
    ///
    /// # Errors
    /// See [`hold`](Env::hold).
    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        self.absolute(path)
    }

    /// Creates a file for writing, or truncates an existing one. The file's name is durable only after
    /// [`sync_dir`](Env::sync_dir).
    ///
    /// # Errors
    /// Any error of the operating system.
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>>;

    /// Like [`create`](Env::create), for a file that takes many short appends. The file may preallocate space
    /// for them by writing zeros ahead. The default creates an ordinary file.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn create_mapped(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        self.create(path)
    }

    /// Opens an existing file of `len` durable bytes for appends, and changes nothing in it. `is_mapped` asks
    /// for a file like that of [`create_mapped`](Env::create_mapped).
    ///
    /// # Errors
    /// `Unsupported` by default: each opening of a store then begins new files. See [`create`](Env::create).
    #[doc(hidden)]
    fn reopen(&self, _path: &Path, _len: u64, _is_mapped: bool) -> io::Result<Box<dyn WritableFile>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Opens a file for positioned reads.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn open(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>>;

    /// Like [`open`](Env::open), for [scrubbing](crate::Db::set_scrubbing): reads should come from the
    /// device, and leave the page cache as it is. The default opens the file as usual.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        self.open(path)
    }

    /// Maps the first `len` bytes of a file that nobody writes any more. An environment without memory maps
    /// may open the file for positioned reads instead.
    ///
    /// # Errors
    /// See [`create`](Env::create). `UnexpectedEof` if the file is shorter.
    fn map(&self, path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>>;

    /// Shortens a file to `len` bytes and makes this durable. Nobody may write to the file during the call.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn truncate(&self, path: &Path, len: u64) -> io::Result<()>;

    /// Shortens a file to `end` bytes and makes all of it durable, including data that an earlier sync failed
    /// to write and that only the page cache holds. Nobody may write to the file during the call. To do so,
    /// it reads everything from offset `from` on and writes it back in place, which needs no extra disk
    /// space. After a power loss during the call, each part of the file holds either its old content or the
    /// content that was read.
    ///
    /// # Errors
    /// `Unsupported` if the environment cannot do this and the file must be copied instead. See
    /// [`create`](Env::create).
    fn write_again(&self, _path: &Path, _from: u64, _end: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Makes the content of a file durable that another program has written and closed. The default truncates
    /// it to its own length.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn sync_file(&self, path: &Path) -> io::Result<()> {
        self.truncate(path, self.file_len(path)?)
    }

    /// Makes the content of a file durable that another process may still be writing. It must not change the
    /// file, nor keep a failure from the next sync of that process. The default does nothing.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn sync_beside_writer(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// The length of a file in bytes.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn file_len(&self, path: &Path) -> io::Result<u64>;

    /// A number that tells a file which nobody writes to from every other file, also from a copy on another
    /// machine. A rename does not change it. `None` if unknown. Backups use it to tell a store from a copy of
    /// its directory.
    #[doc(hidden)]
    fn fingerprint(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// The names in a directory, without `.` and `..`, in any order.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Creates a directory and those above it.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty directory. The default takes two steps, so it also removes a file that appears
    /// between them.
    ///
    /// # Errors
    /// `DirectoryNotEmpty`. See [`create`](Env::create).
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        if !self.read_dir(path)?.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        self.remove_dir_all(path)
    }

    /// Removes a directory and everything in it.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Removes a file. Existing handles and maps of the file stay readable. Windows may refuse to remove a
    /// mapped file, and may keep the name of an open one until it is closed.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Renames a file or directory. Replaces an existing file of the new name in one step.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Gives a file a second name.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable: creations, removals and renames.
    ///
    /// # Errors
    /// See [`create`](Env::create).
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Locks a file without waiting. Creates the file if it is missing and the mode is exclusive.
    ///
    /// # Errors
    /// `WouldBlock` if somebody else holds the lock. See [`create`](Env::create).
    fn lock(&self, path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>>;

    /// Whether some process is known to have [locked](Env::lock) this file. Takes no lock. The default is
    /// `false`.
    fn is_locked(&self, _path: &Path) -> bool {
        false
    }

    /// The wall clock in milliseconds since 1970, for time stamps and expiry.
    fn now_millis(&self) -> u64;

    /// The time since some fixed moment. Never goes back.
    fn monotonic(&self) -> Duration;

    /// How many bytes the process may still write to the disk that holds `dir`. `None` if unknown.
    fn free_space(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// Makes [`free_space`](Env::free_space) count all writes and removals so far. Some file systems report
    /// them late. A store calls this only when space is scarce.
    #[doc(hidden)]
    fn update_free_space(&self, _dir: &Path) {}

    /// Gives a file a length of `len` bytes, all of which take space on the disk. Creates it if it is
    /// missing. Nobody reads the file, and the change need not be durable. A store holds its
    /// [reserve](crate#a-full-disk) this way.
    ///
    /// # Errors
    /// `Unsupported` by default: the store then only leaves its reserve free. `InvalidData` if the file has
    /// holes. See [`create`](Env::create).
    fn allocate(&self, _path: &Path, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether a file is known to have another name too, so that its removal would free no space.
    fn is_linked(&self, _path: &Path) -> bool {
        false
    }

    /// How much memory the process may use, page cache included. `None` if unknown.
    fn memory_limit(&self) -> Option<u64> {
        None
    }

    /// How many files the process may have open. `None` if unknown.
    fn file_limit(&self) -> Option<u64> {
        None
    }

    /// The quota that open tables count against. By default all stores of the process share one, which
    /// follows the system's limit of maps. An environment that wraps another returns the quota of that one.
    #[doc(hidden)]
    fn table_quota(&self) -> Arc<TableQuota> {
        TableQuota::of_process()
    }

    /// Whether the next `reads` lookups or seeks of the calling thread will probably wait for the device. If
    /// so, the store asks for their blocks together. It always does that if its tables exceed
    /// [memory](Env::memory_limit). The default is `false`.
    #[doc(hidden)]
    fn are_reads_cold(&self, reads: usize) -> bool {
        let _ = reads;
        false
    }

    /// How background work runs.
    fn background(&self) -> Background {
        Background::Threads
    }

    /// Called by a background thread to lower its own priority by this niceness, from 0 to 19. Only a hint.
    #[doc(hidden)]
    fn lower_priority(&self, niceness: u8) {
        let _ = niceness;
    }

    /// Runs `work` on a new thread. Not called if [`background`](Env::background) returns
    /// [`Background::Stepped`].
    ///
    /// # Errors
    /// If the operating system cannot create the thread.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<std::thread::JoinHandle<()>> {
        std::thread::Builder::new().name(name.to_owned()).spawn(work)
    }
}
