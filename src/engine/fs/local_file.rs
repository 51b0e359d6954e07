//! [`LocalFile`]: an open file of the operating system, and what can be done with one.

use super::positioned::{read_at, write_at};
use super::{WritableFile, lock, system};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// See [`super::Env::fingerprint`]. Inodes are reused, a copy may keep the time of the last change, and not
/// every file system knows the time of creation. So all three count. The device does not, because its number
/// may change with every mount.
pub(super) fn fingerprint(file: &fs::Metadata) -> Option<u64> {
    let nanos = |time: io::Result<SystemTime>| Some(time.ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos());
    let facts =
        [lock::Identity::of(file).inode.into(), nanos(file.modified())?, nanos(file.created()).unwrap_or(0)];
    Some(esker_table::key::filter_hash(facts.map(u128::to_le_bytes).as_flattened()))
}

/// Cuts a file to `len` bytes and syncs it.
pub(super) fn truncate(file: &File, len: u64) -> io::Result<()> {
    file.set_len(len)?;
    system::sync(file, File::sync_all)
}

/// See [`super::Env::write_again`].
pub(super) fn write_again(file: &File, from: u64, end: u64) -> io::Result<()> {
    match for_each_piece(file, from..end, |piece, at| write_at(file, piece, at)) {
        // A file system that copies on write needs space even for that.
        #[cfg(target_os = "linux")]
        Err(error) if super::lacks_space(&error) && is_on_device(file, from..end)? => {}
        written => written?,
    }
    truncate(file, end)
}

fn for_each_piece(
    file: &File,
    range: Range<u64>,
    mut take: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut piece = Vec::new();
    for at in range.clone().step_by(WRITTEN_AT_ONCE) {
        piece.resize((range.end - at).min(WRITTEN_AT_ONCE as u64) as usize, 0);
        read_at(file, &mut piece, at)?;
        take(&piece, at)?;
    }
    Ok(())
}

/// Syncs a file, and returns whether the device then has what the page cache had. After a failed sync it may
/// not.
#[cfg(target_os = "linux")]
fn is_on_device(file: &File, range: Range<u64>) -> io::Result<bool> {
    let checksums = || {
        let mut sums = Vec::new();
        let read = for_each_piece(file, range.clone(), |piece, _| {
            sums.push(esker_table::codec::checksum::crc32c(piece));
            Ok(())
        });
        read.map(|()| sums)
    };
    let cached = checksums()?;
    file.sync_all()?;
    rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(checksums()? == cached)
}

/// See [`super::Env::allocate`].
#[cfg(unix)]
pub(super) fn allocate(file: &File, len: u64) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt;
    const STAT_BLOCK: u64 = 512;
    let found = file.metadata()?;
    if len < found.len() {
        return file.set_len(len);
    }
    if len > found.len() {
        match system::allocate(file, found.len(), len) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => write_zeros(file, found.len(), len)?,
            allocated => allocated?,
        }
    }
    // A program that copies the file may leave a hole, and a file system may only pretend to allocate.
    if file.metadata()?.blocks() * STAT_BLOCK < len { Err(io::ErrorKind::InvalidData.into()) } else { Ok(()) }
}

/// See [`super::Env::allocate`]. Windows leaves holes only in files that are marked as sparse.
#[cfg(not(unix))]
pub(super) fn allocate(file: &File, len: u64) -> io::Result<()> {
    file.set_len(len)
}

/// How many bytes [`write_again`] copies at a time.
const WRITTEN_AT_ONCE: usize = 1 << 20;

/// The zeros that [`write_zeros`] writes.
#[cfg(unix)]
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// The size of a page of most machines.
#[cfg(unix)]
const PAGE: usize = 4 << 10;

/// Writes zeros from `from` to `end`.
#[cfg(unix)]
pub(super) fn write_zeros(file: &File, from: u64, end: u64) -> io::Result<()> {
    write_repeated(file, &ZEROS, from, end)
}

/// The same for a log that is synced often. Linux would keep the zeros of a longer write in one large folio,
/// and charge the process all of that for each short record.
#[cfg(unix)]
pub(super) fn write_zero_pages(file: &File, from: u64, end: u64) -> io::Result<()> {
    write_repeated(file, &ZEROS[..PAGE], from, end)
}

#[cfg(unix)]
fn write_repeated(file: &File, bytes: &[u8], from: u64, end: u64) -> io::Result<()> {
    (from..end).step_by(bytes.len()).try_for_each(|at| {
        let len = (end - at).min(bytes.len() as u64) as usize;
        write_at(file, &bytes[..len], at)
    })
}

/// A file that is written by system calls.
#[derive(Debug)]
pub(super) struct LocalFile {
    file: File,
    /// The offset of the next append. The file may extend beyond it, with reserved zeros or part of a failed
    /// append.
    end: AtomicU64,
}

impl LocalFile {
    /// Wraps `file`, which must have `len` bytes.
    pub(super) fn new(file: File, len: u64) -> LocalFile {
        LocalFile { file, end: AtomicU64::new(len) }
    }
}

impl WritableFile for LocalFile {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        // Callers make one append at a time, so relaxed accesses are enough.
        let end = self.end.load(Ordering::Relaxed);
        write_at(&self.file, bytes, end)?;
        self.end.store(end + bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn appends_again(&self) -> bool {
        true
    }

    fn sync(&self) -> io::Result<()> {
        system::sync(&self.file, File::sync_data)
    }

    #[cfg(target_os = "linux")]
    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        system::start_writeback(&self.file, offset, len)
    }

    // Write real zeros instead of only allocating space. With space that is only allocated, the first sync
    // after a write would also have to journal that the space is now in use.
    #[cfg(unix)]
    fn reserve(&self, from: u64, end: u64) -> io::Result<()> {
        write_zero_pages(&self.file, from, end)
    }

    fn take_back(&self, end: u64) -> io::Result<()> {
        self.file.set_len(end)
    }
}
