//! Log rotation: switching from one segment to the next, and closing the log.
//!
//! A segment may be closed before it is synced. The first record of the next segment, the link, says where
//! the closed one ends and how far the log was synced. A sync first covers the closed segments that recovery
//! may need, oldest first, and then the current segment. A segment that is removed before the next sync never
//! reaches the device.
//!
//! Writers should not wait for a new file, so background work [prepares](Committer::prepare_next_segment) it.
//! While there are writers, they alone switch to it: when a segment is full, and when they seal a full
//! memtable. A thread of low priority would keep them waiting if it lost its core meanwhile. If no segment is
//! prepared in time, the thread that writes the log's buffer creates the file.

use super::commit_state::CommitState;
use super::committer::Committer;
use super::log::{Awaited, LogWriter};
use crate::context::StoreContext;
use crate::error::Result;
use crate::event::Event;
use crate::manifest::{ClosedWal, VersionEdit};
use crate::options::Durability;
use crate::record::segment_features;
use crate::sync::{Ordering, std_lock};
use crate::wal::Segment;
use std::sync::Arc;

/// The maximum number of closed segments that wait for background work to truncate their preallocated zeros.
/// Beyond this number, a writer truncates the oldest segment itself.
const MAX_UNTRIMMED: usize = 64;
/// The maximum number of closed segments that stay open for a later sync. Beyond this number, a writer syncs
/// the oldest.
const MAX_UNSYNCED: usize = 64;

impl Committer {
    /// Writes the records of each segment to its file. Creates the files of new segments.
    #[cold]
    pub(super) fn write_segments(&self, writer: &mut LogWriter) -> Result<()> {
        while let Some(&(number, _)) = writer.unwritten.front() {
            self.enter_segment(writer, number)?;
            if let Some((_, bytes)) = writer.unwritten.front_mut() {
                writer.segment.append(bytes)?;
                self.count_written(bytes.len());
            }
            writer.unwritten.pop_front();
        }
        Ok(())
    }

    /// Switches the writer to the file of segment `number`, unless it is already writing to that file.
    fn enter_segment(&self, writer: &mut LogWriter, number: u64) -> Result<()> {
        let before = writer.segment.number();
        if before == number {
            return Ok(());
        }
        if writer.unsynced.len() >= MAX_UNSYNCED {
            writer.unsynced[0].sync().inspect_err(|error| self.fail(error))?;
            writer.unsynced.remove(0);
        }
        let (len, mut prepared) = (writer.segment.len(), self.log.next.lock());
        let next = match prepared.take_if(|next| next.number() == number) {
            Some(next) => next,
            None => {
                let next = self.create_segment(number, before)?;
                self.record_segment(number)?;
                next
            }
        };
        let closed = writer.switch_to(next);
        std_lock(&self.log.closed).insert(before, len);
        self.log.open_files.add(&closed);
        self.log.current.store(number, Ordering::Relaxed);
        let overdue = {
            let mut untrimmed = std_lock(&self.log.untrimmed);
            untrimmed.push(closed.clone());
            (untrimmed.len() > MAX_UNTRIMMED).then(|| untrimmed.remove(0))
        };
        if closed.synced() < len {
            writer.unsynced.push(closed);
        }
        if let Some(segment) = overdue {
            self.trim(&segment);
        }
        self.store.events.emit(&Event::LogSegmentCreated { number });
        Ok(())
    }

    /// Creates the file of segment `number`, which follows `previous`.
    fn create_segment(&self, number: u64, previous: u64) -> Result<Segment> {
        let StoreContext { env, dir, versions, .. } = &*self.store;
        // After a failed edit, the MANIFEST may or may not name this segment. The segment's file must not be
        // overwritten in that case, so fail here.
        versions.check()?;
        let features = segment_features(self.log.keeps_changes.load(Ordering::SeqCst));
        Segment::create_with(env.as_ref(), dir, number, (previous, 0), self.log.io, features, &versions.keys)
    }

    /// Records segment `number` in the MANIFEST as the newest segment. This must happen before any record is
    /// written to the segment.
    fn record_segment(&self, number: u64) -> Result<()> {
        let edit = VersionEdit { newest_wal: Some(number), ..VersionEdit::default() };
        self.store.versions.log_and_apply(edit, |_| ())
    }

    /// Begins the next segment if `shall` returns true. `shall` is called under the writer's lock and the
    /// commit lock. The new file exists when this returns.
    pub(super) fn rotate_if(&self, shall: impl Fn(&CommitState) -> bool) -> Result<()> {
        let Some(writer) = &self.log.writer else { return Ok(()) };
        let mut writer = self.lock_writer(writer);
        self.store.health.check_writable()?;
        {
            let mut state = self.state.lock();
            if !shall(&state) {
                return Ok(());
            }
            state.log.rotate(|| self.store.versions.new_file_number());
        }
        self.write_buffer(&mut writer, true)
    }

    /// Sets [`keeps_changes`](super::log::Log::keeps_changes), and switches to a new segment that has this
    /// flag in its header.
    pub(crate) fn begin_to_keep_changes(&self) -> Result<()> {
        self.log.keeps_changes.store(true, Ordering::SeqCst);
        self.begin_new_segment()
    }

    /// Syncs the log, and switches to a segment that is created during this call.
    pub(crate) fn begin_new_segment(&self) -> Result<()> {
        // The next segment's link can only describe a segment that has a record, so append an empty one.
        let end = self.state.lock().log.append_payload(&[]);
        self.sync_under_locks(end)?;
        // A prepared segment may have been created earlier.
        self.rotate_if(|state| state.log.next.is_some())?;
        self.rotate_if(|_| true)
    }

    /// Prepares the next segment, if a writer has asked for that. Called by background work.
    ///
    /// # Errors
    /// `Io` if the log or the MANIFEST could not be written. The store is then read-only. `ReadOnly` or
    /// `Closed` if the store was already read-only or closed.
    pub(crate) fn prepare_next_segment(&self) -> Result<()> {
        if !self.log.wants_next.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.store.health.check_writable()?;
        let (current, next) = {
            let buffer = &mut self.state.lock().log;
            // The next file may be created only when that of the newest segment exists.
            if self.current_segment() != buffer.segment {
                return Ok(());
            }
            self.log.wants_next.store(false, Ordering::Relaxed);
            if buffer.offset < self.limits.next_segment_at {
                return Ok(());
            }
            (buffer.segment, *buffer.next.get_or_insert_with(|| self.store.versions.new_file_number()))
        };
        self.prepare_segment(next, current)
    }

    /// Prepares segment `next`, the only possible successor of `current`.
    fn prepare_segment(&self, next: u64, current: u64) -> Result<()> {
        let mut prepared = self.log.next.lock();
        // Stop if a writer has closed the segment, or if another thread has prepared the next one.
        if self.state.lock().log.next != Some(next) || prepared.is_some() {
            return Ok(());
        }
        let created = match self.create_segment(next, current) {
            Ok(created) => created,
            // The current segment still has space. The writer that fills it tries again and reports the
            // error.
            Err(error) => {
                if error.is_out_of_space() {
                    self.background_failed(&error)
                } else {
                    self.store.events.report(&error)
                }
                return Ok(());
            }
        };
        self.record_segment(next).inspect_err(|error| self.background_failed(error))?;
        *prepared = Some(created);
        Ok(())
    }

    /// Makes the store writable again if a full disk was the only reason for it to be read-only, and there is
    /// space now. Background work tries this from time to time.
    ///
    /// # Errors
    /// `Io` if there is still no space or something else fails. `ReadOnly` or `Closed` if the store accepts
    /// no writes for another reason.
    pub(crate) fn resume(&self) -> Result<()> {
        let StoreContext { versions, events, health, .. } = &*self.store;
        let Some(writer) = self.log.writer.as_ref().filter(|_| health.is_short()) else {
            return health.check_writable();
        };
        {
            let writer = &mut *self.lock_writer(writer);
            if !health.is_short() {
                return health.check_writable();
            }
            let resumed = versions
                .resume()
                .and_then(|()| writer.segment.cut_off_rest())
                // Resume only if the disk has space for more than just the next record.
                .and_then(|()| writer.segment.try_room())
                .and_then(|()| self.write_segments(writer));
            if let Err(error) = resumed {
                if !self.is_passing(&error) {
                    self.fail(&error);
                }
                return Err(error);
            }
            self.log.written.fetch_max(writer.unwritten_end, Ordering::AcqRel);
            health.recover();
            if let Err(error) = versions.check()
                && versions.is_short()
            {
                // Meanwhile, another thread's MANIFEST edit did not fit on the disk. That thread could not
                // report it, because the store was read-only already.
                self.run_short(&error);
                return Err(error);
            }
            events.emit(&Event::Writable);
            self.backpressure.progress.signal();
            self.workers.wake();
        }
        health.check_writable()
    }

    /// Truncates the preallocated zeros of closed segments. The zeros are not part of the log, because the
    /// next segment records where each segment ends. This runs only in background work and when the store
    /// closes, because truncating a file may wait for the device.
    pub(crate) fn trim_closed_segments(&self) {
        let untrimmed = std::mem::take(&mut *std_lock(&self.log.untrimmed));
        untrimmed.iter().for_each(|segment| self.trim(segment));
    }

    /// Truncates the preallocated zeros of a closed segment. If this fails, the zeros stay and do no harm.
    fn trim(&self, segment: &Segment) {
        if let Err(error) = segment.end_here() {
            self.store.events.report(&error);
        }
    }

    /// Forgets the segments before `oldest`, which no longer need a sync. Returns the numbers of the
    /// forgotten segments, whose files are still on disk.
    pub(crate) fn forget_segments_before(&self, oldest: u64) -> Vec<u64> {
        if let Some(writer) = &self.log.writer {
            let is_old = |segment: &mut Arc<Segment>| segment.number() < oldest;
            let unsynced: Vec<_> = writer.lock().unsynced.extract_if(.., is_old).collect();
            let untrimmed: Vec<_> = std_lock(&self.log.untrimmed).extract_if(.., is_old).collect();
            // These files are closed and unmapped here, after the locks were released.
            drop((unsynced, untrimmed));
        }
        let mut closed = std_lock(&self.log.closed);
        let needed = closed.split_off(&oldest);
        let forgotten = std::mem::replace(&mut *closed, needed);
        drop(closed);
        if !forgotten.is_empty() {
            self.log.open_files.forget_closed();
        }
        forgotten.into_keys().collect()
    }

    /// The length of the log on disk, without the preallocated zeros of its last segment.
    pub(crate) fn log_bytes(&self) -> u64 {
        let (_, _, last) = self.log_end();
        std_lock(&self.log.closed).values().sum::<u64>() + last
    }

    /// Whether all of the log is durable.
    pub(crate) fn is_log_synced(&self) -> bool {
        self.has_reached(Awaited { lsn: self.log_end().0, durability: Durability::Synced })
    }

    /// Writes and syncs the whole log, and returns its end. If a segment is prepared, the log ends there,
    /// because the MANIFEST already names that segment.
    ///
    /// Unless the log `was_synced` before the close, it gets a closing record. Otherwise only the MANIFEST
    /// would tell damage to all the last writes from a torn tail.
    pub(crate) fn close_log(&self, was_synced: bool) -> Result<ClosedWal> {
        self.rotate_if(|state| state.log.next.is_some())?;
        self.sync_under_locks(self.log_end().0)?;
        if !was_synced {
            self.state.lock().log.append_payload(&[]);
        }
        // A sync of several segments appends an empty record too.
        self.sync_under_locks(self.log_end().0)?;
        self.trim_closed_segments();
        if let Some(writer) = &self.log.writer {
            self.trim(&self.lock_writer(writer).segment);
        }
        let (segment, len) = self.synced_end();
        // The offset of an encrypted record is its nonce, and a copy of the store could write another there.
        // With a subscription, each opening begins an epoch.
        let may_grow = !self.store.keys().is_encrypted() && !self.log.keeps_changes.load(Ordering::SeqCst);
        Ok(ClosedWal { segment, len, may_grow })
    }
}
