//! [`RowsBuilder`]: collects entries in order and encodes a body of rows. It compresses each value at once,
//! so it knows how long the body is.

use super::rows::{FLAG_CODED, FLAG_COMPRESSING, FLAG_ROWS, GROUP, HEADER, MAX_ROWS};
use super::values::{Encoder, LONGEST, MAX_DICTIONARY};
use crate::block_builder::trailer_layout;
use esker_table::codec::{Compression, varint};
use esker_table::key::common_len;
use esker_table::{Trailer, WriteOptions};

/// A block is closed when its keys, each counted whole, have this many bytes. So the offsets of groups fit
/// into 16 bits.
const MAX_KEY_BYTES: usize = 32 << 10;

/// The dictionary takes the first values of a block until it has `.0` bytes, and has at most `.1`.
const DICTIONARY: (usize, usize) = (192, MAX_DICTIONARY);

/// A block is at least this many times as long as its dictionary, unless another limit closes it.
const STRETCH: usize = 8;

/// After a means has not paid in one block, this many blocks go without it.
const REST: u8 = 7;

/// A means of compression that is tried again only from time to time, as long as it does not pay.
#[derive(Default)]
struct Means {
    resting: u8,
}

impl Means {
    fn is_on(&self) -> bool {
        self.resting == 0
    }

    /// Ends a block. `has_paid` is called only if the means is on. Returns whether it was on, and has paid.
    fn judge(&mut self, has_paid: impl FnOnce() -> bool) -> bool {
        let has_paid = self.is_on() && has_paid();
        self.resting = if has_paid { 0 } else { self.resting.checked_sub(1).unwrap_or(REST) };
        has_paid
    }
}

/// Collects the entries of one block at a time.
pub(crate) struct RowsBuilder {
    block_size: usize,
    /// `None` if values are not to be compressed.
    encoder: Option<Box<Encoder>>,
    first_key: Vec<u8>,
    groups: Vec<u8>,
    trailers: Vec<u64>,
    rows: Vec<u8>,
    values: Vec<u8>,
    key_bytes: usize,
    value_bytes: usize,
    searching: Means,
    dictionary: Means,
    lz4: Means,
}

impl RowsBuilder {
    /// A builder for these options, unless they ask for the least space, or for blocks that are quick to read
    /// from the device.
    pub(crate) fn new(block_size: usize, options: &WriteOptions) -> Option<RowsBuilder> {
        let compresses = options.compression == Compression::Lz4;
        let suits = block_size <= LONGEST
            && !options.fit_pages
            && (compresses || options.compression == Compression::None);
        suits.then(|| RowsBuilder {
            block_size,
            encoder: compresses.then(Encoder::new),
            first_key: Vec::new(),
            groups: Vec::new(),
            trailers: Vec::new(),
            rows: Vec::new(),
            values: Vec::new(),
            key_bytes: 0,
            value_bytes: 0,
            searching: Means::default(),
            dictionary: Means::default(),
            lz4: Means::default(),
        })
    }

    /// Whether a value of this length belongs into rows.
    pub(crate) fn takes(&self, value_len: usize) -> bool {
        value_len <= self.block_size
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.trailers.is_empty()
    }

    fn dictionary(&self) -> &[u8] {
        self.encoder.as_deref().map_or(&[], Encoder::dictionary)
    }

    /// The approximate length of the body.
    pub(crate) fn estimate(&self) -> usize {
        HEADER
            + self.groups.len()
            + 4 * self.trailers.len()
            + self.rows.len()
            + self.dictionary().len()
            + self.values.len()
    }

    /// Whether the block must be closed before the next entry.
    pub(crate) fn is_full(&self) -> bool {
        self.trailers.len() == MAX_ROWS
            || self.key_bytes >= MAX_KEY_BYTES
            || self.estimate() >= self.block_size.max(STRETCH * self.dictionary().len())
    }

    /// Adds an entry after that with the key `last_key`.
    pub(crate) fn add(&mut self, last_key: &[u8], user_key: &[u8], trailer: Trailer, value: &[u8]) {
        let shared = match self.trailers.len() {
            0 => {
                user_key.clone_into(&mut self.first_key);
                0
            }
            count if count % GROUP == 0 => {
                // The block is not full yet.
                debug_assert!(self.rows.len().max(self.values.len()) <= usize::from(u16::MAX));
                self.groups.extend(
                    [self.rows.len(), self.values.len()].map(|at| (at as u16).to_le_bytes()).as_flattened(),
                );
                common_len(&self.first_key, user_key)
            }
            _ => common_len(last_key, user_key),
        };
        let value_at = self.values.len();
        self.add_value(value);
        for number in [shared, user_key.len() - shared, self.values.len() - value_at] {
            varint::put(&mut self.rows, number as u64);
        }
        self.rows.extend_from_slice(&user_key[shared..]);
        self.trailers.push(trailer.0);
        self.key_bytes += user_key.len();
        self.value_bytes += value.len();
    }

    fn add_value(&mut self, value: &[u8]) {
        let Some(encoder) = self.encoder.as_mut().filter(|_| self.searching.is_on()) else {
            return self.values.extend_from_slice(value);
        };
        let (known, most) = (encoder.dictionary().len(), DICTIONARY.1.min(self.block_size / 4));
        if self.dictionary.is_on() && known < DICTIONARY.0.min(most / 2) {
            encoder.learn(&value[..value.len().min(most - known)]);
        }
        encoder.encode(value, &mut self.values);
    }

    /// Replaces the content of `out` with the body, and clears the builder. There must be an entry. Returns
    /// how to compress the whole body.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) -> Compression {
        let (base, shift, largest) = trailer_layout(&self.trailers);
        let width = (64 - largest.leading_zeros() as usize).div_ceil(8);
        let flags = match self.encoder {
            Some(_) if self.searching.is_on() => FLAG_ROWS | FLAG_COMPRESSING | FLAG_CODED,
            Some(_) => FLAG_ROWS | FLAG_COMPRESSING,
            None => FLAG_ROWS,
        };
        let [low, high] = (self.dictionary().len() as u16).to_le_bytes();
        out.clear();
        out.extend_from_slice(&[self.trailers.len() as u8, width as u8, shift, 0, low, high, flags, 0]);
        out.extend_from_slice(&base.to_le_bytes());
        out.extend_from_slice(&(self.rows.len() as u32).to_le_bytes());
        out.append(&mut self.groups);
        for trailer in self.trailers.drain(..) {
            out.extend_from_slice(&((trailer - base) >> shift).to_le_bytes()[..width]);
        }
        out.append(&mut self.rows);
        out.extend_from_slice(self.dictionary());
        out.extend_from_slice(&self.values);
        let compression = self.judge(out);
        self.values.clear();
        (self.key_bytes, self.value_bytes) = (0, 0);
        compression
    }

    /// Decides from this body which means the next blocks use, and whether LZ4 compresses this one.
    fn judge(&mut self, body: &[u8]) -> Compression {
        let Some(encoder) = &mut self.encoder else { return Compression::None };
        let (known, had_dictionary) = (encoder.dictionary().len(), self.dictionary.is_on());
        if self.searching.is_on() {
            // The values that gave the dictionary have borrowed it once.
            self.dictionary.judge(|| encoder.borrowed >= 2 * known);
        }
        // Values that shrink only against a dictionary must not end the search in a block that has none.
        if had_dictionary || !self.searching.is_on() {
            self.searching.judge(|| self.values.len() + known <= self.value_bytes - self.value_bytes / 16);
        }
        encoder.clear();
        // Keys may repeat more than their beginnings, and values more than the dictionary has. A reader must
        // then decode the whole block. Saving a third is not worth that: LZ4 finds so much in usual rows,
        // which are no larger than `block`'s.
        let has_paid = self.lz4.judge(|| {
            let mut compressed = Vec::new();
            Compression::Lz4.compress(body, &mut compressed);
            !compressed.is_empty() && compressed.len() <= body.len() * 3 / 5
        });
        if has_paid { Compression::Lz4 } else { Compression::None }
    }
}
