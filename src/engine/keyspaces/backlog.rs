//! [`Backlog`]: how far the background work of a keyspace is behind.

use super::pace::{Limits, Pace, Pressure, max_dead, pace};
use crate::error::Error;
use crate::manifest::Version;
use crate::options::CompactionStrategy;
use crate::sync::std_lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// How far the compactions of one keyspace are behind, and how fast they and its flushes have been lately.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The numbers of the [`Limits`]. While they change, a writer may see some old ones and some new ones,
    /// which does no harm.
    limits: [AtomicU64; 4],
    pub(crate) l0_runs: AtomicU64,
    /// How many of them cannot be compacted until a damaged table is replaced. That may take days, so they do
    /// not count against writers. Newer runs are still compacted with each other.
    stuck_runs: AtomicU64,
    /// The most runs that a level below L0 has.
    level_runs: AtomicU64,
    /// Estimates of the bytes in the levels that newer entries hide, and of the others.
    dead_bytes: AtomicU64,
    live_bytes: AtomicU64,
    /// Whether the strategy is leveled. The others allow more dead bytes.
    is_leveled: AtomicBool,
    /// How many compactions are running.
    pub(crate) compacting: AtomicUsize,
    /// The speed of flushes, in memtable bytes per second. 0 before the first flush.
    flush_rate: AtomicU64,
    /// How fast compactions move data out of L0, in memtable bytes per second (table bytes times
    /// `Measured::expansion`). 0 before the first such compaction.
    compaction_rate: AtomicU64,
    measured: Mutex<Measured>,
    /// Set by the scheduler if the disk has no room for the compaction that writers wait for. Space may
    /// return at any time, so a writer clears this before it waits, and heeds only a new verdict.
    pub(crate) lack_of_room: Mutex<Option<Error>>,
}

/// The bytes in the memtables of the whole store, and their limits.
pub(crate) struct Memtables {
    pub(crate) sealed_bytes: u64,
    pub(crate) sealed_limit: u64,
    pub(crate) active_bytes: u64,
    pub(crate) active_limit: u64,
}

/// The measurements behind the rates of a [`Backlog`].
#[derive(Debug, Default)]
struct Measured {
    flushes: Ratio,
    compactions: Ratio,
    /// The size of flushed memtables divided by the size of the resulting tables.
    expansion: Ratio,
    /// Seconds spent in compactions since the last compaction that moved data out of L0. Includes compactions
    /// within L0.
    compaction_seconds: f64,
    /// The share of new entries that hide an older one.
    overwrites: Option<f64>,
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

    /// Switches to the limits of `strategy`.
    pub(crate) fn change_strategy(&self, strategy: &CompactionStrategy) {
        self.is_leveled.store(matches!(strategy, CompactionStrategy::Leveled { .. }), Ordering::Relaxed);
        let Limits { l0_runs, level_runs } = Limits::of(strategy);
        let numbers = [l0_runs.0, l0_runs.1, level_runs.0, level_runs.1];
        self.limits.iter().zip(numbers).for_each(|(limit, number)| limit.store(number, Ordering::Relaxed));
    }

    #[inline]
    pub(crate) fn limits(&self) -> Limits {
        let limit = |at: usize| self.limits[at].load(Ordering::Relaxed);
        Limits { l0_runs: (limit(0), limit(1)), level_runs: (limit(2), limit(3)) }
    }

    /// Whether there are so many runs that writers wait for compactions.
    pub(crate) fn slows_writers(&self) -> bool {
        let Limits { l0_runs, level_runs } = self.limits();
        self.l0_runs.load(Ordering::Relaxed) >= l0_runs.0
            || self.level_runs.load(Ordering::Relaxed) >= level_runs.0
    }

    /// The dead bytes count only while a compaction runs. Otherwise writers could wait for one that does not
    /// come: a snapshot, damage or a pause may be in its way.
    #[inline]
    fn dead_bytes(&self) -> u64 {
        let counts = self.compacting.load(Ordering::Relaxed) > 0 && self.is_leveled.load(Ordering::Relaxed);
        if counts { self.dead_bytes.load(Ordering::Relaxed) } else { 0 }
    }

    /// Whether dead bytes slow writers.
    pub(crate) fn has_much_dead(&self) -> bool {
        self.dead_bytes() > max_dead(self.live_bytes.load(Ordering::Relaxed))
    }

    /// Whether L0 has two thirds of the runs that slow writers.
    pub(crate) fn nearly_slows_writers(&self) -> bool {
        self.l0_runs.load(Ordering::Relaxed) >= self.limits().l0_runs.0 / 3 * 2 || self.slows_writers()
    }

    /// The pace of the keyspace's writers.
    #[inline]
    pub(crate) fn pace(&self, memtables: Memtables) -> Pace {
        let Memtables { sealed_bytes, sealed_limit, active_bytes, active_limit } = memtables;
        let pressure = Pressure {
            l0_runs: self
                .l0_runs
                .load(Ordering::Relaxed)
                .saturating_sub(self.stuck_runs.load(Ordering::Relaxed)),
            level_runs: self.level_runs.load(Ordering::Relaxed),
            dead_bytes: self.dead_bytes(),
            live_bytes: self.live_bytes.load(Ordering::Relaxed),
            flush_rate: self.flush_rate.load(Ordering::Relaxed),
            compaction_rate: self.compaction_rate.load(Ordering::Relaxed),
            sealed_bytes,
            sealed_limit,
            active_bytes,
            active_limit,
        };
        pace(&pressure, &self.limits())
    }

    /// Records whether the runs that L0 has now are stuck. Returns whether more are stuck than before.
    pub(crate) fn note_stuck(&self, are_stuck: bool) -> bool {
        let runs = if are_stuck { self.l0_runs.load(Ordering::Relaxed) } else { 0 };
        self.stuck_runs.swap(runs, Ordering::Relaxed) < runs
    }

    /// Records the backlog of a newly installed version.
    pub(crate) fn note_version(&self, version: &Version) {
        let runs = version.levels[0].runs.len() as u64;
        self.l0_runs.store(runs, Ordering::Relaxed);
        let most = version.levels[1..].iter().map(|level| level.runs.len()).max().unwrap_or(0);
        self.level_runs.store(most as u64, Ordering::Relaxed);
        let dead = (self.overwrites().unwrap_or(0.0) * upper_bytes(version) as f64) as u64;
        self.dead_bytes.store(dead, Ordering::Relaxed);
        self.live_bytes.store(version.totals().bytes.saturating_sub(dead), Ordering::Relaxed);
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
        let mut measured = std_lock(&self.measured);
        measured.flushes.add(memtables as f64, took.as_secs_f64());
        self.flush_rate.store(measured.flushes.get() as u64, Ordering::Relaxed);
        // A flush that wrote no table says nothing about the size of tables.
        if tables > 0 {
            measured.expansion.add(memtables as f64, tables as f64);
        }
    }

    /// Takes note that compactions may write only so many bytes a second. The first slow compaction would
    /// tell that only at its end, when writers have stopped already.
    pub(crate) fn note_rate_limit(&self, bytes_per_second: u64) {
        let most = (bytes_per_second as f64 * std_lock(&self.measured).expansion.get().max(1.0)) as u64;
        let rate = self.compaction_rate.load(Ordering::Relaxed);
        if rate == 0 || rate > most {
            self.compaction_rate.store(most, Ordering::Relaxed);
        }
    }

    /// Records a compaction that moved `from_l0` bytes from L0 to a lower level. `from_l0` is 0 for a
    /// compaction within L0 or below L0.
    pub(crate) fn note_compaction(&self, from_l0: u64, took: Duration) {
        let mut measured = std_lock(&self.measured);
        measured.compaction_seconds += took.as_secs_f64();
        if from_l0 > 0 {
            let took = std::mem::take(&mut measured.compaction_seconds);
            let memtables = from_l0 as f64 * measured.expansion.get().max(1.0);
            measured.compactions.add(memtables, took);
            self.compaction_rate.store(measured.compactions.get() as u64, Ordering::Relaxed);
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn backlog() -> Backlog {
        Backlog::new(&Version::default(), &CompactionStrategy::default())
    }

    fn rates(backlog: &Backlog) -> (u64, u64) {
        (backlog.flush_rate.load(Ordering::Relaxed), backlog.compaction_rate.load(Ordering::Relaxed))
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
        let (soft, hard) = backlog.limits().l0_runs;
        backlog.l0_runs.store(soft.midpoint(hard), Ordering::Relaxed);
        let memtables = Memtables { sealed_bytes: 0, sealed_limit: 2, active_bytes: 0, active_limit: 2 };
        // Half way between the limits, writers are two and a half times slower than the compactions.
        assert!(matches!(backlog.pace(memtables), Pace::Slow { nanos_per_byte: 249..=250, .. }));
    }
}
