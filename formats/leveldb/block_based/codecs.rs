//! The codecs of blocks. Memory for a claimed length is taken at once only if the payload could easily fill
//! it. Otherwise the output grows as it is decompressed.

use esker_table::Slice;
use esker_table::codec::Compression;
use esker_table::codec::compression::{Decoding, DecompressError, LEN_BYTES, TAG_NONE};
use std::io::{self, Read};

/// The first bytes of a frame of Zstandard.
pub const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The longest block after decompression, in bytes.
const LONGEST: u64 = 1 << 30;

/// The distance over which deflate can refer to earlier bytes.
const DEFLATE_WINDOW: usize = 32 << 10;

type Unpacked = Result<Slice, DecompressError>;

/// The error for a payload that `codec` cannot decompress.
pub fn damaged(codec: &str, why: impl std::fmt::Display) -> DecompressError {
    DecompressError::Damaged(format!("a block cannot be decompressed by {codec}: {why}"))
}

/// Returns `claimed` if it is a length that LZ4 or Snappy could make of `payload`. Neither gains more than a
/// factor of 255.
///
/// # Errors
/// If it is greater.
pub fn plausible(codec: &str, payload: &[u8], claimed: u64) -> Result<usize, DecompressError> {
    let is_plausible = claimed <= LONGEST.min(256 * payload.len() as u64);
    is_plausible
        .then_some(claimed as usize)
        .ok_or_else(|| damaged(codec, format!("its {} bytes claim to hold {claimed}", payload.len())))
}

/// Reads all output of a decoder, which must have the `claimed` length if there is one.
///
/// # Errors
/// If the decoder fails, or the length is wrong.
pub fn stream(codec: &str, decoder: impl Read, claimed: Option<u64>) -> Unpacked {
    let mut out = Vec::with_capacity(claimed.unwrap_or(u64::MAX).min(8 << 10) as usize);
    let most = claimed.unwrap_or(LONGEST).min(LONGEST);
    let len = decoder.take(most + 1).read_to_end(&mut out).map_err(|error| damaged(codec, error))? as u64;
    if len > most || claimed.is_some_and(|claimed| claimed != len) {
        return Err(damaged(codec, "it has another length than it claims, or more than 1 GiB"));
    }
    out.shrink_to_fit();
    Ok(out.into())
}

/// Decompresses Snappy.
///
/// # Errors
/// If the payload is damaged.
pub fn snappy(payload: &[u8]) -> Unpacked {
    let claimed = snap::raw::decompress_len(payload).map_err(|error| damaged("Snappy", error))?;
    let fill = |out: &mut [u8]| snap::raw::Decoder::new().decompress(payload, out).ok().map(drop);
    Slice::filled(plausible("Snappy", payload, claimed as u64)?, fill)
        .ok_or_else(|| damaged("Snappy", "it is malformed"))
}

/// Decompresses deflate, which is zlib without a header.
///
/// # Errors
/// If the payload is damaged.
pub fn deflate(payload: &[u8], dictionary: &[u8], claimed: Option<u64>) -> Unpacked {
    // The decoder takes no dictionary. But a block of literal bytes before the payload has the same effect.
    let dictionary = &dictionary[dictionary.len().saturating_sub(DEFLATE_WINDOW)..];
    let [low, high] = (dictionary.len() as u16).to_le_bytes();
    let header = [0, low, high, !low, !high];
    let mut decoder = flate2::bufread::DeflateDecoder::new(header.chain(dictionary).chain(payload));
    io::copy(&mut decoder.by_ref().take(dictionary.len() as u64), &mut io::sink())
        .map_err(|error| damaged("zlib", error))?;
    stream("zlib", decoder, claimed)
}

/// Decompresses a frame of Zstandard that needs no dictionary.
///
/// # Errors
/// If the payload is damaged, or this build lacks the codec.
pub fn zstd(frame: &[u8]) -> Unpacked {
    #[cfg(feature = "zstd")]
    {
        let claimed = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten();
        if let Some(len) = claimed.and_then(|claimed| plausible("zstd", frame, claimed).ok()) {
            return own(esker_table::codec::compression::TAG_ZSTD, frame, len);
        }
        stream("zstd", zstd::Decoder::with_buffer(frame).map_err(|error| damaged("zstd", error))?, claimed)
    }
    #[cfg(not(feature = "zstd"))]
    own(esker_table::codec::compression::TAG_ZSTD, frame, 0)
}

/// Decompresses `len` bytes with a codec of Esker's own formats.
///
/// # Errors
/// If the payload is damaged, or this build lacks the codec.
pub fn own(tag: u8, payload: &[u8], len: usize) -> Unpacked {
    let mut decoding = Decoding::of(tag, payload, len)?;
    decoding.reach(len)?;
    Ok(decoding.finish())
}

/// Fills `out` with a bare block of LZ4 or a frame of Zstandard. Returns whether that saves an eighth.
pub fn pack(compression: Compression, plain: &[u8], out: &mut Vec<u8>) -> bool {
    let is_packed = compression.compress(plain, out) != TAG_NONE;
    out.drain(..LEN_BYTES.min(out.len()));
    is_packed
}

/// Like [`pack`], with Snappy.
pub(crate) fn pack_snappy(plain: &[u8], out: &mut Vec<u8>) -> bool {
    out.resize(snap::raw::max_compress_len(plain.len()), 0);
    let len = snap::raw::Encoder::new().compress(plain, out).unwrap_or(usize::MAX);
    out.truncate(len);
    len < plain.len() - plain.len() / 8
}
