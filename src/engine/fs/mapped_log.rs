//! [`MappedLog`]: a log file whose records are copied into a memory map of the file's end.
//!
//! For a record of a hundred bytes, the write system call takes longer than all the rest of a put. So the log extends the file
//! with zeros, maps them, and copies records into the map. The mapped pages are in the page cache, so a record survives a process
//! crash just as if a system call had written it. The log still uses system calls for long records, and for all records while it
//! is synced often. The kernel tracks dirty mapped memory in large units, so a sync after a few mapped bytes would write much
//! more than those bytes.
//!
//! ```text
//!   file  ├───────────── records ─────────────┤00000000000000┤
//!   map                     ├─────────────────┼─── ready ────┼ ─ ─ ─ ─ ─ ─ ┤
//!                         start              len          room ends     mapped, and never touched
//! ```
//!
//! This file uses `unsafe`. Why it is sound: the engine has just created the file, and the store's directory is locked. Nobody
//! else maps the file. The engine never reads through the map: readers of a log use pread. The engine touches nothing after the
//! zeros, and unmaps the file before it shortens it.
//!
//! If the disk is full, writing the zeros fails with an ordinary error. Each page is populated (pre-faulted) for writing before
//! it is touched. If that fails, a system call writes the record instead. Two cases can still raise a signal:
//! - A page was written back and evicted before it was filled, and the device fails to read it again.
//! - A page was written back before it was filled, and a copy-on-write file system has no space for the changed page.
//!   So the log is not mapped on those that are known for it.
//!
//! `TableIo::Pread` avoids both cases, because it turns off maps of logs too.

#![allow(unsafe_code)]

use super::WritableFile;
use super::local_file::write_zeros;
use crate::sync::std_lock;
use memmap2::{MmapMut, MmapOptions, UncheckedAdvice};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Mutex;

/// The size of the *window*, the part of the file that is mapped at one time. Mapping and unmapping take a process-wide lock that
/// other threads may need, so they should be rare.
const WINDOW: usize = 16 << 20;

/// Pages of the window that are full of records are released (`MADV_DONTNEED`) in pieces of this size. Nobody reads them, and the
/// kernel evicts released pages first when memory is short.
const PIECE: usize = 1 << 20;

/// How many zeros are written at once. A divisor of [`WINDOW`].
const STEP: usize = 64 << 10;

/// Records go through the map only after this many bytes have been written since the last sync.
const SELDOM: u64 = STEP as u64;

/// Records of at least this length are written by a system call. Writing zeros first and then the record would cost more.
/// For records of 10 KiB, the map is still about a tenth faster.
const LONG: usize = 16 << 10;

/// Windows begin at multiples of this, the page size of most machines.
const ALIGN: u64 = 4096;

/// A log file that is being written.
#[derive(Debug)]
pub(super) struct MappedLog {
    file: File,
    end: Mutex<AppendState>,
}

/// The state of the log's end.
#[derive(Debug)]
struct AppendState {
    /// Where the next record goes.
    len: u64,
    /// The end of the zeros that follow `len`.
    room_end: u64,
    /// The bytes before this offset are synced, or are being synced.
    synced: u64,
    window: Option<MapWindow>,
    /// Whether the map is disabled, so that system calls write all further records.
    is_plain: bool,
    /// How much is mapped at once, a multiple of [`STEP`].
    mapped: usize,
}

#[derive(Debug)]
struct MapWindow {
    start: u64,
    map: MmapMut,
    /// How many bytes at the start of the map are backed by the file and safe to write.
    ready: usize,
    /// The pages before this offset in the map were released.
    left: usize,
}

impl MapWindow {
    /// Releases the pages before `at`, if there are enough of them. Their content stays in the file.
    fn leave(&mut self, at: usize) {
        let at = at - at % ALIGN as usize;
        if at < self.left + PIECE {
            return;
        }
        // SAFETY: the map is shared and backed by its file, so released pages lose nothing.
        let _ =
            unsafe { self.map.unchecked_advise_range(UncheckedAdvice::DontNeed, self.left, at - self.left) };
        self.left = at;
    }
}

impl MappedLog {
    /// Wraps `file`, which must be empty.
    pub(super) fn new(file: File) -> MappedLog {
        MappedLog::with_window(file, WINDOW)
    }

    /// Like [`new`](Self::new), with `mapped` bytes in a window.
    fn with_window(file: File, mapped: usize) -> MappedLog {
        let is_plain = super::system::copies_on_write(&file);
        let end = AppendState { len: 0, room_end: 0, synced: 0, window: None, is_plain, mapped };
        MappedLog { file, end: Mutex::new(end) }
    }
}

impl AppendState {
    /// Returns whether so much was written since the last sync that the next sync will be slow anyway. This is false for a new
    /// file. So a system call writes the header, which is synced before any record.
    #[inline]
    fn is_seldom_synced(&self) -> bool {
        self.len - self.synced >= SELDOM
    }

    /// Copies as much of `bytes` as fits into the ready part of the map. Returns the number of bytes copied.
    #[inline]
    fn lay(&mut self, bytes: &[u8]) -> usize {
        let Some(window) = &mut self.window else { return 0 };
        let at = usize::try_from(self.len - window.start).unwrap_or(usize::MAX);
        let n = bytes.len().min(window.ready.saturating_sub(at));
        if n > 0 {
            window.map[at..at + n].copy_from_slice(&bytes[..n]);
            self.len += n as u64;
        }
        n
    }

    /// Prepares the next [`STEP`] bytes of the window. Maps the next window first if this one is full.
    #[cold]
    fn make_ready(&mut self, file: &File) -> io::Result<()> {
        let is_behind = |window: &MapWindow| self.len >= window.start + self.mapped as u64;
        if self.window.as_ref().is_none_or(is_behind) {
            let start = self.len - self.len % ALIGN;
            self.window = None;
            // SAFETY: nobody else maps or shortens the file; see the head of this file.
            let map = unsafe { MmapOptions::new().offset(start).len(self.mapped).map_mut(file)? };
            // With this advice, the system does not keep a page in memory just because it was touched.
            let _ = map.advise(memmap2::Advice::Sequential);
            self.window = Some(MapWindow { start, map, ready: 0, left: 0 });
        }
        let Some(window) = &mut self.window else { return Ok(()) };
        // A long record may have passed the end of the prepared part.
        let at = usize::try_from(self.len - window.start).unwrap_or(self.mapped);
        let ready = ((at / STEP + 1) * STEP).min(self.mapped);
        window.leave(at);
        let end = window.start + ready as u64;
        write_zeros(file, self.room_end.max(self.len), end)?;
        self.room_end = self.room_end.max(end);
        // The part that a long record covered is never touched.
        let from = window.ready.max(at - at % ALIGN as usize);
        match window.map.advise_range(memmap2::Advice::PopulateWrite, from, ready - from) {
            // Linux before 5.14 does not know this advice. A failing device then raises a signal instead of an
            // error.
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => return Err(error),
            _ => window.ready = ready,
        }
        Ok(())
    }
}

impl WritableFile for MappedLog {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let end = &mut *std_lock(&self.end);
        let mut rest = bytes;
        if bytes.len() < LONG && end.is_seldom_synced() {
            rest = &rest[end.lay(rest)..];
            while !rest.is_empty() && !end.is_plain {
                match end.make_ready(&self.file) {
                    Ok(()) => rest = &rest[end.lay(rest)..],
                    Err(_) => (end.is_plain, end.window) = (true, None),
                }
            }
        }
        if !rest.is_empty() {
            if let Err(error) = self.file.write_all_at(rest, end.len) {
                if rest.len() < bytes.len() {
                    // The start of the record is already in the map. Move back, so that a retry writes the whole record again.
                    // Drop the window too, because the record may begin before it.
                    end.len -= (bytes.len() - rest.len()) as u64;
                    end.window = None;
                }
                return Err(error);
            }
            end.len += rest.len() as u64;
            end.room_end = end.room_end.max(end.len);
        }
        Ok(())
    }

    fn appends_again(&self) -> bool {
        true
    }

    fn sync(&self) -> io::Result<()> {
        {
            let end = &mut *std_lock(&self.end);
            end.synced = end.len;
        }
        self.file.sync_data()
    }

    fn reserve(&self, from: u64, to: u64) -> io::Result<()> {
        let end = &mut *std_lock(&self.end);
        let from = from.max(end.room_end);
        write_zeros(&self.file, from, to)?;
        end.room_end = end.room_end.max(to);
        Ok(())
    }

    fn take_back(&self, to: u64) -> io::Result<()> {
        let window = {
            let end = &mut *std_lock(&self.end);
            end.is_plain = true;
            end.window.take()
        };
        // Unmap before shortening. Do both without the lock: syncs need the lock, and the file system may wait for the
        // device here.
        drop(window);
        self.file.set_len(to)?;
        let end = &mut *std_lock(&self.end);
        (end.len, end.room_end, end.synced) = (to, to, end.synced.min(to));
        Ok(())
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use esker_table::random::Random;
    use std::fs::{self, OpenOptions};

    fn log() -> (tempfile::TempDir, std::path::PathBuf, MappedLog) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path).unwrap();
        (dir, path, MappedLog::with_window(file, SMALL))
    }

    /// A small window. The first test writes more than fits into it.
    const SMALL: usize = 2 * PIECE;

    #[test]
    fn what_is_appended_is_in_the_file_at_once_and_zeros_follow() {
        let (_dir, path, log) = log();
        let (mut expected, mut random) = (Vec::new(), Random::new(7));
        for step in 0..3000u64 {
            let longest = [40, 300, 5000, 100_000][random.below(40).saturating_sub(36) as usize];
            let bytes: Vec<u8> = (0..random.below(longest)).map(|i| (step + i) as u8 | 1).collect();
            log.append(&bytes).unwrap();
            expected.extend_from_slice(&bytes);
            if step % 250 == 100 {
                let len = expected.len() as u64;
                log.reserve(len, len + random.below(200_000)).unwrap();
                log.sync().unwrap();
            }
            if step % 100 == 0 {
                let read = fs::read(&path).unwrap();
                assert!(read[..expected.len()] == expected, "after {step} appends");
                assert!(read[expected.len()..].iter().all(|&byte| byte == 0));
            }
        }
        assert!(expected.len() > SMALL + PIECE);
        log.take_back(expected.len() as u64).unwrap();
        assert!(fs::read(&path).unwrap() == expected);
        log.append(b"closing").unwrap();
        expected.extend_from_slice(b"closing");
        assert!(fs::read(&path).unwrap() == expected, "a log that has ended gets no more room");
    }

    #[test]
    fn a_log_that_is_synced_often_is_written_by_calls() {
        let (_dir, path, log) = log();
        for round in 1..=300u64 {
            log.append(&[1; 1000]).unwrap();
            log.sync().unwrap();
            assert_eq!(fs::metadata(&path).unwrap().len(), round * 1000, "room was made");
        }
        (0..100).for_each(|_| log.append(&[1; 1000]).unwrap());
        let len = fs::metadata(&path).unwrap().len();
        assert!(len > 400_000, "no room was made for a log that is synced no more: {len}");
        let content = fs::read(&path).unwrap();
        assert!(content[..400_000].iter().all(|&byte| byte == 1));
        assert!(content[400_000..].iter().all(|&byte| byte == 0));
    }

    #[test]
    fn without_a_map_records_are_written_by_calls() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        // This file cannot be mapped, because a writable map needs a file that is also open for reading.
        let log = MappedLog::new(OpenOptions::new().write(true).create_new(true).open(&path).unwrap());
        let records = 2 * SELDOM as usize / 6;
        for _ in 0..records {
            log.append(b"record").unwrap();
        }
        assert!(fs::read(&path).unwrap() == b"record".repeat(records));
    }
}
