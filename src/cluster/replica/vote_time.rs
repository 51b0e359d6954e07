//! [`VoteTime`]: how long this node's store takes to make a vote durable.
//!
//! Gossip tells the others. So all nodes find the same disks slow, and choose the same proposers.

use crate::event::Ticket;
use crate::id::NodeId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The votes of this span make one measurement.
const WINDOW: Duration = Duration::from_secs(1);

/// A disk is slow if its votes take longer than this, and `SLOW_FACTOR` times as long as is typical.
const SLOW_FROM_MILLIS: u64 = 100;
const SLOW_FACTOR: u64 = 4;

/// Times one vote after another, so that a single stall counts once, however many votes wait for it.
#[derive(Debug, Default)]
pub(crate) struct VoteTime {
    timed: Option<(Ticket, Duration)>,
    window_end: Duration,
    votes: u32,
    total: Duration,
    /// The result. It falls slowly, because proposers interrupt each other whenever they change.
    pub(crate) millis: u64,
}

impl VoteTime {
    pub(super) fn on_begun(&mut self, ticket: Ticket, now: Duration) {
        self.timed.get_or_insert((ticket, now));
    }

    pub(super) fn on_failure(&mut self, ticket: Ticket) {
        self.timed.take_if(|(timed, _)| *timed == ticket);
    }

    pub(super) fn on_durable(&mut self, ticket: Ticket, now: Duration) {
        let Some((_, began_at)) = self.timed.take_if(|(timed, _)| *timed == ticket) else { return };
        self.votes += 1;
        self.total += now.saturating_sub(began_at);
        if now >= self.window_end {
            let mean = (self.total / self.votes).as_millis() as u64;
            *self = VoteTime {
                window_end: now + WINDOW,
                millis: mean.max(self.millis / 2),
                ..VoteTime::default()
            };
        }
    }
}

/// Returns the nodes whose disks are slow, among members whose votes take so many milliseconds.
pub(crate) fn slow_disks(members: impl Iterator<Item = (NodeId, u64)> + Clone) -> BTreeSet<NodeId> {
    if members.clone().all(|(_, millis)| millis <= SLOW_FROM_MILLIS) {
        return BTreeSet::new();
    }
    let mut times: Vec<u64> = members.clone().map(|(_, millis)| millis).collect();
    times.sort_unstable();
    let typical = times[(times.len() - 1) / 2];
    let limit = typical.saturating_mul(SLOW_FACTOR).max(SLOW_FROM_MILLIS);
    members.filter(|(_, millis)| *millis > limit).map(|(node, _)| node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow_among(times: &[u64]) -> Vec<u64> {
        let members = (0..).map(NodeId).zip(times.iter().copied());
        slow_disks(members).into_iter().map(|node| node.0).collect()
    }

    #[test]
    fn only_a_disk_that_is_far_slower_than_most_counts() {
        assert_eq!(slow_among(&[2, 300, 5]), [1]);
        assert_eq!(slow_among(&[2, 300, 5, 900, 1]), [1, 3]);
        assert!(slow_among(&[1, 50, 1]).is_empty());
        assert!(slow_among(&[200, 300, 700]).is_empty(), "all are busy");
    }

    #[test]
    fn one_stall_makes_no_disk_slow() {
        let (mut time, mut now) = (VoteTime::default(), Duration::ZERO);
        for vote in 0..1000 {
            time.on_begun(Ticket(vote), now);
            now += Duration::from_millis(if vote == 500 { 900 } else { 5 });
            time.on_durable(Ticket(vote), now);
            assert!(time.millis <= SLOW_FROM_MILLIS);
        }
    }
}
