//! [`Debt`]: the compactions that a keyspace owes, as the one number that sets the pace of its writers.
//!
//! It is a sum of three parts: the runs of L0, the runs of a deeper level, and dead bytes, each beyond its
//! soft limit. At a debt of 1, writers are as fast as compactions. Runs count by their number and not by
//! their bytes, because a small run costs readers as much as a large one.

use super::pace::{Cause, NEARLY_ALL, Pace, excess};
use crate::compaction::picker::{SPARE_RUNS, full_depth};
use crate::options::CompactionStrategy;

/// The debt just below the hard limit of L0. It rises evenly up to there. So the 24 runs between the default
/// limits last as long as a compaction of 60, more than L0 can have. A debt that rose late and steeply would
/// leave less time, and make the turns of many writers long.
const SLOWEST: f64 = 5.0;

/// Dead bytes count from as many as there are live ones, or from this many. At half as many more, their debt
/// is [`SLOWEST`]. A compaction is due by then: see the cost model.
const MIN_DEAD: u64 = 32 << 20;

/// The soft and the hard limits of one compaction strategy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits {
    pub(crate) l0_runs: (u64, u64),
    level_runs: (u64, u64),
    /// Other strategies than the leveled one allow more dead bytes.
    counts_dead: bool,
}

impl Limits {
    pub(super) fn of(strategy: &CompactionStrategy) -> Limits {
        let never = (u64::MAX - 1, u64::MAX);
        match *strategy {
            CompactionStrategy::Leveled { l0_trigger, ratio, .. } => {
                let (trigger, depth, spare) =
                    (l0_trigger.max(1) as u64, full_depth(ratio), SPARE_RUNS as u64);
                Limits {
                    // The limits are far above the compaction trigger, because writes let four times as many
                    // runs collect, and more arrive during their compaction.
                    l0_runs: (trigger.saturating_mul(6), trigger.saturating_mul(12)),
                    level_runs: (depth + depth / 2 + spare, 3 * depth + spare),
                    counts_dead: true,
                }
            }
            // The picker limits the total number of runs.
            CompactionStrategy::Tiered { runs, .. } => {
                let runs = runs.max(2) as u64;
                let l0_runs = (runs.saturating_mul(5), runs.saturating_mul(12));
                Limits { l0_runs, level_runs: never, counts_dead: false }
            }
            CompactionStrategy::Fifo { .. } => {
                Limits { l0_runs: never, level_runs: never, counts_dead: false }
            }
        }
    }
}

/// See the head of this file.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Debt {
    pub(crate) limits: Limits,
    pub(crate) l0_runs: u64,
    /// How many of them cannot be compacted until a damaged table is replaced. That may take days, so they do
    /// not count against writers. Newer runs are still compacted with each other.
    pub(super) stuck_runs: u64,
    /// The most runs that a level below L0 has.
    pub(super) level_runs: u64,
    /// Estimates of the bytes in the levels that newer entries hide, and of the others.
    pub(super) dead_bytes: u64,
    pub(super) live_bytes: u64,
    /// How many compactions are running.
    pub(crate) compacting: usize,
}

impl Debt {
    /// `rate` is that of compactions, in bytes of memtables a second. The largest part names the cause.
    pub(super) fn pace(&self, rate: u64) -> Pace {
        let l0 = excess(self.l0_runs.saturating_sub(self.stuck_runs), self.limits.l0_runs);
        if l0 >= 1.0 {
            return Pace::Stop { why: Cause::L0Runs };
        }
        // The others never stop writers. It takes many compactions to remove one run from a large level, and
        // dead bytes are an estimate.
        let deeper = excess(self.level_runs, self.limits.level_runs).min(NEARLY_ALL);
        let parts = [l0 * SLOWEST, deeper / (1.0 - deeper), self.excess_of_dead() * SLOWEST];
        let largest = parts.into_iter().zip(Cause::DEBTS).max_by(|a, b| a.0.total_cmp(&b.0));
        largest.map_or(Pace::Free, |(_, why)| Pace::slower_than(rate, parts.iter().sum(), why))
    }

    /// Dead bytes count only while a compaction runs. Otherwise writers could wait for one that does not
    /// come: a snapshot, damage or a pause may be in its way.
    fn excess_of_dead(&self) -> f64 {
        if self.compacting == 0 || !self.limits.counts_dead {
            return 0.0;
        }
        let allowed = self.live_bytes.max(MIN_DEAD);
        excess(self.dead_bytes, (allowed, allowed + allowed / 2))
    }

    /// Whether writers wait for compactions, or soon will.
    pub(crate) fn needs_compaction(&self) -> bool {
        self.nearly_slows_writers() || self.excess_of_dead() > 0.0
    }

    /// Whether there are so many runs that writers wait for compactions.
    pub(crate) fn slows_writers(&self) -> bool {
        self.l0_runs >= self.limits.l0_runs.0 || self.level_runs >= self.limits.level_runs.0
    }

    /// Whether L0 has two thirds of the runs that slow writers.
    pub(crate) fn nearly_slows_writers(&self) -> bool {
        self.l0_runs >= self.limits.l0_runs.0 / 3 * 2 || self.slows_writers()
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::super::pace::{MAX_NANOS_PER_BYTE, Memtables};
    use super::*;

    /// A byte takes compactions 100 ns.
    const RATE: u64 = 10_000_000;

    fn runs(l0_runs: u64) -> Debt {
        Debt { limits: Limits::of(&CompactionStrategy::default()), l0_runs, compacting: 1, ..Debt::default() }
    }

    fn dead(dead_mib: u64, live_mib: u64) -> Debt {
        Debt { dead_bytes: dead_mib << 20, live_bytes: live_mib << 20, ..runs(0) }
    }

    fn delay(debt: Debt) -> u64 {
        match debt.pace(RATE) {
            Pace::Free => 0,
            Pace::Slow { nanos_per_byte, .. } => nanos_per_byte,
            Pace::Stop { .. } => panic!("{debt:?} stops writers"),
        }
    }

    #[test]
    fn the_delay_rises_from_the_soft_limit_and_writers_stop_at_the_hard_one() {
        assert!(delay(runs(24)) == 0 && (24..48).map(runs).map(delay).is_sorted_by(|a, b| a < b));
        assert_eq!(runs(48).pace(RATE), Pace::Stop { why: Cause::L0Runs });
        assert_eq!(delay(Debt { level_runs: u64::MAX, ..runs(0) }), MAX_NANOS_PER_BYTE);
    }

    #[test]
    fn the_runs_between_the_limits_outlast_a_compaction_of_all() {
        let (soft, hard) = runs(0).limits.l0_runs;
        assert!(
            (soft + 1..hard).map(runs).map(delay).sum::<u64>() > hard * 100 && delay(runs(hard - 1)) < 500
        );
    }

    #[test]
    fn dead_bytes_slow_writers_once_they_outweigh_the_live_ones_and_never_stop_them() {
        let delays = [dead(100, 100), dead(32, 1), dead(150, 100), dead(1 << 20, 100)].map(delay);
        assert_eq!(delays, [0, 0, 500, MAX_NANOS_PER_BYTE]);
    }

    #[test]
    fn the_parts_add_up_and_the_largest_is_named() {
        let pace = |l0_runs| Debt { l0_runs, ..dead(125, 100) }.pace(RATE);
        assert_eq!(pace(30), Pace::Slow { nanos_per_byte: 125 + 250, why: Cause::DeadBytes });
        assert_eq!(pace(42), Pace::Slow { nanos_per_byte: 375 + 250, why: Cause::L0Runs });
    }

    #[test]
    fn of_debt_and_memtables_what_takes_longest_is_named() {
        let at = |l0_runs, sealed_bytes, active_bytes| {
            let memtables = Memtables { sealed_bytes, sealed_limit: 100, active_bytes, active_limit: 100 };
            runs(l0_runs).pace(RATE).max(memtables.pace(RATE))
        };
        assert!(matches!(at(47, 60, 30), Pace::Slow { why: Cause::L0Runs, .. }));
        assert!(matches!(at(26, 95, 30), Pace::Slow { why: Cause::Sealed, .. }));
        assert!(matches!(at(26, 40, 90), Pace::Slow { why: Cause::Active, .. }));
    }

    #[test]
    fn fifo_never_waits_for_a_compaction_that_does_not_come() {
        let limits = Limits::of(&CompactionStrategy::Fifo { max_bytes: 1 });
        assert_eq!(delay(Debt { limits, l0_runs: 100_000, ..dead(1000, 1) }), 0);
    }
}
