//! [`VoteReadTask`]: a linearizable read in one round trip.
//!
//! If a majority has voted for the same values, those values are chosen. No later value was chosen before the
//! read began, because one of these replicas would have it. Without such a majority, the read becomes a
//! proposal.
//!
//! It asks the nearest majority first. It asks the other voters if one of those is late, fails or disagrees.

use super::round::{GRACE, Round};
use super::{propose, proposers};
use crate::causality::Sibling;
use crate::consensus::Tally;
use crate::coordinator::Reply;
use crate::coordinator::proposer::Intent;
use crate::coordinator::task::{Progress, Task, TaskEnv};
use crate::id::NodeId;
use std::time::Duration;

/// A proposer that has not answered the read for this long is passed over. Two proposers interrupt each
/// other, so this is far more than a round trip.
const SILENCE: Duration = Duration::from_millis(500);

/// A read that waits for the votes of the replicas.
#[derive(Debug)]
pub(super) struct VoteReadTask {
    intent: Intent,
    round: Round,
    /// The voters that were not asked yet.
    spare: Vec<NodeId>,
    /// When the others should have answered.
    due_at: Duration,
    propose_at: Duration,
}

impl VoteReadTask {
    pub(super) fn begin(intent: Intent, mut round: Round, env: &mut TaskEnv<'_, '_>) -> VoteReadTask {
        let mut nearest = env.by_preference(round.voters.clone());
        let needed = (1..nearest.len()).find(|count| round.quota.is_met(&nearest[..*count]));
        let spare = nearest.split_off(needed.unwrap_or(nearest.len()));
        round.keys = intent.keys_to_read();
        round.tally = Tally::new(round.keys.len());
        round.read(&nearest, env);
        let (began_at, patience) = (env.now(), intent.request.timeout / 2);
        let delay = usual_delay(&nearest, env);
        VoteReadTask {
            intent,
            round,
            spare,
            due_at: began_at + delay.min(patience / 2),
            propose_at: began_at + patience,
        }
    }

    fn propose(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let mut candidates = proposers(&self.intent, env);
        if self.round.has_majority() {
            candidates.sort_by_key(|node| self.awaits(*node));
        }
        self.round.close(env);
        let proposal = propose(self.intent.clone(), candidates, env);
        env.hand_over(proposal)
    }

    fn awaits(&self, node: NodeId) -> bool {
        self.round.awaited().any(|awaited| awaited == node)
    }

    fn ask_spare(&mut self, env: &mut TaskEnv<'_, '_>) {
        self.due_at = self.due_at.max(env.now() + usual_delay(&self.spare, env));
        self.round.read(&std::mem::take(&mut self.spare), env);
    }
}

fn usual_delay(nodes: &[NodeId], env: &TaskEnv<'_, '_>) -> Duration {
    nodes.iter().map(|node| env.shared.latencies.hedge_delay(*node)).max().unwrap_or_default()
}

impl Task for VoteReadTask {
    fn next_timer(&self) -> Duration {
        if self.spare.is_empty() { self.propose_at } else { self.due_at }
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        let has_read = matches!(reply, Reply::Page(Ok(_)));
        self.round.on_reply(node, reply, env);
        let (tally, keys) = (&self.round.tally, self.intent.keys.len());
        let journal = self.intent.group.journal().and_then(|_| tally.newest(keys));
        let has_expired = (0..keys)
            .filter_map(|key| tally.newest(key))
            .any(|held| held.has_expired(env.out.now.wall_millis));
        if self.round.is_unanimous() && journal.is_none_or(Sibling::is_tombstone) && !has_expired {
            let (held, replied) = ((0..keys).map(|key| tally.newest(key)), self.round.granted.len() as u32);
            let response = self.intent.unchanged(held, replied);
            self.round.close(env);
            return env.finish(response);
        }
        if !has_read || (!self.round.is_waiting() && !self.round.is_unanimous()) {
            self.ask_spare(env);
        }
        if !self.round.is_waiting() {
            return self.propose(env);
        }
        if self.round.has_majority() {
            let awaits_proposer = proposers(&self.intent, env).first().is_some_and(|node| self.awaits(*node));
            let patience = if awaits_proposer { SILENCE } else { GRACE };
            self.propose_at = self.propose_at.min(env.now().max(self.due_at) + patience);
        }
        Progress::Waiting
    }

    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.spare.is_empty() {
            return self.propose(env);
        }
        self.round.awaited().for_each(|node| env.shared.latencies.record_overdue(node));
        env.shared.counters.hedges += 1;
        self.ask_spare(env);
        Progress::Waiting
    }

    fn is_timed(&self, reply: &Reply) -> bool {
        matches!(reply, Reply::Page(Ok(_)))
    }
}
