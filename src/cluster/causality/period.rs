//! [`Period`]: an interval of time. Replicas verify period by period that they have all writes.

use super::dot::Dot;
use super::hybrid_clock::{MILLIS_SHIFT, millis_of};

/// The number of a period. Period 0 began in 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Period(pub u32);

impl Period {
    pub(crate) fn next(self) -> Period {
        Period(self.0.saturating_add(1))
    }
}

/// The length of the periods. All nodes of a cluster must use the same length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Periods {
    /// The binary logarithm of the length in milliseconds.
    pub log2_millis: u8,
}

impl Default for Periods {
    /// 2^18 ms, about 4.4 minutes.
    fn default() -> Periods {
        Periods { log2_millis: 18 }
    }
}

/// A member's report of its progress towards settled periods. A period is *settled* once all members have all
/// earlier writes; see `settling/mod.rs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeriodReport {
    /// The member creates no more writes from before this period, and keeps no copies of them for absent
    /// replicas.
    pub prepared: Period,
    /// The member has every write from before this period that any replica had, or has a later write that
    /// replaced it.
    pub verified: Period,
    /// All members have verified this period.
    pub settled: Period,
    /// The highest counter of the [writes from before the cluster grew](crate::store::LoneWrites), or 0.
    pub lone: u64,
}

/// Limits how far an expiry time is rounded up: to the next period, or by up to 1/`LIFETIME_SHARE` of the
/// value's lifetime if that is more. After rounding, expiry times fall into few different periods. This
/// matters because the digests keep separate sums for each such period; see `store/digests`.
const LIFETIME_SHARE: u64 = 8;

impl Periods {
    /// The period that contains this time, given in milliseconds since 1970.
    pub fn at(self, millis: u64) -> Period {
        Period(u32::try_from(millis >> self.log2_millis).unwrap_or(u32::MAX))
    }

    /// When a period begins, in milliseconds since 1970.
    pub fn begin_of(self, period: Period) -> u64 {
        u64::from(period.0) << self.log2_millis
    }

    /// The highest counter that a write from before the period can have. 0 for period 0.
    pub(crate) fn watermark(self, period: Period) -> u64 {
        (self.begin_of(period) << MILLIS_SHIFT).saturating_sub(1)
    }

    /// Returns the first period that begins after a sibling has *ended*. A tombstone ends when it is written.
    /// A value ends when it expires; [`LIFETIME_SHARE`] describes how that time is rounded up. Returns `None`
    /// for a value that does not expire.
    pub(crate) fn first_after_end(
        self,
        dot: Dot,
        tombstone: bool,
        expires_at: Option<u64>,
    ) -> Option<Period> {
        let written = millis_of(dot.counter);
        let (end, log2_unit) = match expires_at {
            None if !tombstone => return None,
            None => (written, 0),
            Some(end) => {
                let lifetime = end.saturating_sub(written) / LIFETIME_SHARE;
                (end.max(written), lifetime.max(1).ilog2())
            }
        };
        let log2_unit = log2_unit.max(u32::from(self.log2_millis));
        let after = ((end >> log2_unit) + 1) << (log2_unit - u32::from(self.log2_millis));
        Some(Period(u32::try_from(after).unwrap_or(u32::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::dot::Actor;
    use super::*;

    fn dot(millis: u64) -> Dot {
        Dot { actor: Actor(1), counter: millis << MILLIS_SHIFT | 7 }
    }

    #[test]
    fn a_watermark_covers_what_ended_before_its_period() {
        let periods = Periods::default();
        for millis in [1_700_000_000_000, (6_400_000 << 18) - 1, 6_400_000 << 18] {
            let end = periods.first_after_end(dot(millis), true, None).unwrap();
            assert!(millis < periods.begin_of(end) && periods.begin_of(end) <= millis + (1 << 18));
            assert!(dot(millis).counter <= periods.watermark(end));
            assert_eq!(periods.at(periods.begin_of(end)), end);
        }
        assert_eq!(periods.first_after_end(dot(5), false, None), None);
        assert_eq!(periods.watermark(Period(0)), 0);
    }

    #[test]
    fn values_end_after_their_expiry_in_few_periods() {
        let (periods, now, month) = (Periods::default(), 1_700_000_000_000, 30 * 86_400_000);
        let mut ends = std::collections::BTreeSet::new();
        for written in (0..month).step_by(3_600_000).map(|after| now + after) {
            let end = periods.first_after_end(dot(written), false, Some(written + month)).unwrap();
            let late = periods.begin_of(end) - (written + month);
            assert!(late > 0 && late <= month / LIFETIME_SHARE, "{late}");
            ends.insert(end);
        }
        assert!(ends.len() <= 2 * LIFETIME_SHARE as usize + 2, "{}", ends.len());
        assert_eq!(periods.first_after_end(dot(now), false, Some(u64::MAX)), Some(Period(u32::MAX)));
        // A value that had expired when it was written ends like a tombstone.
        assert_eq!(
            periods.first_after_end(dot(now), false, Some(5)),
            periods.first_after_end(dot(now), true, None)
        );
    }
}
