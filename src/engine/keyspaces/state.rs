//! [`KeyspaceState`]: the memtables, the version and the read state of an open keyspace.

use super::activity::Activity;
use super::backlog::Backlog;
use super::claims::Claims;
use super::estimates::Estimates;
use super::final_sizes::FinalSizes;
use super::lent::Lent;
use super::min_end::MinEnd;
use super::old_tables::OldTables;
use super::old_versions::OldVersions;
use super::stock::Stock;
use super::unreadable_tables::UnreadableTables;
use crate::error::Error;
use crate::fork;
use crate::hook::{CollectorFactory, Fold};
use crate::lock_order::{Ranked, rank};
use crate::manifest::{Ages, KeyspaceId, KeyspaceRecord, Version};
use crate::memtable::{Gaps, Memtable};
use crate::operator::MergeOperator;
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::pin::Pinned;
use crate::read::{ReadContext, ReadPoint, ReadState, SnapshotGuard, TtlBuckets, Views};
use crate::tables::TableCache;
use crate::wal::Lsn;
use esker_table::SeqNo;
use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

/// A memtable that takes no more writes and waits to be flushed.
#[derive(Clone)]
pub(crate) struct Sealed {
    pub(crate) mem: Arc<Memtable>,
    /// Every entry of the keyspace up to this sequence number is in this memtable, in an older one or in a
    /// table.
    pub(crate) seqno: SeqNo,
    /// The end of the log when the memtable was sealed.
    pub(crate) lsn: Lsn,
    /// When that was, by the environment's monotonic clock.
    pub(crate) at: Duration,
    /// The first log segment with a record of this memtable. `None` if there is no such record.
    pub(crate) first_segment: Option<u64>,
    /// The sequence number of its last write that is not in the log, if it has one.
    pub(crate) last_unlogged: Option<SeqNo>,
}

/// The memtables, the version and the other inputs from which the read state is built. See [`KeyspaceState`].
struct Layers {
    mem: Arc<Memtable>,
    /// Oldest first.
    sealed: VecDeque<Sealed>,
    version: Arc<Version>,
    context: ReadContext,
}

impl Layers {
    /// The sealed memtables, newest first.
    fn sealed_memtables(&self) -> Vec<Arc<Memtable>> {
        self.sealed.iter().rev().map(|sealed| sealed.mem.clone()).collect()
    }

    /// Tells the gaps of a new active memtable. There are none if the `fold` may turn a delete into a value.
    fn link_gaps(&mut self, fold: Option<&dyn Fold>) {
        // The loom tests of the store disable gaps, because gaps would multiply the number of interleavings.
        // Gaps have model tests of their own.
        if fold.is_none_or(|fold| fold.keeps_deletes()) && cfg!(not(loom)) {
            let gaps = self.context.gaps.take().map_or_else(|| Arc::new(Gaps::new()), |link| link.gaps);
            self.context.gaps = Some(gaps.link(&self.mem));
        }
    }

    fn next_read_state(
        &mut self,
        views: Views,
        cache: &TableCache,
        ttl_buckets: &Arc<TtlBuckets>,
    ) -> Arc<ReadState> {
        self.context.generation += 1;
        let state = ReadState::with_views(
            self.mem.clone(),
            self.sealed_memtables(),
            self.version.clone(),
            views,
            cache,
        );
        Arc::new(state.within(self.context.clone(), ttl_buckets))
    }
}

/// The options that do not change while the store is open, and so can be read without a lock. For the others,
/// see [`KeyspaceState::options`].
pub(crate) struct FixedOptions {
    pub(crate) log: bool,
    pub(crate) kind: String,
    pub(crate) fold: Option<Arc<dyn Fold>>,
    pub(crate) collector: Option<Arc<dyn CollectorFactory>>,
    /// Whether the keyspace had a merge operator when it was opened, even if this program lacks it.
    pub(crate) had_operator: bool,
}

/// A keyspace of an open store.
///
/// `layers` changes when a memtable is sealed (under the commit lock) and when a new [`Version`], a list of
/// tables, is installed (under the MANIFEST's lock). After each change a new [`ReadState`] is published.
/// Readers pin the read state and never lock `layers`.
// The alignment keeps its reference count out of the cache lines that lookups read.
#[repr(align(64))]
pub(crate) struct KeyspaceState {
    pub(crate) id: KeyspaceId,
    /// The name at the opening, and the later ones.
    name: String,
    new_names: Lent<String>,
    pub(crate) options: FixedOptions,
    /// The record and all options. They may be replaced at any time. Work that has begun keeps the old ones.
    current: RwLock<(Arc<KeyspaceRecord>, Arc<KeyspaceOptions>)>,
    /// The merge operator, for writers. It may be added, but is never replaced.
    pub(crate) operator: OnceLock<Arc<dyn MergeOperator>>,
    stock: Arc<Stock>,
    layers: Ranked<Layers, { rank::LAYERS }>,
    read: Pinned<ReadState>,
    /// Held during a flush of this keyspace.
    pub(crate) flushing: Ranked<(), { rank::FLUSHING }>,
    pub(crate) claims: Claims,
    pub(crate) dropped: AtomicBool,
    /// Set to stop a compaction of this keyspace early.
    pub(crate) stop: AtomicBool,
    /// Whether the program has paused background compactions.
    is_paused: AtomicBool,
    /// The sequence number of its last write that is not in the log. 0 if there was none.
    last_unlogged: AtomicU64,
    pub(crate) ttl_buckets: Arc<TtlBuckets>,
    /// Whether anything in the keyspace could expire at any time since it was opened. Until then, lookups
    /// take a shorter path.
    may_expire: AtomicBool,
    /// The earliest expiry that writers and the last purge have seen, in milliseconds since 1970. `u64::MAX`
    /// if there is none.
    pub(crate) next_expiry: AtomicU64,
    /// When background work may next purge expired keys, by the monotonic clock. `None` unless the program
    /// has asked for purges.
    pub(crate) purge_at: Ranked<Option<Duration>, { rank::PURGE_AT }>,
    /// The bytes above its FIFO limit that the last trim has had to leave.
    pub(crate) kept_excess: AtomicU64,
    /// How many threads of the program are compacting it.
    pub(crate) manual_compactions: AtomicUsize,
    pub(crate) final_sizes: FinalSizes,
    pub(crate) min_end: MinEnd,
    pub(crate) backlog: Backlog,
    pub(crate) estimates: Estimates,
    pub(crate) old_versions: OldVersions,
    pub(crate) old_tables: OldTables,
    pub(crate) unreadable: UnreadableTables,
    pub(crate) work: WorkCounters,
    pub(crate) activity: Activity,
}

/// The background work on a keyspace, for statistics.
#[derive(Debug, Default)]
pub(crate) struct WorkCounters {
    pub(crate) flushes: AtomicU64,
    pub(crate) compactions: AtomicU64,
}

impl KeyspaceState {
    pub(crate) fn new(
        id: KeyspaceId,
        record: KeyspaceRecord,
        options: KeyspaceOptions,
        stock: Arc<Stock>,
        version: Arc<Version>,
        ages: Ages,
    ) -> KeyspaceState {
        let ttl_buckets = Arc::new(TtlBuckets::new(&ages, options.ttl_millis()));
        KeyspaceState::with_buckets(id, (Arc::new(record), stock.share(options)), stock, version, ttl_buckets)
    }

    /// A state with other tables and no memtables, and with the options and the TTL buckets of this one.
    pub(crate) fn successor(&self, version: Arc<Version>) -> KeyspaceState {
        let (stock, ttl_buckets) = (self.stock.clone(), self.ttl_buckets.clone());
        KeyspaceState::with_buckets(self.id, self.record_and_options(), stock, version, ttl_buckets)
    }

    fn with_buckets(
        id: KeyspaceId,
        (record, options): (Arc<KeyspaceRecord>, Arc<KeyspaceOptions>),
        stock: Arc<Stock>,
        version: Arc<Version>,
        ttl_buckets: Arc<TtlBuckets>,
    ) -> KeyspaceState {
        let context = ReadContext { operator: options.merge_operator.clone(), ..ReadContext::default() };
        let mut layers = Layers { mem: stock.blank.clone(), sealed: VecDeque::new(), version, context };
        if !layers.version.is_empty() {
            layers.link_gaps(options.fold.as_deref());
        }
        let mut read = stock.unused.load();
        if !layers.version.is_empty() || layers.context.operator.is_some() || ttl_buckets.can_expire() {
            let own = ReadState::new(layers.mem.clone(), Vec::new(), layers.version.clone(), &stock.tables);
            read = Arc::new(own.within(layers.context.clone(), &ttl_buckets));
        }
        KeyspaceState {
            backlog: Backlog::new(&layers.version, &options.compaction),
            old_tables: OldTables::new(&layers.version),
            id,
            name: record.name.clone(),
            new_names: Lent::default(),
            options: FixedOptions {
                log: options.log,
                kind: record.kind.clone(),
                fold: options.fold.clone(),
                collector: options.collector.clone(),
                had_operator: record.merge_operator.is_some(),
            },
            operator: options.merge_operator.clone().map_or_else(OnceLock::new, OnceLock::from),
            current: RwLock::new((record, options)),
            layers: Ranked::new(layers),
            may_expire: AtomicBool::new(read.is_timed()),
            next_expiry: AtomicU64::new(u64::MAX),
            purge_at: Ranked::default(),
            kept_excess: AtomicU64::new(0),
            manual_compactions: AtomicUsize::new(0),
            final_sizes: FinalSizes::default(),
            min_end: MinEnd::default(),
            read: stock.unused.sibling(read),
            stock,
            flushing: Ranked::new(()),
            claims: Claims::default(),
            dropped: AtomicBool::new(false),
            stop: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            last_unlogged: AtomicU64::new(0),
            ttl_buckets,
            estimates: Estimates::default(),
            old_versions: OldVersions::default(),
            unreadable: UnreadableTables::default(),
            work: WorkCounters::default(),
            activity: Activity::default(),
        }
    }

    /// Changes the options. Work that has already begun keeps the old ones.
    pub(crate) fn change_options(&self, record: KeyspaceRecord, options: KeyspaceOptions) {
        if let Some(operator) = options.merge_operator.as_ref()
            && self.operator.get().is_none()
        {
            // Give readers the operator first, so that they can apply every operand that a writer stores.
            let mut layers = self.layers.lock();
            layers.context.operator = Some(operator.clone());
            self.show(&mut layers);
            self.operator.get_or_init(|| operator.clone());
        }
        self.limit_backlog(&options);
        // The old options may hold the last reference to a filter, whose code must not run under the lock.
        let _old = {
            let _forks = fork::hold_off();
            let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *current, (Arc::new(record), Arc::new(options)))
        };
    }

    fn limit_backlog(&self, options: &KeyspaceOptions) {
        // Writers must not wait for compactions that do not come. FIFO has no limits either.
        let unlimited = CompactionStrategy::Fifo { max_bytes: u64::MAX };
        self.backlog.change_strategy(if self.is_paused() { &unlimited } else { &options.compaction });
    }

    /// Pauses or resumes background compactions. The options must not change meanwhile.
    pub(crate) fn pause(&self, yes: bool) {
        self.is_paused.store(yes, Ordering::Release);
        self.limit_backlog(&self.options());
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Acquire)
    }

    /// Called by recovery, and under the commit lock.
    pub(crate) fn note_unlogged(&self, seqno: SeqNo) {
        self.last_unlogged.store(seqno, Ordering::Relaxed);
    }

    pub(crate) fn last_unlogged(&self) -> SeqNo {
        self.last_unlogged.load(Ordering::Relaxed)
    }

    pub(crate) fn refuses_range_deletes(&self) -> bool {
        self.options.fold.as_ref().is_some_and(|fold| !fold.allows_range_deletes())
    }

    /// The error for a range delete in a keyspace with a fold.
    pub(crate) fn refuse_range_delete(&self) -> Error {
        Error::invalid(
            "delete_range",
            format!("keyspace `{}` has a fold, which a range delete would pass by", self.name()),
        )
    }

    /// The current read state. Never blocks.
    #[inline]
    pub(crate) fn read_state(&self) -> Arc<ReadState> {
        self.read.load()
    }

    /// Calls `read` with the current read state. Unlike [`read_state`](Self::read_state), it writes nothing
    /// that readers share.
    #[inline]
    pub(crate) fn with_read_state<R>(&self, read: impl FnOnce(&ReadState) -> R) -> R {
        self.read.with(read)
    }

    /// The current read state, and the point at which to read it: that of `snapshot`, or else the present.
    /// `visible` returns the newest visible sequence number.
    #[inline]
    pub(crate) fn begin_read(
        &self,
        snapshot: Option<&SnapshotGuard>,
        visible: impl Fn() -> SeqNo,
    ) -> (Arc<ReadState>, ReadPoint) {
        loop {
            // Take the state first, then the sequence number. In the other order, a flush or compaction in
            // between could drop the entry that a read at this number needs. The state may lack later writes,
            // but it has every write that completed before this call. A point with a time needs them all: one
            // of them may have renewed an entry in time.
            let state = self.read_state();
            let point = state.point(snapshot, &visible);
            if point.is_timeless() || self.read.is(&state) {
                return (state, point);
            }
        }
    }

    /// Like [`begin_read`](Self::begin_read), for a lookup, which only borrows the state.
    #[inline]
    pub(crate) fn look_up<R>(
        &self,
        snapshot: Option<&SnapshotGuard>,
        visible: impl Fn() -> SeqNo,
        read: impl Fn(&ReadState, &ReadPoint) -> R,
    ) -> R {
        let attempt = |state: &ReadState| {
            let point = state.point(snapshot, &visible);
            (point.is_timeless() || self.read.is(state)).then(|| read(state, &point))
        };
        loop {
            if let Some(result) = self.read.with(attempt) {
                return result;
            }
        }
    }

    /// The current options.
    pub(crate) fn options(&self) -> Arc<KeyspaceOptions> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).1.clone()
    }

    /// The current record, and the options that belong to it.
    pub(crate) fn record_and_options(&self) -> (Arc<KeyspaceRecord>, Arc<KeyspaceOptions>) {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Lets readers know that the keyspace has got or lost a time to live.
    pub(crate) fn show_ttl_buckets(&self) {
        self.note_expiring();
        self.show(&mut self.layers.lock());
    }

    /// Must be called before anything that expires becomes visible.
    pub(crate) fn note_expiring(&self) {
        if !self.may_expire() {
            self.may_expire.store(true, Ordering::Relaxed);
        }
    }

    /// Lowers `next_expiry` to `millis`, if that is earlier.
    pub(crate) fn note_expiry(&self, millis: u64) {
        // Compare first, so that most writes need not modify the shared atomic.
        if millis < self.next_expiry.load(Ordering::Relaxed) {
            self.next_expiry.fetch_min(millis, Ordering::Relaxed);
        }
    }

    #[inline]
    pub(crate) fn may_expire(&self) -> bool {
        self.may_expire.load(Ordering::Relaxed)
    }

    pub(crate) fn name(&self) -> &str {
        self.new_names.last().unwrap_or(&self.name)
    }

    pub(crate) fn set_name(&self, name: &str) {
        if name != self.name() {
            self.new_names.lend(Arc::new(name.to_owned()));
        }
    }

    pub(crate) fn memtable(&self) -> Arc<Memtable> {
        self.layers.lock().mem.clone()
    }

    pub(crate) fn version(&self) -> Arc<Version> {
        self.layers.lock().version.clone()
    }

    /// Lets it count as idle, until the next write.
    pub(crate) fn note_rest(&self, now: Duration) {
        self.note_writes(now);
        self.activity.note_rest();
    }

    /// Checks for writes since the last check. Background work calls this from time to time.
    pub(crate) fn note_writes(&self, now: Duration) {
        let newest = {
            let layers = self.layers.lock();
            // Entries that were ingested, or flushed since the last check, are not in the memtable but in the
            // newest run of L0.
            let flushed =
                layers.version.levels[0].runs.first().map_or(0, |run| run.tables.extremes().max_seqno);
            let sealed = layers.sealed.back().map_or(0, |sealed| sealed.mem.max_seqno());
            flushed.max(sealed).max(layers.mem.max_seqno())
        };
        self.activity.note_newest(newest, now);
    }

    /// Releases the contents of a dropped keyspace. Readers in progress keep what they pinned.
    pub(crate) fn forget_contents(&self) {
        let mut layers = self.layers.lock();
        layers.mem = self.blank_memtable();
        layers.sealed.clear();
        layers.version = Version::empty();
        self.backlog.note_version(&layers.version);
        self.read.store(self.stock.unused.load());
    }

    pub(crate) fn is_dropped(&self) -> bool {
        self.dropped.load(Ordering::Acquire)
    }

    pub(crate) fn blank_memtable(&self) -> Arc<Memtable> {
        self.stock.blank.clone()
    }

    /// Makes `next` the active memtable. The previous one is `sealed` and waits for a flush, or else `next`
    /// has all its entries.
    pub(crate) fn replace_memtable(&self, sealed: Option<Sealed>, next: Arc<Memtable>) {
        let mut layers = self.layers.lock();
        layers.mem = next;
        layers.link_gaps(self.options.fold.as_deref());
        layers.sealed.extend(sealed);
        let (mem, gaps) = (layers.mem.clone(), layers.context.gaps.clone());
        self.read.store(Arc::new(self.read.load().with_memtables(mem, layers.sealed_memtables(), gaps)));
    }

    /// Publishes a version with tables that were ingested, or made by another process. Must be called before
    /// `seqno`, the tables' sequence number, becomes visible.
    pub(crate) fn install_ingested(&self, version: Arc<Version>, seqno: SeqNo) {
        {
            let mut layers = self.layers.lock();
            if layers.context.gaps.is_none() {
                layers.link_gaps(self.options.fold.as_deref());
            }
            layers.context.gaps.iter().for_each(|link| link.gaps.forget(seqno));
            layers.context.ingested = seqno;
        }
        self.install(version, 0);
    }

    /// The memtables that wait to be flushed, oldest first.
    pub(crate) fn sealed(&self) -> Vec<Sealed> {
        self.layers.lock().sealed.iter().cloned().collect()
    }

    pub(crate) fn has_sealed(&self) -> bool {
        !self.layers.lock().sealed.is_empty()
    }

    /// Publishes `version` to readers. Also drops the `flushed` oldest sealed memtables, whose entries are
    /// now in the version's tables.
    pub(crate) fn install(&self, version: Arc<Version>, flushed: usize) {
        // A writer that seals a memtable waits for `layers`. So the new views are built before that lock, and
        // the old ones dropped after it.
        let previous = self.read_state();
        let views = previous.views_for(&version);
        let mut layers = self.layers.lock();
        self.min_end.note_stored(&self.read_state());
        let newest = layers.sealed.drain(..flushed).map(|sealed| sealed.seqno).max();
        layers.sealed.shrink_to_fit();
        self.kept_excess.store(0, Ordering::Relaxed);
        layers.context.flushed = newest.unwrap_or(layers.context.flushed);
        if !Arc::ptr_eq(&layers.version, &version) && !layers.version.is_empty() {
            self.old_versions.add(&layers.version);
        }
        layers.version = version.clone();
        self.backlog.note_version(&version);
        self.read.store(layers.next_read_state(views, &self.stock.tables, &self.ttl_buckets));
    }

    /// Builds a read state from `layers` and publishes it to readers.
    fn show(&self, layers: &mut Layers) {
        let views = self.read_state().views_for(&layers.version);
        self.read.store(layers.next_read_state(views, &self.stock.tables, &self.ttl_buckets));
    }
}

impl fmt::Debug for KeyspaceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyspace").field("id", &self.id).field("name", &self.name()).finish_non_exhaustive()
    }
}
