//! [`PacedFile`]: a table's file as scrubbing reads it: in pieces, and at its rate.
//!
//! A format verifies a table in one call. So the pauses are in the reads, and a read that fails ends the call
//! early. That works for every format.

use super::scrubber::Scrubber;
use crate::manifest::FileGuard;
use crate::sync::std_lock;
use esker_table::{ByteSource, Slice};
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

/// The system does not read ahead for direct reads. So a read that continues an earlier one takes this much.
const READ_AHEAD: u64 = 256 << 10;
/// A read continues an earlier one if it skips no more than this.
const SMALL_GAP: u64 = 4 << 10;
/// A shorter read counts as this many bytes, so that the rate also bounds the requests to the device.
const MIN_COST: u64 = 16 << 10;
/// A format may walk through its data, its index and its checksums side by side.
const KEPT_PIECES: usize = 4;

struct Piece {
    start: u64,
    bytes: Slice,
}

impl Piece {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

pub(crate) struct PacedFile {
    file: Arc<dyn ByteSource>,
    scrubber: Arc<Scrubber>,
    /// The scrubber's count of requests when the table was chosen.
    requests: u64,
    /// Weak, so that scrubbing keeps no obsolete table on the disk.
    guard: Weak<FileGuard>,
    /// The most recently used one is first.
    pieces: Mutex<VecDeque<Piece>>,
    is_abandoned: AtomicBool,
}

impl PacedFile {
    pub(crate) fn new(
        file: Arc<dyn ByteSource>,
        guard: &Arc<FileGuard>,
        scrubber: Arc<Scrubber>,
        requests: u64,
    ) -> PacedFile {
        let (pieces, is_abandoned) = Default::default();
        PacedFile { file, scrubber, requests, guard: Arc::downgrade(guard), pieces, is_abandoned }
    }

    /// Whether a read failed on purpose. The format's verdict then means nothing.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Relaxed)
    }

    fn fetch(&self, start: u64, len: u64) -> io::Result<Piece> {
        if !self.scrubber.wait_for_read(self.requests, || self.guard.strong_count() > 0) {
            self.is_abandoned.store(true, Ordering::Relaxed);
            return Err(io::Error::other("scrubbing has left the table"));
        }
        self.scrubber.charge(len, len.max(MIN_COST));
        Ok(Piece { start, bytes: self.file.read(start, len as usize)? })
    }
}

impl ByteSource for PacedFile {
    fn len(&self) -> u64 {
        self.file.len()
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset.checked_add(len as u64).filter(|&end| end <= self.len());
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut pieces = std_lock(&self.pieces);
        let found = pieces.iter().position(|piece| piece.start <= offset && end <= piece.end());
        let is_before = |piece: &Piece| (piece.start..=piece.end() + SMALL_GAP).contains(&offset);
        let piece = match found.and_then(|at| pieces.remove(at)) {
            Some(piece) => piece,
            None if self.len() <= READ_AHEAD => self.fetch(0, self.len())?,
            None if pieces.iter().any(is_before) => {
                self.fetch(offset, READ_AHEAD.clamp(len as u64, self.len() - offset))?
            }
            None => self.fetch(offset, len as u64)?,
        };
        let from = (offset - piece.start) as usize;
        let bytes = piece.bytes.slice(from..from + len);
        pieces.push_front(piece);
        pieces.truncate(KEPT_PIECES);
        Ok(bytes)
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
