//! [`Exchange`]: the comparisons that a change of the ring waits for.

use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::store::KeyspaceId;
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};

/// One thorough comparison of each keyspace with each other member. Afterwards both sides have all that
/// either had when the exchange began. Each one that has succeeded counts, however often others fail.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// The comparisons that have not succeeded yet.
    owed: BTreeSet<(NodeId, KeyspaceId)>,
    /// The members that may refuse what they lack.
    spared: BTreeSet<NodeId>,
    /// The fewest leaves that have differed in an attempt at each.
    fewest: BTreeMap<(NodeId, KeyspaceId), usize>,
    /// Whether the running attempt has as much to do as an earlier one. Its steps are no progress then.
    repeats: bool,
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
        }
    }

    /// Records that an attempt at a comparison has found so many `leaves` to examine.
    pub(super) fn on_differing(&mut self, subject: (NodeId, KeyspaceId), leaves: usize) {
        let fewest = self.fewest.entry(subject).or_insert(usize::MAX);
        self.repeats = leaves >= *fewest;
        *fewest = leaves.min(*fewest);
    }

    /// Records that it has listed keys, or exchanged one.
    pub(super) fn on_step(&mut self, subject: (NodeId, KeyspaceId)) {
        self.steps += u64::from(self.owes(subject) && !self.repeats);
    }

    /// Records a step of recomputing digests, for which the comparisons wait.
    pub(super) fn on_recount(&mut self) {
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
