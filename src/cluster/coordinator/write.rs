//! [`WriteTask`]: a write that this node coordinates. It ends when every replica has acknowledged the write
//! or has a hint.
//!
//! ```text
//!   create the version ──► send it to all replicas ─┬─ enough have acknowledged ─► answer the client, give the others
//!       ▲   │                                       │                              more time, then store hints for them
//!       │   └─ unknown exceptions: catch up         ├─ deadline ─────────────────► the outcome is unknown
//!       └──────────┴──────────── once ──────────────┴─ they report writes that an overwrite has missed
//! ```
//! Each replica is sent the whole sibling set of the key and joins it. Repeated, late or reordered messages
//! do no harm. [`Reports`] explains the second round.

use super::Reply;
use super::catch_up::{CatchUp, CatchUpState};
use super::forward::ForwardTask;
use super::read::{failure_text, refusal_text};
use super::reports::{Reports, Verdict};
use super::task::{Begun, Progress, Task, TaskEnv};
use crate::causality::{Context, Dot, Purpose, SiblingSet, Unseen, VectorClock};
use crate::config::protected;
use crate::id::NodeId;
use crate::message::{Message, QuestionId};
use crate::replica::NewVersion;
use crate::request::{Level, Operation, Quota, Rejection, Request, Response};
use crate::store::{Copy, StoreFailure};
use esker::Slice;
use std::borrow::Cow;
use std::time::Duration;

/// A write in progress.
#[derive(Debug)]
pub(super) struct WriteTask {
    /// The request, for forwarding it if this store cannot take it.
    request: Request,
    key: Slice,
    quota: Quota,
    /// All replicas of the key.
    replicas: Vec<NodeId>,
    /// Nodes that are still copying the key, and receive the write too. A node that is joining as a replica
    /// of every key counts towards ALL and EACH_QUORUM.
    copiers: Vec<NodeId>,
    /// The epoch that the quota belongs to.
    epoch: u64,
    /// Whether this node is not a replica of the key, and keeps the write for the replicas as a fallback.
    as_fallback: bool,
    /// Fetches exceptions of the context that this store lacks, before the new version is created.
    catch_up: Option<Box<CatchUp>>,
    round: Round,
    /// The questions of an overwrite's first round. Their answers must not count in the second.
    first_questions: Vec<QuestionId>,
    /// The key's sibling set with the new version. Empty until that exists.
    set: SiblingSet,
    /// What the client has seen after the write.
    context: Context,
    acked: Vec<NodeId>,
    /// Fallbacks that acknowledged the write.
    fallback_acks: Vec<NodeId>,
    /// Replicas that were sent the write and have not answered.
    waiting: Vec<NodeId>,
    /// Fallbacks that were sent the write, each with the replica that it stands in for.
    fallback_writes: Vec<(NodeId, NodeId)>,
    last_refusal: Cow<'static, str>,
    deadline: Duration,
}

/// Whether another version may follow the one that is being replicated.
#[derive(Debug)]
enum Round {
    /// The first round of an overwrite at a majority.
    First(Reports),
    /// This node's store is creating the version for the second round.
    Rewriting,
    /// None follows.
    Last,
}

/// Starts a write. This node coordinates the write if it is a replica and its store can create the new
/// version. Otherwise it forwards the request to another replica. If no replica accepts writes, this node may
/// coordinate the write as a fallback.
pub(super) fn begin(key: Slice, request: Request, env: &mut TaskEnv<'_, '_>) -> Begun {
    let (replicas, mut quota) = env.replica_set(request.keyspace, &key, request.level)?;
    let (me, copiers) = (env.me(), env.view.next_replicas(request.keyspace, &key));
    if copiers.iter().any(|node| *node != me) {
        quota = current_quota(&request, &key, env).unwrap_or(quota);
    }
    let mut candidates = other_coordinators(&replicas, &quota, env);
    let can_create_here = replicas.contains(&me) && env.may_create_versions;
    if can_create_here {
        candidates.push(me);
    }
    let fallbacks_count = counts_fallbacks(&request);
    let is_available = |node: &NodeId| *node != me && env.view.is_writable(*node);
    let writable: Vec<NodeId> =
        candidates.iter().copied().chain(copiers.iter().copied().filter(is_available)).collect();
    if !quota.is_met(&writable) && !fallbacks_count {
        let why = "the others are down, unreachable, or take no writes";
        return Err(Rejection::unavailable(quota.have(&writable), quota.need(), why));
    }
    let deadline = env.now() + request.timeout;
    if !can_create_here && !candidates.is_empty() && env.may_forward() {
        return ForwardTask::begin(request, env.by_preference(candidates), deadline, env);
    }
    let as_fallback = fallbacks_count && env.may_create_versions && !replicas.contains(&me);
    if !can_create_here && !as_fallback {
        let why = "this node cannot take the write: its store is being rebuilt, takes no writes, or is not a replica";
        return Err(Rejection::NotReady(why.to_owned()));
    }
    let wants_reports =
        is_overwrite(&request) && quota.is_majority() && !fallbacks_count && protected!(env.config, Reports);
    let mut task = WriteTask {
        request,
        key,
        quota,
        replicas,
        copiers,
        epoch: env.view.epoch,
        as_fallback,
        catch_up: None,
        round: if wants_reports { Round::First(Reports::default()) } else { Round::Last },
        first_questions: Vec::new(),
        set: SiblingSet::new(),
        context: Context::default(),
        acked: Vec::new(),
        fallback_acks: Vec::new(),
        waiting: Vec::new(),
        fallback_writes: Vec::new(),
        last_refusal: Cow::Borrowed("the others did not acknowledge it in time"),
        deadline,
    };
    task.create_version(env);
    Ok(Box::new(task))
}

/// The other replicas that can coordinate a write. LOCAL levels count the replicas in the coordinator's data
/// centre. So only replicas in this data centre may coordinate such a write.
fn other_coordinators(replicas: &[NodeId], quota: &Quota, env: &TaskEnv<'_, '_>) -> Vec<NodeId> {
    let can = |&node: &NodeId| node != env.me() && quota.counts(node) && env.view.is_writable(node);
    replicas.iter().copied().filter(can).collect()
}

/// How many replicas a write needs at present. `None` if the level is not possible.
fn current_quota(request: &Request, key: &[u8], env: &TaskEnv<'_, '_>) -> Option<Quota> {
    let replicas = env.view.replicas(request.keyspace, key);
    let counts_joining = matches!(request.level, Level::All | Level::EachQuorum) && env.view.joins_all();
    let joining = if counts_joining { env.view.next_replicas(request.keyspace, key) } else { Vec::new() };
    if !joining.is_empty() {
        // The joining member must acknowledge too. Once it has joined, a read that asks only that member, or
        // only its data centre, must see this write.
        let all: Vec<NodeId> = replicas.ring.iter().copied().chain(joining).collect();
        return env.view.quota_among(request.level, &all).ok();
    }
    env.view.quota(request.level, &replicas).ok()
}

fn is_overwrite(request: &Request) -> bool {
    let Operation::Write { context, .. } = &request.operation else { return false };
    context.as_ref().is_none_or(|context| context.purpose() == Purpose::Overwrite)
}

/// Whether acknowledgements of fallbacks count.
fn counts_fallbacks(request: &Request) -> bool {
    request.level == Level::Any || (request.sloppy && request.level == Level::One)
}

impl WriteTask {
    /// Asks this node's store to create the new version.
    fn create_version(&mut self, env: &mut TaskEnv<'_, '_>) {
        let Operation::Write { change, context, .. } = &self.request.operation else { return };
        let blind = (!protected!(env.config, LocalContext)).then(Context::default);
        let question = env.question(env.me());
        if matches!(self.round, Round::First(_)) {
            self.first_questions.push(question);
        }
        let version = NewVersion {
            question,
            keyspace: self.request.keyspace,
            key: self.key.clone(),
            change: change.clone(),
            seen: context.clone().or(blind),
            copy: self.stands_in_for().map_or(Copy::Own, Copy::For),
            durability: self.request.durability,
        };
        env.replica.create_version(version, env.out);
    }

    /// Asks this node's store for a second version, which replaces the first and the writes that it has
    /// `missed`.
    fn rewrite(&mut self, mut missed: VectorClock, env: &mut TaskEnv<'_, '_>) -> Progress {
        if !env.may_create_versions {
            return self.on_rewrite_failed("this node takes no more writes", env);
        }
        missed.join(self.set.clock());
        if let Operation::Write { context, .. } = &mut self.request.operation {
            *context = Some(Context::from(missed).for_rewrite());
        }
        self.round = Round::Rewriting;
        self.create_version(env);
        Progress::Waiting
    }

    /// Forgets the answers to the first version, which is replaced. Each replica is sent the second.
    fn begin_second_round(&mut self, env: &mut TaskEnv<'_, '_>) {
        for question in self.first_questions.drain(..) {
            env.shared.questions.remove(&question);
        }
        self.acked.clear();
        self.waiting.clear();
        self.fallback_acks.clear();
        self.fallback_writes.clear();
        self.round = Round::Last;
    }

    /// The first version exists, so the write is neither rejected nor forwarded. It still goes to all
    /// replicas.
    fn on_rewrite_failed(&mut self, why: &str, env: &mut TaskEnv<'_, '_>) -> Progress {
        let why = format!("the write is stored, but could not replace all earlier values: {why}");
        env.respond(Response::Unknown { acks: self.quota.have(&self.acked) as u32, why });
        self.round = Round::Last;
        self.advance(env)
    }

    fn on_report(&mut self, node: NodeId, ready: bool, unseen: Option<Unseen>) {
        if !ready {
            self.last_refusal = Cow::Borrowed("a replica is being rebuilt, and may lack values to replace");
        }
        if let Round::First(reports) = &mut self.round {
            reports.add(node, ready, unseen);
        }
        self.acknowledged(node);
    }

    /// Returns the absent replica for which the new version is stored, if this node acts as a fallback.
    fn stands_in_for(&self) -> Option<NodeId> {
        self.replicas.first().copied().filter(|_| self.as_fallback)
    }

    fn acknowledged(&mut self, node: NodeId) {
        if let Some(at) = self.fallback_writes.iter().position(|(fallback, _)| *fallback == node) {
            self.fallback_writes.swap_remove(at);
            // A fallback counts once, even if it keeps the write for several replicas.
            if !self.fallback_acks.contains(&node) {
                self.fallback_acks.push(node);
            }
            return;
        }
        self.waiting.retain(|id| *id != node);
        if !self.acked.contains(&node) {
            self.acked.push(node);
        }
    }

    /// Sends the new version to all other replicas. If a replica is unreachable, sends the version to a
    /// fallback or stores a hint. If this node is itself a fallback, it stores one copy for each replica
    /// instead.
    fn replicate(&mut self, set: SiblingSet, env: &mut TaskEnv<'_, '_>) {
        let me = env.me();
        self.set = set;
        if self.as_fallback {
            self.fallback_writes.push((me, self.replicas[0]));
            env.handoff.count_hint(self.replicas[0]);
            for target in self.replicas.clone().into_iter().skip(1) {
                self.fallback_writes.push((me, target));
                self.send(me, self.set.clone(), Some(target), env);
            }
            return;
        }
        self.waiting.push(me);
        let mut fallbacks: Vec<NodeId> = if self.request.sloppy {
            env.view.fallbacks(self.request.keyspace, &self.key)
        } else {
            Vec::new()
        };
        fallbacks.retain(|&node| node != me && env.view.is_writable(node));
        fallbacks.reverse();
        for target in [&self.replicas[..], &self.copiers].concat() {
            if target == me {
                continue;
            }
            if env.view.is_reachable(target) {
                self.waiting.push(target);
                self.send(target, self.set.clone(), None, env);
            } else if let Some(fallback) = fallbacks.pop() {
                self.fallback_writes.push((fallback, target));
                self.send(fallback, self.set.clone(), Some(target), env);
            } else {
                self.hint(target, env);
            }
        }
    }

    /// Sends `to` a sibling set of the key. With `stands_in_for`, it stores the set as a fallback for that
    /// absent replica.
    fn send(
        &mut self,
        to: NodeId,
        set: SiblingSet,
        stands_in_for: Option<NodeId>,
        env: &mut TaskEnv<'_, '_>,
    ) -> bool {
        let Request { keyspace, durability, .. } = self.request;
        let key = self.key.clone();
        let is_first = matches!(self.round, Round::First(_));
        let wants_report = is_first && stands_in_for.is_none();
        env.ask(to, |question| {
            if is_first {
                self.first_questions.push(question);
            }
            Message::Write {
                question,
                keyspace,
                key,
                set,
                durability,
                stands_in_for,
                heals: false,
                wants_report,
            }
        })
    }

    fn hint(&self, target: NodeId, env: &mut TaskEnv<'_, '_>) {
        // A permanently lost replica is no longer a member, and needs no hint.
        if env.view.members.contains_key(&target) {
            env.handoff.store_hint(target, self.request.keyspace, &self.key, &self.set, env.config, env.out);
        }
    }

    /// Records that a node did not take the write. The replica that misses the write gets a hint, unless this
    /// node's own store failed.
    fn on_missed(&mut self, node: NodeId, env: &mut TaskEnv<'_, '_>) -> Progress {
        let me = env.me();
        if let Some(at) = self.fallback_writes.iter().position(|(fallback, _)| *fallback == node) {
            let (_, target) = self.fallback_writes.swap_remove(at);
            if !self.as_fallback {
                self.hint(target, env);
            }
        } else if self.waiting.contains(&node) {
            self.waiting.retain(|id| *id != node);
            // This store could not make the write durable, so it cannot promise to deliver a hint either.
            if node != me {
                self.hint(node, env);
            }
        }
        self.advance(env)
    }

    /// Handles the local store's failure to create the new version. Nothing was written.
    fn on_version_failed(&mut self, failure: StoreFailure, env: &mut TaskEnv<'_, '_>) -> Progress {
        let rejection = match failure {
            StoreFailure::TooManySiblings { siblings } => {
                Rejection::TooManySiblings { siblings: u32::try_from(siblings).unwrap_or(u32::MAX) }
            }
            StoreFailure::ClockTooFarAhead { .. } | StoreFailure::TooLong(_) => {
                Rejection::Invalid(failure.to_string())
            }
            StoreFailure::BehindContext { missing } => return self.catch_up(missing, env),
            other => return self.forward_or_reject(&other, env),
        };
        env.reject(rejection)
    }

    /// Forwards the write to another replica, because this node's store cannot take it. Rejects it if there
    /// is none.
    fn forward_or_reject(&mut self, failure: &StoreFailure, env: &mut TaskEnv<'_, '_>) -> Progress {
        if matches!(failure, StoreFailure::Unreadable(_)) && !self.as_fallback {
            env.heal(self.request.keyspace, &self.key, env.me());
        }
        let candidates = other_coordinators(&self.replicas, &self.quota, env);
        if env.may_forward() && !candidates.is_empty() {
            let forward =
                ForwardTask::begin(self.request.clone(), env.by_preference(candidates), self.deadline, env);
            return env.hand_over(forward);
        }
        let rejection = match failure {
            StoreFailure::Busy(_) => Rejection::Overloaded,
            other => Rejection::NotReady(failure_text(other)),
        };
        env.reject(rejection)
    }

    /// Fetches the write `missing` from other replicas, so that the new version can be created afterwards.
    /// The client's context lists that write as an exception (a sibling that the client has not seen), and
    /// this store lacks it.
    fn catch_up(&mut self, missing: Dot, env: &mut TaskEnv<'_, '_>) -> Progress {
        let Operation::Write { context: Some(seen), .. } = &mut self.request.operation else {
            return self.reject_unknown_writes(env);
        };
        if self.replicas == [env.me()] {
            // This store is the only replica, so it must have removed the missing write together with the
            // key's whole record. That write cannot be a sibling of the new version, so drop the exception.
            let others = seen.exceptions().iter().copied().filter(|dot| *dot != missing);
            *seen = Context::new(seen.clock().clone(), others.collect());
            self.create_version(env);
            return Progress::Waiting;
        }
        self.catch_up =
            CatchUp::begin(self.request.keyspace, &self.key, seen, &self.replicas, env).map(Box::new);
        if self.catch_up.is_some() { Progress::Waiting } else { self.reject_unknown_writes(env) }
    }

    /// Rejects the write, because its context lists unseen siblings that no reachable replica has. Nothing
    /// was written.
    fn reject_unknown_writes(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let why = "the context stands beside a write that no replica which can be reached knows of: read the key, and write with \
                   the context of that read";
        env.finish(Response::not_ready(why))
    }

    /// Answers the client, or begins the second round, once enough nodes have acknowledged. Ends the task
    /// once no answer is outstanding.
    fn advance(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.epoch != env.view.epoch {
            // A write that is not answered yet needs enough of the current replicas. Otherwise reads that use
            // the new ring could miss the write.
            self.epoch = env.view.epoch;
            if let Some(quota) = current_quota(&self.request, &self.key, env) {
                self.quota = quota;
            }
        }
        if matches!(self.round, Round::Rewriting) {
            return Progress::Waiting;
        }
        let acks = self.quota.have(&self.acked);
        let enough = self.quota.is_met(&self.acked)
            || (counts_fallbacks(&self.request) && acks + self.fallback_acks.len() >= self.quota.need());
        if enough && env.requester.is_some() {
            match self.verdict(env) {
                Verdict::Complete => self.confirm(acks, env),
                Verdict::Undecided => {}
                Verdict::Missed(missed) => return self.rewrite(missed, env),
            }
        }
        if !self.waiting.is_empty() || !self.fallback_writes.is_empty() || self.set.is_empty() {
            return Progress::Waiting;
        }
        self.end(env)
    }

    fn verdict(&self, env: &TaskEnv<'_, '_>) -> Verdict {
        let Round::First(reports) = &self.round else { return Verdict::Complete };
        reports.verdict(&self.quota, &self.acked, env.view.conflict_mode(self.request.keyspace))
    }

    /// Tells the client that its write is acknowledged, by `acks` replicas.
    fn confirm(&mut self, acks: usize, env: &mut TaskEnv<'_, '_>) {
        let context = std::mem::take(&mut self.context);
        let fallbacks = self.fallback_acks.len() as u32;
        env.respond(Response::Written { context, acks: acks as u32, fallbacks });
        self.deadline = env.now() + env.config.hint_after;
    }

    /// Ends the task. If the client has no answer yet, the outcome is unknown.
    fn end(&self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if env.requester.is_some() {
            let (acks, why) = (self.quota.have(&self.acked) as u32, self.last_refusal.to_string());
            env.respond(Response::Unknown { acks, why });
        }
        Progress::Done
    }
}

impl Task for WriteTask {
    fn next_timer(&self) -> Duration {
        self.deadline
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if let Some(catch_up) = &mut self.catch_up {
            return match catch_up.on_reply(node, reply, env.me()) {
                // The joined answers need the durability of the write, because they become part of the same
                // record.
                CatchUpState::Found(set) => {
                    if self.send(env.me(), set, self.stands_in_for(), env) {
                        Progress::Waiting
                    } else {
                        self.reject_unknown_writes(env)
                    }
                }
                CatchUpState::Waiting => Progress::Waiting,
                CatchUpState::Complete => {
                    self.catch_up = None;
                    self.create_version(env);
                    Progress::Waiting
                }
                CatchUpState::Failed => self.reject_unknown_writes(env),
            };
        }
        match reply {
            Reply::VersionCreated(set, context) => {
                self.context = if protected!(env.config, SeenContexts) {
                    context
                } else {
                    Context::from(set.clock().clone())
                };
                if matches!(self.round, Round::Rewriting) {
                    self.begin_second_round(env);
                }
                self.replicate(set, env);
                self.advance(env)
            }
            Reply::VersionFailed(failure) if matches!(self.round, Round::Rewriting) => {
                self.on_rewrite_failed(&failure.to_string(), env)
            }
            Reply::VersionFailed(failure) => self.on_version_failed(failure, env),
            Reply::Write(Ok(())) => {
                self.acknowledged(node);
                self.advance(env)
            }
            Reply::Report { ready, unseen } => {
                self.on_report(node, ready, unseen);
                self.advance(env)
            }
            Reply::Write(Err(refusal)) => {
                self.last_refusal = refusal_text(&refusal).into();
                self.on_missed(node, env)
            }
            _ => self.on_missed(node, env),
        }
    }

    /// Handles the timer. It is due at the client's deadline or, if the client has its answer, `hint_after`
    /// after that answer. Replicas that have not acknowledged by then get a hint.
    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.catch_up.is_some() {
            return self.reject_unknown_writes(env);
        }
        let me = env.me();
        for node in std::mem::take(&mut self.waiting) {
            if node != me {
                self.hint(node, env);
            }
        }
        for (_, target) in std::mem::take(&mut self.fallback_writes) {
            if !self.as_fallback {
                self.hint(target, env);
            }
        }
        self.end(env)
    }
}
