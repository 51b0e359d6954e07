//! [`ClearTask`]: deletes everything in a keyspace.
//!
//! ```text
//!   1. ask all readable nodes for their clocks ──► 2. tell all reachable nodes to delete ──► answer the client
//! ```
//! In the first step, every node returns a clock that covers its writes. The level decides how many nodes must answer. With
//! QUORUM, the joined clock covers every write that a quorum acknowledged before the clear began. It may or may not cover a
//! concurrent write. In the second step, the nodes delete what the joined clock covers. An absent node learns of the clear when
//! it returns; see [`Replica::tell_cleared`](crate::replica::Replica::tell_cleared).

use super::Reply;
use super::coverage::Coverage;
use super::read::refusal_text;
use super::task::{Progress, Requester, TaskEnv};
use crate::causality::{Context, VectorClock};
use crate::id::NodeId;
use crate::message::Message;
use crate::request::{Level, Rejection, Request, Response};
use crate::store::KeyspaceId;
use std::time::Duration;

/// A request to delete everything in a keyspace.
#[derive(Debug)]
pub(super) struct ClearTask {
    requester: Requester,
    keyspace: KeyspaceId,
    level: Level,
    coverage: Coverage,
    /// Covers the writes to delete.
    clock: VectorClock,
    /// Whether the task is in its second step.
    deleting: bool,
    waiting: Vec<NodeId>,
    answered: Vec<NodeId>,
    last_refusal: String,
    /// The time for each of the two steps.
    step_timeout: Duration,
    deadline: Duration,
}

impl ClearTask {
    /// Asks all readable nodes for their clocks. Returns `None` if the request was answered at once.
    pub(super) fn begin(
        requester: Requester,
        request: Request,
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<ClearTask> {
        if !env.view.all_support_clear() {
            let what = "a node of this cluster runs an earlier release, which cannot delete a keyspace in one step, or \
                        nothing was heard of it yet: delete the keys";
            env.respond(&requester, Response::Rejected(Rejection::Invalid(what.to_owned())));
            return None;
        }
        let readable = |node: &NodeId| env.view.is_readable(*node);
        let mut task = ClearTask {
            requester,
            keyspace: request.keyspace,
            level: request.level,
            coverage: Coverage::new(request.keyspace, env.view),
            clock: VectorClock::new(),
            deleting: false,
            waiting: env.view.members.keys().copied().filter(readable).collect(),
            answered: Vec::new(),
            last_refusal: "the others are down, unreachable, or being rebuilt".to_owned(),
            step_timeout: request.timeout,
            deadline: env.now() + request.timeout,
        };
        if !task.coverage.is_met(task.level, &task.waiting, env.view) {
            task.reject(env);
            return None;
        }
        let keyspace = task.keyspace;
        task.waiting.retain(|&node| env.ask(node, |question| Message::Known { question, keyspace }));
        Some(task)
    }

    pub(super) fn next_timer(&self) -> Duration {
        self.deadline
    }

    pub(super) fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.deleting && matches!(reply, Reply::Read(_)) {
            // An answer from the first step that came too late. The node must still confirm the second step.
            return Progress::Waiting;
        }
        self.waiting.retain(|id| *id != node);
        match reply {
            Reply::Read(Ok(known)) => {
                self.clock.join(known.clock());
                self.answered.push(node);
            }
            Reply::Write(Ok(())) if self.deleting => self.answered.push(node),
            Reply::Read(Err(refusal)) | Reply::Write(Err(refusal)) => {
                self.last_refusal = refusal_text(&refusal)
            }
            _ => {}
        }
        if self.waiting.is_empty() { self.advance(env) } else { Progress::Waiting }
    }

    /// Ends the current step. Called when no answer is outstanding, or at the deadline.
    fn advance(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let is_enough = self.coverage.is_met(self.level, &self.answered, env.view);
        let acks = self.answered.len() as u32;
        if self.deleting {
            let response = match is_enough {
                true => Response::Written { context: Context::default(), acks, fallbacks: 0 },
                false => Response::Unknown { acks, why: self.last_refusal.clone() },
            };
            env.respond(&self.requester, response);
            return Progress::Done;
        }
        if !is_enough {
            self.reject(env);
            return Progress::Done;
        }
        self.deleting = true;
        self.answered.clear();
        self.deadline = env.now() + self.step_timeout;
        let reachable = |node: &NodeId| env.view.is_reachable(*node);
        self.waiting = env.view.members.keys().copied().filter(reachable).collect();
        let (keyspace, clock) = (self.keyspace, &self.clock);
        self.waiting.retain(|&node| {
            let clock = clock.clone();
            env.ask(node, |question| Message::Clear { question, keyspace, clock })
        });
        Progress::Waiting
    }

    fn reject(&self, env: &mut TaskEnv<'_, '_>) {
        let (have, need) = (self.answered.len() as u32, env.view.members.len() as u32);
        let rejection = Rejection::Unavailable { have, need, why: self.last_refusal.clone() };
        env.respond(&self.requester, Response::Rejected(rejection));
    }

    /// At the deadline the task continues without the nodes that have not answered.
    pub(super) fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if env.now() < self.deadline {
            return Progress::Waiting;
        }
        self.waiting.clear();
        self.advance(env)
    }
}
