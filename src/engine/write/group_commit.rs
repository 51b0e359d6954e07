//! The write-ahead log, from the buffer in memory to the device. Commits are grouped without timers.
//!
//! A record takes three steps. Each step has a lock of its own, so a slow step does not block a faster one:
//!
//! 1. *Append*, under the commit lock: the record is encoded into a buffer in memory (`LogBuffer`).
//! 2. *Write*, under the writer's lock ([`LogWriter`]): a thread that needs a record handed to the operating
//!    system writes the whole buffer with one call. A commit that is not submitted does so
//!    [at once](super::write_through).
//! 3. *Sync*, one thread at a time (`SyncTurn`): a thread that needs its record on the device syncs
//!    everything written so far. Threads that arrive during a sync form the next group. So the speed of the
//!    device determines the size of the groups.
//!
//! Most records of a log that is seldom synced skip the buffer: see [`super::in_place`].
//!
//! A pause before each sync, syncs in parallel and direct I/O do not make synced writes faster.
//!
//! A position in the log ([`Lsn`]) counts the bytes of records over all segments, and only grows. For segment
//! rotation, see [`super::rotation`].
//!
//! Locks are taken in this order: the sync lock (`SyncTurn`), the writer's lock, the lock on the prepared
//! next segment, the commit lock. The holder of the commit lock only tries the writer's lock. A thread may
//! take the MANIFEST's lock while it holds the writer's lock or the next segment's lock, but never while it
//! holds the commit lock. The holder of the writer's lock may wait for commits to be published.

use super::committer::Committer;
use super::in_place::must_prepare;
use super::log::{KEEP_BUFFER, LogWriter, clear_for_reuse};
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::sync::Ordering;
use crate::wal::LogPlace;
use crate::wal::Lsn;
use esker_table::SeqNo;

impl Committer {
    /// Waits until a published write, whose record ends at `lsn`, has the requested durability. The caller
    /// must hold no lock.
    ///
    /// # Errors
    /// `Io` or `ReadOnly`, with an unknown outcome.
    #[inline]
    pub(crate) fn persist(&self, lsn: Lsn, durability: Durability) -> Result<()> {
        let persisted = match durability {
            Durability::Buffered => self.write_to_os(lsn),
            Durability::Synced => self.sync_to_device(lsn),
        };
        persisted.map_err(Error::with_unknown_outcome)
    }

    /// Waits until everything up to `lsn` is written to the operating system.
    pub(crate) fn write_to_os(&self, lsn: Lsn) -> Result<()> {
        if self.log.written.load(Ordering::Acquire) >= lsn {
            return Ok(());
        }
        let Some(writer) = &self.log.writer else { return Ok(()) };
        let mut writer = writer.lock();
        if self.has_written(&mut writer, lsn) {
            return Ok(());
        }
        self.store.health.check_writable()?;
        let before = self.log.written.load(Ordering::Relaxed);
        self.write_buffer(&mut writer, true)?;
        self.lease_if_due(&mut writer, before);
        if must_prepare(&(before..self.log.written.load(Ordering::Relaxed))) {
            let segment = writer.segment.clone();
            drop(writer);
            segment.prepare();
        }
        Ok(())
    }

    /// Whether everything up to `lsn` is written. If not, the lease has ended.
    #[inline]
    fn has_written(&self, writer: &mut LogWriter, lsn: Lsn) -> bool {
        let is_written = || self.log.written.load(Ordering::Acquire) >= lsn;
        // The records of the threads that waited for the lock were written when the lease began. They must
        // leave it in force.
        if writer.is_leased && !is_written() {
            self.end_lease(writer);
        }
        is_written()
    }

    /// Writes the log's buffer to the operating system. Does nothing if another thread is writing. Also does
    /// nothing if the buffer spans a segment switch, because the write might have to create a file. Returns
    /// whether everything up to `lsn` is written.
    pub(super) fn try_write_to_os(&self, lsn: Lsn) -> Result<bool> {
        let is_written = || self.log.written.load(Ordering::Acquire) >= lsn;
        let Some(writer) = self.log.writer.as_ref().filter(|_| !is_written()) else { return Ok(true) };
        let Some(mut writer) = writer.try_lock().filter(|writer| !self.has_open_places(writer)) else {
            return Ok(false);
        };
        if !self.has_written(&mut writer, lsn) {
            self.store.health.check_writable()?;
            let before = self.log.written.load(Ordering::Relaxed);
            self.write_buffer(&mut writer, false)?;
            self.lease_if_due(&mut writer, before);
        }
        Ok(is_written())
    }

    /// Writes the log's buffer to the operating system if it has become large. Called after writes that no
    /// thread waits for.
    pub(crate) fn write_large_buffer(&self, lsn: Lsn) -> Result<()> {
        let unwritten = self.state.lock().log.unwritten();
        if unwritten > KEEP_BUFFER / 4 { self.try_write_to_os(lsn).map(|_| ()) } else { Ok(()) }
    }

    /// Writes everything appended so far. If this would need a new file and `may_create` is false, it writes
    /// nothing. A failure makes the store read-only.
    pub(super) fn write_buffer(&self, writer: &mut LogWriter, may_create: bool) -> Result<()> {
        assert!(!writer.is_leased, "other threads may be writing to the segment");
        let (closed, number, end) = {
            let mut state = self.state.lock();
            let buffer = &mut state.log;
            if !may_create && !buffer.closed.is_empty() {
                return Ok(());
            }
            std::mem::swap(&mut buffer.records, &mut writer.spare);
            (std::mem::take(&mut buffer.closed), buffer.segment, buffer.appended)
        };
        if closed.is_empty() {
            match writer.segment.append(&mut writer.spare) {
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
        clear_for_reuse(&mut writer.spare);
        self.log.written.store(end, Ordering::Release);
        Ok(())
    }

    pub(super) fn count_written(&self, bytes: usize) {
        self.store.metrics.write.wal_bytes.add(bytes as u64);
        self.store.metrics.write.wal_writes.add(1);
    }

    /// Makes the store read-only after a failed write to the log. The store can resume later if the cause was
    /// a shortage and the segment allows another append. The writer keeps the unwritten records for that
    /// case. None of them was acknowledged as written.
    #[cold]
    pub(super) fn fail_to_write(&self, writer: &LogWriter, error: &Error) {
        if self.is_passing(error) && writer.segment.appends_again() {
            self.run_short(error);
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
        // A callback may drop the last handle of the store. That closes the store and takes all locks, so run
        // the callbacks only after the sync has released its locks.
        self.notify_done();
        result
    }

    /// Like [`sync_to_device`](Committer::sync_to_device), for callers that hold locks or block writers. The
    /// sync thread or the next background step runs the callbacks.
    pub(crate) fn sync_under_locks(&self, lsn: Lsn) -> Result<()> {
        if self.log.synced.load(Ordering::Acquire) >= lsn {
            return Ok(());
        }
        let result = self.sync_group(lsn);
        self.requests.wake();
        self.workers.wake_syncs();
        result
    }

    /// Syncs all appended records, unless another thread has already synced up to `lsn`.
    fn sync_group(&self, lsn: Lsn) -> Result<()> {
        let Some(writer) = &self.log.writer else { return Ok(()) };
        let (synced, mut last_seqno) = (|| self.log.synced.load(Ordering::Acquire), 0);
        let appended = || {
            let buffer = &self.state.lock().log;
            last_seqno = buffer.logged;
            buffer.appended
        };
        let Some(turn) = self.log.sync_turn.take(lsn, synced, appended) else { return Ok(()) };
        // During a shortage, what is written is still synced. So the writes that wait for that succeed.
        let written = self.store.health.check_writable().and_then(|()| self.write_to_os(turn.covers));
        if self.store.health.has_ended() {
            return written.and(self.store.health.check_writable());
        }
        // Everything written so far is in the closed segments or in the current one. Read `written` under the
        // writer's lock, so that it is consistent with the segment's length.
        let (closed, segment, target, offset) = {
            let mut writer = self.lock_writer(writer);
            let target = self.log.written.load(Ordering::Acquire);
            if target == synced() {
                return written;
            }
            writer.unsynced.retain(|segment| segment.synced() < segment.len());
            if written.is_ok() {
                writer.segment.make_room();
            }
            (writer.unsynced.clone(), writer.segment.clone(), target, writer.segment.len())
        };
        // Oldest first, because a synced offset implies that everything before it is synced.
        for segment in closed.iter().chain([&segment]) {
            segment.sync().inspect_err(|error| self.fail(error))?;
            self.store.metrics.write.fsyncs.add(1);
        }
        let proof = {
            let buffer = &mut self.state.lock().log;
            buffer.synced = (segment.number(), offset);
            self.hidden.show_up_to(target, if target >= turn.covers { last_seqno } else { 0 });
            // Recovery treats closed segments as synced only if a later record proves it. Append an empty
            // record as that proof now, instead of waiting for the next commit.
            let is_due = !closed.is_empty() && buffer.segment == segment.number();
            is_due.then(|| buffer.append_payload(&[]))
        };
        self.log.synced.store(target, Ordering::Release);
        if let Some(end) = proof {
            // The requested sync has succeeded, so ignore an error here. The next write reports it.
            let _ = self.write_to_os(end);
        }
        if target >= lsn { Ok(()) } else { written }
    }

    /// The number of the segment whose file is being written. Takes no lock.
    pub(crate) fn current_segment(&self) -> u64 {
        self.log.current.load(Ordering::Relaxed)
    }

    /// Returns the end of the log, as a log position, a segment number and an offset in that segment.
    pub(crate) fn log_end(&self) -> (Lsn, u64, u64) {
        let state = self.state.lock();
        (state.log.appended, state.log.segment, state.log.offset)
    }

    /// Like [`log_end`](Committer::log_end), with the last sequence number that was assigned by then, and the
    /// last one that has a record, or 0.
    pub(crate) fn log_end_and_seqnos(&self) -> (Lsn, LogPlace, SeqNo, SeqNo) {
        let state = self.state.lock();
        (state.log.appended, state.log.end(), state.next_seqno - 1, state.log.logged)
    }

    /// Notes that all records from the sequence number `since` on come after `place`, which lies between two
    /// records.
    pub(crate) fn add_to_log_index(&self, since: SeqNo, place: LogPlace) {
        self.state.lock().log.index.add(since, place);
    }

    /// The last known offset in `segment` from which a reader gets all records from `since` on.
    pub(crate) fn indexed_offset(&self, since: SeqNo, segment: u64) -> Option<u64> {
        let state = self.state.lock();
        if since == state.next_seqno && segment == state.log.segment {
            return Some(state.log.offset);
        }
        state.log.index.offset(since, segment)
    }

    /// The segment and the offset up to which the log is synced, including all older segments that recovery
    /// needs.
    pub(crate) fn synced_end(&self) -> (u64, u64) {
        self.state.lock().log.synced
    }
}
