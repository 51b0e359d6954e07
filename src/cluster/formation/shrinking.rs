//! How a member leaves a cluster that has more nodes than copies of each key. In each partition of the
//! leaving member, one other node replaces it. No other data moves.
//!
//! ```text
//!   state                 reads and writes need quorums of    the next step waits until
//!   the others copy       the old ring                        each one has copied what it gains from the member that leaves
//!   partitions move       both rings                          all members know this, and have compared their data
//!   the member has left   the new ring
//! ```
//! This is like [adding a member](super::growth) to such a cluster, with one difference: the nodes that gain
//! partitions already serve requests. While they copy, they get every write of these partitions. But they do
//! not count towards the quorums of these partitions, and no client's request asks them for these keys.
//! Nothing is lost:
//!
//! - An acknowledged write stays on a quorum of the old ring until every new replica has been compared with
//!   every old replica.
//! - Until then, if a store lacks a write in a gained partition, it does not assume that the write was
//!   replaced; see `store/watermark/gained.rs`. The old replicas know what was replaced.
//! - The member that leaves answers requests until the change ends. If it is lost meanwhile, each of its keys
//!   has one copy less.
//!
//! **Permanently lost nodes** leave in the same steps, all together. They are no members any more; see
//! [`lost`](super::lost). The others copy their partitions from each other.
//!
//! The cluster state marks the leaving member with weight 0, so the change continues after any restart. The
//! change can be cancelled until it ends. Requests then use only the old ring again, whose replicas have
//! every write. The removal of a permanently lost member cannot be cancelled.

use super::other_states::OtherStates;
use crate::id::NodeId;
use crate::ring::Ring;
use crate::state::ClusterState;
use std::collections::BTreeSet;

/// A step of the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// This member begins to leave. Or this node is lost, and all lost nodes begin to leave the ring.
    Begin(NodeId),
    /// From now on, the nodes that gained partitions of the leaving member count as replicas.
    Move,
    /// The leaving node stops being a member.
    End,
}

impl Step {
    /// The step that is possible now. All members that are not absent must know the current state.
    pub(super) fn next(state: &ClusterState, known: &OtherStates) -> Option<Step> {
        if !known.all_in_step {
            return None;
        }
        match state.leaving() {
            Some(_) if !known.has_moved => None,
            Some(_) if state.is_copying() => Some(Step::Move),
            Some(_) => Some(Step::End),
            None if state.has_running_change() => None,
            None => state.lost().or(known.leaver.filter(|node| state.can_give_up(*node))).map(Step::Begin),
        }
    }

    /// Applies this step. Returns the new state and a message for the operator, or `None` if the step is not
    /// possible. A change begins only if it can do without the members `absent`.
    pub(super) fn apply(
        self,
        mut state: ClusterState,
        absent: &BTreeSet<NodeId>,
    ) -> Option<(ClusterState, String)> {
        let what = match self {
            Step::Begin(node) if state.lost() == Some(node) && !state.has_running_change() => {
                state.other_ring = Some(mended_ring(&state)?.sparing(state.ring.as_ref()?, absent));
                format!("the others copy what the lost node {node} had")
            }
            Step::Begin(node) => {
                // The leader must hand over to another member before it leaves.
                if !state.can_give_up(node) || node == state.founder {
                    return None;
                }
                let ring = state.ring.as_ref()?;
                state.other_ring = Some(ring.without(node).ok()?.sparing(ring, absent));
                state.members.iter_mut().find(|member| member.id == node)?.weight = 0;
                format!("the member {node} leaves, and the others copy its partitions")
            }
            Step::Move => {
                let node = state.leaving().filter(|_| state.is_copying())?;
                std::mem::swap(&mut state.ring, &mut state.other_ring);
                format!("the others have copied the partitions of the member {node}, and count from now on")
            }
            Step::End => {
                let node = state.leaving().filter(|_| !state.is_copying())?;
                state.other_ring = None;
                state.members.retain(|member| member.id != node);
                format!("the member {node} has left the cluster")
            }
        };
        (!matches!(self, Step::Begin(_)) || state.can_do_without(absent)).then_some((state, what))
    }
}

/// Returns the ring of `state` without its lost nodes.
fn mended_ring(state: &ClusterState) -> Option<Ring> {
    state.all_lost().try_fold(state.ring.clone()?, |ring, node| ring.without(node).ok())
}

/// Cancels the departure that is in progress, and returns the resulting state.
pub(super) fn take_back(mut state: ClusterState) -> Option<ClusterState> {
    let leaver = state.leaving()?;
    if !state.is_copying() {
        std::mem::swap(&mut state.ring, &mut state.other_ring);
    }
    state.other_ring = None;
    let weight = state.ring.as_ref()?.member(leaver)?.weight;
    state.members.iter_mut().find(|member| member.id == leaver)?.weight = weight;
    Some(state)
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::state_change::ring_member;
    use super::*;
    use crate::causality::ConflictMode;
    use crate::state::MemberRecord;
    use crate::store::{KeyspaceDefinition, KeyspaceId};

    pub(in super::super) const PARTITIONS: u32 = 64;

    /// A cluster with this many members, and three copies of each key.
    pub(in super::super) fn state(members: u64) -> ClusterState {
        let member = |id| MemberRecord {
            id: NodeId(id),
            peer_address: format!("n{id}:1"),
            weight: 2,
            zone: "z1".to_owned(),
            dc: "dc1".to_owned(),
        };
        let members: Vec<MemberRecord> = (1..=members).map(member).collect();
        let placed: Vec<_> = members.iter().map(ring_member).collect();
        let (name, mode) = ("default".to_owned(), ConflictMode::Causal);
        ClusterState {
            cluster: 1,
            founder: NodeId(1),
            epoch: 1,
            replicas: 3,
            partitions: PARTITIONS,
            ring: Ring::place(PARTITIONS, 3, &placed, None).ok(),
            members,
            keyspaces: vec![KeyspaceDefinition { id: KeyspaceId(0), name, mode, replicas: 3 }],
            other_ring: None,
            resize: None,
            former: Default::default(),
        }
    }

    fn known() -> OtherStates {
        OtherStates { all_in_step: true, has_moved: true, leaver: Some(NodeId(3)), ..OtherStates::default() }
    }

    #[test]
    fn a_member_leaves_in_three_steps_and_can_stay_until_the_last_one() {
        let before = state(5);
        let mut state = before.clone();
        for expected in [Step::Begin(NodeId(3)), Step::Move, Step::End] {
            let step = Step::next(&state, &known());
            assert_eq!(step, Some(expected));
            assert_eq!(Step::next(&state, &OtherStates { all_in_step: false, ..known() }), None);
            state = expected.apply(state, &BTreeSet::new()).unwrap().0;
            assert_eq!(expected.apply(state.clone(), &BTreeSet::new()), None, "each step is taken once");
            if expected != Step::End {
                assert_eq!(take_back(state.clone()), Some(before.clone()));
                assert_eq!(Step::next(&state, &OtherStates { has_moved: false, ..known() }), None);
                assert!(
                    state.is_changing() && state.leaving() == Some(NodeId(3)) && !state.is_new(NodeId(3))
                );
            }
        }
        assert!(!state.is_changing() && state.members.len() == 4 && take_back(state.clone()).is_none());
        assert!(state.ring.is_some_and(|ring| ring.member(NodeId(3)).is_none()));
    }

    #[test]
    fn the_others_gain_exactly_what_the_member_had() {
        let (state, _) = Step::Begin(NodeId(3)).apply(state(4), &BTreeSet::new()).unwrap();
        let leaves = |node| -> u32 {
            state.gained_leaves(NodeId(node)).values().flatten().map(|leaves| leaves.end - leaves.start).sum()
        };
        let had = state.ring.as_ref().unwrap().shares()[2].1 * (crate::store::LEAVES / PARTITIONS);
        assert_eq!([1, 2, 4].map(leaves).iter().sum::<u32>(), had);
        assert_eq!(leaves(3), 0);
        let (moved, _) = Step::Move.apply(state.clone(), &BTreeSet::new()).unwrap();
        assert_eq!(moved.gained_leaves(NodeId(1)), state.gained_leaves(NodeId(1)));
        // Once the change has ended, a node has all data of the leaves that it gained. After a cancellation,
        // it may lack some.
        let (ended, _) = Step::End.apply(moved.clone(), &BTreeSet::new()).unwrap();
        assert_eq!(ended.gained_since(Some(&moved), NodeId(1)), Some(Default::default()));
        for before in [state, moved] {
            assert_eq!(take_back(before.clone()).unwrap().gained_since(Some(&before), NodeId(1)), None);
        }
    }

    #[test]
    fn some_members_cannot_leave_like_this() {
        assert_eq!(Step::Begin(NodeId(1)).apply(state(5), &BTreeSet::new()), None, "the leader");
        assert_eq!(Step::Begin(NodeId(9)).apply(state(5), &BTreeSet::new()), None, "no member");
        assert_eq!(
            Step::Begin(NodeId(3)).apply(state(3), &BTreeSet::new()),
            None,
            "all others have its data"
        );
    }
}
