//! [`ReserveFile`]: disk space that a store holds for itself, as a file without data.
//!
//! The file shrinks by whole *pieces*, and no call allocates more than one piece. Btrfs frees an extent only
//! as a whole, so cutting a file that was allocated at once would free nothing there.

use crate::fs::{Env, lacks_space};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The floor of an empty store. It writes only a few blocks, but XFS creates no file with less than about 200
/// KiB free.
pub(crate) const MIN_FLOOR: u64 = 320 << 10;

pub(super) const MIN_PIECE: u64 = 32 << 10;

/// The usual unit of space.
pub(super) const BLOCK: u64 = 4 << 10;

/// A longer file takes this many pieces to double its length.
const PIECES_TO_DOUBLE: u64 = 64;

/// The size of the piece that has the byte at `offset`. It begins at a multiple of that size.
fn piece_at(offset: u64) -> u64 {
    ((1 << offset.max(1).ilog2()) / PIECES_TO_DOUBLE).max(MIN_PIECE)
}

fn round_down(len: u64) -> u64 {
    len - len % piece_at(len)
}

pub(super) fn round_up(len: u64) -> u64 {
    len.next_multiple_of(piece_at(len))
}

/// See the head of this file.
#[derive(Debug)]
pub(super) struct ReserveFile {
    env: Arc<dyn Env>,
    /// Kept, because a put that grows the file must not allocate memory.
    path: PathBuf,
    /// The length of the file. `None` while this process must leave it alone, or if the environment cannot
    /// allocate.
    len: Option<u64>,
    /// Whether the store has removed a file since this one last asked for more than the disk reports.
    pub(super) has_removed: bool,
}

impl ReserveFile {
    /// It holds nothing until it is [opened](ReserveFile::open).
    pub(super) fn new(env: Arc<dyn Env>, path: PathBuf) -> ReserveFile {
        ReserveFile { env, path, len: None, has_removed: true }
    }

    /// Takes over what the last opening has left, if the free space `is_known`.
    pub(super) fn open(&mut self, is_known: bool) {
        let mut len = if is_known { self.env.file_len(&self.path).unwrap_or(0) } else { 0 };
        // The copy of a directory may share the file.
        if len > 0 && (self.env.is_linked(&self.path) || self.has_holes(len)) {
            let _ = self.env.remove_file(&self.path);
            len = 0;
        }
        self.len = Some(len);
    }

    /// The same for a file that other stores use too. It stays closed if it is missing.
    pub(super) fn open_shared(&mut self) {
        self.len = self.env.file_len(&self.path).ok();
        if self.len.is_some_and(|len| self.has_holes(len)) {
            self.remove();
        }
    }

    /// A program that copies a directory may leave holes.
    fn has_holes(&self, len: u64) -> bool {
        self.set_len(len).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData)
    }

    pub(super) fn is_open(&self) -> bool {
        self.len.is_some()
    }

    /// Leaves the file to the next opening.
    pub(super) fn close(&mut self) {
        self.len = None;
    }

    /// Closes the file, and removes its name.
    pub(super) fn remove(&mut self) {
        if self.len.take().is_some() {
            let _ = self.env.remove_file(&self.path);
        }
    }

    /// Like [`held`](ReserveFile::held), with what other stores have changed.
    pub(super) fn len_on_disk(&self) -> u64 {
        if self.is_open() { self.env.file_len(&self.path).unwrap_or(0) } else { 0 }
    }

    /// Takes note of what other stores have changed. Returns the length.
    pub(super) fn look_again(&mut self) -> u64 {
        self.len = self.len.map(|_| self.len_on_disk());
        self.held()
    }

    pub(super) fn held(&self) -> u64 {
        self.len.unwrap_or(0)
    }

    /// Grows towards `wanted` bytes. Returns `false` if the disk has less room than the `free` bytes that it
    /// reports.
    pub(super) fn grow(&mut self, wanted: u64, free: u64) -> bool {
        let end = round_up(wanted);
        let grown = self.grow_within(end, free);
        // Ext4 reports nothing as free while root uses the blocks that are kept for it. A removal pays a loan
        // back all the same.
        if grown.is_ok() && self.len.is_some_and(|len| len < end) && std::mem::take(&mut self.has_removed) {
            let _ = self.grow_to(end);
        }
        let Err(error) = grown else { return true };
        if self.held() == 0 && matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidData)
        {
            self.len = None;
        }
        !lacks_space(&error)
    }

    /// Takes back what is left of the loans since the file had `before` bytes.
    pub(super) fn grow_back(&mut self, before: u64, free: u64) {
        let _ = self.grow_within(round_up(before), free);
    }

    fn grow_within(&mut self, end: u64, free: u64) -> io::Result<()> {
        self.grow_to(end.min(self.held().saturating_add(free) / BLOCK * BLOCK))
    }

    fn grow_to(&mut self, end: u64) -> io::Result<()> {
        while let Some(len) = self.len.filter(|&len| len < end) {
            let next = round_up(len + 1).min(end);
            // A part of the piece may have been allocated.
            self.set_len(next).inspect_err(|_| drop(self.set_len(len)))?;
            self.len = Some(next);
        }
        Ok(())
    }

    /// Gives back the pieces beyond `wanted` bytes. Returns how many bytes it has freed.
    pub(super) fn shrink(&mut self, wanted: u64) -> u64 {
        self.cut(round_up(wanted))
    }

    /// Frees at least `bytes` for a write, but keeps `kept` bytes, which are whole pieces. Returns how many
    /// it has freed.
    pub(super) fn lend(&mut self, bytes: u64, kept: u64) -> u64 {
        self.cut(round_down(self.held().saturating_sub(bytes)).max(kept))
    }

    fn cut(&mut self, shorter: u64) -> u64 {
        debug_assert_eq!(shorter, round_down(shorter), "half a piece frees nothing");
        let len = self.held();
        if shorter >= len || self.set_len(shorter).is_err() {
            return 0;
        }
        self.len = Some(shorter);
        len - shorter
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.env.allocate(&self.path, len)
    }
}
