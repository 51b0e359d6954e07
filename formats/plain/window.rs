//! [`Window`]: the part of the data that a cursor or a search has in memory.
//!
//! It is a verified copy, which is replaced when an entry lies outside of it. The longer a scan is, the more
//! it reads at once.

use crate::data::{Data, PAGE, Reads};
use crate::entry::{EntryLayout, MAX_HEADER};
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::{Result, Run, Slice};
use std::ops::Range;

/// The maximum size of one read, in bytes: `.0` for an ordinary cursor, `.1` for a sequential cursor that
/// reads the whole table.
const MAX_READ: (u64, u64) = (64 << 10, 256 << 10);

/// The part of the data that is in memory, and how much to read next.
#[derive(Debug)]
pub(crate) struct Window {
    /// Where `bytes` begin in the file.
    start: u64,
    bytes: Slice,
    /// The part of the file that is in `bytes` and verified.
    ready: Range<u64>,
    /// How many bytes are read next.
    step: u64,
    ahead: Option<Readahead>,
    foresight: Foresight,
}

impl Window {
    /// Creates an empty window. Set `sequential` if the table will be read from front to back.
    pub(crate) fn new(data: Option<&Data>, sequential: bool) -> Window {
        let ahead = data.filter(|_| sequential).map(|data| Readahead::new(data.len()));
        let step = if sequential { MAX_READ.1 } else { PAGE as u64 };
        let foresight = Foresight::default();
        Window { start: 0, bytes: Slice::new(), ready: 0..0, step, ahead, foresight }
    }

    /// Prepares for a seek. Resets the read size, unless the cursor is sequential. With `Verify::Always`,
    /// also marks the window as unverified.
    pub(crate) fn rewind(&mut self, reads: &Reads<'_>) {
        if reads.always() {
            self.ready = 0..0;
        }
        if self.ahead.is_none() {
            self.step = PAGE as u64;
        }
    }

    /// The bytes of the window from this offset of the file on.
    pub(crate) fn bytes_from(&self, at: u64) -> Slice {
        self.bytes.slice((at - self.start) as usize..)
    }

    /// Where the next entry begins in the file.
    #[inline]
    pub(crate) fn end_of(&self, entry: &EntryLayout) -> u64 {
        self.start + entry.end as u64
    }

    #[inline]
    pub(crate) fn key(&self, entry: &EntryLayout) -> &[u8] {
        entry.key(&self.bytes)
    }

    pub(crate) fn value(&self, entry: &EntryLayout) -> Slice {
        entry.value(&self.bytes)
    }

    /// The entry at `at`, all of it verified.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    #[inline]
    pub(crate) fn entry(&mut self, data: &Data, at: u64, reads: &Reads<'_>) -> Result<EntryLayout> {
        let header_end = data.len().min(at.saturating_add(MAX_HEADER as u64));
        if at < self.ready.start || header_end > self.ready.end {
            self.bring_in(data, at..header_end, reads)?;
        }
        let entry = data.decode(&self.bytes, at, self.start)?;
        let end = self.start + entry.value_end() as u64;
        if end <= self.ready.end {
            return Ok(entry);
        }
        self.bring_in(data, at..end, reads)?;
        data.decode(&self.bytes, at, self.start)
    }

    /// Adds entries to `run`, whose buffer begins with the entry at offset `run_start`. Stops when the run
    /// has `want` entries, at offset `limit`, or at the end of the window. Returns the offset of the next
    /// entry.
    ///
    /// This is the hot loop of a scan. `run_start` must lie in the window, and `limit` must be a multiple of
    /// [`UNIT`](crate::entry::UNIT).
    pub(crate) fn fill(&self, run: &mut Run, run_start: u64, limit: u64, want: usize) -> u64 {
        let ready = (run_start - self.start) as usize..(self.ready.end.min(limit) - self.start) as usize;
        let bytes = &self.bytes[ready];
        let mut next = 0;
        while run.len() < want {
            match EntryLayout::decode(bytes, next) {
                Some(entry) if entry.value_end() <= bytes.len() => {
                    run.push_borrowed(entry.key_start, entry.key_len, entry.value_len, entry.trailer);
                    next = entry.end;
                }
                _ => break,
            }
        }
        run_start + next as u64
    }

    /// Reads `wanted` and verifies it. Also reads some of the data after it, unless the window already has
    /// that.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn bring_in(&mut self, data: &Data, wanted: Range<u64>, reads: &Reads<'_>) -> Result<()> {
        if self.ready.start <= wanted.start && wanted.end <= self.ready.end {
            return Ok(());
        }
        let page = PAGE as u64;
        let precedes = self.ready.contains(&wanted.end) || self.ready.start == wanted.end;
        let start = wanted.start / page * page;
        let mut end = wanted.end;
        if !precedes || self.ready.is_empty() {
            end = end.max(start.saturating_add(self.step)).next_multiple_of(page);
        }
        let range = start..end.min(data.len()).max(start);
        match &mut self.ahead {
            Some(ahead) if reads.source.is_mapped() => ahead.populate(reads.source, &range)?,
            Some(_) => {}
            None => {
                self.foresight.loads(&range);
                self.foresight.bring_in(reads.source, data.len());
                self.step = (self.step * 2).min(MAX_READ.0);
            }
        }
        (self.ready, self.bytes) = (0..0, Slice::new());
        (self.start, self.bytes) = data.load(range, &reads.keeping(self.foresight.shall_keep()))?;
        self.ready = self.start..self.start + self.bytes.len() as u64;
        Ok(())
    }
}
