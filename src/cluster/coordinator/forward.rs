//! [`ForwardTask`]: a write that is forwarded to a replica of its key, because this node cannot create the new version.
//! Requests for linearizable keyspaces are forwarded to their proposer in the same way.
//!
//! Only the node that the client asked forwards a write. That node tries the next replica only after the previous one
//! has answered that it did nothing. If two replicas accepted the same write, they would create two versions.

use super::Reply;
use super::task::{Progress, Requester, TaskEnv};
use crate::id::NodeId;
use crate::message::Message;
use crate::request::{Rejection, Request, Response};
use std::time::Duration;

/// A write that another node coordinates.
#[derive(Debug)]
pub(super) struct ForwardTask {
    requester: Requester,
    request: Request,
    /// Replicas that were not asked yet. The best one is last.
    remaining: Vec<NodeId>,
    /// The replica that has the request now.
    asked: Option<NodeId>,
    deadline: Duration,
}

/// Subtracted from the client's timeout, so that the other node's answer arrives in time.
const MARGIN: Duration = Duration::from_millis(20);

impl ForwardTask {
    /// Forwards the request to the best node of `candidates`. The client waits until `deadline`.
    pub(super) fn begin(
        requester: Requester,
        request: Request,
        candidates: Vec<NodeId>,
        deadline: Duration,
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<ForwardTask> {
        let me = env.me();
        let candidates = env.by_preference(candidates.into_iter().filter(|&node| node != me));
        ForwardTask::in_order(requester, request, candidates, deadline, env)
    }

    /// Forwards the request to the first of these nodes that accepts it. This node may be one of them.
    pub(super) fn in_order(
        requester: Requester,
        request: Request,
        mut remaining: Vec<NodeId>,
        deadline: Duration,
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<ForwardTask> {
        remaining.reverse();
        let mut task = ForwardTask { requester, request, remaining, asked: None, deadline };
        env.counters.forwarded += 1;
        if !task.forward_next(env) {
            let what = "no replica of the key can be reached that takes writes and has been heard of";
            env.respond(&task.requester, Response::not_ready(what));
            return None;
        }
        Some(task)
    }

    pub(super) fn next_timer(&self) -> Duration {
        self.deadline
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
            if env.ask(node, |question| Message::Forward { question, life: generation, request }) {
                self.asked = Some(node);
                return true;
            }
        }
        false
    }

    pub(super) fn on_reply(&mut self, _node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        let response = match reply {
            // This replica did nothing, so another one may take the write.
            Reply::Forward(Response::Rejected(Rejection::NotReady(why))) => {
                if self.forward_next(env) {
                    return Progress::Waiting;
                }
                Response::Rejected(Rejection::NotReady(why))
            }
            // The next proposer may reach a majority.
            Reply::Forward(Response::Rejected(Rejection::Unavailable { .. }))
                if env.view.is_linearizable(self.request.keyspace) && self.forward_next(env) =>
            {
                return Progress::Waiting;
            }
            // A read can be repeated.
            Reply::Forward(Response::Unknown { .. }) | Reply::ConnectionLost
                if !self.request.operation.is_write() =>
            {
                if self.forward_next(env) {
                    return Progress::Waiting;
                }
                Response::not_ready("no replica of the key can be reached")
            }
            Reply::Forward(response) => response,
            _ => Response::Unknown {
                acks: 0,
                why: "the connection to the replica that had the write broke before its answer".to_owned(),
            },
        };
        env.respond(&self.requester, response);
        Progress::Done
    }

    pub(super) fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if let Some(node) = self.asked {
            env.latencies.record_overdue(node);
        }
        let why = "the replica that had the write did not answer in time".to_owned();
        let response = match self.request.operation.is_write() {
            true => Response::Unknown { acks: 0, why },
            false => Response::Rejected(Rejection::Timeout { have: 0, need: 1 }),
        };
        env.respond(&self.requester, response);
        Progress::Done
    }
}
