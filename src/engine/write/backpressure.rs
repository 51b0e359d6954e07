//! [`Backpressure`]: slows or stops writers while flushes and compactions are behind.
//!
//! Writers are slowed early and gently, so that they seldom have to stop. Each limited resource has a *soft* and a *hard*
//! limit. Between the two, the delay per byte rises. At the hard limit, writers wait for background work. Half way
//! between the limits, a writer is as fast as background work:
//!
//! ```text
//!   delay per byte
//!        │                        ┊  stop
//!     4d │                      ⟋ ┊           d = the time that background work needs for a byte
//!     2d │                   ⟋ ─ ─┊
//!      d │              ⟋ ─       ┊           ⟋   memtables
//!        │_________⟋─             ┊           ─ ─ L0 runs, compaction debt
//!        └─────────┴────┴─────────┴──────► L0 runs, compaction debt, sealed memtables
//!                 soft half      hard
//! ```
//!
//! One merge takes a long time and removes many runs from L0, so the number of runs varies widely. The delay therefore
//! depends on the lower of two values: the current number of runs, and its moving average.
//!
//! A slowed write waits for [`MAX_DELAY`] at most. A stopped write continues as soon as background work has brought all
//! resources below their hard limits, and fails if background work fails. Writers wait on a condition variable that
//! background work signals.

use super::batch::Ops;
use super::committer::WriteLimits;
use super::context::StoreContext;
use super::keyspace_state::{KeyspaceState, Keyspaces};
use super::workers::Workers;
use crate::compaction::picker;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::manifest::{KeyspaceId, Version};
use crate::options::CompactionStrategy;
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The longest delay of one write.
const MAX_DELAY: Duration = Duration::from_millis(10);

/// The shortest wait. Shorter delays accumulate until they reach this length, because a very short wait costs more than the
/// delay itself.
const MIN_WAIT: Duration = Duration::from_micros(500);

/// The longest delay per byte for a slowed writer. At this delay, a writer still writes one megabyte per second.
const MAX_NANOS_PER_BYTE: u64 = 1000;

/// The assumed speed of flushes until it is measured, in bytes a second.
const ASSUMED_RATE: u64 = 64 << 20;

/// In a store with at most this many keyspaces, a batch waits for the backlog of every keyspace, even those it does not
/// write to. Checking all keyspaces is faster than finding out which ones the batch uses.
const FEW_KEYSPACES: usize = 16;

/// Does a piece of background work and returns whether there was any. Writers call it if there are no background threads.
pub(crate) type Step<'a> = &'a dyn Fn() -> Result<bool>;

/// Slows or stops writers. See the head of this file.
pub(crate) struct Backpressure {
    store: Arc<StoreContext>,
    keyspaces: Arc<Keyspaces>,
    workers: Arc<Workers>,
    limits: WriteLimits,
    /// Bytes in active memtables.
    active_bytes: AtomicUsize,
    /// Bytes that the memtables have taken since the store was opened.
    taken_bytes: AtomicU64,
    /// Bytes in sealed memtables that are not flushed yet.
    sealed_bytes: AtomicUsize,
    /// The accumulated delay, in nanoseconds, from writes whose delays were too short to wait for.
    owed: AtomicU64,
    pub(crate) progress: Progress,
    pub(crate) counters: StallCounters,
}

/// Statistics about stalls.
#[derive(Debug, Default)]
pub(crate) struct StallCounters {
    pub(crate) stalls: AtomicU64,
    pub(crate) stalled_micros: AtomicU64,
    pub(crate) slowed: AtomicU64,
}

/// Counts how often background work made progress. A writer reads the count before it checks the backlog, so it misses
/// no progress between the check and its wait.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    count: Mutex<u64>,
    changed: Condvar,
}

impl Progress {
    fn count(&self) -> u64 {
        *std_lock(&self.count)
    }

    /// Tells waiting writers that background work made progress or failed.
    pub(crate) fn signal(&self) {
        *std_lock(&self.count) += 1;
        self.changed.notify_all();
    }

    /// Waits until the count is no longer `seen`, for at most `limit`.
    fn wait(&self, seen: u64, limit: Option<Duration>) {
        let (count, is_unchanged) = (std_lock(&self.count), |count: &mut u64| *count == seen);
        match limit {
            Some(limit) => drop(self.changed.wait_timeout_while(count, limit, is_unchanged)),
            None => drop(self.changed.wait_while(count, is_unchanged)),
        }
    }
}

impl Backpressure {
    pub(crate) fn new(
        store: Arc<StoreContext>,
        keyspaces: Arc<Keyspaces>,
        workers: Arc<Workers>,
        limits: WriteLimits,
    ) -> Backpressure {
        Backpressure {
            store,
            keyspaces,
            workers,
            limits,
            active_bytes: AtomicUsize::new(0),
            taken_bytes: AtomicU64::new(0),
            sealed_bytes: AtomicUsize::new(0),
            owed: AtomicU64::new(0),
            progress: Progress::default(),
            counters: StallCounters::default(),
        }
    }

    /// Delays or blocks a write, depending on how far flushes and compactions are behind. The caller passes `keyspace` if
    /// it knows that all operations are in that keyspace.
    ///
    /// # Errors
    /// `Busy` if writers are stopped and `no_stall` is set. The error of the background work that the write waits for, if
    /// that work fails or a damaged table blocks it. `ReadOnly` or `Closed` if the store stops accepting writes meanwhile.
    #[inline]
    pub(crate) fn wait(
        &self,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        no_stall: bool,
        step: Step<'_>,
    ) -> Result<()> {
        let busiest = if keyspace.is_none() { self.busiest(ops) } else { None };
        let keyspace = keyspace.or(busiest.as_deref());
        match self.pace(keyspace) {
            Pace::Free => Ok(()),
            Pace::Slow { .. } if no_stall => Ok(()),
            Pace::Slow { nanos_per_byte, why } => self.delay(nanos_per_byte, ops.byte_len(), why, step),
            Pace::Stop { why } if no_stall => Err(Error::Busy { what: why }),
            Pace::Stop { why } => self.wait_for_room(keyspace, why, step),
        }
    }

    /// If writers are slowed, waits for the delay that a write of `bytes` bytes would get. Returns at once if writers are
    /// stopped.
    pub(crate) fn wait_if_slowed(&self, bytes: usize, step: Step<'_>) -> Result<()> {
        match self.pace(None) {
            Pace::Slow { nanos_per_byte, why } => self.delay(nanos_per_byte, bytes, why, step),
            Pace::Free | Pace::Stop { .. } => Ok(()),
        }
    }

    /// Whether writers are slowed or stopped now.
    pub(crate) fn is_stalling(&self) -> bool {
        !matches!(self.pace(None), Pace::Free)
    }

    /// Why writers of a keyspace are slowed or stopped now, if they are.
    pub(crate) fn stall_of(&self, keyspace: &KeyspaceState) -> Option<&'static str> {
        match self.pace_of(keyspace) {
            Pace::Free => None,
            Pace::Slow { why, .. } | Pace::Stop { why } => Some(why),
        }
    }

    /// Returns the keyspace in `ops` that slows writers most. `None` means that the caller must check all keyspaces.
    fn busiest(&self, ops: &Ops<'_>) -> Option<Arc<KeyspaceState>> {
        let keyspaces = self.keyspaces.read();
        if let Ops::Single(op) = ops {
            return keyspaces.by_id.get(&op.keyspace).cloned();
        }
        if keyspaces.iter().len() <= FEW_KEYSPACES {
            return None;
        }
        let named: BTreeSet<KeyspaceId> = ops.iter().map(|op| op.keyspace).collect();
        let named = named.into_iter().filter_map(|id| keyspaces.by_id.get(&id));
        named.max_by_key(|keyspace| self.pace_of(keyspace).urgency()).cloned()
    }

    #[inline(always)]
    fn pace(&self, keyspace: Option<&KeyspaceState>) -> Pace {
        keyspace.map_or_else(|| self.slowest_pace(), |keyspace| self.pace_of(keyspace))
    }

    fn slowest_pace(&self) -> Pace {
        let keyspaces = self.keyspaces.read();
        keyspaces
            .iter()
            .map(|keyspace| self.pace_of(keyspace))
            .max_by_key(|pace| pace.urgency())
            .unwrap_or(Pace::Free)
    }

    fn pace_of(&self, keyspace: &KeyspaceState) -> Pace {
        let backlog = &keyspace.backlog;
        let pressure = Pressure {
            l0_runs: backlog.l0_runs.load(Ordering::Relaxed),
            l0_average: backlog.l0_average.load(Ordering::Relaxed) / AVERAGED,
            debt: backlog.debt.load(Ordering::Relaxed),
            sealed_bytes: self.sealed_bytes() as u64,
            sealed_limit: self.limits.sealed_bytes as u64,
            active_bytes: self.active_bytes() as u64,
            active_limit: self.limits.memtable_bytes as u64,
            flush_rate: backlog.flush_rate.load(Ordering::Relaxed),
            merge_rate: backlog.merge_rate.load(Ordering::Relaxed),
        };
        pace(&pressure, &backlog.limits())
    }

    #[cold]
    fn delay(&self, nanos_per_byte: u64, bytes: usize, why: &'static str, step: Step<'_>) -> Result<()> {
        let Some(delay) = self.owe(Duration::from_nanos(nanos_per_byte.saturating_mul(bytes as u64))) else {
            return Ok(());
        };
        self.counters.slowed.fetch_add(1, Ordering::Relaxed);
        if self.workers.stepped {
            return step().map(|_| ());
        }
        let began = self.store.env.monotonic();
        self.workers.wake();
        self.progress.wait(self.progress.count(), Some(delay));
        self.note_stall(why, began);
        Ok(())
    }

    /// Adds `delay` to the accumulated delay. Returns the time to wait now, or `None` if the total is still below `MIN_WAIT`.
    fn owe(&self, delay: Duration) -> Option<Duration> {
        let delay = delay.min(MAX_DELAY).as_nanos() as u64;
        let owed = self.owed.fetch_add(delay, Ordering::Relaxed) + delay;
        if owed < MIN_WAIT.as_nanos() as u64 {
            return None;
        }
        self.owed.store(0, Ordering::Relaxed);
        Some(Duration::from_nanos(owed).min(MAX_DELAY))
    }

    #[cold]
    fn wait_for_room(
        &self,
        keyspace: Option<&KeyspaceState>,
        why: &'static str,
        step: Step<'_>,
    ) -> Result<()> {
        let began = self.store.env.monotonic();
        self.counters.stalls.fetch_add(1, Ordering::Relaxed);
        loop {
            let seen = self.progress.count();
            self.store.health.check_writable()?;
            if !matches!(self.pace(keyspace), Pace::Stop { .. }) {
                break;
            }
            self.store.health.table_space.check()?;
            self.check_readable(keyspace)?;
            if !self.workers.stepped {
                self.workers.wake();
                self.progress.wait(seen, None);
            } else if !step()? {
                break;
            }
        }
        self.note_stall(why, began);
        Ok(())
    }

    /// Fails if the keyspace is at a hard limit, and damaged tables block the compactions that would reduce its backlog.
    fn check_readable(&self, keyspace: Option<&KeyspaceState>) -> Result<()> {
        let check = |keyspace: &KeyspaceState| {
            let backlog = &keyspace.backlog;
            let is_full = backlog.l0_runs.load(Ordering::Relaxed) >= backlog.limits().l0_runs.1
                || backlog.debt.load(Ordering::Relaxed) >= backlog.limits().debt.1;
            if is_full { keyspace.unreadable.check() } else { Ok(()) }
        };
        match keyspace {
            Some(keyspace) => check(keyspace),
            None => self.keyspaces.read().iter().try_for_each(|keyspace| check(keyspace)),
        }
    }

    fn note_stall(&self, reason: &'static str, began: Duration) {
        let waited = self.store.env.monotonic().saturating_sub(began);
        self.counters.stalled_micros.fetch_add(waited.as_micros() as u64, Ordering::Relaxed);
        self.store.events.emit(&Event::Stalled { reason, waited });
    }

    pub(crate) fn sealed_bytes(&self) -> usize {
        self.sealed_bytes.load(Ordering::Relaxed)
    }

    /// Bytes in the active memtables after the last write.
    pub(crate) fn active_bytes(&self) -> usize {
        self.active_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_active_bytes(&self, bytes: usize) {
        self.active_bytes.store(bytes, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn taken_bytes(&self) -> u64 {
        self.taken_bytes.load(Ordering::Relaxed)
    }

    /// Called under the commit lock, so the addition need not be atomic.
    #[inline]
    pub(super) fn add_taken_bytes(&self, bytes: usize) {
        self.taken_bytes.store(self.taken_bytes() + bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn add_sealed_bytes(&self, bytes: usize) {
        self.sealed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn remove_sealed_bytes(&self, bytes: usize) {
        self.sealed_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The fixed-point scale of the average number of L0 runs.
const AVERAGED: u64 = 256;

/// How far compaction of one keyspace is behind, and how fast its flushes and merges have been lately.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The numbers of the [`Limits`]. While they change, a writer may see some old ones and some new ones, which does no harm.
    limits: [AtomicU64; 4],
    l0_runs: AtomicU64,
    /// The moving average of `l0_runs` over flushes and merges, times [`AVERAGED`].
    l0_average: AtomicU64,
    /// The bytes that compactions must still rewrite; see [`picker::debt`].
    debt: AtomicU64,
    /// The speed of flushes, in memtable bytes per second. 0 before the first flush.
    flush_rate: AtomicU64,
    /// How fast merges move data out of L0, in memtable bytes per second (table bytes times `Measured::expansion`). 0
    /// before the first such merge.
    merge_rate: AtomicU64,
    measured: Mutex<Measured>,
}

/// The measurements behind the rates of a [`Backlog`].
#[derive(Debug, Default)]
struct Measured {
    flushes: Ratio,
    merges: Ratio,
    /// The size of flushed memtables divided by the size of the resulting tables.
    expansion: Ratio,
    /// Seconds spent in merges since the last merge that moved data out of L0. Includes merges within L0.
    merging: f64,
}

/// The ratio of two decaying sums, in which recent values count most.
#[derive(Debug, Default)]
struct Ratio {
    one: f64,
    other: f64,
}

impl Ratio {
    fn add(&mut self, one: f64, other: f64) {
        (self.one, self.other) = (self.one * 0.75 + one, self.other * 0.75 + other);
    }

    /// Returns the ratio, or 0 if nothing was added.
    fn get(&self) -> f64 {
        self.one / self.other.max(1e-6)
    }
}

impl Backlog {
    pub(crate) fn new(version: &Version, strategy: &CompactionStrategy) -> Backlog {
        let l0_average = AtomicU64::new(version.levels[0].runs.len() as u64 * AVERAGED);
        let backlog = Backlog { l0_average, ..Backlog::default() };
        backlog.change_strategy(strategy);
        backlog.note_version(version, strategy);
        backlog
    }

    /// Switches to the limits of `strategy`.
    pub(crate) fn change_strategy(&self, strategy: &CompactionStrategy) {
        let Limits { l0_runs, debt } = Limits::of(strategy);
        let numbers = [l0_runs.0, l0_runs.1, debt.0, debt.1];
        self.limits.iter().zip(numbers).for_each(|(limit, number)| limit.store(number, Ordering::Relaxed));
    }

    #[inline]
    fn limits(&self) -> Limits {
        let limit = |at: usize| self.limits[at].load(Ordering::Relaxed);
        Limits { l0_runs: (limit(0), limit(1)), debt: (limit(2), limit(3)) }
    }

    /// Records the backlog of a newly installed version.
    pub(crate) fn note_version(&self, version: &Version, strategy: &CompactionStrategy) {
        let runs = version.levels[0].runs.len() as u64;
        self.l0_runs.store(runs, Ordering::Relaxed);
        let before = self.l0_average.load(Ordering::Relaxed);
        self.l0_average.store(before - before / 8 + runs * AVERAGED / 8, Ordering::Relaxed);
        self.debt.store(picker::debt(version, strategy), Ordering::Relaxed);
    }

    /// Records a flush of `memtables` bytes that wrote `tables` bytes.
    pub(crate) fn note_flush(&self, memtables: u64, tables: u64, took: Duration) {
        let mut measured = std_lock(&self.measured);
        measured.flushes.add(memtables as f64, took.as_secs_f64());
        self.flush_rate.store(measured.flushes.get() as u64, Ordering::Relaxed);
        // A flush that wrote no table says nothing about the size of tables.
        if tables > 0 {
            measured.expansion.add(memtables as f64, tables as f64);
        }
    }

    /// Records a merge that moved `from_l0` bytes from L0 to a lower level. `from_l0` is 0 for a merge within L0 or below L0.
    pub(crate) fn note_merge(&self, from_l0: u64, took: Duration) {
        let mut measured = std_lock(&self.measured);
        measured.merging += took.as_secs_f64();
        if from_l0 > 0 {
            let took = std::mem::take(&mut measured.merging);
            let memtables = from_l0 as f64 * measured.expansion.get().max(1.0);
            measured.merges.add(memtables, took);
            self.merge_rate.store(measured.merges.get() as u64, Ordering::Relaxed);
        }
    }
}

/// The soft and the hard limits of one compaction strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    l0_runs: (u64, u64),
    debt: (u64, u64),
}

impl Limits {
    fn of(strategy: &CompactionStrategy) -> Limits {
        let never = (u64::MAX - 1, u64::MAX);
        match *strategy {
            CompactionStrategy::Leveled { l0_trigger, table_bytes, ratio } => {
                let trigger = l0_trigger.max(1) as u64;
                let base = table_bytes.max(1).saturating_mul(trigger);
                // After a merge of L0 into a full base level, the debt is about `ratio` times `base`. This debt must
                // not slow writers, so large ratios raise the limits.
                let base = base.max(base.saturating_mul(ratio) / 16);
                Limits {
                    // The limits are far above the compaction trigger, because one merge can take many runs and still
                    // rewrites the next level only once.
                    l0_runs: (trigger.saturating_mul(6), trigger.saturating_mul(12)),
                    debt: (base.saturating_mul(32).max(2 << 30), base.saturating_mul(256).max(16 << 30)),
                }
            }
            // Only the number of L0 runs slows or stops writers. Compaction debt does not. The picker limits the total
            // number of runs.
            CompactionStrategy::Tiered { runs, .. } => {
                let runs = runs.max(2) as u64;
                Limits { l0_runs: (runs.saturating_mul(5), runs.saturating_mul(12)), debt: never }
            }
            CompactionStrategy::Fifo { .. } => Limits { l0_runs: never, debt: never },
        }
    }
}

/// Whether a writer may proceed, is slowed or is stopped. `why` is the reason that [`Event::Stalled`] reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    /// Write at once.
    Free,
    /// Wait this many nanoseconds for each byte, then write.
    Slow { nanos_per_byte: u64, why: &'static str },
    /// Wait until background work has caught up.
    Stop { why: &'static str },
}

impl Pace {
    /// Returns a rank for comparing paces: higher means a longer wait. A write to several keyspaces gets the highest-ranked pace.
    fn urgency(self) -> u64 {
        match self {
            Pace::Free => 0,
            Pace::Slow { nanos_per_byte, .. } => nanos_per_byte.saturating_add(1),
            Pace::Stop { .. } => u64::MAX,
        }
    }
}

/// The measurements that determine a [`Pace`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Pressure {
    // The values of one keyspace, from its `Backlog`.
    l0_runs: u64,
    l0_average: u64,
    debt: u64,
    flush_rate: u64,
    merge_rate: u64,
    // The values of the whole store.
    sealed_bytes: u64,
    sealed_limit: u64,
    active_bytes: u64,
    active_limit: u64,
}

/// The soft and the hard limit of `active_bytes` while sealed memtables wait to be flushed.
fn beside_limits(active_limit: u64) -> (u64, u64) {
    (active_limit / 2, active_limit)
}

/// Decides whether writers proceed, slow down or stop, by comparing `pressure` with the limits.
fn pace(pressure: &Pressure, limits: &Limits) -> Pace {
    let &Pressure { l0_runs, l0_average, debt, sealed_bytes, sealed_limit, active_limit, .. } = pressure;
    // Active memtables count only while sealed memtables wait to be flushed, because both use memory then.
    let beside = if sealed_bytes > 0 { pressure.active_bytes } else { 0 };
    let l0_counts = if l0_runs < limits.l0_runs.1 { l0_runs.min(l0_average) } else { l0_runs };
    let merges = [
        (l0_counts, limits.l0_runs, f64::MAX, "L0 has too many runs"),
        (debt, limits.debt, f64::MAX, "compaction is too far behind"),
    ];
    let flushes = [
        (sealed_bytes, (sealed_limit / 2, sealed_limit), f64::MAX, "memtables wait to be flushed"),
        // Active memtables never stop writers (hence the cap of 0.99). A full memtable is sealed and then counts in
        // `sealed_bytes`.
        (beside, beside_limits(active_limit), 0.99, "a memtable fills up before another is flushed"),
    ];
    // Most writes return here.
    if merges.iter().chain(&flushes).all(|(now, (soft, _), ..)| now <= soft) {
        return Pace::Free;
    }
    let worst = |resources: [(u64, (u64, u64), f64, &'static str); 2]| {
        let parts = resources.map(|(now, (soft, hard), most, why)| {
            let part = now.saturating_sub(soft) as f64 / hard.saturating_sub(soft).max(1) as f64;
            (part.min(most), why)
        });
        parts.into_iter().max_by(|a, b| a.0.total_cmp(&b.0)).unwrap_or((0.0, ""))
    };
    let ((merged, why_merge), (flushed, why_flush)) = (worst(merges), worst(flushes));
    if merged >= 1.0 || flushed >= 1.0 {
        return Pace::Stop { why: if merged >= 1.0 { why_merge } else { why_flush } };
    }
    let known = |rate: u64, otherwise: u64| if rate == 0 { otherwise } else { rate };
    let flush_rate = known(pressure.flush_rate, ASSUMED_RATE);
    let merge_rate = known(pressure.merge_rate, flush_rate);
    let for_merges = merged * 2.0 / merge_rate as f64;
    let for_flushes = flushed * flushed * 4.0 / flush_rate as f64;
    let (seconds, why) =
        if for_merges > for_flushes { (for_merges, why_merge) } else { (for_flushes, why_flush) };
    match ((seconds * 1e9) as u64).min(MAX_NANOS_PER_BYTE) {
        0 => Pace::Free,
        nanos_per_byte => Pace::Slow { nanos_per_byte, why },
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn limits() -> Limits {
        Limits::of(&CompactionStrategy::default())
    }

    fn runs(l0_runs: u64, l0_average: u64) -> Pressure {
        Pressure { l0_runs, l0_average, sealed_limit: 100, ..Pressure::default() }
    }

    #[test]
    fn an_idle_store_is_free_and_an_overrun_one_stops() {
        let at = |pressure| pace(&pressure, &limits());
        let calm = runs(0, 0);
        assert_eq!(at(calm), Pace::Free);
        assert_eq!(at(Pressure { sealed_bytes: 50, ..calm }), Pace::Free);
        assert_eq!(at(runs(24, 40)), Pace::Free);
        assert!(matches!(at(runs(25, 25)), Pace::Slow { .. } | Pace::Free));
        assert_eq!((at(runs(40, 30)), at(runs(30, 40))), (at(runs(30, 30)), at(runs(30, 30))));
        assert!(matches!(at(runs(48, 30)), Pace::Stop { .. }));
        assert!(matches!(at(Pressure { sealed_bytes: 100, ..calm }), Pace::Stop { .. }));
        assert!(matches!(at(Pressure { debt: u64::MAX, ..calm }), Pace::Stop { .. }));
    }

    #[test]
    fn a_memtable_fills_up_slowly_while_another_is_flushed() {
        let at = |sealed_bytes, active_bytes| {
            let pressure = Pressure {
                sealed_bytes,
                sealed_limit: 200,
                active_bytes,
                active_limit: 100,
                flush_rate: 1_000_000_000,
                ..Pressure::default()
            };
            pace(&pressure, &limits())
        };
        assert_eq!((at(0, 99), at(80, 50)), (Pace::Free, Pace::Free));
        assert!(matches!(at(80, 80), Pace::Slow { .. }));
        assert!(matches!(at(80, 100), Pace::Slow { nanos_per_byte: 3, .. }));
    }

    #[test]
    fn half_way_writers_are_as_fast_as_background_work() {
        let pressure = Pressure { merge_rate: 10_000_000, ..runs(36, 36) };
        let why = "L0 has too many runs";
        assert_eq!(pace(&pressure, &limits()), Pace::Slow { nanos_per_byte: 100, why });
        let pressure = Pressure { sealed_bytes: 75, flush_rate: 20_000_000, ..runs(0, 0) };
        let why = "memtables wait to be flushed";
        assert_eq!(pace(&pressure, &limits()), Pace::Slow { nanos_per_byte: 50, why });
    }

    #[test]
    fn what_takes_longest_is_named() {
        let at = |l0_runs, sealed_bytes, active_bytes| {
            let pressure = Pressure {
                sealed_bytes,
                active_bytes,
                active_limit: 100,
                flush_rate: 1_000_000,
                merge_rate: 1_000_000,
                ..runs(l0_runs, l0_runs)
            };
            match pace(&pressure, &limits()) {
                Pace::Slow { why, .. } => why,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(at(47, 60, 30), "L0 has too many runs");
        assert_eq!(at(26, 95, 30), "memtables wait to be flushed");
        assert_eq!(at(26, 40, 90), "a memtable fills up before another is flushed");
    }

    #[test]
    fn the_delay_rises_and_stays_bounded() {
        let mut last = 0;
        for l0_runs in 0..48 {
            let pressure = Pressure { merge_rate: 1_000_000, ..runs(l0_runs, l0_runs) };
            let now = match pace(&pressure, &limits()) {
                Pace::Free => 0,
                Pace::Slow { nanos_per_byte, .. } => nanos_per_byte,
                Pace::Stop { why } => panic!("stopped at {l0_runs}: {why}"),
            };
            assert!(now >= last && now <= MAX_NANOS_PER_BYTE);
            last = now;
        }
        assert!(last > 0);
    }

    #[test]
    fn fifo_never_waits_for_a_compaction_that_does_not_come() {
        let limits = Limits::of(&CompactionStrategy::Fifo { max_bytes: 1 });
        assert_eq!(pace(&runs(100_000, 100_000), &limits), Pace::Free);
    }

    fn backlog() -> Backlog {
        Backlog::new(&Version::default(), &CompactionStrategy::default())
    }

    fn rates(backlog: &Backlog) -> (u64, u64) {
        (backlog.flush_rate.load(Ordering::Relaxed), backlog.merge_rate.load(Ordering::Relaxed))
    }

    #[test]
    fn what_leaves_l0_pays_for_the_merges_before() {
        let (backlog, second) = (backlog(), Duration::from_secs(1));
        backlog.note_flush(3000, 1000, second);
        backlog.note_merge(0, second);
        assert_eq!(rates(&backlog), (3000, 0));
        backlog.note_merge(2000, 2 * second);
        assert_eq!(rates(&backlog).1, 2000);
        backlog.note_merge(4000, second);
        assert_eq!(rates(&backlog).1, (6000 * 3 / 4 + 12000) * 100 / (3 * 75 + 100));
    }

    #[test]
    fn what_is_small_counts_little() {
        let backlog = backlog();
        backlog.note_flush(50_000_000, 25_000_000, Duration::from_millis(500));
        backlog.note_flush(10_000, 10, Duration::from_millis(20));
        assert!((80_000_000..110_000_000).contains(&rates(&backlog).0), "{:?}", rates(&backlog));
        backlog.note_merge(1_000_000, Duration::from_millis(20));
        assert!((99_000_000..101_000_000).contains(&rates(&backlog).1), "{:?}", rates(&backlog));
        backlog.note_flush(40_000_000, 0, Duration::from_millis(400));
        backlog.note_merge(1_000_000, Duration::from_millis(20));
        assert!((99_000_000..101_000_000).contains(&rates(&backlog).1), "{:?}", rates(&backlog));
    }

    #[test]
    fn short_delays_are_added_up_and_long_ones_are_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let db = crate::Db::open(dir.path()).unwrap();
        let backpressure = &db.core().committer.backpressure;
        assert_eq!(backpressure.owe(Duration::from_micros(300)), None);
        assert_eq!(backpressure.owe(Duration::from_micros(300)), Some(Duration::from_micros(600)));
        assert_eq!(backpressure.owe(Duration::from_micros(300)), None);
        assert_eq!(backpressure.owe(Duration::from_secs(9)), Some(MAX_DELAY));
    }

    #[test]
    fn progress_between_looking_and_waiting_is_not_missed() {
        let progress = Progress::default();
        let seen = progress.count();
        progress.signal();
        progress.wait(seen, None);
    }
}
