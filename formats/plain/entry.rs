//! [`EntryLayout`]: where the parts of an entry lie.
//!
//! ```text
//!   ┌────────────────────┬──────────────────────┬─────────────┬─────┬───────┬───────────┐
//!   │ key length  varint │ value length  varint │ trailer u64 │ key │ value │ 0–3 zeros │
//!   └────────────────────┴──────────────────────┴─────────────┴─────┴───────┴───────────┘
//!   ▲ a multiple of 4: its offset in the data, divided by 4, is the entry's *location*, a u32
//! ```
//!
//! The lengths come first and usually take one byte each. So a scan that goes from entry to entry reads one
//! cache line of each.

use esker_table::codec::varint;
use esker_table::key::{MAX_KEY_LEN, MAX_VALUE_LEN};
use esker_table::{Slice, Trailer};

/// The alignment of entries, in bytes.
pub(crate) const UNIT: usize = 4;

/// The length of the shortest entry: two bytes of lengths, the trailer, and padding.
const MIN_LEN: usize = 12;

/// An upper bound for the number of bytes before an entry's key.
pub(crate) const MAX_HEADER: usize = 2 * varint::MAX_LEN + 8;

/// The trailer of an entry, and the positions of its key and value. Positions are relative to the buffer that
/// the entry was decoded from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryLayout {
    pub(crate) trailer: Trailer,
    pub(crate) key_start: usize,
    pub(crate) key_len: usize,
    pub(crate) value_len: usize,
    /// Where the next entry begins.
    pub(crate) end: usize,
}

impl EntryLayout {
    /// Decodes the lengths and the trailer of the entry at `at`. The key and the value may extend beyond
    /// `bytes`. Returns `None` if `bytes` ends before the key starts, or if a length exceeds its limit. These
    /// limits keep the sums in this function from overflowing.
    #[inline]
    pub(crate) fn decode(bytes: &[u8], at: usize) -> Option<EntryLayout> {
        let rest = bytes.get(at..)?;
        // Padding makes every entry at least this long.
        let front = rest.first_chunk::<MIN_LEN>()?;
        let [key_len, low, high, ..] = *front;
        let (key_len, value_len, header, trailer) = if (key_len | low) < 0x80 {
            (usize::from(key_len), usize::from(low), 2, trailer_in(&front[2..]))
        } else if (key_len | high) < 0x80 {
            (
                usize::from(key_len),
                usize::from(low & 0x7f) | usize::from(high) << 7,
                3,
                trailer_in(&front[3..]),
            )
        } else {
            EntryLayout::decode_long(rest)?
        };
        let key_start = at + header + size_of::<Trailer>();
        let end = (key_start + key_len + value_len + UNIT - 1) & !(UNIT - 1);
        Some(EntryLayout { trailer: Trailer(trailer), key_start, key_len, value_len, end })
    }

    /// The slow path of `decode`, for lengths with longer varints. Returns the key length, the value length,
    /// the combined size of the two varints, and the trailer.
    #[inline(never)]
    fn decode_long(rest: &[u8]) -> Option<(usize, usize, usize, u64)> {
        let mut reader = varint::Reader::new(rest);
        let key_len = usize::try_from(reader.varint()?).ok().filter(|&len| len <= MAX_KEY_LEN)?;
        let value_len = usize::try_from(reader.varint()?).ok().filter(|&len| len <= MAX_VALUE_LEN)?;
        let header = rest.len() - reader.rest().len();
        Some((key_len, value_len, header, reader.u64()?))
    }

    /// Appends an entry to `out`. For the padding to be right, `out` must start at a data offset that is a
    /// multiple of [`UNIT`].
    pub(crate) fn encode(user_key: &[u8], trailer: Trailer, value: &[u8], out: &mut Vec<u8>) {
        varint::put(out, user_key.len() as u64);
        varint::put(out, value.len() as u64);
        out.extend_from_slice(&trailer.0.to_le_bytes());
        out.extend_from_slice(user_key);
        out.extend_from_slice(value);
        out.resize(out.len().next_multiple_of(UNIT), 0);
    }

    #[inline]
    pub(crate) fn value_start(&self) -> usize {
        self.key_start + self.key_len
    }

    #[inline]
    pub(crate) fn value_end(&self) -> usize {
        self.value_start() + self.value_len
    }

    /// Returns the key. As for the value accessors, `bytes` must contain the whole entry.
    #[inline]
    pub(crate) fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.key_start..self.value_start()]
    }

    /// The value, borrowed.
    #[inline]
    pub(crate) fn value_bytes<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.value_start()..self.value_end()]
    }

    /// The value as a slice that shares `bytes`.
    #[inline]
    pub(crate) fn value(&self, bytes: &Slice) -> Slice {
        bytes.slice(self.value_start()..self.value_end())
    }
}

#[inline]
fn trailer_in(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_come_back_and_begin_at_multiples_of_four() {
        let mut data = Vec::new();
        let mut written = Vec::new();
        for (key_len, value_len) in
            [(0, 0), (1, 2), (16, 100), (127, 127), (128, 127), (127, 128), (65_535, 70_000)]
        {
            let (key, value) = (vec![b'k'; key_len], vec![b'v'; value_len]);
            written.push((data.len(), key.clone(), value.clone()));
            EntryLayout::encode(&key, Trailer(written.len() as u64), &value, &mut data);
        }
        let mut at = 0;
        for (i, (start, key, value)) in written.iter().enumerate() {
            assert_eq!((*start, start % UNIT), (at, 0));
            let entry = EntryLayout::decode(&data, at).unwrap();
            assert_eq!(entry.trailer, Trailer(i as u64 + 1));
            assert_eq!((entry.key(&data), entry.value_bytes(&data)), (&key[..], &value[..]));
            at = entry.end;
        }
        assert_eq!(at, data.len());
    }

    #[test]
    fn what_is_no_entry_is_none() {
        assert_eq!(EntryLayout::decode(&[], 0), None);
        assert_eq!(EntryLayout::decode(&[1, 1, 0, 0, 0, 0, 0, 0, 0], 0), None);
        assert_eq!(EntryLayout::decode(&[0xff; 40], 0), None);
        assert_eq!(EntryLayout::decode(&[1; 40], 41), None);
        // The longest key, a key that is too long by one byte, and a length that does not fit into 64 bits.
        assert_eq!(
            EntryLayout::decode(&[&[0xff, 0xff, 0x03][..], &[1; 20]].concat(), 0).unwrap().key_len,
            65_535
        );
        assert_eq!(EntryLayout::decode(&[&[0x80, 0x80, 0x04][..], &[1; 20]].concat(), 0), None);
        assert_eq!(EntryLayout::decode(&[&[0xff; 9][..], &[1; 20]].concat(), 0), None);
    }
}
