//! [`WallClocks`]: the wall clocks of the members, and the one rule that makes the cluster's time of them.
//!
//! **The cluster's time is the median of the members' clocks.** A node that has read a majority of them has
//! bounds on that median, whatever the others show. It knows the time once the bounds are close. One wrong
//! clock can keep them apart, but cannot move both.
//!
//! **The monotonic clock carries that knowledge on**, also while the node is cut off. But it stands still
//! while the machine sleeps. So the node forgets all readings, and asks again, on either sign of a sleep:
//! - Its wall clock has moved against the monotonic one. It cannot tell that from a clock that was set.
//! - Other nodes are further on than its time. Then both its clocks have stood still, as in a paused virtual
//!   machine, and it may have set expiries by them; see [`Standstill`].
//!
//! Gossip may be late, so a reading is a span, as in NTP. It echoes a moment of the receiver, which bounds
//! the delay, and shows that the receiver has not slept since.
//!
//! A pair has no third clock to decide. It takes any bounds for close, and a node without an answer goes by
//! its own clock.

use super::time_of_day::{Certainty, Offset, TimeOfDay};
use crate::event::Moment;
use crate::id::NodeId;
use crate::membership::{ClockNote, Echo};
use crate::request::majority;
use std::collections::BTreeMap;
use std::time::Duration;

/// Times that differ by no more than this agree.
const TOLERANCE_MILLIS: i64 = 3000;

/// The fewest members among which one clock can be outvoted.
pub(crate) const OUTVOTING: usize = 3;

/// How long a node seeks the time, and how often it asks meanwhile.
const SEARCH_TIME: Duration = Duration::from_secs(1);
const ASK_EVERY: Duration = Duration::from_millis(100);

/// How long a request may take from the thread that sets its expiry to the node.
const HANDOVER_TIME: Duration = Duration::from_millis(500);

/// The node has found that its time was behind. Writes that it has begun, or gets in the next moments, may
/// expire early.
#[derive(Debug)]
pub(crate) struct Standstill;

/// Bounds on a time.
#[derive(Clone, Copy, Debug)]
struct Span {
    earliest: Offset,
    latest: Offset,
}

impl Span {
    fn is_close(self) -> bool {
        self.latest.lead_over(self.earliest) <= TOLERANCE_MILLIS
    }

    fn nearest_to(self, offset: Offset) -> Offset {
        offset.clamp(self.earliest, self.latest)
    }
}

/// The last gossip of a member.
#[derive(Clone, Copy, Debug)]
struct Heard {
    /// What its clocks showed.
    sent: Echo,
    arrived: Duration,
}

/// The wall clocks of the members.
#[derive(Debug, Default)]
pub(crate) struct WallClocks {
    /// The last reading of this node's wall clock.
    pub(crate) own_millis: u64,
    /// That clock since its last jump.
    own: Offset,
    members: usize,
    heard: BTreeMap<NodeId, Heard>,
    /// The clocks of the other members that are up.
    readings: BTreeMap<NodeId, Span>,
    time: TimeOfDay,
    /// The earliest time that the node has gone by since it last sought it.
    earliest_used: Option<Offset>,
    /// When the last search began or begins. No reading counts before that.
    search_from: Duration,
    ask_at: Duration,
}

impl WallClocks {
    pub(crate) fn time_of_day(&self) -> TimeOfDay {
        self.time
    }

    /// What this node's clocks show in the step at `now`.
    pub(super) fn own_moment(&self, now: Duration) -> Moment {
        Moment { monotonic: now, wall_millis: self.own_millis }
    }

    /// The time that this node has last known by the clocks of a majority.
    pub(super) fn agreed_millis(&self, now: Duration) -> Option<u64> {
        self.time.agreed.map(|agreed| agreed.at(self.own_moment(now)))
    }

    pub(crate) fn is_sought(&self) -> bool {
        self.time.certainty == Certainty::Sought
    }

    /// Takes a reading of this node's clocks.
    pub(crate) fn read(&mut self, now: Moment) {
        self.own_millis = now.wall_millis;
        if !self.own.is_near(Offset::of(now)) {
            self.own = Offset::of(now);
            self.search(now.monotonic);
        }
    }

    /// Takes the number of members, and which nodes are members that are up. Ends a search that has failed.
    pub(crate) fn follow(&mut self, members: usize, is_up: impl Fn(NodeId) -> bool, now: Duration) {
        // The clock of a member that is down may have been set meanwhile.
        self.readings.retain(|node, _| is_up(*node));
        self.heard.retain(|node, _| is_up(*node));
        let before = std::mem::replace(&mut self.members, members);
        if members <= 1 {
            self.time = TimeOfDay::default();
            self.earliest_used = None;
        } else if before < members.min(OUTVOTING) {
            // So far, one clock may have decided.
            self.search(now);
        } else if self.is_sought() && now >= self.search_from + SEARCH_TIME {
            self.time.certainty = Certainty::Unknown;
        }
        if members < OUTVOTING && self.is_lost() {
            self.time = TimeOfDay::default();
        }
    }

    /// Forgets all readings, and seeks the time from the moment `from` on.
    fn search(&mut self, from: Duration) {
        if self.members > 1 {
            self.readings.clear();
            self.time.certainty = Certainty::Sought;
            self.earliest_used = None;
            self.search_from = self.search_from.max(from);
            self.ask_at = self.search_from;
        }
    }

    /// When the search goes on, if there is one.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        self.is_sought().then_some(self.ask_at)
    }

    /// Those of `others` whose gossip the node should ask for now.
    pub(crate) fn due_to_ask(&mut self, others: impl Iterator<Item = NodeId>, now: Duration) -> Vec<NodeId> {
        if self.next_timer().is_none_or(|at| now < at) {
            return Vec::new();
        }
        self.ask_at = now + ASK_EVERY;
        others.filter(|node| !self.readings.contains_key(node)).collect()
    }

    /// Whether a request that arrives now may have got its expiry before a [`Standstill`] was found.
    pub(crate) fn has_just_stood_still(&self, now: Duration) -> bool {
        now < self.search_from
    }

    /// The least that the clocks of `node` show now, unless they have jumped.
    pub(super) fn echo(&self, node: NodeId, now: Duration) -> Option<Echo> {
        let Heard { sent, arrived } = *self.heard.get(&node)?;
        let since = now.saturating_sub(arrived).as_millis() as u64;
        Some(Echo {
            monotonic_millis: sent.monotonic_millis.saturating_add(since),
            wall_millis: sent.wall_millis.saturating_add(since),
        })
    }

    /// Takes the gossip of a member whose wall clock showed `wall_millis`.
    pub(super) fn hear(
        &mut self,
        node: NodeId,
        wall_millis: u64,
        note: &ClockNote,
        now: Duration,
    ) -> Option<Standstill> {
        let sent = Echo { monotonic_millis: note.monotonic_millis, wall_millis };
        self.heard.insert(node, Heard { sent, arrived: now });
        let echo = note.echo?;
        let sent_after = Duration::from_millis(echo.monotonic_millis);
        let is_current = self.own.is_near(Offset::between(sent_after, echo.wall_millis));
        if !is_current || self.members <= 1 || self.has_just_stood_still(now) {
            return None;
        }
        let earliest = Offset::between(now, wall_millis);
        let latest = Offset::between(sent_after.min(now), wall_millis);
        self.readings.insert(node, Span { earliest, latest });
        let median = self.median().filter(|median| median.is_close() || self.members < OUTVOTING)?;
        // Within the bounds, the time stays as it was here, or else at the sender.
        let theirs = note.agreed_millis.map(|agreed| Offset::between(now, agreed));
        let agreed = median.nearest_to(self.time.agreed.or(theirs).unwrap_or(median.earliest));
        let standstill = self.compare(agreed, now);
        self.time.agreed = Some(agreed);
        if standstill.is_none() {
            self.time.certainty = Certainty::Known(self.own);
            self.earliest_used = Some(self.earliest_used.map_or(agreed, |used| used.min(agreed)));
        }
        standstill
    }

    /// Takes the time at which another node has answered a request. Every write at a quorum gets such an
    /// answer before its client does.
    pub(crate) fn on_answer(&mut self, wall_millis: u64, now: Duration) -> Option<Standstill> {
        self.compare(Offset::between(now, wall_millis), now)
    }

    /// Compares the node's time with that of others.
    fn compare(&mut self, theirs: Offset, now: Duration) -> Option<Standstill> {
        let used = self.earliest_used?;
        if self.members < OUTVOTING || theirs.lead_over(used) <= TOLERANCE_MILLIS {
            return None;
        }
        self.search(now + HANDOVER_TIME);
        Some(Standstill)
    }

    /// This node's clock, which is named `None`, and those that it has read.
    fn clocks(&self) -> impl Iterator<Item = (Option<NodeId>, Span)> {
        let own = (None, Span { earliest: self.own, latest: self.own });
        [own].into_iter().chain(self.readings.iter().map(|(node, span)| (Some(*node), *span)))
    }

    /// The latest time that a majority of the clocks has reached, and the earliest that a majority has not
    /// passed. `None` without readings of a majority.
    fn median(&self) -> Option<Span> {
        let mut earliest: Vec<Offset> = self.clocks().map(|(_, span)| span.earliest).collect();
        let mut latest: Vec<Offset> = self.clocks().map(|(_, span)| span.latest).collect();
        earliest.sort_unstable_by(|one, other| other.cmp(one));
        latest.sort_unstable();
        let place = majority(self.members) - 1;
        let (earliest, latest) = (*earliest.get(place)?, *latest.get(place)?);
        // A former member may have been read too.
        (earliest <= latest).then_some(Span { earliest, latest })
    }

    /// Whether the node has read all clocks, and they leave no doubt about the time.
    pub(super) fn is_common(&self) -> bool {
        self.readings.len() + 1 == self.members && self.median().is_some_and(Span::is_close)
    }

    /// Whether the node has sought the time in vain.
    pub(crate) fn is_lost(&self) -> bool {
        self.time.certainty == Certainty::Unknown
    }

    /// The clocks that disagree with the known time, and how many milliseconds each is ahead. `None` stands
    /// for this node.
    pub(crate) fn wrong(&self) -> impl Iterator<Item = (Option<NodeId>, i64)> {
        let known = self.time.agreed.filter(|_| matches!(self.time.certainty, Certainty::Known(_)));
        let errors = self
            .clocks()
            .filter_map(move |(node, span)| Some((node, span.nearest_to(known?).lead_over(known?))));
        errors.filter(|(_, error)| error.saturating_abs() > TOLERANCE_MILLIS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_700_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// A node whose clocks the test moves.
    struct Bench {
        clocks: WallClocks,
        now: Moment,
        true_millis: u64,
    }

    impl Bench {
        fn start(members: usize, error: i64) -> Bench {
            let now = Moment { monotonic: Duration::ZERO, wall_millis: NOON.saturating_add_signed(error) };
            let mut bench = Bench { clocks: WallClocks::default(), now, true_millis: NOON };
            bench.clocks.read(now);
            bench.clocks.follow(members, |_| true, now.monotonic);
            bench
        }

        /// A node that has read all other clocks, which are right like its own.
        fn among(members: usize) -> Bench {
            let mut bench = Bench::start(members, 0);
            (1..members as u64).for_each(|node| assert!(bench.hear(node, 0).is_none()));
            bench
        }

        /// Lets so many milliseconds pass on the monotonic clock, on the wall clock, and in truth.
        fn pass(&mut self, monotonic: u64, wall: i64, truly: u64) {
            self.now.monotonic += Duration::from_millis(monotonic);
            self.now.wall_millis = self.now.wall_millis.saturating_add_signed(wall);
            self.true_millis += truly;
        }

        fn wait(&mut self, millis: u64) {
            self.pass(millis, millis as i64, millis);
            self.clocks.read(self.now);
            self.clocks.follow(self.clocks.members, |_| true, self.now.monotonic);
        }

        fn hear(&mut self, node: u64, error: i64) -> Option<Standstill> {
            self.hear_echo(node, self.true_millis.saturating_add_signed(error), self.now)
        }

        fn hear_echo(&mut self, node: u64, wall_millis: u64, echo: Moment) -> Option<Standstill> {
            self.clocks.read(self.now);
            let echo =
                Echo { monotonic_millis: echo.monotonic.as_millis() as u64, wall_millis: echo.wall_millis };
            let note = ClockNote { echo: Some(echo), ..ClockNote::default() };
            self.clocks.hear(NodeId(node), wall_millis, &note, self.now.monotonic)
        }

        /// How far the known time is ahead. Also checks that nothing would be judged as expired before it.
        #[track_caller]
        fn error(&self) -> Option<i64> {
            let time = self.clocks.time_of_day();
            let known = time.known(self.now);
            assert!(time.reached(self.now) <= known.unwrap_or(self.true_millis));
            known.map(|known| known as i64 - self.true_millis as i64)
        }
    }

    #[test]
    fn a_node_that_starts_needs_a_majority_that_agrees() {
        for (own, other) in [(HOUR, 0), (-HOUR, 0), (0, HOUR), (0, -HOUR)] {
            let mut bench = Bench::start(3, own);
            assert_eq!(bench.error(), None);
            bench.hear(1, other);
            bench.wait(5000);
            assert_eq!(bench.error(), None);
            assert!(bench.clocks.is_lost());
            bench.hear(2, 0);
            assert_eq!(bench.error(), Some(0));
            assert_eq!(bench.clocks.wrong().map(|(_, error)| error).collect::<Vec<_>>(), [own + other]);
        }
    }

    #[test]
    fn a_clock_that_is_slightly_wrong_does_not_count_either() {
        let mut bench = Bench::start(3, 2000);
        bench.hear(1, 0);
        bench.hear(2, 0);
        assert_eq!(bench.error(), Some(0));
    }

    #[test]
    fn a_node_keeps_its_time_until_its_own_clock_jumps() {
        for jump in [HOUR, -HOUR, 1000] {
            let mut bench = Bench::among(3);
            bench.clocks.follow(3, |node| node == NodeId(1), bench.now.monotonic);
            bench.hear(1, HOUR);
            bench.wait(60_000);
            assert_eq!(bench.error(), Some(0));
            bench.pass(0, jump, 0);
            assert_eq!(bench.error(), None);
            bench.hear(1, 0);
            bench.hear(2, 0);
            assert_eq!(bench.error(), Some(0));
        }
    }

    #[test]
    fn gossip_from_before_a_sleep_does_not_count() {
        let mut bench = Bench::among(3);
        let before = bench.now;
        bench.pass(0, 20_000, 20_000);
        bench.hear_echo(1, NOON, before);
        bench.hear_echo(2, NOON, before);
        assert_eq!(bench.error(), None);
        bench.hear(1, 0);
        assert_eq!(bench.error(), Some(0));
    }

    #[test]
    fn late_gossip_moves_no_time() {
        let mut bench = Bench::among(3);
        let before = bench.now;
        bench.wait(20_000);
        bench.hear_echo(1, NOON, before);
        bench.hear_echo(2, NOON, before);
        assert_eq!(bench.error(), Some(0));
        assert_eq!(bench.clocks.wrong().count(), 0);
    }

    #[test]
    fn an_answer_or_the_gossip_that_has_piled_up_shows_a_standstill() {
        let mut answered = Bench::among(3);
        answered.pass(0, 0, 20_000);
        assert!(answered.clocks.on_answer(answered.true_millis, answered.now.monotonic).is_some());
        let mut told = Bench::among(3);
        told.pass(0, 0, 20_000);
        let mut piled_up = (0..40).map(|round| (1 + round % 2, -20_000 + 500 * round as i64));
        assert!(piled_up.any(|(node, age)| told.hear(node, age).is_some()));
        for mut bench in [answered, told] {
            bench.hear(1, 0);
            bench.hear(2, 0);
            assert_eq!(bench.error(), None);
            bench.wait(HANDOVER_TIME.as_millis() as u64);
            bench.hear(1, 0);
            bench.hear(2, 0);
            assert_eq!(bench.error(), Some(0));
        }
    }

    #[test]
    fn a_single_node_and_a_pair_always_find_a_time() {
        assert_eq!(Bench::start(1, HOUR).error(), Some(HOUR));
        let mut alone = Bench::start(2, HOUR);
        alone.wait(SEARCH_TIME.as_millis() as u64);
        assert_eq!(alone.error(), Some(HOUR));
        for (wall, truly) in [(HOUR, 0), (-HOUR, 0), (20_000, 20_000)] {
            let mut bench = Bench::among(2);
            bench.pass(0, wall, truly);
            bench.hear(1, 0);
            assert_eq!(bench.error(), Some(0));
        }
    }
}
