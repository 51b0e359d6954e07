//! [`SlowNodes`]: finds the nodes that answer far later than the others. Gossip counts such a node as up, but
//! a request that is forwarded to it waits until its deadline.
//!
//! One question to each node is timed at a time. It is *late* once it has taken a second, and several times
//! as long as the other nodes take. No distance explains the first, and no load on all nodes explains the
//! second.
//!
//! A slow node only comes last in the order of preference. It still gets all writes and votes, so a wrong
//! verdict costs no quorum. And it is judged under its real load, so it does not seem to recover because it
//! is spared.

use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::message::QuestionId;
use std::collections::BTreeMap;
use std::time::Duration;

/// No question is late before this time, or before it has taken `LATE_FACTOR` times as long as is typical.
const LATE_AFTER: Duration = Duration::from_secs(1);
const LATE_FACTOR: u32 = 4;

/// A question that has not been late by this time says nothing about its node.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);

/// The number of late questions that make a node slow. A single one may have been lost.
const SLOW_FROM: u32 = 2;
/// The number of timely answers after which a single late question is forgotten.
const FORGIVEN_AFTER: u32 = 4;
/// The number of late questions from which an operator is told. A node that has stopped counts as down
/// sooner.
const REPORTED_FROM: u32 = 6;

/// A slow node has recovered once it has been reachable for this long, and no question was late.
const RECOVERED_AFTER: Duration = Duration::from_secs(10);

/// How one process of a node has answered.
#[derive(Debug, Default)]
struct Timing {
    generation: Option<u64>,
    /// When the question that is being timed was sent.
    asked_at: Option<Duration>,
    /// When the previous one ended, and how long it had taken.
    ended_at: Duration,
    took: Duration,
    late: u32,
    timely_since_late: u32,
    recovers_at: Duration,
}

/// The timing of the other nodes' answers.
#[derive(Debug, Default)]
pub(super) struct SlowNodes {
    timings: BTreeMap<NodeId, Timing>,
    timed: BTreeMap<QuestionId, NodeId>,
}

impl SlowNodes {
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.timings.get(&node).is_some_and(|timing| timing.late >= SLOW_FROM)
    }

    /// The nodes that have been slow for several seconds.
    pub(super) fn lasting(&self) -> impl Iterator<Item = NodeId> {
        self.timings.iter().filter(|(_, timing)| timing.late >= REPORTED_FROM).map(|(node, _)| *node)
    }

    pub(super) fn is_timing(&self, node: NodeId) -> bool {
        self.asked_at(node).is_some()
    }

    /// Times `question`, unless another one to `node` is being timed.
    pub(super) fn on_asked(&mut self, node: NodeId, question: QuestionId, now: Duration) {
        let timing = self.timings.entry(node).or_default();
        if timing.asked_at.is_none() {
            timing.asked_at = Some(now);
            self.timed.insert(question, node);
        }
    }

    pub(super) fn on_answer(&mut self, question: QuestionId, now: Duration) {
        let Some(node) = self.timed.remove(&question) else { return };
        self.end_question(node, now);
    }

    /// Judges the questions without an answer, and lets nodes recover.
    pub(super) fn tick(&mut self, view: &ClusterView, now: Duration) {
        self.timings.retain(|node, timing| {
            let Some(member) = view.members.get(node) else { return false };
            if !view.is_reachable(*node) {
                // An overloaded link breaks again and again. Each new connection is quick for a moment.
                (timing.asked_at, timing.recovers_at) = (None, now + RECOVERED_AFTER);
            }
            if now >= timing.recovers_at {
                timing.late = 0;
            }
            let known = std::mem::replace(&mut timing.generation, member.generation);
            known.is_none() || known == member.generation
        });
        let mut timed = std::mem::take(&mut self.timed);
        timed.retain(|_, &mut node| {
            if self.asked_at(node).is_some_and(|at| now >= at + GIVE_UP_AFTER) || self.is_late(node, now) {
                self.end_question(node, now);
            }
            self.is_timing(node)
        });
        self.timed = timed;
    }

    fn asked_at(&self, node: NodeId) -> Option<Duration> {
        self.timings.get(&node)?.asked_at
    }

    /// Compares the timed question of `node` with the median of the nodes that were asked at about that time.
    fn is_late(&self, node: NodeId, now: Duration) -> bool {
        let Some(asked_at) = self.asked_at(node).filter(|at| now >= *at + LATE_AFTER) else { return false };
        let time_of = |timing: &Timing| match timing.asked_at {
            Some(at) => Some(now.saturating_sub(at).max(timing.took)),
            None => (timing.ended_at >= asked_at).then_some(timing.took),
        };
        let others = self.timings.iter().filter(|(other, _)| **other != node);
        let mut times: Vec<Duration> = others.filter_map(|(_, timing)| time_of(timing)).collect();
        times.sort_unstable();
        times.get(times.len() / 2).is_some_and(|typical| now >= asked_at + *typical * LATE_FACTOR)
    }

    fn end_question(&mut self, node: NodeId, now: Duration) {
        let is_late = self.is_late(node, now);
        let Some(timing) = self.timings.get_mut(&node) else { return };
        let Some(asked_at) = timing.asked_at.take() else { return };
        (timing.ended_at, timing.took) = (now, now.saturating_sub(asked_at));
        if is_late {
            timing.late += 1;
            (timing.timely_since_late, timing.recovers_at) = (0, now + RECOVERED_AFTER);
        } else if (1..SLOW_FROM).contains(&timing.late) {
            timing.timely_since_late += 1;
            if timing.timely_since_late == FORGIVEN_AFTER {
                timing.late = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes that are ever slow, if in each round the node at an index answers after so many
    /// milliseconds.
    fn ever_slow(rounds: &[&[u64]]) -> Vec<u64> {
        let (mut nodes, mut now, mut slow) = (SlowNodes::default(), Duration::ZERO, Vec::new());
        for round in rounds {
            let (began, mut answers) = (now, Vec::from_iter(round.iter().zip(0..)));
            answers.sort_unstable();
            answers.iter().for_each(|&(_, node)| nodes.on_asked(NodeId(node), QuestionId(node), began));
            for (millis, node) in answers {
                now = began + Duration::from_millis(*millis);
                nodes.on_answer(QuestionId(node), now);
                slow.extend((nodes.contains(NodeId(node)) && !slow.contains(&node)).then_some(node));
            }
        }
        slow
    }

    #[test]
    fn neither_distance_nor_load_on_all_makes_a_node_slow() {
        let steadily = |millis: &[u64]| ever_slow(&[millis; 10]);
        assert_eq!(steadily(&[1, 1500]), [1]);
        assert_eq!(steadily(&[1, 1, 1500, 1500]), [2, 3]);
        assert_eq!(steadily(&[600, 3000]), [1]);
        assert!(steadily(&[1, 1, 700]).is_empty(), "a far data centre");
        assert!(steadily(&[1500, 3000]).is_empty(), "all are busy");
        assert!(steadily(&[1, 1500, 2000, 3000]).is_empty(), "most are busy");
        assert!(steadily(&[3000]).is_empty(), "this node may be the slow one");
    }

    #[test]
    fn rare_late_answers_do_not_count() {
        let (timely, late): (&[u64], &[u64]) = (&[1, 1], &[1, 1500]);
        assert!(ever_slow(&[late, timely, timely, timely, timely, late]).is_empty());
        assert_eq!(ever_slow(&[late, timely, late]), [1], "a slow disk delays only writes");
    }
}
