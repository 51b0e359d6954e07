//! [`WallClocks`]: the wall clocks of the members that are up, and the [`TimeOfDay`] that most of them show.
//!
//! Each clock is kept as an *offset* from this node's monotonic clock. So if the node's own wall clock jumps,
//! the others stay where they are, and outvote it at once.

use crate::event::Moment;
use crate::id::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MILLIS: u64 = 3000;

/// A clock has jumped if its offset has changed by more than this.
const JUMP_MILLIS: u64 = 250;

/// A clock that has not jumped loses at most one part in this many. If it seems to lose more, its gossip is late.
const DRIFT: i64 = 100;

/// The time of day that most members agree on; see [`Node::time_of_day`](crate::Node::time_of_day).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeOfDay {
    /// `None` if the node hears no other clock.
    offset: Option<i64>,
}

impl TimeOfDay {
    /// The time in milliseconds since 1970, when the node's own clocks show `now`. It is that of the node's
    /// wall clock, unless that is off by more than three seconds.
    pub fn at(self, now: Moment) -> u64 {
        match self.offset {
            Some(offset) if offset.abs_diff(offset_of(now)) > TOLERANCE_MILLIS => {
                (now.monotonic.as_millis() as u64).saturating_add_signed(offset)
            }
            _ => now.wall_millis,
        }
    }
}

/// A node's generation, and how often its clock has jumped. Releases before 0.1.4 do not tell.
type Setting = Option<(u64, u64)>;

/// The best reading of another member's clock.
#[derive(Clone, Copy, Debug)]
struct Reading {
    offset: i64,
    at: Duration,
    setting: Setting,
}

/// The wall clocks of the members that are up.
#[derive(Debug, Default)]
pub(crate) struct WallClocks {
    /// The last reading of this node's wall clock.
    pub(crate) own_millis: u64,
    /// Its offset after its last jump.
    own: i64,
    jumps: u64,
    others: BTreeMap<NodeId, Reading>,
    /// The offset of the time of day.
    agreed: i64,
}

impl WallClocks {
    /// Takes a reading of this node's clocks, and returns it with the time of day.
    pub(crate) fn read(&mut self, now: Moment) -> Moment {
        self.own_millis = now.wall_millis;
        if self.own.abs_diff(offset_of(now)) > JUMP_MILLIS {
            (self.own, self.jumps) = (offset_of(now), self.jumps + 1);
            self.vote();
        }
        Moment { wall_millis: self.time_of_day().at(now), ..now }
    }

    pub(crate) fn time_of_day(&self) -> TimeOfDay {
        TimeOfDay { offset: (!self.others.is_empty()).then_some(self.agreed) }
    }

    pub(super) fn jumps(&self) -> u64 {
        self.jumps
    }

    /// Notes what the wall clock of `node` showed, and when that news arrived.
    pub(super) fn hear(&mut self, node: NodeId, shown: Moment, setting: Setting) {
        let new = Reading { offset: offset_of(shown), at: shown.monotonic, setting };
        let is_late = self.others.get(&node).is_some_and(|known| {
            let drift = new.at.saturating_sub(known.at).as_millis() as i64 / DRIFT;
            setting.is_some() && setting == known.setting && new.offset < known.offset - drift
        });
        if !is_late {
            self.others.insert(node, new);
            self.vote();
        }
    }

    /// Forgets the clocks of all nodes but those that `is_up`. Another one may have been corrected meanwhile.
    pub(crate) fn retain(&mut self, is_up: impl Fn(NodeId) -> bool) {
        let before = self.others.len();
        self.others.retain(|node, _| is_up(*node));
        if self.others.len() < before {
            self.vote();
        }
    }

    /// Takes the median. An even number of clocks has two, and then the time of day moves as little as it can.
    fn vote(&mut self) {
        let mut offsets: Vec<i64> =
            self.others.values().map(|other| other.offset).chain([self.own]).collect();
        offsets.sort_unstable();
        self.agreed = self.agreed.clamp(offsets[(offsets.len() - 1) / 2], offsets[offsets.len() / 2]);
    }

    /// The clocks that disagree with the time of day, and how many milliseconds each is ahead. `None` stands for
    /// this node.
    pub(crate) fn wrong(&self) -> impl Iterator<Item = (Option<NodeId>, i64)> {
        let others = self.others.iter().map(|(node, other)| (Some(*node), other.offset));
        let all = [(None, self.own)].into_iter().chain(others);
        let errors = all.map(|(node, offset)| (node, offset.saturating_sub(self.agreed)));
        errors.filter(|(_, error)| error.unsigned_abs() > TOLERANCE_MILLIS)
    }

    /// Whether `node` is up, and its release knows leads.
    pub(super) fn knows_leads(&self, node: NodeId) -> bool {
        self.others.get(&node).is_some_and(|other| other.setting.is_some())
    }
}

fn offset_of(now: Moment) -> i64 {
    i64::try_from(now.wall_millis).unwrap_or(i64::MAX) - now.monotonic.as_millis() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_700_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn shows(second: u64, error: i64) -> Moment {
        let wall_millis = (NOON + second * 1000).saturating_add_signed(error);
        Moment { monotonic: Duration::from_secs(second), wall_millis }
    }

    fn beside(others: u64) -> WallClocks {
        let mut clocks = WallClocks::default();
        clocks.read(shows(0, 0));
        (0..others).for_each(|node| clocks.hear(NodeId(node), shows(0, 0), Some((1, 1))));
        clocks
    }

    #[test]
    fn one_other_clock_outvotes_a_jump_at_once() {
        for (others, error) in [(1, HOUR), (1, -HOUR), (2, 4000), (2, -4000), (4, HOUR)] {
            let mut clocks = beside(others);
            assert_eq!(clocks.time_of_day().at(shows(1, error)), NOON + 1000);
            assert_eq!(clocks.read(shows(1, error)), shows(1, 0));
            assert!(clocks.wrong().eq([(None, error)]));
        }
        assert_eq!(beside(0).read(shows(1, HOUR)), shows(1, HOUR));
    }

    #[test]
    fn late_gossip_is_not_taken_for_a_jump() {
        let mut clocks = beside(2);
        (0..2).for_each(|node| clocks.hear(NodeId(node), shows(30, -20_000), Some((1, 1))));
        assert_eq!(clocks.read(shows(30, 0)), shows(30, 0));
        (0..2).for_each(|node| clocks.hear(NodeId(node), shows(30, -20_000), Some((1, 2))));
        assert_eq!(clocks.read(shows(30, 0)), shows(30, -20_000));
    }
}
