//! [`ForwardTask`]: a write that is forwarded to a replica of its key, because this node cannot create the
//! new version. Requests for linearizable keyspaces are forwarded to their proposer in the same way.
//!
//! Only the node that the client asked forwards a write. That node tries the next replica only after the
//! previous one has answered that it did nothing. If two replicas accepted the same write, they would create
//! two versions.

use super::Reply;
use super::task::{Begun, Progress, Task, TaskEnv};
use crate::id::NodeId;
use crate::message::Message;
use crate::request::{Operation, Rejection, Request, Response};
use std::time::Duration;

/// A write that another node coordinates.
#[derive(Debug)]
pub(super) struct ForwardTask {
    request: Request,
    /// Replicas that were not asked yet. The best one is last.
    remaining: Vec<NodeId>,
    /// The replica that has the request now.
    asked: Option<NodeId>,
    probe_at: Duration,
    deadline: Duration,
}

/// Subtracted from the client's timeout, so that the other node's answer arrives in time.
const MARGIN: Duration = Duration::from_millis(20);

/// How often the replicas are probed while a request waits for its answer.
const PROBE_EVERY: Duration = Duration::from_millis(500);

impl ForwardTask {
    /// Forwards the request to the first of these nodes that accepts it. This node may be one of them. The
    /// client waits until `deadline`.
    pub(super) fn begin(
        request: Request,
        mut remaining: Vec<NodeId>,
        deadline: Duration,
        env: &mut TaskEnv<'_, '_>,
    ) -> Begun {
        remaining.reverse();
        let probe_at = env.now() + PROBE_EVERY;
        let mut task = ForwardTask { request, remaining, asked: None, probe_at, deadline };
        if task.remaining.iter().any(|node| env.shared.slow_nodes.contains(*node)) {
            task.probe(env);
        }
        env.shared.counters.forwarded += 1;
        if !task.forward_next(env) {
            let what = "no replica of the key can be reached that takes writes and has been heard of";
            return Err(Rejection::NotReady(what.to_owned()));
        }
        Ok(Box::new(task))
    }

    /// Finds out whether a replica is slow, or still is. This node may send them nothing but forwarded
    /// requests, and those do not tell: they also wait in the queue of a busy key.
    fn probe(&self, env: &mut TaskEnv<'_, '_>) {
        let key = match &self.request.operation {
            Operation::Get { key, .. } | Operation::Write { key, .. } => Some(key),
            Operation::Atomic { keys, .. } => keys.first().map(|first| &first.key),
            Operation::Scan { .. } | Operation::Clear => None,
        };
        let Some(key) = key else { return };
        for &node in self.remaining.iter().chain(&self.asked) {
            env.probe(node, self.request.keyspace, key);
        }
    }

    /// Forwards the request to the next replica. Returns whether there was one.
    fn forward_next(&mut self, env: &mut TaskEnv<'_, '_>) -> bool {
        let mut request = self.request.clone();
        let left = self.deadline.saturating_sub(env.now());
        request.timeout = left.saturating_sub(MARGIN).max(Duration::from_millis(1));
        while let Some(node) = self.remaining.pop() {
            let Some(generation) = env.view.generation(node).filter(|_| env.view.is_writable(node)) else {
                continue;
            };
            let request = request.clone();
            if env.ask(node, |question| Message::Forward {
                question,
                life: generation,
                request: Box::new(request),
            }) {
                self.asked = Some(node);
                return true;
            }
        }
        false
    }
}

impl Task for ForwardTask {
    fn next_timer(&self) -> Duration {
        self.deadline.min(self.probe_at)
    }

    fn on_reply(&mut self, _node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        let may_go_on = match &reply {
            // This replica did nothing, so another one may take the write.
            Reply::Forward(Response::Rejected(Rejection::NotReady(_))) => true,
            // The next proposer may reach a majority.
            Reply::Forward(Response::Rejected(Rejection::Unavailable { .. })) => {
                env.view.is_linearizable(self.request.keyspace)
            }
            // A read can be repeated.
            Reply::Forward(Response::Unknown { .. }) | Reply::ConnectionLost => {
                !self.request.operation.is_write()
            }
            _ => false,
        };
        if may_go_on && self.forward_next(env) {
            return Progress::Waiting;
        }
        let response = match reply {
            Reply::Forward(Response::Unknown { .. }) | Reply::ConnectionLost if may_go_on => {
                Response::not_ready("no replica of the key can be reached")
            }
            Reply::Forward(response) => response,
            _ => Response::Unknown {
                acks: 0,
                why: "the connection to the replica that had the write broke before its answer".to_owned(),
            },
        };
        env.finish(response)
    }

    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if env.now() < self.deadline {
            self.probe_at = env.now() + PROBE_EVERY;
            self.probe(env);
            return Progress::Waiting;
        }
        if let Some(node) = self.asked {
            env.shared.latencies.record_overdue(node);
        }
        let why = "the replica that had the write did not answer in time".to_owned();
        let response = if self.request.operation.is_write() {
            Response::Unknown { acks: 0, why }
        } else {
            Response::Rejected(Rejection::Timeout { have: 0, need: 1 })
        };
        env.finish(response)
    }
}
