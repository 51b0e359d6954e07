//! [`ClearTask`]: deletes everything in a keyspace.
//!
//! ```text
//!   1. ask all readable nodes for their clocks ──► 2. tell all reachable nodes to delete ──► answer the client
//! ```
//! In the first step, every node returns a clock that covers its writes. The level decides how many nodes
//! must answer. With QUORUM, the joined clock covers every write that a quorum acknowledged before the clear
//! began. It may or may not cover a concurrent write. In the second step, the nodes delete what the joined
//! clock covers. An absent node learns of the clear when it returns; see
//! [`Replica::tell_cleared`](crate::replica::Replica::tell_cleared).

use super::Reply;
use super::coverage::Coverage;
use super::read::refusal_text;
use super::task::{Begun, Progress, Task, TaskEnv, Terms};
use crate::causality::{Context, VectorClock};
use crate::id::NodeId;
use crate::message::Message;
use crate::request::Response;
use crate::store::KeyspaceId;
use std::time::Duration;

/// A request to delete everything in a keyspace.
#[derive(Debug)]
pub(super) struct ClearTask {
    keyspace: KeyspaceId,
    coverage: Coverage,
    /// Covers the writes to delete.
    clock: VectorClock,
    /// Whether the task is in its second step.
    deleting: bool,
    /// The time for each of the two steps.
    step_timeout: Duration,
    deadline: Duration,
}

impl ClearTask {
    /// Asks all readable nodes for their clocks.
    pub(super) fn begin(terms: Terms, env: &mut TaskEnv<'_, '_>) -> Begun {
        let mut coverage = Coverage::new(terms, env.view)?;
        let Terms { keyspace, deadline, .. } = terms;
        coverage.waiting.retain(|&node| env.ask(node, |question| Message::Known { question, keyspace }));
        let (clock, step_timeout) = (VectorClock::new(), deadline - env.now());
        Ok(Box::new(ClearTask { keyspace, coverage, clock, deleting: false, step_timeout, deadline }))
    }
}

impl Task for ClearTask {
    fn next_timer(&self) -> Duration {
        self.deadline
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.deleting && matches!(reply, Reply::Read(_)) {
            // An answer from the first step that came too late. The node must still confirm the second step.
            return Progress::Waiting;
        }
        self.coverage.waiting.retain(|id| *id != node);
        match reply {
            Reply::Read(Ok(known)) => {
                self.clock.join(known.clock());
                self.coverage.answered.push(node);
            }
            Reply::Write(Ok(())) if self.deleting => self.coverage.answered.push(node),
            Reply::Read(Err(refusal)) | Reply::Write(Err(refusal)) => {
                self.coverage.last_refusal = refusal_text(&refusal)
            }
            _ => {}
        }
        if self.coverage.waiting.is_empty() { self.on_timer(env) } else { Progress::Waiting }
    }

    /// Ends the current step. Called when no answer is outstanding, or at the deadline.
    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let is_enough = self.coverage.is_met(env.view);
        let acks = self.coverage.answered.len() as u32;
        if self.deleting {
            let response = if is_enough {
                Response::Written { context: Context::default(), acks, fallbacks: 0 }
            } else {
                Response::Unknown { acks, why: self.coverage.last_refusal.clone() }
            };
            return env.finish(response);
        }
        if !is_enough {
            return env.reject(self.coverage.rejection(env.view));
        }
        self.deleting = true;
        self.coverage.answered.clear();
        self.deadline = env.now() + self.step_timeout;
        let reachable = |node: &NodeId| env.view.is_reachable(*node);
        self.coverage.waiting = env.view.members.keys().copied().filter(reachable).collect();
        let (keyspace, clock) = (self.keyspace, &self.clock);
        self.coverage.waiting.retain(|&node| {
            let clock = clock.clone();
            env.ask(node, |question| Message::Clear { question, keyspace, clock })
        });
        Progress::Waiting
    }

    fn is_timed(&self, _: &Reply) -> bool {
        false
    }
}
