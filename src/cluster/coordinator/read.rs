//! [`ReadTask`]: one read of a key.
//!
//! ```text
//!   ask replicas ── enough have answered ──► join ─┬─ values are missing ──────────► read them, join again
//!       ▲                                          ├─ a replica is stale ──────────► repair it, wait
//!       └── a replica is slow or refuses           └─ enough replicas are current ─► answer the client
//! ```
//! The task answers once enough replicas for the level are known to have every write in the answer. So with
//! QUORUM, a later read never returns older data (Attiya, Bar-Noy and Dolev, 1995).

use super::Reply;
use super::task::{Begun, Progress, Task, TaskEnv, Terms};
use crate::causality::{Body, ConflictMode, Content, Context, SiblingSet};
use crate::config::protected;
use crate::consensus::without_vote;
use crate::id::NodeId;
use crate::message::{Message, Refusal};
use crate::request::{Quota, Rejection, Response, Version};
use crate::store::StoreFailure;
use esker::Slice;
use std::borrow::Cow;
use std::time::Duration;

/// A read in progress.
#[derive(Debug)]
pub(super) struct ReadTask {
    terms: Terms,
    key: Slice,
    /// The answer must cover this context, unless all replicas of the key have answered.
    context: Option<Context>,
    /// The epoch that the quota belongs to.
    epoch: u64,
    quota: Quota,
    /// The number of replicas of the key.
    replicas: usize,
    mode: ConflictMode,
    /// Replicas that can be asked, the best first.
    candidates: Vec<NodeId>,
    asked: Vec<NodeId>,
    /// The sibling set of each replica that answered, including the repairs that the replica has
    /// acknowledged.
    answers: Vec<(NodeId, SiblingSet)>,
    /// Replicas that refused, or that were lost. They take no further part in this read.
    refused: Vec<NodeId>,
    merged: SiblingSet,
    /// Replicas that were asked for missing values.
    fetching: Vec<NodeId>,
    /// Replicas that are being repaired, with the set that each was sent.
    repairing: Vec<(NodeId, SiblingSet)>,
    /// The reason of the last refusal.
    last_refusal: Cow<'static, str>,
    hedge_at: Duration,
}

impl ReadTask {
    /// Begins a read by asking as many replicas as the level needs.
    pub(super) fn begin(
        key: Slice,
        context: Option<Context>,
        terms: Terms,
        env: &mut TaskEnv<'_, '_>,
    ) -> Begun {
        let (replicas, quota) = env.replica_set(terms.keyspace, &key, terms.level)?;
        let mut task = ReadTask {
            terms,
            key,
            context,
            epoch: env.view.epoch,
            quota,
            replicas: replicas.len(),
            mode: env.view.conflict_mode(terms.keyspace),
            candidates: env
                .by_preference(replicas.into_iter().filter(|&node| env.view.is_readable(node)).collect()),
            asked: Vec::new(),
            answers: Vec::new(),
            refused: Vec::new(),
            merged: SiblingSet::new(),
            fetching: Vec::new(),
            repairing: Vec::new(),
            last_refusal: Cow::Borrowed("the others are down, unreachable, or being rebuilt"),
            hedge_at: terms.deadline,
        };
        let first = task.quota.choose(&task.candidates);
        if !task.quota.is_met(&first) {
            return Err(task.unavailable(first.len()));
        }
        for (index, node) in first.into_iter().enumerate() {
            task.ask(node, index == 0, env);
        }
        task.hedge_at = env.now() + task.hedge_delay(env);
        Ok(Box::new(task))
    }

    fn ask(&mut self, node: NodeId, bodies: bool, env: &mut TaskEnv<'_, '_>) {
        self.asked.push(node);
        env.read(node, self.terms.keyspace, &self.key, bodies);
    }

    /// Replicas that were asked and have neither answered nor refused.
    fn unanswered(&self) -> impl Iterator<Item = NodeId> + '_ {
        let answered = |node: &NodeId| self.answers.iter().any(|(id, _)| id == node);
        self.asked.iter().copied().filter(move |node| !answered(node) && !self.refused.contains(node))
    }

    /// How long to wait for an answer until another replica is asked.
    fn hedge_delay(&self, env: &TaskEnv<'_, '_>) -> Duration {
        let waiting = self
            .unanswered()
            .chain(self.repairing.iter().map(|(id, _)| *id))
            .filter(|&node| node != env.me());
        let longest = waiting.map(|node| env.shared.latencies.hedge_delay(node)).max();
        longest.unwrap_or(Duration::from_secs(1))
    }

    /// Asks one more replica. Returns whether there was one.
    fn ask_another(&mut self, env: &mut TaskEnv<'_, '_>) -> bool {
        let next = self.candidates.iter().copied().find(|node| !self.asked.contains(node));
        if let Some(node) = next {
            self.ask(node, true, env);
        }
        next.is_some()
    }

    /// Continues without this replica.
    fn drop_replica(&mut self, node: NodeId, env: &mut TaskEnv<'_, '_>) -> Progress {
        self.refused.push(node);
        self.answers.retain(|(id, _)| *id != node);
        self.repairing.retain(|(id, _)| *id != node);
        self.fetching.retain(|id| *id != node);
        self.ask_another(env);
        while !self.may_suffice() {
            if !self.ask_another(env) {
                return env.reject(self.unavailable(self.answers.len()));
            }
        }
        self.advance(env)
    }

    /// Whether the replicas that were asked, and have not refused, are enough for the consistency level.
    fn may_suffice(&self) -> bool {
        let asked = self.asked.iter().copied().filter(|node| !self.refused.contains(node));
        self.quota.is_met(&asked.collect::<Vec<NodeId>>())
    }

    fn unavailable(&self, have: usize) -> Rejection {
        Rejection::unavailable(have, self.quota.need(), &self.last_refusal)
    }

    /// Advances the read as far as the answers allow: asks more replicas, fetches values, repairs, or answers
    /// the client.
    fn advance(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let answered: Vec<NodeId> = self.answers.iter().map(|(id, _)| *id).collect();
        if !self.quota.is_met(&answered) {
            return Progress::Waiting;
        }
        let is_stale =
            self.context.as_ref().is_some_and(|seen| !self.merged.clock().covers_all(seen.clock()));
        if is_stale && answered.len() < self.replicas {
            // The answers lack a write from the client's context. Another replica may have it, so ask them
            // one by one. If even all answers together do not cover the context, the replicas have truncated
            // their clocks, and the read ignores it.
            self.ask_another(env);
            return Progress::Waiting;
        }
        let behind: Vec<NodeId> = if protected!(env.config, ReadRepair) {
            self.answers.iter().filter(|(_, set)| !self.has_all(set)).map(|(id, _)| *id).collect()
        } else {
            Vec::new()
        };
        if !self.has_values(!behind.is_empty(), env) {
            return self.fetch(env);
        }
        let fresh: Vec<NodeId> = answered.into_iter().filter(|node| !behind.contains(node)).collect();
        for &node in &behind {
            if !self.repairing.iter().any(|(id, _)| *id == node) {
                self.repair(node, env);
            }
        }
        if !self.quota.is_met(&fresh) {
            return Progress::Waiting;
        }
        let versions = versions(&self.merged, env.out.now.wall_millis);
        let context = Context::from(self.merged.clock().clone());
        env.finish(Response::Found { versions, context, replied: self.answers.len() as u32 })
    }

    /// Whether `set`, the answer of one replica, contains everything in the joined answers.
    fn has_all(&self, set: &SiblingSet) -> bool {
        set.same_dots(&self.merged) && set.clock().covers_all(self.merged.clock())
    }

    /// Whether the bytes of all needed values have arrived. A repair needs every value (`all`), and the
    /// client only the visible ones.
    fn has_values(&self, all: bool, env: &TaskEnv<'_, '_>) -> bool {
        let wall = env.out.now.wall_millis;
        let mut needed = self.merged.siblings().iter().filter(|sibling| all || sibling.is_visible(wall));
        !needed.any(|sibling| matches!(sibling.content, Content::Value { body: Body::Elsewhere, .. }))
    }

    /// Reads missing values from replicas that have them.
    fn fetch(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if !self.fetching.is_empty() {
            return Progress::Waiting;
        }
        let missing = self.merged.siblings().iter().filter(|s| !s.is_tombstone() && s.bytes().is_none());
        let holders: Vec<NodeId> = missing
            .filter_map(|sibling| {
                let has = |set: &SiblingSet| set.siblings().iter().any(|s| s.dot == sibling.dot);
                self.answers.iter().find(|(_, set)| has(set)).map(|(node, _)| *node)
            })
            .collect();
        for node in holders {
            if !self.fetching.contains(&node) {
                self.fetching.push(node);
                env.read(node, self.terms.keyspace, &self.key, true);
            }
        }
        if self.fetching.is_empty() {
            // The only replica that had the value has dropped out of this read.
            return env.reject(self.unavailable(self.answers.len()));
        }
        Progress::Waiting
    }

    /// Sends the joined answers to the stale replica `node`.
    fn repair(&mut self, node: NodeId, env: &mut TaskEnv<'_, '_>) {
        self.repairing.push((node, self.merged.clone()));
        env.shared.counters.read_repairs += 1;
        // The repair is synced, whatever durability this reader asks for: the answer may show writes that
        // were acknowledged as synced.
        let (keyspace, key, set) = (self.terms.keyspace, self.key.clone(), self.merged.clone());
        env.ask(node, |question| Message::known(question, keyspace, key, set, false));
    }
}

impl Task for ReadTask {
    fn next_timer(&self) -> Duration {
        self.terms.deadline.min(self.hedge_at)
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.epoch != env.view.epoch {
            let again =
                ReadTask::begin(self.key.clone(), self.context.take(), env.start_over(self.terms), env);
            return env.hand_over(again);
        }
        match reply {
            Reply::Read(Ok(set)) => {
                // The record may hold a vote from a time when the keyspace was linearizable. Read repair
                // cannot copy votes.
                self.merged.join(&without_vote(&set), self.mode);
                self.fetching.retain(|asked| *asked != node);
                match self.answers.iter_mut().find(|(id, _)| *id == node) {
                    Some((_, earlier)) => {
                        earlier.join(&set, self.mode);
                    }
                    None => self.answers.push((node, set)),
                }
                self.advance(env)
            }
            Reply::Write(Ok(())) => {
                // The replica now has what it was sent. Other answers may have arrived since.
                let sent = self.repairing.extract_if(.., |(id, _)| *id == node).next();
                let answer = self.answers.iter_mut().find(|(id, _)| *id == node);
                if let (Some((_, sent)), Some((_, set))) = (sent, answer) {
                    set.join(&sent, self.mode);
                }
                self.advance(env)
            }
            Reply::Read(Err(refusal)) | Reply::Write(Err(refusal)) => {
                self.last_refusal = refusal_text(&refusal).into();
                if matches!(refusal, Refusal::Store(StoreFailure::Unreadable(_))) {
                    env.heal(self.terms.keyspace, &self.key, node);
                }
                self.drop_replica(node, env)
            }
            _ => self.drop_replica(node, env),
        }
    }

    /// Handles the deadline, and asks another replica if one is slow.
    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let now = env.now();
        if now >= self.terms.deadline {
            let (have, need) = (self.answers.len() as u32, self.quota.need() as u32);
            return env.reject(Rejection::Timeout { have, need });
        }
        if now >= self.hedge_at {
            self.unanswered().for_each(|node| env.shared.latencies.record_overdue(node));
            if self.ask_another(env) {
                env.shared.counters.hedges += 1;
                self.hedge_at = now + self.hedge_delay(env);
            } else {
                self.hedge_at = self.terms.deadline;
            }
        }
        Progress::Waiting
    }
}

/// The values that a client sees.
pub(super) fn versions(set: &SiblingSet, wall_millis: u64) -> Vec<Version> {
    set.visible(wall_millis)
        .map(|sibling| Version {
            value: sibling.bytes().cloned().unwrap_or_default(),
            dot: sibling.first_dot(),
            expires_at: sibling.expires_at,
        })
        .collect()
}

/// Describes a replica's refusal, for the error message to the client.
pub(super) fn refusal_text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NotReady => "a replica is being rebuilt".to_owned(),
        Refusal::NotReplica => "a replica has another ring".to_owned(),
        Refusal::Overloaded => "a replica has too much to do".to_owned(),
        Refusal::Store(failure) => failure_text(failure),
    }
}

pub(super) fn failure_text(failure: &StoreFailure) -> String {
    format!("at a replica {failure}")
}
