//! [`LogBuffer`]: the records that are appended and not yet written.

use super::lease::{Lease, Place, fill_encoded};
use super::log_index::{LogIndex, SPACING};
use crate::batch::{Ops, PayloadHeader};
use crate::fs::LONG_RECORD;
use crate::record::{Framing, HEADER_LEN, Link, MAX_RECORD_HEADER_LEN};
use crate::wal::{LogPlace, Lsn};
use esker_table::SeqNo;
use std::collections::VecDeque;
use std::io;

/// The initial capacity of a buffer, in bytes. It holds the records of a few small puts.
pub(crate) const FIRST_BUFFER: usize = 4 << 10;

/// A buffer with a larger capacity than this, in bytes, is freed after use. If half of it was used, the limit
/// is `KEEP_BUSY_BUFFER`, because long values seldom come alone.
pub(crate) const KEEP_BUFFER: usize = 1 << 20;
const KEEP_BUSY_BUFFER: usize = 4 << 20;

/// More bytes than a record has besides the operations of its commit.
const RECORD_OVERHEAD: usize = 256;

/// Empties a buffer whose records are written.
pub(crate) fn clear_for_reuse(records: &mut Vec<u8>) {
    if records.capacity() > (2 * records.len()).clamp(KEEP_BUFFER, KEEP_BUSY_BUFFER) {
        *records = Vec::with_capacity(FIRST_BUFFER);
    }
    records.clear();
}

/// Where the records that were written in place end.
pub(crate) struct LeaseEnd {
    pub(crate) lsn: Lsn,
    /// The first sequence number of the last of them.
    pub(crate) seqno: SeqNo,
}

/// Records that were appended to the log and not yet written. Belongs to the commit state.
// The fields that each commit writes come first, next to those of the commit state.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct LogBuffer {
    /// The offset of the next record in this segment.
    pub(crate) offset: u64,
    /// The end of the log.
    pub(crate) appended: Lsn,
    /// The last sequence number that has a record, or 0 if none was appended since the store was opened.
    pub(crate) logged: SeqNo,
    /// The first sequence number of the last commit that has got a [`Place`].
    pub(crate) last_placed: SeqNo,
    /// The segment that records are appended to. Its file may not exist yet.
    pub(crate) segment: u64,
    framing: Framing,
    /// Whether the next commit must plan a [timed sync](crate::write::timed_sync).
    pub(crate) plans_sync: bool,
    /// The offset after the segment's link. The link is the first record, and describes the end of the
    /// previous segment.
    begin: u64,
    /// How far the log is synced, as a segment number and an offset. All older segments that recovery needs
    /// are synced too. The segment may be older than `segment`.
    pub(crate) synced: (u64, u64),
    /// Records of this segment that no thread has taken for writing yet.
    pub(crate) records: Vec<u8>,
    /// While this is set and `records` is empty, short records are written in place.
    pub(crate) lease: Option<Lease>,
    /// The unwritten records of closed segments, each with its segment number.
    pub(crate) closed: VecDeque<(u64, Vec<u8>)>,
    /// The number of the next segment, if it is prepared or being prepared. Once this is set, only that
    /// segment may follow the current one.
    pub(crate) next: Option<u64>,
    pub(crate) index: LogIndex,
}

impl LogBuffer {
    /// For a log that is durable up to `offset` in `segment`.
    pub(crate) fn new((segment, offset): LogPlace, is_encrypted: bool) -> LogBuffer {
        LogBuffer {
            segment,
            framing: Framing::of(segment, is_encrypted),
            plans_sync: false,
            offset,
            begin: HEADER_LEN as u64,
            synced: (segment, offset),
            records: Vec::with_capacity(FIRST_BUFFER),
            lease: None,
            appended: 0,
            closed: VecDeque::new(),
            next: None,
            logged: 0,
            last_placed: 0,
            index: LogIndex::new(),
        }
    }

    /// The place of the next record.
    pub(crate) fn end(&self) -> LogPlace {
        (self.segment, self.offset)
    }

    /// The number of bytes that are not written yet.
    pub(crate) fn unwritten(&self) -> usize {
        self.records.len() + self.closed.iter().map(|(_, bytes)| bytes.len()).sum::<usize>()
    }

    /// Whether a record with `payload_len` bytes of payload would make the segment longer than
    /// `segment_bytes`. A segment without records is never full.
    pub(crate) fn is_full(&self, payload_len: usize, segment_bytes: u64) -> bool {
        let end = self.offset + (MAX_RECORD_HEADER_LEN + payload_len) as u64;
        self.holds_records() && end > segment_bytes
    }

    /// Whether the segment has records besides its link. A segment without such records never counts as full,
    /// because a new segment would have no more room.
    pub(crate) fn holds_records(&self) -> bool {
        self.offset > self.begin
    }

    /// Closes the segment and begins the next one. Calls `number` for a new segment number, unless the next
    /// segment is already prepared. The new segment begins with the link, which describes the end of the
    /// closed one.
    pub(crate) fn rotate(&mut self, number: impl FnOnce() -> u64) {
        let link = Link { end: self.offset, synced: self.synced };
        debug_assert!(link.end <= u64::from(u32::MAX), "a segment is longer than its link can say");
        let records = std::mem::replace(&mut self.records, Vec::with_capacity(FIRST_BUFFER));
        self.closed.push_back((self.segment, records));
        self.segment = self.next.take().unwrap_or_else(number);
        self.framing = Framing::of(self.segment, self.framing.is_encrypted);
        self.framing.append_link(&mut self.records, link);
        self.begin = (HEADER_LEN + self.records.len()) as u64;
        self.appended += self.records.len() as u64;
        self.offset = self.begin;
    }

    /// Makes room for a payload of `len` bytes, so that appending it does not allocate.
    #[inline]
    pub(crate) fn try_reserve(&mut self, len: usize) -> io::Result<()> {
        Ok(self.records.try_reserve(len + RECORD_OVERHEAD)?)
    }

    /// Appends one commit as one record. `millis` is its time, if it carries one.
    #[inline(always)]
    pub(crate) fn append(&mut self, (first_seqno, millis): (SeqNo, Option<u64>), ops: &Ops<'_>) {
        let mut header = PayloadHeader::dated(millis, first_seqno, ops.count());
        header.with_ops(ops, |parts| self.append_payload(parts));
    }

    /// Moves the end of the log past a commit, if its record can be written in place. The caller must fill
    /// the place before it publishes the commit.
    #[inline(always)]
    pub(crate) fn take_place(
        &mut self,
        (first_seqno, millis): (SeqNo, Option<u64>),
        ops: &Ops<'_>,
    ) -> Option<Place> {
        let header = PayloadHeader::dated(millis, first_seqno, ops.count());
        let payload_len = header.bytes().len() + ops.encoded_len();
        // After a rotation, `records` has the link.
        let lease = self.lease.as_ref().filter(|_| self.records.is_empty() && payload_len < LONG_RECORD)?;
        let synced = u32::try_from(self.synced_offset()).ok()?;
        let (start, len) = (self.offset, self.framing.record_len(synced, payload_len) as u64);
        let segment = lease.reaching(start + len)?.clone();
        self.offset += len;
        self.appended += len;
        self.last_placed = first_seqno;
        Some(Place { segment, offsets: start..self.offset, framing: self.framing, synced, header })
    }

    /// Notes that the last record, which begins at `start`, is a commit that stays.
    #[inline(always)]
    pub(crate) fn note_commit(&mut self, start: u64, last_seqno: SeqNo) {
        self.logged = last_seqno;
        if start / SPACING != self.offset / SPACING {
            self.index.add(last_seqno + 1, self.end());
        }
    }

    /// Returns the offset of the next record, which may have to be [taken back](Self::take_back).
    pub(crate) fn mark_end(&mut self) -> u64 {
        // That closes an encrypted segment, and a link can only describe a segment that has a record.
        if self.framing.is_encrypted && self.offset == HEADER_LEN as u64 {
            self.append_payload(&[]);
        }
        self.offset
    }

    /// Removes what was appended after `mark`, and could not be written.
    #[cold]
    pub(crate) fn take_back(&mut self, mark: u64, number: impl FnOnce() -> u64) {
        let len = self.offset - mark;
        self.records.truncate(self.records.len() - len as usize);
        self.offset -= len;
        self.appended -= len;
        // The offset is a record's nonce, so no other record may be encrypted there.
        if self.framing.is_encrypted {
            self.rotate(number);
        }
    }

    /// Gives out no more places.
    pub(crate) fn end_lease(&mut self) -> LeaseEnd {
        self.lease = None;
        LeaseEnd { lsn: self.appended - self.unwritten() as u64, seqno: self.last_placed }
    }

    /// Puts a lease in force, if all unwritten records fit into its pages. Writes them there, and returns
    /// their length.
    pub(crate) fn begin_lease(&mut self, lease: &Lease) -> Option<usize> {
        let segment = lease.reaching(self.offset).filter(|segment| segment.number() == self.segment)?;
        let len = self.records.len();
        fill_encoded(segment, self.framing, segment.len()..self.offset, &mut self.records);
        segment.advance(len as u64);
        self.records.clear();
        self.lease = Some(lease.clone());
        Some(len)
    }

    /// How far this segment is synced.
    fn synced_offset(&self) -> u64 {
        if self.synced.0 == self.segment { self.synced.1 } else { HEADER_LEN as u64 }
    }

    /// Appends a record. A record without payload only states how far the log was synced before it.
    pub(crate) fn append_payload(&mut self, parts: &[&[u8]]) -> Lsn {
        let before = self.records.len();
        let synced = self.synced_offset();
        self.framing.append(&mut self.records, self.offset, synced, parts);
        let len = (self.records.len() - before) as u64;
        self.offset += len;
        self.appended += len;
        self.appended
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::encryption::Keys;
    use crate::record::{LogHeader, LogKind, Salvage, encode_header};
    use esker_table::BlockSource;
    use std::path::Path;
    use std::sync::Arc;

    #[test]
    fn a_sync_that_ended_after_its_segment_was_left_is_claimed_by_the_next_link() {
        // The link at the start of the current segment.
        let link = |buffer: &LogBuffer| {
            let header =
                LogHeader { kind: LogKind::Wal, number: buffer.segment, previous: 1, previous_end: 0 };
            let bytes = [&encode_header(&header)[..], &buffer.records].concat();
            let source = Arc::clone(BlockSource::from_memory(bytes).bytes());
            let mut salvage =
                Salvage::open(source, Path::new("log"), LogKind::Wal, buffer.segment, &Keys::NONE).unwrap();
            salvage.next().unwrap().unwrap().link().unwrap()
        };
        let mut buffer = LogBuffer::new((1, HEADER_LEN as u64), false);
        buffer.append_payload(&[b"first"]);
        let first = buffer.offset;
        buffer.rotate(|| 2);
        assert_eq!(link(&buffer), Link { end: first, synced: (1, HEADER_LEN as u64) });
        assert!(!buffer.is_full(100, 10), "a segment that has a link alone has room for any record");
        buffer.append_payload(&[b"second"]);
        assert!(buffer.is_full(100, 10));
        // A sync of the previous segment ends now. Records in the current segment must not claim that a part
        // of it is synced.
        buffer.synced = (1, first);
        assert_eq!(buffer.synced_offset(), HEADER_LEN as u64);
        let second = buffer.offset;
        buffer.rotate(|| 3);
        assert_eq!(link(&buffer), Link { end: second, synced: (1, first) });
        buffer.synced = (3, buffer.offset);
        assert_eq!(buffer.synced_offset(), buffer.offset);
    }
}
