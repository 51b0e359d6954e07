//! How partitions move while a member is down.
//!
//! A member that has been down for a while is *absent*. A change of the ring goes on without it if the member
//! keeps exactly its partitions, and the others are a majority of each; see [`ClusterState::can_do_without`].
//! The leader plans new changes that way. Any other change waits for the member.
//!
//! An absent member may still run, behind a broken link, and use a ring that is several changes old. So a
//! node that goes on without it refuses its requests until it has caught up. The node does so before it
//! compares its data. Every write that such a member had acknowledged is on one of the others, so their
//! comparisons carry it to the new replicas.

use super::peers::Peers;
use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::state::ClusterState;
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a member must be down to be absent. A restart takes less, and should not shape the ring.
const ABSENT_AFTER: Duration = Duration::from_secs(10);

/// Which members are down, and which epoch a member needs to be served.
#[derive(Debug, Default)]
pub(super) struct Absence {
    down_since: BTreeMap<NodeId, Duration>,
    /// The voters that have been down for [`ABSENT_AFTER`].
    long_down: BTreeSet<NodeId>,
    /// The epoch for which `ClusterView::absent` was computed.
    epoch: u64,
    /// Requests of members with an older epoch are refused. This is the last epoch that all members had,
    /// except absent ones. A node does not know that epoch after a start, and takes its own.
    pub(super) min_epoch: u64,
}

impl Absence {
    /// The members that the leader does not wait for. While no change runs, these are all that have been down
    /// for long: the next change begins only if it can do without them.
    pub(super) fn for_leader(&self, state: &ClusterState, absent: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        if state.has_running_change() { absent.clone() } else { self.long_down.clone() }
    }

    pub(super) fn has_long_down(&self) -> bool {
        !self.long_down.is_empty()
    }

    /// Updates `ClusterView::absent`.
    pub(super) fn tick(
        &mut self,
        state: &ClusterState,
        peers: &Peers,
        view: &mut ClusterView,
        now: Duration,
    ) {
        let since = |node| (node, self.down_since.get(&node).copied().unwrap_or(now));
        let down: BTreeMap<_, _> =
            state.voters().filter(|node| peers.is_down(*node)).map(since).collect_tree();
        let long_down = down
            .iter()
            .filter(|(_, since)| now >= **since + ABSENT_AFTER)
            .map(|(node, _)| *node)
            .collect_tree();
        self.down_since = down;
        if long_down != self.long_down || self.epoch != view.epoch {
            view.absent = if state.can_do_without(&long_down) { long_down.clone() } else { BTreeSet::new() };
            (self.long_down, self.epoch) = (long_down, view.epoch);
        }
    }

    /// Whether `node` may use a ring that this node has left behind.
    pub(super) fn is_behind(&self, node: NodeId, view: &ClusterView) -> bool {
        let epoch = view.members.get(&node).and_then(|member| member.epoch);
        node != view.me && epoch.unwrap_or(0) < self.min_epoch
    }
}
