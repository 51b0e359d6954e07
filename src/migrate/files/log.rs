//! [`Log`]: the records of a write-ahead log or a MANIFEST.
//!
//! The file consists of blocks of 32 KiB. A record that does not fit into the rest of a block is split into
//! fragments.
//!
//! ```text
//!   fragment   u32 checksum of the rest from `kind` on │ u16 length │ u8 kind │ payload
//! ```
//!
//! RocksDB can write a log over an old one. Such a *recycled* log has its number after each `kind`, and ends
//! where that differs.
//!
//! A crash can tear the end of a log. If an intact fragment follows a broken one, the log is damaged instead.

use esker_format_leveldb::family::{codecs, masked_crc};
use esker_table::codec::varint::Reader;
use esker_table::{Result, TableError};
use std::borrow::Cow;

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;
const RECYCLED_HEADER: usize = 11;

/// Space that was reserved ahead.
const UNWRITTEN: u8 = 0;
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;
/// A recycled log has those four kinds in the same order.
const RECYCLED_WHOLE: u8 = 5;
const RECYCLED_LAST: u8 = 8;
/// Says that each later record is a frame of Zstandard.
const COMPRESSION: u8 = 9;
const TIMESTAMP_SIZES: u8 = 10;
const RECYCLED_TIMESTAMP_SIZES: u8 = 11;
/// A reader may skip kinds from this one on.
const OPTIONAL: u8 = 128;
/// With `track_and_verify_wals`: has the number and the length of the log before this one, and its last
/// sequence number.
const PREDECESSOR: u8 = 130;
const RECYCLED_PREDECESSOR: u8 = 131;

/// The fragment `PREDECESSOR` lies within this many bytes from the start. Only `COMPRESSION` comes before it.
pub(crate) const HEAD: u64 = 64;

struct Fragment<'a> {
    /// As in a log that is not recycled.
    kind: u8,
    /// The number of a recycled log.
    number: Option<u32>,
    payload: &'a [u8],
    end: usize,
}

/// The intact fragment at `at`, if there is one.
fn fragment(bytes: &[u8], at: usize) -> Option<Fragment<'_>> {
    let rest = bytes.get(at..bytes.len().min(at / BLOCK * BLOCK + BLOCK))?;
    let &[a, b, c, d, low, high, stored] = rest.first_chunk()?;
    let (kind, header) = match stored {
        RECYCLED_WHOLE..=RECYCLED_LAST => (stored - RECYCLED_WHOLE + WHOLE, RECYCLED_HEADER),
        RECYCLED_TIMESTAMP_SIZES => (TIMESTAMP_SIZES, RECYCLED_HEADER),
        RECYCLED_PREDECESSOR => (PREDECESSOR, RECYCLED_HEADER),
        UNWRITTEN => return None,
        _ => (stored, HEADER),
    };
    let whole = rest.get(..header + usize::from(u16::from_le_bytes([low, high])))?;
    let number = whole[HEADER..header].try_into().ok().map(u32::from_le_bytes);
    (masked_crc(&whole[HEADER - 1..]) == u32::from_le_bytes([a, b, c, d])).then(|| Fragment {
        kind,
        number,
        payload: &whole[header..],
        end: at + whole.len(),
    })
}

/// Reads the records of a file.
pub(crate) struct Log<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The low bits of the file's number, once they are known.
    number: Option<u32>,
    is_recycled: bool,
    is_compressed: bool,
    /// At the end: the offset from which bytes were left unused, because their record is incomplete.
    pub(crate) torn: Option<u64>,
}

impl<'a> Log<'a> {
    pub(crate) fn new(bytes: &'a [u8], number: Option<u64>) -> Log<'a> {
        Log {
            bytes,
            at: 0,
            number: number.map(|number| number as u32),
            is_recycled: false,
            is_compressed: false,
            torn: None,
        }
    }

    /// Whether a fragment is not left over from the log that was recycled.
    fn is_own(&self, fragment: &Fragment<'_>) -> bool {
        fragment.number.map_or(!self.is_recycled, |number| self.number.is_none_or(|own| own == number))
    }

    /// The number and the length of the log before this one, if this one records them. Needs only the file's
    /// [`HEAD`].
    pub(crate) fn predecessor(&self) -> Option<(u64, u64)> {
        let mut found = fragment(self.bytes, 0)?;
        if found.kind == COMPRESSION {
            found = fragment(self.bytes, found.end)?;
        }
        if found.kind != PREDECESSOR || !self.is_own(&found) {
            return None;
        }
        let mut payload = Reader::new(found.payload);
        payload.u64().zip(payload.u64())
    }

    /// Returns the next record with its offset.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, Cow<'a, [u8]>)>> {
        let mut begun: Option<(usize, Vec<u8>)> = None;
        let (start, record) = loop {
            let header = if self.is_recycled { RECYCLED_HEADER } else { HEADER };
            if BLOCK - self.at % BLOCK < header {
                self.at = self.at.next_multiple_of(BLOCK);
            }
            let (at, found) = (self.at, fragment(self.bytes, self.at));
            self.is_recycled |= found.as_ref().is_some_and(|found| found.number.is_some());
            let Some(Fragment { kind, number, payload, end }) = found.filter(|found| self.is_own(found))
            else {
                return self.end(begun.map(|(start, _)| start)).map(|()| None);
            };
            (self.at, self.number) = (end, number.or(self.number));
            // Early versions wrote an empty first fragment at the end of a block, and then began again.
            if matches!(kind, WHOLE | FIRST) && begun.as_ref().is_some_and(|(_, record)| record.is_empty()) {
                begun = None;
            }
            match (kind, &mut begun) {
                (WHOLE, None) => break (at, Cow::Borrowed(payload)),
                (FIRST, None) => begun = Some((at, payload.to_vec())),
                (MIDDLE, Some((_, record))) => record.extend_from_slice(payload),
                (LAST, Some((start, record))) => break (*start, [record, payload].concat().into()),
                (COMPRESSION, None) => self.is_compressed = payload.first().is_some_and(|&codec| codec != 0),
                (TIMESTAMP_SIZES, _) => {
                    return Err(TableError::unsupported(
                        "its keys have user timestamps, which Esker does not have",
                    ));
                }
                (OPTIONAL.., _) => {}
                _ => {
                    return Err(TableError::corruption(
                        at as u64,
                        format!("a fragment of kind {kind} does not fit to those before it"),
                    ));
                }
            }
        };
        let record = if self.is_compressed {
            codecs::zstd(&record).map_err(|error| error.at(start as u64))?.to_vec().into()
        } else {
            record
        };
        Ok(Some((start as u64, record)))
    }

    /// Judges what follows the last intact fragment. A record is incomplete from `begun` on.
    fn end(&mut self, begun: Option<usize>) -> Result<()> {
        let next_block = (self.at + 1).next_multiple_of(BLOCK);
        let mut later = (self.at + 1..next_block.min(self.bytes.len()))
            .chain((next_block..self.bytes.len()).step_by(BLOCK));
        if later.any(|at| fragment(self.bytes, at).is_some_and(|found| self.is_own(&found))) {
            return Err(TableError::corruption(
                self.at as u64,
                "a record is not intact, although later ones are",
            ));
        }
        // Zeros are space that was reserved ahead.
        let is_used = !self.is_recycled && self.bytes.iter().skip(self.at).any(|&byte| byte != 0);
        self.torn = begun.or(is_used.then_some(self.at)).map(|at| at as u64);
        Ok(())
    }
}

/// Returns a file with these records.
pub(crate) fn frame(records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut file = Vec::new();
    for record in records {
        let (mut rest, mut is_first) = (record.as_ref(), true);
        while is_first || !rest.is_empty() {
            if BLOCK - file.len() % BLOCK < HEADER {
                file.resize(file.len().next_multiple_of(BLOCK), 0);
            }
            let payload;
            (payload, rest) = rest.split_at(rest.len().min(BLOCK - file.len() % BLOCK - HEADER));
            let kind = match (is_first, rest.is_empty()) {
                (true, true) => WHOLE,
                (true, false) => FIRST,
                (false, false) => MIDDLE,
                (false, true) => LAST,
            };
            let checked = [&[kind], payload].concat();
            file.extend(
                [&masked_crc(&checked).to_le_bytes()[..], &(payload.len() as u16).to_le_bytes(), &checked]
                    .concat(),
            );
            is_first = false;
        }
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &[u8]) -> Result<(Vec<usize>, Option<u64>)> {
        let (mut log, mut lengths) = (Log::new(file, Some(1)), Vec::new());
        while let Some((_, record)) = log.next()? {
            lengths.push(record.len());
        }
        Ok((lengths, log.torn))
    }

    #[test]
    fn records_end_at_any_distance_from_the_end_of_a_block() {
        for left in 0..=HEADER + 1 {
            let lengths = vec![BLOCK - HEADER - left, 3 * BLOCK, 0, 5];
            assert_eq!(read(&frame(lengths.iter().map(|&len| vec![7; len]))).unwrap(), (lengths, None));
        }
    }

    #[test]
    fn a_broken_record_is_a_torn_end_only_if_nothing_intact_follows() {
        let file = frame([vec![1; 100], vec![2; 2 * BLOCK], vec![3; 100]]);
        for cut in [110, BLOCK, BLOCK + 9, 2 * BLOCK] {
            assert_eq!(read(&file[..cut]).unwrap(), (vec![100], Some(107)), "{cut}");
        }
        assert_eq!(read(&[&file[..107], &[0; BLOCK]].concat()).unwrap(), (vec![100], None));
        for at in [0, 5, 50, 111, BLOCK + 6, 2 * BLOCK + 20] {
            let mut damaged = file.clone();
            damaged[at] ^= 0x40;
            assert!(read(&damaged).unwrap_err().is_corruption(), "{at}");
        }
    }
}
