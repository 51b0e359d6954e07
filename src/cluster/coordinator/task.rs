//! What all tasks share: the requester, open questions, and the [`TaskEnv`].

use super::latency::Latencies;
use super::linearizable::Proposer;
use super::read::ReadTask;
use super::scan::ScanTask;
use super::{Counters, Task};
use crate::causality::SiblingSet;
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::config::NodeConfig;
use crate::event::RequestId;
use crate::handoff::Handoff;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::replica::{DamagedRecord, Replica};
use crate::request::{Level, Operation, Quota, Rejection, Request, Response};
use crate::store::KeyspaceId;
use esker::{Durability, Slice};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TaskId(pub(super) u64);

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

    /// Whether the request may be forwarded. Only the node that the client asked forwards a request.
    pub(crate) fn is_client(&self) -> bool {
        matches!(self, Requester::Client(_))
    }
}

/// The replicas of a key, and how many of them a request's level needs.
pub(super) struct ReplicaSet {
    pub(super) replicas: Vec<NodeId>,
    pub(super) quota: Quota,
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
    ReplacedBy(Box<Task>),
    /// The task is finished.
    Done,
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
    pub(super) questions: &'a mut BTreeMap<QuestionId, OpenQuestion>,
    pub(super) latencies: &'a mut Latencies,
    pub(super) counters: &'a mut Counters,
    /// Records that replicas reported as unreadable.
    pub(super) damaged: &'a mut Vec<DamagedRecord>,
    pub(super) proposer: &'a mut Proposer,
    /// Whether the task has answered its request.
    pub(super) answered: bool,
}

impl TaskEnv<'_, '_> {
    pub(super) fn me(&self) -> NodeId {
        self.view.me
    }

    /// A read or a scan that times out at `deadline`.
    pub(super) fn request_until(
        &self,
        deadline: Duration,
        keyspace: KeyspaceId,
        level: Level,
        operation: Operation,
    ) -> Request {
        let timeout = deadline.saturating_sub(self.now());
        Request { keyspace, operation, level, sloppy: false, durability: Durability::Synced, timeout }
    }

    /// Begins a read or a scan again, because the ring has changed under it. Answers to its earlier questions are dropped.
    pub(super) fn begin_again(&mut self, requester: Requester, request: Request) -> Progress {
        self.questions.retain(|_, question| question.task != self.id);
        let task = match request.operation {
            Operation::Scan { .. } => ScanTask::begin(requester, request, self).map(Task::Scan),
            _ => ReadTask::begin(requester, request, self).map(Task::Read),
        };
        task.map_or(Progress::Done, |task| Progress::ReplacedBy(Box::new(task)))
    }

    pub(super) fn now(&self) -> Duration {
        self.out.now.monotonic
    }

    /// The replicas of a key and the quota of a level. If the level is impossible on these replicas, rejects the
    /// request and returns `None`.
    pub(super) fn replica_set(
        &mut self,
        requester: &Requester,
        keyspace: KeyspaceId,
        key: &[u8],
        level: Level,
    ) -> Option<ReplicaSet> {
        let replicas = self.view.replicas(keyspace, key);
        match self.view.quota(level, &replicas) {
            Ok(quota) => Some(ReplicaSet { replicas: replicas.into_all(), quota }),
            Err(impossible) => {
                let why = format!("level {level} is not possible on {} replicas", impossible.have);
                let (have, need) = (impossible.have as u32, impossible.need as u32);
                self.respond(requester, Response::Rejected(Rejection::Unavailable { have, need, why }));
                None
            }
        }
    }

    /// Allocates the id for a request to `node`, and registers it so that the answer reaches this task.
    pub(super) fn question(&mut self, node: NodeId) -> QuestionId {
        let question = self.out.question(Component::Coordinator);
        self.questions.insert(question, OpenQuestion { task: self.id, node, at: self.out.now.monotonic });
        question
    }

    /// Sends `node` the request that `message` builds from a new id. Returns false if the node's address is unknown.
    pub(super) fn ask(&mut self, node: NodeId, message: impl FnOnce(QuestionId) -> Message) -> bool {
        let view = self.view;
        let Some(address) = view.address(node) else { return false };
        let question = self.question(node);
        self.out.send(address, message(question));
        true
    }

    /// Asks `node` for its record of a key. Without `bodies`, it leaves out long values.
    pub(super) fn read(&mut self, node: NodeId, keyspace: KeyspaceId, key: &Slice, bodies: bool) -> bool {
        self.ask(node, |question| Message::Read { question, keyspace, key: key.clone(), bodies })
    }

    /// Sends `node` a key's sibling set to store. With `stands_in_for`, the node stores the set as a fallback for that absent
    /// replica.
    pub(super) fn send_siblings(
        &mut self,
        node: NodeId,
        (keyspace, key): (KeyspaceId, &Slice),
        set: SiblingSet,
        durability: Durability,
        stands_in_for: Option<NodeId>,
    ) -> bool {
        let (key, heals) = (key.clone(), false);
        self.ask(node, |question| Message::Write {
            question,
            keyspace,
            key,
            set,
            durability,
            stands_in_for,
            heals,
        })
    }

    /// Reports that a node cannot read its record of a key, so that the record is healed.
    pub(super) fn heal(&mut self, keyspace: KeyspaceId, key: &Slice, node: NodeId) {
        self.damaged.push(DamagedRecord { keyspace, key: key.clone(), node });
    }

    /// Answers the request. A task must call this only once.
    pub(super) fn respond(&mut self, requester: &Requester, response: Response) {
        debug_assert!(!self.answered, "a request is answered once");
        self.answered = true;
        if matches!(response, Response::Unknown { .. }) {
            self.counters.unknown += 1;
        }
        requester.answer(response, self.out);
    }

    /// Sorts nodes by preference: this node first, then its data centre, then by response time.
    pub(super) fn by_preference(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = nodes.into_iter().collect();
        let my_dc = self.view.my_dc();
        nodes.sort_by_cached_key(|&node| {
            let is_far = self.view.members.get(&node).is_none_or(|entry| entry.dc != my_dc);
            (node != self.me(), is_far, self.latencies.response_time(node))
        });
        nodes
    }
}
