//! [`Call`]: a call to the simulated file system. [`Fault`]: an error that it can return.

use std::fmt;
use std::io;
use std::path::PathBuf;

/// A kind of call to the file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Op {
    /// [`Env::create`](crate::env::Env::create) or [`Env::create_mapped`](crate::env::Env::create_mapped).
    Create,
    /// [`Env::open`](crate::env::Env::open).
    Open,
    /// [`Env::map`](crate::env::Env::map).
    Map,
    /// [`Env::truncate`](crate::env::Env::truncate).
    Truncate,
    /// [`Env::write_again`](crate::env::Env::write_again).
    WriteAgain,
    /// [`Env::file_len`](crate::env::Env::file_len).
    FileLen,
    /// [`Env::read_dir`](crate::env::Env::read_dir).
    ReadDir,
    /// [`Env::create_dir_all`](crate::env::Env::create_dir_all).
    CreateDirAll,
    /// [`Env::remove_dir_all`](crate::env::Env::remove_dir_all).
    RemoveDirAll,
    /// [`Env::remove_file`](crate::env::Env::remove_file).
    RemoveFile,
    /// [`Env::rename`](crate::env::Env::rename).
    Rename,
    /// [`Env::hard_link`](crate::env::Env::hard_link).
    HardLink,
    /// [`Env::sync_dir`](crate::env::Env::sync_dir).
    SyncDir,
    /// [`Env::lock`](crate::env::Env::lock).
    Lock,
    /// [`WritableFile::append`](crate::env::WritableFile::append).
    Append,
    /// [`WritableFile::sync`](crate::env::WritableFile::sync) or
    /// [`Env::sync_beside_writer`](crate::env::Env::sync_beside_writer).
    Sync,
    /// [`WritableFile::reserve`](crate::env::WritableFile::reserve).
    Reserve,
    /// [`WritableFile::take_back`](crate::env::WritableFile::take_back).
    TakeBack,
    /// A positioned read.
    Read,
    /// A request to bring mapped bytes into memory before they are used.
    Populate,
}

impl Op {
    /// Whether the call changes the disk.
    pub fn changes(self) -> bool {
        !matches!(self, Op::Open | Op::Map | Op::FileLen | Op::ReadDir | Op::Read | Op::Populate | Op::Lock)
    }

    /// Whether the call needs space on the disk.
    pub fn takes_space(self) -> bool {
        matches!(self, Op::Create | Op::CreateDirAll | Op::HardLink | Op::Append | Op::Reserve)
    }

    /// Whether the call needs a descriptor, if only while it lasts.
    fn opens(self) -> bool {
        matches!(self, Op::Create | Op::Open | Op::Map | Op::Lock)
            || matches!(self, Op::Truncate | Op::WriteAgain | Op::ReadDir | Op::SyncDir | Op::RemoveDirAll)
    }

    /// Whether the call waits for the device.
    pub fn syncs(self) -> bool {
        matches!(self, Op::Sync | Op::SyncDir | Op::Truncate | Op::WriteAgain)
    }
}

/// One call to the file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The number of the call, counted from 0 when the environment was made.
    pub number: u64,
    /// What kind of call.
    pub op: Op,
    /// The file or directory. For a rename or link, the old name.
    pub path: PathBuf,
    /// Bytes appended or read, or the new length of a truncated or extended file.
    pub len: u64,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:6} {:?} {}", self.number, self.op, self.path.display())?;
        let moves_bytes = matches!(self.op, Op::Append | Op::Read | Op::Populate);
        let sets_len = matches!(self.op, Op::Truncate | Op::WriteAgain | Op::Reserve | Op::TakeBack);
        if moves_bytes || sets_len { write!(f, " {}", self.len) } else { Ok(()) }
    }
}

/// How a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The power fails. The crash mode decides whether this call still took effect on the device. No later
    /// call has any effect.
    Stop,
    /// The device fails. An append may be partly written. A failed sync of a file loses the unsynced data.
    Io,
    /// The disk is full. Affects only calls that need space. An append may be partly written.
    NoSpace,
    /// The device fails to make data durable. Affects only calls that wait for the device. The file's
    /// unsynced data is lost, even if a later sync succeeds.
    FailedSync,
    /// The process has too many open files. Affects only calls that open a file or a directory.
    NoDescriptors,
    /// The disk has free blocks, but no inode. Affects only calls that create a file or a directory.
    NoInodes,
    /// The process has no room for another map. Affects only maps of tables.
    NoMaps,
}

#[cfg(unix)]
const TOO_MANY_FILES: i32 = libc::EMFILE;
#[cfg(windows)]
const TOO_MANY_FILES: i32 = windows_sys::Win32::Foundation::ERROR_TOO_MANY_OPEN_FILES as i32;

impl Fault {
    /// Whether a call of this kind can fail in this way.
    pub fn meets(self, op: Op) -> bool {
        match self {
            Fault::Stop | Fault::Io => true,
            Fault::NoSpace => op.takes_space(),
            Fault::FailedSync => op.syncs(),
            Fault::NoDescriptors => op.opens(),
            Fault::NoInodes => matches!(op, Op::Create | Op::CreateDirAll),
            Fault::NoMaps => op == Op::Map,
        }
    }

    pub(super) fn error(self) -> io::Error {
        match self {
            Fault::Stop => io::Error::other(PowerLoss),
            Fault::Io => io::Error::other("simulated failure of the device"),
            Fault::NoSpace => {
                io::Error::new(io::ErrorKind::StorageFull, "no space left on the simulated device")
            }
            Fault::FailedSync => io::Error::other("simulated failure of the device to make data durable"),
            Fault::NoDescriptors => io::Error::from_raw_os_error(TOO_MANY_FILES),
            Fault::NoInodes => {
                io::Error::new(io::ErrorKind::StorageFull, "no inode left on the simulated device")
            }
            Fault::NoMaps => io::Error::new(io::ErrorKind::OutOfMemory, "no room for a simulated map"),
        }
    }
}

/// The error of every call after a power failure; see [`Fault::Stop`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PowerLoss;

impl fmt::Display for PowerLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated power loss")
    }
}

impl std::error::Error for PowerLoss {}
