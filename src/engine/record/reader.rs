//! [`LogReader`]: reads a log from front to back and decides whether it ends cleanly, with a torn tail or
//! with corruption.
//!
//! It keeps one window of the file in memory. It loads a record that is larger than the window only after it
//! has verified the checksum piece by piece. So a damaged length costs time but no memory.

use super::header::{Decoded, RawHeader};
use super::{HEADER_LEN, LogHeader, LogKind};
use super::{MAX_PAYLOAD_LEN, MAX_RECORD_HEADER_LEN, MIN_RECORD_HEADER_LEN};
use crate::encryption::{Cipher, KeyId, Keys, Nonce, TAG_LEN};
use crate::options::Recovery;
use crate::{Error, Result};
use esker_table::codec::checksum::crc32c_append;
use esker_table::codec::varint::Reader;
use esker_table::{ByteSource, Slice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How much of the file is read at a time.
const WINDOW: usize = 1 << 20;

/// The first read of a reader, which may need only the header or one record. Later reads double.
const FIRST_WINDOW: usize = 16 << 10;

/// Limits the search for records among damaged bytes. A search through `n` bytes gives up after it has
/// checksummed about `SEARCH_FACTOR * n` bytes. Ordinary data needs far less. The limit bounds the cost of
/// crafted input.
const SEARCH_FACTOR: u64 = 16;

/// What the caller knows about a log before reading it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expect {
    pub(crate) kind: LogKind,
    /// The number in the file's name.
    pub(crate) number: u64,
    pub(crate) recovery: Recovery,
    /// The offset up to which the log is known to be synced. It is corruption if the log is damaged or ends
    /// before this offset. `u64::MAX` means that the whole log was synced, but its length is unknown.
    pub(crate) synced: u64,
}

/// An intact record.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// The offset of its first byte.
    pub(crate) offset: u64,
    /// The offset after its last byte.
    pub(crate) end: u64,
    pub(crate) payload: Slice,
    /// The offset up to which the log was synced when the record was written. In a link record, this field
    /// instead holds the offset at which the previous log ends.
    pub(crate) synced: u64,
}

impl Record {
    /// Decodes the record as a link, or returns `None` if it is not one. A link is the first record of its
    /// log, and its `synced` is larger than its own offset. No other record can have such a value.
    pub(crate) fn link(&self) -> Option<Link> {
        let is_link = self.offset == HEADER_LEN as u64 && self.synced > self.offset;
        is_link.then(|| {
            let mut reader = Reader::new(&self.payload);
            let mut number = || reader.varint().unwrap_or(0);
            Link { end: self.synced, synced: (number(), number()) }
        })
    }

    /// Whether the record carries data. Links do not. Neither do empty records, which only state how far the
    /// log was synced.
    pub(crate) fn is_commit(&self) -> bool {
        !self.payload.is_empty() && self.link().is_none()
    }
}

/// What the first record of a log states about the logs before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// Where the records of the previous log end.
    pub(crate) end: u64,
    /// The number of an earlier log, and an offset in it. When the link was written, that log was synced up
    /// to there, and all needed logs before it were synced completely.
    pub(crate) synced: (u64, u64),
}

/// How a log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogEnd {
    /// The last record is followed by the end of the file, or only by zeros.
    Clean,
    /// The log ends with bytes that are not a valid record, and nothing proves that they were synced. A crash
    /// during unsynced writes can leave such bytes.
    Torn {
        /// The offset at which the torn tail begins. 0 if not even the header was durable.
        offset: u64,
        /// The length of the torn tail, up to the end of the file.
        bytes: u64,
        /// The number of intact records in the torn tail. They cannot be used, because earlier data is lost.
        records: u64,
    },
}

/// Reads a log from front to back.
pub(crate) struct LogReader {
    source: Arc<dyn ByteSource>,
    /// How many bytes of the file count.
    len: u64,
    /// The part of the file that is in memory: its offset and its bytes.
    window: (u64, Slice),
    /// How many bytes the next read takes.
    ahead: usize,
    path: PathBuf,
    expect: Expect,
    /// The [tag](super::tag) of the expected log.
    tag: u32,
    header: Option<Decoded>,
    /// Whether the store is encrypted. Without its header, nothing in a log can then be trusted.
    needs_header: bool,
    /// The offset of the next record, or the end of the records.
    at: u64,
    end: Option<LogEnd>,
}

impl LogReader {
    /// Reads and checks the header.
    ///
    /// # Errors
    /// `Corruption` if the header belongs to another log. Also if the header is damaged, and either it was
    /// durable or the recovery mode tolerates no damage. `Unsupported` if the log is from a newer version.
    /// `WrongKey`, `Io`.
    pub(crate) fn open(
        source: Arc<dyn ByteSource>,
        path: &Path,
        expect: Expect,
        keys: &Keys,
    ) -> Result<LogReader> {
        LogReader::open_up_to(source, path, expect, keys, u64::MAX)
    }

    /// Like [`open`](LogReader::open), but treats the file as if it had at most `len` bytes.
    pub(crate) fn open_up_to(
        source: Arc<dyn ByteSource>,
        path: &Path,
        expect: Expect,
        keys: &Keys,
        len: u64,
    ) -> Result<LogReader> {
        let mut reader = LogReader::unread(source, path, expect, len).with_header(keys)?;
        if reader.header.is_none() {
            reader.at = 0;
            reader.end = Some(reader.judge("its header is damaged")?);
        }
        Ok(reader)
    }

    /// Creates a reader that starts at `offset`, which must be where a record begins or where the records
    /// end. It reads nothing after `expect.synced`, and the header only if there are `keys`. Without them,
    /// encrypted payloads stay as they are.
    ///
    /// # Errors
    /// `Corruption` if the file ends before `offset`.
    pub(crate) fn resume(
        source: Arc<dyn ByteSource>,
        path: &Path,
        expect: Expect,
        keys: &Keys,
        offset: u64,
    ) -> Result<LogReader> {
        let reader = LogReader::unread(source, path, expect, expect.synced.max(offset)).skipped_to(offset)?;
        if keys.is_encrypted() { reader.with_header(keys) } else { Ok(reader) }
    }

    /// Goes on at `offset`, which an earlier reader of this log has reached.
    ///
    /// # Errors
    /// `Corruption` if the file ends before `offset`.
    pub(crate) fn skipped_to(self, offset: u64) -> Result<LogReader> {
        if self.len < offset {
            return Err(self.corruption(self.len, format!("the file ends here, but it had {offset} bytes")));
        }
        Ok(LogReader { at: offset, ..self })
    }

    /// A reader of the first `len` bytes. The next record is the first after the header.
    pub(super) fn unread(source: Arc<dyn ByteSource>, path: &Path, expect: Expect, len: u64) -> LogReader {
        LogReader {
            len: len.min(source.len()),
            source,
            window: (0, Slice::new()),
            ahead: FIRST_WINDOW,
            path: path.to_owned(),
            tag: super::tag(expect.number),
            expect,
            header: None,
            needs_header: false,
            at: HEADER_LEN as u64,
            end: None,
        }
    }

    /// The log's header. `None` if it is damaged. After [`open`](LogReader::open), this means that the
    /// creation of the log was interrupted, and that it has no records.
    pub(crate) fn header(&self) -> Option<&LogHeader> {
        self.header.as_ref().map(|decoded| &decoded.header)
    }

    /// The data key of the log, if its header is intact.
    pub(crate) fn key(&self) -> Option<KeyId> {
        self.header.as_ref().map(|decoded| decoded.key)
    }

    /// Whether the log uses a feature that this version of Esker can read but not write.
    pub(crate) fn is_read_only(&self) -> bool {
        self.header.as_ref().is_some_and(|decoded| decoded.is_read_only)
    }

    /// The offset of the next record. After the last one, the end of the records.
    pub(crate) fn offset(&self) -> u64 {
        self.at
    }

    /// The length of the file.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Sets the offset of the next record.
    pub(super) fn move_to(&mut self, offset: u64) {
        self.at = offset;
    }

    /// How the log ends. Valid after [`next`](LogReader::next) has returned `None`.
    pub(crate) fn outcome(&self) -> LogEnd {
        self.end.unwrap_or(LogEnd::Clean)
    }

    /// The next record, or `None` at the end.
    ///
    /// # Errors
    /// `Corruption` for damage in the synced part, or for any damage if the recovery mode demands it. `Io`.
    pub(crate) fn next(&mut self) -> Result<Option<Record>> {
        if self.end.is_some() {
            return Ok(None);
        }
        if self.at == self.len {
            self.check_complete()?;
            self.end = Some(LogEnd::Clean);
            return Ok(None);
        }
        let record = self.next_intact()?;
        if record.is_none() {
            self.end = Some(self.judge("a record is damaged")?);
        }
        Ok(record)
    }

    /// The next record, if its checksum is right. Does not judge what is there otherwise.
    ///
    /// # Errors
    /// `Corruption` if it is not authentic, which no crash explains. `Io`.
    pub(crate) fn next_intact(&mut self) -> Result<Option<Record>> {
        let stored = if self.at < self.len { self.record_at(self.at, &mut { u64::MAX })? } else { None };
        let Some(stored) = stored else { return Ok(None) };
        let forged = || self.corruption(self.at, "this record is not what the store has written".to_owned());
        let record = self.opened(stored)?.ok_or_else(forged)?;
        self.at = record.end;
        Ok(Some(record))
    }

    /// Reads the header and compares it with what the caller expects. Continues without one if it is damaged.
    pub(super) fn with_header(mut self, keys: &Keys) -> Result<LogReader> {
        let bytes = if self.len < HEADER_LEN as u64 { Slice::new() } else { self.bytes(0, HEADER_LEN)? };
        let Expect { kind, number, .. } = self.expect;
        let header =
            RawHeader::intact(&bytes).map(|raw| raw.decode(&self.path, kind, number, keys)).transpose()?;
        Ok(LogReader { header, needs_header: keys.is_encrypted(), ..self })
    }

    /// The record at `offset` as it is stored, if there is one. Subtracts the cost of the checksum from
    /// `budget`, and returns `None` when the budget is used up.
    pub(super) fn record_at(&mut self, offset: u64, budget: &mut u64) -> Result<Option<Record>> {
        let rest = self.len - offset;
        let header = self.bytes(offset, rest.min(MAX_RECORD_HEADER_LEN as u64) as usize)?;
        let Some(RecordHeader { crc, header_len, len, synced }) = RecordHeader::parse(&header, self.tag)
        else {
            return Ok(None);
        };
        if len > MAX_PAYLOAD_LEN + TAG_LEN || len as u64 > rest - header_len as u64 {
            return Ok(None);
        }
        if *budget < len as u64 {
            *budget = 0;
            return Ok(None);
        }
        *budget -= len as u64;
        let position = super::position_crc(self.tag, offset);
        let mut actual = crc32c_append(position, &header[4..header_len]);
        let payload_at = offset + header_len as u64;
        let end = payload_at + len as u64;
        let mut done = 0;
        while done < len {
            let piece = self.bytes(payload_at + done as u64, (len - done).min(WINDOW))?;
            actual = crc32c_append(actual, &piece);
            done += piece.len();
            if done == len && piece.len() == len {
                return Ok((actual == crc).then(|| Record { offset, end, payload: piece, synced }));
            }
        }
        if actual != crc {
            return Ok(None);
        }
        // The record is empty or larger than the window. Its checksum is correct, so its length is too.
        let payload = if len == 0 { Slice::new() } else { self.read(payload_at, len)? };
        Ok(Some(Record { offset, end, payload, synced }))
    }

    /// Decrypts and unpacks a stored record. `None` if it is not authentic.
    pub(super) fn opened(&self, stored: Record) -> Result<Option<Record>> {
        let payload = match &self.header {
            Some(Decoded { cipher: Some(cipher), .. }) => decrypted(cipher, &stored),
            None if self.needs_header => None,
            _ => Some(stored.payload),
        };
        let Some(mut payload) = payload else { return Ok(None) };
        if self.expect.kind == LogKind::Wal {
            payload = super::packed::unpack(payload).map_err(|error| Error::io(&self.path, "read", error))?;
        }
        Ok(Some(Record { payload, ..stored }))
    }

    /// Classifies the rest of the file as a clean end, a torn tail or corruption. Called when there is no
    /// valid record at `self.at`.
    fn judge(&mut self, what: &str) -> Result<LogEnd> {
        let (offset, len) = (self.at, self.len);
        if self.only_zeros(offset)? && (offset > 0 || self.expect.synced == 0) {
            self.check_complete()?;
            return Ok(LogEnd::Clean);
        }
        if offset < self.expect.synced {
            return Err(self.corruption(offset, format!("{what}, and the log was synced beyond it")));
        }
        let mut records = 0;
        let mut budget = SEARCH_FACTOR * (len - offset) + WINDOW as u64;
        let mut at = offset + 1;
        while let Some(found) = self.search(at, &mut budget)? {
            if found.synced > offset {
                let what = format!("{what}, but a later one at {} proves that it was synced", found.offset);
                return Err(self.corruption(offset, what));
            }
            records += 1;
            at = found.end;
        }
        if budget == 0 {
            let what = format!("{what}, and what follows looks like records without end");
            return Err(self.corruption(offset, what));
        }
        if self.expect.recovery == Recovery::Absolute {
            let why = "it was never synced, so opening without absolute recovery keeps what is before";
            return Err(self.corruption(offset, format!("{what}; {why}")));
        }
        Ok(LogEnd::Torn { offset, bytes: len - offset, records })
    }

    /// Fails if the records end cleanly but too early: before the offset up to which the log is known to be
    /// synced.
    fn check_complete(&self) -> Result<()> {
        if self.expect.synced != u64::MAX && self.at < self.expect.synced {
            let what = format!("the records end here, but the log was synced up to {}", self.expect.synced);
            return Err(self.corruption(self.at, what));
        }
        Ok(())
    }

    /// The first record that begins at or after `from`. `None` if there is none, or if `budget` is used up
    /// first.
    pub(super) fn search(&mut self, from: u64, budget: &mut u64) -> Result<Option<Record>> {
        let tag = self.tag.to_le_bytes();
        let mut at = from;
        while *budget > 0 && self.len.saturating_sub(at) >= MIN_RECORD_HEADER_LEN as u64 {
            let len = (self.len - at).min(WINDOW as u64) as usize;
            let piece = self.bytes(at, len)?;
            let candidates = len - MIN_RECORD_HEADER_LEN + 1;
            for i in 0..candidates {
                if piece[i + TAG_AT..i + TAG_AT + 4] == tag {
                    if let Some(record) = self.record_at(at + i as u64, budget)? {
                        return Ok(Some(record));
                    }
                    if *budget == 0 {
                        return Ok(None);
                    }
                }
            }
            at += candidates as u64;
        }
        Ok(None)
    }

    pub(super) fn only_zeros(&mut self, from: u64) -> Result<bool> {
        let mut at = from;
        while at < self.len {
            let piece = self.bytes(at, (self.len - at).min(WINDOW as u64) as usize)?;
            if piece.iter().any(|&b| b != 0) {
                return Ok(false);
            }
            at += piece.len() as u64;
        }
        Ok(true)
    }

    /// Returns `len` bytes at `offset` from the window, and moves the window if necessary. `len` must be at
    /// most [`WINDOW`].
    fn bytes(&mut self, offset: u64, len: usize) -> Result<Slice> {
        let (at, bytes) = &self.window;
        if offset < *at || offset + len as u64 > at + bytes.len() as u64 {
            let take = (self.len - offset).min(self.ahead as u64) as usize;
            self.ahead = (2 * self.ahead).min(WINDOW);
            let bytes = match self.source.read(offset, take.max(len)) {
                // The zeros after the records of an active log may have been truncated since the file was
                // opened.
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof && take > len => {
                    self.read(offset, len)?
                }
                read => read.map_err(|e| Error::io(&self.path, "read", e))?,
            };
            self.window = (offset, bytes);
        }
        let start = (offset - self.window.0) as usize;
        Ok(self.window.1.slice(start..start + len))
    }

    fn read(&self, offset: u64, len: usize) -> Result<Slice> {
        self.source.read(offset, len).map_err(|e| Error::io(&self.path, "read", e))
    }

    fn corruption(&self, offset: u64, what: String) -> Error {
        Error::corruption(&self.path, offset, what)
    }
}

impl std::fmt::Debug for LogReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogReader").field("path", &self.path).field("at", &self.at).finish_non_exhaustive()
    }
}

fn decrypted(cipher: &Cipher, stored: &Record) -> Option<Slice> {
    let mut bytes = stored.payload.to_vec();
    let len = cipher.decrypt(Nonce::at(stored.offset), &stored.synced.to_le_bytes(), &mut bytes)?.len();
    bytes.truncate(len);
    Some(bytes.into())
}

/// The offset of the tag in a record.
const TAG_AT: usize = 4;

/// The part of a record before its payload.
pub(super) struct RecordHeader {
    crc: u32,
    pub(super) header_len: usize,
    /// The length of the payload.
    pub(super) len: usize,
    pub(super) synced: u64,
}

impl RecordHeader {
    /// Parses the beginning of a record. `None` if its tag is not `expected`.
    pub(super) fn parse(bytes: &[u8], expected: u32) -> Option<RecordHeader> {
        let mut reader = Reader::new(bytes);
        let (crc, tag) = (reader.u32()?, reader.u32()?);
        if tag != expected {
            return None;
        }
        let (len, synced) = (usize::try_from(reader.varint()?).ok()?, reader.varint()?);
        Some(RecordHeader { crc, header_len: bytes.len() - reader.rest().len(), len, synced })
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
