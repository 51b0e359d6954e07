//! Compression of blocks: none, LZ4 or Zstandard. `lz4_flex` compresses LZ4 blocks, and `lz4.rs` decompresses
//! them.
//!
//! A compressed block begins with its plain (uncompressed) length, so that a reader allocates memory only
//! once:
//!
//! ```text
//!   ┌─────────────────────┬─────────────────────────────────────────┐
//!   │ plain length u32 LE │ lz4 block (not frame), or a zstd frame  │
//!   └─────────────────────┴─────────────────────────────────────────┘
//! ```

pub use super::error::DecompressError;
use super::lz4::Lz4;
use super::zstandard;
use crate::Slice;
use crate::slice::Growing;
use std::fmt;
use std::str::FromStr;

/// The compression of blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// LZ4: fast in both directions.
    Lz4,
    /// Zstandard with this level (1 to 22): smaller and slower than LZ4. Needs the feature `zstd`.
    Zstd(i32),
}

/// The compression byte of a block that is not compressed.
pub const TAG_NONE: u8 = 0;
/// The compression byte of an LZ4 block.
pub const TAG_LZ4: u8 = 1;
/// The compression byte of a Zstandard block.
pub const TAG_ZSTD: u8 = 2;

/// The largest block that a reader accepts, in bytes before compression. The longest value fits with room to
/// spare.
pub const MAX_PLAIN_LEN: usize = (64 << 20) + (16 << 20);

/// The bytes of the plain length at the start of a compressed block.
pub const LEN_BYTES: usize = 4;

impl Compression {
    /// Clears `out`, compresses `plain` into it, and returns the compression byte.
    ///
    /// Returns [`TAG_NONE`] and leaves `out` empty if `self` is `None`, or if the compression fails, is
    /// missing from this build, or saves less than an eighth. The caller then stores `plain` uncompressed.
    pub fn compress(self, plain: &[u8], out: &mut Vec<u8>) -> u8 {
        out.clear();
        let Ok(plain_len) = u32::try_from(plain.len()) else { return TAG_NONE };
        let tag = match self {
            Compression::None => return TAG_NONE,
            Compression::Lz4 => {
                out.resize(LEN_BYTES + lz4_flex::block::get_maximum_output_size(plain.len()), 0);
                match lz4_flex::block::compress_into(plain, &mut out[LEN_BYTES..]) {
                    Ok(len) => out.truncate(LEN_BYTES + len),
                    Err(_) => out.clear(),
                }
                TAG_LZ4
            }
            Compression::Zstd(level) => {
                zstandard::compress(plain, level, out, LEN_BYTES);
                TAG_ZSTD
            }
        };
        if out.is_empty() || out.len() > plain.len() - plain.len() / 8 {
            out.clear();
            return TAG_NONE;
        }
        out[..LEN_BYTES].copy_from_slice(&plain_len.to_le_bytes());
        tag
    }

    /// Whether this build supports the compression.
    pub fn is_available(self) -> bool {
        !matches!(self, Compression::Zstd(_)) || cfg!(feature = "zstd")
    }
}

/// Decompresses the output of [`Compression::compress`]. `tag` is the compression byte, which must not be
/// [`TAG_NONE`].
///
/// # Errors
/// If the bytes are damaged, this build cannot decompress them, or there is no memory for the result.
pub fn decompress(tag: u8, stored: &[u8]) -> Result<Slice, DecompressError> {
    let mut decoding = Decoding::begin(tag, stored)?;
    decoding.reach(decoding.plain_len())?;
    Ok(decoding.finish())
}

/// A block that is decompressed from the front, only as far as the caller needs it. [`decompress`]
/// decompresses a whole block.
#[derive(Debug)]
pub struct Decoding<'a> {
    rest: Rest<'a>,
    out: Growing,
}

/// The part that is not decompressed yet.
#[derive(Debug)]
enum Rest<'a> {
    Lz4(Lz4<'a>),
    /// A whole frame. Zstandard is decompressed all at once.
    Zstd(&'a [u8]),
    Nothing,
}

impl<'a> Decoding<'a> {
    /// Begins to decompress a block. `tag` is the compression byte, which must not be [`TAG_NONE`].
    ///
    /// # Errors
    /// See [`decompress`].
    pub fn begin(tag: u8, stored: &'a [u8]) -> Result<Decoding<'a>, DecompressError> {
        let Some((len, body)) = stored.split_first_chunk::<LEN_BYTES>() else {
            return Err(DecompressError::Damaged("a compressed block is too short".into()));
        };
        let plain_len = u32::from_le_bytes(*len) as usize;
        if plain_len > MAX_PLAIN_LEN {
            let what = format!("a block claims {plain_len} bytes before compression");
            return Err(DecompressError::Damaged(what));
        }
        Decoding::of(tag, body, plain_len)
    }

    /// Like [`begin`](Decoding::begin), for a bare block of LZ4 or a frame of Zstandard. Takes `plain_len`
    /// bytes of memory at once.
    ///
    /// # Errors
    /// If the compression byte is not known, or there is no memory.
    #[inline]
    pub fn of(tag: u8, body: &'a [u8], plain_len: usize) -> Result<Decoding<'a>, DecompressError> {
        let rest = match tag {
            TAG_LZ4 => Rest::Lz4(Lz4::new(body)),
            TAG_ZSTD => Rest::Zstd(body),
            _ => return Err(DecompressError::Unavailable(format!("compression {tag} is not known"))),
        };
        Ok(Decoding { rest, out: Growing::try_with_capacity(plain_len).ok_or(DecompressError::OutOfMemory)? })
    }

    /// Returns the length of the whole block after decompression.
    pub fn plain_len(&self) -> usize {
        self.out.capacity()
    }

    /// Decompresses at least the first `end` bytes. Returns everything decompressed so far.
    ///
    /// # Errors
    /// See [`decompress`]; also if the plain block has fewer than `end` bytes.
    pub fn reach(&mut self, end: usize) -> Result<&[u8], DecompressError> {
        let damaged = |what: &str| DecompressError::Damaged(what.to_owned());
        let plain_len = self.out.capacity();
        if end > plain_len {
            return Err(damaged("a block has fewer bytes than its header says"));
        }
        match &mut self.rest {
            Rest::Lz4(lz4) => {
                lz4.reach(&mut self.out, end).map_err(damaged)?;
                if end == plain_len && !lz4.is_at_end() {
                    return Err(damaged("lz4: it has more bytes than it says"));
                }
            }
            Rest::Zstd(frame) => {
                self.out.fill(|out| match zstandard::decompress(frame, out)? {
                    written if written == plain_len => Ok(()),
                    written => Err(DecompressError::Damaged(format!(
                        "a block has {written} bytes instead of {plain_len}"
                    ))),
                })?;
                self.rest = Rest::Nothing;
            }
            Rest::Nothing => {}
        }
        Ok(self.out.written())
    }

    /// Returns the bytes decompressed so far.
    pub fn finish(self) -> Slice {
        self.out.freeze()
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Compression::None => f.write_str("none"),
            Compression::Lz4 => f.write_str("lz4"),
            Compression::Zstd(level) => write!(f, "zstd:{level}"),
        }
    }
}

impl FromStr for Compression {
    type Err = String;

    fn from_str(text: &str) -> Result<Compression, String> {
        match text {
            "none" => Ok(Compression::None),
            "lz4" => Ok(Compression::Lz4),
            "zstd" => Ok(Compression::Zstd(3)),
            _ => match text.strip_prefix("zstd:").and_then(|level| level.parse().ok()) {
                Some(level @ 1..=22) => Ok(Compression::Zstd(level)),
                _ => Err(format!("`{text}` is no compression; use none, lz4, zstd or zstd:1 to zstd:22")),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_and_damage() {
        let plain: Vec<u8> = (0..5000u32).flat_map(|i| (i / 7).to_le_bytes()).collect();
        for compression in [Compression::Lz4, Compression::Zstd(1), Compression::Zstd(9)] {
            if !compression.is_available() {
                esker_test_depth::skip(&format!("{compression} needs the feature `zstd`"));
                continue;
            }
            let mut stored = Vec::new();
            let tag = compression.compress(&plain, &mut stored);
            assert_ne!(tag, TAG_NONE);
            assert!(stored.len() < plain.len());
            assert_eq!(decompress(tag, &stored).unwrap()[..], plain);
            let mut decoding = Decoding::begin(tag, &stored).unwrap();
            for end in [0, 17, 16, 900, 5000, 20_000] {
                let front = decoding.reach(end).unwrap();
                assert!(front.len() >= end && plain.starts_with(front));
            }
            assert!(decoding.reach(plain.len() + 1).is_err());
            assert_eq!(decoding.finish()[..], plain);
            for cut in 0..stored.len() {
                assert!(decompress(tag, &stored[..cut]).is_err());
            }
            assert_eq!(compression.to_string().parse(), Ok(compression));
        }
        assert!(matches!(decompress(9, &[0; 8]), Err(DecompressError::Unavailable(_))));
        assert!("zstd:77".parse::<Compression>().is_err());
    }

    #[test]
    fn what_does_not_shrink_stays_plain() {
        let noise: Vec<u8> =
            (0..4096u64).map(|i| (i.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8).collect();
        let mut out = Vec::new();
        let tag = Compression::Lz4.compress(&noise[..64], &mut out);
        assert_eq!((tag, out.len()), (TAG_NONE, 0));
    }
}
