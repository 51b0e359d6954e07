//! [`HiddenWrites`]: the synced writes that are in the memtables, and not yet on the device.
//!
//! A synced write is inserted and published before its sync, so that the next commits overlap with it. But
//! nobody may act on it before then, because a power loss would take it back. So it stays *hidden* until a
//! sync covers its record. If that sync fails, it stays hidden until the store is closed.
//!
//! Later writes that need no sync return at once, and must be seen. They *overtake* the hidden ones:
//!
//! ```text
//!   ── seen by all ──┼── hidden ──┼── overtaking ──┼── hidden ──┼
//!                  first                         shown      published
//! ```
//!
//! A read sees all writes up to `shown`. If a hidden one among them concerns its keys, it waits for the sync.
//! It must not go back before that write: its caller may rely on seeing all up to the store's last number.
//!
//! No table has a hidden write, or a later one of its keyspace: flushes and ingests sync the log first. So
//! the state before a hidden write can always be read, and only memtables need to be asked.

use crate::manifest::KeyspaceId;
use crate::sync::std_lock;
use crate::wal::Lsn;
use esker_table::SeqNo;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The value of `first` while no write is hidden.
const NONE: SeqNo = SeqNo::MAX;

/// A summary of some keyspaces. It may seem to have others too.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyspaceBits(u64);

impl KeyspaceBits {
    pub(super) fn with(self, keyspace: KeyspaceId) -> KeyspaceBits {
        KeyspaceBits(self.0 | 1 << (keyspace % u64::BITS))
    }

    fn may_have(self, keyspace: KeyspaceId) -> bool {
        self.with(keyspace).0 == self.0
    }
}

/// A hidden write, or several that follow each other.
#[derive(Clone, Copy, Debug)]
struct Stretch {
    first: SeqNo,
    last: SeqNo,
    /// The log position after its last record.
    lsn: Lsn,
    keyspaces: KeyspaceBits,
}

/// See the head of this file. It is changed only under the commit lock, and before the write is published.
// Each read loads `first`, so it keeps away from what each commit writes.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct HiddenWrites {
    /// The lowest hidden sequence number.
    first: AtomicU64,
    /// The last sequence number that has overtaken a hidden write.
    overtaking: AtomicU64,
    /// The last sequence number of a synced write that was submitted. Such a write is not hidden.
    submitted: AtomicU64,
    /// The log is synced at least up to this sequence number.
    synced: AtomicU64,
    /// Ascending. No other lock is taken under this one.
    writes: Mutex<VecDeque<Stretch>>,
}

impl HiddenWrites {
    /// The writes up to `last_seqno` are durable.
    pub(super) fn new(last_seqno: SeqNo) -> HiddenWrites {
        HiddenWrites {
            first: AtomicU64::new(NONE),
            overtaking: AtomicU64::new(0),
            submitted: AtomicU64::new(0),
            synced: AtomicU64::new(last_seqno),
            writes: Mutex::default(),
        }
    }

    /// Hides a write whose record ends at `lsn`.
    pub(super) fn hide(&self, seqnos: RangeInclusive<SeqNo>, lsn: Lsn, keyspaces: KeyspaceBits) {
        let (first, last) = seqnos.into_inner();
        let mut writes = std_lock(&self.writes);
        if writes.is_empty() {
            self.first.store(first, Ordering::Release);
        }
        writes.push_back(Stretch { first, last, lsn, keyspaces });
    }

    /// Notes a write that is not hidden.
    #[inline]
    pub(super) fn note_shown(&self, last_seqno: SeqNo) {
        if self.first.load(Ordering::Relaxed) != NONE {
            self.overtaking.store(last_seqno, Ordering::Release);
        }
    }

    /// Notes a synced write that was submitted.
    pub(super) fn note_submitted(&self, last_seqno: SeqNo) {
        self.note_shown(last_seqno);
        self.submitted.store(last_seqno, Ordering::Release);
    }

    /// The sequence numbers among which are the submitted writes that wait for their sync. Mostly empty.
    pub(crate) fn submitted(&self) -> RangeInclusive<SeqNo> {
        self.synced.load(Ordering::Acquire) + 1..=self.submitted.load(Ordering::Acquire)
    }

    /// Shows the writes whose records are synced now. They include all up to `seqno`.
    pub(super) fn show_up_to(&self, synced: Lsn, seqno: SeqNo) {
        self.synced.fetch_max(seqno, Ordering::AcqRel);
        let mut writes = std_lock(&self.writes);
        let count = writes.partition_point(|write| write.lsn <= synced);
        if count > 0 {
            writes.drain(..count);
            self.first.store(writes.front().map_or(NONE, |write| write.first), Ordering::Release);
        }
    }

    /// Whether a write up to `seqno` is hidden.
    #[inline]
    pub(crate) fn has_any_up_to(&self, seqno: SeqNo) -> bool {
        self.first.load(Ordering::Acquire) <= seqno
    }

    /// The lowest sequence number that covers every write up to `published` that may have returned.
    #[inline]
    pub(crate) fn shown(&self, published: SeqNo) -> SeqNo {
        let first = self.first.load(Ordering::Acquire);
        if published < first {
            return published;
        }
        self.overtaking.load(Ordering::Acquire).clamp(first - 1, published)
    }

    /// How far the log must be synced to show all writes up to `seqno`. 0 if none of them is hidden.
    pub(super) fn end_up_to(&self, seqno: SeqNo) -> Lsn {
        let writes = std_lock(&self.writes);
        writes.iter().rfind(|write| write.first <= seqno).map_or(0, |write| write.lsn)
    }

    /// How far the log must be synced to show the writes that concern a read of `keyspace` at `seqno`. 0 if
    /// none of them is hidden. `is_concerned` tells whether a write with one of the given numbers may concern
    /// the read's keys.
    pub(crate) fn end_for_read(
        &self,
        keyspace: KeyspaceId,
        seqno: SeqNo,
        is_concerned: impl Fn(RangeInclusive<SeqNo>) -> bool,
    ) -> Lsn {
        let first = self.first.load(Ordering::Acquire);
        if seqno < first || !is_concerned(first..=seqno) {
            return 0;
        }
        let concerns = |one: &Stretch| one.keyspaces.may_have(keyspace) && is_concerned(one.first..=one.last);
        self.stretches_up_to(seqno).into_iter().rfind(concerns).map_or(0, |stretch| stretch.lsn)
    }

    /// The hidden writes up to `seqno`. Those that follow each other are joined.
    fn stretches_up_to(&self, seqno: SeqNo) -> Vec<Stretch> {
        let mut stretches: Vec<Stretch> = Vec::new();
        for &write in std_lock(&self.writes).iter().take_while(|write| write.first <= seqno) {
            match stretches.last_mut() {
                Some(stretch) if stretch.last + 1 == write.first => {
                    let keyspaces = KeyspaceBits(stretch.keyspaces.0 | write.keyspaces.0);
                    *stretch = Stretch { first: stretch.first, keyspaces, ..write };
                }
                _ => stretches.push(write),
            }
        }
        stretches
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    /// The writes 3 to 5 and 8 of keyspace 1 are hidden. 6 and 7 have overtaken the first ones.
    fn overtaken() -> HiddenWrites {
        let (hidden, keyspaces) = (HiddenWrites::new(2), KeyspaceBits::default().with(1));
        hidden.hide(3..=4, 40, keyspaces);
        hidden.hide(5..=5, 50, keyspaces);
        hidden.note_shown(7);
        hidden.hide(8..=8, 80, keyspaces);
        hidden
    }

    #[test]
    fn a_read_waits_only_for_the_hidden_writes_that_concern_it() {
        let hidden = overtaken();
        let end = |keyspace, written: &[SeqNo]| {
            hidden.end_for_read(keyspace, 8, |seqnos| written.iter().any(|seqno| seqnos.contains(seqno)))
        };
        assert_eq!([end(1, &[2, 6]), end(2, &[4, 6])], [0, 0]);
        assert_eq!([end(1, &[3, 6]), end(1, &[5, 8])], [50, 80]);
    }

    #[test]
    fn a_sync_shows_the_writes_that_it_covers() {
        let hidden = overtaken();
        assert_eq!([2, 5, 8].map(|published| hidden.shown(published)), [2, 5, 7]);
        assert_eq!([2, 4, 7, 8].map(|seqno| hidden.end_up_to(seqno)), [0, 40, 50, 80]);
        hidden.show_up_to(79, 7);
        assert!(!hidden.has_any_up_to(7) && hidden.has_any_up_to(8));
        hidden.show_up_to(80, 8);
        assert_eq!((hidden.shown(8), hidden.end_up_to(8)), (8, 0));
    }
}
