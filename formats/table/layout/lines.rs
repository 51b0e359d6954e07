//! [`Lines`]: an array of cache lines, divided into pages that are read and verified one at a time.
//!
//! ```text
//!   page    0 ┌──────────────┐        page p begins 4096 × p bytes after the start of the lines,
//!             │ line   64 B  │        which is a multiple of 64
//!             │ ...          │        line l is line l mod 63 of page l div 63
//!             │ line         │        the last page has the remaining lines, at least one
//!             │ crc32c  u32  │        checksum of the lines of this page
//!             │ zero   60 B  │
//!             └──────────────┘
//! ```
//!
//! A lookup reads one cache line, so it needs only the page that holds that line. The page comes from the
//! block cache, or is read from the file and verified. The reader itself keeps no pages.

use crate::codec::checksum::crc32c;
use crate::{BlockSource, Result, Slice, TableError};

/// The length of a line in bytes.
pub const LINE: usize = 64;
/// Lines in a full page.
pub const PAGE_LINES: usize = 63;
/// The distance from page to page in bytes.
pub const PAGE: usize = (PAGE_LINES + 1) * LINE;

/// An array of at least this many bytes starts at a multiple of [`PAGE`] in the file, so that each of its
/// pages occupies exactly one memory page.
const ALIGN_TO_PAGE_FROM: usize = 16 * PAGE;

/// Divides lines into pages and adds the checksums.
pub fn paginate(lines: &[u8]) -> Vec<u8> {
    debug_assert_eq!(lines.len() % LINE, 0);
    let mut out = Vec::with_capacity(lines.len() + lines.len() / PAGE_LINES + LINE);
    for page in lines.chunks(PAGE_LINES * LINE) {
        out.extend_from_slice(page);
        out.extend_from_slice(&crc32c(page).to_le_bytes());
        out.resize(out.len() + LINE - 4, 0);
    }
    out
}

/// Returns the file alignment for a paginated array of lines. `pages` is the array's length in bytes.
pub fn alignment(pages: usize) -> u64 {
    if pages >= ALIGN_TO_PAGE_FROM { PAGE as u64 } else { LINE as u64 }
}

/// Returns the stored length in bytes of `lines` lines, including the page checksums.
pub fn paged_len(lines: u64) -> u64 {
    lines.saturating_add(lines.div_ceil(PAGE_LINES as u64)).saturating_mul(LINE as u64)
}

/// An array of 64-byte lines in an open table, such as a filter. Its pages are read and verified on demand.
#[derive(Clone, Copy, Debug)]
pub struct Lines {
    offset: u64,
    count: u32,
}

impl Lines {
    /// Opens an array of `count` lines that occupies `len` bytes at `offset`.
    ///
    /// # Errors
    /// `Corruption` if there is no line, or the length is wrong.
    pub fn open(offset: u64, len: u64, count: u32) -> Result<Lines> {
        if count == 0 || paged_len(u64::from(count)) != len {
            return Err(TableError::corruption(offset, format!("{count} lines do not fill {len} bytes")));
        }
        Ok(Lines { offset, count })
    }

    /// The number of lines, at least one.
    #[inline]
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The offset of the first line.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The number of pages.
    pub fn pages(&self) -> u32 {
        self.count.div_ceil(PAGE_LINES as u32)
    }

    fn lines_in(&self, page: u32) -> usize {
        PAGE_LINES.min((self.count - page * PAGE_LINES as u32) as usize)
    }

    /// Calls `f` with line `number`.
    ///
    /// # Errors
    /// `Corruption` or `Io` if its page cannot be read, or there is no such line.
    #[inline]
    pub fn with<R>(&self, number: u32, source: &BlockSource, f: impl FnOnce(&[u8; LINE]) -> R) -> Result<R> {
        let bytes = self.page(number / PAGE_LINES as u32, source)?;
        let within = number as usize % PAGE_LINES * LINE;
        match bytes.get(within..).and_then(<[u8]>::first_chunk) {
            Some(line) if number < self.count => Ok(f(line)),
            _ => Err(TableError::corruption(self.offset, format!("there is no line {number}"))),
        }
    }

    fn page(&self, page: u32, source: &BlockSource) -> Result<Slice> {
        if page >= self.pages() {
            return Err(TableError::corruption(self.offset, format!("there is no page {page} of lines")));
        }
        let at = self.offset + u64::from(page) * PAGE as u64;
        if let Some(page) = source.cached(at) {
            return Ok(page);
        }
        let bytes = source.read(at, (self.lines_in(page) + 1) * LINE)?;
        check_page(&bytes, at)?;
        source.keep(at, &bytes);
        Ok(bytes)
    }

    /// Reads and checks every page, without the cache.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub fn load(&self, source: &BlockSource) -> Result<Vec<[u8; LINE]>> {
        let mut lines = Vec::new();
        for page in 0..self.pages() {
            let at = self.offset + u64::from(page) * PAGE as u64;
            let len = (self.lines_in(page) + 1) * LINE;
            let bytes = source.read(at, len)?;
            check_page(&bytes, at)?;
            lines.extend_from_slice(&bytes.as_chunks::<LINE>().0[..self.lines_in(page)]);
        }
        Ok(lines)
    }
}

/// Checks the checksum of a page, and that the rest of its last line is zero.
fn check_page(page: &[u8], at: u64) -> Result<()> {
    let Some((lines, last)) = page.split_last_chunk::<LINE>() else {
        return Err(TableError::corruption(at, "a page of lines is cut off"));
    };
    let crc = u32::from_le_bytes([last[0], last[1], last[2], last[3]]);
    if crc != crc32c(lines) || last[4..].iter().any(|&byte| byte != 0) {
        return Err(TableError::corruption(at, "a page of lines has a wrong checksum"));
    }
    Ok(())
}
