//! [`TableWriter`]: writes a table from entries in order.

use crate::{Properties, RangeTombstone, Result, Slice, Trailer};

/// A data block as it is stored. It can be copied into another table of the same format without decoding.
#[derive(Clone, Debug)]
pub struct RawBlock {
    /// The stored block with its checksum.
    pub stored: Slice,
    /// The user key of the block's first entry.
    pub first_key: Vec<u8>,
    /// The user key of the block's last entry.
    pub last_key: Vec<u8>,
    /// The trailer of the block's last entry.
    pub last_trailer: Trailer,
    /// What the block's entries add to the table's properties: counts, bytes and sequence numbers.
    pub counts: Properties,
    /// The filter hash of every user key in the block.
    pub hashes: Vec<u64>,
}

/// What a writer reports about a finished table.
#[derive(Clone, Debug)]
pub struct TableSummary {
    /// The length of the file in bytes.
    pub file_size: u64,
    /// The table's properties. Even a format that does not store properties must compute them, because the
    /// engine takes the table's bounds, sequence numbers and counts from here.
    pub properties: Properties,
}

/// Writes one table. If the writer is dropped before [`finish`](TableWriter::finish), no format can open the
/// file.
pub trait TableWriter: Send {
    /// Adds an entry. Entries must come in strictly ascending internal order: user key ascending, trailer
    /// descending.
    ///
    /// # Errors
    /// `Invalid` if the order is wrong, the key or the value is too long, or the format cannot hold the
    /// entry. The entry is then not added, and the writer can still be used. `Io` if writing failed; the
    /// writer can then no longer be used.
    fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()>;

    /// Adds a range tombstone. Tombstones must come in the order of [`crate::Fragments::iter`]: by start,
    /// then newest first. The ranges of two tombstones must be equal or must not overlap. Entries may be
    /// added in between.
    ///
    /// # Errors
    /// As [`add`](TableWriter::add); `Unsupported` if the format cannot hold range tombstones.
    fn add_range_tombstone(&mut self, tombstone: &RangeTombstone) -> Result<()>;

    /// Appends a whole block from another table of the same format. Its entries must follow the same order as
    /// for [`add`](TableWriter::add). Returns `false` if the writer declines the block. In that case nothing
    /// has changed, and the caller adds the entries one by one.
    ///
    /// # Errors
    /// As [`add`](TableWriter::add).
    fn add_raw_block(&mut self, block: &RawBlock) -> Result<bool> {
        let _ = block;
        Ok(false)
    }

    /// An estimate of the length that the file would have if it were finished now, in bytes.
    fn estimated_size(&self) -> u64;

    /// The number of entries added so far.
    fn entries(&self) -> u64;

    /// Completes the table. `collected` holds named byte strings, which readers later find in
    /// [`Properties::collected`]. The names must be unique.
    ///
    /// # Errors
    /// `Io` if writing failed; `Unsupported` if `collected` is not empty and the format cannot store it;
    /// `Invalid` if two items of `collected` have the same name, or if the items are too long.
    fn finish(self: Box<Self>, collected: Vec<(String, Vec<u8>)>) -> Result<TableSummary>;
}
