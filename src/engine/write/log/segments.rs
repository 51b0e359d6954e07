//! [`Log`]: the segments of an open store, and how far they are written and synced.

use super::buffer::FIRST_BUFFER;
use super::lease::Lease;
use super::open_files::OpenFiles;
use super::sync_turn::SyncTurn;
use crate::lock_order::{Ranked, rank};
use crate::options::TableIo;
use crate::sync::{AtomicU64, Ordering, std_lock};
use crate::wal::{Lsn, Segment};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The log of an open store, without its [buffer](super::LogBuffer), which the commit lock protects.
pub(crate) struct Log {
    /// `None` if the store is open read-only.
    pub(crate) writer: Option<Ranked<LogWriter, { rank::LOG_WRITER }>>,
    /// Everything before this position was written to the operating system. It stands still during a lease.
    pub(crate) written: AtomicU64,
    /// Everything before this position is on the device.
    pub(crate) synced: AtomicU64,
    pub(crate) sync_turn: SyncTurn,
    /// The number of the writer's segment.
    pub(crate) current: AtomicU64,
    /// The next segment, if background work has prepared it.
    pub(crate) next: Ranked<Option<Segment>, { rank::NEXT_SEGMENT }>,
    /// Whether background work should prepare the next segment.
    pub(crate) wants_next: AtomicBool,
    /// Closed segments that are still on disk, and their lengths. No other lock is taken under this one.
    pub(crate) closed: std::sync::Mutex<BTreeMap<u64, u64>>,
    /// Closed segments whose files still have preallocated zeros after their records. No other lock is taken
    /// under this one.
    pub(crate) untrimmed: std::sync::Mutex<Vec<Arc<Segment>>>,
    pub(crate) open_files: OpenFiles,
    pub(crate) io: TableIo,
    /// Whether the store keeps changes for a subscription. If so, new segments have a flag for this in their
    /// header, and flushes sync the log.
    pub(crate) keeps_changes: AtomicBool,
    /// Whether a keyspace with a log has got an unlogged write since the store was opened.
    pub(crate) is_bypassed: AtomicBool,
}

impl Log {
    /// Creates a log that appends to `segment`, which must be durable. If `segment` is `None`, the log is
    /// read-only. `closed` maps the numbers of the older segments on disk to their lengths.
    pub(crate) fn new(segment: Option<Segment>, closed: BTreeMap<u64, u64>, io: TableIo) -> Log {
        let writer = |segment| LogWriter {
            lease: Lease::of(&segment),
            is_leased: false,
            segment,
            unsynced: Vec::new(),
            spare: Vec::with_capacity(FIRST_BUFFER),
            unwritten: VecDeque::new(),
            unwritten_end: 0,
        };
        Log {
            current: AtomicU64::new(segment.as_ref().map_or(0, Segment::number)),
            writer: segment.map(|segment| Ranked::new(writer(Arc::new(segment)))),
            written: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            sync_turn: SyncTurn::default(),
            next: Ranked::new(None),
            wants_next: AtomicBool::new(false),
            closed: std::sync::Mutex::new(closed),
            untrimmed: std::sync::Mutex::default(),
            open_files: OpenFiles::default(),
            io,
            keeps_changes: AtomicBool::new(false),
            is_bypassed: AtomicBool::new(false),
        }
    }

    /// The number of the segment that is being written. `None` if the log is read-only.
    pub(crate) fn written_segment(&self) -> Option<u64> {
        Some(self.writer.as_ref()?.lock().segment.number())
    }

    /// The number of the next segment, if it is prepared.
    pub(crate) fn prepared_segment(&self) -> Option<u64> {
        self.next.try_lock()?.as_ref().map(Segment::number)
    }

    /// The number of the oldest segment on disk. `None` if the log is read-only. It does not wait for the
    /// writer.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        let oldest = std_lock(&self.closed).keys().next().copied();
        self.writer.as_ref().map(|_| oldest.unwrap_or_else(|| self.current.load(Ordering::Relaxed)))
    }

    /// The closed segments that are still on disk, and their lengths.
    pub(crate) fn closed_segments(&self) -> BTreeMap<u64, u64> {
        std_lock(&self.closed).clone()
    }
}

/// The state under the writer's lock.
pub(crate) struct LogWriter {
    pub(crate) segment: Arc<Segment>,
    /// That of `segment`, and whether it is in force.
    pub(crate) lease: Option<Lease>,
    pub(crate) is_leased: bool,
    /// Closed segments whose ends may still need a sync, oldest first. Recovery may not need all of them.
    pub(crate) unsynced: Vec<Arc<Segment>>,
    /// The buffer of the last write, kept for reuse.
    pub(crate) spare: Vec<u8>,
    /// Records that were taken from the log's buffer and not written yet, with their segments, oldest first.
    /// After a write this is empty unless the write failed.
    pub(crate) unwritten: VecDeque<(u64, Vec<u8>)>,
    /// The log position at the end of `unwritten`.
    pub(crate) unwritten_end: Lsn,
}

impl LogWriter {
    /// Goes on in the `next` segment. Returns the closed one.
    pub(crate) fn switch_to(&mut self, next: Segment) -> Arc<Segment> {
        let closed = std::mem::replace(&mut self.segment, Arc::new(next));
        self.lease = Lease::of(&self.segment);
        closed
    }

    /// Adds records to `unwritten`: first the records in `closed`, then those in `spare`, which belong to
    /// segment `number`. `end` is the log position after them.
    #[cold]
    pub(crate) fn keep(&mut self, closed: VecDeque<(u64, Vec<u8>)>, number: u64, end: Lsn) {
        self.unwritten.extend(closed);
        self.unwritten
            .push_back((number, std::mem::replace(&mut self.spare, Vec::with_capacity(FIRST_BUFFER))));
        self.unwritten_end = end;
    }
}
