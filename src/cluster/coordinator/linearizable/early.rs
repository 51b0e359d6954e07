//! Early promises: a replica that forwards a write sends its promise along, so the proposer needs no round trip to prepare.
//!
//! ```text
//!   client ──► replica: promises B ── early promise, request ──► proposer: promises B ── accept B ──► all replicas
//! ```
//! This works if the two nodes together form a majority. In Paxos terms, an early promise is the answer to a prepare. The promise
//! goes to only one proposer, and that proposer's own store promises the ballot only once.
//!
//! The promise may be older than the request that uses it. So the proposer uses it only to write: the accept round shows whether
//! the promise still holds. It never answers a read from the promise.
//!
//! A store that lost its promises recovers them from the other replicas. But the proposer cannot report a promise that is still
//! in transit, so it must not use that promise later. To detect this case, an early promise quotes the id of a vote request that
//! its sender received from the proposer. The proposer ignores the promise if it sent that request before its last start, or
//! before it last helped to rebuild a store.

use super::intent::Intent;
use super::lead::LIFETIME;
use super::proposer::{KEPT_BYTES, KEPT_LEADS, group_of};
use super::round::{GRACE, Round};
use crate::consensus::{Ballot, Group};
use crate::coordinator::Reply;
use crate::coordinator::forward::ForwardTask;
use crate::coordinator::task::{Progress, Task, TaskEnv};
use crate::id::NodeId;
use crate::message::{EarlyPromise, Message, QuestionId};
use crate::store::{KeyspaceId, Record, Vote};
use std::collections::BTreeMap;
use std::time::Duration;

/// The state that a node needs to send and receive early promises.
#[derive(Debug, Default)]
pub(crate) struct EarlyPromises {
    /// The id of the newest vote request received from each node.
    questions: BTreeMap<NodeId, QuestionId>,
    /// When this node last forwarded a write of each group.
    forwarded: BTreeMap<(KeyspaceId, Group), Duration>,
    /// The id of this node's oldest vote request that an early promise may quote. Promises that quote older ids are ignored.
    oldest_question: Option<QuestionId>,
    /// The early promises received, each with its sender and its expiry time.
    received: BTreeMap<(KeyspaceId, Group), (NodeId, EarlyPromise, Duration)>,
}

impl EarlyPromises {
    /// Records that the node `from` has asked this node for a vote.
    pub(crate) fn on_vote_wanted(&mut self, from: NodeId, question: QuestionId) {
        let newest = self.questions.entry(from).or_insert(question);
        *newest = question.max(*newest);
    }

    /// Records that this node asks for a vote.
    pub(super) fn on_asked(&mut self, question: QuestionId) {
        self.oldest_question.get_or_insert(question);
    }

    /// Invalidates all early promises sent to this node so far. A store is being rebuilt, and may have forgotten that it made
    /// them.
    pub(crate) fn on_rebuild(&mut self) {
        self.oldest_question = None;
        self.received.clear();
    }

    /// Keeps a promise for the request that follows it.
    pub(crate) fn receive(&mut self, from: NodeId, promise: EarlyPromise, now: Duration) {
        let is_current = self.oldest_question.is_some_and(|oldest| promise.quoted >= oldest);
        let group = Group::of_all(promise.records.iter().map(|record| &record.key[..]));
        let Some(group) = group.filter(|_| is_current && is_small(&promise.records)) else { return };
        if self.received.len() >= KEPT_LEADS {
            self.received.clear();
        }
        self.received.insert((promise.keyspace, group), (from, promise, now + LIFETIME));
    }

    /// Drops expired promises that no request has used. The replicas have probably promised a higher ballot by now.
    pub(super) fn forget_old(&mut self, now: Duration) {
        self.received.retain(|_, (.., keep_until)| now < *keep_until);
    }

    /// Takes the promise for the group of a request, if it has the records that the request needs.
    pub(super) fn take(&mut self, intent: &Intent) -> Option<(NodeId, EarlyPromise)> {
        let (from, promise, _) = self.received.remove(&group_of(intent))?;
        promise.records.iter().map(|record| &record.key).eq(&intent.keys_to_read()).then_some((from, promise))
    }

    /// Records that this node forwards a write. Returns whether the proposer may still hold the lead (a prepared ballot) from the
    /// group's previous write. If so, an early promise would save nothing, and could interrupt other writes.
    fn on_forward(&mut self, intent: &Intent, now: Duration) -> bool {
        if self.forwarded.len() >= KEPT_LEADS {
            self.forwarded.clear();
        }
        self.forwarded.insert(group_of(intent), now).is_some_and(|before| now < before + LIFETIME)
    }
}

/// Whether `records` are small enough for a proposer to keep an early promise that carries them.
fn is_small(records: &[Record]) -> bool {
    records.iter().map(|record| record.key.len() + record.set.value_bytes()).sum::<usize>() <= KEPT_BYTES
}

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
    /// Asks this node's store for a promise. Returns `None` if the proposer, the first of `candidates`, could not use a promise.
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
        let quoted = *env.shared.proposer.early.questions.get(&proposer)?;
        let mut round = Round::new(intent, env).ok().filter(|round| round.quota.is_met(&[me, proposer]))?;
        let ballot = Ballot::at(env.out.now.wall_millis);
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
