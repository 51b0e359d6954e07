//! Tables as read-only memory maps.
//!
//! This file uses `unsafe`. A map is sound as `&[u8]` as long as nobody changes or shortens the file. That
//! rests on the life of a table, and not on a lock, because readers take none:
//! - Only complete tables are mapped. Esker never writes or truncates such a file. It only renames or unlinks
//!   it, which leaves mapped pages as they are.
//! - A reader also maps attached tables, which are hard links into a store of LevelDB or RocksDB. Neither
//!   engine writes to a table while its MANIFEST lists it.
//! - The mapped length is checked against the file's length first.
//!
//! A page that the kernel reads again may still come back with other bits. So nothing is parsed in a map.
//! [`BlockSource`](esker_table::BlockSource) copies bytes out of it, and only the copy is verified and used.
//!
//! Two risks remain:
//! - Another program can change or shorten a table, under any of its names. No lock prevents that. A RocksDB
//!   that goes on in the source of an import shortens an obsolete table if its deletions are rate-limited and
//!   Esker has removed its own link.
//! - A device that fails to read a page raises a signal instead of an error.
//!   [`populate`](ByteSource::populate) turns that failure into an error if the page was not in memory when
//!   it was first needed. It cannot help if a page was evicted later and cannot be read back. The engine's
//!   README lists this among its limits.
//!
//! `TableIo::Pread` has neither risk.

#![allow(unsafe_code)]

use super::{no_wait, within};
#[cfg(unix)]
use esker_table::Advice;
use esker_table::{ByteSource, Mapped, Slice};
use std::fs::File;
#[cfg(target_os = "linux")]
use std::fs::Metadata;
use std::io;
#[cfg(target_os = "linux")]
use std::ops::Range;
use std::sync::Arc;
#[cfg(target_os = "linux")]
use std::sync::atomic::{AtomicU64, Ordering};

/// The most bytes that one call of `advise` reads ahead. A reader that goes from front to back advises again
/// as it proceeds.
#[cfg(unix)]
const READ_AHEAD: usize = 1 << 20;

/// Under a limit on the address space, tables get 1/`SHARE` of it. Otherwise they would fill it, and the next
/// allocation would end the process.
#[cfg(target_os = "linux")]
const SHARE: u64 = 4;

/// The bytes of all mapped tables of the process.
#[cfg(target_os = "linux")]
static MAPPED: AtomicU64 = AtomicU64::new(0);

/// Counts as a part of [`MAPPED`] until it is dropped.
#[cfg(target_os = "linux")]
struct Addresses(u64);

#[cfg(target_os = "linux")]
impl Addresses {
    fn take(len: u64) -> io::Result<Addresses> {
        let limit = rustix::process::getrlimit(rustix::process::Resource::As).current.unwrap_or(u64::MAX);
        let (before, taken) = (MAPPED.fetch_add(len, Ordering::Relaxed), Addresses(len));
        if before + len > limit / SHARE { Err(io::ErrorKind::OutOfMemory.into()) } else { Ok(taken) }
    }
}

#[cfg(target_os = "linux")]
impl Drop for Addresses {
    fn drop(&mut self) {
        MAPPED.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Maps the first `len` bytes of a complete table. The file may be closed afterwards. Fails with
/// `OutOfMemory` if the address space has no room for it.
pub(super) fn map(file: &File, len: u64) -> io::Result<Arc<dyn ByteSource>> {
    Ok(Arc::new(MappedFile::new(file, len)?))
}

/// A mapped file. Its slices share the map.
struct MappedFile {
    /// `None` for an empty file only.
    #[cfg(unix)]
    map: Option<Arc<memmap2::Mmap>>,
    /// All of the map.
    bytes: Slice,
    #[cfg(target_os = "linux")]
    pages: SeenPages,
    #[cfg(target_os = "linux")]
    _addresses: Addresses,
}

/// Remembers which pages of a map have been seen in memory.
///
/// A page that is in memory need not be populated (pre-faulted). If it is evicted before its use, the second
/// risk at the head of this file applies. Almost all pages are in memory. But checking that with `mincore`,
/// or populating, takes a system call, which would double the cost of a lookup or a short scan. So one call
/// checks a *stretch* of [`STRETCH`] pages. A stretch that was in memory is remembered as long as the table
/// is open.
#[cfg(target_os = "linux")]
#[derive(Debug, Default)]
struct SeenPages {
    /// The size of a page. 0 if this process's user does not own the file, because `mincore` is then
    /// unreliable.
    size: usize,
    /// One bit for each stretch whose pages have all been seen in memory.
    seen: Box<[AtomicU64]>,
}

/// The number of consecutive pages that are checked and remembered as one unit.
#[cfg(target_os = "linux")]
const STRETCH: usize = 16;

#[cfg(target_os = "linux")]
impl SeenPages {
    /// Creates the record for a map of `len` bytes. If the process's user does not own the file, Linux may
    /// report all pages as in memory. In that case nothing is remembered, and pages are always populated.
    fn of(file: &Metadata, len: usize) -> SeenPages {
        use std::os::unix::fs::MetadataExt;
        let size = super::system::page_size();
        if size == 0 || file.uid() != rustix::process::geteuid().as_raw() {
            return SeenPages::default();
        }
        let words = len.div_ceil(size * STRETCH).div_ceil(64);
        SeenPages { size, seen: (0..words).map(|_| AtomicU64::new(0)).collect() }
    }

    /// Whether all pages of a short range are remembered. Each lookup asks that several times.
    #[inline]
    fn has_seen(&self, range: &Range<usize>) -> bool {
        let Some(shift) = (self.size * STRETCH).checked_ilog2() else { return false };
        let is_seen = |offset: usize| {
            let number = offset >> shift;
            self.seen
                .get(number / 64)
                .is_some_and(|word| word.load(Ordering::Relaxed) & 1 << (number % 64) != 0)
        };
        range.len() <= LONG_READ && is_seen(range.start) && is_seen(range.end.saturating_sub(1))
    }
}

impl MappedFile {
    fn new(file: &File, len: u64) -> io::Result<MappedFile> {
        let metadata = file.metadata()?;
        if metadata.len() < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        #[cfg(target_os = "linux")]
        let _addresses = Addresses::take(len)?;
        let len = usize::try_from(len).map_err(|_| io::ErrorKind::OutOfMemory)?;
        // An empty file cannot be mapped, and reading nothing needs no map.
        // SAFETY: nobody changes or shortens the file, see the head of this file.
        let map = (len > 0).then(|| unsafe { memmap2::MmapOptions::new().len(len).map(file) });
        let map = map.transpose()?.map(Arc::new);
        Ok(MappedFile {
            #[cfg(target_os = "linux")]
            _addresses,
            bytes: map.clone().map(Slice::from_owner).unwrap_or_default(),
            #[cfg(unix)]
            map,
            #[cfg(target_os = "linux")]
            pages: SeenPages::of(&metadata, len),
        })
    }

    /// Whether all pages of a range are known to have been in memory. Short ranges are checked in whole
    /// stretches, so the answer is also `false` if another page of the same stretch was missing.
    #[cfg(target_os = "linux")]
    fn is_in_memory(&self, start: usize, len: usize) -> bool {
        if self.pages.size == 0 || len == 0 {
            return false;
        }
        // For a long read the cost of a system call does not matter.
        if len > LONG_READ {
            return self.lies_in_memory(start, len);
        }
        let stretch = self.pages.size * STRETCH;
        (start / stretch..=(start + len - 1) / stretch).all(|number| {
            let (word, bit) = (&self.pages.seen[number / 64], 1 << (number % 64));
            if word.load(Ordering::Relaxed) & bit != 0 {
                return true;
            }
            let from = number * stretch;
            let is_there = self.lies_in_memory(from, stretch.min(self.bytes.len() - from));
            if is_there {
                word.fetch_or(bit, Ordering::Relaxed);
            }
            is_there
        })
    }

    /// Asks the system whether all pages of a range are in memory. Returns `false` for ranges of more than
    /// 128 pages.
    #[cfg(target_os = "linux")]
    fn lies_in_memory(&self, start: usize, len: usize) -> bool {
        const MAX_PAGES: usize = 128;
        let first = start / self.pages.size * self.pages.size;
        let pages = (start + len - first).div_ceil(self.pages.size);
        let mut states = [0; MAX_PAGES];
        if pages > MAX_PAGES {
            return false;
        }
        // SAFETY: the map begins on a page boundary, the range lies within it, and `states` has a byte for
        // each of its pages.
        let told = unsafe {
            libc::mincore(
                self.bytes[first..].as_ptr().cast_mut().cast(),
                start + len - first,
                states.as_mut_ptr(),
            )
        };
        told == 0 && states[..pages].iter().all(|state| state & 1 == 1)
    }
}

impl ByteSource for MappedFile {
    fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    #[inline]
    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        Ok(self.bytes.slice(within(self.len(), offset, len as u64)?))
    }

    fn is_mapped(&self) -> bool {
        true
    }

    #[inline]
    fn mapped(&self, offset: u64, len: usize) -> io::Result<Option<Mapped<'_>>> {
        let range = within(self.len(), offset, len as u64)?;
        #[cfg(target_os = "linux")]
        if self.pages.has_seen(&range) {
            return Ok(Some(Mapped::new(&self.bytes[range])));
        }
        self.populate(offset, len)?;
        Ok(Some(Mapped::new(&self.bytes[range])))
    }

    #[cfg(target_os = "linux")]
    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        let (Ok(Range { start, .. }), Some(map)) = (within(self.len(), offset, len as u64), &self.map) else {
            return Ok(());
        };
        if self.is_in_memory(start, len) {
            return Ok(());
        }
        // Only another page of the stretch may be missing.
        if no_wait::is_on() && self.pages.size > 0 && self.lies_in_memory(start, len) {
            return Ok(());
        }
        no_wait::check()?;
        // One request for the whole range. Populating alone waits for each page in turn.
        let _ = map.advise_range(memmap2::Advice::WillNeed, start, len);
        match map.advise_range(memmap2::Advice::PopulateRead, start, len) {
            // Linux before 5.14 does not know this advice. A failing device then raises a signal instead of
            // an error.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), format!("the device failed to read ({error})"))),
            Ok(()) => Ok(()),
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn populate(&self, _offset: u64, _len: usize) -> io::Result<()> {
        no_wait::check()
    }

    #[cfg(unix)]
    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        let Some(map) = &self.map else { return };
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(self.bytes.len());
        let len = usize::try_from(len).unwrap_or(usize::MAX).min(self.bytes.len() - start);
        if len == 0 {
            return;
        }
        // All readers of the table share the map, so `Random` advice stays in force for all of them. Other
        // advice only asks the system to read or to drop the given pages now.
        let _ = match advice {
            Advice::Random => map.advise_range(memmap2::Advice::Random, start, len),
            Advice::Sequential | Advice::WillNeed => {
                map.advise_range(memmap2::Advice::WillNeed, start, len.min(READ_AHEAD))
            }
            // SAFETY: the map is shared and backed by its file, so dropping a page is like evicting it.
            Advice::DontNeed => unsafe {
                map.unchecked_advise_range(memmap2::UncheckedAdvice::DontNeed, start, len)
            },
            _ => Ok(()),
        };
    }
}

/// The pages of a longer range are checked anew at each read.
#[cfg(target_os = "linux")]
const LONG_READ: usize = 16 << 10;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::path::Path;

    /// Creates and maps a file of `pages` pages plus `bytes` bytes. None of its pages is in memory.
    fn untouched(dir: &Path, pages: usize, bytes: usize) -> io::Result<MappedFile> {
        let path = dir.join(format!("{pages}-{bytes}"));
        let len = (pages * crate::fs::system::page_size() + bytes) as u64;
        File::create_new(&path)?.set_len(len)?;
        MappedFile::new(&File::open(&path)?, len)
    }

    #[test]
    fn stretches_that_were_in_memory_are_remembered() {
        let (dir, size) = (tempfile::tempdir().unwrap(), crate::fs::system::page_size());
        let mapped = untouched(dir.path(), 40, 7).unwrap();
        let seen = || mapped.pages.seen[0].load(Ordering::Relaxed);
        assert!(!mapped.is_in_memory(0, 1) && seen() == 0);
        mapped.populate(0, (STRETCH + 1) * size).unwrap();
        // Only one page of the second stretch is in memory. So the answer is `false` for short ranges that
        // reach into it.
        assert!(!mapped.is_in_memory(STRETCH * size, 1) && seen() == 0);
        assert!(!mapped.is_in_memory(STRETCH * size - 1, 2) && seen() == 1);
        assert!(mapped.is_in_memory(0, 1) && mapped.is_in_memory(STRETCH * size - 1, 1));
        assert!(mapped.is_in_memory(0, (STRETCH + 1) * size));
        assert!(!mapped.is_in_memory(0, (STRETCH + 1) * size + 1));
        // The last stretch is shorter than the others.
        mapped.populate(32 * size as u64, 8 * size + 7).unwrap();
        assert!(mapped.is_in_memory(32 * size, 8 * size + 7) && seen() == 1);
        assert!(mapped.is_in_memory(40 * size + 6, 1) && seen() == 0b101);
        assert!(!mapped.is_in_memory(0, 0));
        let even = untouched(dir.path(), 2 * STRETCH, 0).unwrap();
        even.populate(0, even.bytes.len()).unwrap();
        assert!(even.is_in_memory(even.bytes.len() - 1, 1) && !even.is_in_memory(0, 0));
    }

    #[test]
    fn what_was_seen_is_not_brought_in_and_what_was_not_is() {
        let (dir, size) = (tempfile::tempdir().unwrap(), crate::fs::system::page_size());
        let mapped = untouched(dir.path(), 40, 0).unwrap();
        mapped.pages.seen[0].store(0b10, Ordering::Relaxed);
        mapped.populate((STRETCH * size) as u64, 10).unwrap();
        assert!(!mapped.lies_in_memory(STRETCH * size, 10));
        mapped.populate(0, 10).unwrap();
        assert!(mapped.lies_in_memory(0, 10));
        // Long reads ignore what is remembered.
        mapped.populate((STRETCH * size) as u64, 5 * size).unwrap();
        assert!(mapped.lies_in_memory(STRETCH * size, 5 * size));
    }
}
