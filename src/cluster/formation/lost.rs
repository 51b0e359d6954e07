//! How a cluster goes on without members that are gone for good.
//!
//! An operator *forgets* such a member. It loses its membership at once, so the others refuse its requests if
//! it turns out to be running. It stays in the ring as a *lost* node, which never answers. Once no other
//! change is under way, all lost nodes [leave the ring](super::shrinking) together.
//!
//! To forget a member cancels a drain or a resize, because these end with fewer copies of some keys on the
//! old replicas. A join or an earlier removal goes on, because the new replicas may have the last copy of
//! something.
//!
//! **Without a majority**, no leader can be chosen. An operator can then make one of the remaining members
//! *take over*: it creates a state without the others, and asks nobody. Its epoch lies many terms ahead. So
//! if the others return, they adopt that state, and learn that they are no members.

use super::leadership::TERM;
use super::state_change::{StateChange, place};
use super::{Formation, resizing, shrinking};
use crate::id::NodeId;
use crate::membership::Vote;
use crate::state::ClusterState;

/// How many terms a takeover skips. The forgotten members would have to choose that many leaders to get ahead
/// again.
const SKIPPED_TERMS: u64 = 64;

impl Formation {
    /// Whether this node leads, and knows of no other member that has claimed the lead.
    pub(crate) fn can_lead_alone(&self, me: NodeId) -> bool {
        self.is_founder(me) && self.vote() == Vote::Follows
    }

    /// Makes this node the leader of a cluster without the members `gone`, whatever a majority may have
    /// decided.
    pub(crate) fn take_over(&mut self, gone: &[NodeId], me: NodeId) {
        let Some(mut state) = self.state.clone() else { return };
        if self.is_pending(|change| matches!(change, StateChange::TakeOver(_))) {
            return;
        }
        // Each member has a term of its own. So two takeovers at the same time do not give one epoch two
        // states.
        let rank = state.members.iter().take_while(|member| member.id != me).count() as u64;
        state.epoch = (self.highest_epoch() / TERM + SKIPPED_TERMS + rank).saturating_mul(TERM);
        state.founder = me;
        // A new member goes first: the previous ring may still have it all.
        let mut gone = gone.to_vec();
        gone.sort_by_key(|node| !state.can_remove(*node));
        let next = gone.into_iter().try_fold(state, forget);
        self.queue.extend(next.map(|state| StateChange::TakeOver(Box::new(state))));
    }
}

/// Returns `state` without the member `node`. Returns `None` if the node is no member, or leads.
pub(super) fn forget(mut state: ClusterState, node: NodeId) -> Option<ClusterState> {
    if node == state.founder || !state.is_member(node) {
        return None;
    }
    if state.can_remove(node) {
        remove_member(&mut state, node)?;
    } else {
        if state.members.iter().any(|member| member.weight == 0) {
            state = shrinking::take_back(state)?;
        }
        resizing::take_back(&mut state)?;
        state.members.retain(|member| member.id != node);
    }
    if state.members.len() == 1 && state.lost().is_some() {
        // The last member has nobody to copy from, and nobody to compare with.
        state.ring = Some(place(&state, None).ok()?);
        state.other_ring = None;
    }
    Some(state)
}

/// Removes a member that is not needed: there is no data yet, or the ring is still changing to include the
/// member.
fn remove_member(state: &mut ClusterState, node: NodeId) -> Option<()> {
    let before = state.members.len();
    if state.joining().is_none() && state.is_new(node) {
        // Go back to the previous ring. That is safe, because every write also reached enough replicas of
        // that ring.
        state.ring = state.other_ring.take();
    }
    let stays = |id| id == state.founder || state.ring.as_ref().is_some_and(|ring| ring.member(id).is_some());
    state.members.retain(|member| member.id != node || stays(member.id));
    state.other_ring = None;
    (state.members.len() < before).then_some(())
}

#[cfg(test)]
mod tests {
    use super::super::next_epoch::join;
    use super::super::other_states::OtherStates;
    use super::super::shrinking::Step;
    use super::super::shrinking::tests::state;
    use super::*;
    use crate::ring::Ring;
    use crate::state::MemberRecord;
    use std::collections::BTreeSet;

    fn nodes<const N: usize>(ids: [u64; N]) -> BTreeSet<NodeId> {
        ids.into_iter().map(NodeId).collect()
    }

    /// Takes the steps of a removal until nothing changes any more.
    fn mended(mut state: ClusterState) -> ClusterState {
        let known = OtherStates { all_in_step: true, has_moved: true, ..OtherStates::default() };
        while let Some(step) = Step::next(&state, &known) {
            state = step.apply(state, &nodes([])).unwrap().0;
        }
        assert!(!state.is_changing());
        state
    }

    fn ring_members(state: &ClusterState) -> BTreeSet<NodeId> {
        state.ring.iter().flat_map(Ring::members).map(|member| member.id).collect()
    }

    fn newcomer(state: &ClusterState) -> MemberRecord {
        MemberRecord { id: NodeId(9), peer_address: "n9:1".to_owned(), ..state.members[0].clone() }
    }

    #[test]
    fn lost_nodes_are_no_members_at_once_and_leave_the_ring_together() {
        let before = state(6);
        let both = forget(forget(before.clone(), NodeId(3)).unwrap(), NodeId(5)).unwrap();
        assert!(both.voters().count() == 4 && both.ring == before.ring && both.is_changing());
        let (copying, _) = Step::Begin(NodeId(3)).apply(both.clone(), &nodes([])).unwrap();
        assert!(copying.is_copying() && shrinking::take_back(copying.clone()).is_none());
        let sources: BTreeSet<NodeId> = copying.gained_by_source(NodeId(1), |_| true).into_keys().collect();
        assert_eq!(sources, nodes([2, 4, 6]));
        assert_eq!(ring_members(&mended(both)), nodes([1, 2, 4, 6]));
        // One more is lost while the others copy.
        assert_eq!(ring_members(&mended(forget(copying, NodeId(6)).unwrap())), nodes([1, 2, 4]));
        assert_eq!(ring_members(&forget(state(2), NodeId(2)).unwrap()), nodes([1]));
        assert!(forget(before.clone(), before.founder).is_none());
    }

    #[test]
    fn to_forget_cancels_a_drain_but_not_a_join() {
        let (draining, _) = Step::Begin(NodeId(3)).apply(state(5), &nodes([])).unwrap();
        let cancelled = forget(draining, NodeId(4)).unwrap();
        assert_eq!(ring_members(&mended(cancelled)), nodes([1, 2, 3, 5]));
        let mut joining = state(5);
        join(&mut joining, newcomer(&state(5)), &nodes([])).unwrap();
        let mut goes_on = forget(joining, NodeId(4)).unwrap();
        assert_eq!(
            (goes_on.joining(), goes_on.leaving(), goes_on.lost()),
            (Some(NodeId(9)), None, Some(NodeId(4)))
        );
        std::mem::swap(&mut goes_on.ring, &mut goes_on.other_ring);
        assert!(goes_on.is_new(NodeId(9)) && !goes_on.is_copying());
    }

    #[test]
    fn a_change_that_begins_without_a_member_leaves_its_partitions_alone() {
        let (before, absent) = (state(6), nodes([5]));
        let share = |ring: &Option<Ring>, node| {
            ring.as_ref().unwrap().shares().into_iter().find(|(id, ..)| id.0 == node).unwrap().1
        };
        let mut joining = before.clone();
        join(&mut joining, newcomer(&before), &absent).unwrap();
        assert!(share(&joining.other_ring, 9) > 0);
        let (draining, _) = Step::Begin(NodeId(3)).apply(before.clone(), &absent).unwrap();
        for changing in [joining, draining] {
            assert_eq!(share(&changing.other_ring, 5), share(&before.ring, 5));
            assert!(changing.can_do_without(&absent) && !changing.can_do_without(&nodes([4, 5])));
        }
        // Of four members, the absent one would have to take some partitions.
        assert_eq!(Step::Begin(NodeId(3)).apply(state(4), &nodes([4])), None);
    }

    #[test]
    fn gains_end_for_the_last_member_and_for_one_that_missed_their_end() {
        let (me, ended) = (NodeId(1), Some(Default::default()));
        let (copying, _) = Step::Begin(NodeId(3)).apply(state(4), &nodes([])).unwrap();
        let alone = nodes([2, 3, 4]).into_iter().try_fold(copying.clone(), forget).unwrap();
        assert_eq!(alone.gained_since(Some(&copying), me), ended);

        let (moving, _) = Step::Move.apply(copying, &nodes([])).unwrap();
        let mut later = mended(moving.clone());
        join(&mut later, newcomer(&moving), &nodes([1])).unwrap();
        later.ring = later.other_ring.take();
        assert_eq!(later.gained_since(Some(&moving), me), ended);
    }

    #[test]
    fn a_state_from_before_a_removal_has_missed_its_gains() {
        let before = state(5);
        let (copying, _) = Step::Begin(NodeId(3)).apply(before.clone(), &nodes([])).unwrap();
        let after = mended(copying.clone());
        assert!(after.has_missed_gains(&before, NodeId(2)));
        assert!(
            !copying.has_missed_gains(&before, NodeId(2)) && !after.has_missed_gains(&copying, NodeId(2))
        );
    }

    #[test]
    fn a_state_from_during_a_join_has_missed_only_later_gains() {
        let joining_all = ClusterState { ring: state(2).ring, ..state(3) };
        assert!(!state(3).has_missed_gains(&joining_all, NodeId(3)));
        let joining = ClusterState { ring: state(3).ring, other_ring: state(4).ring, ..state(4) };
        assert!(!state(4).has_missed_gains(&joining, NodeId(4)));
        let (copying, _) = Step::Begin(NodeId(3)).apply(state(4), &nodes([])).unwrap();
        assert!(mended(copying).has_missed_gains(&joining, NodeId(4)));
    }
}
