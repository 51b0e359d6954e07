//! What all tasks share: the trait [`Task`], the requester, open questions, and the [`TaskEnv`].

use super::latency::Latencies;
use super::proposer::Proposer;
use super::slow_nodes::SlowNodes;
use super::task_id::TaskId;
use super::{Counters, Reply};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::config::NodeConfig;
use crate::event::RequestId;
use crate::handoff::Handoff;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::replica::{DamagedRecord, Replica};
use crate::request::{Impossible, Level, Quota, Rejection, Response};
use crate::store::KeyspaceId;
use esker::Slice;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

/// A request, or the healing of a record, as a small state machine.
pub(super) trait Task: Debug + Send + Sync {
    /// When the task's timer is due.
    fn next_timer(&self) -> Duration;

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress;

    /// Never called before `next_timer`.
    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress;

    /// Runs a proposal that has reached the front of its queue.
    fn on_turn(&mut self, _: &mut TaskEnv<'_, '_>) -> Progress {
        Progress::Waiting
    }

    /// Whether this reply shows a replica's response time.
    fn is_timed(&self, reply: &Reply) -> bool {
        matches!(reply, Reply::Read(Ok(_)))
    }
}

/// A task that has begun, or the reason why its request is rejected at once.
pub(super) type Begun = Result<Box<dyn Task>, Rejection>;

/// What a read, a scan or a clear asks for besides its operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) keyspace: KeyspaceId,
    pub(super) level: Level,
    pub(super) deadline: Duration,
}

/// The sender of a request, to which the answer goes.
#[derive(Clone, Debug)]
pub(crate) enum Requester {
    /// A client of this node.
    Client(RequestId),
    /// Another node, which forwarded a client's request.
    Peer {
        /// The address for the answer.
        address: Address,
        /// The other node's number for the request.
        question: QuestionId,
    },
}

impl Requester {
    /// Sends the response.
    pub(crate) fn answer(&self, response: Response, out: &mut Outbox<'_>) {
        match self {
            Requester::Client(id) => out.respond(*id, response),
            Requester::Peer { address, question } => {
                out.send(address, Message::ForwardAnswer { question: *question, response });
            }
        }
    }

    pub(crate) fn is_client(&self) -> bool {
        matches!(self, Requester::Client(_))
    }
}

/// A request to a node that has not been answered yet.
#[derive(Debug)]
pub(super) struct OpenQuestion {
    pub(super) task: TaskId,
    pub(super) node: NodeId,
    pub(super) at: Duration,
}

/// What happens to a task after a reply or a timer.
#[derive(Debug)]
pub(super) enum Progress {
    /// The task waits for more.
    Waiting,
    /// Another task takes over.
    ReplacedBy(Box<dyn Task>),
    /// The task is finished.
    Done,
}

/// The data that all tasks use.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// The number of requests without an answer.
    pub(super) open: usize,
    pub(super) questions: BTreeMap<QuestionId, OpenQuestion>,
    pub(super) latencies: Latencies,
    pub(super) slow_nodes: SlowNodes,
    pub(super) counters: Counters,
    /// Unreadable records for which no healing has begun.
    pub(super) damaged: Vec<DamagedRecord>,
    pub(super) proposer: Proposer,
}

/// What a task can use while it runs.
pub(super) struct TaskEnv<'a, 'b> {
    pub(super) id: TaskId,
    pub(super) out: &'a mut Outbox<'b>,
    pub(super) config: &'a NodeConfig,
    pub(super) view: &'a ClusterView,
    pub(super) replica: &'a mut Replica,
    pub(super) handoff: &'a mut Handoff,
    pub(super) may_create_versions: bool,
    pub(super) shared: &'a mut Shared,
    /// Who waits for the answer. `None` once it is sent, and for a task that heals.
    pub(super) requester: &'a mut Option<Requester>,
}

impl TaskEnv<'_, '_> {
    pub(super) fn me(&self) -> NodeId {
        self.view.me
    }

    /// Whether the request may be forwarded. Only the node that the client asked forwards a request.
    pub(super) fn may_forward(&self) -> bool {
        self.requester.as_ref().is_some_and(Requester::is_client)
    }

    /// Drops the questions of a read or a scan, because the ring has changed under it. Returns the terms on
    /// which it begins again.
    pub(super) fn start_over(&mut self, terms: Terms) -> Terms {
        self.shared.questions.retain(|_, question| question.task != self.id);
        Terms { deadline: terms.deadline.max(self.now()), ..terms }
    }

    /// Ends the task, and leaves its request to another one.
    pub(super) fn hand_over(&mut self, begun: Begun) -> Progress {
        begun.map_or_else(|rejection| self.reject(rejection), Progress::ReplacedBy)
    }

    pub(super) fn now(&self) -> Duration {
        self.out.now.monotonic
    }

    /// The replicas of a key and the quota of a level. Fails if the level is impossible on these replicas.
    pub(super) fn replica_set(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        level: Level,
    ) -> Result<(Vec<NodeId>, Quota), Rejection> {
        let replicas = self.view.replicas(keyspace, key);
        let quota = self.view.quota(level, &replicas).map_err(|Impossible { have, need }| {
            Rejection::unavailable(have, need, &format!("level {level} is not possible on {have} replicas"))
        })?;
        Ok((replicas.into_all(), quota))
    }

    /// Allocates the id for a request to `node`, and registers it so that the answer reaches this task.
    pub(super) fn question(&mut self, node: NodeId) -> QuestionId {
        let question = self.out.question(Component::Coordinator);
        self.shared
            .questions
            .insert(question, OpenQuestion { task: self.id, node, at: self.out.now.monotonic });
        question
    }

    /// Sends `node` the request that `message` builds from a new id. Returns false if the node's address is
    /// unknown.
    pub(super) fn ask(&mut self, node: NodeId, message: impl FnOnce(QuestionId) -> Message) -> bool {
        let view = self.view;
        let Some(address) = view.address(node) else { return false };
        let question = self.question(node);
        let message = message(question);
        // Other questions take long on a sound node too: they wait for further nodes, or read many records.
        if node != view.me
            && matches!(message, Message::Read { .. } | Message::Write { .. } | Message::Vote { .. })
        {
            self.shared.slow_nodes.on_asked(node, question, self.out.now.monotonic);
        }
        self.out.send(address, message);
        true
    }

    /// Reads `key` from `node` only to time the answer, unless another question to it is being timed.
    pub(super) fn probe(&mut self, node: NodeId, keyspace: KeyspaceId, key: &Slice) {
        if node != self.me()
            && !self.shared.slow_nodes.is_timing(node)
            && let Some(address) = self.view.address(node)
        {
            let question = self.out.question(Component::Coordinator);
            self.shared.slow_nodes.on_asked(node, question, self.out.now.monotonic);
            self.out.send(address, Message::Read { question, keyspace, key: key.clone(), bodies: false });
        }
    }

    /// Asks `node` for its record of a key. Without `bodies`, it leaves out long values.
    pub(super) fn read(&mut self, node: NodeId, keyspace: KeyspaceId, key: &Slice, bodies: bool) -> bool {
        self.ask(node, |question| Message::Read { question, keyspace, key: key.clone(), bodies })
    }

    /// Reports that a node cannot read its record of a key, so that the record is healed.
    pub(super) fn heal(&mut self, keyspace: KeyspaceId, key: &Slice, node: NodeId) {
        self.shared.damaged.push(DamagedRecord::new(keyspace, key.clone(), node));
    }

    /// Answers the request. A task must call this only once.
    pub(super) fn respond(&mut self, response: Response) {
        debug_assert!(self.requester.is_some(), "a request is answered once");
        let Some(requester) = self.requester.take() else { return };
        self.shared.open -= 1;
        self.shared.counters.unknown += u64::from(matches!(response, Response::Unknown { .. }));
        requester.answer(response, self.out);
    }

    /// Answers the request, and ends the task.
    pub(super) fn finish(&mut self, response: Response) -> Progress {
        self.respond(response);
        Progress::Done
    }

    pub(super) fn reject(&mut self, rejection: Rejection) -> Progress {
        self.finish(Response::Rejected(rejection))
    }

    /// Sorts nodes by preference: this node first, then its data centre, then by response time.
    /// Slow nodes come last.
    pub(super) fn by_preference(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        let my_dc = self.view.my_dc();
        nodes.sort_by_cached_key(|&node| {
            let is_far = self.view.members.get(&node).is_none_or(|entry| entry.dc != my_dc);
            let is_slow = self.shared.slow_nodes.contains(node);
            (node != self.me(), is_slow, is_far, self.shared.latencies.response_time(node))
        });
        nodes
    }
}
