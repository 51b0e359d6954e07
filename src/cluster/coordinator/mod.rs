//! The coordinator: runs client requests. Any node can coordinate any request.
//!
//! Each request is a task, which is a small state machine. A task sends *questions* (requests with an id that
//! the answer repeats) to replicas, including this node's own replica. It reacts to answers, refusals, lost
//! connections and its timer.
//!
//! - A read asks as many replicas as its level needs. One replica sends all values. The others send only the
//!   short values that are stored inside their records. The task joins the answers and repairs stale
//!   replicas. It answers the client once enough replicas are up to date (`read`).
//! - A write is coordinated by a replica of the key: this node, or one that the request is forwarded to
//!   (`forward`). That replica creates the new version and sends it to all others. Replicas that do not
//!   acknowledge it get a hint (`write`). If no replica accepts writes, a fallback (a node that is no replica
//!   of the key) may coordinate the write instead.
//! - A scan asks all readable nodes for a page of their records and joins the pages (`scan`).
//! - Clearing a keyspace asks all readable nodes what they have, and then tells the nodes to delete it
//!   (`clear`).
//! - Reads and writes of linearizable keyspaces use consensus instead (`linearizable`). What outlives such a
//!   task is in `proposer`.
//!
//! Where a task has a choice of nodes, it takes those last that answer far later than others (`slow_nodes`).

mod catch_up;
mod clear;
mod client_latency;
mod coverage;
mod forward;
mod heal;
mod latency;
mod linearizable;
mod proposer;
mod read;
mod reports;
mod scan;
mod slow_nodes;
mod task;
mod task_id;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use task::Requester;

use crate::causality::{Context, SiblingSet, Unseen};
use crate::cluster_view::ClusterView;
use crate::config::{NodeConfig, protected};
use crate::handoff::Handoff;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::replica::{DamagedRecord, Replica};
use crate::request::{Operation, Rejection, Request, Response};
use crate::store::{Change, MAX_USER_KEY_LEN, Page, StoreFailure, StoreOutcome, counted_pair_bytes};
use clear::ClearTask;
use client_latency::ClientLatency;
use heal::HealTask;
use proposer::EarlyPromises;
use read::ReadTask;
use scan::ScanTask;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use task::{Begun, OpenQuestion, Progress, Shared, Task, TaskEnv, Terms};
use task_id::TaskId;

/// Counts what a coordinator has done since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Requests received.
    pub requests: u64,
    /// Requests rejected because too many were in progress.
    pub shed: u64,
    /// Requests forwarded to a replica of their key.
    pub forwarded: u64,
    /// Replicas repaired by reads.
    pub read_repairs: u64,
    /// Unreadable records that were restored from other replicas.
    pub healed: u64,
    /// Additional replicas asked because others were slow.
    pub hedges: u64,
    /// Requests that ended with an unknown outcome.
    pub unknown: u64,
    /// Entries dropped from truncated version vectors.
    pub clock_truncated: u64,
}

/// An input of a task: an answer from a node or from the local store, or a lost connection.
#[derive(Debug)]
enum Reply {
    /// What a replica knows of a key, or which writes it has in a keyspace that is being cleared.
    Read(Result<SiblingSet, Refusal>),
    /// Whether a replica stored what it was sent.
    Write(Result<(), Refusal>),
    /// A replica stored an overwrite, and cannot confirm that this has replaced all earlier writes.
    Report { ready: bool, unseen: Option<Unseen> },
    /// The response to a forwarded request.
    Forward(Response),
    /// A page of records.
    Page(Result<Page, Refusal>),
    /// The connection to the node was lost.
    ConnectionLost,
    /// This node's store created the new version. It is visible, but not durable yet.
    VersionCreated(SiblingSet, Context),
    /// This node has stored the writes of its own proposal. They are not durable yet.
    Accepted,
    /// This node's store did not create the new version.
    VersionFailed(StoreFailure),
}

/// The other parts of the node that a coordinator works with.
pub(crate) struct NodeEnv<'a, 'b> {
    pub(crate) out: &'a mut Outbox<'b>,
    pub(crate) config: &'a NodeConfig,
    pub(crate) view: &'a ClusterView,
    pub(crate) replica: &'a mut Replica,
    pub(crate) handoff: &'a mut Handoff,
    /// Whether this node's store may create versions.
    pub(crate) may_create_versions: bool,
}

/// Runs client requests.
#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    tasks: BTreeMap<TaskId, ScheduledTask>,
    timers: BTreeSet<(Duration, TaskId)>,
    last_task: u64,
    /// Unreadable records that are being healed, by their task.
    healing: BTreeMap<TaskId, DamagedRecord>,
    shared: Shared,
    pub(crate) client_latency: ClientLatency,
}

/// A task, who still waits for its answer, and the time at which its timer is due.
#[derive(Debug)]
struct ScheduledTask {
    task: Box<dyn Task>,
    requester: Option<Requester>,
    began_at: Duration,
    wake_at: Duration,
}

impl<'b> NodeEnv<'_, 'b> {
    /// Builds the environment in which the task `id` runs.
    fn of_task<'a>(
        &'a mut self,
        id: TaskId,
        requester: &'a mut Option<Requester>,
        shared: &'a mut Shared,
    ) -> TaskEnv<'a, 'b> {
        let NodeEnv { ref mut out, config, view, ref mut replica, ref mut handoff, may_create_versions } =
            *self;
        TaskEnv { id, out, config, view, replica, handoff, may_create_versions, shared, requester }
    }
}

impl Coordinator {
    /// The counters since the node started.
    pub(crate) fn counters(&self) -> Counters {
        self.shared.counters
    }

    pub(crate) fn early_promises(&mut self) -> &mut EarlyPromises {
        &mut self.shared.proposer.early
    }

    /// The nodes that requests have avoided for several seconds, because they answer late.
    pub(crate) fn slow_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.shared.slow_nodes.lasting()
    }

    /// The number of requests without an answer.
    pub(crate) fn open(&self) -> usize {
        self.shared.open
    }

    /// The number of the last task that began.
    pub(crate) fn last_task(&self) -> u64 {
        self.last_task
    }

    /// Whether all tasks with ids up to and including `task` have ended.
    pub(crate) fn has_ended(&self, task: u64) -> bool {
        self.tasks.first_key_value().is_none_or(|(first, _)| first.0 > task)
    }

    /// When the next timer is due.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Begins a request.
    pub(crate) fn request(&mut self, requester: Requester, request: Request, node_env: &mut NodeEnv<'_, '_>) {
        self.shared.counters.requests += 1;
        let most = node_env.config.max_requests;
        if self.shared.open >= most || self.tasks.len() >= 4 * most {
            self.shared.counters.shed += 1;
            return requester.answer(Response::Rejected(Rejection::Overloaded), node_env.out);
        }
        if let Err(rejection) = check(&request, node_env) {
            return requester.answer(Response::Rejected(rejection), node_env.out);
        }
        self.last_task += 1;
        self.shared.open += 1;
        let (id, mut requester) = (TaskId(self.last_task), Some(requester));
        let mut env = node_env.of_task(id, &mut requester, &mut self.shared);
        match begin(request, &mut env) {
            Ok(task) => self.insert_task(id, task, requester, node_env.out.now.monotonic),
            Err(rejection) => env.respond(Response::Rejected(rejection)),
        }
        self.wake_proposals(node_env);
        self.begin_healing(node_env);
    }

    /// Begins to heal a record that a replica cannot read.
    pub(crate) fn heal(&mut self, damaged: DamagedRecord, node_env: &mut NodeEnv<'_, '_>) {
        self.shared.damaged.push(damaged);
        self.begin_healing(node_env);
    }

    /// Starts healing the records that were reported as damaged. Skips records beyond `MAX_HEALING`: the next
    /// read reports them again.
    fn begin_healing(&mut self, node_env: &mut NodeEnv<'_, '_>) {
        for damaged in std::mem::take(&mut self.shared.damaged) {
            if !protected!(node_env.config, Healing)
                || self.healing.len() >= MAX_HEALING
                || self.healing.values().any(|healed| *healed == damaged)
            {
                continue;
            }
            self.last_task += 1;
            let id = TaskId(self.last_task);
            let begun = HealTask::begin(&damaged, &mut node_env.of_task(id, &mut None, &mut self.shared));
            if let Some(task) = begun {
                self.healing.insert(id, damaged);
                self.insert_task(id, Box::new(task), None, node_env.out.now.monotonic);
            }
        }
    }

    /// Keeps a task until its next answer or timer.
    fn insert_task(
        &mut self,
        id: TaskId,
        task: Box<dyn Task>,
        requester: Option<Requester>,
        began_at: Duration,
    ) {
        let wake_at = task.next_timer();
        self.timers.insert((wake_at, id));
        self.tasks.insert(id, ScheduledTask { task, requester, began_at, wake_at });
    }

    /// Passes a reply to its task.
    fn deliver(&mut self, id: TaskId, node: NodeId, reply: Reply, node_env: &mut NodeEnv<'_, '_>) {
        self.step_task(id, node_env, |task, env| task.on_reply(node, reply, env));
        self.wake_proposals(node_env);
    }

    /// Runs the proposals that have reached the front of their queue. Call it after each step of a task.
    fn wake_proposals(&mut self, node_env: &mut NodeEnv<'_, '_>) {
        while let Some(id) = self.shared.proposer.next_woken() {
            self.step_task(id, node_env, |task, env| task.on_turn(env));
        }
    }

    fn step_task(
        &mut self,
        id: TaskId,
        node_env: &mut NodeEnv<'_, '_>,
        step: impl FnOnce(&mut dyn Task, &mut TaskEnv<'_, '_>) -> Progress,
    ) {
        let Some(ScheduledTask { task, requester, began_at, wake_at }) = self.tasks.get_mut(&id) else {
            return;
        };
        let client_waits = requester.as_ref().is_some_and(Requester::is_client);
        let progress = step(&mut **task, &mut node_env.of_task(id, requester, &mut self.shared));
        if client_waits && requester.is_none() {
            self.client_latency.record(node_env.out.now.monotonic.saturating_sub(*began_at));
        }
        let is_done = matches!(progress, Progress::Done);
        if let Progress::ReplacedBy(other) = progress {
            *task = other;
        }
        if is_done {
            self.timers.remove(&(*wake_at, id));
            self.tasks.remove(&id);
            self.healing.remove(&id);
        } else if task.next_timer() != *wake_at {
            // Most replies do not change the task's timer.
            self.timers.remove(&(*wake_at, id));
            *wake_at = task.next_timer();
            self.timers.insert((*wake_at, id));
        }
        self.begin_healing(node_env);
    }

    /// Passes an answer to the task that asked. Answers to finished tasks are dropped.
    pub(crate) fn on_answer(&mut self, answer: Message, node_env: &mut NodeEnv<'_, '_>) {
        let (question, reply) = match answer {
            Message::ReadAnswer { question, result } => (question, Reply::Read(result)),
            Message::WriteAnswer { question, result } => (question, Reply::Write(result)),
            Message::WriteReport { question, ready, unseen } => (question, Reply::Report { ready, unseen }),
            Message::ForwardAnswer { question, response } => (question, Reply::Forward(response)),
            Message::PageAnswer { question, result, .. } => (question, Reply::Page(result)),
            _ => return,
        };
        self.shared.slow_nodes.on_answer(question, node_env.out.now.monotonic);
        let Some(asked) = self.shared.questions.remove(&question) else { return };
        // Only key reads measure a replica's response time. A write also waits for the disk, a forwarded
        // request waits for other nodes, and clearing a keyspace reads all records.
        let scheduled = self.tasks.get(&asked.task);
        if scheduled.map_or(matches!(reply, Reply::Read(Ok(_))), |scheduled| scheduled.task.is_timed(&reply))
        {
            let elapsed = node_env.out.now.monotonic.saturating_sub(asked.at);
            self.shared.latencies.record_answer(asked.node, elapsed);
        }
        self.deliver(asked.task, asked.node, reply, node_env);
    }

    /// Handles the local store's result of creating a version. The result arrives before the version is
    /// durable.
    pub(crate) fn on_version_result(
        &mut self,
        question: QuestionId,
        outcome: StoreOutcome,
        node_env: &mut NodeEnv<'_, '_>,
    ) {
        let reply = match outcome {
            StoreOutcome::Minted { set, context, truncated } => {
                self.shared.counters.clock_truncated += truncated as u64;
                Reply::VersionCreated(set, context)
            }
            StoreOutcome::Accepted => Reply::Accepted,
            StoreOutcome::Failed(failure) => Reply::VersionFailed(failure),
            _ => return,
        };
        // If the version was created, the question stays open: its answer will say whether the write is
        // durable.
        let Some(&OpenQuestion { task, node, .. }) = self.shared.questions.get(&question) else { return };
        if matches!(reply, Reply::VersionFailed(_)) {
            self.shared.questions.remove(&question);
        }
        self.deliver(task, node, reply, node_env);
    }

    /// Handles a lost connection. Fails the open questions to the node at `address`, because their answers
    /// will not arrive.
    pub(crate) fn on_connection_lost(&mut self, address: &Address, node_env: &mut NodeEnv<'_, '_>) {
        let is_gone = |(_, asked): &(_, &OpenQuestion)| node_env.view.address(asked.node) == Some(address);
        let gone: Vec<QuestionId> = self.shared.questions.iter().filter(is_gone).map(|(id, _)| *id).collect();
        for question in gone {
            if let Some(asked) = self.shared.questions.remove(&question) {
                self.deliver(asked.task, asked.node, Reply::ConnectionLost, node_env);
            }
        }
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self, node_env: &mut NodeEnv<'_, '_>) {
        self.shared.slow_nodes.tick(node_env.view, node_env.out.now.monotonic);
        while let Some(&(_, id)) = self.timers.first().filter(|(at, _)| *at <= node_env.out.now.monotonic) {
            self.step_task(id, node_env, |task, env| task.on_timer(env));
            self.wake_proposals(node_env);
        }
        self.shared.proposer.forget_old(node_env.out.now.monotonic);
        let horizon = node_env.out.now.monotonic.saturating_sub(MAX_ANSWER_TIME);
        // Question numbers grow with time, so the oldest questions come first.
        while self.shared.questions.first_key_value().is_some_and(|(_, asked)| asked.at < horizon) {
            self.shared.questions.pop_first();
        }
    }
}

/// Questions are forgotten after this time, whatever the timeout of their task is.
const MAX_ANSWER_TIME: Duration = Duration::from_secs(120);

/// The largest number of records that are healed at once.
const MAX_HEALING: usize = 64;

/// The longest timeout that a client may choose.
pub(crate) const MAX_TIMEOUT: Duration = crate::causality::LONGEST_REQUEST;

/// Begins the task that a valid request needs.
fn begin(request: Request, env: &mut TaskEnv<'_, '_>) -> Begun {
    let Request { keyspace, level, timeout, .. } = request;
    let terms = Terms { keyspace, level, deadline: env.now() + timeout };
    match request.operation {
        Operation::Scan { from, limit, values } => ScanTask::begin(from, limit, values, terms, env),
        Operation::Atomic { .. } => linearizable::begin(request, env),
        _ if env.view.is_linearizable(keyspace) => linearizable::begin(request, env),
        Operation::Get { key, context } => ReadTask::begin(key, context, terms, env),
        Operation::Write { ref key, .. } => write::begin(key.clone(), request, env),
        Operation::Clear => ClearTask::begin(terms, env),
    }
}

/// The longest place at which a scan continues: the successor of the longest storage key.
const MAX_CURSOR_LEN: usize = esker::MAX_KEY_LEN + 1;

/// Rejects invalid requests before anything is done.
fn check(request: &Request, node_env: &NodeEnv<'_, '_>) -> Result<(), Rejection> {
    if node_env.view.keyspace(request.keyspace).is_none() {
        let what = format!("there is no replicated keyspace {} in this cluster", request.keyspace);
        return Err(Rejection::Invalid(what));
    }
    if request.timeout.is_zero() || request.timeout > MAX_TIMEOUT {
        return Err(Rejection::Invalid("give a timeout of at least 1 ms and at most 60 s".to_owned()));
    }
    // No replica could look such a key up. `intent` checks the keys of atomic requests.
    match &request.operation {
        Operation::Get { key, .. } | Operation::Write { key, .. } if key.len() > MAX_USER_KEY_LEN => {
            let what = format!("the key has {} bytes and the limit is {MAX_USER_KEY_LEN}", key.len());
            return Err(Rejection::Invalid(what));
        }
        Operation::Scan { from, .. } if from.len() > MAX_CURSOR_LEN => {
            return Err(Rejection::Invalid("a scan continues at `next` of its last answer".to_owned()));
        }
        _ => {}
    }
    let limit = node_env.config.max_pair_bytes;
    let bytes = match &request.operation {
        Operation::Get { key, .. } => key.len(),
        Operation::Write { key, change, .. } => counted_pair_bytes(key, change.value_len()),
        Operation::Atomic { keys, .. } => keys
            .iter()
            .map(|key| counted_pair_bytes(&key.key, key.change.as_ref().map_or(0, Change::value_len)))
            .max()
            .unwrap_or(0),
        Operation::Scan { .. } | Operation::Clear => 0,
    };
    if bytes > limit {
        return Err(Rejection::PairTooLarge { bytes, limit });
    }
    Ok(())
}
