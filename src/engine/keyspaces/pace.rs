//! [`Pace`]: whether writers proceed, slow down or stop. [`Backpressure`](crate::write::backpressure) applies
//! it.

use crate::compaction::picker::{SPARE_RUNS, full_depth};
use crate::options::CompactionStrategy;

/// The longest delay per byte for a slowed writer. At this delay, the store still takes one megabyte per
/// second.
const MAX_NANOS_PER_BYTE: u64 = 1000;

/// Just below the hard limit of L0, writes are this many times slower than compactions. The delay rises
/// evenly up to there. So the 24 runs between the default limits last as long as a compaction of 60, more
/// than L0 can have. A delay that rose late and steeply would leave less time, and make the turns of many
/// writers long.
const SLOWEST: f64 = 5.0;

/// How far a measure that never stops writers gets towards its hard limit.
const NEARLY_ALL: f64 = 0.99;

/// The assumed speed of flushes until it is measured, in bytes a second.
const ASSUMED_RATE: u64 = 64 << 20;

/// Dead bytes slow writers from as many as there are live ones, or from this many. At half as many more,
/// writers are [`SLOWEST`]. A compaction is due by then: see the cost model.
const MIN_DEAD: u64 = 32 << 20;

/// The soft and the hard limits of one compaction strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) l0_runs: (u64, u64),
    pub(crate) level_runs: (u64, u64),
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
                }
            }
            // Only the number of L0 runs slows or stops writers.  The picker limits the total
            // number of runs.
            CompactionStrategy::Tiered { runs, .. } => {
                let runs = runs.max(2) as u64;
                Limits { l0_runs: (runs.saturating_mul(5), runs.saturating_mul(12)), level_runs: never }
            }
            CompactionStrategy::Fifo { .. } => Limits { l0_runs: never, level_runs: never },
        }
    }
}

/// Whether a writer may proceed, is slowed or is stopped. `why` is the reason that `Event::Stalled` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    /// Write at once.
    Free,
    /// All writers together fill the memtables by one byte in this many nanoseconds.
    Slow { nanos_per_byte: u64, why: &'static str },
    /// Wait until background work has caught up.
    Stop { why: &'static str },
}

impl Pace {
    /// Returns a rank for comparing paces: higher means a longer wait. A write to several keyspaces gets the
    /// highest-ranked pace.
    pub(crate) fn urgency(self) -> u64 {
        match self {
            Pace::Free => 0,
            Pace::Slow { nanos_per_byte, .. } => nanos_per_byte.saturating_add(1),
            Pace::Stop { .. } => u64::MAX,
        }
    }
}

/// The measurements that determine a [`Pace`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Pressure {
    // The values of one keyspace, from its `Backlog`.
    pub(super) l0_runs: u64,
    pub(super) level_runs: u64,
    pub(super) dead_bytes: u64,
    pub(super) live_bytes: u64,
    pub(super) flush_rate: u64,
    pub(super) compaction_rate: u64,
    // The values of the whole store.
    pub(super) sealed_bytes: u64,
    pub(super) sealed_limit: u64,
    pub(super) active_bytes: u64,
    pub(super) active_limit: u64,
}

/// The reasons for which a keyspace's own compactions slow its writers.
const DEBTS: [&str; 3] =
    ["L0 has too many runs", "compaction is too far behind", "too much data is overwritten"];

/// Whether the reason of a pace concerns only one keyspace.
pub(crate) fn is_debt(why: &str) -> bool {
    DEBTS.contains(&why)
}

/// The dead bytes from which writers are slowed.
pub(super) fn max_dead(live_bytes: u64) -> u64 {
    live_bytes.max(MIN_DEAD)
}

/// The soft and the hard limit of `active_bytes` while sealed memtables wait to be flushed.
fn beside_limits(active_limit: u64) -> (u64, u64) {
    (active_limit / 2, active_limit)
}

/// Decides whether writers proceed, slow down or stop, by comparing `pressure` with the limits.
#[inline]
pub(super) fn pace(pressure: &Pressure, limits: &Limits) -> Pace {
    let &Pressure { l0_runs, level_runs, dead_bytes, sealed_bytes, sealed_limit, active_limit, .. } =
        pressure;
    // Active memtables count only while sealed memtables wait to be flushed, because both use memory then.
    let beside = if sealed_bytes > 0 { pressure.active_bytes } else { 0 };
    let max_dead = max_dead(pressure.live_bytes);
    let measures = [
        (l0_runs, limits.l0_runs),
        (level_runs, limits.level_runs),
        (dead_bytes, (max_dead, max_dead + max_dead / 2)),
        (sealed_bytes, (sealed_limit / 2, sealed_limit)),
        (beside, beside_limits(active_limit)),
    ];
    // Most writes return here.
    if measures.iter().all(|(now, (soft, _))| now <= soft) {
        return Pace::Free;
    }
    // How far each is on its way from the soft limit to the hard one.
    let [l0, deeper, dead, sealed, beside] = measures
        .map(|(now, (soft, hard))| now.saturating_sub(soft) as f64 / hard.saturating_sub(soft).max(1) as f64);
    let ([why_l0, why_deeper, why_dead], why_sealed) = (DEBTS, "memtables wait to be flushed");
    if l0 >= 1.0 || sealed >= 1.0 {
        return Pace::Stop { why: if l0 >= 1.0 { why_l0 } else { why_sealed } };
    }
    // The others never stop writers. It takes many compactions to remove one run from a large level, dead
    // bytes are an estimate, and a full memtable is sealed.
    let (deeper, beside) = (deeper.min(NEARLY_ALL), beside.min(NEARLY_ALL));
    let worse = |a: (f64, &'static str), b: (f64, &'static str)| if a.0 > b.0 { a } else { b };
    let (debt, why_debt) = worse(
        worse((l0 * SLOWEST, why_l0), (deeper / (1.0 - deeper), why_deeper)),
        (dead * SLOWEST, why_dead),
    );
    let (flushed, why_flush) =
        worse((sealed, why_sealed), (beside, "a memtable fills up before another is flushed"));
    let known = |rate: u64, otherwise: u64| if rate == 0 { otherwise } else { rate };
    let flush_rate = known(pressure.flush_rate, ASSUMED_RATE);
    let for_debt = debt / known(pressure.compaction_rate, flush_rate) as f64;
    let for_flushes = flushed * flushed * 4.0 / flush_rate as f64;
    let (seconds, why) = worse((for_debt, why_debt), (for_flushes, why_flush));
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

    fn runs(l0_runs: u64) -> Pressure {
        Pressure { l0_runs, sealed_limit: 100, ..Pressure::default() }
    }

    #[test]
    fn an_idle_store_is_free_and_an_overrun_one_stops() {
        let at = |pressure| pace(&pressure, &limits());
        let calm = runs(0);
        assert_eq!(at(calm), Pace::Free);
        assert_eq!(at(Pressure { sealed_bytes: 50, ..calm }), Pace::Free);
        assert_eq!(at(runs(24)), Pace::Free);
        assert!(matches!(at(runs(25)), Pace::Slow { .. }));
        assert!(matches!(at(runs(48)), Pace::Stop { .. }));
        assert!(matches!(at(Pressure { sealed_bytes: 100, ..calm }), Pace::Stop { .. }));
        assert!(matches!(at(Pressure { level_runs: u64::MAX, ..calm }), Pace::Slow { .. }));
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
    fn the_runs_between_the_limits_outlast_a_compaction_of_all() {
        let (soft, hard) = limits().l0_runs;
        let delay =
            |l0_runs| match pace(&Pressure { compaction_rate: 10_000_000, ..runs(l0_runs) }, &limits()) {
                Pace::Slow { nanos_per_byte, .. } => nanos_per_byte,
                other => panic!("{other:?}"),
            };
        assert!((soft + 1..hard).map(delay).sum::<u64>() > hard * 100 && delay(hard - 1) < 500);
    }

    #[test]
    fn half_way_writers_are_as_fast_as_flushes() {
        let pressure = Pressure { sealed_bytes: 75, flush_rate: 20_000_000, ..runs(0) };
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
                compaction_rate: 1_000_000,
                ..runs(l0_runs)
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
            let pressure = Pressure { compaction_rate: 1_000_000, ..runs(l0_runs) };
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
    fn dead_bytes_slow_writers_once_they_outweigh_the_live_ones_and_never_stop_them() {
        let at = |dead_mib: u64, live_mib: u64| {
            let (dead_bytes, live_bytes) = (dead_mib << 20, live_mib << 20);
            pace(&Pressure { dead_bytes, live_bytes, compaction_rate: 100_000_000, ..runs(0) }, &limits())
        };
        assert_eq!([at(100, 100), at(32, 1)], [Pace::Free; 2]);
        assert_eq!(at(150, 100), Pace::Slow { nanos_per_byte: 50, why: "too much data is overwritten" });
        assert!(matches!(at(1 << 20, 100), Pace::Slow { nanos_per_byte: MAX_NANOS_PER_BYTE, .. }));
    }

    #[test]
    fn fifo_never_waits_for_a_compaction_that_does_not_come() {
        let limits = Limits::of(&CompactionStrategy::Fifo { max_bytes: 1 });
        assert_eq!(pace(&runs(100_000), &limits), Pace::Free);
    }
}
