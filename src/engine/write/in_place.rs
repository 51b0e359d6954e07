//! Records that their writers put into the log's pages themselves, in parallel and without a lock.
//!
//! While a mapped log is seldom synced, its ready pages are *leased* to the commit state. A commit then takes
//! only an offset under the commit lock. Its writer encodes, encrypts and checksums the record afterwards,
//! and before it publishes the commit. Commits are published in order. So when one is acknowledged, the
//! operating system has it and all records before it. A kill may leave a hole, but only unacknowledged
//! records follow that.
//!
//! A record that is long or does not fit goes [through the buffer](super::write_through), and ends
//! the lease. If the buffer is short, the next lease begins at once, and puts the buffer in place.
//!
//! One rule keeps the two ways apart: whoever uses the segment's file or its length first ends the lease.
//! That waits for the places which are not filled yet, and brings the length of the segment up to date.

use super::committer::Committer;
use super::log::{LeaseEnd, LogBuffer, LogWriter, Place};
use crate::fs::{LONG_RECORD, STRETCH};
use crate::lock_order::{Guard, Ranked, rank};
use crate::sync::{Ordering, lock};
use crate::wal::Lsn;
use std::ops::Range;

/// The writer that passes a multiple of this many bytes prepares the next pages of the segment, if few are
/// left.
const PREPARE_EVERY: u64 = if cfg!(loom) { 1 } else { 4 << 10 };

/// Pages are prepared for the memtables of so many keyspaces. With more, few memtables grow large.
const MAX_GROWING: usize = 64;

/// Whether the writer of these bytes has that duty.
#[inline]
pub(super) fn must_prepare(written: &Range<u64>) -> bool {
    written.start / PREPARE_EVERY != written.end / PREPARE_EVERY
}

impl LogWriter {
    /// Whether writes of so many bytes suit the pages, and the file offers a lease of them.
    #[inline]
    pub(super) fn offers_lease_for(&self, bytes: u64) -> bool {
        (1..LONG_RECORD as u64).contains(&bytes)
            && self.segment.ready_pages().is_some_and(|pages| pages.lease())
    }
}

impl Committer {
    /// Takes the writer's lock, and ends the lease.
    pub(super) fn lock_writer<'a>(
        &self,
        writer: &'a Ranked<LogWriter, { rank::LOG_WRITER }>,
    ) -> Guard<'a, LogWriter> {
        let mut writer = writer.lock();
        self.end_lease(&mut writer);
        writer
    }

    /// Follows a successful write of the buffer, which began at `before`. Begins a lease if the file offers
    /// one.
    #[inline]
    pub(super) fn lease_if_due(&self, writer: &mut LogWriter, before: Lsn) {
        if writer.offers_lease_for(self.log.written.load(Ordering::Relaxed) - before) {
            self.begin_lease(writer, &mut self.state.lock().log);
        }
    }

    /// Begins a lease that the file has offered, and puts the buffer in place. Does nothing if the buffer has
    /// more than the pages take.
    pub(super) fn begin_lease(&self, writer: &mut LogWriter, buffer: &mut LogBuffer) {
        if let Some(bytes) = writer.lease.as_ref().and_then(|lease| buffer.begin_lease(lease)) {
            writer.is_leased = true;
            if bytes > 0 {
                self.count_written(bytes);
                self.log.written.fetch_add(bytes as u64, Ordering::Release);
            }
        }
    }

    /// Whether the end of the lease would have to wait now.
    pub(super) fn has_open_places(&self, writer: &LogWriter) -> bool {
        writer.is_leased && self.state.lock().log.last_placed > self.visible()
    }

    /// The position up to which the log must be written for all visible commits. 0 if their writers have done
    /// that.
    pub(crate) fn unwritten_end(&self) -> Lsn {
        let buffer = &self.state.lock().log;
        if buffer.lease.is_some() && buffer.records.is_empty() { 0 } else { buffer.appended }
    }

    #[inline]
    pub(super) fn end_lease(&self, writer: &mut LogWriter) {
        if writer.is_leased {
            let end = self.state.lock().log.end_lease();
            self.settle_lease(writer, end);
        }
    }

    /// Waits for the places of a lease that has ended, and counts them as written.
    pub(super) fn settle_lease(&self, writer: &mut LogWriter, LeaseEnd { lsn, seqno }: LeaseEnd) {
        writer.is_leased = false;
        // No writer needs the writer's lock or the commit lock between its append and its publication.
        if self.visible() < seqno {
            self.publish.wait_for(seqno, None, || false);
        }
        writer.segment.advance(lsn - self.log.written.load(Ordering::Relaxed));
        self.log.written.store(lsn, Ordering::Release);
    }

    /// Follows the publication of a commit that was written in place.
    #[inline]
    pub(super) fn note_filled(&self, Place { segment, offsets, .. }: &Place) {
        self.count_written((offsets.end - offsets.start) as usize);
        if must_prepare(offsets)
            && let Some(pages) = segment.ready_pages()
        {
            pages.advance(offsets.end);
            segment.prepare();
            if offsets.start / STRETCH as u64 != offsets.end / STRETCH as u64 {
                lock(&self.requests.state).pages = true;
                self.requests.changed.notify_one();
            }
        }
    }

    /// Takes the preparation of pages off the writers, for the log and for memtables. Only a store with a
    /// sync thread of its own does this.
    pub(super) fn prepare_ahead(&self) {
        let Some(writer) = &self.log.writer else { return };
        let segment = writer.lock().segment.clone();
        if let Some(pages) = segment.ready_pages() {
            pages.prepare_ahead();
        }
        let growing = {
            let state = self.state.lock();
            let memtables = state.unflushed.active.iter().take(MAX_GROWING).map(|id| &state.active[id].mem);
            Vec::from_iter(memtables.filter(|memtable| memtable.takes_huge_pages()).cloned())
        };
        growing.iter().for_each(|memtable| memtable.populate_ahead());
    }

    /// Returns the number of the segment that is being written, and how many of its bytes are written. `None`
    /// if the log is read-only.
    pub(crate) fn written_end(&self) -> Option<(u64, u64)> {
        let writer = self.lock_writer(self.log.writer.as_ref()?);
        Some((writer.segment.number(), writer.segment.len()))
    }
}
