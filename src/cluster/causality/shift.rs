//! [`Shift`]: how far the time of writes is ahead of the time of day. [`Ends`] applies it to expiry times.
//!
//! Periods count in the time of writes, which never goes back; see `clocks`. Expiry times are times of day.
//! So after clocks were set back, a value ends later than its expiry time, by the shift.

use super::dot::Dot;
use super::hybrid_clock::MILLIS_SHIFT;
use super::period::{Period, Periods};
use crate::bytes::Reader;
use crate::id::NodeId;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// How far the time of writes is ahead of the time of day. Of two shifts, the later one holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shift {
    /// When a member proposed it.
    pub(crate) since: Period,
    /// Its length.
    pub(crate) periods: u32,
}

impl Shift {
    /// The store keeps a shift as a mark, because it never decreases either. No member has this id.
    const MARK: NodeId = NodeId(0x636c_6f63_6b31);

    pub(crate) fn millis(self, periods: Periods) -> u64 {
        periods.begin_of(Period(self.periods))
    }

    pub(crate) fn to_mark(self) -> (NodeId, u64) {
        (Shift::MARK, u64::from(self.since.0) << 32 | u64::from(self.periods))
    }

    pub(crate) fn of_mark(&(id, number): &(NodeId, u64)) -> Option<Shift> {
        (id == Shift::MARK).then_some(Shift { since: Period((number >> 32) as u32), periods: number as u32 })
    }
}

/// A shift, and the progress of the store when it adopted that shift.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Era {
    pub(crate) shift: Shift,
    /// What had ended by this period stays ended, because a client may have seen that it is gone.
    pub(crate) settled: Period,
    /// No other value ends by this period, because the store has promised it under another shift.
    pub(crate) promised: Period,
}

/// Says in which period a sibling ends.
///
/// Invariant: a store promises a period only once all clocks plus its shift have reached it. So no value ends
/// before all clocks have shown its expiry time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) periods: Periods,
    /// Oldest first. Most stores have none, and their writers share no reference count.
    eras: Option<Arc<[Era]>>,
}

impl Ends {
    pub(crate) fn new(periods: Periods) -> Ends {
        Ends { periods, eras: None }
    }

    fn eras(&self) -> &[Era] {
        self.eras.as_deref().unwrap_or_default()
    }

    pub(crate) fn followed_by(&self, era: Era) -> Ends {
        Ends { periods: self.periods, eras: Some([self.eras(), &[era]].concat().into()) }
    }

    /// The last shift, if there ever was one.
    pub(crate) fn shift(&self) -> Option<Shift> {
        self.eras().last().map(|era| era.shift)
    }

    /// Like [`Periods::first_after_end`], with the shifts.
    pub(crate) fn of(&self, dot: Dot, tombstone: bool, expires_at: Option<u64>) -> Option<Period> {
        let periods = self.periods;
        let mut end = periods.first_after_end(dot, tombstone, expires_at)?;
        let Some(expires_at) = expires_at else { return Some(end) };
        for Era { shift, settled, promised } in self.eras() {
            if end <= *settled {
                break;
            }
            // The shift must not count as lifetime, by which the end is rounded up.
            let dot = Dot { counter: dot.counter.max(periods.begin_of(shift.since) << MILLIS_SHIFT), ..dot };
            let shifted = expires_at.saturating_add(shift.millis(periods));
            end = periods.first_after_end(dot, false, Some(shifted))?.max(promised.next());
        }
        Some(end)
    }

    /// Identifies the eras, for what was computed from them. `None` if there are none.
    pub(crate) fn tag(&self) -> Option<u64> {
        self.shift().map(|_| xxh3_64(&self.encode()))
    }

    /// Encodes each era as `since`, `periods`, `settled` and `promised`: four bytes each, little-endian.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let numbers = |era: &Era| [era.shift.since.0, era.shift.periods, era.settled.0, era.promised.0];
        self.eras().iter().flat_map(numbers).flat_map(u32::to_le_bytes).collect()
    }

    /// Decodes the rest of `reader`.
    pub(crate) fn decode(periods: Periods, reader: &mut Reader<'_>) -> Option<Ends> {
        let mut ends = Ends::new(periods);
        while reader.left() > 0 {
            let shift = Shift { since: Period(reader.u32()?), periods: reader.u32()? };
            let (settled, promised) = (Period(reader.u32()?), Period(reader.u32()?));
            ends = ends.followed_by(Era { shift, settled, promised });
        }
        Some(ends)
    }
}

#[cfg(test)]
mod tests {
    use super::super::dot::Actor;
    use super::*;

    fn era(since: u32, periods: u32, settled: u32, promised: u32) -> Era {
        Era {
            shift: Shift { since: Period(since), periods },
            settled: Period(settled),
            promised: Period(promised),
        }
    }

    fn end(ends: &Ends, written: u32, expires: u32) -> u32 {
        let dot = Dot { actor: Actor(1), counter: ends.periods.watermark(Period(written)) + 1 };
        ends.of(dot, false, Some(ends.periods.begin_of(Period(expires)))).unwrap().0
    }

    #[test]
    fn a_value_lives_as_long_under_a_shift_as_without() {
        // A clock showed 9000 at the time 100.
        let ends = Ends::default().followed_by(era(9000, 8900, 99, 100));
        assert_eq!(end(&ends, 90, 95), 96, "it had ended");
        assert_eq!(end(&ends, 98, 105), 9006, "written before");
        assert_eq!(end(&ends, 9001, 105), 9006, "written afterwards");
        assert_eq!(Ends::decode(ends.periods, &mut Reader::new(&ends.encode())), Some(ends));
    }

    #[test]
    fn a_shorter_shift_that_arrives_late_ends_nothing() {
        let ends =
            Ends::default().followed_by(era(9000, 8900, 99, 100)).followed_by(era(9002, 0, 9001, 9004));
        assert_eq!(end(&ends, 9003, 110), 9005);
        assert_eq!(end(&ends.followed_by(era(9005, 8900, 9004, 9004)), 9003, 110), 9011);
    }
}
