//! The kinds of sections in a table. "Extra" describes the `extra` field of the section's record.

/// All data blocks. Extra: the number of blocks; bit 63 is set if any block is compressed.
pub(crate) const DATA: u32 = 1;
/// All index partitions, if the index has two levels. Extra: the number of partitions.
pub(crate) const PARTITIONS: u32 = 2;
/// The filter of version 1, in pages. Extra: as for [`FILTER`].
pub(crate) const PAGED_FILTER: u32 = 3;
/// The block with the range tombstones.
pub(crate) const TOMBSTONES: u32 = 4;
/// The root index block. Extra: the number of levels, 1 or 2.
pub(crate) const ROOT: u32 = 5;
/// The block with the properties.
pub(crate) const PROPERTIES: u32 = 6;
/// The lines of the filter. Extra: their number in the low 32 bits, and the number of probes above them.
pub(crate) const FILTER: u32 = 7;

/// Set in the field `extra` of [`DATA`] if any data block is compressed.
pub(crate) const SOME_COMPRESSED: u64 = 1 << 63;
