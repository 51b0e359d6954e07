//! [`SkippedDeletes`]: the deleted entries that a scan steps over.
//!
//! When a scan has stepped over a long series of deleted entries, it records their range as a
//! [gap](crate::memtable::Gaps). It also jumps over gaps that earlier scans recorded. It looks for one at
//! each seek forwards, and at deleted entries.

use super::point::ReadPoint;
use super::read_state::ReadState;
use super::snapshot_list::SnapshotGuard;
use crate::memtable::{FoundGap, GapList};
use std::sync::Arc;

/// A series of deleted entries needs at least this many entries to be recorded as a gap. Small in tests, so
/// that short histories have gaps.
const WORTH_NOTING: u64 = if cfg!(test) { 2 } else { 16 };

/// In a series of deleted entries, the scan looks for a known gap at the first two entries, and then every
/// `LOOK_UP_EVERY` entries.
const LOOK_UP_EVERY: u64 = 8;

/// See the head of this file.
pub(crate) struct SkippedDeletes {
    state: Arc<ReadState>,
    snapshot: Option<Arc<SnapshotGuard>>,
    point: ReadPoint,
    /// Whether the scan has met an entry that had expired. Its gaps then hold only from its time on.
    has_met_expired: bool,
    /// Whether the scan skips damage. It then cannot tell that a range is empty.
    skips_damage: bool,
    /// The known gaps of the snapshot and of the keyspace. Loaded at the first look.
    known: Option<[Option<Arc<GapList>>; 2]>,
    /// Where the last look ended in the list of gaps.
    near: usize,
    /// The number of entries stepped over in the current series.
    steps: u64,
    /// Whether a series of deleted entries has begun. A series may begin with a gap, before any entry was
    /// stepped over.
    begun: bool,
    /// Whether the series begins at the end of a known gap.
    at_gap: bool,
    /// Where the series begins. Inclusive when going forwards, exclusive when going backwards.
    from: Vec<u8>,
    /// The last key that was stepped over, or the far end of the last jump.
    last: Vec<u8>,
    /// Whether `last` is the end of a jump. Going forwards, that key itself is not deleted.
    has_jumped: bool,
}

impl SkippedDeletes {
    /// Creates the tracker for a scan of `state` at `point`.
    pub(crate) fn new(
        state: Arc<ReadState>,
        snapshot: Option<Arc<SnapshotGuard>>,
        point: ReadPoint,
        skips_damage: bool,
    ) -> SkippedDeletes {
        SkippedDeletes {
            state,
            snapshot,
            point,
            has_met_expired: false,
            skips_damage,
            known: None,
            near: 0,
            steps: 0,
            begun: false,
            at_gap: false,
            from: Vec::new(),
            last: Vec::new(),
            has_jumped: false,
        }
    }

    /// The state that the scan reads.
    pub(crate) fn state(&self) -> &Arc<ReadState> {
        &self.state
    }

    /// The snapshot that the scan reads, if it has one.
    pub(crate) fn snapshot(&self) -> Option<Arc<SnapshotGuard>> {
        self.snapshot.clone()
    }

    /// Notes that an entry counts as deleted only because it has expired.
    pub(crate) fn note_expired(&mut self) {
        self.has_met_expired = true;
    }

    /// Called for each deleted key. If the key lies in a known gap, returns where to continue: at the
    /// returned key when going forwards, before it when going backwards. Looks for a gap only now and then,
    /// unless `must_look` is set.
    pub(crate) fn step(&mut self, key: &[u8], forward: bool, must_look: bool) -> Option<&[u8]> {
        let looks = must_look || self.steps < 2 || self.steps.is_multiple_of(LOOK_UP_EVERY);
        if looks && self.enter_gap(key, forward) {
            return Some(&self.from);
        }
        if !self.begun {
            put(&mut self.from, key);
            if !forward {
                self.from.push(0);
            }
            self.begun = true;
        }
        put(&mut self.last, key);
        (self.steps, self.has_jumped) = (self.steps + 1, false);
        None
    }

    /// Whether a known gap holds `key`. A seek forwards then goes to [its end](Self::series_start) at once.
    #[inline]
    pub(crate) fn skips_seek(&mut self, key: &[u8]) -> bool {
        self.state.gaps().is_some_and(|gaps| gaps.has_any()) && self.enter_gap(key, true)
    }

    pub(crate) fn series_start(&self) -> &[u8] {
        &self.from
    }

    /// Notes that a seek forwards to `key` has landed on a delete. A gap begins at `key` then, so that the
    /// next such seek finds it before it asks any source.
    pub(crate) fn begin_at(&mut self, key: &[u8]) {
        put(&mut self.from, key);
        self.begun = true;
    }

    /// If `key` lies in a known gap, begins a new series at its far end, and returns `true`.
    fn enter_gap(&mut self, key: &[u8], forward: bool) -> bool {
        let known = self.known.take().unwrap_or_else(|| self.gaps_by_now());
        let generation = self.state.context.generation;
        let around = known.iter().flatten().find_map(|known| {
            known.around(key, self.point.seqno, self.point.millis, generation, &mut self.near)
        });
        let is_known = around.is_some();
        if let Some((start, end)) = around {
            // The entries between two gaps are recorded even if they are few, so that the gaps can join.
            let (near, far) = if forward { (start, end) } else { (end, start) };
            if self.begun && (self.steps >= WORTH_NOTING || (self.at_gap && self.steps > 0)) {
                self.note(near, forward);
            }
            put(&mut self.from, far);
            self.count();
            (self.begun, self.at_gap, self.steps) = (true, true, 0);
        }
        self.known = Some(known);
        is_known
    }

    /// Notes that the key of the last step begins a jump to `to`, over this many range tombstones.
    pub(crate) fn jumped(&mut self, to: &[u8], pieces: u64) {
        put(&mut self.last, to);
        (self.steps, self.has_jumped) = (self.steps + pieces.saturating_sub(1), true);
    }

    /// Ends the series of deleted entries, if one has begun. If it was long, records it as a gap. `live`
    /// returns the key at which the scan found the next live entry, or `None` if there is none.
    #[inline]
    pub(crate) fn end<'k>(&mut self, live: impl FnOnce() -> Option<&'k [u8]>, forward: bool) {
        if self.begun {
            self.end_begun(live(), forward);
        }
    }

    #[cold]
    fn end_begun(&mut self, live: Option<&[u8]>, forward: bool) {
        let cost = self.known.iter().flatten().flatten().map(|list| list.steps_to_copy()).sum();
        if self.steps >= WORTH_NOTING.max(cost) {
            let mut to = std::mem::take(&mut self.last);
            match live {
                Some(live) if forward => put(&mut to, live),
                // An older version of the live key was stepped or jumped over. The gap begins after that key.
                Some(live) if *to <= *live => {
                    put(&mut to, live);
                    to.push(0);
                }
                None if forward && !self.has_jumped => to.push(0),
                _ => {}
            }
            self.note(&to, forward);
            self.last = to;
            // Reload the known gaps when they are next needed.
            self.known = None;
        }
        self.count();
        self.forget();
    }

    fn count(&self) {
        if self.steps > 0 {
            self.state.count_deletes(self.steps);
        }
    }

    /// Ends the series without recording it.
    pub(crate) fn forget(&mut self) {
        (self.begun, self.at_gap, self.steps) = (false, false, 0);
    }

    /// The gaps that this scan may use.
    fn gaps_by_now(&self) -> [Option<Arc<GapList>>; 2] {
        let Some(gaps) = self.state.gaps() else { return [None, None] };
        [self.snapshot.as_ref().and_then(|snapshot| snapshot.gaps(gaps).list()), gaps.list()]
    }

    /// Records the series up to `to` as a gap.
    fn note(&self, to: &[u8], forward: bool) {
        if self.skips_damage {
            return;
        }
        let (start, end) = if forward { (&*self.from, to) } else { (to, &*self.from) };
        let millis = if self.has_met_expired { self.point.millis } else { 0 };
        let generation = self.state.context.generation;
        let found = FoundGap { start, end, steps: self.steps, seqno: self.point.seqno, millis, generation };
        let Some(link) = &self.state.context.gaps else { return };
        if let Some(snapshot) = &self.snapshot {
            snapshot.gaps(&link.gaps).keep(&found);
        }
        if self.snapshot.is_none() || self.state.has_memtables_since(found.seqno) {
            link.learn(&found, self.state.context.ingested, self.state.memtables());
        }
    }
}

/// Replaces the content of a buffer and keeps its memory.
#[inline]
pub(super) fn put(buffer: &mut Vec<u8>, bytes: &[u8]) {
    buffer.clear();
    buffer.extend_from_slice(bytes);
}
