//! [`Coverage`]: a question to all readable nodes. It checks whether those that answered include enough replicas of every
//! partition of a keyspace.

use crate::cluster_view::{ClusterView, KeyReplicas};
use crate::id::NodeId;
use crate::request::{Level, Rejection, Request, Response};

/// Which nodes have answered, and which of them the request needs.
#[derive(Debug)]
pub(super) struct Coverage {
    /// The distinct sets of replicas of all partitions. Empty without a ring, or for an unknown keyspace.
    sets: Vec<KeyReplicas>,
    pub(super) level: Level,
    pub(super) waiting: Vec<NodeId>,
    pub(super) answered: Vec<NodeId>,
    pub(super) last_refusal: String,
}

impl Coverage {
    /// Waits for all readable nodes. Returns the rejection of the request if they are too few.
    pub(super) fn new(request: &Request, view: &ClusterView) -> Result<Coverage, Response> {
        let coverage = Coverage {
            sets: view.keyspace(request.keyspace).map_or(Vec::new(), |keyspace| view.replica_sets(keyspace)),
            level: request.level,
            waiting: view.readable().collect(),
            answered: Vec::new(),
            last_refusal: "the others are down, unreachable, or being rebuilt".to_owned(),
        };
        if coverage.is_met_by(&coverage.waiting, view) { Ok(coverage) } else { Err(coverage.rejection(view)) }
    }

    /// Whether the nodes that answered include enough replicas of every partition.
    pub(super) fn is_met(&self, view: &ClusterView) -> bool {
        self.is_met_by(&self.answered, view)
    }

    fn is_met_by(&self, nodes: &[NodeId], view: &ClusterView) -> bool {
        let is_met = |replicas| view.quota(self.level, replicas).is_ok_and(|quota| quota.is_met(nodes));
        let has_all = view.members.keys().all(|node| nodes.contains(node));
        !self.sets.is_empty() && (has_all || self.sets.iter().all(is_met))
    }

    pub(super) fn rejection(&self, view: &ClusterView) -> Response {
        let (have, need) = (self.answered.len() as u32, view.members.len() as u32);
        Response::Rejected(Rejection::Unavailable { have, need, why: self.last_refusal.clone() })
    }
}
