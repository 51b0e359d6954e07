//! [`Backlog`]: how far the background work of a keyspace is behind.

use super::debt::{Debt, Limits};
use super::pace::{Cause, Pace};
use crate::error::Error;
use crate::manifest::Version;
use crate::options::CompactionStrategy;
use crate::sync::std_lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// The assumed speed of flushes until it is measured, in bytes a second.
const ASSUMED_RATE: u64 = 64 << 20;

/// The delay of writers that are stopped.
const FOR_EVER: u64 = u64::MAX;

/// The debt of one keyspace, and how fast its flushes and compactions have been lately. Background work
/// computes the pace, so writers take no lock.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    measured: Mutex<Measured>,
    /// The pace of the debt, and the position of its cause in [`Cause::DEBTS`]. While they change, a writer
    /// may see an old one and a new one, which does no harm.
    nanos_per_byte: AtomicU64,
    cause: AtomicUsize,
    /// The speed of flushes, in memtable bytes per second.
    flush_rate: AtomicU64,
    /// Set by the scheduler if the disk has no room for the compaction that writers wait for. Space may
    /// return at any time, so a writer clears this before it waits, and heeds only a new verdict.
    pub(crate) lack_of_room: Mutex<Option<Error>>,
}

/// What the pace follows from.
#[derive(Debug, Default)]
struct Measured {
    debt: Debt,
    flushes: Ratio,
    compactions: Ratio,
    /// How fast compactions move data out of L0, in memtable bytes per second (table bytes times
    /// `expansion`). 0 before the first such compaction.
    compaction_rate: u64,
    /// The size of flushed memtables divided by the size of the resulting tables.
    expansion: Ratio,
    /// Seconds spent in compactions since the last compaction that moved data out of L0. Includes compactions
    /// within L0.
    compaction_seconds: f64,
    /// The share of new entries that hide an older one.
    overwrites: Option<f64>,
}

/// Counts a compaction as running, until it is dropped.
pub(crate) struct Compacting<'a>(&'a Backlog);

impl Drop for Compacting<'_> {
    fn drop(&mut self) {
        self.0.change(|measured| measured.debt.compacting -= 1);
    }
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

/// The size of all runs but the oldest.
fn upper_bytes(version: &Version) -> u64 {
    version.totals().bytes - version.runs().last().map_or(0, |oldest| oldest.bytes())
}

impl Backlog {
    pub(crate) fn new(version: &Version, strategy: &CompactionStrategy) -> Backlog {
        let backlog = Backlog::default();
        backlog.change_strategy(strategy);
        backlog.note_version(version);
        backlog
    }

    /// The pace that the debt sets for the keyspace's writers.
    #[inline]
    pub(crate) fn pace(&self) -> Pace {
        let why = || Cause::DEBTS[self.cause.load(Ordering::Relaxed)];
        match self.nanos_per_byte.load(Ordering::Relaxed) {
            0 => Pace::Free,
            FOR_EVER => Pace::Stop { why: Cause::L0Runs },
            nanos_per_byte => Pace::Slow { nanos_per_byte, why: why() },
        }
    }

    /// The speed of flushes, in memtable bytes per second.
    #[inline]
    pub(crate) fn flush_rate(&self) -> u64 {
        self.flush_rate.load(Ordering::Relaxed)
    }

    pub(crate) fn debt(&self) -> Debt {
        std_lock(&self.measured).debt
    }

    /// Changes the measurements, and sets the pace by them.
    fn change<T>(&self, change: impl FnOnce(&mut Measured) -> T) -> T {
        let measured = &mut *std_lock(&self.measured);
        let changed = change(measured);
        let known = |rate: u64, otherwise: u64| if rate == 0 { otherwise } else { rate };
        let flush_rate = known(measured.flushes.get() as u64, ASSUMED_RATE);
        self.flush_rate.store(flush_rate, Ordering::Relaxed);
        let nanos_per_byte = match measured.debt.pace(known(measured.compaction_rate, flush_rate)) {
            Pace::Free => 0,
            Pace::Slow { nanos_per_byte, why } => {
                self.cause.store(why as usize, Ordering::Relaxed);
                nanos_per_byte
            }
            Pace::Stop { .. } => FOR_EVER,
        };
        self.nanos_per_byte.store(nanos_per_byte, Ordering::Relaxed);
        changed
    }

    /// Switches to the limits of `strategy`.
    pub(crate) fn change_strategy(&self, strategy: &CompactionStrategy) {
        self.change(|measured| measured.debt.limits = Limits::of(strategy));
    }

    pub(crate) fn begin_compaction(&self) -> Compacting<'_> {
        self.change(|measured| measured.debt.compacting += 1);
        Compacting(self)
    }

    /// Records whether the runs that L0 has now are stuck. Returns whether more are stuck than before.
    pub(crate) fn note_stuck(&self, are_stuck: bool) -> bool {
        self.change(|Measured { debt, .. }| {
            let runs = if are_stuck { debt.l0_runs } else { 0 };
            std::mem::replace(&mut debt.stuck_runs, runs) < runs
        })
    }

    /// Records the debt of a newly installed version.
    pub(crate) fn note_version(&self, version: &Version) {
        self.change(|Measured { debt, overwrites, .. }| {
            debt.l0_runs = version.levels[0].runs.len() as u64;
            debt.level_runs =
                version.levels[1..].iter().map(|level| level.runs.len() as u64).max().unwrap_or(0);
            debt.dead_bytes = (overwrites.unwrap_or(0.0) * upper_bytes(version) as f64) as u64;
            debt.live_bytes = version.totals().bytes.saturating_sub(debt.dead_bytes);
        });
    }

    /// The share of the entries above the oldest run that hide an older one. `None` until a flush or a
    /// compaction has measured it.
    pub(crate) fn overwrites(&self) -> Option<f64> {
        std_lock(&self.measured).overwrites
    }

    /// Takes that share for `bytes` of new tables, which weigh against the upper runs of `version`. So a few
    /// overwrites after a load do not make all of it look dead.
    pub(crate) fn note_overwrites(&self, share: f64, bytes: u64, version: &Version) {
        let weight = bytes as f64 / (upper_bytes(version) + bytes).max(1) as f64;
        let overwrites = &mut std_lock(&self.measured).overwrites;
        *overwrites = Some(overwrites.map_or(share, |before| before + (share - before) * weight));
    }

    /// Records a flush of `memtables` bytes that wrote `tables` bytes.
    pub(crate) fn note_flush(&self, memtables: u64, tables: u64, took: Duration) {
        self.change(|measured| {
            measured.flushes.add(memtables as f64, took.as_secs_f64());
            // A flush that wrote no table says nothing about the size of tables.
            if tables > 0 {
                measured.expansion.add(memtables as f64, tables as f64);
            }
        });
    }

    /// Takes note that compactions may write only so many bytes a second. The first slow compaction would
    /// tell that only at its end, when writers have stopped already.
    pub(crate) fn note_rate_limit(&self, bytes_per_second: u64) {
        self.change(|measured| {
            let most = (bytes_per_second as f64 * measured.expansion.get().max(1.0)) as u64;
            if measured.compaction_rate == 0 || measured.compaction_rate > most {
                measured.compaction_rate = most;
            }
        });
    }

    /// Records a compaction that moved `from_l0` bytes from L0 to a lower level. `from_l0` is 0 for a
    /// compaction within L0 or below L0.
    pub(crate) fn note_compaction(&self, from_l0: u64, took: Duration) {
        self.change(|measured| {
            measured.compaction_seconds += took.as_secs_f64();
            if from_l0 > 0 {
                let took = std::mem::take(&mut measured.compaction_seconds);
                let memtables = from_l0 as f64 * measured.expansion.get().max(1.0);
                measured.compactions.add(memtables, took);
                measured.compaction_rate = measured.compactions.get() as u64;
            }
        });
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn backlog() -> Backlog {
        Backlog::new(&Version::default(), &CompactionStrategy::default())
    }

    fn rates(backlog: &Backlog) -> (u64, u64) {
        (backlog.flush_rate(), std_lock(&backlog.measured).compaction_rate)
    }

    #[test]
    fn what_leaves_l0_pays_for_the_compactions_before() {
        let (backlog, second) = (backlog(), Duration::from_secs(1));
        backlog.note_flush(3000, 1000, second);
        backlog.note_compaction(0, second);
        assert_eq!(rates(&backlog), (3000, 0));
        backlog.note_compaction(2000, 2 * second);
        assert_eq!(rates(&backlog).1, 2000);
        backlog.note_compaction(4000, second);
        assert_eq!(rates(&backlog).1, (6000 * 3 / 4 + 12000) * 100 / (3 * 75 + 100));
    }

    #[test]
    fn what_is_small_counts_little() {
        let backlog = backlog();
        backlog.note_flush(50_000_000, 25_000_000, Duration::from_millis(500));
        backlog.note_flush(10_000, 10, Duration::from_millis(20));
        assert!((80_000_000..110_000_000).contains(&rates(&backlog).0), "{:?}", rates(&backlog));
        backlog.note_compaction(1_000_000, Duration::from_millis(20));
        assert!((99_000_000..101_000_000).contains(&rates(&backlog).1), "{:?}", rates(&backlog));
        backlog.note_flush(40_000_000, 0, Duration::from_millis(400));
        backlog.note_compaction(1_000_000, Duration::from_millis(20));
        assert!((99_000_000..101_000_000).contains(&rates(&backlog).1), "{:?}", rates(&backlog));
    }

    #[test]
    fn a_limit_on_compactions_slows_writers_before_any_compaction_has_ended() {
        const MB: u64 = 1_000_000;
        let backlog = Backlog::new(&Version::default(), &CompactionStrategy::default());
        backlog.note_flush(500 * MB, 500 * MB, Duration::from_secs(1));
        backlog.note_rate_limit(10 * MB);
        let (soft, hard) = backlog.debt().limits.l0_runs;
        backlog.change(|measured| measured.debt.l0_runs = soft.midpoint(hard));
        // Half way between the limits, writers are two and a half times slower than the compactions.
        assert!(matches!(backlog.pace(), Pace::Slow { nanos_per_byte: 249..=250, .. }));
    }
}
