//! [`BlockFile`]: reads the blocks of a table, verifies them and decompresses them.
//!
//! A block is verified whenever it is read from the file. The cache holds only verified blocks, decompressed.

use esker_table::codec::checksum::crc32c;
use esker_table::codec::compression::DecompressError;
use esker_table::codec::varint::{self, Reader};
use esker_table::layout::stored::FRAME;
use esker_table::{
    Advice, BlockSource, Kind, ReadOptions, Result, SeqNo, Slice, TableError, Trailer, Verify,
};
use std::ops::Range;
use std::sync::OnceLock;

/// The place of a block in the file. The block's frame follows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Handle {
    /// Where the payload begins.
    pub offset: u64,
    /// The length of the payload in bytes.
    pub len: u32,
}

impl Handle {
    /// Returns `None` if no file could have such a block.
    pub fn new(offset: u64, len: u64) -> Option<Handle> {
        (offset < 1 << 62 && len < 1 << 31).then_some(Handle { offset, len: len as u32 })
    }

    /// Reads two varints.
    pub fn decode(reader: &mut Reader<'_>) -> Option<Handle> {
        Handle::new(reader.varint()?, reader.varint()?)
    }

    pub(super) fn encoded(self) -> Vec<u8> {
        let mut out = Vec::new();
        [self.offset, self.len.into()].into_iter().for_each(|number| varint::put(&mut out, number));
        out
    }

    /// The bytes of the payload and the frame.
    pub fn range(self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.len) + FRAME as u64
    }
}

/// How a table stores its blocks and entries.
pub trait Dialect: Send + Sync {
    /// The checksum of `framed`, the payload and the compression byte of the block at `offset`.
    fn checksum(&self, framed: &[u8], offset: u64) -> u32;

    /// Decompresses a payload. `codec` is its compression byte, and not 0.
    ///
    /// # Errors
    /// If the payload is damaged, or the codec is not known.
    fn decompress(&self, codec: u8, payload: &[u8], is_data: bool) -> Result<Slice, DecompressError>;

    /// What the reader adds to every sequence number.
    fn seqno_shift(&self) -> SeqNo {
        0
    }

    /// The meaning of a stored kind above 1, if the entry's value can be used as it is.
    fn kind(&self, _stored: u8) -> Option<Kind> {
        None
    }

    /// Returns the value of an entry for which [`kind`](Dialect::kind) has no answer. The entry then counts
    /// as a put. `at` is the offset of its block.
    ///
    /// # Errors
    /// If the kind is not known or not supported, or the value cannot be read.
    fn resolve(&self, stored: u8, _user_key: &[u8], _value: Slice, at: u64) -> Result<Slice> {
        Err(TableError::corruption(at, format!("an entry has the kind {stored}, which does not exist")))
    }
}

/// The CRC32C of `bytes`, masked as in LevelDB's tables and logs.
pub fn masked_crc(bytes: &[u8]) -> u32 {
    crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8)
}

/// The little-endian `u32` at `at`.
#[inline]
pub fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

/// Returns the last `len` bytes of a file, and their offset.
///
/// # Errors
/// `Corruption` if the file is shorter. `Io`.
pub fn footer(source: &BlockSource, len: usize) -> Result<(Slice, u64)> {
    let short =
        || TableError::corruption(0, format!("a file of {} bytes is too short for a table", source.len()));
    let at = source.len().checked_sub(len as u64).ok_or_else(short)?;
    Ok((source.read_at(at, len)?, at))
}

/// A part of a table that is read when it is first needed. A failure is not remembered.
#[derive(Debug)]
pub struct Lazy<T>(OnceLock<T>);

impl<T> Default for Lazy<T> {
    fn default() -> Lazy<T> {
        Lazy(OnceLock::new())
    }
}

impl<T> Lazy<T> {
    /// The part, if it was read.
    pub fn get(&self) -> Option<&T> {
        self.0.get()
    }

    /// The part, which `read` reads if necessary.
    ///
    /// # Errors
    /// Those of `read`.
    #[inline]
    pub fn get_or(&self, read: impl FnOnce() -> Result<T>) -> Result<&T> {
        self.0.get().map_or_else(|| read().map(|part| self.0.get_or_init(|| part)), Ok)
    }
}

/// The blocks of one table.
pub struct BlockFile {
    pub(super) source: BlockSource,
    pub(super) dialect: Box<dyn Dialect>,
    /// [`Dialect::seqno_shift`], in the place of a trailer's sequence number.
    shift: u64,
}

impl BlockFile {
    /// Reads the blocks of `source`.
    pub fn new(source: BlockSource, dialect: Box<dyn Dialect>) -> BlockFile {
        source.advise(Advice::Random, 0, source.len());
        BlockFile { source, shift: dialect.seqno_shift() << 8, dialect }
    }

    /// Reads the payload and the frame of a block, unverified.
    ///
    /// # Errors
    /// `Corruption` if the block lies outside the file. `Io`.
    pub fn stored(&self, handle: Handle) -> Result<Slice> {
        self.source.read_at(handle.offset, handle.len as usize + FRAME)
    }

    /// Verifies and decompresses what [`stored`](BlockFile::stored) has read.
    ///
    /// # Errors
    /// `Corruption`. `Unsupported` for an unknown compression.
    pub fn unpack(&self, handle: Handle, stored: Slice, is_data: bool) -> Result<Slice> {
        let (Handle { offset, .. }, len) = (handle, handle.len as usize);
        let found = self.dialect.checksum(&stored[..=len], offset);
        if stored[len + 1..] != found.to_le_bytes() {
            return Err(TableError::corruption(
                offset,
                format!("the checksum of a block of {len} bytes is wrong"),
            ));
        }
        match stored[len] {
            0 => Ok(stored.into_part(0..len)),
            codec => {
                self.dialect.decompress(codec, &stored[..len], is_data).map_err(|error| error.at(offset))
            }
        }
    }

    /// Reads a block that is not a data block, without the cache.
    ///
    /// # Errors
    /// Those of [`stored`](BlockFile::stored) and [`unpack`](BlockFile::unpack).
    pub fn meta(&self, handle: Handle) -> Result<Slice> {
        self.unpack(handle, self.stored(handle)?, false)
    }

    /// Returns what the cache has for a block, or else what `read` makes of it. Offers that to the cache if
    /// the options allow it.
    ///
    /// # Errors
    /// Those of `read`.
    #[inline]
    pub fn cached(
        &self,
        handle: Handle,
        options: &ReadOptions,
        read: impl FnOnce() -> Result<Slice>,
    ) -> Result<Slice> {
        if options.verify == Verify::Always || options.sequential {
            return read();
        }
        if let Some(block) = self.source.cached(handle.offset) {
            return Ok(block);
        }
        let block = read()?;
        if options.fill_cache {
            self.source.keep(handle.offset, &block);
        }
        Ok(block)
    }

    /// Splits a stored key into its user key and its trailer. The trailer still has the stored kind.
    #[inline]
    pub(super) fn split<'k>(&self, key: &'k [u8]) -> Option<(&'k [u8], Trailer)> {
        let (user_key, trailer) = key.split_last_chunk()?;
        let stored = u64::from_le_bytes(*trailer);
        // Only separators have the largest sequence number.
        Some((user_key, Trailer(stored.checked_add(self.shift).unwrap_or(stored))))
    }

    /// Gives a trailer the engine's kind. Also returns whether the value needs [`Dialect::resolve`].
    #[inline]
    pub(super) fn translate(&self, stored: Trailer) -> (Trailer, bool) {
        if stored.kind_number() <= Kind::Put as u8 {
            return (stored, false);
        }
        let kind = self.dialect.kind(stored.kind_number());
        (Trailer::new(stored.seqno(), kind.unwrap_or(Kind::Put)), kind.is_none())
    }
}
