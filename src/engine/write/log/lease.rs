//! [`Lease`]: the right to put records straight into the [ready pages](crate::fs::ReadyPages) of a segment.
//!
//! This file uses `unsafe`. Why it is sound: the log's buffer gives out each offset once, under the commit
//! lock. It does so only while it has the lease, and within the pages. Only the holder of the writer's lock
//! changes the file in another way. It first takes the lease away, and waits until all places are filled: see
//! [`crate::write::in_place`].

#![allow(unsafe_code)]

use crate::batch::{Ops, PayloadHeader};
use crate::record::Framing;
use crate::wal::Segment;
use esker_table::stripes::{Share, Stripes};
use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

/// See the head of this file. It is in force while the log's buffer has it.
#[derive(Clone, Debug)]
pub(crate) struct Lease(Arc<Stripes<Share<Segment>>>);

/// The place of a record that its writer must still fill.
#[must_use = "an empty place cuts off all later records"]
pub(crate) struct Place {
    pub(crate) segment: Share<Segment>,
    pub(crate) offsets: Range<u64>,
    pub(super) framing: Framing,
    /// How far the segment was synced before this record.
    pub(super) synced: u32,
    pub(super) header: PayloadHeader,
}

impl Lease {
    /// `None` if the segment is not mapped.
    pub(super) fn of(segment: &Arc<Segment>) -> Option<Lease> {
        segment.ready_pages().map(|_| Lease(Arc::new(Stripes::new(|| Share::new(segment.clone())))))
    }

    /// Returns the segment if its pages are ready up to `end`.
    #[inline]
    pub(super) fn reaching(&self, end: u64) -> Option<&Share<Segment>> {
        Some(self.0.mine()).filter(|segment| segment.ready_pages().is_some_and(|pages| end <= pages.end()))
    }
}

impl Place {
    /// Writes the record. `ops` are those for which the place was taken.
    #[inline]
    pub(crate) fn fill(&mut self, ops: &Ops<'_>) {
        let Place { ref segment, offsets: Range { start, end }, framing, synced, .. } = *self;
        self.header.with_ops(ops, |parts| {
            if framing.is_encrypted {
                fill_encrypted(segment, framing, start..end, synced, parts);
            } else {
                fill(segment, start..end, &mut |record| framing.encode(record, start, synced, parts));
            }
        });
    }
}

/// The map must never hold a plain byte, so the record is made in a buffer.
#[inline(never)]
fn fill_encrypted(segment: &Segment, framing: Framing, offsets: Range<u64>, synced: u32, parts: &[&[u8]]) {
    thread_local! {
        static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    let mut record = SPARE.try_with(Cell::take).unwrap_or_default();
    record.clear();
    framing.append(&mut record, offsets.start, synced.into(), parts);
    fill_encoded(segment, framing, offsets, &mut record);
    let _ = SPARE.try_with(|spare| spare.set(record));
}

/// Puts encoded records at their `offsets`, within a lease.
pub(super) fn fill_encoded(segment: &Segment, framing: Framing, offsets: Range<u64>, records: &mut [u8]) {
    if let Some(key) = segment.key() {
        framing.encrypt(key, offsets.start, records);
    }
    fill(segment, offsets, &mut |place| place.copy_from_slice(records));
}

#[inline]
fn fill(segment: &Segment, offsets: Range<u64>, write: &mut dyn FnMut(&mut [u8])) {
    let pages = segment.ready_pages().expect("a leased segment is mapped");
    // SAFETY: see the head of this file.
    unsafe { pages.fill(offsets.start, (offsets.end - offsets.start) as usize, write) }
}
