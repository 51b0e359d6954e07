//! [`Block`]: sorted keys with values. A key is stored without the bytes that it shares with the key before
//! it.
//!
//! ```text
//!   block    entry ... │ u32 offset of each restart ... │ u32 number of restarts
//!   entry    varint shared │ varint unshared │ varint value length │ unshared bytes of the key │ value
//! ```
//!
//! The entry at a *restart* shares nothing. The entries from one restart to the next are an *interval*.
//!
//! RocksDB sets bits in the number of restarts, and puts more before that number. With [`HAS_HASHES`], there
//! is a hash index, which this reader does not need. With [`VALUES_APART`], all values follow all keys, and
//! the entry at a restart also says where its value begins.

use super::file::u32_at;
use esker_table::codec::varint::Reader;
use esker_table::{Result, TableError};
use std::ops::Range;

const HAS_HASHES: usize = 1 << 31;
/// Only a hint for searches.
const IS_UNIFORM: usize = 1 << 29;
const VALUES_APART: usize = 1 << 28;
const UNKNOWN: usize = 1 << 30;

/// The most bytes that the whole keys of a block of `len` bytes may have. Without a limit, they could grow
/// with the square of `len`.
pub(super) fn max_key_bytes(len: usize) -> usize {
    len.saturating_mul(256).saturating_add(1 << 20).min(1 << 31)
}

/// A block whose end has been parsed.
#[derive(Clone, Copy, Debug)]
pub struct Block<'a> {
    pub(super) bytes: &'a [u8],
    /// The entries.
    pub(super) entries: &'a [u8],
    /// Where the values begin, if they are apart.
    values: Option<usize>,
    restarts: &'a [[u8; 4]],
    /// The offset of the block in its file.
    at: u64,
}

impl<'a> Block<'a> {
    /// Parses the block at offset `at` of its file.
    ///
    /// # Errors
    /// `Corruption`. `Unsupported` if it has an unknown layout.
    #[inline]
    pub fn parse(bytes: &'a [u8], at: u64) -> Result<Block<'a>> {
        let last = |bytes: &'a [u8]| {
            bytes.split_last_chunk().map(|(front, word)| (front, u32::from_le_bytes(*word) as usize))
        };
        let parse = || {
            let (mut front, count) = last(bytes)?;
            let mut values = None;
            if count & VALUES_APART != 0 {
                (front, values) = last(front).map(|(front, start)| (front, Some(start)))?;
            }
            if count & HAS_HASHES != 0 {
                let (rest, buckets) = front.split_last_chunk()?;
                front = &rest[..rest.len().checked_sub(u16::from_le_bytes(*buckets).into())?];
            }
            let count = count & !(HAS_HASHES | IS_UNIFORM | VALUES_APART);
            let (bytes, restarts) = front.split_at(front.len().checked_sub(count.checked_mul(4)?)?);
            let entries = bytes.get(..values.unwrap_or(bytes.len()))?;
            (count > 0 || entries.is_empty()).then_some(Block {
                bytes,
                entries,
                values,
                restarts: restarts.as_chunks().0,
                at,
            })
        };
        parse().ok_or_else(|| match u32_at(bytes, bytes.len().saturating_sub(4)) {
            Some(count) if count & UNKNOWN != 0 => {
                TableError::unsupported("a block has a layout of a newer RocksDB")
            }
            _ => TableError::corruption(at, "a block is shorter than its list of restarts"),
        })
    }

    #[cold]
    pub(super) fn malformed(&self) -> TableError {
        TableError::corruption(self.at, "an entry of a block is malformed")
    }

    /// The number of intervals.
    pub(super) fn intervals(&self) -> usize {
        self.restarts.len()
    }

    /// Prepares to read the entries of an interval.
    #[inline]
    pub(super) fn interval(&self, number: usize) -> Result<Interval<'_, 'a>> {
        let restart =
            |number: usize| self.restarts.get(number).map(|offset| u32::from_le_bytes(*offset) as usize);
        let range =
            restart(number).unwrap_or(self.entries.len())..restart(number + 1).unwrap_or(self.entries.len());
        let rest = Reader::new(self.entries.get(range.clone()).ok_or_else(|| self.malformed())?);
        Ok(Interval { block: self, rest, end: range.end, next_value: None, key_len: 0 })
    }

    /// The last interval whose first key is before a target, or else the first interval. `is_before` gives
    /// `None` for a malformed key.
    #[inline]
    pub(super) fn search(&self, is_before: impl Fn(&[u8]) -> Option<bool>) -> Result<usize> {
        let (mut low, mut high) = (0, self.intervals());
        while high > low + 1 {
            let middle = (low + high) / 2;
            let first = self.interval(middle)?.next()?.and_then(|entry| is_before(entry.unshared));
            *if first.ok_or_else(|| self.malformed())? { &mut low } else { &mut high } = middle;
        }
        Ok(low)
    }

    /// Returns every key, with the range of its value in the block.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn pairs(&self) -> Result<Vec<(Vec<u8>, Range<usize>)>> {
        let (mut pairs, mut key, mut left) = (Vec::new(), Vec::new(), max_key_bytes(self.bytes.len()));
        for number in 0..self.intervals() {
            let mut interval = self.interval(number)?;
            while let Some(entry) = interval.next()? {
                entry.complete(&mut key);
                left = left.checked_sub(key.len()).ok_or_else(|| self.malformed())?;
                pairs.push((key.clone(), entry.value));
            }
        }
        Ok(pairs)
    }
}

/// An entry as it is stored.
pub(super) struct Stored<'a> {
    /// At most the length of the key before it.
    pub(super) shared: usize,
    pub(super) unshared: &'a [u8],
    /// The range of the value in the block.
    pub(super) value: Range<usize>,
}

impl Stored<'_> {
    /// Turns the key before this entry into its key.
    #[inline]
    pub(super) fn complete(&self, key: &mut Vec<u8>) {
        key.truncate(self.shared);
        key.extend_from_slice(self.unshared);
    }
}

/// The entries of an interval that are not read yet.
pub(super) struct Interval<'b, 'a> {
    block: &'b Block<'a>,
    rest: Reader<'a>,
    /// The offset at which `rest` ends.
    end: usize,
    /// If values are apart and an entry was read: where the next value begins.
    next_value: Option<usize>,
    key_len: usize,
}

impl<'a> Interval<'_, 'a> {
    #[inline(always)]
    pub(super) fn next(&mut self) -> Result<Option<Stored<'a>>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        self.decode().map(Some).ok_or_else(|| self.block.malformed())
    }

    #[inline(always)]
    fn decode(&mut self) -> Option<Stored<'a>> {
        let rest = &mut self.rest;
        let mut number = || rest.varint().filter(|&number| number < 1 << 31).map(|number| number as usize);
        let (shared, unshared, value_len) =
            (number().filter(|&shared| shared <= self.key_len)?, number()?, number()?);
        let apart = match self.block.values {
            Some(values) => Some(self.next_value.or_else(|| values.checked_add(number()?))?),
            None => None,
        };
        let unshared = rest.take(unshared)?;
        let start = apart.unwrap_or(self.end - rest.rest().len());
        let value = start..start.checked_add(value_len)?;
        match apart {
            Some(_) => self.next_value = Some(Some(value.end).filter(|&end| end <= self.block.bytes.len())?),
            None => _ = rest.take(value_len)?,
        }
        self.key_len = shared + unshared.len();
        Some(Stored { shared, unshared, value })
    }
}
