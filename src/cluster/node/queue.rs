//! [`Queue`]: how a node begins requests. It coordinates them, or queues them until the ring is sealed,
//! their keyspace has its new mode, or the node's search for the time has ended.

use super::cluster::Cluster;
use super::data::Data;
use super::time_probes::{TimeProbes, needs_probe};
use crate::causality::Context;
use crate::clocks::TimeOfDay;
use crate::config::protected;
use crate::coordinator::{MAX_TIMEOUT, Requester};
use crate::event::RequestId;
use crate::id::NodeId;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::request::{Operation, Rejection, Request, Response, majority};
use crate::store::KeyspaceId;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const PAUSED: &str = "the keyspace is getting another conflict mode, and takes no requests until all nodes have compared it: try \
                      again, or see `esker cluster status`";

/// A request that waits for the ring to be sealed, for the new mode of its keyspace, or for the time.
#[derive(Debug)]
struct QueuedRequest {
    requester: Requester,
    request: Request,
    until: Duration,
    /// The id of the last `SealProbe` sent before the request arrived. Only answers to later probes are
    /// recent enough for the request.
    probe: u64,
}

/// The requests that cannot begin yet.
#[derive(Debug, Default)]
pub(super) struct Queue {
    requests: VecDeque<QueuedRequest>,
    /// The members that answered the last `SealProbe`: they know of no sealed ring. If they and this node
    /// form a majority, nothing has been written yet, and queued reads get an empty result.
    unsealed: BTreeSet<NodeId>,
    probe_at: Duration,
    /// The id of the last `SealProbe`.
    probe: u64,
    time_probes: TimeProbes,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.time_probes.len() == 0
    }

    /// When the first request times out.
    pub(super) fn next_timer(&self) -> Option<Duration> {
        self.requests.iter().map(|queued| queued.until).chain(self.time_probes.next_timer()).min()
    }

    /// Records that the member `from` knew of no sealed ring when it got `probe`.
    pub(super) fn on_not_sealed(&mut self, from: NodeId, probe: u64) {
        if probe == self.probe {
            self.unsealed.insert(from);
        }
    }

    pub(super) fn reject_all(mut self, why: &str, out: &mut Outbox<'_>) {
        self.time_probes.refuse(Duration::MAX, why, out);
        self.requests.iter().for_each(|queued| queued.requester.answer(Response::not_ready(why), out));
    }

    /// Takes the request of one of this node's clients.
    pub(super) fn client_request(
        &mut self,
        id: RequestId,
        request: Request,
        cluster: &mut Cluster,
        data: &mut Data,
        out: &mut Outbox<'_>,
    ) {
        if request.operation.writes_expiry() {
            if cluster.clocks.walls.has_just_stood_still(out.now.monotonic) {
                return out.respond(id, Response::not_ready(TimeOfDay::UNKNOWN));
            }
            out.sender.expiring.insert(id);
            if needs_probe(&request, &cluster.view) {
                if self.time_probes.len() >= cluster.config.max_requests {
                    return out.respond(id, Response::Rejected(Rejection::Overloaded));
                }
                return self.time_probes.ask(id, request, &cluster.view, out);
            }
        }
        self.request(Requester::Client(id), request, cluster, data, out);
    }

    /// Begins the write that has waited for the time of another node, unless this node's time was behind.
    pub(super) fn on_time_answer(
        &mut self,
        id: RequestId,
        cluster: &mut Cluster,
        data: &mut Data,
        out: &mut Outbox<'_>,
    ) {
        let Some(request) = self.time_probes.on_answer(id, out.now.monotonic) else { return };
        if cluster.clocks.walls.has_just_stood_still(out.now.monotonic) {
            return out.respond(id, Response::not_ready(TimeOfDay::UNKNOWN));
        }
        self.request(Requester::Client(id), request, cluster, data, out);
    }

    pub(super) fn request(
        &mut self,
        requester: Requester,
        request: Request,
        cluster: &mut Cluster,
        data: &mut Data,
        out: &mut Outbox<'_>,
    ) {
        if cluster.formation.is_listening() {
            let why = cluster.waiting_reason(out.now.monotonic).unwrap_or_default();
            return requester.answer(Response::not_ready(why), out);
        }
        if !cluster.formation.is_decided(request.keyspace) {
            let why =
                "the keyspace is being created: a majority of the members has not stored its definition yet";
            return requester.answer(Response::not_ready(why), out);
        }
        if is_paused(cluster, request.keyspace) {
            return self.hold(requester, request, cluster, out);
        }
        if cluster.formation.is_open() {
            // Without the time, the request would find values that have expired.
            if cluster.clocks.walls.is_sought() {
                return self.push(requester, request, cluster, out);
            }
            data.coordinate(cluster, out, |coordinator, env| coordinator.request(requester, request, env));
            return;
        }
        let is_read = !request.operation.is_write();
        let alone = cluster.state().is_some_and(|state| state.members.len() == 1);
        if is_read && alone && !cluster.formation.is_sealed() {
            requester.answer(nothing_written(&request), out);
            return;
        }
        if self.requests.len() >= cluster.config.max_requests {
            requester.answer(Response::Rejected(Rejection::Overloaded), out);
            return;
        }
        if !is_read {
            cluster.formation.want_seal(out);
        }
        if self.requests.is_empty() {
            // Answers to earlier probes are too old: something may have been written since.
            self.probe_at = out.now.monotonic;
            self.probe += 1;
            self.unsealed.clear();
        }
        let until = out.now.monotonic + request.timeout;
        self.requests.push_back(QueuedRequest { requester, request, until, probe: self.probe });
    }

    /// Queues a request until the pause of its keyspace ends. Rejects a forwarded request instead, because
    /// queuing it would deadlock: the forwarding node waits for the answer, and the pause cannot end until
    /// that node's requests have ended.
    fn hold(&mut self, requester: Requester, request: Request, cluster: &Cluster, out: &mut Outbox<'_>) {
        if !requester.is_client() || request.timeout.is_zero() {
            return requester.answer(Response::not_ready(PAUSED), out);
        }
        self.push(requester, request, cluster, out);
    }

    fn push(&mut self, requester: Requester, request: Request, cluster: &Cluster, out: &mut Outbox<'_>) {
        if self.requests.len() >= cluster.config.max_requests {
            return requester.answer(Response::Rejected(Rejection::Overloaded), out);
        }
        let until = out.now.monotonic + request.timeout.min(MAX_TIMEOUT);
        self.requests.push_back(QueuedRequest { requester, request, until, probe: self.probe });
    }

    /// Starts the queued requests once a majority has the sealed ring. Until then, rejects requests that have
    /// timed out, and gives reads an empty result if a majority knows of no sealed ring.
    pub(super) fn tick(&mut self, cluster: &Cluster, data: &mut Data, out: &mut Outbox<'_>) {
        self.time_probes.refuse(out.now.monotonic, TimeOfDay::UNKNOWN, out);
        if self.requests.is_empty() {
            return;
        }
        if cluster.formation.is_open() {
            for QueuedRequest { requester, mut request, until, .. } in std::mem::take(&mut self.requests) {
                // The client has waited already, so only the rest of its timeout is left.
                request.timeout = until.saturating_sub(out.now.monotonic);
                if is_paused(cluster, request.keyspace) {
                    self.hold(requester, request, cluster, out);
                    continue;
                }
                if cluster.clocks.walls.is_sought() {
                    if request.timeout.is_zero() {
                        requester.answer(Response::not_ready(TimeOfDay::UNKNOWN), out);
                    } else {
                        self.push(requester, request, cluster, out);
                    }
                    continue;
                }
                request.timeout = request.timeout.max(Duration::from_millis(1));
                data.coordinate(cluster, out, |coordinator, env| {
                    coordinator.request(requester, request, env)
                });
            }
            return;
        }
        let known = cluster.state().map(|state| state.members.len());
        let unwritten = known.is_some_and(|members| self.unsealed.len() + 1 >= majority(members));
        for queued in std::mem::take(&mut self.requests) {
            let is_read = !queued.request.operation.is_write();
            if is_read && unwritten && queued.probe < self.probe && !cluster.formation.is_sealed() {
                queued.requester.answer(nothing_written(&queued.request), out);
            } else if out.now.monotonic >= queued.until {
                let why = "this node is not part of a cluster yet, or the ring could not be sealed: a majority of the \
                           members, and before the first write the founder, must be reachable";
                queued.requester.answer(Response::not_ready(why), out);
            } else {
                self.requests.push_back(queued);
            }
        }
        if !self.requests.is_empty() && out.now.monotonic >= self.probe_at {
            self.probe_at = out.now.monotonic + Duration::from_millis(200);
            self.unsealed.clear();
            self.probe += 1;
            for address in cluster.view.others().filter_map(|node| cluster.view.address(node)) {
                out.send(address, Message::SealProbe { probe: self.probe });
            }
        }
    }
}

fn is_paused(cluster: &Cluster, keyspace: KeyspaceId) -> bool {
    cluster.view.resize.is_some_and(|resize| resize.keyspace == keyspace && resize.is_pause())
        && protected!(cluster.config, ModePauses)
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
