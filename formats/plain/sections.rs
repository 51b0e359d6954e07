//! The kinds of sections in a table. Some sections consist of *lines* of 64 bytes, the size of a cache line.
//! "Extra" describes the `extra` field of the section's record.

/// The entries. Extra: 0.
pub(crate) const DATA: u32 = 1;
/// The checksums of the data's pages, in lines. Extra: the number of lines.
pub(crate) const CHECKSUMS: u32 = 2;
/// The hash index, in lines. Extra: the number of lines.
pub(crate) const HASH: u32 = 3;
/// The ordered index, in lines. Extra: the number of groups in the low 32 bits, and the length of the common
/// prefix above them.
pub(crate) const INDEX: u32 = 4;
/// The block with the common prefix of all keys, unless that is empty.
pub(crate) const PREFIX: u32 = 5;
/// The block with the range tombstones.
pub(crate) const TOMBSTONES: u32 = 6;
/// The block with the properties.
pub(crate) const PROPERTIES: u32 = 7;
