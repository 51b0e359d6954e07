//! How a node begins requests: it coordinates them, or queues them until the ring is sealed or their keyspace has its new mode.

use super::{Node, QueuedRequest, node_env, outbox};
use crate::causality::Context;
use crate::config::protected;
use crate::coordinator::{MAX_TIMEOUT, NodeEnv, Requester};
use crate::event::{Effect, Moment};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::request::{Operation, Rejection, Request, Response, majority};
use crate::store::KeyspaceId;
use std::time::Duration;

const PAUSED: &str = "the keyspace is getting another conflict mode, and takes no requests until all nodes have compared it: try \
                      again, or see `esker cluster status`";

impl Node {
    pub(super) fn request(
        &mut self,
        now: Moment,
        requester: Requester,
        request: Request,
        effects: &mut Vec<Effect>,
    ) {
        if !self.formation.is_decided(request.keyspace) {
            let why =
                "the keyspace is being created: a majority of the members has not stored its definition yet";
            let response = Response::Rejected(Rejection::NotReady(why.to_owned()));
            requester.answer(response, &mut outbox!(self, now, effects));
            return;
        }
        if self.is_paused(request.keyspace) {
            return self.hold(now, requester, request, effects);
        }
        if self.formation.is_open() {
            let mut out = outbox!(self, now, effects);
            self.coordinator.request(requester, request, &mut node_env!(self), &mut out);
            return;
        }
        let is_read = !request.operation.is_write();
        let alone = self.formation.state().is_some_and(|state| state.members.len() == 1);
        let mut out = outbox!(self, now, effects);
        if is_read && alone && !self.formation.is_sealed() {
            requester.answer(nothing_written(&request), &mut out);
            return;
        }
        if self.queued.len() >= self.config.max_requests {
            requester.answer(Response::Rejected(Rejection::Overloaded), &mut out);
            return;
        }
        if !is_read {
            self.formation.want_seal(self.identity.node, &mut out);
        }
        if self.queued.is_empty() {
            // Answers to earlier probes are too old: something may have been written since.
            self.probe_at = now.monotonic;
            self.probe += 1;
            self.unsealed.clear();
        }
        let until = now.monotonic + request.timeout;
        self.queued.push_back(QueuedRequest { requester, request, until, probe: self.probe });
    }

    fn is_paused(&self, keyspace: KeyspaceId) -> bool {
        self.view.resize.is_some_and(|resize| resize.keyspace == keyspace && resize.is_pause())
            && protected!(self.config, ModePauses)
    }

    /// Queues a request until the pause of its keyspace ends. Rejects a forwarded request instead, because queuing it would
    /// deadlock: the forwarding node waits for the answer, and the pause cannot end until that node's requests have ended.
    fn hold(&mut self, now: Moment, requester: Requester, request: Request, effects: &mut Vec<Effect>) {
        let rejection = if !requester.is_client() || request.timeout.is_zero() {
            Rejection::NotReady(PAUSED.to_owned())
        } else if self.queued.len() >= self.config.max_requests {
            Rejection::Overloaded
        } else {
            let until = now.monotonic + request.timeout.min(MAX_TIMEOUT);
            return self.queued.push_back(QueuedRequest { requester, request, until, probe: self.probe });
        };
        requester.answer(Response::Rejected(rejection), &mut outbox!(self, now, effects));
    }

    /// Starts the queued requests once a majority has the sealed ring. Until then, rejects requests that have timed out, and
    /// gives reads an empty result if a majority knows of no sealed ring.
    pub(super) fn tick_queued(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if self.queued.is_empty() {
            return;
        }
        if self.formation.is_open() {
            for QueuedRequest { requester, mut request, until, .. } in std::mem::take(&mut self.queued) {
                // The client has waited already, so only the rest of its timeout is left.
                request.timeout = until.saturating_sub(now.monotonic);
                if self.is_paused(request.keyspace) {
                    self.hold(now, requester, request, effects);
                    continue;
                }
                request.timeout = request.timeout.max(Duration::from_millis(1));
                let mut out = outbox!(self, now, effects);
                self.coordinator.request(requester, request, &mut node_env!(self), &mut out);
            }
            return;
        }
        let known = self.formation.state().map(|state| state.members.len());
        let unwritten = known.is_some_and(|members| self.unsealed.len() + 1 >= majority(members));
        let mut out = outbox!(self, now, effects);
        for queued in std::mem::take(&mut self.queued) {
            let is_read = !queued.request.operation.is_write();
            if is_read && unwritten && queued.probe < self.probe && !self.formation.is_sealed() {
                queued.requester.answer(nothing_written(&queued.request), &mut out);
            } else if now.monotonic >= queued.until {
                let why = "this node is not part of a cluster yet, or the ring could not be sealed: a majority of the \
                           members, and before the first write the founder, must be reachable";
                queued.requester.answer(Response::Rejected(Rejection::NotReady(why.to_owned())), &mut out);
            } else {
                self.queued.push_back(queued);
            }
        }
        if !self.queued.is_empty() && now.monotonic >= self.probe_at {
            self.probe_at = now.monotonic + Duration::from_millis(200);
            self.unsealed.clear();
            self.probe += 1;
            let (me, probe) = (self.identity.node, self.probe);
            for (_, entry) in self.view.members.iter().filter(|(node, _)| **node != me) {
                out.send(&entry.address, Message::SealProbe { probe });
            }
        }
    }
}

/// The answer to a read, or to a request to clear a keyspace, before anything was written.
fn nothing_written(request: &Request) -> Response {
    match &request.operation {
        Operation::Atomic { keys, .. } => Response::Scanned {
            pairs: keys.iter().map(|key| (key.key.clone(), Vec::new())).collect(),
            next: None,
        },
        Operation::Scan { .. } => Response::Scanned { pairs: Vec::new(), next: None },
        _ => Response::Found { versions: Vec::new(), context: Context::default(), replied: 1 },
    }
}
