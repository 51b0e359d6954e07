//! [`Data`]: the bytes of the entries. They are verified in pages.
//!
//! ```text
//!   data        entry │ entry │ entry       │ ...      pages of 4096 bytes; an entry may cross their boundaries
//!               ├─ page 0 ─────────┼─ page 1 ─...      the last page may be shorter
//!
//!   checksums   crc32c u32 of each page, 16 in a line of 64 bytes
//! ```
//!
//! The data begins at offset 0 of the file, so its pages coincide with the memory pages of a mapped file. A
//! page is verified as a whole each time that it is read from the file. The block cache holds verified pages.

use crate::entry::{EntryLayout, MAX_HEADER};
use esker_table::codec::checksum::crc32c;
use esker_table::layout::lines::{LINE, Lines};
use esker_table::{BlockSource, ReadOptions, Result, Slice, TableError, Verify};
use std::ops::Range;

/// The length of a page, the unit of verification.
pub(crate) const PAGE: usize = 4096;

/// The number of checksums in a line.
pub(crate) const LINE_SUMS: usize = LINE / 4;

/// A read of more pages than this bypasses the cache. Such a read comes from a long value or a sequential
/// scan.
const CACHED_PAGES: u64 = 16;

/// The section of an open table that holds the entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Data {
    len: u64,
    sums: Lines,
}

/// The number of pages in `len` bytes of data.
pub(crate) fn pages_of(len: u64) -> u64 {
    len.div_ceil(PAGE as u64)
}

/// Serialises the page checksums, padded with zeros to a whole number of 64-byte lines.
pub(crate) fn sum_lines(sums: &[u32]) -> Vec<u8> {
    let mut out: Vec<u8> = sums.iter().flat_map(|sum| sum.to_le_bytes()).collect();
    out.resize(out.len().next_multiple_of(LINE), 0);
    out
}

impl Data {
    /// Describes `len` bytes of data whose page checksums are in `sums`. `len` must be at least 1.
    pub(crate) fn new(len: u64, sums: Lines) -> Data {
        Data { len, sums }
    }

    #[inline]
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn sums(&self) -> Lines {
        self.sums
    }

    fn page_range(&self, page: u64) -> Range<u64> {
        let start = page * PAGE as u64;
        start..self.len.min(start + PAGE as u64)
    }

    fn check(&self, page: u64, bytes: &[u8], reads: &Reads<'_>) -> Result<()> {
        let (line, place) = ((page / LINE_SUMS as u64) as u32, page as usize % LINE_SUMS);
        let expected = self.sums.with(line, reads.source, |line| {
            let (sums, _) = line.as_chunks::<4>();
            u32::from_le_bytes(sums[place])
        })?;
        let found = crc32c(bytes);
        if found == expected {
            return Ok(());
        }
        let what =
            format!("a page of {} bytes has checksum {found:#010x} instead of {expected:#010x}", bytes.len());
        Err(TableError::corruption(page * PAGE as u64, what))
    }

    /// Loads and verifies the pages that cover `range`, from the cache or the file. Returns the offset
    /// of the first page, and the bytes.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn load(&self, range: Range<u64>, reads: &Reads<'_>) -> Result<(u64, Slice)> {
        let range = range.start..range.end.min(self.len).max(range.start);
        let pages = range.start / PAGE as u64..pages_of(range.end);
        let start = pages.start * PAGE as u64;
        let whole = start..self.len.min(pages.end * PAGE as u64);
        let is_several = pages.end - pages.start > 1;
        if pages.end - pages.start > CACHED_PAGES || reads.always || is_several && !reads.fill_cache {
            let bytes = reads.source.read(whole.start, (whole.end - whole.start) as usize)?;
            for page in pages {
                let at = self.page_range(page);
                self.check(page, &bytes[(at.start - start) as usize..(at.end - start) as usize], reads)?;
            }
            return Ok((start, bytes));
        }
        if pages.end - pages.start == 1 {
            return Ok((start, self.cached_page(pages.start, reads)?));
        }
        let mut bytes = Vec::with_capacity((whole.end - whole.start) as usize);
        for page in pages {
            bytes.extend_from_slice(&self.cached_page(page, reads)?);
        }
        Ok((start, Slice::from(bytes)))
    }

    /// Returns a page. On a cache miss, reads the page from the file and verifies it.
    fn cached_page(&self, page: u64, reads: &Reads<'_>) -> Result<Slice> {
        let range = self.page_range(page);
        if let Some(bytes) = reads.source.cached(range.start) {
            return Ok(bytes);
        }
        let bytes = reads.source.read(range.start, (range.end - range.start) as usize)?;
        self.check(page, &bytes, reads)?;
        if reads.fill_cache {
            reads.source.keep(range.start, &bytes);
        }
        Ok(bytes)
    }

    /// Loads the entry at offset `at`. Returns its layout, the file offset of a verified buffer that holds
    /// the whole entry, and that buffer. The positions in the layout are relative to the buffer.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn entry(&self, at: u64, reads: &Reads<'_>) -> Result<(EntryLayout, u64, Slice)> {
        let (mut start, mut bytes) = self.load(at..at.saturating_add(MAX_HEADER as u64), reads)?;
        let mut entry = self.decode(&bytes, at, start)?;
        let end = start + entry.value_end() as u64;
        if end > start + bytes.len() as u64 {
            (start, bytes) = self.load(at..end, reads)?;
            entry = self.decode(&bytes, at, start)?;
        }
        Ok((entry, start, bytes))
    }

    /// Decodes the entry at `at`. `start` is the offset of `bytes`.
    ///
    /// # Errors
    /// `Corruption` if there is no entry that ends within the data.
    #[inline]
    pub(crate) fn decode(&self, bytes: &[u8], at: u64, start: u64) -> Result<EntryLayout> {
        let place = (at - start) as usize;
        match EntryLayout::decode(bytes, place) {
            Some(entry) if start + entry.end as u64 <= self.len => Ok(entry),
            _ => Err(no_entry(at)),
        }
    }
}

/// Returns the error for an offset `at` that should hold an entry but does not.
#[cold]
pub(crate) fn no_entry(at: u64) -> TableError {
    TableError::corruption(at, "no entry lies here that ends within the data")
}

/// The context for reading data: the file and the read options.
#[derive(Clone, Copy)]
pub(crate) struct Reads<'a> {
    pub(crate) source: &'a BlockSource,
    always: bool,
    fill_cache: bool,
}

impl<'a> Reads<'a> {
    #[inline]
    pub(crate) fn new(source: &'a BlockSource, options: &ReadOptions) -> Reads<'a> {
        Reads { source, always: options.verify == Verify::Always, fill_cache: options.fill_cache }
    }

    /// Returns a copy that does not fill the cache if `keep` is false.
    pub(crate) fn keeping(self, keep: bool) -> Reads<'a> {
        Reads { fill_cache: self.fill_cache && keep, ..self }
    }

    /// Whether every read goes to the file.
    #[inline]
    pub(crate) fn always(&self) -> bool {
        self.always
    }
}
