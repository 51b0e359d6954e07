//! [`ReserveFile`]: disk space that a store holds for itself, as a file without data.
//!
//! The file shrinks by whole *pieces*, and no call allocates more than one piece. Btrfs frees an extent only
//! as a whole, so cutting a file that was allocated at once would free nothing there.

use super::filename::RESERVE;
use super::{Env, lacks_space};
use crate::sync::std_lock;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

/// The floor of an empty store. It writes only a few blocks, but XFS creates no file with less than about 200
/// KiB free.
pub(crate) const MIN_FLOOR: u64 = 320 << 10;

pub(crate) const MIN_PIECE: u64 = 32 << 10;
const BLOCK: u64 = 4 << 10;

/// A longer file takes this many pieces to double its length.
const PIECES_TO_DOUBLE: u64 = 64;

/// The size of the piece that has the byte at `offset`. It begins at a multiple of that size.
fn piece_at(offset: u64) -> u64 {
    ((1 << offset.max(1).ilog2()) / PIECES_TO_DOUBLE).max(MIN_PIECE)
}

fn round_down(len: u64) -> u64 {
    len - len % piece_at(len)
}

fn round_up(len: u64) -> u64 {
    len.next_multiple_of(piece_at(len))
}

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct ReserveFile {
    env: Arc<dyn Env>,
    pub(super) dir: PathBuf,
    /// Kept, because a put that grows the file must not allocate memory.
    path: PathBuf,
    /// The length of the file. `None` while this process must leave it alone, or if the environment cannot
    /// allocate.
    len: Mutex<Option<u64>>,
    floor: AtomicU64,
    /// The length that the store last wanted it to have.
    pub(crate) wanted: AtomicU64,
    /// Writers need not look at the disk until the memtables have taken this many bytes. A loan ends that.
    pub(crate) allowed: AtomicU64,
    /// Whether the store has freed space that the disk may not report yet.
    pub(crate) has_freed: AtomicBool,
    /// Whether it has removed a file since this one last asked for more than the disk reports.
    has_removed: AtomicBool,
}

impl ReserveFile {
    /// It holds nothing until it is [opened](ReserveFile::open).
    pub(crate) fn new(env: Arc<dyn Env>, dir: &Path) -> Arc<ReserveFile> {
        Arc::new(ReserveFile {
            env,
            dir: dir.to_owned(),
            path: dir.join(RESERVE),
            len: Mutex::new(None),
            floor: AtomicU64::new(MIN_FLOOR),
            wanted: AtomicU64::new(0),
            allowed: AtomicU64::new(0),
            has_freed: AtomicBool::new(true),
            has_removed: AtomicBool::new(true),
        })
    }

    /// Takes over what the last opening has left. The caller must have locked the directory.
    pub(crate) fn open(&self) {
        let mut len = if self.free().is_some() { self.env.file_len(&self.path).unwrap_or(0) } else { 0 };
        // The copy of a directory may share the file, or have a hole for it.
        let has_holes = || self.set_len(len).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
        if len > 0 && (self.env.is_linked(&self.path) || has_holes()) {
            let _ = self.env.remove_file(&self.path);
            len = 0;
        }
        *std_lock(&self.len) = Some(len);
    }

    /// Leaves the file to the next opening.
    pub(crate) fn close(&self) {
        *std_lock(&self.len) = None;
    }

    /// The bytes at its start that only small writes may take.
    pub(crate) fn floor(&self) -> u64 {
        self.floor.load(Relaxed)
    }

    /// The floor takes whole pieces. The rest of its last one cannot be lent, so no write may count on it.
    pub(crate) fn set_floor(&self, bytes: u64) {
        self.floor.store(round_up(bytes), Relaxed);
    }

    /// Takes note that a file of the store has given its space back.
    pub(crate) fn note_removal(&self) {
        self.has_freed.store(true, Relaxed);
        self.has_removed.store(true, Relaxed);
    }

    pub(super) fn free(&self) -> Option<u64> {
        self.env.free_space(&self.dir)
    }

    pub(super) fn held(&self) -> u64 {
        std_lock(&self.len).unwrap_or(0)
    }

    /// The free bytes of the disk and the bytes of the file, at one moment.
    pub(crate) fn free_and_held(&self) -> Option<(u64, u64)> {
        let len = std_lock(&self.len);
        Some((self.free()?, len.unwrap_or(0)))
    }

    /// Grows towards `wanted` bytes. Returns `false` if the disk has less room than the `free` bytes that it
    /// reports.
    pub(crate) fn grow(&self, wanted: u64, free: u64) -> bool {
        let mut held = std_lock(&self.len);
        let Some(len) = &mut *held else { return true };
        let (end, reported) = (round_up(wanted), len.saturating_add(free) / BLOCK * BLOCK);
        let grown = self.grow_to(len, end.min(reported));
        // Ext4 reports nothing as free while root uses the blocks that are kept for it. A removal pays a loan
        // back all the same.
        if grown.is_ok() && *len < end && self.has_removed.swap(false, Relaxed) {
            let _ = self.grow_to(len, end);
        }
        let Err(error) = grown else { return true };
        if *len == 0 && matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidData) {
            *held = None;
        }
        !lacks_space(&error)
    }

    /// Takes back what is left of the loans since the file had `before` bytes.
    pub(super) fn grow_back(&self, before: u64) {
        let Some(len) = &mut *std_lock(&self.len) else { return };
        let reported = len.saturating_add(self.free().unwrap_or(0)) / BLOCK * BLOCK;
        let _ = self.grow_to(len, before.min(reported));
    }

    /// Takes free space for what it has lent, before another program does.
    pub(super) fn take_back_loans(&self) {
        let wanted = self.wanted.load(Relaxed);
        if self.held() < wanted {
            self.grow_back(round_up(wanted));
        }
    }

    fn grow_to(&self, len: &mut u64, end: u64) -> io::Result<()> {
        while *len < end {
            let next = round_up(*len + 1).min(end);
            // A part of the piece may have been allocated.
            self.set_len(next).inspect_err(|_| drop(self.set_len(*len)))?;
            *len = next;
        }
        Ok(())
    }

    /// Gives back the pieces beyond `wanted` bytes.
    pub(crate) fn shrink(&self, wanted: u64) {
        self.cut(|_| round_up(wanted));
    }

    /// Frees at least `bytes` for a write, but keeps `kept` bytes, which are whole pieces. Returns how many
    /// it has freed.
    pub(super) fn lend(&self, bytes: u64, kept: u64) -> u64 {
        self.allowed.store(0, Relaxed);
        self.cut(|len| round_down(len.saturating_sub(bytes)).max(kept))
    }

    fn cut(&self, to: impl FnOnce(u64) -> u64) -> u64 {
        let Some(len) = &mut *std_lock(&self.len) else { return 0 };
        let shorter = to(*len);
        debug_assert_eq!(shorter, round_down(shorter), "half a piece frees nothing");
        if shorter >= *len || self.set_len(shorter).is_err() {
            return 0;
        }
        self.has_freed.store(true, Relaxed);
        std::mem::replace(len, shorter) - shorter
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.env.allocate(&self.path, len)
    }
}
