//! [`Handle`]: the location of a stored block in the file, and the block's number.
//!
//! ```text
//!    0  offset of the stored block       u64
//!    8  its length, frame included       u32
//!   12  its ordinal                      u32   data blocks first, then index partitions; bit 31: in pieces
//!   16
//! ```

/// The length of an encoded handle.
pub(crate) const HANDLE_LEN: usize = 16;

/// The most data blocks in a table. With the index partitions, their ordinals stay below [`IN_PIECES`].
pub(crate) const MAX_BLOCKS: u32 = u32::MAX / 4;

const IN_PIECES: u32 = 1 << 31;

/// The location of a stored block in the file, and the block's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handle {
    /// The offset in the file.
    pub(crate) offset: u64,
    /// The length, frame included.
    pub(crate) len: u32,
    /// The number of the block in its table.
    pub(crate) ordinal: u32,
    /// Repeats the flag of the frame, so that a lookup knows how to read the block before it touches it.
    pub(crate) is_in_pieces: bool,
}

impl Handle {
    pub(crate) fn encode(&self) -> [u8; HANDLE_LEN] {
        let mut out = [0; HANDLE_LEN];
        out[..8].copy_from_slice(&self.offset.to_le_bytes());
        out[8..12].copy_from_slice(&self.len.to_le_bytes());
        let flag = if self.is_in_pieces { IN_PIECES } else { 0 };
        out[12..].copy_from_slice(&(self.ordinal | flag).to_le_bytes());
        out
    }

    /// Decodes a handle. `None` unless there are exactly [`HANDLE_LEN`] bytes.
    #[inline]
    pub(crate) fn decode(bytes: &[u8]) -> Option<Handle> {
        let bytes: &[u8; HANDLE_LEN] = bytes.try_into().ok()?;
        let (offset, rest) = bytes.split_first_chunk::<8>()?;
        let (len, ordinal) = rest.split_first_chunk::<4>()?;
        let ordinal = u32::from_le_bytes(*ordinal.first_chunk::<4>()?);
        Some(Handle {
            offset: u64::from_le_bytes(*offset),
            len: u32::from_le_bytes(*len),
            ordinal: ordinal & !IN_PIECES,
            is_in_pieces: ordinal & IN_PIECES != 0,
        })
    }

    /// The offset of the first byte after the block.
    pub(crate) fn end(&self) -> u64 {
        self.offset.saturating_add(u64::from(self.len))
    }

    /// The range of the block in the file.
    pub(crate) fn range(&self) -> std::ops::Range<u64> {
        self.offset..self.end()
    }
}
