//! [`Window`]: reads a file of any size in pieces, for a salvage.

use crate::{BlockSource, Result, Slice};

/// A read takes at least this many bytes.
const PIECE_BYTES: usize = 256 << 10;

/// The piece of a file that was read last. Its bytes are not verified.
pub struct Window<'a> {
    source: &'a BlockSource,
    start: usize,
    bytes: Slice,
}

impl Window<'_> {
    /// Reads nothing yet.
    pub fn new(source: &BlockSource) -> Window<'_> {
        Window { source, start: 0, bytes: Slice::default() }
    }

    /// The length of the file.
    pub fn file_len(&self) -> usize {
        usize::try_from(self.source.len()).unwrap_or(usize::MAX)
    }

    /// Returns `len` bytes from `offset` on, or fewer at the end of the file.
    ///
    /// # Errors
    /// Those of [`BlockSource::read`].
    pub fn get(&mut self, offset: usize, len: usize) -> Result<Slice> {
        let left = self.file_len().saturating_sub(offset);
        let len = len.min(left);
        if len == 0 {
            return Ok(Slice::default());
        }
        if offset < self.start || offset + len > self.start + self.bytes.len() {
            self.bytes = self.source.read(offset as u64, len.max(PIECE_BYTES).min(left))?;
            self.start = offset;
        }
        Ok(self.bytes.slice(offset - self.start..offset - self.start + len))
    }
}
