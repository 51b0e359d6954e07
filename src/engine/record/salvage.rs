//! [`Salvage`]: reads all intact records of a damaged log, whatever lies between them.
//!
//! Tools, checkpoints and repair use this reader. Recovery uses it only to look for proof that a damaged part
//! was synced, or that the MANIFEST has lost an edit. Recovery never keeps records after damage, because a
//! log with a hole is not a prefix of what was written.

use super::{Expect, HEADER_LEN, LogKind, LogReader, Record};
use crate::Result;
use crate::encryption::Keys;
use crate::options::Recovery;
use esker_table::ByteSource;
use std::path::Path;
use std::sync::Arc;

/// A search for records checksums at most this many bytes for each byte of the log.
const SEARCH_FACTOR: u64 = 64;

/// A part of a log that is not a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) offset: u64,
    pub(crate) bytes: u64,
}

/// Reads the intact records of a log.
#[derive(Debug)]
pub(crate) struct Salvage {
    reader: LogReader,
    damage: Vec<Damage>,
    budget: u64,
}

impl Salvage {
    /// Opens `source` as log `number`, the number in the file's name. A damaged header is not an error.
    ///
    /// # Errors
    /// `Corruption` if the header is intact and belongs to another log. `Unsupported` if it is from a newer
    /// version. `WrongKey`, `Io`.
    pub(crate) fn open(
        source: Arc<dyn ByteSource>,
        path: &Path,
        kind: LogKind,
        number: u64,
        keys: &Keys,
    ) -> Result<Salvage> {
        let budget = source.len().saturating_mul(SEARCH_FACTOR);
        let expect = Expect { kind, number, recovery: Recovery::TolerateTornTail, synced: 0 };
        let reader = LogReader::unread(source, path, expect, u64::MAX).with_header(keys)?;
        let mut damage = Vec::new();
        if reader.header().is_none() {
            damage.push(Damage { offset: 0, bytes: reader.len().min(HEADER_LEN as u64) });
        }
        Ok(Salvage { reader, damage, budget })
    }

    /// The next intact record, or `None` at the end.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn next(&mut self) -> Result<Option<Record>> {
        while let Some(stored) = self.next_stored()? {
            let (offset, bytes) = (stored.offset, stored.end - stored.offset);
            match (self.reader.opened(stored)?, self.damage.last_mut()) {
                (Some(record), _) => return Ok(Some(record)),
                (None, Some(last)) if last.offset + last.bytes == offset => last.bytes += bytes,
                (None, _) => self.damage.push(Damage { offset, bytes }),
            }
        }
        Ok(None)
    }

    /// The next record whose checksum is right.
    fn next_stored(&mut self) -> Result<Option<Record>> {
        let (at, len) = (self.reader.offset(), self.reader.len());
        if at >= len {
            return Ok(None);
        }
        let mut unlimited = u64::MAX;
        let found = match self.reader.record_at(at, &mut unlimited)? {
            None if self.reader.only_zeros(at)? => None,
            None => {
                let found = self.reader.search(at + 1, &mut self.budget)?;
                let end = found.as_ref().map_or(len, |record| record.offset);
                self.damage.push(Damage { offset: at, bytes: end - at });
                found
            }
            intact => intact,
        };
        let next = found.as_ref().map_or(len, |record| record.end);
        self.reader.move_to(next);
        Ok(found)
    }

    /// Whether the search for records used up its checksum budget. If so, it may have missed intact records.
    pub(crate) fn gave_up(&self) -> bool {
        self.budget == 0
    }

    /// The damaged parts found so far, in order.
    pub(crate) fn damage(&self) -> &[Damage] {
        &self.damage
    }

    /// Whether the header is readable.
    pub(crate) fn has_header(&self) -> bool {
        self.reader.header().is_some()
    }

    /// Returns the number of the previous log, if the header is readable and names one.
    pub(crate) fn previous(&self) -> Option<u64> {
        self.reader.header().map(|header| header.previous).filter(|&number| number != 0)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::{LogHeader, append_record, encode_header};
    use super::*;
    use esker_table::BlockSource;

    fn log(payloads: &[&[u8]]) -> (Vec<u8>, Vec<u64>) {
        let header = LogHeader { kind: LogKind::Wal, number: 7, previous: 5, previous_end: 0 };
        let mut bytes = encode_header(&header).to_vec();
        let mut starts = Vec::new();
        for payload in payloads {
            starts.push(bytes.len() as u64);
            let at = bytes.len() as u64;
            append_record(&mut bytes, 7, at, at, &[payload]);
        }
        (bytes, starts)
    }

    fn read(bytes: Vec<u8>) -> (Vec<Vec<u8>>, Vec<Damage>) {
        let source = Arc::clone(BlockSource::from_memory(bytes).bytes());
        let mut salvage =
            Salvage::open(source, Path::new("000007.wal"), LogKind::Wal, 7, &Keys::NONE).unwrap();
        let mut payloads = Vec::new();
        while let Some(record) = salvage.next().unwrap() {
            payloads.push(record.payload.as_bytes().to_vec());
        }
        (payloads, salvage.damage().to_vec())
    }

    #[test]
    fn everything_but_what_a_flip_hits_is_read() {
        let payloads: [&[u8]; 4] = [b"first", b"", b"a longer third record", b"fourth"];
        let (bytes, starts) = log(&payloads);
        assert_eq!(read(bytes.clone()).1, []);
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 4;
            let hit = starts.iter().rposition(|&start| start <= at as u64);
            let (found, damage) = read(bad);
            let expected: Vec<&[u8]> =
                payloads.iter().enumerate().filter(|(i, _)| Some(*i) != hit).map(|(_, p)| *p).collect();
            // A flip in the header damages no record.
            assert_eq!(found, expected, "flip at {at}");
            assert_eq!(damage.len(), 1, "flip at {at}");
            assert_eq!(damage[0].offset, hit.map_or(0, |i| starts[i]), "flip at {at}");
        }
    }

    #[test]
    fn a_lost_middle_and_a_lost_end_are_two_damages() {
        let (mut bytes, starts) = log(&[b"one", b"two", b"three", b"four"]);
        bytes[starts[1] as usize + 3] ^= 1;
        bytes.truncate(bytes.len() - 1);
        let (found, damage) = read(bytes);
        assert_eq!(found, [b"one".to_vec(), b"three".to_vec()]);
        assert_eq!(damage.iter().map(|d| d.offset).collect::<Vec<_>>(), [starts[1], starts[3]]);
    }

    #[test]
    fn zeros_after_the_end_are_no_damage() {
        let (mut bytes, _) = log(&[b"one"]);
        bytes.resize(bytes.len() + 4096, 0);
        assert_eq!(read(bytes), (vec![b"one".to_vec()], vec![]));
    }
}
