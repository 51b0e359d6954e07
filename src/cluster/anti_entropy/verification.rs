//! [`Verification`]: verifies that this store has all writes of the other replicas from before a period.
//!
//! It uses the comparisons of anti-entropy. A leaf (a small range of keys) is verified once both replicas had
//! the same digest for it. A leaf that is written all the time may always differ. Such a leaf is verified if
//! a list of its keys shows that only later writes differ.

use crate::causality::Period;
use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::store::KeyspaceId;
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};

/// The verification of one period.
#[derive(Debug)]
pub(super) struct Verification {
    pub(super) period: Period,
    /// The highest counter of a write from before the period.
    pub(super) watermark: u64,
    /// For each replica and keyspace that was compared, the leaves that are not verified yet.
    differing: BTreeMap<(NodeId, KeyspaceId), BTreeSet<u16>>,
}

impl Verification {
    pub(super) fn new(period: Period, watermark: u64) -> Verification {
        Verification { period, watermark, differing: BTreeMap::new() }
    }

    /// Records a comparison in which only the leaves `found` differed. `subject` names the replica and the
    /// keyspace. All other leaves are now verified.
    pub(super) fn compared(&mut self, subject: (NodeId, KeyspaceId), found: impl Iterator<Item = u16>) {
        let found: BTreeSet<u16> = found.collect_tree();
        let known = self.differing.entry(subject);
        known.and_modify(|differing| differing.retain(|leaf| found.contains(leaf))).or_insert(found);
    }

    /// Marks `leaves` as verified, because only writes above the watermark differ in them.
    pub(super) fn equal(&mut self, subject: (NodeId, KeyspaceId), leaves: impl Iterator<Item = u16>) {
        if let Some(differing) = self.differing.get_mut(&subject) {
            for leaf in leaves {
                differing.remove(&leaf);
            }
        }
    }

    /// Whether all leaves are verified, for each other replica.
    pub(super) fn is_done(&self, view: &ClusterView) -> bool {
        let is_verified = |node, keyspace| {
            view.shared_leaves(keyspace, node).is_empty()
                || self.differing.get(&(node, keyspace)).is_some_and(BTreeSet::is_empty)
        };
        view.others().all(|node| view.keyspaces.iter().all(|keyspace| is_verified(node, keyspace.id)))
            && !holds_last_copies(view)
    }
}

/// Whether this node is the only replica of keys that should have several, as while a second node joins.
/// Nobody can vouch for those keys then, and a verification would let the store give up a damaged table.
fn holds_last_copies(view: &ClusterView) -> bool {
    let replicated = view.keyspaces.iter().filter(|keyspace| keyspace.replicas > 1);
    let mut sets = replicated.flat_map(|keyspace| view.replica_sets(keyspace));
    sets.any(|set| set.ring.iter().filter(|node| view.members.contains_key(node)).eq([&view.me]))
}
