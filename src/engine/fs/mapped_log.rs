//! [`MappedLog`]: a log file whose end is mapped, so that writers can put their records straight into it.
//!
//! For a record of a hundred bytes, the write system call takes longer than all the rest of a put. So the log
//! extends the file with zeros, maps them, and [leases](ReadyPages) them to the writers. The mapped pages are
//! in the page cache, so a record survives a process crash just as if a system call had written it.
//!
//! Every other record is appended by one system call. A log that is synced often offers no lease: the kernel
//! tracks dirty mapped memory in large units, so a sync after a few mapped bytes would write much more than
//! those bytes.
//!
//! ```text
//!   file  ├───────────── records ─────────────┤00000000000000┤
//!   map                     ├─────────────────┼─── ready ────┼ ─ ─ ─ ─ ─ ─ ┤
//!                         start              len          room ends     mapped, and never touched
//! ```
//!
//! Making pages ready takes far longer than filling them. So one thread [prepares](WritableFile::prepare) the
//! next pages while others fill those that are ready.
//!
//! This file uses `unsafe`. Why it is sound: the file is the store's own, and the store's directory is
//! locked. Nobody else maps the file. Only its writer reads a record through the map: others use pread.
//! The engine touches nothing after the zeros, and unmaps the file before it shortens it.
//!
//! If the disk is full, writing the zeros fails with an ordinary error. Each page is populated (pre-faulted)
//! for writing before it is touched. If that fails, a system call writes the record instead. A page may be
//! written back before it is filled, and a file system that then needs new space for it can only raise a
//! signal. So the log is mapped only on those that are known to overwrite in place.
//!
//! One case can still raise a signal: a page was written back and evicted before it was filled, and the
//! device fails to read it again. `TableIo::Pread` avoids that, because it turns off maps of logs too.

#![allow(unsafe_code)]

use super::local_file::{write_zero_pages, write_zeros};
use super::ready_pages::{LONG_RECORD, STRETCH};
use super::{ReadyPages, WritableFile};
use crate::sync::{std_lock, std_try_lock};
use memmap2::{MmapOptions, MmapRaw, UncheckedAdvice};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicPtr, AtomicU64, Ordering};

/// The size of the *window*, the part of the file that is mapped at one time. Mapping and unmapping take a
/// process-wide lock that other threads may need, so they should be rare.
const WINDOW: usize = 16 << 20;

/// Pages of the window that are full of records are released (`MADV_DONTNEED`) in pieces of this size. Nobody
/// reads them, and the kernel evicts released pages first when memory is short.
const PIECE: usize = 1 << 20;

/// How many zeros are written at once. A divisor of [`WINDOW`].
const STEP: usize = 64 << 10;

/// Records go through the map only after this many bytes have been written since the last sync.
const SELDOM: u64 = STEP as u64;

/// Windows begin at multiples of this, the page size of most machines.
const ALIGN: u64 = 4096;

/// A log file that is being written.
#[derive(Debug)]
pub(super) struct MappedLog {
    file: File,
    /// Owns the map of the window. Held for any change of the window, and of the file beyond the ready pages.
    /// Taken before `end`.
    beyond: Mutex<Option<MmapRaw>>,
    end: Mutex<AppendState>,
    /// During a lease, the address at which offset 0 would be mapped, and the end of the ready pages. Written
    /// under `end`.
    origin: AtomicPtr<u8>,
    leased_end: AtomicU64,
}

/// The state of the log's end.
#[derive(Debug)]
struct AppendState {
    /// Where the next record goes. It lags during a lease.
    len: u64,
    /// The end of the zeros that follow `len`.
    room_end: u64,
    /// The bytes before this offset are synced, or are being synced.
    synced: u64,
    window: Option<MapWindow>,
    /// Whether the map is disabled, so that system calls write all further records.
    is_plain: bool,
    /// Whether a lease has begun since the last append. Only then are further pages prepared.
    is_leased: bool,
    /// How much is mapped at once, a multiple of [`STEP`].
    mapped: usize,
}

#[derive(Debug)]
struct MapWindow {
    start: u64,
    /// The first byte of the map. A window is dropped before its map.
    base: AtomicPtr<u8>,
    /// How many bytes at the start of the map are backed by the file and safe to write.
    ready: usize,
    /// The pages before this offset in the map were released.
    left: usize,
}

/// The work that makes the next pages of a window ready.
struct Step {
    /// The part of the file that lacks zeros.
    zeros: Range<u64>,
    /// The part of the map that becomes ready, and the part that is released.
    ahead: Range<usize>,
    behind: Range<usize>,
}

impl Step {
    fn run(&self, file: &File, map: &MmapRaw) -> io::Result<()> {
        let Step { zeros, ahead, behind } = self;
        if !behind.is_empty() {
            // SAFETY: the map is shared and backed by its file, so released pages lose nothing.
            let _ =
                unsafe { map.unchecked_advise_range(UncheckedAdvice::DontNeed, behind.start, behind.len()) };
        }
        write_zeros(file, zeros.start, zeros.end)?;
        match map.advise_range(memmap2::Advice::PopulateWrite, ahead.start, ahead.len()) {
            // Linux before 5.14 does not know this advice. A failing device then raises a signal instead of
            // an error.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            populated => populated,
        }
    }
}

impl MappedLog {
    /// Wraps `file`, which must have `len` durable bytes.
    pub(super) fn new(file: File, len: u64) -> MappedLog {
        let is_plain = !super::system::overwrites_in_place(&file);
        let log = MappedLog::with_window(file, WINDOW, is_plain);
        {
            let end = &mut *std_lock(&log.end);
            (end.len, end.room_end, end.synced) = (len, len, len);
        }
        log
    }

    /// Like [`new`](Self::new), with `mapped` bytes in a window.
    fn with_window(file: File, mapped: usize, is_plain: bool) -> MappedLog {
        let end =
            AppendState { len: 0, room_end: 0, synced: 0, window: None, is_plain, is_leased: false, mapped };
        MappedLog {
            file,
            beyond: Mutex::default(),
            end: Mutex::new(end),
            origin: AtomicPtr::default(),
            leased_end: 0.into(),
        }
    }

    /// Makes the next pages ready, if fewer than `wanted` bytes are, and no other thread is at it. Returns
    /// whether it did.
    fn step_towards(&self, wanted: usize) -> bool {
        let Some(beyond) = std_try_lock(&self.beyond) else { return false };
        let Some(map) = &*beyond else { return false };
        let end = std_lock(&self.end);
        let Some(step) = end.next_step().filter(|_| end.is_leased && end.ready_bytes() < wanted) else {
            return false;
        };
        drop(end);
        // After a failure, the lease that needs the pages tries again.
        let is_done = step.run(&self.file, map).is_ok();
        if is_done {
            let mut end = std_lock(&self.end);
            end.note_done(&step);
            self.leased_end.store(end.ready_end(), Ordering::Release);
        }
        is_done
    }
}

impl AppendState {
    /// Returns whether so much was written since the last sync that the next sync will be slow anyway. This
    /// is false for a new file. So a system call writes the header, which is synced before any record.
    #[inline]
    fn is_seldom_synced(&self) -> bool {
        self.len - self.synced >= SELDOM
    }

    /// How many more bytes the ready part of the map takes.
    #[inline]
    fn ready_bytes(&self) -> usize {
        self.ready_end().saturating_sub(self.len) as usize
    }

    #[inline]
    fn ready_end(&self) -> u64 {
        self.window.as_ref().map_or(0, |window| window.start + window.ready as u64)
    }

    /// Prepares the next [`STEP`] bytes of the window. Maps the next window first if this one is full.
    #[cold]
    fn make_ready(&mut self, file: &File, map: &mut Option<MmapRaw>) -> io::Result<()> {
        let is_behind = |window: &MapWindow| self.len >= window.start + self.mapped as u64;
        if self.window.as_ref().is_none_or(is_behind) {
            let start = self.len - self.len % ALIGN;
            self.window = None;
            let map = map.insert(MmapOptions::new().offset(start).len(self.mapped).map_raw(file)?);
            // With this advice, the system does not keep a page in memory just because it was touched.
            let _ = map.advise(memmap2::Advice::Sequential);
            self.window = Some(MapWindow { start, base: map.as_mut_ptr().into(), ready: 0, left: 0 });
        }
        let (Some(step), Some(map)) = (self.next_step(), map) else { return Ok(()) };
        step.run(file, map).map(|()| self.note_done(&step))
    }

    /// `None` if the window has no further pages.
    fn next_step(&self) -> Option<Step> {
        let window = self.window.as_ref()?;
        let at = usize::try_from(self.len - window.start).ok()?;
        let page = at - at % ALIGN as usize;
        // A long record may have passed the ready part. What it has covered is never touched.
        let from = window.ready.max(page);
        let ready = (from / STEP + 1) * STEP;
        let left = if page >= window.left + PIECE { page } else { window.left };
        (ready <= self.mapped).then(|| Step {
            zeros: self.room_end.max(self.len)..window.start + ready as u64,
            ahead: from..ready,
            behind: window.left..left,
        })
    }

    fn note_done(&mut self, step: &Step) {
        self.room_end = self.room_end.max(step.zeros.end);
        if let Some(window) = &mut self.window {
            (window.ready, window.left) = (step.ahead.end, step.behind.end);
        }
    }
}

impl ReadyPages for MappedLog {
    fn lease(&self) -> bool {
        let mut end = std_lock(&self.end);
        if end.is_plain || !end.is_seldom_synced() {
            return false;
        }
        if end.ready_bytes() < LONG_RECORD {
            drop(end);
            let mut map = std_lock(&self.beyond);
            end = std_lock(&self.end);
            if end.make_ready(&self.file, &mut map).is_err() {
                end.is_plain = true;
                end.window = None;
            }
        }
        let end = &mut *end;
        let Some(window) = &mut end.window else { return false };
        end.is_leased = true;
        self.origin.store(window.base.get_mut().wrapping_sub(window.start as usize), Ordering::Release);
        self.leased_end.store(end.ready_end(), Ordering::Release);
        true
    }

    fn end(&self) -> u64 {
        self.leased_end.load(Ordering::Acquire)
    }

    unsafe fn fill(&self, offset: u64, len: usize, write: &mut dyn FnMut(&mut [u8])) {
        let start = self.origin.load(Ordering::Acquire).wrapping_add(offset as usize);
        // SAFETY: the window stays during a lease. The bytes lie in its ready part, and belong to the caller
        // alone.
        write(unsafe { std::slice::from_raw_parts_mut(start, len) });
    }

    fn prepare_ahead(&self) {
        let wanted = {
            let end = std_lock(&self.end);
            // A log that is short, or was synced lately, gets few zeros.
            ((end.len - end.synced) / 4).min(2 * STRETCH as u64) as usize
        };
        // The caller has other work too, so it does not follow the writers for ever.
        for _ in 0..wanted / STEP {
            if !self.step_towards(wanted) {
                break;
            }
        }
    }

    fn advance(&self, offset: u64) {
        let end = &mut *std_lock(&self.end);
        end.len = end.len.max(offset);
    }
}

impl WritableFile for MappedLog {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let _beyond = std_lock(&self.beyond);
        let end = &mut *std_lock(&self.end);
        end.is_leased = false;
        self.file.write_all_at(bytes, end.len)?;
        end.len += bytes.len() as u64;
        end.room_end = end.room_end.max(end.len);
        Ok(())
    }

    fn prepare(&self) {
        self.step_towards(STEP);
    }

    fn ready_pages(&self) -> Option<&dyn ReadyPages> {
        Some(self)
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
        let _beyond = std_lock(&self.beyond);
        let end = &mut *std_lock(&self.end);
        let from = from.max(end.room_end);
        write_zero_pages(&self.file, from, to)?;
        end.room_end = end.room_end.max(to);
        Ok(())
    }

    fn take_back(&self, to: u64) -> io::Result<()> {
        let mut map = std_lock(&self.beyond);
        {
            let end = &mut *std_lock(&self.end);
            end.is_plain = true;
            end.window = None;
        }
        // Unmap before shortening. Do both without `end`: syncs need that lock, and the file system may wait
        // for the device here.
        *map = None;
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
        (dir, path, MappedLog::with_window(file, SMALL, false))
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
            log.lease();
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
            assert!(!log.lease());
            log.sync().unwrap();
            assert_eq!(fs::metadata(&path).unwrap().len(), round * 1000, "room was made");
        }
        (0..100).for_each(|_| log.append(&[1; 1000]).unwrap());
        assert!(log.lease());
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
        let file = OpenOptions::new().write(true).create_new(true).open(&path).unwrap();
        let log = MappedLog::with_window(file, SMALL, false);
        let records = 2 * SELDOM as usize / 6;
        for _ in 0..records {
            log.append(b"record").unwrap();
            assert!(!log.lease());
        }
        assert!(fs::read(&path).unwrap() == b"record".repeat(records));
    }

    #[test]
    #[cfg(not(miri))]
    fn a_file_system_that_is_not_known_gets_no_map() {
        // Every Linux has this one, and it is on no list.
        let log = MappedLog::new(File::open("/proc/self/status").unwrap(), 0);
        assert!(std_lock(&log.end).is_plain);
    }

    #[test]
    fn pages_that_another_thread_prepares_overwrite_no_record() {
        let ((_dir, path, log), mut random) = (log(), Random::new(7));
        let length = |number| 1 + random.below(if number % 20 == 0 { 200_000 } else { 3000 }) as usize;
        let records = Vec::from_iter((0..3000).map(length).map(|len| vec![len as u8 | 1; len]));
        let expected = records.concat();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for record in &records {
                    log.append(record).unwrap();
                    log.lease();
                }
                log.take_back(expected.len() as u64).unwrap();
            });
            while !writer.is_finished() {
                log.prepare();
            }
        });
        log.prepare();
        assert!(fs::read(&path).unwrap() == expected);
    }

    #[test]
    fn leases_and_appends_take_turns_over_several_windows() {
        let ((_dir, path, log), mut random) = (log(), Random::new(7));
        let (mut expected, mut is_leased, mut filled) = (Vec::new(), false, 0);
        while expected.len() < 3 * SMALL {
            let (start, len) = (expected.len(), random.index(LONG_RECORD + 500));
            expected.resize(start + len, len as u8 | 1);
            if is_leased && len < LONG_RECORD && expected.len() as u64 <= log.end() {
                // SAFETY: the condition above.
                unsafe {
                    log.fill(start as u64, len, &mut |place| place.copy_from_slice(&expected[start..]))
                };
                log.advance(expected.len() as u64);
                filled += len;
            } else {
                log.append(&expected[start..]).unwrap();
                is_leased = log.lease();
                log.prepare_ahead();
            }
            log.prepare();
        }
        log.take_back(expected.len() as u64).unwrap();
        assert!(filled > 2 * SMALL && !log.lease() && fs::read(&path).unwrap() == expected);
    }
}
