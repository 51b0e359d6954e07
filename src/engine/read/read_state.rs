//! [`ReadState`]: the memtables and tables that one read of a keyspace uses, from newest to oldest.

use super::bounds::Bounds;
use super::chain_cache::MergedValues;
use super::lifetimes::Lifetimes;
use super::merge_cursor::MergeCursor;
use super::point::{ReadPoint, simultaneous};
use super::skipped_deletes::SkippedDeletes;
use super::snapshot_list::SnapshotGuard;
use super::source::Source;
use super::tombstones::ScanTombstones;
use super::visible::VisibleCursor;
use crate::error::Result;
use crate::fork::Origin;
use crate::manifest::Version;
use crate::memtable::Memtable;
use crate::metrics::Metrics;
use crate::operator::MergeOperator;
use crate::tables::{LevelView, TableCache, TableSlot, ValueTables};
use esker_table::key::MAX_SEQNO;
use esker_table::{LookupKey, ReadOptions, SeqNo};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A prime, so that the sample does not follow a program that seeks in a fixed pattern.
const SAMPLED: u64 = 127;

/// The memtables and the [`Version`] (the list of tables) of one keyspace at one moment. Only the active memtable still changes.
/// Its new entries have higher sequence numbers, so existing readers do not see them.
///
/// A reader pins the state first and then reads the visible sequence number, or uses that of a snapshot. In this order
/// the state holds everything that a reader at that number must see.
pub(crate) struct ReadState {
    mem: Arc<Memtable>,
    /// Newest first.
    sealed: Vec<Arc<Memtable>>,
    version: Arc<Version>,
    /// The version's sorted runs, newest first.
    runs: Arc<[Arc<LevelView>]>,
    values: Arc<ValueTables>,
    cache: TableCache,
    pub(super) context: ReadContext,
    merged: MergedValues,
    /// `None` if no entry can outlive a time to live.
    lifetimes: Option<Arc<Lifetimes>>,
    /// Whether there are `lifetimes`, or a table has entries with an expiry.
    is_timed: bool,
}

/// What a reader must know of its keyspace besides the memtables and tables.
#[derive(Clone, Default)]
pub(crate) struct ReadContext {
    /// The sequence number of the tables that were ingested last. 0 if none were since the store was opened.
    pub(crate) ingested: SeqNo,
    /// The sequence number of the memtable that was flushed last. 0 if none was since the store was opened.
    pub(crate) flushed: SeqNo,
    pub(crate) operator: Option<Arc<dyn MergeOperator>>,
}

impl ReadState {
    /// Combines memtables (sealed ones newest first) and a version. Opens no table.
    pub(crate) fn new(
        mem: Arc<Memtable>,
        sealed: Vec<Arc<Memtable>>,
        version: Arc<Version>,
        cache: &TableCache,
    ) -> ReadState {
        let runs = version.levels.iter().flat_map(|level| &level.runs);
        let runs = runs.map(|run| Arc::new(LevelView::new(&run.tables, cache))).collect();
        let is_timed = version.tables().any(|table| table.half_expired_at.is_some());
        ReadState {
            is_timed,
            values: Arc::new(ValueTables::new(&version, cache)),
            lifetimes: None,
            mem,
            sealed,
            version,
            runs,
            cache: cache.clone(),
            context: ReadContext::default(),
            merged: MergedValues::default(),
        }
    }

    /// Returns whether all writes after `seqno` are still in the memtables. A reader at `seqno` can then record gaps (ranges of
    /// deleted keys) for other readers.
    pub(crate) fn has_memtables_since(&self, seqno: SeqNo) -> bool {
        self.context.flushed.max(self.context.ingested) <= seqno
    }

    /// Sets the context, and lets readers apply the keyspace's time to live.
    pub(crate) fn within(self, context: ReadContext, lifetimes: &Arc<Lifetimes>) -> ReadState {
        let lifetimes = lifetimes.can_expire().then(|| lifetimes.clone());
        ReadState { context, is_timed: self.is_timed || lifetimes.is_some(), lifetimes, ..self }
    }

    /// Returns a copy of this state with the same tables and the given memtables.
    pub(crate) fn with_memtables(&self, mem: Arc<Memtable>, sealed: Vec<Arc<Memtable>>) -> ReadState {
        ReadState {
            mem,
            sealed,
            version: self.version.clone(),
            runs: self.runs.clone(),
            values: self.values.clone(),
            cache: self.cache.clone(),
            context: self.context.clone(),
            lifetimes: self.lifetimes.clone(),
            is_timed: self.is_timed,
            merged: MergedValues::default(),
        }
    }

    /// The active memtable.
    pub(crate) fn active(&self) -> &Arc<Memtable> {
        &self.mem
    }

    pub(super) fn merged_values(&self) -> &MergedValues {
        &self.merged
    }

    /// Whether anything in this state can expire. The answer covers the writes that were visible before the call.
    #[inline]
    pub(crate) fn is_timed(&self) -> bool {
        self.is_timed || self.mem.has_expiring() || self.sealed.iter().any(|sealed| sealed.has_expiring())
    }

    /// The process that has opened the store.
    pub(crate) fn origin(&self) -> Origin {
        self.cache.origin()
    }

    /// The point of `snapshot`, or else the present. `visible` returns the newest visible sequence number. The clock is read only
    /// if something can expire.
    #[inline]
    pub(crate) fn point(&self, snapshot: Option<&SnapshotGuard>, visible: impl Fn() -> SeqNo) -> ReadPoint {
        let seqno = snapshot.map_or_else(&visible, SnapshotGuard::seqno);
        if self.is_timed() { self.timed_point(snapshot, &visible) } else { ReadPoint::timeless(seqno) }
    }

    #[inline(never)]
    fn timed_point(&self, snapshot: Option<&SnapshotGuard>, visible: &dyn Fn() -> SeqNo) -> ReadPoint {
        let instant = || match snapshot {
            Some(snapshot) => (snapshot.seqno(), snapshot.millis()),
            None => simultaneous(visible, || self.cache.env().now_millis()),
        };
        let Some(lifetimes) = &self.lifetimes else {
            let (seqno, millis) = instant();
            return ReadPoint { seqno, millis, horizon: 0 };
        };
        lifetimes.point(instant)
    }

    /// The time by which a reader at `point` judges an entry with an expiry. A timeless reader meets one only if it is the
    /// keyspace's very first, or in a table whose record does not mention it.
    pub(super) fn millis_at(&self, point: &ReadPoint) -> u64 {
        if point.is_timeless() { self.cache.env().now_millis() } else { point.millis }
    }

    /// See [`Lifetimes::expiry_of`].
    pub(super) fn expiry_of(&self, seqno: SeqNo, own: Option<u64>) -> Option<u64> {
        let Some(lifetimes) = &self.lifetimes else { return own };
        lifetimes.expiry_of(seqno, own, || self.cache.env().now_millis())
    }

    /// The sequence number of the newest entry. 0 if there is none.
    pub(crate) fn max_seqno(&self) -> SeqNo {
        let tables = self.version.tables().map(|table| table.max_seqno);
        self.memtables().map(|memtable| memtable.max_seqno()).chain(tables).max().unwrap_or(0)
    }

    /// The version's sorted runs, newest first.
    pub(crate) fn runs(&self) -> &[Arc<LevelView>] {
        &self.runs
    }

    pub(crate) fn values(&self) -> &ValueTables {
        &self.values
    }

    /// All tables with their levels, from the newest run to the oldest.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (usize, &Arc<TableSlot>)> {
        let levels = self.version.levels.iter().enumerate();
        let levels = levels.flat_map(|(number, level)| level.runs.iter().map(move |_| number));
        levels.zip(&*self.runs).flat_map(|(level, view)| view.slots().iter().map(move |slot| (level, slot)))
    }

    /// Returns whether any reader holds this state, or another state with the same tables. The references held by the keyspace
    /// and by the caller do not count.
    pub(crate) fn has_readers(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 2 || Arc::strong_count(&self.runs) > 1
    }

    /// Returns the store's counters.
    #[inline]
    pub(crate) fn metrics(&self) -> &Metrics {
        self.cache.metrics()
    }

    /// Whether the store's tables do not fit into memory.
    pub(super) fn is_larger_than_memory(&self) -> bool {
        self.cache.read_mode().is_pread()
    }

    /// Prepares a seek to `key` in several runs. If they are on the device, asks for their blocks together.
    ///
    /// Also counts the seek against the tables that a merge would spare it. Only one in [`SAMPLED`] seeks writes to the tables'
    /// counters, which all readers share.
    #[inline]
    pub(super) fn before_seek(&self, key: &[u8], options: &ReadOptions) {
        if self.runs.len() < 2 {
            return;
        }
        let oldest_first = || self.runs.iter().rev().filter_map(|view| view.find(key));
        if self.metrics().read.mine().seeks.fetch_add(1, Ordering::Relaxed).is_multiple_of(SAMPLED) {
            for slot in oldest_first().skip(1) {
                slot.seeks.fetch_add(SAMPLED, Ordering::Relaxed);
            }
        }
        if self.is_larger_than_memory() {
            let key = LookupKey::new(key, MAX_SEQNO);
            // The seek reads the newest run at once, and reports errors.
            let mut tables = oldest_first();
            tables.next_back();
            tables.filter_map(|slot| slot.table().ok()).for_each(|table| table.prefetch(&key, options));
        }
    }

    /// All memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.mem).chain(&self.sealed)
    }

    /// Creates a cursor over the keys that exist at `point` within `bounds`. It has no position yet. Empty memtables are left out,
    /// and so are runs that lie outside of the bounds or are newer than the snapshot. `held` is the snapshot's guard, if the
    /// reader has one.
    pub(crate) fn visible(
        self: Arc<Self>,
        point: ReadPoint,
        held: Option<Arc<SnapshotGuard>>,
        bounds: Bounds,
        options: &ReadOptions,
    ) -> VisibleCursor {
        let snapshot = point.seqno;
        let mut sources = Vec::with_capacity(1 + self.sealed.len() + self.runs.len());
        let mut tombstones = ScanTombstones::new(snapshot);
        for memtable in self.memtables() {
            if memtable.is_empty() {
                continue;
            }
            for index in memtable.range_delete_indexes(snapshot) {
                tombstones.add_memtable(sources.len(), index);
            }
            sources.push(Source::memtable(memtable));
        }
        let largest = self.runs.iter().map(|view| view.entries()).max().unwrap_or(0);
        for view in &*self.runs {
            if view.min_seqno() > snapshot || !view.overlaps(bounds.lower(), bounds.upper()) {
                continue;
            }
            tombstones.add_level(sources.len(), view, &bounds);
            sources.push(Source::level(view.clone(), bounds.clone(), options, largest));
        }
        let skipped = SkippedDeletes::new(self, held, point);
        VisibleCursor::new(MergeCursor::new(sources), tombstones, skipped, point, bounds, *options)
    }

    /// Estimates how many bytes the entries within `bounds` take in tables. For the whole keyspace, it adds the
    /// memtables.
    ///
    /// # Errors
    /// Those of [`TableSlot::table`].
    pub(crate) fn approximate_size(&self, bounds: &Bounds) -> Result<u64> {
        if bounds.is_empty() {
            return Ok(0);
        }
        let (lower, upper) = (bounds.lower(), bounds.upper());
        let mut total = 0;
        for view in &*self.runs {
            let from = lower.map_or(0, |l| view.first_not_before(l));
            for slot in view.slots()[from..].iter().take_while(|s| s.meta().overlaps(lower, upper)) {
                let meta = slot.meta();
                let starts_inside = lower.is_none_or(|l| l <= meta.smallest.as_slice());
                let ends_inside = upper.is_none_or(|u| meta.ends_before(u));
                if starts_inside && ends_inside {
                    total += meta.size_with_values();
                    continue;
                }
                let table = slot.table()?;
                let from = if starts_inside { 0 } else { lower.map_or(0, |l| table.estimated_offset(l)) };
                let to = if ends_inside { meta.size } else { upper.map_or(0, |u| table.estimated_offset(u)) };
                let (part, per_byte) =
                    (to.saturating_sub(from), meta.pointers.bytes() as f64 / meta.size as f64);
                total += part + (part as f64 * per_byte) as u64;
            }
        }
        if lower.is_none() && upper.is_none() {
            total += self.memtables().map(|m| m.bytes_used() as u64).sum::<u64>();
        }
        Ok(total)
    }
}
