//! [`TimeOfDay`]: what a node knows of the cluster's time, in a form that other threads can keep and read.

use crate::event::Moment;
use std::time::Duration;

/// A wall clock that differs from a time by no more than this shows that time. If it moves by more against
/// the monotonic clock, it has been set, or the machine has slept.
const PRECISION_MILLIS: u64 = 250;

/// A time of day, as its distance in milliseconds from this node's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Offset(pub(super) i64);

impl Offset {
    /// The offset of a clock that shows `wall_millis` at the moment `monotonic`.
    pub(super) fn between(monotonic: Duration, wall_millis: u64) -> Offset {
        let wall_millis = i64::try_from(wall_millis).unwrap_or(i64::MAX);
        let monotonic_millis = i64::try_from(monotonic.as_millis()).unwrap_or(i64::MAX);
        Offset(wall_millis - monotonic_millis)
    }

    pub(super) fn of(moment: Moment) -> Offset {
        Offset::between(moment.monotonic, moment.wall_millis)
    }

    pub(super) fn is_near(self, other: Offset) -> bool {
        self.0.abs_diff(other.0) <= PRECISION_MILLIS
    }

    /// By how many milliseconds it is later than `other`.
    pub(super) fn lead_over(self, other: Offset) -> i64 {
        self.0.saturating_sub(other.0)
    }

    /// The time at `now`, in milliseconds since 1970. The node's wall clock tells it if it can, because that
    /// runs more evenly.
    pub(super) fn at(self, now: Moment) -> u64 {
        if self.is_near(Offset::of(now)) {
            now.wall_millis
        } else {
            (now.monotonic.as_millis() as u64).saturating_add_signed(self.0)
        }
    }
}

/// Whether a node knows the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Certainty {
    /// It has no other clock to ask, and may go by its own.
    #[default]
    OwnClock,
    /// It does, as long as its own wall clock keeps this offset.
    Known(Offset),
    /// It is asking the other members.
    Sought,
    /// Too few have answered, or their clocks disagree.
    Unknown,
}

/// What a node knows of the cluster's time; see [`Node::time_of_day`](crate::Node::time_of_day). Each method
/// takes what the node's own clocks show, and times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeOfDay {
    /// The time that the node has known last. It falls behind if the machine sleeps, but is never ahead.
    pub(super) agreed: Option<Offset>,
    pub(super) certainty: Certainty,
}

impl TimeOfDay {
    /// Why a write that expires is refused while the time is not [known](Self::known).
    pub const UNKNOWN: &str = "this node does not know the time, because the clocks of a majority of the \
        members have not confirmed it: ask again or ask another node, and see `esker cluster status`";

    /// Why a write that expires is not acknowledged after the node has found that its clocks stood still.
    pub const WAS_BEHIND: &str = "the time of this node was behind, so the value may expire early";

    /// The time by which expiries are set. `None` if the node does not know it.
    pub fn known(self, now: Moment) -> Option<u64> {
        match self.certainty {
            Certainty::OwnClock => Some(now.wall_millis),
            Certainty::Known(own) if own.is_near(Offset::of(now)) => Some(self.estimate(now)),
            Certainty::Known(_) | Certainty::Sought | Certainty::Unknown => None,
        }
    }

    /// The time by which expiries are judged: one that has surely been reached.
    pub fn reached(self, now: Moment) -> u64 {
        match self.agreed {
            Some(agreed) => agreed.at(now),
            None if self.certainty == Certainty::OwnClock => now.wall_millis,
            None => 0,
        }
    }

    /// The likeliest time, for uses that end no value.
    pub fn estimate(self, now: Moment) -> u64 {
        self.agreed.map_or(now.wall_millis, |agreed| agreed.at(now))
    }

    /// Whether the node does not know the time, but is about to find out. That takes a round trip, and it
    /// gives up after a second or two.
    pub fn is_sought(self, now: Moment) -> bool {
        self.certainty != Certainty::Unknown && self.known(now).is_none()
    }
}
