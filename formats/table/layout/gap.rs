//! Gaps: zero padding between two blocks, which makes the second block begin at a page boundary.
//!
//! ```text
//!   ┌────────────────┬──────┐┌─────
//!   │ block          │ 0..0 ││ block      MIN_GAP to MAX_GAP zeros, up to the next multiple of PAGE
//!   └────────────────┴──────┘└─────
//! ```
//!
//! [`PAGE`] is 4096 bytes on every system, so the same entries produce the same file everywhere. On systems
//! with larger pages, every page boundary is still a multiple of 4096.

use super::lines;
use crate::{BlockSource, Result, TableError};

/// The unit in which most systems read from a device and cache what they read.
pub const PAGE: u64 = lines::PAGE as u64;

/// The shortest gap. No stored block begins with this many zeros, so a gap and a block can be told apart
/// without an index.
pub const MIN_GAP: usize = 4;

/// The longest gap: an eighth of a page.
pub const MAX_GAP: usize = lines::PAGE / 8;

/// The length of the gap after a block that ends at `end`. It is 0 if the rest of the page is shorter than
/// [`MIN_GAP`] or longer than [`MAX_GAP`].
#[inline]
pub fn after(end: u64) -> usize {
    let left = (end.wrapping_neg() % PAGE) as usize;
    if (MIN_GAP..=MAX_GAP).contains(&left) { left } else { 0 }
}

/// Returns whether a block at offset `start` can directly follow a block that ends at `end`, with or without
/// a gap.
#[inline]
pub fn is_next(end: u64, start: u64) -> bool {
    start == end || start.checked_sub(end) == Some(after(end) as u64)
}

/// Checks that the block at offset `start` directly follows the block that ends at `end`, and that any gap
/// between them holds only zeros.
///
/// # Errors
/// `Corruption` if either check fails, `Io` if the device failed.
pub fn check(source: &BlockSource, end: u64, start: u64) -> Result<()> {
    if !is_next(end, start) {
        return Err(TableError::corruption(start, "blocks overlap or leave a hole"));
    }
    let len = (start - end) as usize;
    if len == 0 {
        return Ok(());
    }
    if source.read_at(end, len)?.iter().any(|&byte| byte != 0) {
        return Err(TableError::corruption(end, "a gap is not zero"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_reaches_a_page() {
        assert_eq!([0, 1, 3583, 3584, 4092, 4093, 4096].map(after), [0, 0, 0, 512, 4, 0, 0]);
        assert_eq!([u64::MAX - 3, u64::MAX].map(after), [4, 0]);
        for (end, start) in [(10, 10), (4000, 4000), (4000, 4096), (8188, 8192), (0, 0)] {
            assert!(is_next(end, start), "{end} {start}");
        }
        for (end, start) in
            [(10, 11), (4000, 4095), (4000, 4097), (4096, 4000), (3000, 4096), (8191, 8192), (u64::MAX, 0)]
        {
            assert!(!is_next(end, start), "{end} {start}");
        }
    }

    #[test]
    fn a_gap_is_zero() {
        let mut bytes = vec![1; 8192];
        let check = |bytes: &[u8], end, start| check(&BlockSource::from_memory(bytes.to_vec()), end, start);
        assert!(check(&bytes, 4000, 4000).is_ok());
        assert!(check(&bytes, 4000, 4096).is_err());
        bytes[4000..4096].fill(0);
        assert!(check(&bytes, 4000, 4096).is_ok());
        assert!(check(&bytes, 3999, 4096).is_err());
        assert!(check(&bytes, 4000, 4095).is_err());
        assert!(check(&bytes, 8100, 8192).is_err());
    }
}
