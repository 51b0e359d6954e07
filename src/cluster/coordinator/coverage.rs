//! [`Coverage`]: a question to all readable nodes. It checks whether those that answered include enough
//! replicas of every partition of a keyspace.

use super::task::Terms;
use crate::cluster_view::{ClusterView, KeyReplicas};
use crate::id::NodeId;
use crate::request::{Level, Rejection};

/// Which nodes have answered, and which of them the request needs.
#[derive(Debug)]
pub(super) struct Coverage {
    /// The distinct sets of replicas of all partitions. Empty without a ring, or for an unknown keyspace.
    sets: Vec<KeyReplicas>,
    level: Level,
    pub(super) waiting: Vec<NodeId>,
    pub(super) answered: Vec<NodeId>,
    pub(super) last_refusal: String,
}

impl Coverage {
    /// Waits for all readable nodes. Returns the rejection of the request if they are too few.
    pub(super) fn new(terms: Terms, view: &ClusterView) -> Result<Coverage, Rejection> {
        let coverage = Coverage {
            sets: view.keyspace(terms.keyspace).map_or(Vec::new(), |keyspace| view.replica_sets(keyspace)),
            level: terms.level,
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

    pub(super) fn rejection(&self, view: &ClusterView) -> Rejection {
        Rejection::unavailable(self.answered.len(), view.members.len(), &self.last_refusal)
    }
}
