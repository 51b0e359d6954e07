//! How members join and leave a cluster with data. Only one change of the ring runs at a time, and the leader
//! performs each step. Before each step, all members must know the current state. So at most two successive
//! states are in use at a time. The only exception is a member that has been down for a while and keeps its
//! partitions; see `node/absence.rs`.
//!
//! ```text
//!   asks to join ──► member, not in the ring ──► in the ring ──► drained ─────────────► no member
//!                    copies its data, and gets   its answers     takes no writes of
//!                    every new write             count           clients; all others
//!                                                                have its data
//! ```
//!
//! **While there are no more members than replicas of a key**, every member stores every key. The rings
//! before and after a step then differ by one replica. So every quorum of the old ring shares a replica with
//! every quorum of the new one, and quorum reads miss nothing.
//!
//! **Once there are as many members as replicas**, each new member takes partitions from the others. It
//! replaces one replica in each of these partitions, so an old and a new quorum may have no replica in
//! common. For example, if the replicas `a b c` become `a b d`, the quorums `a c` and `b d` do not overlap.
//! So there is an intermediate state:
//!
//! ```text
//!   state               reads and writes need quorums of    the next step waits until
//!   the member joins    the old ring                        the member has copied its partitions
//!   partitions move     both rings                          all members know this, and have compared their data
//!   the move ended      the new ring
//! ```
//! After that, a replica that gave a partition up removes the keys of that partition. It need not have taken
//! any write meanwhile; see [`spared`](mod@super::spared).
//!
//! The same reasoning holds for other consistency levels. For example, reads at ONE see all writes at ALL,
//! because these writes also wait for the node that is joining.
//!
//! A member leaves by draining, as in the first diagram, only if every member stores every key. Otherwise it
//! gives its partitions to others; see [`shrinking`](super::shrinking).

use super::other_states::OtherStates;
use super::shrinking::Step;
use super::state_change::{StateChange, place, ring_member};
use super::{Formation, resizing};
use crate::id::NodeId;
use crate::message::WantedChange::{ChangeKeyspace, Forget};
use crate::ring::{Ring, RingMember};
use crate::state::ClusterState;
use crate::store::KeyspaceDefinition;
use std::collections::BTreeSet;

impl Formation {
    /// Queues the next possible change of the ring. Drops queued changes whose preconditions may no longer
    /// hold. A dropped join is not lost, because the joining node repeats its request.
    pub(super) fn queue_ring_change(&mut self, known: &OtherStates) {
        let Some(state) = &self.state else { return };
        let is_current = |change: &StateChange| match change {
            StateChange::Join { info, .. } => known.all_in_step && !self.blocked.has(info.id, state, known),
            // Dropping this change is safe: the node that the operator contacted repeats the request.
            StateChange::Wanted(ChangeKeyspace { name, mode, replicas }) => {
                let takes_back = |keyspace: &KeyspaceDefinition| {
                    mode.is_none_or(|mode| mode == keyspace.mode)
                        && replicas.is_none_or(|replicas| {
                            state.takes_back(keyspace, replicas) || state.is_resized(keyspace, replicas)
                        })
                };
                known.may_resize()
                    || state.keyspaces.iter().find(|keyspace| keyspace.name == *name).is_some_and(takes_back)
            }
            StateChange::Wanted(Forget(node))
                if !state.can_remove(*node) && state.leaving() != Some(*node) =>
            {
                known.down.contains(node)
            }
            change => !changes_ring(change),
        };
        self.queue.retain(is_current);
        if self.pending.as_ref().is_some_and(|pending| changes_ring(&pending.change)) {
            return;
        }
        let resize = resizing::Step::next(state, known).map(StateChange::Resize);
        if !known.all_in_step {
            // Only a pause is given up without all members.
            return self.queue.extend(resize);
        }
        let leaver = known.drained.filter(|_| state.can_shrink() && known.absent.is_empty());
        let admit = known.has_copied.then_some(StateChange::Admit);
        let is_moving = state.other_ring.is_some() && state.reshaping().is_none();
        let end = (is_moving && known.has_moved).then_some(StateChange::EndMove);
        let is_open =
            |step: &Step| !matches!(step, Step::Begin(node) if self.blocked.has(*node, state, known));
        let shrink = Step::next(state, known).filter(is_open).map(StateChange::Shrink);
        self.queue.extend(admit.or(end).or(shrink).or(resize).or(leaver.map(StateChange::Release)));
    }
}

/// The nodes that cannot join or leave while certain members are absent. To find that out takes a whole new
/// ring, so the leader does not try again until the state or those members change.
#[derive(Debug, Default)]
pub(super) struct Blocked {
    nodes: BTreeSet<NodeId>,
    epoch: u64,
    absent: BTreeSet<NodeId>,
}

impl Blocked {
    fn has(&self, node: NodeId, state: &ClusterState, known: &OtherStates) -> bool {
        self.epoch == state.epoch && self.absent == known.absent && self.nodes.contains(&node)
    }

    /// Records that `change` had no effect on the state of `epoch`.
    pub(super) fn note(&mut self, change: &StateChange, epoch: u64, known: &OtherStates) {
        let node = match change {
            _ if known.absent.is_empty() => return,
            StateChange::Join { info, .. } => info.id,
            StateChange::Shrink(Step::Begin(node)) => *node,
            _ => return,
        };
        if self.epoch != epoch || self.absent != known.absent {
            *self = Blocked { nodes: BTreeSet::new(), epoch, absent: known.absent.clone() };
        }
        self.nodes.insert(node);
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
    state.ring = Some(place(&state, state.ring.as_ref()).ok()?);
    Some(state)
}

/// Returns the ring of `state` with the member `node` added.
pub(super) fn ring_with(state: &ClusterState, node: NodeId) -> Option<Ring> {
    let (ring, new) = (state.ring.as_ref()?, ring_member(state.member(node)?));
    if state.keyspaces.iter().any(|keyspace| usize::from(keyspace.replicas) <= ring.members().len()) {
        // Such a keyspace is stored on the first nodes of each row. They must not change, so append the new
        // member.
        return ring.with_last(new).ok();
    }
    let members: Vec<RingMember> = ring.members().iter().cloned().chain([new]).collect();
    Ring::place(state.partitions, usize::from(state.replicas), &members, Some(ring)).ok()
}
