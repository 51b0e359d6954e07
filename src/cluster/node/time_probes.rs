//! [`TimeProbes`]: writes that expire, and that this node could acknowledge alone.
//!
//! A node learns from the answer of another that its clocks have stood still; see [`crate::expiring`]. At a
//! level such as ONE, a write may get no such answer. So the node asks for one before it begins the write.

use crate::clocks::{OUTVOTING, TimeOfDay};
use crate::cluster_view::ClusterView;
use crate::coordinator::MAX_TIMEOUT;
use crate::event::RequestId;
use crate::id::NodeId;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::request::{Operation, Request, Response};
use std::collections::BTreeMap;
use std::time::Duration;

/// How many members are asked. One may have failed unnoticed.
const ASKED: usize = 2;

/// The writes that wait for the answer to a probe, each with its deadline.
#[derive(Debug, Default)]
pub(super) struct TimeProbes {
    writes: BTreeMap<RequestId, (Request, Duration)>,
}

/// Whether this node may be able to acknowledge `request` alone, in a cluster that could outvote its clock.
pub(super) fn needs_probe(request: &Request, view: &ClusterView) -> bool {
    if view.members.len() < OUTVOTING {
        return false;
    }
    match &request.operation {
        Operation::Write { key, .. } if !view.is_linearizable(request.keyspace) => {
            let replicas = view.replicas(request.keyspace, key);
            view.quota(request.level, &replicas).is_ok_and(|quota| quota.need() == 1)
        }
        _ => view.keyspace(request.keyspace).is_some_and(|keyspace| keyspace.replicas == 1),
    }
}

impl TimeProbes {
    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn next_timer(&self) -> Option<Duration> {
        self.writes.values().map(|(_, deadline)| *deadline).min()
    }

    /// Asks the nearest members for their time, and keeps the write until one answers.
    pub(super) fn ask(&mut self, id: RequestId, request: Request, view: &ClusterView, out: &mut Outbox<'_>) {
        let mut reachable: Vec<NodeId> = view.others().filter(|node| view.is_reachable(*node)).collect();
        if reachable.is_empty() {
            return out.respond(id, Response::not_ready(TimeOfDay::UNKNOWN));
        }
        reachable.sort_by_key(|node| view.dc_of(*node) != view.my_dc());
        for address in reachable.iter().take(ASKED).filter_map(|node| view.address(*node)) {
            out.send(address, Message::TimeProbe { probe: id.0 });
        }
        let deadline = out.now.monotonic + request.timeout.min(MAX_TIMEOUT);
        self.writes.insert(id, (request, deadline));
    }

    /// Returns the write that waited for this answer, with the rest of its timeout.
    pub(super) fn on_answer(&mut self, id: RequestId, now: Duration) -> Option<Request> {
        let (request, deadline) = self.writes.remove(&id)?;
        let timeout = deadline.saturating_sub(now).max(Duration::from_millis(1));
        Some(Request { timeout, ..request })
    }

    /// Refuses the writes whose deadline is at or before `until`.
    pub(super) fn refuse(&mut self, until: Duration, why: &str, out: &mut Outbox<'_>) {
        for (id, _) in self.writes.extract_if(.., |_, (_, deadline)| *deadline <= until) {
            out.respond(id, Response::not_ready(why));
        }
    }
}
