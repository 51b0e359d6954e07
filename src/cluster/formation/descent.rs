//! Whether one cluster state can descend from another.
//!
//! Epochs order the states of one history. A node that starts on an old copy of its directory may begin a
//! second one: if the copy has no other voter, it needs nobody's consent to create epochs. Their numbers can
//! pass those of the real cluster.
//!
//! Such a state gives itself away, because it has never heard of the members that joined after the copy was
//! made. A state remembers its [former members](crate::FormerMembers), so a true descendant accounts for
//! every voter of its ancestors. A node adopts no other state, whatever its epoch.

use super::Formation;
use super::state_change::StateChange;
use crate::id::NodeId;
use crate::message::WantedChange;
use crate::state::ClusterState;
use crate::store::KeyspaceDefinition;

impl ClusterState {
    /// Whether `node` decides alone.
    pub(crate) fn has_sole_voter(&self, node: NodeId) -> bool {
        self.voters().eq([node])
    }

    /// Whether `node` votes, or may vote in a state that the holder of this one has missed. A sole voter
    /// misses none.
    fn may_have_voter(&self, node: NodeId) -> bool {
        let has_several = self.voters().nth(1).is_some();
        self.is_member(node) && (has_several || self.joining() != Some(node))
    }

    /// Whether `other` has data, and a voter that this state cannot account for. Then this state does not
    /// descend from `other`.
    ///
    /// An operator who has forgotten a voter of `other` has decided against that state, and so against what
    /// its voters did meanwhile.
    pub(crate) fn is_blind_to(&self, other: &ClusterState) -> bool {
        let is_known = |node| self.may_have_voter(node) || self.former.left.contains(&node);
        let is_overruled = other.voters().any(|node| self.former.forgotten.contains(&node));
        let is_on_record = other.epoch >= self.former.since;
        other.ring.is_some() && is_on_record && !is_overruled && !other.voters().all(is_known)
    }

    /// Records the members of `before` that `change` has removed.
    pub(super) fn note_departures(&mut self, before: &ClusterState, change: &StateChange) {
        let is_forgetting =
            matches!(change, StateChange::TakeOver(_) | StateChange::Wanted(WantedChange::Forget(_)));
        for node in before.members.iter().map(|member| member.id) {
            if self.is_member(node) || !before.may_have_voter(node) {
                continue;
            }
            if is_forgetting && !before.can_remove(node) {
                self.former.forgotten.push(node);
            } else {
                self.former.left.push(node);
            }
        }
    }
}

impl Formation {
    /// Whether this node must refuse `theirs`, although its epoch is not behind.
    pub(crate) fn is_rival(&self, theirs: &ClusterState) -> bool {
        self.confirmed && self.state.as_ref().is_some_and(|mine| theirs.is_blind_to(mine))
    }

    /// Whether the later state `theirs` has all that this node has decided as the sole voter.
    pub(crate) fn is_continued_by(&self, theirs: &ClusterState) -> bool {
        let Some(mine) = &self.state else { return true };
        let is_kept = |keyspace: &KeyspaceDefinition| {
            theirs.keyspaces.iter().any(|other| other.id == keyspace.id && other.name == keyspace.name)
        };
        let keeps_ring = mine.ring.is_none() || theirs.ring.is_some();
        keeps_ring && mine.keyspaces.iter().all(is_kept) && self.may_accept(theirs)
    }
}

#[cfg(test)]
mod tests {
    use super::super::lost::forget;
    use super::super::shrinking::tests::state;
    use super::*;

    fn after(before: &ClusterState, mut next: ClusterState, change: &StateChange) -> ClusterState {
        next.note_departures(before, change);
        next
    }

    #[test]
    fn a_state_accounts_for_the_members_that_have_left_but_not_for_later_ones() {
        let (alone, three) = (state(1), state(3));
        assert!(alone.is_blind_to(&three) && !three.is_blind_to(&alone));
        let shrunk = after(&three, state(1), &StateChange::Release(NodeId(2)));
        assert!(!shrunk.is_blind_to(&three) && shrunk.is_blind_to(&state(4)));
        assert!(shrunk.former.forgotten.is_empty());
    }

    #[test]
    fn an_operator_overrules_the_voters_that_a_forgotten_one_has_admitted() {
        let (two, change) = (state(2), StateChange::Wanted(WantedChange::Forget(NodeId(2))));
        let rest = after(&two, forget(two.clone(), NodeId(2)).unwrap(), &change);
        assert!(rest.former.forgotten.contains(&NodeId(2)) && !rest.is_blind_to(&state(3)));
    }

    #[test]
    fn a_sole_voter_knows_whether_it_has_admitted_a_member() {
        let joining = ClusterState { ring: state(1).ring, ..state(2) };
        assert!(joining.is_blind_to(&state(2)));
        let cancelled = after(&joining, state(1), &StateChange::Wanted(WantedChange::Forget(NodeId(2))));
        assert!(cancelled.is_blind_to(&state(2)) && !cancelled.is_blind_to(&joining));
        // Another leader may have admitted the third.
        assert!(!ClusterState { ring: state(2).ring, ..state(3) }.is_blind_to(&state(3)));
    }

    #[test]
    fn members_that_left_before_the_record_began_prove_nothing() {
        let mut upgraded = ClusterState { epoch: 9, ..state(1) };
        upgraded.former.since = upgraded.epoch;
        assert!(!upgraded.is_blind_to(&ClusterState { epoch: 8, ..state(3) }));
        assert!(upgraded.is_blind_to(&ClusterState { epoch: 9, ..state(3) }));
    }
}
