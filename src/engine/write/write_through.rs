//! How a commit enters the log, so that a call that fails has had no effect.
//!
//! A commit whose caller waits for it is *written through*: the operating system has its record before the
//! commit takes its sequence numbers. If that write fails, nothing else knows of the commit, and the record
//! is cut off again. A record that is written [in place](super::in_place) cannot fail. Only a submitted
//! commit waits in the buffer.
//!
//! The write happens under the commit lock, so the writer's lock can only be tried. If that is taken, or if
//! the record's segment has no file yet, the commit lets go of all, and begins again.

use super::committer::{Committer, Logged, Request, Until};
use super::in_place::must_prepare;
use super::log::{LogBuffer, LogWriter, clear_for_reuse};
use crate::batch::{MAX_TIME_HEADER_LEN, Ops};
use crate::error::{Error, Result};
use crate::lock_order::Guard;
use crate::sync::Ordering;
use crate::wal::Segment;
use esker_table::SeqNo;
use std::sync::Arc;

/// Why a commit is not in the log.
pub(super) enum NotLogged<'a> {
    /// Another thread has the writer's lock.
    WriterBusy,
    /// The record's segment has no file yet.
    NoFile,
    Refused(Error),
    /// The file may end with a part of the record, so the writer stays locked.
    Failed(Guard<'a, LogWriter>, Error),
}

impl Committer {
    /// Appends the record of a commit. `millis` is its time, if it carries one.
    #[inline(always)]
    pub(super) fn log_commit(
        &self,
        buffer: &mut LogBuffer,
        ops: &Ops<'_>,
        (first_seqno, millis): (SeqNo, Option<u64>),
        request: &mut Request<'_>,
    ) -> Result<Logged, NotLogged<'_>> {
        let len = ops.byte_len() + usize::from(millis.is_some()) * MAX_TIME_HEADER_LEN;
        // Others may get into the new segment first. A long record must not leave one after the other.
        if buffer.is_full(if request.has_rotated { 0 } else { len }, self.limits.segment_bytes) {
            buffer.rotate(|| self.store.versions.new_file_number());
            request.has_rotated = true;
        }
        let start = buffer.offset;
        let mut logged =
            Logged { start, place: buffer.take_place((first_seqno, millis), ops), to_prepare: None };
        if logged.place.is_none() {
            buffer.try_reserve(len).map_err(|error| {
                NotLogged::Refused(Error::io(&self.store.dir, "buffer a write to", error))
            })?;
            let append = |buffer: &mut LogBuffer| buffer.append((first_seqno, millis), ops);
            if request.until == Until::Visible {
                append(buffer);
            } else {
                logged.to_prepare = self.write_through(buffer, append)?;
            }
        }
        buffer.note_commit(logged.start, first_seqno + u64::from(ops.count()) - 1);
        Ok(logged)
    }

    /// Writes the buffer with the record that `append` adds to it: in place if a lease can begin, and else by
    /// one system call. After an error, the buffer lacks that record. Returns the segment if its next pages
    /// should be prepared.
    #[inline(never)]
    fn write_through(
        &self,
        buffer: &mut LogBuffer,
        append: impl FnOnce(&mut LogBuffer),
    ) -> Result<Option<Arc<Segment>>, NotLogged<'_>> {
        let writer = self.log.writer.as_ref().filter(|_| buffer.closed.is_empty());
        let mut writer = writer.ok_or(NotLogged::NoFile)?.try_lock().ok_or(NotLogged::WriterBusy)?;
        // The last holder of the writer's lock may have failed.
        self.store.health.check_writable().map_err(NotLogged::Refused)?;
        if writer.is_leased {
            self.settle_lease(&mut writer, buffer.end_lease());
        }
        let (before, mark) = (self.log.written.load(Ordering::Relaxed), buffer.mark_end());
        append(buffer);
        if writer.offers_lease_for(buffer.records.len() as u64) {
            self.begin_lease(&mut writer, buffer);
        }
        if !writer.is_leased {
            if let Err(error) = writer.segment.append(&mut buffer.records) {
                buffer.take_back(mark, || self.store.versions.new_file_number());
                return Err(NotLogged::Failed(writer, error));
            }
            self.count_written(buffer.records.len());
            clear_for_reuse(&mut buffer.records);
            self.log.written.store(buffer.appended, Ordering::Release);
        }
        Ok(must_prepare(&(before..buffer.appended)).then(|| writer.segment.clone()))
    }

    /// Succeeds if the commit should begin again. The caller must have released the commit lock.
    #[cold]
    pub(super) fn handle_not_logged(&self, why: NotLogged<'_>) -> Result<()> {
        match why {
            NotLogged::WriterBusy => {
                // If this thread kept the lock, the next commit would find it taken too.
                self.log.writer.iter().for_each(|writer| drop(writer.lock()));
                Ok(())
            }
            NotLogged::NoFile => {
                let Some(writer) = &self.log.writer else { return self.store.health.check_writable() };
                let mut writer = self.lock_writer(writer);
                self.store.health.check_writable()?;
                self.write_buffer(&mut writer, true)
            }
            NotLogged::Refused(error) => Err(error),
            NotLogged::Failed(writer, error) => {
                self.fail_to_write(&writer, &error);
                let is_gone = self.store.health.is_short() && writer.segment.cut_off_rest().is_ok();
                Err(if is_gone { error } else { error.with_unknown_outcome() })
            }
        }
    }
}
