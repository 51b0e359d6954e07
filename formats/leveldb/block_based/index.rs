//! [`Index`]: an index block, unpacked into records of one length for binary searches.
//!
//! ```text
//!   record ... │ user key ... │ u32 number of records
//!   record:      u64 offset │ u32 length │ u32 end of its user key │ u64 sequence number
//! ```
//!
//! This form is only in memory. It is a [`Slice`], so that the block cache can hold the partitions of a large
//! index.

use super::block::{Block, max_key_bytes};
use super::file::{BlockFile, Handle, u32_at};
use esker_table::codec::varint::Reader;
use esker_table::{Result, SeqNo, Slice};

const RECORD: usize = 24;

/// How an index block stores its entries. The default is LevelDB's way.
#[derive(Clone, Copy, Debug, Default)]
pub struct IndexShape {
    /// Separators have no trailer. All entries of a user key are then in one block.
    pub has_user_keys: bool,
    /// Entries lack the length of their value. One that shares bytes of its key has only the change in the
    /// block's length.
    pub has_deltas: bool,
    /// Each handle is followed by the first key of its block.
    pub has_first_keys: bool,
}

/// Separators with the handles of their blocks, ascending.
#[derive(Clone, Debug)]
pub struct Index {
    pub(super) bytes: Slice,
    len: usize,
}

impl Index {
    /// Reads an index block, without the cache.
    ///
    /// # Errors
    /// `Corruption`, `Unsupported`, `Io`.
    pub fn read(file: &BlockFile, handle: Handle, shape: IndexShape) -> Result<Index> {
        let bytes = file.meta(handle)?;
        let block = Block::parse(&bytes, handle.offset)?;
        unpack(file, block.entries, shape).and_then(Index::of).ok_or_else(|| block.malformed())
    }

    /// Wraps the bytes of an index. Returns `None` if they are not that, because a damaged table names one
    /// block for two purposes.
    pub(super) fn of(bytes: Slice) -> Option<Index> {
        let end = bytes.len().checked_sub(4)?;
        let len = u32_at(&bytes, end).filter(|&len| len <= end / RECORD)?;
        Some(Index { bytes, len })
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The memory of the index in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    fn field(&self, number: usize, at: usize) -> u64 {
        Reader::new(&self.bytes[number * RECORD + at..]).u64().unwrap_or_default()
    }

    /// The block with this number, if there are that many.
    #[inline]
    pub fn handle(&self, number: usize) -> Option<Handle> {
        (number < self.len)
            .then(|| Handle::new(self.field(number, 0), self.field(number, 8) & 0xffff_ffff))?
    }

    /// The user key of a separator.
    #[inline]
    pub(super) fn key(&self, number: usize) -> &[u8] {
        let end = |number| self.len * RECORD + (self.field(number, 8) >> 32) as usize;
        self.bytes.get(number.checked_sub(1).map_or(self.len * RECORD, end)..end(number)).unwrap_or_default()
    }

    /// The number of the first block that may have an entry at or after the target. There may be no such
    /// block.
    #[inline]
    pub fn search(&self, user_key: &[u8], seqno: SeqNo) -> usize {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = (low + high) / 2;
            if self.key(middle).cmp(user_key).then_with(|| seqno.cmp(&self.field(middle, 16))).is_lt() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

fn unpack(file: &BlockFile, entries: &[u8], shape: IndexShape) -> Option<Slice> {
    let (mut records, mut keys, mut key) = (Vec::new(), Vec::new(), Vec::new());
    let (mut rest, mut handle) = (Reader::new(entries), Handle::default());
    while !rest.is_empty() {
        let (shared, unshared) =
            (rest.varint().filter(|&shared| shared <= key.len() as u64)?, rest.varint()?);
        let value_len = if shape.has_deltas { None } else { Some(usize::try_from(rest.varint()?).ok()?) };
        key.truncate(shared as usize);
        key.extend_from_slice(rest.take(usize::try_from(unshared).ok()?)?);
        handle = match value_len {
            Some(len) => Handle::decode(&mut Reader::new(rest.take(len)?))?,
            None if shared == 0 => Handle::decode(&mut rest)?,
            None => {
                let change = rest.varint().map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))?;
                Handle::new(handle.range().end, u64::from(handle.len).checked_add_signed(change)?)?
            }
        };
        if shape.has_first_keys && shape.has_deltas {
            rest.bytes()?;
        }
        let (user_key, seqno) = if shape.has_user_keys {
            (&key[..], 0)
        } else {
            file.split(&key).map(|(user_key, trailer)| (user_key, trailer.seqno()))?
        };
        keys.extend_from_slice(user_key);
        let end = Some(keys.len()).filter(|&end| end <= max_key_bytes(entries.len()))? as u64;
        records.extend(
            [handle.offset, u64::from(handle.len) | end << 32, seqno].map(u64::to_le_bytes).as_flattened(),
        );
    }
    let len = (records.len() / RECORD) as u32;
    Some([&records[..], &keys, &len.to_le_bytes()].concat().into())
}
