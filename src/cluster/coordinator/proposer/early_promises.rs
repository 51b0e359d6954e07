//! [`EarlyPromises`]: the promises that came with forwarded writes, and what tells whether they are still
//! valid.
//!
//! `linearizable/early.rs` explains the protocol.

use super::intent::Intent;
use super::lead::{KEPT_BYTES, KEPT_LEADS, LIFETIME};
use crate::consensus::Group;
use crate::id::NodeId;
use crate::message::{EarlyPromise, QuestionId};
use crate::store::{KeyspaceId, Record};
use std::collections::BTreeMap;
use std::time::Duration;

/// The state that a node needs to send and receive early promises.
#[derive(Debug, Default)]
pub(crate) struct EarlyPromises {
    /// The id of the newest vote request received from each node.
    questions: BTreeMap<NodeId, QuestionId>,
    /// When this node last forwarded a write of each group.
    forwarded: BTreeMap<(KeyspaceId, Group), Duration>,
    /// The id of this node's oldest vote request that an early promise may quote. Promises that quote older
    /// ids are ignored.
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

    /// The vote request that an early promise to `proposer` must quote.
    pub(in crate::coordinator) fn question_to_quote(&self, proposer: NodeId) -> Option<QuestionId> {
        self.questions.get(&proposer).copied()
    }

    /// Records that this node asks for a vote.
    pub(in crate::coordinator) fn on_asked(&mut self, question: QuestionId) {
        self.oldest_question.get_or_insert(question);
    }

    /// Invalidates all early promises sent to this node so far. A store is being rebuilt, and may have
    /// forgotten that it made them.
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

    /// Drops expired promises that no request has used. The replicas have probably promised a higher ballot
    /// by now.
    pub(in crate::coordinator) fn forget_old(&mut self, now: Duration) {
        self.received.retain(|_, (.., keep_until)| now < *keep_until);
    }

    /// Takes the promise for the group of a request, if it has the records that the request needs.
    pub(in crate::coordinator) fn take(&mut self, intent: &Intent) -> Option<(NodeId, EarlyPromise)> {
        let (from, promise, _) = self.received.remove(&intent.group_id())?;
        promise.records.iter().map(|record| &record.key).eq(&intent.keys_to_read()).then_some((from, promise))
    }

    /// Records that this node forwards a write. Returns whether the proposer may still hold the lead (a
    /// prepared ballot) from the group's previous write. If so, an early promise would save nothing, and
    /// could interrupt other writes.
    pub(in crate::coordinator) fn on_forward(&mut self, intent: &Intent, now: Duration) -> bool {
        if self.forwarded.len() >= KEPT_LEADS {
            self.forwarded.clear();
        }
        self.forwarded.insert(intent.group_id(), now).is_some_and(|before| now < before + LIFETIME)
    }
}

/// Whether `records` are small enough for a proposer to keep an early promise that carries them.
pub(in crate::coordinator) fn is_small(records: &[Record]) -> bool {
    records.iter().map(|record| record.key.len() + record.set.value_bytes()).sum::<usize>() <= KEPT_BYTES
}
