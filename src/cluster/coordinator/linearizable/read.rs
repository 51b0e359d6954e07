//! [`VoteReadTask`]: a linearizable read in one round trip.
//!
//! If a majority has voted for the same values, those values are chosen. No later value was chosen before the read began, because
//! one of these replicas would have it. Without such a majority, the read becomes a proposal.

use super::propose;
use super::round::{GRACE, Round};
use crate::causality::Sibling;
use crate::coordinator::Reply;
use crate::coordinator::proposer::Intent;
use crate::coordinator::task::{Progress, Task, TaskEnv};
use crate::id::NodeId;
use std::time::Duration;

/// A read that waits for the votes of the replicas.
#[derive(Debug)]
pub(super) struct VoteReadTask {
    intent: Intent,
    round: Round,
    propose_at: Duration,
}

impl VoteReadTask {
    pub(super) fn begin(intent: Intent, mut round: Round, env: &mut TaskEnv<'_, '_>) -> VoteReadTask {
        round.prepare(None, intent.keys_to_read(), env);
        VoteReadTask { propose_at: env.now() + intent.request.timeout / 2, intent, round }
    }
}

impl Task for VoteReadTask {
    fn next_timer(&self) -> Duration {
        self.propose_at
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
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
        if !self.round.is_waiting() {
            return self.on_timer(env);
        }
        if self.round.has_majority() {
            self.propose_at = self.propose_at.min(env.now() + GRACE);
        }
        Progress::Waiting
    }

    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        self.round.close(env);
        let proposal = propose(self.intent.clone(), env);
        env.hand_over(proposal)
    }
}
