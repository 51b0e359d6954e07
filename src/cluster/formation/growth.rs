//! How members join and leave a cluster with data. Only one change of the ring runs at a time, and the leader performs each step.
//! Before each step, all members of the ring must be up and know the current state. So at most two successive states are in use
//! at a time. The only exception to the rule is a permanently lost member that is being removed.
//!
//! ```text
//!   asks to join ──► member, not in the ring ──► in the ring ──► drained ─────────────► no member
//!                    copies its data, and gets   its answers     takes no writes of
//!                    every new write             count           clients; all others
//!                                                                have its data
//! ```
//!
//! **While there are no more members than replicas of a key**, every member stores every key. The rings before and after a step
//! then differ by one replica. So every quorum of the old ring shares a replica with every quorum of the new one, and quorum
//! reads miss nothing.
//!
//! **Once there are as many members as replicas**, each new member takes partitions from the others. It replaces one replica in
//! each of these partitions, so an old and a new quorum may have no replica in common. For example, if the replicas `a b c`
//! become `a b d`, the quorums `a c` and `b d` do not overlap. So there is an intermediate state:
//!
//! ```text
//!   state               reads and writes need quorums of    the next step waits until
//!   the member joins    the old ring                        the member has copied its partitions
//!   partitions move     both rings                          all members know this, have compared their data, and keep no hints
//!   the move ended      the new ring
//! ```
//! After that, a replica that gave a partition up removes the keys of that partition.
//!
//! The same reasoning holds for other consistency levels. For example, reads at ONE see all writes at ALL, because these writes
//! also wait for the node that is joining.
//!
//! A member leaves by draining, as in the first diagram, only if every member stores every key. Otherwise it gives its partitions
//! to others; see [`shrinking`](super::shrinking).

use super::shrinking::Step;
use super::state_change::{OtherStates, StateChange, ring_member};
use super::{Formation, resizing};
use crate::id::NodeId;
use crate::ring::{Ring, RingMember};
use crate::state::ClusterState;
use crate::store::KeyspaceDefinition;

impl Formation {
    /// Queues the next possible change of the ring. Drops queued changes whose preconditions may no longer hold. A dropped join
    /// is not lost, because the joining node repeats its request.
    pub(super) fn queue_ring_change(&mut self, known: &OtherStates) {
        let Some(state) = &self.state else { return };
        let is_current = |change: &StateChange| match change {
            StateChange::Join { .. } => known.may_grow,
            // Dropping this change is safe: the node that the operator contacted repeats the request.
            StateChange::ChangeKeyspace { name, mode, replicas } => {
                let takes_back = |keyspace: &KeyspaceDefinition| {
                    mode.is_none_or(|mode| mode == keyspace.mode)
                        && replicas.is_none_or(|replicas| {
                            state.takes_back(keyspace, replicas) || state.is_resized(keyspace, replicas)
                        })
                };
                known.may_resize
                    || state.keyspaces.iter().find(|keyspace| keyspace.name == *name).is_some_and(takes_back)
            }
            StateChange::RemoveMember(node) if !state.can_remove(*node) && state.leaving() != Some(*node) => {
                known.only_absent == Some(*node)
            }
            change => !changes_ring(change),
        };
        self.queue.retain(is_current);
        if !known.may_grow || self.pending.as_ref().is_some_and(|pending| changes_ring(&pending.change)) {
            return;
        }
        let leaver = known.drained.filter(|_| state.can_shrink());
        let admit = known.has_copied.then_some(StateChange::Admit);
        let is_moving = state.other_ring.is_some() && state.reshaping().is_none();
        let end = (is_moving && known.has_moved).then_some(StateChange::EndMove);
        let shrink = Step::next(state, known).map(StateChange::Shrink);
        let resize = resizing::Step::next(state, known).map(StateChange::Resize);
        self.queue.extend(admit.or(end).or(shrink).or(resize).or(leaver.map(StateChange::Release)));
    }
}

fn changes_ring(change: &StateChange) -> bool {
    use StateChange::{Admit, EndMove, Release, Resize, Shrink};
    matches!(change, Admit | EndMove | Release(_) | Shrink(_) | Resize(_))
}

/// Returns `state` without the member `node`. `None` unless all other members already have its data.
pub(super) fn without(mut state: ClusterState, node: NodeId) -> Option<ClusterState> {
    // The leader must hand over to another member before it leaves.
    if !state.can_shrink() || node == state.founder {
        return None;
    }
    state.members.retain(|member| member.id != node);
    let members: Vec<RingMember> = state.members.iter().map(ring_member).collect();
    let placed = Ring::place(state.partitions, usize::from(state.replicas), &members, state.ring.as_ref());
    state.ring = Some(placed.ok()?);
    Some(state)
}

/// Returns the ring of `state` with the member `node` added.
pub(super) fn ring_with(state: &ClusterState, node: NodeId) -> Option<Ring> {
    let (ring, members) = (state.ring.as_ref()?, state.members.len());
    if state.keyspaces.iter().any(|keyspace| usize::from(keyspace.replicas) < members) {
        // Such a keyspace is stored on the first nodes of each row. They must not change, so append the new member.
        let member = state.members.iter().find(|member| member.id == node)?;
        return ring.with_last(ring_member(member)).ok();
    }
    let members: Vec<RingMember> = state.members.iter().map(ring_member).collect();
    Ring::place(state.partitions, usize::from(state.replicas), &members, Some(ring)).ok()
}

#[cfg(test)]
mod tests {
    use super::super::shrinking::tests::state;
    use super::*;
    use crate::store::{KeyspaceId, LEAVES};
    use std::collections::BTreeMap;

    /// Adds a member to a cluster of `members` nodes. Returns the new state, and how many leaves the new member copies from each
    /// node.
    fn copied(members: u64) -> (ClusterState, BTreeMap<NodeId, u32>) {
        let new = state(members + 1).members.pop().unwrap();
        let (mut state, id) = (state(members), new.id);
        if state.moves_partitions() {
            state.other_ring = state.ring.as_ref().and_then(|ring| ring.with_share(ring_member(&new)).ok());
        }
        state.members.push(new);
        let sources = state.gained_by_source(id).into_iter().map(|(source, gained)| {
            (source, gained[&KeyspaceId(0)].iter().map(|leaves| leaves.end - leaves.start).sum())
        });
        (state.clone(), sources.collect())
    }

    #[test]
    fn a_new_member_copies_each_key_once_and_from_all_alike() {
        for (members, all) in [(1, LEAVES), (2, LEAVES), (3, LEAVES / 4 * 3), (4, LEAVES / 5 * 3)] {
            let (state, sources) = copied(members);
            assert!(sources.len() as u64 == members, "{sources:?}");
            let sum: u32 = sources.values().sum();
            assert!(sum.abs_diff(all) <= LEAVES / 64, "{sum} leaves of {all}");
            let fair = sum / members as u32;
            assert!(sources.values().all(|leaves| leaves.abs_diff(fair) <= LEAVES / 32), "{sources:?}");
            // These leaves do not count as gained, because the store of the new member is not in use yet.
            assert!(state.gained_leaves(NodeId(members + 1)).is_empty());
        }
    }
}
