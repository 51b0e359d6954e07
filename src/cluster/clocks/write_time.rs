//! [`WriteTime`]: the time that new writes carry.
//!
//! It is the time of day plus the shift, but never less than the *floor*. The floor is the highest counter
//! that any member has stored, plus the monotonic time since.

use crate::event::Moment;
use std::time::Duration;

/// The floor stays this far behind the counters, so that it has no effect while the clocks are right.
const SLACK_MILLIS: u64 = 1000;

/// What the floor loses from node to node. Otherwise errors of rounding would add up as it goes round.
const HOP_MILLIS: u64 = 20;

/// The floor is slower than real time by one part in this many, so a fast quartz builds up no shift.
const SLOWNESS: u64 = 1000;

/// A counter that leads by more, about 1,100 years, is not followed. So room is left for later ones.
const MAX_LEAD_MILLIS: u64 = 1 << 45;

/// A longer step of the time of day shortens the shift, and does not move the time of writes. Otherwise
/// clocks that show 1970 after each start would add decades each time.
const MAX_STEP_MILLIS: u64 = 30 * 24 * 3_600_000;

/// The time of writes. All times are in milliseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct WriteTime {
    /// The floor when it was last raised.
    raised: Option<Moment>,
    pub(super) shift_millis: u64,
}

impl WriteTime {
    /// The time of writes at the time of day `now`. It is never less than that.
    pub(crate) fn at(&self, now: Moment) -> u64 {
        let (floor, shifted) = (self.floor(now.monotonic), now.wall_millis.saturating_add(self.shift_millis));
        if shifted.saturating_sub(floor) <= MAX_STEP_MILLIS {
            shifted.max(floor)
        } else {
            now.wall_millis.max(floor)
        }
    }

    pub(super) fn floor(&self, now: Duration) -> u64 {
        let Some(raised) = self.raised else { return 0 };
        let since = now.saturating_sub(raised.monotonic).as_millis() as u64;
        raised.wall_millis.saturating_add(since - since / SLOWNESS)
    }

    /// Notes that this node's store has used the time `millis`.
    pub(crate) fn pass(&mut self, millis: u64, now: Moment) {
        self.raise(millis.saturating_sub(SLACK_MILLIS), now);
    }

    /// Notes the floor of another member.
    pub(super) fn hear(&mut self, floor: u64, now: Moment) {
        self.raise(floor.saturating_sub(HOP_MILLIS), now);
    }

    fn raise(&mut self, floor: u64, now: Moment) {
        if floor > self.floor(now.monotonic) && floor.saturating_sub(now.wall_millis) <= MAX_LEAD_MILLIS {
            self.raised = Some(Moment { wall_millis: floor, ..now });
        }
    }
}
