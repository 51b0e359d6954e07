//! Which members need not take a single write for a change to end. So a member whose disk is full can give
//! its partitions away, to a new member or by leaving.
//!
//! Before a change ends, a quorum of each new row must have every write that a quorum of the old row had. The
//! members that gain a partition get all its writes from all old replicas. So each replica that goes is
//! replaced by one that has everything, and each further one raises the quorum by at most one. The replicas
//! that stay need nothing, unless the row gets shorter. The same holds for the part of a row in one data
//! centre, of which the LOCAL levels count a quorum.

use crate::id::NodeId;
use crate::state::{ClusterState, Placement};
use crate::tree::CollectTree;
use std::collections::BTreeSet;

/// The members that may still lack writes when the running change of `state` ends.
pub(crate) fn spared(state: &ClusterState) -> BTreeSet<NodeId> {
    // A new conflict mode begins on equal replicas.
    if state.resize.is_some_and(|resize| resize.next_mode.is_some()) {
        return BTreeSet::new();
    }
    let dc_of = |node: NodeId| {
        let mut rings = state.ring.iter().chain(&state.other_ring);
        rings.find_map(|ring| ring.member(node)).map(|member| &member.dc)
    };
    let mut spared: BTreeSet<NodeId> = state.voters().collect_tree();
    for Placement { previous, next, .. } in state.placements().filter(|one| one.previous != one.next) {
        for &node in &next {
            let near = |row: &[NodeId]| row.iter().filter(|other| dc_of(**other) == dc_of(node)).count();
            let gets_shorter = next.len() < previous.len() || near(&next) < near(&previous);
            if gets_shorter || !previous.contains(&node) {
                spared.remove(&node);
            }
        }
    }
    spared
}

#[cfg(test)]
mod tests {
    use super::super::next_epoch::join;
    use super::super::resizing::change;
    use super::super::shrinking::Step;
    use super::super::shrinking::tests::state;
    use super::*;
    use crate::causality::ConflictMode;

    fn spared_of(state: &ClusterState) -> Vec<u64> {
        spared(state).into_iter().map(|node| node.0).collect()
    }

    #[test]
    fn only_those_need_writes_who_gain_keys_or_stay_in_a_shorter_row() {
        let mut joined = state(3);
        join(&mut joined, state(4).members[3].clone(), &BTreeSet::new()).unwrap();
        assert_eq!(spared_of(&joined), [1, 2, 3]);
        let (drained, _) = Step::Begin(NodeId(3)).apply(state(4), &BTreeSet::new()).unwrap();
        assert_eq!(spared_of(&drained), [3]);
        for (mode, replicas) in [(None, Some(2)), (None, Some(4)), (Some(ConflictMode::Linearizable), None)] {
            let (changed, _) = change(state(4), "default", mode, replicas).unwrap();
            assert_eq!(spared(&changed), BTreeSet::new(), "{mode:?} {replicas:?}");
        }
    }
}
