//! [`Clocks`]: the two times of a node. Neither is simply its wall clock, which may be wrong and may jump.
//!
//! | time | decides | follows |
//! |---|---|---|
//! | [time of day](time_of_day) | when values expire | the clocks of the majority, forth and back |
//! | [time of writes](write_time) | counters, ballots, periods | the time of day, but never back |
//!
//! The two are equal until a counter comes from a clock that is ahead, or clocks are set back. From then on
//! the time of writes runs ahead, at the pace of real time. So later writes still win, and periods are still
//! settled. The members agree on that [`Shift`], and add it to expiry times before they remove a value.

mod time_of_day;
mod write_time;

pub use time_of_day::TimeOfDay;

use crate::causality::{Periods, Shift};
use crate::event::Moment;
use crate::id::NodeId;
use crate::membership::{ClockNote, Gossip, Target};
use std::time::Duration;
use time_of_day::WallClocks;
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

    /// Takes the number of members, and whether each node is up. That is `None` for one that is no member.
    pub(crate) fn follow(&mut self, members: usize, is_up: impl Fn(NodeId) -> Option<bool>) {
        self.walls.follow(members, is_up);
        self.runs_ahead = members > 1;
    }

    /// How far the time of writes is ahead of the time of day `now`, in milliseconds.
    pub(crate) fn ahead_millis(&self, now: Moment) -> u64 {
        if self.runs_ahead { self.writes.at(now) - now.wall_millis } else { 0 }
    }

    /// The note that tells `target` of this node's clocks.
    pub(crate) fn note(&self, target: &Target, now: Duration) -> ClockNote {
        ClockNote {
            shift: self.shift,
            floor_millis: self.writes.floor(now),
            monotonic_millis: now.as_millis() as u64,
            confirmed_millis: self.walls.confirmed_millis(now),
            echo_millis: match target {
                Target::Node(node) => self.walls.echo(*node, now),
                Target::Address(_) => None,
            },
        }
    }

    pub(crate) fn on_gossip(&mut self, gossip: &Gossip, now: Moment) {
        let (info, note) = (&gossip.from.info, gossip.clocks);
        self.walls.hear(info.id, Moment { wall_millis: info.wall_ms, ..now }, Some(note));
        self.shift = self.shift.max(note.shift);
        self.writes.hear(note.floor_millis, now);
    }

    /// Returns the shift that the store should have. Proposes a new one if the last has been wrong for a
    /// while.
    pub(crate) fn tick_shift(&mut self, periods: Periods, now: Moment) -> Shift {
        self.writes.shift_millis = self.shift.millis(periods);
        let (write_millis, period_millis) = (self.writes.at(now), 1 << periods.log2_millis);
        let actual = write_millis - now.wall_millis;
        let is_wrong = actual.abs_diff(self.writes.shift_millis) > period_millis + MARGIN_MILLIS;
        // Members with different times of day would outbid each other for ever.
        let walls = &self.walls;
        let is_common = || walls.has_majority() && walls.has_heard_all();
        if !is_wrong || !is_common() {
            self.wrong_since = None;
        } else if now.monotonic >= *self.wrong_since.get_or_insert(now.monotonic) + PATIENCE {
            let since = periods.at(write_millis).max(self.shift.since.next());
            self.shift = Shift { since, periods: periods.at(actual.next_multiple_of(period_millis)).0 };
            self.wrong_since = None;
        }
        self.shift
    }
}
