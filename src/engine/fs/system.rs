//! Calls of the operating system for which the standard library has no form that always works.
//!
//! This file uses `unsafe`. Each such call takes only numbers, or pointers to local values that outlive the
//! call.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::path::Path;

/// Whether a file cannot be opened because its holder shares it with nobody. That is how RocksDB locks a
/// store on Windows.
pub(super) fn is_open_unshared(error: &io::Error) -> bool {
    #[cfg(windows)]
    let code = Some(windows_sys::Win32::Foundation::ERROR_SHARING_VIOLATION as i32);
    #[cfg(not(windows))]
    let code = None;
    code.is_some() && error.raw_os_error() == code
}

/// Whether the file system lacks the operation that failed. The standard library gives most of these errors
/// no kind.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    #[cfg(unix)]
    let codes = [libc::ENOTSUP];
    #[cfg(windows)]
    let codes = {
        use windows_sys::Win32::Foundation::{ERROR_INVALID_FUNCTION, ERROR_NOT_SUPPORTED};
        [ERROR_INVALID_FUNCTION as i32, ERROR_NOT_SUPPORTED as i32]
    };
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// Whether the device has failed, or the file system has found damage in its own structures.
pub(crate) fn is_of_damage(error: &io::Error) -> bool {
    #[cfg(target_os = "linux")]
    let codes = [libc::EIO, libc::EUCLEAN, libc::EBADMSG];
    #[cfg(all(unix, not(target_os = "linux")))]
    let codes = [libc::EIO];
    #[cfg(not(unix))]
    let codes: [i32; 0] = [];
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// The bytes that the calling thread has had read from devices. Always 0 in a kernel without
/// `CONFIG_TASK_IO_ACCOUNTING`.
#[cfg(all(target_os = "linux", not(miri)))]
pub(super) fn bytes_fetched_by_thread() -> u64 {
    const BLOCK_BYTES: u64 = 512;
    let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the pointer is to a local value. That consists of integers, so it is valid also if the call
    // fails.
    let usage = unsafe {
        libc::getrusage(libc::RUSAGE_THREAD, usage.as_mut_ptr());
        usage.assume_init()
    };
    u64::try_from(usage.ru_inblock).unwrap_or(0) * BLOCK_BYTES
}

/// Syncs a file by `how`, which is [`File::sync_all`] or [`File::sync_data`].
///
/// On Apple's systems both use `F_FULLFSYNC`, because fsync(2) leaves the data in the drive's cache. SMB,
/// WebDAV and others lack that command, and each has its own error for it. There fsync(2) is the most that
/// can be done. It must not follow any other error, because its success would hide lost data.
pub(super) fn sync(file: &File, how: fn(&File) -> io::Result<()>) -> io::Result<()> {
    match how(file) {
        #[cfg(target_vendor = "apple")]
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOTSUP | libc::ENOTTY | libc::EINVAL)) => {
            Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        synced => synced,
    }
}

/// See [`super::WritableFile::start_writeback`]. Without a flag to wait, sync_file_range(2) takes no error
/// away from a later sync.
#[cfg(target_os = "linux")]
pub(super) fn start_writeback(file: &File, offset: u64, len: u64) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;
    // SAFETY: the call takes only numbers.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), offset as _, len as _, libc::SYNC_FILE_RANGE_WRITE) }
        == 0
    {
        return Ok(());
    }
    // Other errors mean that the system lacks the call, or forbids it.
    let error = io::Error::last_os_error();
    if matches!(error.raw_os_error(), Some(libc::EIO | libc::ENOSPC | libc::EDQUOT)) {
        Err(error)
    } else {
        Ok(())
    }
}

/// Makes the names in a directory durable.
#[cfg(unix)]
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    sync(&File::open(path)?, File::sync_all)
}

/// Makes the names in a directory durable. Flushing a directory does that ([MS-FSA], "Server Requests
/// Flushing Cached Data").
///
/// [MS-FSA]: https://msdn.microsoft.com/en-us/library/0de7dc40-9627-437e-a4df-c4696cdc3d02.aspx
#[cfg(windows)]
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt as _;
    use windows_sys::Win32::Storage::FileSystem::{
        FILE_ADD_FILE, FILE_ADD_SUBDIRECTORY, FILE_FLAG_BACKUP_SEMANTICS,
    };
    let open = |right| File::options().access_mode(right).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path);
    // The flush needs one of these rights. In the root of a drive, users have only the second.
    match open(FILE_ADD_FILE).or_else(|_| open(FILE_ADD_SUBDIRECTORY))?.sync_all() {
        // Some network drives cannot flush a directory. Their server decides when names are durable.
        Err(error) if is_unsupported(&error) => Ok(()),
        synced => synced,
    }
}

#[cfg(unix)]
pub(super) use std::fs::rename;

/// Renames a file or directory. Windows may refuse while another process has either name open. Virus scanners
/// and readers of the store do that for a moment, and a failed rename could make the store read-only. So this
/// tries for two seconds.
#[cfg(windows)]
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    use windows_sys::Win32::Foundation::{ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION};
    let is_in_use = |code| matches!(code as u32, ERROR_ACCESS_DENIED | ERROR_SHARING_VIOLATION);
    for doubling in 0..11 {
        match std::fs::rename(from, to) {
            Err(error) if error.raw_os_error().is_some_and(is_in_use) => {}
            renamed => return renamed,
        }
        std::thread::sleep(std::time::Duration::from_millis(1 << doubling));
    }
    std::fs::rename(from, to)
}

/// Extends a file from `from` to `end` by allocated space. `Unsupported` if the file system cannot.
#[cfg(target_os = "linux")]
pub(super) fn allocate(file: &File, from: u64, end: u64) -> io::Result<()> {
    use rustix::io::Errno;
    let flags = rustix::fs::FallocateFlags::empty();
    match rustix::io::retry_on_intr(|| rustix::fs::fallocate(file, flags, from, end - from)) {
        Err(Errno::NOTSUP | Errno::NOSYS) => Err(io::ErrorKind::Unsupported.into()),
        allocated => Ok(allocated?),
    }
}

#[cfg(all(unix, not(target_os = "linux")))]
pub(super) fn allocate(_file: &File, _from: u64, _end: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The type that statfs(2) reports for ext2, ext3 and ext4.
#[cfg(target_os = "linux")]
const EXT4: u32 = 0xef53;

/// Whether the file system is known to need no space to change bytes that a file has already.
///
/// Btrfs, ZFS and bcachefs copy each page that they change. XFS does so once `cp` has shared the file's
/// blocks with a copy. An overlay, NFS and FUSE report their own type, whatever lies beneath.
#[cfg(target_os = "linux")]
pub(super) fn overwrites_in_place(file: &File) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    const RAMFS: u32 = 0x8584_58f6;
    cfg!(miri)
        || rustix::fs::fstatfs(file).is_ok_and(|found| [EXT4, TMPFS, RAMFS].contains(&(found.f_type as u32)))
}

/// See [`super::Env::update_free_space`]. Btrfs counts at its next commit, and XFS frees removed files in the
/// background. Ext4 counts at once, and is spared the sync of everybody's files. An error stays for the sync
/// of its own file. An overlay is synced whatever it hides, since that may be btrfs.
#[cfg(target_os = "linux")]
pub(super) fn update_free_space(dir: &File) {
    if rustix::fs::fstatfs(dir).is_ok_and(|found| found.f_type as u32 != EXT4) {
        let _ = rustix::fs::syncfs(dir);
    }
}

/// How many bytes the process may still write to the disk that holds `dir`.
#[cfg(unix)]
pub(super) fn free_space(dir: &Path) -> Option<u64> {
    free_space_of(&File::open(dir).ok()?)
}

/// The same for an open directory. A file system that does not count its space, such as ramfs, reports no
/// blocks at all.
#[cfg(unix)]
pub(super) fn free_space_of(dir: &File) -> Option<u64> {
    // Apple's `statvfs` counts blocks in 32 bits.
    #[cfg(target_vendor = "apple")]
    let (found, block) = rustix::fs::fstatfs(dir).ok().map(|found| (found, u64::from(found.f_bsize)))?;
    #[cfg(not(target_vendor = "apple"))]
    let (block, found) = rustix::fs::fstatvfs(dir).ok().map(|found| (found.f_frsize, found))?;
    (found.f_blocks > 0).then(|| found.f_bavail.saturating_mul(block))
}

/// How many bytes the process may still write to the disk that holds `dir`, within its user's quota.
#[cfg(windows)]
pub(super) fn free_space(dir: &Path) -> Option<u64> {
    use std::os::windows::ffi::OsStrExt as _;
    use std::ptr::null_mut;
    use windows_sys::Win32::Storage::FileSystem::GetDiskFreeSpaceExW;
    // The name of a network share must end with a backslash, which joining adds.
    let name: Vec<u16> = dir.join("").as_os_str().encode_wide().chain([0]).collect();
    let mut free = 0;
    // SAFETY: `name` ends with a zero, and the call writes only `free`. The other two results are optional.
    (unsafe { GetDiskFreeSpaceExW(name.as_ptr(), &raw mut free, null_mut(), null_mut()) } != 0)
        .then_some(free)
}

/// The size of the machine's memory.
#[cfg(all(unix, not(target_os = "linux")))]
pub(super) fn memory() -> Option<u64> {
    // SAFETY: `sysconf` takes a number and touches no memory of ours.
    let pages = u64::try_from(unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) }).ok()?;
    pages.checked_mul(page_size() as u64).filter(|&bytes| bytes > 0)
}

/// The size of the machine's memory.
#[cfg(windows)]
pub(super) fn memory() -> Option<u64> {
    use windows_sys::Win32::System::SystemInformation::{GlobalMemoryStatusEx, MEMORYSTATUSEX};
    let mut status = MEMORYSTATUSEX { dwLength: size_of::<MEMORYSTATUSEX>() as u32, ..Default::default() };
    // SAFETY: the call writes only `status`, whose size it has been told.
    (unsafe { GlobalMemoryStatusEx(&raw mut status) } != 0).then_some(status.ullTotalPhys)
}

/// The size of a page in bytes, or 0 if it is unknown. The C library learns it when the program starts.
/// `rustix` would read `/proc/self/auxv` before Linux 6.4, and panic if that file is missing or forbidden.
#[cfg(unix)]
pub(super) fn page_size() -> usize {
    // SAFETY: `sysconf` takes a number and touches no memory of ours.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(0)
}

/// Sets a record lock (fcntl(2)) on the whole file without waiting, or releases it if `mode` is `None`.
///
/// The lock belongs to the open file description. It conflicts with the traditional record locks that
/// `rustix` offers, but unlike them it stays when the process closes another descriptor of the file.
///
/// # Errors
/// `WouldBlock` if another lock is in the way. Others if the kernel or the file system has no such locks.
#[cfg(target_os = "linux")]
pub(super) fn lock_records(file: &File, mode: Option<super::LockMode>) -> io::Result<()> {
    use super::LockMode;
    use std::os::fd::AsRawFd as _;
    // SAFETY: `flock` consists of integers. With zeros, it describes the whole file.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = match mode {
        Some(LockMode::Exclusive) => libc::F_WRLCK,
        Some(LockMode::Shared) => libc::F_RDLCK,
        None => libc::F_UNLCK,
    } as libc::c_short;
    // SAFETY: the descriptor is open, and this command only reads `lock`.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const lock) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    Err(if error.raw_os_error() == Some(libc::EACCES) { io::ErrorKind::WouldBlock.into() } else { error })
}
