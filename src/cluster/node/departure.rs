//! [`Departure`]: whether this node is about to stop, or to leave its cluster. `formation/shrinking.rs` has
//! the protocol.
//!
//! - The leaving member tells the leader that it wants to leave. It remains a replica until its membership
//!   ends.
//! - The other members copy the partitions that they gain. Then all members compare their data; see
//!   `ring_change.rs`.

use super::cluster::Cluster;
use crate::id::NodeId;
use crate::state::ClusterState;

/// This node's wish to go.
#[derive(Debug, Default)]
pub(super) struct Departure {
    /// Whether the node is about to stop.
    pub(super) stops: bool,
    /// Set if an operator wants the node to leave the cluster.
    pub(super) draining: bool,
    /// Whether the operator allows this node to leave even if keys then have fewer copies.
    may_lose_copies: bool,
}

impl Departure {
    /// Starts leaving the cluster.
    pub(super) fn drain(&mut self, may_lose_copies: bool, cluster: &Cluster) {
        self.may_lose_copies = may_lose_copies || self.draining && self.may_lose_copies;
        self.draining = true;
        self.stay_if_needed(cluster);
    }

    /// Whether this node wants to leave, and its partitions must first move to other members.
    pub(super) fn wants_to_give_up(&self, cluster: &Cluster) -> bool {
        self.draining && cluster.state().is_some_and(|state| !state.can_shrink())
    }

    /// Whether this node stops creating versions because it is leaving. The remaining replicas then create
    /// them.
    pub(super) fn retires(&self, cluster: &Cluster) -> bool {
        let others_have_all = || cluster.state().is_some_and(ClusterState::can_shrink);
        let is_moving = cluster.view.leaving == Some(cluster.view.me) && cluster.view.is_moving();
        self.draining && (is_moving || others_have_all())
    }

    /// Updates `draining` for a new cluster state. `before` is the member that was leaving in the previous
    /// state. This node resumes its departure after a restart, and stays if the departure was cancelled.
    pub(super) fn on_leaver_changed(&mut self, before: Option<NodeId>, cluster: &Cluster) {
        let (me, is_member) = (Some(cluster.view.me), cluster.view.members.contains_key(&cluster.view.me));
        self.draining = match (before == me, cluster.view.leaving == me && is_member) {
            (_, true) => true,
            (true, false) => self.draining && !is_member,
            (false, false) => self.draining,
        };
        self.stay_if_needed(cluster);
    }

    /// Cancels this node's departure if keys would have too few copies afterwards. Does nothing if the
    /// departure has begun, or if the operator allowed fewer copies.
    fn stay_if_needed(&mut self, cluster: &Cluster) {
        let me = cluster.view.me;
        let is_needed = |state: &ClusterState| state.leaving() != Some(me) && state.loses_copies_with(me);
        self.draining &= self.may_lose_copies || !cluster.state().is_some_and(is_needed);
    }
}
