//! [`WallClocks`]: the wall clocks of the members that are up, and the [`TimeOfDay`] that most of them show.
//!
//! Each clock is kept as an *offset* from this node's monotonic clock. So if the node's own wall clock jumps,
//! the others stay where they are, and outvote it at once.
//!
//! Late gossip must not make a clock look slow. So gossip echoes the receiver's monotonic clock, as in NTP,
//! and a clock counts as right if the round trip can explain its error.

use crate::event::Moment;
use crate::id::NodeId;
use crate::membership::ClockNote;
use crate::request::majority;
use std::collections::BTreeMap;
use std::time::Duration;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MILLIS: u64 = 3000;

/// A clock has jumped if its offset has changed by more than this.
const JUMP_MILLIS: u64 = 250;

/// The time of day that most members agree on; see [`Node::time_of_day`](crate::Node::time_of_day).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeOfDay {
    /// `None` if the node is the only member.
    offset: Option<i64>,
}

impl TimeOfDay {
    /// The time in milliseconds since 1970, when the node's own clocks show `now`. It is that of the node's
    /// wall clock, unless that is off by more than three seconds.
    pub fn at(self, now: Moment) -> u64 {
        match self.offset {
            Some(offset) if !agree(offset, offset_of(now)) => {
                (now.monotonic.as_millis() as u64).saturating_add_signed(offset)
            }
            _ => now.wall_millis,
        }
    }
}

/// The last reading of another member's clocks.
#[derive(Clone, Copy, Debug)]
struct Reading {
    offset: i64,
    arrived: Duration,
    note: Option<ClockNote>,
    /// The clock of a member that is down has no vote. It may have been corrected meanwhile.
    is_up: bool,
}

/// The wall clocks of the members.
#[derive(Debug, Default)]
pub(crate) struct WallClocks {
    /// The last reading of this node's wall clock.
    pub(crate) own_millis: u64,
    /// Its offset after its last jump.
    own: i64,
    others: BTreeMap<NodeId, Reading>,
    members: usize,
    /// The offset of the time of day.
    agreed: i64,
    /// The last offset that a majority of the members has shown, to this node or to another.
    confirmed: Option<i64>,
}

impl WallClocks {
    /// Takes a reading of this node's clocks, and returns it with the time of day.
    pub(crate) fn read(&mut self, now: Moment) -> Moment {
        self.own_millis = now.wall_millis;
        if self.own.abs_diff(offset_of(now)) > JUMP_MILLIS {
            self.own = offset_of(now);
            if self.offsets().count() == 1 {
                // Nobody can say whether this is a correction.
                self.confirmed = None;
            }
            self.vote();
        }
        Moment { wall_millis: self.time_of_day().at(now), ..now }
    }

    pub(crate) fn time_of_day(&self) -> TimeOfDay {
        TimeOfDay { offset: (self.members > 1).then_some(self.agreed) }
    }

    /// The time of day, if a majority has shown it.
    pub(super) fn confirmed_millis(&self, now: Duration) -> Option<u64> {
        let confirmed = self.confirmed.filter(|confirmed| agree(*confirmed, self.agreed))?;
        Some((now.as_millis() as u64).saturating_add_signed(confirmed))
    }

    /// The least that the monotonic clock of `node` shows now, in milliseconds.
    pub(super) fn echo(&self, node: NodeId, now: Duration) -> Option<u64> {
        let Reading { arrived, note, .. } = *self.others.get(&node)?;
        Some(note?.monotonic_millis.saturating_add(now.saturating_sub(arrived).as_millis() as u64))
    }

    /// Notes what the wall clock of `node` showed, and when that news arrived.
    pub(super) fn hear(&mut self, node: NodeId, shown: Moment, note: Option<ClockNote>) {
        let (least, arrived) = (offset_of(shown), shown.monotonic);
        let echo = note.and_then(|note| note.echo_millis);
        let round_trip = echo.map_or(0, |echo| (arrived.as_millis() as u64).saturating_sub(echo));
        let offset = self.agreed.clamp(least, least.saturating_add_unsigned(round_trip));
        self.others.insert(node, Reading { offset, arrived, note, is_up: true });
        let theirs = note.and_then(|note| note.confirmed_millis);
        self.confirmed =
            self.confirmed.or(theirs.map(|wall_millis| offset_of(Moment { wall_millis, ..shown })));
        self.vote();
    }

    /// Takes the number of members, and whether each node is up. That is `None` for one that is no member.
    pub(crate) fn follow(&mut self, members: usize, is_up: impl Fn(NodeId) -> Option<bool>) {
        let before = (self.members, self.offsets().count());
        self.members = members;
        self.others.retain(|node, _| is_up(*node).is_some());
        for (node, other) in &mut self.others {
            other.is_up &= is_up(*node) == Some(true);
        }
        if (members, self.offsets().count()) != before {
            self.vote();
        }
    }

    /// The clocks that have a vote. `None` stands for this node.
    fn offsets(&self) -> impl Iterator<Item = (Option<NodeId>, i64)> {
        let up = self.others.iter().filter(|(_, other)| other.is_up);
        [(None, self.own)].into_iter().chain(up.map(|(node, other)| (Some(*node), other.offset)))
    }

    /// Takes the median. An even number of clocks has two. Then the last time that had a majority decides,
    /// here or at another member. If there was none, the earlier clock holds, because it ends no value early.
    fn vote(&mut self) {
        let mut offsets: Vec<i64> = self.offsets().map(|(_, offset)| offset).collect();
        if offsets.len() == 1 && self.members > 1 && self.confirmed.is_some() {
            // A node that is cut off keeps its time.
            return;
        }
        offsets.sort_unstable();
        let (earlier, later) = (offsets[(offsets.len() - 1) / 2], offsets[offsets.len() / 2]);
        self.agreed = self.confirmed.map_or(earlier, |confirmed| confirmed.clamp(earlier, later));
        if self.has_majority() {
            self.confirmed = Some(self.agreed);
        }
    }

    /// Whether the clocks of most members show the time of day.
    pub(super) fn has_majority(&self) -> bool {
        let agreeing = self.offsets().filter(|(_, offset)| agree(*offset, self.agreed)).count();
        self.members > 0 && agreeing >= majority(self.members)
    }

    /// The clocks that disagree with the time of day, and how many milliseconds each is ahead. `None` stands
    /// for this node.
    pub(crate) fn wrong(&self) -> impl Iterator<Item = (Option<NodeId>, i64)> {
        let wrong = self.offsets().filter(|(_, offset)| !agree(*offset, self.agreed));
        wrong.map(|(node, offset)| (node, offset.saturating_sub(self.agreed)))
    }

    pub(super) fn has_heard_all(&self) -> bool {
        self.others.len() + 1 == self.members
    }
}

fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= TOLERANCE_MILLIS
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
        clocks.follow(others as usize + 1, |_| Some(true));
        (0..others).for_each(|node| clocks.hear(NodeId(node), shows(0, 0), None));
        clocks
    }

    #[test]
    fn one_other_clock_outvotes_a_jump_at_once() {
        for (others, error) in [(1, HOUR), (1, -HOUR), (2, 4000), (2, -4000), (4, HOUR)] {
            let mut clocks = beside(others);
            assert_eq!(clocks.time_of_day().at(shows(1, error)), NOON + 1000);
            assert_eq!(clocks.read(shows(1, error)), shows(1, 0));
            assert!(clocks.wrong().eq([(None, error)]));
            clocks.follow(others as usize + 1, |_| Some(false));
            assert_eq!(clocks.read(shows(2, error)), shows(2, 0), "cut off");
        }
        assert_eq!(beside(0).read(shows(1, HOUR)), shows(1, HOUR));
    }

    #[test]
    fn a_node_that_starts_into_a_tie_takes_the_time_of_the_last_majority() {
        let known = Some(NOON);
        for (own, other, confirmed_millis) in
            [(HOUR, 0, known), (-HOUR, 0, known), (0, -HOUR, known), (HOUR, 0, None)]
        {
            let mut clocks = WallClocks::default();
            clocks.read(shows(0, own));
            clocks.follow(3, |_| Some(true));
            clocks.hear(
                NodeId(1),
                shows(0, other),
                Some(ClockNote { confirmed_millis, ..ClockNote::default() }),
            );
            assert_eq!(clocks.read(shows(1, own)), shows(1, 0));
        }
    }

    #[test]
    fn late_gossip_is_not_taken_for_a_jump() {
        let mut clocks = beside(2);
        let echoes = |millis| Some(ClockNote { echo_millis: Some(millis), ..ClockNote::default() });
        (0..2).for_each(|node| clocks.hear(NodeId(node), shows(30, -20_000), echoes(9_990)));
        assert_eq!(clocks.read(shows(30, 0)), shows(30, 0));
        (0..2).for_each(|node| clocks.hear(NodeId(node), shows(30, -20_000), echoes(30_000)));
        assert_eq!(clocks.read(shows(30, 0)), shows(30, -20_000));
    }
}
