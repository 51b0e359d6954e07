//! Stored blocks: a block as it lies in the file. The payload is followed by a *frame*: a byte of flags and a
//! checksum.
//!
//! ```text
//!   ┌──────────────────────┬───────────┬────────────┐
//!   │ payload              │ flags  u8 │ crc32c u32 │
//!   └──────────────────────┴───────────┴────────────┘
//!   the checksum covers the payload and the flags; their low six bits are the compression
//! ```

use super::pieces;
use crate::codec::Compression;
use crate::codec::checksum::crc32c;
use crate::codec::compression::{self, TAG_LZ4, TAG_NONE, TAG_ZSTD, decompress};
use crate::{Result, Slice, TableError};

/// The length of the frame: flags and checksum.
pub const FRAME: usize = 5;

const COMPRESSION: u8 = 0x3f;
const IN_PIECES: u8 = 0x40;
const HAS_ENTRIES: u8 = 0x80;

/// How a body is to be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// It is verified as a whole, and compressed if that saves at least an eighth.
    Whole(Compression),
    /// It is not compressed, and a lookup can verify the [pieces] that it needs. A body of
    /// more than [`pieces::MAX_BODY`] bytes is stored whole.
    InPieces,
}

/// The flags of a stored block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flags(pub u8);

impl Flags {
    /// The flags of a stored block. `None` if it is shorter than its frame.
    #[inline]
    pub fn of(stored: &[u8]) -> Option<Flags> {
        stored.len().checked_sub(FRAME).map(|i| Flags(stored[i]))
    }

    /// The number of the compression.
    #[inline]
    pub fn tag(self) -> u8 {
        self.0 & COMPRESSION
    }

    /// Whether the payload has a checksum for each [piece](super::pieces) of the body.
    #[inline]
    pub fn is_in_pieces(self) -> bool {
        self.0 & IN_PIECES != 0
    }

    /// Whether the writer has marked the block as a data block. A salvage has no index to tell it that.
    pub fn has_entries(self) -> bool {
        self.0 & HAS_ENTRIES != 0
    }

    /// Whether a writer can have written these flags.
    #[inline]
    pub fn are_valid(self) -> bool {
        match self.tag() {
            TAG_NONE => true,
            TAG_LZ4 | TAG_ZSTD => !self.is_in_pieces(),
            _ => false,
        }
    }
}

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
/// Returns the number of the compression.
pub fn seal(body: &[u8], compression: Compression, out: &mut Vec<u8>) -> u8 {
    seal_as(body, Storage::Whole(compression), false, out).tag()
}

/// Like [`seal`], with any storage. Marks the block if it [has entries](Flags::has_entries).
pub fn seal_as(body: &[u8], storage: Storage, has_entries: bool, out: &mut Vec<u8>) -> Flags {
    let mut flags = match storage {
        Storage::Whole(compression) => compression.compress(body, out),
        Storage::InPieces => TAG_NONE,
    };
    if flags == TAG_NONE {
        out.clear();
        out.extend_from_slice(body);
    }
    if storage == Storage::InPieces && body.len() <= pieces::MAX_BODY {
        pieces::add_checksums(body, out);
        flags |= IN_PIECES;
    }
    if has_entries {
        flags |= HAS_ENTRIES;
    }
    out.push(flags);
    let crc = crc32c(out);
    out.extend_from_slice(&crc.to_le_bytes());
    Flags(flags)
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

/// Checks the checksums of the pieces, if the stored block at `at` has any. A reader of the whole block need
/// not do that.
///
/// # Errors
/// `Corruption`.
pub fn check_pieces(stored: &[u8], at: u64) -> Result<()> {
    match Flags::of(stored) {
        Some(flags) if flags.is_in_pieces() => pieces::check_all(&stored[..stored.len() - FRAME], at),
        _ => Ok(()),
    }
}

/// The number of a stored block's compression.
#[inline]
pub fn tag(stored: &[u8]) -> Option<u8> {
    Flags::of(stored).map(Flags::tag)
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

/// The length of the body in an uncompressed stored block of `stored_len` bytes, which begins with it. `None`
/// if no block has that length.
#[inline]
pub fn body_len(stored_len: usize, is_in_pieces: bool) -> Option<usize> {
    let payload_len = stored_len.checked_sub(FRAME)?;
    if is_in_pieces { pieces::body_len(payload_len, 0).ok() } else { Some(payload_len) }
}

/// The number of the compression, and the length of the payload without the checksums of pieces.
fn split(stored: &[u8], at: u64) -> Result<(u8, usize)> {
    let Some(flags) = Flags::of(stored) else {
        return Err(TableError::corruption(at, format!("{} bytes are too few for a block", stored.len())));
    };
    let payload_len = stored.len() - FRAME;
    if flags.is_in_pieces() {
        return Ok((flags.tag(), pieces::body_len(payload_len, at)?));
    }
    Ok((flags.tag(), payload_len))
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
