//! Whether the members have the disk space for a change. One that cannot fit would fill their disks, and so
//! take them all out of service.
//!
//! The sizes are those of this node's own files. Keys are hashed, so each partition is about as large as any
//! other.

use super::plan::with_other_leader;
use super::resizing;
use super::shrinking::Step;
use crate::id::NodeId;
use crate::state::ClusterState;
use crate::store::{KeyspaceId, Store};
use std::collections::{BTreeMap, BTreeSet};

/// A change in which members copy keys that they did not store.
#[derive(Clone, Copy, Debug)]
pub enum Growth<'a> {
    /// This member leaves, while these members are down.
    Leave(NodeId, &'a BTreeSet<NodeId>),
    /// The keyspace of this name gets so many copies.
    Copies(&'a str, u8),
}

impl Growth<'_> {
    /// Estimates how many bytes of disk space each member would need, from the store of the member `me`.
    /// Empty if the change cannot begin in `state`.
    pub fn needs(self, state: &ClusterState, me: NodeId, store: &Store) -> BTreeMap<NodeId, u64> {
        self.needs_by(state, me, &store.stored_bytes())
    }

    fn needs_by(
        self,
        state: &ClusterState,
        me: NodeId,
        stored: &BTreeMap<KeyspaceId, u64>,
    ) -> BTreeMap<NodeId, u64> {
        let mut needs = BTreeMap::new();
        let Some(next) = self.begun(state.clone()) else { return needs };
        let mut own_partitions: BTreeMap<KeyspaceId, u64> = BTreeMap::new();
        for placed in next.placements().filter(|placed| placed.previous.contains(&me)) {
            *own_partitions.entry(placed.keyspace).or_default() += 1;
        }
        for placed in next.placements() {
            let Some((bytes, partitions)) =
                stored.get(&placed.keyspace).zip(own_partitions.get(&placed.keyspace))
            else {
                continue;
            };
            for node in placed.next.iter().filter(|node| !placed.previous.contains(node)) {
                *needs.entry(*node).or_default() += bytes / partitions;
            }
        }
        needs
    }

    /// The state in which the members copy.
    fn begun(self, state: ClusterState) -> Option<ClusterState> {
        if state.is_changing() {
            return None;
        }
        let (next, _) = match self {
            Growth::Leave(node, down) => Step::Begin(node).apply(with_other_leader(state, node)?, down)?,
            Growth::Copies(name, replicas) => resizing::change(state, name, None, Some(replicas))?,
        };
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::super::shrinking::tests::state;
    use super::*;

    #[test]
    fn the_others_need_the_space_of_what_they_gain() {
        const STORED: u64 = 48_000;
        let needs = |members, growth: Growth<'_>| {
            growth.needs_by(&state(members), NodeId(1), &BTreeMap::from([(KeyspaceId(0), STORED)]))
        };
        let nobody = BTreeSet::new();
        let leave = Growth::Leave(NodeId(1), &nobody);
        assert_eq!(needs(4, leave), BTreeMap::from([2, 3, 4].map(|node| (NodeId(node), STORED / 3))));
        assert_eq!(needs(3, leave), BTreeMap::new(), "they have all data");
        let all = BTreeMap::from([1, 2, 3, 4].map(|node| (NodeId(node), STORED / 3)));
        assert_eq!(needs(4, Growth::Copies("default", 4)), all);
        assert_eq!(needs(4, Growth::Copies("default", 2)), BTreeMap::new());
    }
}
