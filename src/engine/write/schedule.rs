//! [`Schedule`]: when each slowed write may go on.
//!
//! A write is due its own cost after the one before it, whichever thread made that. So all writers together
//! keep the rate, and take their turns in the order of their arrival. A program that is slower than the rate
//! does not wait.

use std::time::Duration;

/// The most that one write costs, so that a long one does not hold up all others.
const MAX_COST: Duration = Duration::from_millis(250);

/// Writes may be this far ahead of the schedule, because a very short sleep lasts longer than it should.
const MIN_WAIT: Duration = Duration::from_micros(500);

/// See the head of this file.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the last write is due.
    due: Duration,
}

impl Schedule {
    /// Gives a write its turn. Returns how long it must wait, if at all. It is charged only what it can wait
    /// for within its `patience`. Otherwise impatient writers would push the turns of all others ever further
    /// off.
    pub(super) fn book(&mut self, cost: Duration, patience: Duration, now: Duration) -> Option<Duration> {
        let wait = (self.due + cost.min(MAX_COST)).saturating_sub(now).min(patience);
        self.due = self.due.max(now + wait);
        (wait >= MIN_WAIT).then_some(wait)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn any_number_of_writers_share_the_rate_evenly() {
        for count in [1, 16, 64] {
            let (mut schedule, mut writers) = (Schedule::default(), vec![(Duration::ZERO, 0); count]);
            while let Some((now, writes)) = writers.iter_mut().min().filter(|(now, _)| *now < 640 * MS) {
                *now += schedule.book(MS, Duration::MAX, *now).unwrap();
                *writes += usize::from(*now <= 640 * MS);
            }
            assert!(writers.iter().all(|(_, writes)| *writes == 640 / count), "{writers:?}");
        }
    }

    #[test]
    fn short_costs_are_added_up_and_a_pause_pays_for_one_write() {
        let mut schedule = Schedule::default();
        let waits =
            [9000 * MS, MS / 4, MS / 4, 9000 * MS].map(|cost| schedule.book(cost, Duration::MAX, 1000 * MS));
        assert_eq!(waits, [None, None, Some(MS / 2), Some(MS / 2 + MAX_COST)]);
    }

    #[test]
    fn impatient_writers_leave_no_debt() {
        let mut schedule = Schedule::default();
        (0..100).for_each(|_| assert_eq!(schedule.book(30 * MS, 10 * MS, Duration::ZERO), Some(10 * MS)));
        assert_eq!(schedule.book(MS, Duration::MAX, Duration::ZERO), Some(11 * MS));
    }
}
