//! Stored blocks: a block as it lies in the file. The payload is followed by a *frame*: a compression byte
//! and a checksum.
//!
//! ```text
//!   ┌──────────────────────┬─────────────────┬────────────┐
//!   │ payload              │ compression  u8 │ crc32c u32 │
//!   └──────────────────────┴─────────────────┴────────────┘
//!   the checksum covers the payload and the compression byte
//! ```

use crate::codec::Compression;
use crate::codec::checksum::crc32c;
use crate::codec::compression::{self, TAG_NONE, decompress};
use crate::{Result, Slice, TableError};

/// The length of the frame: compression byte and checksum.
pub const FRAME: usize = 5;

/// Clears `out`, and gives it the room that [`seal`] needs for a body of `len` bytes.
///
/// # Errors
/// `OutOfMemory`.
pub fn make_room(len: usize, out: &mut Vec<u8>) -> std::io::Result<()> {
    // Both codecs want room for their worst case, which is below this.
    const MAX_OVERHEAD: usize = 128;
    out.clear();
    Ok(out.try_reserve(len + len / 8 + MAX_OVERHEAD)?)
}

/// Clears `out` and writes `body` to it as a stored block, compressed if that saves at least an eighth.
/// Returns the compression byte.
pub fn seal(body: &[u8], compression: Compression, out: &mut Vec<u8>) -> u8 {
    let tag = compression.compress(body, out);
    if tag == TAG_NONE {
        out.clear();
        out.extend_from_slice(body);
    }
    out.push(tag);
    let crc = crc32c(out);
    out.extend_from_slice(&crc.to_le_bytes());
    tag
}

/// Checks the checksum of the stored block at `at`.
///
/// # Errors
/// `Corruption` if it is wrong, or if the block is shorter than its frame.
pub fn check(stored: &[u8], at: u64) -> Result<()> {
    let Some((framed, crc)) = stored.split_last_chunk::<4>().filter(|(framed, _)| !framed.is_empty()) else {
        return Err(TableError::corruption(at, format!("{} bytes are too few for a block", stored.len())));
    };
    let (expected, found) = (u32::from_le_bytes(*crc), crc32c(framed));
    if expected != found {
        return Err(TableError::corruption(
            at,
            format!(
                "a block of {} bytes has checksum {found:#010x} instead of {expected:#010x}",
                stored.len()
            ),
        ));
    }
    Ok(())
}

/// The compression byte of a stored block.
#[inline]
pub fn tag(stored: &[u8]) -> Option<u8> {
    stored.len().checked_sub(FRAME).map(|i| stored[i])
}

/// Returns the decompressed body of the stored block at offset `at`. The body of an uncompressed block shares
/// the memory of `stored`.
///
/// # Errors
/// `Corruption` if the block is malformed, `Unsupported` if this build cannot decompress it. `Io` if
/// there is no memory for the body.
pub fn body(stored: Slice, at: u64) -> Result<Slice> {
    let (tag, payload_len) = split(&stored, at)?;
    match tag {
        TAG_NONE => Ok(stored.into_part(0..payload_len)),
        tag => decompress(tag, &stored[..payload_len]).map_err(|error| error.at(at)),
    }
}

/// The compression byte, and the length of the payload.
fn split(stored: &[u8], at: u64) -> Result<(u8, usize)> {
    match stored.len().checked_sub(FRAME) {
        Some(payload_len) => Ok((stored[payload_len], payload_len)),
        None => Err(TableError::corruption(at, format!("{} bytes are too few for a block", stored.len()))),
    }
}

/// A compressed block that is decompressed from the front, only as far as the caller needs it.
#[derive(Debug)]
pub struct Decoding<'a> {
    inner: compression::Decoding<'a>,
    at: u64,
}

/// Begins to decompress a stored block. It must be compressed.
///
/// # Errors
/// See [`body`].
pub fn decoding(stored: &[u8], at: u64) -> Result<Decoding<'_>> {
    let (tag, payload_len) = split(stored, at)?;
    let begun = compression::Decoding::begin(tag, &stored[..payload_len]);
    Ok(Decoding { inner: begun.map_err(|error| error.at(at))?, at })
}

impl Decoding<'_> {
    /// The length of the body.
    pub fn plain_len(&self) -> usize {
        self.inner.plain_len()
    }

    /// Decompresses at least the first `end` bytes of the body. Returns everything decompressed so far.
    ///
    /// # Errors
    /// See [`body`].
    pub fn reach(&mut self, end: usize) -> Result<&[u8]> {
        let at = self.at;
        self.inner.reach(end).map_err(|error| error.at(at))
    }

    /// Returns the bytes decompressed so far.
    pub fn finish(self) -> Slice {
        self.inner.finish()
    }
}
