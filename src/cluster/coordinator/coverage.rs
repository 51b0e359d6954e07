//! [`Coverage`]: checks whether a set of nodes includes enough replicas of every partition of a keyspace.

use crate::cluster_view::{ClusterView, KeyReplicas};
use crate::id::NodeId;
use crate::request::Level;
use crate::store::KeyspaceId;

/// The distinct sets of replicas of all partitions. Empty without a ring, or for an unknown keyspace.
#[derive(Debug)]
pub(super) struct Coverage(Vec<KeyReplicas>);

impl Coverage {
    pub(super) fn new(keyspace: KeyspaceId, view: &ClusterView) -> Coverage {
        Coverage(view.keyspace(keyspace).map_or(Vec::new(), |keyspace| view.replica_sets(keyspace)))
    }

    /// Whether these nodes include enough replicas of every partition for this level.
    pub(super) fn is_met(&self, level: Level, nodes: &[NodeId], view: &ClusterView) -> bool {
        if self.0.is_empty() {
            return false;
        }
        if view.members.keys().all(|node| nodes.contains(node)) {
            return true;
        }
        let is_met =
            |replicas: &KeyReplicas| view.quota(level, replicas).is_ok_and(|quota| quota.is_met(nodes));
        self.0.iter().all(is_met)
    }
}
