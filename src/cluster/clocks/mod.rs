//! [`Clocks`]: the two times of a node. Neither is simply its wall clock, which may be wrong and may jump.
//!
//! | time | decides | follows |
//! |---|---|---|
//! | [time of day](wall_clocks) | when values expire | the median of the members' clocks, forth and back |
//! | [time of writes](write_time) | counters, ballots, periods | the time of day, but never back |
//!
//! The two are equal until a counter comes from a clock that is ahead, or clocks are set back. From then on
//! the time of writes runs ahead, at the pace of real time. So later writes still win, and periods are still
//! settled. The members agree on that [`Shift`], and add it to expiry times before they remove a value.

mod time_of_day;
mod wall_clocks;
mod write_time;

pub use time_of_day::TimeOfDay;
pub(crate) use wall_clocks::{OUTVOTING, Standstill};

use crate::causality::{Periods, Shift};
use crate::event::Moment;
use crate::id::NodeId;
use crate::membership::{ClockNote, Gossip, Target};
use std::time::Duration;
use wall_clocks::WallClocks;
use write_time::WriteTime;

/// How long a shift must be wrong before the node proposes another. Each one costs a recount of the digests.
const PATIENCE: Duration = Duration::from_secs(10);

/// A shift is wrong if it is off by more than a period and this. Clocks that agree differ by less.
const MARGIN_MILLIS: u64 = 10_000;

/// What a node knows of time.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    pub(crate) walls: WallClocks,
    pub(crate) writes: WriteTime,
    /// The latest shift that this node has stored, heard or proposed.
    shift: Shift,
    /// False for the only member, whose driver also writes to the store directly, by its wall clock.
    runs_ahead: bool,
    /// Since when that shift is wrong.
    wrong_since: Option<Duration>,
}

impl Clocks {
    pub(crate) fn new(shift: Shift) -> Clocks {
        Clocks { shift, ..Clocks::default() }
    }

    /// Takes the number of members, and which nodes are members that are up.
    pub(crate) fn follow(&mut self, members: usize, is_up: impl Fn(NodeId) -> bool, now: Duration) {
        self.walls.follow(members, is_up, now);
        // The driver of the only member also writes to the store directly, by its wall clock.
        self.runs_ahead = members > 1;
    }

    /// The time by which expiries are judged in this step.
    pub(crate) fn reached(&self, now: Duration) -> Moment {
        let own = self.walls.own_moment(now);
        Moment { wall_millis: self.walls.time_of_day().reached(own), ..own }
    }

    /// The likeliest time of day in this step.
    pub(crate) fn estimate(&self, now: Duration) -> Moment {
        let own = self.walls.own_moment(now);
        Moment { wall_millis: self.walls.time_of_day().estimate(own), ..own }
    }

    /// The time of writes at the moment of an [`estimate`](Self::estimate), in milliseconds since 1970.
    pub(crate) fn write_millis(&self, estimate: Moment) -> u64 {
        if self.runs_ahead { self.writes.at(estimate) } else { estimate.wall_millis }
    }

    /// The note that tells `target` of this node's clocks.
    pub(crate) fn note(&self, target: &Target, now: Duration) -> ClockNote {
        ClockNote {
            shift: self.shift,
            floor_millis: self.writes.floor(now),
            monotonic_millis: now.as_millis() as u64,
            agreed_millis: self.walls.agreed_millis(now),
            echo: match target {
                Target::Node(node) => self.walls.echo(*node, now),
                Target::Address(_) => None,
            },
        }
    }

    /// Takes the gossip of another member.
    pub(crate) fn on_gossip(&mut self, gossip: &Gossip, now: Duration) -> Option<Standstill> {
        let (info, note) = (&gossip.from.info, gossip.clocks);
        self.shift = self.shift.max(note.shift);
        self.writes.hear(note.floor_millis, self.estimate(now));
        self.walls.hear(info.id, info.wall_ms, &note, now)
    }

    /// Returns the shift that the store should have. Proposes a new one if the last has been wrong for a
    /// while.
    pub(crate) fn tick_shift(&mut self, periods: Periods, now: Duration) -> Shift {
        let now = self.estimate(now);
        self.writes.shift_millis = self.shift.millis(periods);
        let (write_millis, period_millis) = (self.writes.at(now), 1 << periods.log2_millis);
        let actual = write_millis - now.wall_millis;
        let is_wrong = actual.abs_diff(self.writes.shift_millis) > period_millis + MARGIN_MILLIS;
        // Members with different times of day would outbid each other for ever.
        if !is_wrong || !self.walls.is_common() {
            self.wrong_since = None;
        } else if now.monotonic >= *self.wrong_since.get_or_insert(now.monotonic) + PATIENCE {
            let since = periods.at(write_millis).max(self.shift.since.next());
            self.shift = Shift { since, periods: periods.at(actual.next_multiple_of(period_millis)).0 };
            self.wrong_since = None;
        }
        self.shift
    }
}
