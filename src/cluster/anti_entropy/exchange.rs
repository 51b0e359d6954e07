//! [`Exchange`]: the comparisons that a change of the ring waits for.

use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::store::KeyspaceId;
use crate::tree::CollectTree;
use std::collections::BTreeSet;

/// One thorough comparison of each keyspace with each other member. Afterwards both sides have all that
/// either had when the exchange began. Each one that has succeeded counts, however often others fail.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// The comparisons that have not succeeded yet.
    owed: BTreeSet<(NodeId, KeyspaceId)>,
    /// The members that may refuse what they lack.
    spared: BTreeSet<NodeId>,
    /// The comparisons that have gone through all their keys in vain. To repeat them is no progress.
    repeated: BTreeSet<(NodeId, KeyspaceId)>,
    steps: u64,
}

impl Exchange {
    pub(super) fn new(view: &ClusterView, spared: BTreeSet<NodeId>) -> Exchange {
        let with = |node| view.keyspaces.iter().map(move |keyspace| (node, keyspace.id));
        Exchange { owed: view.others().flat_map(with).collect_tree(), spared, ..Exchange::default() }
    }

    pub(super) fn owes(&self, subject: (NodeId, KeyspaceId)) -> bool {
        self.owed.contains(&subject)
    }

    /// Records a comparison that has exchanged all keys, except those that the nodes `refusing` did not take.
    pub(super) fn on_compared(&mut self, subject: (NodeId, KeyspaceId), refusing: &BTreeSet<NodeId>) {
        if refusing.is_subset(&self.spared) {
            self.steps += u64::from(self.owed.remove(&subject));
        } else {
            self.on_failed(subject);
        }
    }

    /// Records a comparison in which the exchange of a key has failed.
    pub(super) fn on_failed(&mut self, subject: (NodeId, KeyspaceId)) {
        self.repeated.insert(subject);
    }

    /// Records that a comparison has listed keys, or exchanged one.
    pub(super) fn on_step(&mut self, subject: (NodeId, KeyspaceId)) {
        self.steps += u64::from(self.owes(subject) && !self.repeated.contains(&subject));
    }

    /// Records work outside the comparisons that they may depend on.
    pub(super) fn on_other_step(&mut self) {
        self.steps += u64::from(!self.owed.is_empty());
    }

    /// A number that grows as long as the exchange gets on.
    pub(crate) fn steps(&self) -> u64 {
        self.steps
    }

    /// A member with which a comparison is still owed. Those that the change does not wait for are left out.
    pub(crate) fn awaited(&self, view: &ClusterView) -> Option<NodeId> {
        self.owed.iter().map(|(node, _)| *node).find(|node| !view.absent.contains(node))
    }
}
