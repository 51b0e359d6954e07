//! [`ReadState`]: the memtables and tables that one read of a keyspace uses, from newest to oldest.

use super::chain_cache::MergedValues;
use super::point::ReadPoint;
use super::toll::{SAMPLED, SAMPLED_DELETES, Toll, is_flush_paid};
use super::ttl_buckets::TtlBuckets;
use crate::fork::Origin;
use crate::fs::Env;
use crate::manifest::{SortedRun, Version};
use crate::memtable::{Gaps, GapsLink, Memtable};
use crate::metrics::Metrics;
use crate::operator::MergeOperator;
use crate::tables::{SharedView, TableCache, TableSlot};
use crate::value_tables::ValueTables;
use esker_table::SeqNo;
use esker_table::key::filter_hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The memtables and the [`Version`] (the list of tables) of one keyspace at one moment. Only the active
/// memtable still changes. Its new entries have higher sequence numbers, so existing readers do not see them.
///
/// A reader pins the state first and then reads the visible sequence number, or uses that of a snapshot. In
/// this order the state holds everything that a reader at that number must see.
// The alignment keeps its reference count out of the cache lines that lookups read.
#[repr(align(64))]
pub(crate) struct ReadState {
    mem: Arc<Memtable>,
    /// Newest first.
    pub(super) sealed: Vec<Arc<Memtable>>,
    version: Arc<Version>,
    /// The version's sorted runs, newest first.
    pub(super) runs: Arc<[Arc<SharedView>]>,
    values: Arc<ValueTables>,
    pub(super) cache: TableCache,
    pub(super) context: ReadContext,
    merged: MergedValues,
    /// `None` if no entry can outlive a time to live.
    pub(super) ttl_buckets: Option<Arc<TtlBuckets>>,
    /// Whether there are `ttl_buckets`, or a table has entries with an expiry.
    is_timed: bool,
    /// The entries of the active memtable at the last sampled seek. Boxed, so that lookups share no line with
    /// it.
    sampled_at: Box<AtomicU64>,
}

/// The tables of a version, as readers use them.
pub(crate) struct Views {
    runs: Arc<[Arc<SharedView>]>,
    values: Arc<ValueTables>,
}

/// What a reader must know of its keyspace besides the memtables and tables.
#[derive(Clone, Default)]
pub(crate) struct ReadContext {
    /// The sequence number of the tables that were ingested last. 0 if none were since the store was opened.
    pub(crate) ingested: SeqNo,
    /// The sequence number of the memtable that was flushed last. 0 if none was since the store was opened.
    pub(crate) flushed: SeqNo,
    pub(crate) operator: Option<Arc<dyn MergeOperator>>,
    /// Counts the changes of the tables and of the time to live. Later generations may lack keys that no
    /// write has deleted.
    pub(crate) generation: u64,
    /// `None` if the keyspace records no gaps, or has never had an entry.
    pub(crate) gaps: Option<GapsLink>,
}

impl ReadState {
    /// Combines memtables (sealed ones newest first) and a version. Opens no table.
    pub(crate) fn new(
        mem: Arc<Memtable>,
        sealed: Vec<Arc<Memtable>>,
        version: Arc<Version>,
        cache: &TableCache,
    ) -> ReadState {
        let runs = version.runs().map(|run| Arc::new(SharedView::new(&run.tables, cache))).collect();
        let views = Views { runs, values: Arc::new(ValueTables::new(&version, cache)) };
        ReadState::with_views(mem, sealed, version, views, cache)
    }

    /// Returns the views of `version`. Those that it shares with this state's version are not built again.
    pub(crate) fn views_for(&self, version: &Version) -> Views {
        // Runs keep their order, so the search goes on after the last one that was found.
        let mut known = self.version.runs().zip(&*self.runs);
        let view = |run: &SortedRun| {
            let mut rest = known.clone();
            match rest.find(|(old, _)| old.tables.is_shared_with(&run.tables)) {
                Some((_, view)) => {
                    known = rest;
                    view.clone()
                }
                None => Arc::new(SharedView::new(&run.tables, &self.cache)),
            }
        };
        Views { runs: version.runs().map(view).collect(), values: Arc::new(self.values.changed_to(version)) }
    }

    /// Like [`new`](ReadState::new), with the views of the version.
    pub(crate) fn with_views(
        mem: Arc<Memtable>,
        sealed: Vec<Arc<Memtable>>,
        version: Arc<Version>,
        Views { runs, values }: Views,
        cache: &TableCache,
    ) -> ReadState {
        let is_timed = version.runs().any(|run| run.tables.extremes().has_expiring);
        ReadState {
            sampled_at: Box::new(mem.entries().into()),
            is_timed,
            values,
            ttl_buckets: None,
            mem,
            sealed,
            version,
            runs,
            cache: cache.clone(),
            context: ReadContext::default(),
            merged: MergedValues::default(),
        }
    }

    /// Returns whether all writes after `seqno` are still in the memtables. A reader at `seqno` can then
    /// record gaps (ranges of deleted keys) for other readers.
    pub(crate) fn has_memtables_since(&self, seqno: SeqNo) -> bool {
        self.context.flushed.max(self.context.ingested) <= seqno
    }

    /// Sets the context, and lets readers apply the keyspace's time to live.
    pub(crate) fn within(self, context: ReadContext, ttl_buckets: &Arc<TtlBuckets>) -> ReadState {
        let ttl_buckets = ttl_buckets.can_expire().then(|| ttl_buckets.clone());
        ReadState { context, is_timed: self.is_timed || ttl_buckets.is_some(), ttl_buckets, ..self }
    }

    /// Returns a copy of this state with the same tables and the given memtables.
    pub(crate) fn with_memtables(
        &self,
        mem: Arc<Memtable>,
        sealed: Vec<Arc<Memtable>>,
        gaps: Option<GapsLink>,
    ) -> ReadState {
        ReadState {
            sampled_at: Box::new(mem.entries().into()),
            mem,
            sealed,
            version: self.version.clone(),
            runs: self.runs.clone(),
            values: self.values.clone(),
            cache: self.cache.clone(),
            context: ReadContext { gaps, ..self.context.clone() },
            ttl_buckets: self.ttl_buckets.clone(),
            is_timed: self.is_timed,
            merged: MergedValues::default(),
        }
    }

    /// The gaps of the keyspace, if it records any.
    #[inline]
    pub(crate) fn gaps(&self) -> Option<&Arc<Gaps>> {
        self.context.gaps.as_ref().map(|link| &link.gaps)
    }

    pub(super) fn merged_values(&self) -> &MergedValues {
        &self.merged
    }

    /// Whether anything in this state can expire. The answer covers the writes that were visible before the
    /// call.
    #[inline]
    pub(crate) fn is_timed(&self) -> bool {
        self.is_timed || self.mem.has_expiring() || self.sealed.iter().any(|sealed| sealed.has_expiring())
    }

    /// The process that has opened the store.
    pub(crate) fn origin(&self) -> Origin {
        self.cache.origin()
    }

    pub(crate) fn env(&self) -> &dyn Env {
        self.cache.env()
    }

    /// The time by which a reader at `point` judges an entry with an expiry. A timeless reader meets one only
    /// if it is the keyspace's very first, or in a table whose record does not mention it.
    pub(super) fn millis_at(&self, point: &ReadPoint) -> u64 {
        if point.is_timeless() { self.cache.env().now_millis() } else { point.millis }
    }

    /// See [`TtlBuckets::expiry_of`].
    pub(super) fn expiry_of(&self, seqno: SeqNo, own: Option<u64>) -> Option<u64> {
        let Some(ttl_buckets) = &self.ttl_buckets else { return own };
        ttl_buckets.expiry_of(seqno, own, || self.cache.env().now_millis())
    }

    /// The sequence number of the newest entry. 0 if there is none.
    pub(crate) fn max_seqno(&self) -> SeqNo {
        let tables = self.version.runs().map(|run| run.tables.extremes().max_seqno);
        self.memtables().map(|memtable| memtable.max_seqno()).chain(tables).max().unwrap_or(0)
    }

    /// The version's sorted runs, newest first.
    pub(crate) fn runs(&self) -> &[Arc<SharedView>] {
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

    /// Returns whether any reader holds this state, or another state with the same tables. The references
    /// held by the keyspace and by the caller do not count.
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

    /// Whether the next `reads` of this thread will probably wait for the device.
    #[inline]
    pub(super) fn is_cold(&self, reads: usize) -> bool {
        self.is_larger_than_memory() || self.cache.env().are_reads_cold(reads)
    }

    /// Counts a seek in several runs. Returns the toll that it must pay, if it is in the sample.
    #[inline]
    pub(super) fn count_seek(&self) -> Option<Toll> {
        let seeks = self.metrics().read.mine().seeks.fetch_add(1, Ordering::Relaxed) + 1;
        seeks.is_multiple_of(SAMPLED).then(|| {
            let entries = self.mem.entries();
            let writes = entries.saturating_sub(self.sampled_at.swap(entries, Ordering::Relaxed));
            Toll::new(writes, self.is_larger_than_memory())
        })
    }

    /// Counts deleted keys that a scan has passed. They pay for a flush.
    pub(super) fn count_deletes(&self, passed: u64) {
        let before = self.metrics().read.mine().deletes_passed.fetch_add(passed, Ordering::Relaxed);
        let samples = (before + passed) / SAMPLED_DELETES - before / SAMPLED_DELETES;
        if samples > 0 {
            self.mem.deletes_passed.fetch_add(samples * SAMPLED_DELETES, Ordering::Relaxed);
            if is_flush_paid(&self.mem) {
                self.cache.wake();
            }
        }
    }

    /// Whether a table may have an entry of `key`, as far as bounds and filters tell.
    pub(crate) fn may_be_in_tables(&self, key: &[u8]) -> bool {
        let (hash, mut slots) = (filter_hash(key), self.runs.iter().filter_map(|view| view.find(key)));
        if self.is_larger_than_memory() {
            // A flush must not wait for filters on the device.
            return slots.next().is_some();
        }
        slots.any(|slot| slot.table().and_then(|table| table.may_contain(hash)).unwrap_or(true))
    }

    /// All memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.mem).chain(&self.sealed)
    }
}
