//! Early promises: a replica that forwards a write sends its promise along, so the proposer needs no round
//! trip to prepare.
//!
//! ```text
//!   client ──► replica: promises B ── early promise, request ──► proposer: promises B ── accept B ──► all replicas
//! ```
//! This works if the two nodes together form a majority. In Paxos terms, an early promise is the answer to a
//! prepare. The promise goes to only one proposer, and that proposer's own store promises the ballot only
//! once.
//!
//! The promise may be older than the request that uses it. So the proposer uses it only to write: the accept
//! round shows whether the promise still holds. It never answers a read from the promise.
//!
//! A store that lost its promises recovers them from the other replicas. But the proposer cannot report a
//! promise that is still in transit, so it must not use that promise later. To detect this case, an early
//! promise quotes the id of a vote request that its sender received from the proposer. The proposer ignores
//! the promise if it sent that request before its last start, or before it last helped to rebuild a store.

use super::round::{GRACE, Round};
use crate::consensus::Ballot;
use crate::coordinator::Reply;
use crate::coordinator::forward::ForwardTask;
use crate::coordinator::proposer::{Intent, is_small};
use crate::coordinator::task::{Progress, Task, TaskEnv};
use crate::id::NodeId;
use crate::message::{EarlyPromise, Message, QuestionId};
use crate::store::Vote;
use std::time::Duration;

/// A write that waits for the promise of this node's store, and is then forwarded.
#[derive(Debug)]
pub(super) struct EarlyPromiseTask {
    intent: Intent,
    /// The replicas that may propose, best first.
    candidates: Vec<NodeId>,
    round: Round,
    ballot: Ballot,
    quoted: QuestionId,
    forward_at: Duration,
}

impl EarlyPromiseTask {
    /// Asks this node's store for a promise. Returns `None` if the proposer, the first of `candidates`, could
    /// not use a promise.
    pub(super) fn begin(
        intent: &Intent,
        candidates: &[NodeId],
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<EarlyPromiseTask> {
        let (me, proposer, now) = (env.me(), *candidates.first()?, env.now());
        if !intent.is_write()
            || !candidates.contains(&me)
            || env.shared.proposer.early.on_forward(intent, now)
        {
            return None;
        }
        let quoted = env.shared.proposer.early.question_to_quote(proposer)?;
        let mut round = Round::new(intent, env).ok().filter(|round| round.quota.is_met(&[me, proposer]))?;
        let ballot = Ballot::at(env.out.write_millis());
        round.ask(me, Vote::Prepare { ballot: Some(ballot), keys: intent.keys_to_read() }, env);
        let (intent, candidates) = (intent.clone(), candidates.to_vec());
        Some(EarlyPromiseTask { intent, candidates, round, ballot, quoted, forward_at: now + GRACE })
    }
}

impl Task for EarlyPromiseTask {
    fn next_timer(&self) -> Duration {
        self.forward_at
    }

    fn on_reply(&mut self, _: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if let Reply::Page(Ok(page)) = reply
            && page.is_whole()
            && is_small(&page.records)
            && let Some(address) = env.view.address(self.candidates[0])
        {
            let promise = EarlyPromise {
                quoted: self.quoted,
                keyspace: self.intent.keyspace(),
                epoch: self.round.epoch,
                ballot: self.ballot,
                records: page.records,
            };
            env.out.send(address, Message::EarlyPromise(promise));
        }
        self.on_timer(env)
    }

    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        self.round.close(env);
        let (request, candidates) = (self.intent.request.clone(), std::mem::take(&mut self.candidates));
        let forward = ForwardTask::begin(request, candidates, self.intent.deadline, env);
        env.hand_over(forward)
    }
}
