//! [`BlockBuilder`]: collects entries in order and encodes the body of a block. See [`crate::block`] for the
//! layout.
//!
//! The output depends only on the entries. Each column uses the smallest width that fits. The column `shared`
//! is written only when it makes the block smaller.

use crate::block::{FLAG_SHARED, GROUP, HEAD, HEAD_LENGTHS, HEADER};
use esker_table::Trailer;
use esker_table::key::common_len;

/// A buffer that grew above this size for a large entry is shrunk after the next small block.
const KEEP_CAPACITY: usize = 1 << 20;

/// The approximate size of an entry without the tail of its key and without its value.
const ENTRY_OVERHEAD: usize = HEAD + 4;

/// The approximate length of a body with `n` entries whose keys have `common` bytes in common.
fn estimate(n: usize, common: usize, key_bytes: usize, value_bytes: usize) -> usize {
    let tails = key_bytes.saturating_sub(n * (common + HEAD));
    HEADER + common + n * ENTRY_OVERHEAD + tails + value_bytes
}

/// Collects the entries of one block.
#[derive(Default)]
pub(crate) struct BlockBuilder {
    keys: Vec<u8>,
    key_ends: Vec<usize>,
    trailers: Vec<u64>,
    values: Vec<u8>,
    value_ends: Vec<usize>,
    /// The length of the common prefix of all keys.
    common: usize,
    tails: Vec<u8>,
}

impl BlockBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.trailers.is_empty()
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> usize {
        self.trailers.len()
    }

    /// Adds an entry. It must come after the others.
    pub(crate) fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) {
        self.common = self.common_with(user_key);
        self.keys.extend_from_slice(user_key);
        self.key_ends.push(self.keys.len());
        self.trailers.push(trailer.0);
        self.values.extend_from_slice(value);
        self.value_ends.push(self.values.len());
    }

    /// Takes the memory to add a value of `len` bytes.
    #[inline]
    pub(crate) fn reserve(&mut self, len: usize) -> std::io::Result<()> {
        Ok(self.values.try_reserve(len)?)
    }

    /// The user key of entry `i`.
    pub(crate) fn key(&self, i: usize) -> &[u8] {
        let start = if i == 0 { 0 } else { self.key_ends[i - 1] };
        &self.keys[start..self.key_ends[i]]
    }

    /// The trailer of entry `i`.
    pub(crate) fn trailer(&self, i: usize) -> Trailer {
        Trailer(self.trailers[i])
    }

    /// The length of the common prefix if `user_key` were added.
    fn common_with(&self, user_key: &[u8]) -> usize {
        if self.is_empty() { user_key.len() } else { common_len(&self.key(0)[..self.common], user_key) }
    }

    /// The approximate length of the body.
    pub(crate) fn estimate(&self) -> usize {
        estimate(self.trailers.len(), self.common, self.keys.len(), self.values.len())
    }

    /// The approximate length of the body if an entry were added. A key that shortens the common prefix makes
    /// the stored part of every key longer.
    pub(crate) fn estimate_with(&self, user_key: &[u8], value_len: usize) -> usize {
        let (keys, values) = (self.keys.len() + user_key.len(), self.values.len() + value_len);
        estimate(self.trailers.len() + 1, self.common_with(user_key), keys, values)
    }

    /// Returns the total length of all keys. The builder holds keys in full, without prefix compression.
    pub(crate) fn key_bytes(&self) -> usize {
        self.keys.len()
    }

    /// Appends the body to `out` and clears the builder. There must be an entry.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        let n = self.trailers.len();
        let (base, shift, width) = self.trailer_layout();
        let (shared, tail_ends) = self.share_tails();
        let head_len = (0..n).map(|i| (self.key(i).len() - self.common).min(HEAD) as u8);
        let uniform_head = uniform(head_len.clone());
        let (tail_width, tail_size) = ends_layout(&tail_ends);
        let (value_width, value_size) = ends_layout(&self.value_ends);

        out.reserve(self.estimate() + n * 4);
        out.extend_from_slice(&(n as u32).to_le_bytes());
        out.extend_from_slice(&(self.common as u16).to_le_bytes());
        out.push(if shared.is_empty() { 0 } else { FLAG_SHARED });
        out.push(uniform_head.unwrap_or(HEAD_LENGTHS));
        out.extend_from_slice(&base.to_le_bytes());
        out.extend_from_slice(&[width, shift, tail_width, value_width]);
        out.extend_from_slice(&tail_size.to_le_bytes());
        out.extend_from_slice(&value_size.to_le_bytes());
        out.extend_from_slice(&[0; 4]);

        for i in 0..n {
            let rest = &self.key(i)[self.common..];
            out.extend_from_slice(&esker_table::key::head(rest).to_be_bytes());
        }
        for &trailer in &self.trailers {
            out.extend_from_slice(&((trailer - base) >> shift).to_le_bytes()[..usize::from(width)]);
        }
        if uniform_head.is_none() {
            out.extend(head_len);
        }
        put_ends(out, &tail_ends, tail_width);
        out.extend_from_slice(&shared);
        put_ends(out, &self.value_ends, value_width);
        out.extend_from_slice(&self.key(0)[..self.common]);
        out.extend_from_slice(&self.tails);
        out.extend_from_slice(&self.values);
        self.clear();
    }

    fn clear(&mut self) {
        let values = self.values.len();
        self.keys.clear();
        self.key_ends.clear();
        self.trailers.clear();
        self.values.clear();
        self.value_ends.clear();
        self.tails.clear();
        self.keys.shrink_to(KEEP_CAPACITY);
        self.values.shrink_to(KEEP_CAPACITY.max(2 * values));
    }

    /// The trailer base, shift and width.
    fn trailer_layout(&self) -> (u64, u8, u8) {
        let (base, shift, largest) = trailer_layout(&self.trailers);
        let width = match largest {
            0 => 0,
            1..=0xff => 1,
            0x100..=0xffff => 2,
            0x1_0000..=0xffff_ffff => 4,
            _ => 8,
        };
        (base, shift, width)
    }

    /// Fills `self.tails` with the stored key tails. Returns the column `shared` and the end offset of each
    /// stored tail. The column is empty if sharing would not make the block smaller.
    fn share_tails(&mut self) -> (Vec<u8>, Vec<usize>) {
        let n = self.trailers.len();
        let mut tails = std::mem::take(&mut self.tails);
        let skip = self.common + HEAD;
        let tail = |i: usize| self.key(i).get(skip..).unwrap_or_default();
        let mut shared = Vec::with_capacity(n);
        for i in 0..n {
            let leader = i - i % GROUP;
            shared.push(if i == leader { 0 } else { common_len(tail(leader), tail(i)).min(255) as u8 });
        }
        let stored = |shared: &[u8]| {
            let mut end = 0;
            let lengths = (0..n).map(|i| tail(i).len() - shared.get(i).map_or(0, |&s| usize::from(s)));
            lengths
                .map(|len| {
                    end += len;
                    end
                })
                .collect::<Vec<usize>>()
        };
        let size = |ends: &[usize]| {
            let (width, _) = ends_layout(ends);
            ends.last().copied().unwrap_or(0) + usize::from(width) * n
        };
        let (whole, cut) = (stored(&[]), stored(&shared));
        let (shared, ends) = if size(&cut) + n < size(&whole) { (shared, cut) } else { (Vec::new(), whole) };
        for i in 0..n {
            tails.extend_from_slice(&tail(i)[shared.get(i).map_or(0, |&s| usize::from(s))..]);
        }
        self.tails = tails;
        (shared, ends)
    }
}

/// The base of these trailers, their shift, and the largest number that is stored for one.
pub(crate) fn trailer_layout(trailers: &[u64]) -> (u64, u8, u64) {
    let base = trailers.iter().copied().min().unwrap_or(0);
    let (mut largest, mut bits) = (0, 0);
    for &trailer in trailers {
        largest = largest.max(trailer - base);
        bits |= trailer - base;
    }
    // Entries of one kind differ only in the sequence number. The shift then saves a byte for each entry.
    let shift = if bits != 0 && bits & 0xff == 0 { 8 } else { 0 };
    (base, shift, largest >> shift)
}

fn uniform(mut numbers: impl Iterator<Item = u8>) -> Option<u8> {
    let first = numbers.next()?;
    numbers.all(|number| number == first).then_some(first)
}

/// Returns the header fields `(width, size)` for a column of end offsets. If all items have the same length,
/// `width` is 0 and `size` is that length. Otherwise `size` is the total length.
fn ends_layout(ends: &[usize]) -> (u8, u32) {
    let total = ends.last().copied().unwrap_or(0);
    let each = total / ends.len().max(1);
    if ends.iter().zip(1..).all(|(&end, i): (&usize, usize)| end == i * each) {
        return (0, each as u32);
    }
    (if total <= usize::from(u16::MAX) { 2 } else { 4 }, total as u32)
}

fn put_ends(out: &mut Vec<u8>, ends: &[usize], width: u8) {
    for &end in ends {
        out.extend_from_slice(&(end as u32).to_le_bytes()[..usize::from(width)]);
    }
}
