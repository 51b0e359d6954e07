//! The coordinator: runs client requests. Any node can coordinate any request.
//!
//! Each request is a task, which is a small state machine. A task sends *questions* (requests with an id that the answer repeats)
//! to replicas, including this node's own replica. It reacts to answers, refusals, lost connections and its timer.
//!
//! - A read asks as many replicas as its level needs. One replica sends all values. The others send only the short values that
//!   are stored inside their records. The task joins the answers and repairs stale replicas. It answers the client once enough
//!   replicas are up to date (`read`).
//! - A write is coordinated by a replica of the key: this node, or one that the request is forwarded to (`forward`).
//!   That replica creates the new version and sends it to all others. Replicas that do not acknowledge it get a hint
//!   (`write`). If no replica accepts writes, a fallback (a node that is no replica of the key) may coordinate the write
//!   instead.
//! - A scan asks all readable nodes for a page of their records and joins the pages (`scan`).
//! - Clearing a keyspace asks all readable nodes what they have, and then tells the nodes to delete it (`clear`).
//! - Reads and writes of linearizable keyspaces use consensus instead (`linearizable`).

mod catch_up;
mod clear;
mod coverage;
mod forward;
mod heal;
mod latency;
mod linearizable;
mod read;
mod scan;
mod task;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use task::Requester;

use crate::causality::{Context, SiblingSet};
use crate::cluster_view::ClusterView;
use crate::config::{NodeConfig, protected};
use crate::handoff::Handoff;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::replica::{DamagedRecord, Replica, VersionResult};
use crate::request::{Operation, Rejection, Request, Response};
use crate::store::{Page, StoreFailure};
use clear::ClearTask;
use forward::ForwardTask;
use heal::HealTask;
use latency::Latencies;
use linearizable::{EarlyPromiseTask, EarlyPromises, ProposalTask, Proposer, VoteReadTask};
use read::ReadTask;
use scan::ScanTask;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use task::{OpenQuestion, Progress, TaskEnv, TaskId};
use write::WriteTask;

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

#[derive(Debug)]
enum Task {
    Read(ReadTask),
    Write(WriteTask),
    Forward(ForwardTask),
    Scan(ScanTask),
    Heal(HealTask),
    Clear(ClearTask),
    VoteRead(VoteReadTask),
    EarlyPromise(EarlyPromiseTask),
    Proposal(ProposalTask),
}

impl Task {
    /// When the task's timer is due.
    fn next_timer(&self) -> Duration {
        match self {
            Task::Read(task) => task.next_timer(),
            Task::Write(task) => task.next_timer(),
            Task::Forward(task) => task.next_timer(),
            Task::Scan(task) => task.next_timer(),
            Task::Heal(task) => task.next_timer(),
            Task::Clear(task) => task.next_timer(),
            Task::VoteRead(task) => task.next_timer(),
            Task::EarlyPromise(task) => task.next_timer(),
            Task::Proposal(task) => task.next_timer(),
        }
    }
}

/// An input of a task: an answer from a node or from the local store, or a lost connection.
#[derive(Debug)]
enum Reply {
    /// What a replica knows of a key, or which writes it has in a keyspace that is being cleared.
    Read(Result<SiblingSet, Refusal>),
    /// Whether a replica stored what it was sent.
    Write(Result<(), Refusal>),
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
    /// The number of tasks whose client has no answer yet.
    open: usize,
    /// Unreadable records that are being healed.
    healing: BTreeSet<DamagedRecord>,
    shared: Shared,
}

/// A task, and the time at which its timer is due.
#[derive(Debug)]
struct ScheduledTask {
    /// Boxed because a task is large and the map moves its entries.
    task: Box<Task>,
    wake_at: Duration,
}

/// The data that all tasks use.
#[derive(Debug, Default)]
struct Shared {
    questions: BTreeMap<QuestionId, OpenQuestion>,
    latencies: Latencies,
    counters: Counters,
    /// Unreadable records for which no healing has begun.
    damaged: Vec<DamagedRecord>,
    proposer: Proposer,
}

impl Shared {
    /// Builds the environment in which the task `id` runs.
    fn task_env<'a, 'b>(&'a mut self, id: TaskId, node_env: &'a mut NodeEnv<'_, 'b>) -> TaskEnv<'a, 'b> {
        TaskEnv {
            id,
            out: node_env.out,
            config: node_env.config,
            view: node_env.view,
            replica: node_env.replica,
            handoff: node_env.handoff,
            may_create_versions: node_env.may_create_versions,
            questions: &mut self.questions,
            latencies: &mut self.latencies,
            counters: &mut self.counters,
            damaged: &mut self.damaged,
            proposer: &mut self.proposer,
            answered: false,
        }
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

    /// The number of requests without an answer.
    pub(crate) fn open(&self) -> usize {
        self.open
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
        if self.open >= node_env.config.max_requests || self.tasks.len() >= 4 * node_env.config.max_requests {
            self.shared.counters.shed += 1;
            requester.answer(Response::Rejected(Rejection::Overloaded), node_env.out);
            return;
        }
        if let Err(rejection) = check(&request, node_env) {
            requester.answer(Response::Rejected(rejection), node_env.out);
            return;
        }
        self.last_task += 1;
        let id = TaskId(self.last_task);
        self.open += 1;
        let mut env = self.shared.task_env(id, node_env);
        let begun = match request.operation {
            Operation::Atomic { .. } => linearizable::begin(requester, request, &mut env),
            Operation::Get { .. } | Operation::Write { .. } | Operation::Clear
                if env.view.is_linearizable(request.keyspace) =>
            {
                linearizable::begin(requester, request, &mut env)
            }
            Operation::Get { .. } => ReadTask::begin(requester, request, &mut env).map(Task::Read),
            Operation::Scan { .. } => ScanTask::begin(requester, request, &mut env).map(Task::Scan),
            Operation::Write { .. } => write::begin(requester, request, &mut env),
            Operation::Clear => ClearTask::begin(requester, request, &mut env).map(Task::Clear),
        };
        let answered = env.answered;
        if answered {
            self.open -= 1;
        }
        if let Some(task) = begun {
            self.insert_task(id, Box::new(task));
        }
        self.wake_proposals(node_env);
        self.begin_healing(node_env);
    }

    /// Begins to heal a record that a replica cannot read.
    pub(crate) fn heal(&mut self, damaged: DamagedRecord, node_env: &mut NodeEnv<'_, '_>) {
        self.shared.damaged.push(damaged);
        self.begin_healing(node_env);
    }

    /// Starts healing the records that were reported as damaged. Skips records beyond `MAX_HEALING`: the next read reports them
    /// again.
    fn begin_healing(&mut self, node_env: &mut NodeEnv<'_, '_>) {
        for damaged in std::mem::take(&mut self.shared.damaged) {
            if !protected!(node_env.config, Healing)
                || self.healing.len() >= MAX_HEALING
                || self.healing.contains(&damaged)
            {
                continue;
            }
            self.last_task += 1;
            let id = TaskId(self.last_task);
            let mut env = self.shared.task_env(id, node_env);
            if let Some(task) = HealTask::begin(damaged.clone(), &mut env) {
                self.healing.insert(damaged);
                self.insert_task(id, Box::new(Task::Heal(task)));
            }
        }
    }

    /// Keeps a task until its next answer or timer.
    fn insert_task(&mut self, id: TaskId, task: Box<Task>) {
        let wake_at = task.next_timer();
        self.timers.insert((wake_at, id));
        self.tasks.insert(id, ScheduledTask { task, wake_at });
    }

    /// Passes a reply to its task.
    fn deliver(&mut self, id: TaskId, node: NodeId, reply: Reply, node_env: &mut NodeEnv<'_, '_>) {
        self.step_task(id, node_env, |task, env| match task {
            Task::Read(task) => task.on_reply(node, reply, env),
            Task::Write(task) => task.on_reply(node, reply, env),
            Task::Forward(task) => task.on_reply(node, reply, env),
            Task::Scan(task) => task.on_reply(node, reply, env),
            Task::Heal(task) => task.on_reply(node, reply, env),
            Task::Clear(task) => task.on_reply(node, reply, env),
            Task::VoteRead(task) => task.on_reply(node, reply, env),
            Task::EarlyPromise(task) => task.on_reply(reply, env),
            Task::Proposal(task) => task.on_reply(node, reply, env),
        });
        self.wake_proposals(node_env);
    }

    /// Runs the proposals that have reached the front of their queue. Call it after each step of a task.
    fn wake_proposals(&mut self, node_env: &mut NodeEnv<'_, '_>) {
        while let Some(id) = self.shared.proposer.next_woken() {
            self.step_task(id, node_env, |task, env| match task {
                Task::Proposal(task) => task.on_turn(env),
                _ => Progress::Waiting,
            });
        }
    }

    fn step_task(
        &mut self,
        id: TaskId,
        node_env: &mut NodeEnv<'_, '_>,
        step: impl FnOnce(&mut Task, &mut TaskEnv<'_, '_>) -> Progress,
    ) {
        let Some(ScheduledTask { task, wake_at }) = self.tasks.get_mut(&id) else { return };
        let mut env = self.shared.task_env(id, node_env);
        let progress = step(task, &mut env);
        if env.answered {
            self.open -= 1;
        }
        let next = match progress {
            Progress::Waiting => Some(task.next_timer()),
            Progress::ReplacedBy(other) => {
                *task = other;
                Some(task.next_timer())
            }
            Progress::Done => None,
        };
        // Most replies do not change the task's timer.
        if next != Some(*wake_at) {
            self.timers.remove(&(*wake_at, id));
            match next {
                Some(next) => {
                    *wake_at = next;
                    self.timers.insert((next, id));
                }
                None => {
                    if let Some(removed) = self.tasks.remove(&id)
                        && let Task::Heal(task) = &*removed.task
                    {
                        self.healing.remove(task.damaged());
                    }
                }
            }
        }
        self.begin_healing(node_env);
    }

    /// Passes an answer to the task that asked. Answers to finished tasks are dropped.
    pub(crate) fn on_answer(&mut self, answer: Message, node_env: &mut NodeEnv<'_, '_>) {
        let (question, reply) = match answer {
            Message::ReadAnswer { question, result } => (question, Reply::Read(result)),
            Message::WriteAnswer { question, result } => (question, Reply::Write(result)),
            Message::ForwardAnswer { question, response } => (question, Reply::Forward(response)),
            Message::PageAnswer { question, result, .. } => (question, Reply::Page(result)),
            _ => return,
        };
        let Some(asked) = self.shared.questions.remove(&question) else { return };
        // Only key reads measure a replica's response time. A write also waits for the disk, a forwarded request waits for other
        // nodes, and clearing a keyspace reads all records.
        let is_clear = |scheduled: &ScheduledTask| matches!(*scheduled.task, Task::Clear(_));
        if matches!(reply, Reply::Read(Ok(_))) && !self.tasks.get(&asked.task).is_some_and(is_clear) {
            self.shared
                .latencies
                .record_answer(asked.node, node_env.out.now.monotonic.saturating_sub(asked.at));
        }
        self.deliver(asked.task, asked.node, reply, node_env);
    }

    /// Handles the local store's result of creating a version. The result arrives before the version is durable.
    pub(crate) fn on_version_result(&mut self, result: VersionResult, node_env: &mut NodeEnv<'_, '_>) {
        let (question, reply) = match result {
            VersionResult::Created { question, set, context, truncated } => {
                self.shared.counters.clock_truncated += truncated as u64;
                (question, Reply::VersionCreated(set, context))
            }
            VersionResult::Accepted { question } => (question, Reply::Accepted),
            VersionResult::Failed { question, failure } => (question, Reply::VersionFailed(failure)),
        };
        // If the version was created, the question stays open: its answer will say whether the write is durable.
        let Some(asked) = self.shared.questions.get(&question) else { return };
        let (task, node) = (asked.task, asked.node);
        if matches!(reply, Reply::VersionFailed(_)) {
            self.shared.questions.remove(&question);
        }
        self.deliver(task, node, reply, node_env);
    }

    /// Handles a lost connection. Fails the open questions to the node at `address`, because their answers will not arrive.
    pub(crate) fn on_connection_lost(&mut self, address: &Address, node_env: &mut NodeEnv<'_, '_>) {
        let view = node_env.view;
        let gone: Vec<QuestionId> = self
            .shared
            .questions
            .iter()
            .filter(|(_, asked)| view.address(asked.node) == Some(address))
            .map(|(question, _)| *question)
            .collect();
        for question in gone {
            if let Some(asked) = self.shared.questions.remove(&question) {
                self.deliver(asked.task, asked.node, Reply::ConnectionLost, node_env);
            }
        }
    }

    /// Runs the timers that are due. A task's `on_timer` is never called before its `next_timer`.
    pub(crate) fn tick(&mut self, node_env: &mut NodeEnv<'_, '_>) {
        while let Some(&(at, id)) = self.timers.first() {
            if at > node_env.out.now.monotonic {
                break;
            }
            self.step_task(id, node_env, |task, env| match task {
                Task::Read(task) => task.on_timer(env),
                Task::Write(task) => task.on_timer(env),
                Task::Forward(task) => task.on_timer(env),
                Task::Scan(task) => task.on_timer(env),
                Task::Heal(task) => task.on_timer(env),
                Task::Clear(task) => task.on_timer(env),
                Task::VoteRead(task) => task.on_timer(env),
                Task::EarlyPromise(task) => task.on_timer(env),
                Task::Proposal(task) => task.on_timer(env),
            });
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
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// Rejects invalid requests before anything is done.
fn check(request: &Request, node_env: &NodeEnv<'_, '_>) -> Result<(), Rejection> {
    if node_env.view.keyspace(request.keyspace).is_none() {
        let what = format!("there is no replicated keyspace {} in this cluster", request.keyspace);
        return Err(Rejection::Invalid(what));
    }
    if request.timeout.is_zero() || request.timeout > MAX_TIMEOUT {
        return Err(Rejection::Invalid("give a timeout of at least 1 ms and at most 60 s".to_owned()));
    }
    let limit = node_env.config.max_pair_bytes;
    let bytes = match &request.operation {
        Operation::Get { key, .. } => key.len(),
        Operation::Write { key, change, .. } => key.len() + change.value_len(),
        Operation::Atomic { keys, .. } => keys.iter().map(linearizable::pair_len).max().unwrap_or(0),
        Operation::Scan { .. } | Operation::Clear => 0,
    };
    if bytes > limit {
        return Err(Rejection::PairTooLarge { bytes, limit });
    }
    Ok(())
}
