//! LevelDB's filter block: one Bloom filter for the data blocks that begin in each 2 KiB of the file.
//!
//! ```text
//!   filter ... │ u32 start of each filter ... │ u32 start of that list │ u8 log2 of the span
//!   filter:      bits │ u8 number of probes
//! ```

use crate::block_based::{BlockFile, Filter, Handle, Lazy, u32_at};
use esker_table::{Result, Slice};

const SPAN_LOG2: u8 = 11;

/// A greater number of probes marks another kind of filter.
const MAX_PROBES: u8 = 30;

/// How the hash reads the last one to three bytes of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// As LevelDB does.
    Unsigned,
    /// As RocksDB does.
    Signed,
}

/// The 32-bit hash of LevelDB's Bloom filters, and of RocksDB's older ones.
pub fn bloom_hash(key: &[u8], tail: Tail) -> u32 {
    const FACTOR: u32 = 0xc6a4_a793;
    let step = |hash: u32, word: u32, shift: u32| {
        let mixed = hash.wrapping_add(word).wrapping_mul(FACTOR);
        mixed ^ mixed >> shift
    };
    let (words, rest) = key.as_chunks();
    let seeded = 0xbc9f_1d34 ^ (key.len() as u32).wrapping_mul(FACTOR);
    let hash = words.iter().fold(seeded, |hash, word| step(hash, u32::from_le_bytes(*word), 16));
    let widen = |byte: u8| if tail == Tail::Signed { byte as i8 as u32 } else { u32::from(byte) };
    let last = rest.iter().rev().fold(0u32, |word, &byte| (word << 8).wrapping_add(widen(byte)));
    if rest.is_empty() { hash } else { step(hash, last, 24) }
}

/// The bits that a key sets in a filter of `bits` bits.
fn probes(hash: u32, count: u8, bits: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |i| hash.wrapping_add(hash.rotate_right(17).wrapping_mul(i.into())) as usize % bits)
}

/// The filter block of an open table.
#[derive(Debug)]
pub struct BlockFilters {
    handle: Handle,
    tail: Tail,
    block: Lazy<Slice>,
}

impl BlockFilters {
    /// The filters in this block, which is read at the first lookup.
    pub fn new(handle: Handle, tail: Tail) -> BlockFilters {
        BlockFilters { handle, tail, block: Lazy::default() }
    }
}

/// Returns the filter for the data block at `offset`, if there is a well-formed one.
fn filter_for(block: &[u8], offset: u64) -> Option<&[u8]> {
    let (&span_log2, front) = block.split_last()?;
    let list = u32_at(front, front.len().checked_sub(4)?)?;
    let at =
        usize::try_from(offset.checked_shr(span_log2.into())?).ok()?.checked_mul(4)?.checked_add(list)?;
    // The start of the list is also the end of the last filter.
    front.get(u32_at(front, at)?..u32_at(front, at.checked_add(4)?)?)
}

impl Filter for BlockFilters {
    fn block_may_have(&self, file: &BlockFile, block: Handle, user_key: &[u8]) -> Result<bool> {
        let filters = self.block.get_or(|| file.meta(self.handle))?;
        Ok(match filter_for(filters, block.offset).and_then(<[u8]>::split_last) {
            Some((&count, bits)) if count <= MAX_PROBES && !bits.is_empty() => {
                probes(bloom_hash(user_key, self.tail), count, bits.len() * 8)
                    .all(|bit| bits[bit / 8] >> (bit % 8) & 1 == 1)
            }
            _ => true,
        })
    }

    fn heap_bytes(&self) -> usize {
        self.block.get().map_or(0, |block| block.len())
    }
}

/// Builds the filter block.
pub(crate) struct FiltersBuilder {
    bits_per_key: usize,
    /// The keys of the current span.
    hashes: Vec<u32>,
    filters: Vec<u8>,
    starts: Vec<u32>,
}

impl FiltersBuilder {
    pub(crate) fn new(bits_per_key: u32) -> FiltersBuilder {
        FiltersBuilder {
            bits_per_key: bits_per_key as usize,
            hashes: Vec::new(),
            filters: Vec::new(),
            starts: Vec::new(),
        }
    }

    /// Adds a key of the data block at `offset`.
    pub(crate) fn add(&mut self, offset: u64, user_key: &[u8]) {
        while (self.starts.len() as u64) < offset >> SPAN_LOG2 {
            self.end_span();
        }
        self.hashes.push(bloom_hash(user_key, Tail::Unsigned));
    }

    pub(crate) fn len(&self) -> u64 {
        (self.filters.len() + 4 * self.starts.len()) as u64
    }

    fn end_span(&mut self) {
        let start = self.filters.len();
        self.starts.push(start as u32);
        if self.hashes.is_empty() {
            return;
        }
        let bytes = (self.hashes.len() * self.bits_per_key).max(64).div_ceil(8);
        let count = (self.bits_per_key * 69 / 100).clamp(1, MAX_PROBES.into()) as u8;
        self.filters.resize(start + bytes, 0);
        for bit in self.hashes.drain(..).flat_map(|hash| probes(hash, count, bytes * 8)) {
            self.filters[start + bit / 8] |= 1 << (bit % 8);
        }
        self.filters.push(count);
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.end_span();
        self.starts.push(self.filters.len() as u32);
        self.filters.extend(self.starts.iter().flat_map(|start| start.to_le_bytes()).chain([SPAN_LOG2]));
        self.filters
    }
}
