//! [`Pace`]: whether writers proceed, slow down or stop. [`Backpressure`](crate::write::backpressure) applies
//! it.
//!
//! A write has the slower of two paces: that of the [`Memtables`] of its store, and that of the
//! [debt](super::debt) of its keyspace.

/// The longest delay per byte for a slowed writer. At this delay, the store still takes one megabyte per
/// second.
pub(super) const MAX_NANOS_PER_BYTE: u64 = 1000;

/// How far a measure that never stops writers gets towards its hard limit.
pub(super) const NEARLY_ALL: f64 = 0.99;

/// What writers wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    L0Runs,
    LevelRuns,
    DeadBytes,
    Sealed,
    Active,
}

impl Cause {
    /// The parts of a debt. They concern only one keyspace, and come first in the enum too.
    pub(crate) const DEBTS: [Cause; 3] = [Cause::L0Runs, Cause::LevelRuns, Cause::DeadBytes];

    /// The reason that `Event::Stalled` reports.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Cause::L0Runs => "L0 has too many runs",
            Cause::LevelRuns => "compaction is too far behind",
            Cause::DeadBytes => "too much data is overwritten",
            Cause::Sealed => "memtables wait to be flushed",
            Cause::Active => "a memtable fills up before another is flushed",
        }
    }
}

/// Whether a writer may proceed, is slowed or is stopped. A greater pace means a longer wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pace {
    /// Write at once.
    Free,
    /// All writers together fill the memtables by one byte in this many nanoseconds.
    Slow { nanos_per_byte: u64, why: Cause },
    /// Wait until background work has caught up.
    Stop { why: Cause },
}

impl Pace {
    /// Writers take so many `times` as long as background work at this `rate`, in bytes a second.
    pub(super) fn slower_than(rate: u64, times: f64, why: Cause) -> Pace {
        match ((times * 1e9 / rate as f64) as u64).min(MAX_NANOS_PER_BYTE) {
            0 => Pace::Free,
            nanos_per_byte => Pace::Slow { nanos_per_byte, why },
        }
    }
}

/// How far a measure is on its way from the soft limit to the hard one.
pub(super) fn excess(now: u64, (soft, hard): (u64, u64)) -> f64 {
    now.saturating_sub(soft) as f64 / hard.saturating_sub(soft).max(1) as f64
}

/// The bytes in the memtables of the whole store, and their limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memtables {
    pub(crate) sealed_bytes: u64,
    pub(crate) sealed_limit: u64,
    pub(crate) active_bytes: u64,
    pub(crate) active_limit: u64,
}

impl Memtables {
    /// Writers are slowed from half of a limit on. Half way from there, they are as fast as flushes.
    #[inline]
    pub(crate) fn pace(self, flush_rate: u64) -> Pace {
        let Memtables { sealed_bytes, sealed_limit, active_bytes, active_limit } = self;
        // Active memtables count only during a large flush. Those of many keyspaces are always nearly full.
        if sealed_bytes <= active_limit / 3
            || (sealed_bytes <= sealed_limit / 2 && active_bytes <= active_limit / 2)
        {
            return Pace::Free;
        }
        let sealed = excess(sealed_bytes, (sealed_limit / 2, sealed_limit));
        if sealed >= 1.0 {
            return Pace::Stop { why: Cause::Sealed };
        }
        // A full memtable is sealed, so it never stops writers.
        let active = excess(active_bytes, (active_limit / 2, active_limit)).min(NEARLY_ALL);
        let (worse, why) = if sealed > active { (sealed, Cause::Sealed) } else { (active, Cause::Active) };
        Pace::slower_than(flush_rate, (2.0 * worse).powi(2), why)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn at(sealed_bytes: u64, active_bytes: u64) -> Pace {
        Memtables { sealed_bytes, sealed_limit: 200, active_bytes, active_limit: 100 }.pace(20_000_000)
    }

    #[test]
    fn sealed_memtables_slow_writers_and_then_stop_them() {
        assert_eq!(at(100, 0), Pace::Free);
        assert_eq!(at(150, 60), Pace::Slow { nanos_per_byte: 50, why: Cause::Sealed });
        assert_eq!(at(200, 0), Pace::Stop { why: Cause::Sealed });
    }

    #[test]
    fn a_memtable_fills_up_slowly_while_another_is_flushed() {
        assert_eq!([at(0, 99), at(80, 50)], [Pace::Free; 2]);
        assert_eq!(at(110, 75), Pace::Slow { nanos_per_byte: 50, why: Cause::Active });
        assert_eq!(at(80, 100), Pace::Slow { nanos_per_byte: 196, why: Cause::Active });
    }
}
