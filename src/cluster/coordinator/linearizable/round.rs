//! [`Round`]: one prepare, accept or read that is sent to the replicas of a group, and their answers.

use crate::consensus::{Ballot, Tally};
use crate::coordinator::Reply;
use crate::coordinator::proposer::{Intent, Lead, Register};
use crate::coordinator::read::refusal_text;
use crate::coordinator::task::TaskEnv;
use crate::id::NodeId;
use crate::message::{EarlyPromise, Message, QuestionId, Refusal};
use crate::request::{Level, Quota, Rejection};
use crate::store::{KeyspaceId, StoreFailure, Vote};
use esker::Slice;
use std::time::Duration;

/// How long to wait for more replicas when a majority has answered but disagrees. More answers may show a
/// majority for one value, which saves writing the value again.
pub(super) const GRACE: Duration = Duration::from_millis(20);

/// One prepare, accept or read that is sent to the replicas of a group, and the answers so far.
#[derive(Debug)]
pub(super) struct Round {
    keyspace: KeyspaceId,
    pub(super) epoch: u64,
    /// The required majority of the replicas. While keys move, a majority of each ring is required.
    pub(super) quota: Quota,
    /// The replicas that can vote.
    pub(super) voters: Vec<NodeId>,
    waiting: Vec<(NodeId, QuestionId)>,
    /// The replicas that granted the request.
    pub(super) granted: Vec<NodeId>,
    /// The keys that are read, and their records.
    pub(super) keys: Vec<Slice>,
    pub(super) tally: Tally,
    /// The highest ballot in a refusal.
    pub(super) outvoted: Ballot,
    pub(super) refusal: Option<Refusal>,
    /// Whether an answer is an early promise.
    pub(super) is_early: bool,
}

impl Round {
    /// Creates a round without sending anything. Fails if no majority of the replicas is available.
    pub(super) fn new(intent: &Intent, env: &TaskEnv<'_, '_>) -> Result<Round, Rejection> {
        let keyspace = intent.keyspace();
        let replicas = env.view.replicas(keyspace, intent.group.key());
        let quota =
            env.view.quota(Level::Quorum, &replicas).ok().filter(|_| env.view.is_linearizable(keyspace));
        let quota = quota.ok_or_else(|| Rejection::Invalid("the keyspace is not linearizable".to_owned()))?;
        let mut voters = replicas.into_all();
        voters.retain(|node| env.view.is_readable(*node));
        if !quota.is_met(&voters) {
            let why = "a linearizable keyspace needs a majority, and the others are down, unreachable, or being rebuilt";
            return Err(Rejection::unavailable(quota.have(&voters), quota.need(), why));
        }
        Ok(Round {
            keyspace,
            epoch: env.view.epoch,
            quota,
            voters,
            waiting: Vec::new(),
            granted: Vec::new(),
            keys: Vec::new(),
            tally: Tally::new(0),
            outvoted: Ballot::default(),
            refusal: None,
            is_early: false,
        })
    }

    /// Reads `keys` from all voters. Each promises `ballot` first.
    pub(super) fn prepare(&mut self, ballot: Ballot, keys: Vec<Slice>, env: &mut TaskEnv<'_, '_>) {
        for node in self.voters.clone() {
            self.ask(node, Vote::Prepare { ballot: Some(ballot), keys: keys.clone() }, env);
        }
        (self.tally, self.keys) = (Tally::new(keys.len()), keys);
    }

    /// Reads the round's keys from these voters.
    pub(super) fn read(&mut self, voters: &[NodeId], env: &mut TaskEnv<'_, '_>) {
        for node in voters {
            self.ask(*node, Vote::Prepare { ballot: None, keys: self.keys.clone() }, env);
        }
    }

    /// The replicas that were asked, and have not answered.
    pub(super) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.waiting.iter().map(|(node, _)| *node)
    }

    /// Prepares with an early promise: counts it as the answer of `from`, and asks only this node's store.
    /// Returns `None` if the two nodes do not form a majority.
    pub(super) fn prepare_early(
        mut self,
        from: NodeId,
        promise: EarlyPromise,
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<Round> {
        if promise.epoch != self.epoch
            || !self.voters.contains(&from)
            || !self.quota.is_met(&[env.me(), from])
        {
            return None;
        }
        let (keys, sets): (Vec<_>, _) =
            promise.records.into_iter().map(|record| (record.key, record.set)).unzip();
        self.ask(env.me(), Vote::Prepare { ballot: Some(promise.ballot), keys: keys.clone() }, env);
        (self.tally, self.keys, self.is_early) = (Tally::new(keys.len()), keys, true);
        self.tally.add(from, sets);
        self.granted = self.tally.nodes();
        Some(self)
    }

    pub(super) fn ask(&mut self, node: NodeId, vote: Vote, env: &mut TaskEnv<'_, '_>) {
        env.ask(node, |question| {
            self.waiting.push((node, question));
            Message::Vote { question, keyspace: self.keyspace, epoch: self.epoch, vote }
        });
        if let Some((_, question)) = self.waiting.last() {
            env.shared.proposer.early.on_asked(*question);
        }
    }

    /// Records the final answer of a replica.
    pub(super) fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) {
        self.waiting.retain(|(other, _)| *other != node);
        let refusal = match reply {
            Reply::Write(Ok(())) => return self.granted.push(node),
            Reply::Page(Ok(page)) if page.is_whole() => {
                self.tally.add(node, page.records.into_iter().map(|record| record.set).collect());
                self.granted = self.tally.nodes();
                return;
            }
            Reply::Page(Ok(page)) => {
                page.unreadable.iter().for_each(|key| env.heal(self.keyspace, key, node));
                Refusal::Store(StoreFailure::Unreadable("it is being healed".to_owned()))
            }
            Reply::Page(Err(refusal)) | Reply::Write(Err(refusal)) => refusal,
            Reply::VersionFailed(failure) => Refusal::Store(failure),
            _ => return,
        };
        if let Refusal::Store(StoreFailure::Outvoted(ballot)) = refusal {
            self.outvoted = self.outvoted.max(ballot);
        }
        self.refusal = Some(refusal);
    }

    pub(super) fn has_majority(&self) -> bool {
        self.quota.is_met(&self.granted)
    }

    /// Whether a majority has voted for the newest writes of all keys that were read.
    pub(super) fn is_unanimous(&self) -> bool {
        self.quota.is_met(&self.tally.voters(0..self.keys.len()))
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether the proposer `me` can go on.
    pub(super) fn is_granted(&self, me: NodeId) -> bool {
        self.suffice(&self.granted, me)
    }

    /// Whether the round is granted, or still may be.
    pub(super) fn may_succeed(&self, me: NodeId) -> bool {
        let possible: Vec<NodeId> = self.awaited().chain(self.granted.iter().copied()).collect();
        self.suffice(&possible, me)
    }

    /// A prepare needs the proposer's own records. An accept reads no keys, and any majority decides it: the
    /// proposer's store has the writes before any other, and need not have synced them.
    fn suffice(&self, nodes: &[NodeId], me: NodeId) -> bool {
        self.quota.is_met(nodes) && (self.keys.is_empty() || nodes.contains(&me))
    }

    /// Why the round has no majority.
    pub(super) fn rejection(&self) -> Rejection {
        let (have, need) = (self.quota.have(&self.granted) as u32, self.quota.need() as u32);
        match &self.refusal {
            Some(Refusal::Store(StoreFailure::TooLong(what))) => Rejection::Invalid(what.clone()),
            Some(refusal) => Rejection::Unavailable { have, need, why: refusal_text(refusal) },
            None => Rejection::Timeout { have, need },
        }
    }

    /// Forgets the unanswered requests, so that a later round does not count their answers.
    pub(super) fn close(&mut self, env: &mut TaskEnv<'_, '_>) {
        for (_, question) in self.waiting.drain(..) {
            env.shared.questions.remove(&question);
        }
    }

    /// The lead that this prepare round gives, once a majority has promised `ballot`.
    pub(super) fn lead(&self, ballot: Ballot, me: NodeId, now: Duration) -> Lead {
        let register = |index: usize| Register {
            held: self.tally.newest(index).cloned(),
            is_chosen: self.quota.is_met(&self.tally.voters(index..index + 1)),
            is_written: false,
            own: self.tally.newest_at(me, index),
        };
        let keys = self.keys.iter().cloned().zip((0..self.keys.len()).map(register)).collect();
        Lead::new(ballot, self.epoch, keys, now)
    }
}
