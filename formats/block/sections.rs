//! The kinds of sections.

/// All data blocks. Extra: their number; bit 63 says whether one of them is compressed.
pub(crate) const DATA: u32 = 1;
/// All index partitions, if there are two levels. Extra: their number.
pub(crate) const PARTITIONS: u32 = 2;
/// The pages of the filter. Extra: the number of lines of 64 bytes, and from bit 32 on the number of probes.
pub(crate) const FILTER: u32 = 3;
/// The block with the range tombstones.
pub(crate) const TOMBSTONES: u32 = 4;
/// The root index block. Extra: the number of levels, 1 or 2.
pub(crate) const ROOT: u32 = 5;
/// The block with the properties.
pub(crate) const PROPERTIES: u32 = 6;

/// Set in the field `extra` of [`DATA`] if any data block is compressed.
pub(crate) const SOME_COMPRESSED: u64 = 1 << 63;
