//! The write-ahead log, from the buffer in memory to the device. Commits are grouped without timers.
//!
//! A record takes three steps. Each step has a lock of its own, so a slow step does not block a faster one:
//!
//! 1. *Append*, under the commit lock: the record is encoded into a buffer in memory ([`LogBuffer`]).
//! 2. *Write*, under the writer's lock ([`LogWriter`]): a thread that needs its record handed to the operating system
//!    writes the whole buffer with one call, including the records of other threads. Threads that were waiting for the lock
//!    then find that their records are already written.
//! 3. *Sync*, one thread at a time ([`SyncTurn`]): a thread that needs its record on the device syncs everything written
//!    so far. Threads that arrive during a sync form the next group. So the speed of the device determines the size of
//!    the groups.
//!
//! A pause before each sync, syncs in parallel and direct I/O do not make synced writes faster.
//!
//! A position in the log ([`Lsn`]) counts the bytes of records over all segments, and only grows. For segment rotation, see
//! [`super::rotation`].
//!
//! Locks are taken in this order: the sync lock (`SyncTurn`), the writer's lock, the lock on the prepared next segment, the
//! commit lock. A thread may take the MANIFEST's lock while it holds the writer's lock or the next segment's lock, but
//! never while it holds the commit lock.

use super::batch::{Ops, PayloadHeader};
use super::committer::Committer;
use super::signposts::{SPACING, Signposts};
use crate::error::{Error, Result};
use crate::options::{Durability, TableIo};
use crate::record::{self, HEADER_LEN, Link, MAX_RECORD_HEADER_LEN};
use crate::sync::{AtomicU64, Condvar, Mutex, Ordering, lock, std_lock, try_lock, wait};
use crate::wal::{Place, Segment};
use esker_table::SeqNo;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// A position in the log: the number of bytes appended before it since the store was opened, over all segments.
pub(crate) type Lsn = u64;

/// The initial capacity of a buffer, in bytes. It holds the records of a few small puts.
const FIRST_BUFFER: usize = 4 << 10;

/// A buffer with a larger capacity than this, in bytes, is freed after use.
const KEEP_BUFFER: usize = 1 << 20;

/// The log of an open store, without its [buffer](LogBuffer), which the commit lock protects.
pub(crate) struct Log {
    /// `None` if the store is open read-only.
    pub(super) writer: Option<Mutex<LogWriter>>,
    /// Everything before this position was written to the operating system.
    pub(super) written: AtomicU64,
    /// Everything before this position is on the device.
    pub(super) synced: AtomicU64,
    sync_turn: SyncTurn,
    /// The next segment, if background work has prepared it.
    pub(super) next: Mutex<Option<Segment>>,
    /// Whether background work should check if the next segment must be prepared.
    pub(crate) wants_rotation: AtomicBool,
    /// Closed segments that are still on disk, and their lengths. No other lock is taken under this one.
    pub(super) closed: std::sync::Mutex<BTreeMap<u64, u64>>,
    /// Closed segments whose files still have preallocated zeros after their records. No other lock is taken under this one.
    pub(super) untrimmed: std::sync::Mutex<Vec<Arc<Segment>>>,
    pub(super) io: TableIo,
    /// Whether the store keeps changes for a subscription. If so, new segments have a flag for this in their header, and
    /// flushes sync the log.
    pub(crate) keeps_changes: AtomicBool,
    /// Whether a keyspace with a log has got an unlogged write since the store was opened.
    pub(crate) is_bypassed: AtomicBool,
}

impl Log {
    /// Creates a log that appends to `segment`, which must be new and empty. If `segment` is `None`, the log is read-only.
    /// `closed` maps the numbers of the older segments on disk to their lengths.
    pub(crate) fn new(segment: Option<Segment>, closed: BTreeMap<u64, u64>, io: TableIo) -> Log {
        let writer = |segment| LogWriter {
            segment: Arc::new(segment),
            unsynced: Vec::new(),
            spare: Vec::with_capacity(FIRST_BUFFER),
            unwritten: VecDeque::new(),
            unwritten_end: 0,
        };
        Log {
            writer: segment.map(|segment| Mutex::new(writer(segment))),
            written: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            sync_turn: SyncTurn::default(),
            next: Mutex::new(None),
            wants_rotation: AtomicBool::new(true),
            closed: std::sync::Mutex::new(closed),
            untrimmed: std::sync::Mutex::default(),
            io,
            keeps_changes: AtomicBool::new(false),
            is_bypassed: AtomicBool::new(false),
        }
    }

    /// Returns the number of the segment that is being written, and how many of its bytes are written. `None` if the log is
    /// read-only.
    pub(crate) fn written_end(&self) -> Option<(u64, u64)> {
        let writer = lock(self.writer.as_ref()?);
        Some((writer.segment.number(), writer.segment.len()))
    }

    /// The closed segments that are still on disk, and their lengths.
    pub(crate) fn closed_segments(&self) -> BTreeMap<u64, u64> {
        std_lock(&self.closed).clone()
    }
}

/// Records that were appended to the log and not yet written. Belongs to the commit state.
#[derive(Debug)]
pub(super) struct LogBuffer {
    /// The segment that records are appended to. Its file may not exist yet.
    pub(crate) segment: u64,
    /// The offset of the next record in this segment.
    pub(crate) offset: u64,
    /// The offset after the segment's link. The link is the first record, and describes the end of the previous segment.
    begin: u64,
    /// How far the log is synced, as a segment number and an offset. All older segments that recovery needs are synced too.
    /// The segment may be older than `segment`.
    pub(crate) synced: (u64, u64),
    /// Records of this segment that no thread has taken for writing yet.
    records: Vec<u8>,
    /// The end of the log.
    pub(crate) appended: Lsn,
    /// The unwritten records of closed segments, each with its segment number.
    closed: VecDeque<(u64, Vec<u8>)>,
    /// The number of the next segment, if it is prepared or being prepared. Once this is set, only that segment may follow
    /// the current one.
    pub(super) next: Option<u64>,
    /// Whether this segment and all later ones are [marked](record::segment_features), so that they may hold merge operands
    /// and entries with an expiry.
    pub(super) is_marked: bool,
    /// Whether this segment and all later ones may hold commits that carry [their time](record::with_times).
    pub(super) has_times: bool,
    /// The last sequence number that has a record, or 0 if none was appended since the store was opened.
    logged: SeqNo,
    signposts: Signposts,
}

impl LogBuffer {
    pub(crate) fn new(segment: u64) -> LogBuffer {
        LogBuffer {
            segment,
            offset: HEADER_LEN as u64,
            begin: HEADER_LEN as u64,
            synced: (segment, HEADER_LEN as u64),
            records: Vec::with_capacity(FIRST_BUFFER),
            appended: 0,
            closed: VecDeque::new(),
            next: None,
            is_marked: false,
            has_times: false,
            logged: 0,
            signposts: Signposts::new(),
        }
    }

    /// The place of the next record.
    pub(super) fn end(&self) -> Place {
        (self.segment, self.offset)
    }

    /// The number of bytes that are not written yet.
    pub(crate) fn unwritten(&self) -> usize {
        self.records.len() + self.closed.iter().map(|(_, bytes)| bytes.len()).sum::<usize>()
    }

    /// Whether a record with `payload_len` bytes of payload would make the segment longer than `segment_bytes`. A segment
    /// without records is never full.
    pub(crate) fn is_full(&self, payload_len: usize, segment_bytes: u64) -> bool {
        let end = self.offset + (MAX_RECORD_HEADER_LEN + payload_len) as u64;
        self.holds_records() && end > segment_bytes
    }

    /// Whether the segment is so long that background work should prepare the next one.
    pub(super) fn is_nearly_full(&self, segment_bytes: u64) -> bool {
        self.offset >= segment_bytes / 4 * 3
    }

    /// Whether the segment has records besides its link. A segment without such records never counts as full, because a new
    /// segment would have no more room.
    pub(super) fn holds_records(&self) -> bool {
        self.offset > self.begin
    }

    /// Closes the segment and begins the next one. Calls `number` for a new segment number, unless the next segment is
    /// already prepared. The new segment begins with the link, which describes the end of the closed one.
    pub(crate) fn rotate(&mut self, number: impl FnOnce() -> u64) {
        let link = Link { end: self.offset, synced: self.synced };
        debug_assert!(link.end <= u64::from(u32::MAX), "a segment is longer than its link can say");
        let records = std::mem::replace(&mut self.records, Vec::with_capacity(FIRST_BUFFER));
        self.closed.push_back((self.segment, records));
        self.segment = self.next.take().unwrap_or_else(number);
        record::append_link(&mut self.records, self.segment, link);
        self.begin = (HEADER_LEN + self.records.len()) as u64;
        self.appended += self.records.len() as u64;
        self.offset = self.begin;
    }

    /// Switches to a [marked](record::segment_features) segment, which may hold merge operands and entries with an expiry.
    /// The caller need not wait until the mark is durable: a segment's header is synced before its first record is written.
    #[cold]
    pub(super) fn mark(&mut self, number: impl Fn() -> u64) {
        // The next segment's link can only describe a segment that has a record, so append an empty one.
        if self.offset == HEADER_LEN as u64 {
            self.append_payload(&[]);
        }
        // An already prepared segment may lack the mark, but it must come next. Rotate through it first.
        if self.next.is_some() {
            self.rotate(&number);
        }
        self.rotate(number);
        self.is_marked = true;
    }

    /// Appends one commit as one record. `millis` is its time, if it carries one.
    #[inline(always)]
    pub(crate) fn append(&mut self, millis: Option<u64>, first_seqno: SeqNo, ops: &Ops<'_>) -> Lsn {
        let (mut header, start) = (PayloadHeader::dated(millis, first_seqno, ops.count()), self.offset);
        let lsn = header.with_ops(ops, |parts| self.append_payload(parts));
        self.logged = first_seqno + u64::from(ops.count()) - 1;
        if start / SPACING != self.offset / SPACING {
            self.signposts.add(self.logged + 1, self.end());
        }
        lsn
    }

    /// How far this segment is synced.
    fn synced_offset(&self) -> u64 {
        if self.synced.0 == self.segment { self.synced.1 } else { HEADER_LEN as u64 }
    }

    /// Appends a record. A record without payload only states how far the log was synced before it.
    pub(crate) fn append_payload(&mut self, parts: &[&[u8]]) -> Lsn {
        let before = self.records.len();
        let synced = self.synced_offset();
        record::append_record(&mut self.records, self.segment, self.offset, synced, parts);
        let len = (self.records.len() - before) as u64;
        self.offset += len;
        self.appended += len;
        self.appended
    }
}

/// Lets one thread sync at a time. All waiting threads are woken at the end of each sync, and most then find their
/// records synced. A mutex would wake only one of them, and a running thread could lock the mutex before the woken one.
#[derive(Default)]
struct SyncTurn {
    taken: Mutex<bool>,
    ended: Condvar,
}

/// A guard that gives its holder the exclusive right to sync the log.
struct Turn<'a>(&'a SyncTurn);

impl SyncTurn {
    /// Waits until no other thread is syncing, and returns the guard. Returns `None` if `is_done` becomes true first.
    fn take(&self, is_done: impl Fn() -> bool) -> Option<Turn<'_>> {
        let mut taken = lock(&self.taken);
        loop {
            if is_done() {
                return None;
            }
            if !*taken {
                *taken = true;
                return Some(Turn(self));
            }
            taken = wait(&self.ended, taken);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *lock(&self.0.taken) = false;
        self.0.ended.notify_all();
    }
}

/// The state under the writer's lock.
pub(super) struct LogWriter {
    pub(super) segment: Arc<Segment>,
    /// Closed segments whose ends may still need a sync, oldest first. Recovery may not need all of them.
    pub(super) unsynced: Vec<Arc<Segment>>,
    /// The buffer of the last write, kept for reuse.
    spare: Vec<u8>,
    /// Records that were taken from the log's buffer and not written yet, with their segments, oldest first. After a
    /// write this is empty unless the write failed.
    pub(super) unwritten: VecDeque<(u64, Vec<u8>)>,
    /// The log position at the end of `unwritten`.
    pub(super) unwritten_end: Lsn,
}

impl LogWriter {
    /// Adds records to `unwritten`: first the records in `closed`, then those in `spare`, which belong to segment `number`.
    /// `end` is the log position after them.
    #[cold]
    fn keep(&mut self, closed: VecDeque<(u64, Vec<u8>)>, number: u64, end: Lsn) {
        self.unwritten.extend(closed);
        self.unwritten
            .push_back((number, std::mem::replace(&mut self.spare, Vec::with_capacity(FIRST_BUFFER))));
        self.unwritten_end = end;
    }
}

impl Committer {
    /// Waits until everything up to `lsn` has the requested durability. The caller must hold no lock.
    #[inline]
    pub(crate) fn persist(&self, lsn: Lsn, durability: Durability) -> Result<()> {
        match durability {
            Durability::Buffered => self.write_to_os(lsn),
            Durability::Synced => self.sync_to_device(lsn),
        }
    }

    /// Waits until everything up to `lsn` is written to the operating system.
    pub(crate) fn write_to_os(&self, lsn: Lsn) -> Result<()> {
        if self.log.written.load(Ordering::Acquire) >= lsn {
            return Ok(());
        }
        let Some(writer) = &self.log.writer else { return Ok(()) };
        let mut writer = lock(writer);
        if self.log.written.load(Ordering::Acquire) >= lsn {
            return Ok(());
        }
        self.store.health.check_writable()?;
        self.write_buffer(&mut writer, true).map(|_| ())
    }

    /// Writes the log's buffer to the operating system. Does nothing if another thread is writing. Also does nothing if the
    /// buffer spans a segment switch, because the write might have to create a file. Returns whether everything up to `lsn`
    /// is written.
    pub(super) fn try_write_to_os(&self, lsn: Lsn) -> Result<bool> {
        let is_written = || self.log.written.load(Ordering::Acquire) >= lsn;
        let Some(writer) = self.log.writer.as_ref().filter(|_| !is_written()) else { return Ok(true) };
        let Some(mut writer) = try_lock(writer) else { return Ok(false) };
        self.store.health.check_writable()?;
        Ok(is_written() || self.write_buffer(&mut writer, false)?)
    }

    /// Writes the log's buffer to the operating system if it has become large. Called after writes that no thread waits for.
    pub(crate) fn write_large_buffer(&self, lsn: Lsn) -> Result<()> {
        let unwritten = lock(&self.state).log.unwritten();
        if unwritten > KEEP_BUFFER / 4 { self.try_write_to_os(lsn).map(|_| ()) } else { Ok(()) }
    }

    /// Writes everything appended so far. If this would need a new file and `may_create` is false, it writes nothing and
    /// returns `false`. A failure makes the store read-only.
    pub(super) fn write_buffer(&self, writer: &mut LogWriter, may_create: bool) -> Result<bool> {
        let (closed, number, end) = {
            let mut state = lock(&self.state);
            let buffer = &mut state.log;
            if !may_create && !buffer.closed.is_empty() {
                return Ok(false);
            }
            std::mem::swap(&mut buffer.records, &mut writer.spare);
            (std::mem::take(&mut buffer.closed), buffer.segment, buffer.appended)
        };
        if closed.is_empty() {
            match writer.segment.append(&writer.spare) {
                Ok(()) => self.count_written(writer.spare.len()),
                Err(error) => {
                    writer.keep(closed, number, end);
                    self.fail_to_write(writer, &error);
                    return Err(error);
                }
            }
        } else {
            writer.keep(closed, number, end);
            self.write_segments(writer).inspect_err(|error| self.fail_to_write(writer, error))?;
        }
        if writer.spare.capacity() > KEEP_BUFFER {
            writer.spare = Vec::with_capacity(FIRST_BUFFER);
        }
        writer.spare.clear();
        self.log.written.store(end, Ordering::Release);
        Ok(true)
    }

    pub(super) fn count_written(&self, bytes: usize) {
        self.store.metrics.write.wal_bytes.add(bytes as u64);
        self.store.metrics.write.wal_writes.add(1);
    }

    /// Makes the store read-only after a failed write to the log. The store can resume later if the cause was a full disk
    /// and the segment allows another append. The writer keeps the unwritten records for that case. None of them was
    /// acknowledged as written.
    #[cold]
    fn fail_to_write(&self, writer: &LogWriter, error: &Error) {
        if self.is_want_of_space(error) && writer.segment.appends_again() {
            self.run_out_of_space(error);
        } else {
            self.fail(error);
        }
    }

    /// Waits until everything up to `lsn` is on the device.
    ///
    /// The caller must hold no lock, because this runs the callbacks of other writes.
    pub(crate) fn sync_to_device(&self, lsn: Lsn) -> Result<()> {
        if self.log.synced.load(Ordering::Acquire) >= lsn {
            return Ok(());
        }
        let result = self.sync_group(lsn);
        // A callback may drop the last handle of the store. That closes the store and takes all locks, so run the callbacks
        // only after the sync has released its locks.
        self.notify_done();
        result
    }

    /// Like [`sync_to_device`](Committer::sync_to_device), for callers that hold locks or block writers. The sync thread
    /// or the next background step runs the callbacks.
    pub(crate) fn sync_under_locks(&self, lsn: Lsn) -> Result<()> {
        if self.log.synced.load(Ordering::Acquire) >= lsn {
            return Ok(());
        }
        let result = self.sync_group(lsn);
        self.requests.wake();
        result
    }

    /// Syncs all appended records, unless another thread has already synced up to `lsn`.
    fn sync_group(&self, lsn: Lsn) -> Result<()> {
        let Some(writer) = &self.log.writer else { return Ok(()) };
        let Some(_turn) = self.log.sync_turn.take(|| self.log.synced.load(Ordering::Acquire) >= lsn) else {
            return Ok(());
        };
        self.store.health.check_writable()?;
        let appended = lock(&self.state).log.appended;
        self.write_to_os(appended)?;
        // Everything written so far is in the closed segments or in the current one. Read `written` under the writer's
        // lock, so that it is consistent with the segment's length.
        let (closed, segment, target, offset) = {
            let mut writer = lock(writer);
            writer.unsynced.retain(|segment| segment.synced() < segment.len());
            writer.segment.make_room();
            let target = self.log.written.load(Ordering::Acquire);
            (writer.unsynced.clone(), writer.segment.clone(), target, writer.segment.len())
        };
        // Oldest first, because a synced offset implies that everything before it is synced.
        for segment in closed.iter().chain([&segment]) {
            segment.sync().inspect_err(|error| self.fail(error))?;
            self.store.metrics.write.fsyncs.add(1);
        }
        let proof = {
            let buffer = &mut lock(&self.state).log;
            buffer.synced = (segment.number(), offset);
            // Recovery treats closed segments as synced only if a later record proves it. Append an empty record as that
            // proof now, instead of waiting for the next commit.
            let is_due = !closed.is_empty() && buffer.segment == segment.number();
            is_due.then(|| buffer.append_payload(&[]))
        };
        self.log.synced.store(target, Ordering::Release);
        if let Some(end) = proof {
            // The requested sync has succeeded, so ignore an error here. The next write reports it.
            let _ = self.write_to_os(end);
        }
        Ok(())
    }

    /// Returns the end of the log, as a log position, a segment number and an offset in that segment.
    pub(crate) fn log_end(&self) -> (Lsn, u64, u64) {
        let state = lock(&self.state);
        (state.log.appended, state.log.segment, state.log.offset)
    }

    /// Like [`log_end`](Committer::log_end), with the last sequence number that was assigned by then, and the last one that has a
    /// record, or 0.
    pub(crate) fn log_end_and_seqnos(&self) -> (Lsn, Place, SeqNo, SeqNo) {
        let state = lock(&self.state);
        (state.log.appended, state.log.end(), state.next_seqno - 1, state.log.logged)
    }

    /// Notes that all records from the sequence number `since` on come after `place`, which lies between two records.
    pub(crate) fn leave_signpost(&self, since: SeqNo, place: Place) {
        lock(&self.state).log.signposts.add(since, place);
    }

    /// The last known offset in `segment` from which a reader gets all records from `since` on.
    pub(crate) fn signposted_offset(&self, since: SeqNo, segment: u64) -> Option<u64> {
        let state = lock(&self.state);
        if since == state.next_seqno && segment == state.log.segment {
            return Some(state.log.offset);
        }
        state.log.signposts.offset(since, segment)
    }

    /// The segment and the offset up to which the log is synced, including all older segments that recovery needs.
    pub(crate) fn synced_end(&self) -> (u64, u64) {
        lock(&self.state).log.synced
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::record::{LogHeader, LogKind, Salvage, encode_header};
    use esker_table::BlockSource;
    use std::path::Path;

    #[test]
    fn a_sync_that_ended_after_its_segment_was_left_is_claimed_by_the_next_link() {
        // The link at the start of the current segment.
        let link = |buffer: &LogBuffer| {
            let header =
                LogHeader { kind: LogKind::Wal, number: buffer.segment, previous: 1, previous_end: 0 };
            let bytes = [&encode_header(&header)[..], &buffer.records].concat();
            let source = Arc::clone(BlockSource::from_memory(bytes).bytes());
            let mut salvage = Salvage::open(source, Path::new("log"), LogKind::Wal, buffer.segment).unwrap();
            salvage.next().unwrap().unwrap().link().unwrap()
        };
        let mut buffer = LogBuffer::new(1);
        buffer.append_payload(&[b"first"]);
        let first = buffer.offset;
        buffer.rotate(|| 2);
        assert_eq!(link(&buffer), Link { end: first, synced: (1, HEADER_LEN as u64) });
        assert!(!buffer.is_full(100, 10), "a segment that has a link alone has room for any record");
        buffer.append_payload(&[b"second"]);
        assert!(buffer.is_full(100, 10));
        // A sync of the previous segment ends now. Records in the current segment must not claim that a part of it is synced.
        buffer.synced = (1, first);
        assert_eq!(buffer.synced_offset(), HEADER_LEN as u64);
        let second = buffer.offset;
        buffer.rotate(|| 3);
        assert_eq!(link(&buffer), Link { end: second, synced: (1, first) });
        buffer.synced = (3, buffer.offset);
        assert_eq!(buffer.synced_offset(), buffer.offset);
    }

    #[test]
    fn the_mark_passes_a_segment_that_was_prepared_without_it() {
        let mut buffer = LogBuffer::new(1);
        buffer.append_payload(&[b"first"]);
        buffer.next = Some(2);
        buffer.mark(|| 3);
        let closed: Vec<u64> = buffer.closed.iter().map(|(number, _)| *number).collect();
        assert_eq!((closed, buffer.segment), (vec![1, 2], 3));
    }
}
