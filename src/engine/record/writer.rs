//! Encodes records. `FORMAT.md` draws the layout.
//!
//! The records of an encrypted log take two steps. They are encoded with room for their tags, perhaps before
//! their file and its key exist. [`append_encrypted`] encrypts them on their way to the file.

use super::header::{LogKey, begin_log};
use super::reader::RecordHeader;
use super::{HEADER_LEN, Link, LogHeader, MAX_PAYLOAD_LEN, MAX_RECORD_HEADER_LEN, segment_features};
use crate::encryption::{Keys, Nonce, TAG_LEN};
use crate::fs::WritableFile;
use esker_table::codec::checksum::crc32c_append;
use esker_table::codec::varint;
use std::io;

/// The bytes of the checksum and of the tag, with which a record begins.
const FIXED_LEN: usize = 8;

/// What all records of a log have in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Framing {
    /// The log's [tag](super::tag).
    tag: u32,
    pub(crate) is_encrypted: bool,
}

impl Framing {
    pub(crate) fn of(number: u64, is_encrypted: bool) -> Framing {
        Framing { tag: super::tag(number), is_encrypted }
    }

    /// Appends a record to `out`. Its payload is the concatenation of `payload_parts`. The record belongs at
    /// `offset` of the log, which is known to be synced up to `synced`. Allocates only if `out` has to grow.
    ///
    /// # Panics
    /// If the payload is longer than [`MAX_PAYLOAD_LEN`].
    pub(crate) fn append(self, out: &mut Vec<u8>, offset: u64, synced: u64, payload_parts: &[&[u8]]) {
        let len: usize = payload_parts.iter().map(|part| part.len()).sum();
        assert!(len <= MAX_PAYLOAD_LEN, "a record of {len} bytes is longer than a log can hold");
        let (start, len) = (out.len(), len + usize::from(self.is_encrypted) * TAG_LEN);
        out.reserve(MAX_RECORD_HEADER_LEN + len);
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.tag.to_le_bytes());
        varint::put(out, len as u64);
        // Clamping is safe, because a record may always claim less than was really synced.
        varint::put(out, synced.min(u64::from(u32::MAX)));
        for part in payload_parts {
            out.extend_from_slice(part);
        }
        if self.is_encrypted {
            out.extend_from_slice(&[0; TAG_LEN]);
        } else {
            self.put_checksum(&mut out[start..], offset);
        }
    }

    /// The number of bytes that [`append`](Framing::append) would add.
    #[inline]
    pub(crate) fn record_len(self, synced: u32, payload_len: usize) -> usize {
        let len = payload_len + usize::from(self.is_encrypted) * TAG_LEN;
        FIXED_LEN + varint::len(len as u64) + varint::len(synced.into()) + len
    }

    /// Like [`append`](Framing::append), into a `record` of the right [length](Framing::record_len). The log
    /// must not be encrypted.
    #[inline]
    pub(crate) fn encode(self, record: &mut [u8], offset: u64, synced: u32, payload_parts: &[&[u8]]) {
        let len: usize = payload_parts.iter().map(|part| part.len()).sum();
        record[4..FIXED_LEN].copy_from_slice(&self.tag.to_le_bytes());
        let mut rest = varint::write(varint::write(&mut record[FIXED_LEN..], len as u64), synced.into());
        for part in payload_parts {
            let (front, after) = rest.split_at_mut(part.len());
            front.copy_from_slice(part);
            rest = after;
        }
        debug_assert!(rest.is_empty() && !self.is_encrypted);
        self.put_checksum(record, offset);
    }

    /// Appends a link to `out`. It must be the first record of the log, and states where the previous log
    /// ends.
    pub(crate) fn append_link(self, out: &mut Vec<u8>, link: Link) {
        let mut synced = Vec::with_capacity(2 * varint::MAX_LEN);
        varint::put(&mut synced, link.synced.0);
        varint::put(&mut synced, link.synced.1);
        self.append(out, HEADER_LEN as u64, link.end, &[&synced]);
    }

    #[inline(always)]
    fn put_checksum(self, record: &mut [u8], offset: u64) {
        let crc = crc32c_append(super::position_crc(self.tag, offset), &record[4..]);
        record[..4].copy_from_slice(&crc.to_le_bytes());
    }

    /// Encrypts encoded records that begin at `offset`.
    #[inline]
    pub(crate) fn encrypt(self, key: &LogKey, offset: u64, records: &mut [u8]) {
        self.each(records, offset, |record, offset, header| {
            key.cipher.encrypt(
                Nonce::at(offset),
                &header.synced.to_le_bytes(),
                &mut record[header.header_len..],
            );
            self.put_checksum(record, offset);
        });
    }

    /// Calls `each` with every record in `records`, its offset in the log, and its header.
    fn each(self, mut records: &mut [u8], mut offset: u64, each: impl Fn(&mut [u8], u64, RecordHeader)) {
        while !records.is_empty() {
            let header =
                RecordHeader::parse(records, self.tag).expect("these records were encoded for this log");
            let (record, rest) = records.split_at_mut(header.header_len + header.len);
            each(record, offset, header);
            (offset, records) = (offset + record.len() as u64, rest);
        }
    }
}

/// Appends encoded records to the file of an encrypted log, which ends at `offset`. They are encrypted in
/// place, because a map of the file must never hold a plain byte. After an error they are as before, so
/// another attempt writes the same bytes.
pub(crate) fn append_encrypted(
    file: &dyn WritableFile,
    key: &LogKey,
    offset: u64,
    records: &mut [u8],
) -> io::Result<()> {
    let framing = Framing { tag: key.tag, is_encrypted: true };
    framing.encrypt(key, offset, records);
    file.append(records).inspect_err(|_| {
        framing.each(records, offset, |record, offset, header| {
            let opened = key.cipher.decrypt(
                Nonce::at(offset),
                &header.synced.to_le_bytes(),
                &mut record[header.header_len..],
            );
            assert!(opened.is_some(), "a record has changed in memory");
        });
    })
}

/// Appends a record of log `number`, which is not encrypted. See [`Framing::append`].
#[cfg(any(test, feature = "testing"))]
pub(crate) fn append_record(
    out: &mut Vec<u8>,
    number: u64,
    offset: u64,
    synced: u64,
    payload_parts: &[&[u8]],
) {
    Framing::of(number, false).append(out, offset, synced, payload_parts);
}

/// A segment of the write-ahead log that is built in memory, and then written at once.
pub(crate) struct WholeSegment {
    bytes: Vec<u8>,
    framing: Framing,
    key: Option<LogKey>,
}

impl WholeSegment {
    pub(crate) fn new(header: &LogHeader, keys: &Keys) -> io::Result<WholeSegment> {
        let (bytes, key) = begin_log(header, segment_features(false), keys)?;
        Ok(WholeSegment { bytes: bytes.to_vec(), framing: Framing::of(header.number, key.is_some()), key })
    }

    pub(crate) fn push(&mut self, payload: &[u8]) {
        let offset = self.bytes.len() as u64;
        self.framing.append(&mut self.bytes, offset, HEADER_LEN as u64, &[payload]);
    }

    pub(crate) fn bytes_so_far(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        if let Some(key) = &self.key {
            self.framing.encrypt(key, HEADER_LEN as u64, &mut self.bytes[HEADER_LEN..]);
        }
        self.bytes
    }
}
