//! When a [`Rebuild`] is done, and when it needs an operator.

use super::{Obstacle, Rebuild, SourceProgress};
use crate::cluster_view::ClusterView;
use crate::id::NodeId;
use crate::request::majority;
use std::time::Duration;

/// Members must be absent for this long before an operator is asked about them. Nodes that restart together
/// come up one by one, and advice that is withdrawn a moment later would invite a needless loss.
const ABSENCE_PATIENCE: Duration = Duration::from_secs(10);

impl Rebuild {
    /// Returns whether all partitions of this node are done, in every keyspace. If they cannot be, notes the
    /// obstacle.
    pub(crate) fn check_done(&mut self, view: &ClusterView, now: Duration) -> bool {
        self.obstacle = None;
        let absent_since = self.absent_since.take().unwrap_or(now);
        if self.keyspaces.len() < view.keyspaces.len() {
            return false;
        }
        if view.joining == Some(view.me) || self.damage.has_reread() {
            return self.has_read_all();
        }
        let unread: Vec<NodeId> = self.sources.keys().copied().filter(|node| !self.is_read(*node)).collect();
        let is_absent = |node: &NodeId| !view.is_reachable(*node);
        if unread.iter().any(|node| view.is_readable(*node)) {
            return false;
        }
        if self.accepted {
            return unread.iter().all(is_absent);
        }
        let mut lists = view.keyspaces.iter().flat_map(|keyspace| view.my_replica_lists(keyspace));
        if !lists.all(|list| self.is_list_done(&list, view)) {
            if unread.iter().all(is_absent) {
                self.absent_since = Some(absent_since);
                self.obstacle = (now >= absent_since + ABSENCE_PATIENCE).then_some(Obstacle::Absent(unread));
            }
            return false;
        }
        let sets = view.keyspaces.iter().flat_map(|keyspace| view.replica_sets(keyspace));
        let Some(lacking) = sets.filter_map(|set| self.lacking_quorum(set.oldest(), view)).next() else {
            return true;
        };
        // A source that has finished its own rebuild since has all that is left. If an operator accepted the
        // loss there, that counts.
        let is_whole_now =
            |node: NodeId, source: &SourceProgress| source.was_rebuilding && view.is_readable(node);
        let again = self.sources.iter_mut().filter(|(node, source)| is_whole_now(**node, source));
        if again.map(|(_, source)| *source = SourceProgress::default()).count() == 0 {
            self.obstacle = Some(Obstacle::Loss(lacking));
        }
        false
    }

    /// Notes the members that say that they lack data.
    pub(super) fn note_rebuilding(&mut self, view: &ClusterView) {
        // A member that is being stopped is not ready either, but it also takes no writes.
        let lacks_data =
            |node: &NodeId| view.members.get(node).is_some_and(|member| !member.ready && member.writable);
        self.rebuilding.extend(view.others().filter(lacks_data));
    }

    fn is_read(&self, node: NodeId) -> bool {
        self.sources.get(&node).is_some_and(|source| source.done)
    }

    /// Whether enough replicas of one preference list were read: all that are left, or enough complete ones
    /// to find every write that a quorum acknowledged.
    fn is_list_done(&self, list: &[NodeId], view: &ClusterView) -> bool {
        let others: Vec<NodeId> = list.iter().copied().filter(|node| *node != view.me).collect();
        let is_read = |node: &NodeId| self.is_read(*node) || !view.members.contains_key(node);
        let is_whole =
            |node: &NodeId| self.sources.get(node).is_some_and(|source| source.done && !source.incomplete);
        others.iter().all(is_read) || view.have_acknowledged_writes(&others, view.me, is_whole, is_read)
    }

    /// Returns the replicas in `row` that lack data, if this node is among them and they may have been the
    /// only ones with an acknowledged write. Such a write had a quorum of the row, or of its part in this
    /// data centre.
    ///
    /// Directories that were all restored from copies are no such loss: an operator went back to the copies
    /// on purpose. Some of them may have finished their rebuild before they were read.
    fn lacking_quorum(&self, row: &[NodeId], view: &ClusterView) -> Option<Vec<NodeId>> {
        let lacks_data = |node: &NodeId| match self.sources.get(node).filter(|source| source.done) {
            Some(source) => source.was_rebuilding,
            None => *node == view.me || !view.members.contains_key(node),
        };
        let was_destroyed = |node: &NodeId| view.members.get(node).is_none_or(|member| member.empty);
        let have_all_gone_back = row.iter().all(|node| *node == view.me || self.rebuilding.contains(node));
        let local: Vec<NodeId> =
            row.iter().copied().filter(|node| view.dc_of(*node) == view.my_dc()).collect();
        let groups = [Some(row), Some(&local[..]).filter(|local| local.len() > 1)];
        groups.into_iter().flatten().filter(|group| group.contains(&view.me)).find_map(|group| {
            let lacking: Vec<NodeId> = group.iter().copied().filter(lacks_data).collect();
            let is_deliberate = have_all_gone_back && !lacking.iter().any(was_destroyed);
            (lacking.len() >= majority(group.len()) && !is_deliberate).then_some(lacking)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_view::MemberView;
    use crate::ring::{Ring, RingMember};
    use crate::store::{KeyspaceDefinition, KeyspaceId};

    fn view_with_others(are_up: bool) -> ClusterView {
        let entry = |node: u64| MemberView {
            address: format!("host-{node}:7000").as_str().into(),
            dc: "dc1".to_owned(),
            generation: None,
            epoch: None,
            alive: are_up,
            ready: false,
            writable: false,
            empty: false,
            periods: None,
        };
        let member =
            |node| RingMember { id: NodeId(node), weight: 1, zone: "z1".to_owned(), dc: "dc1".to_owned() };
        let mode = crate::causality::ConflictMode::Causal;
        ClusterView {
            me: NodeId(1),
            members: (1..=3).map(|node| (NodeId(node), entry(node))).collect(),
            ring: Some(Ring::place(16, 3, &[1, 2, 3].map(member), None).unwrap()),
            keyspaces: vec![KeyspaceDefinition {
                id: KeyspaceId(0),
                name: "k".to_owned(),
                mode,
                replicas: 3,
            }],
            ..ClusterView::default()
        }
    }

    #[test]
    fn a_member_that_is_being_stopped_has_not_gone_back_to_a_copy() {
        let mut view = view_with_others(true);
        let mut rebuild = Rebuild::begin(&view);
        for (node, source) in &mut rebuild.sources {
            source.done = true;
            source.was_rebuilding = *node == NodeId(2);
        }
        let row = [1, 2, 3].map(NodeId);
        view.members.get_mut(&NodeId(2)).unwrap().writable = true;
        rebuild.note_rebuilding(&view);
        assert_eq!(rebuild.lacking_quorum(&row, &view), Some(vec![NodeId(1), NodeId(2)]));
        view.members.get_mut(&NodeId(3)).unwrap().writable = true;
        rebuild.note_rebuilding(&view);
        assert_eq!(rebuild.lacking_quorum(&row, &view), None);
    }

    #[test]
    fn only_a_lasting_absence_needs_an_operator() {
        let mut rebuild = Rebuild::begin(&view_with_others(false));
        let mut obstacle = |are_up, seconds| {
            assert!(!rebuild.check_done(&view_with_others(are_up), Duration::from_secs(seconds)));
            rebuild.obstacle().cloned()
        };
        assert_eq!([obstacle(false, 100), obstacle(false, 109), obstacle(true, 109)], [None, None, None]);
        assert_eq!([obstacle(false, 110), obstacle(false, 119)], [None, None]);
        assert_eq!(obstacle(false, 120), Some(Obstacle::Absent(vec![NodeId(2), NodeId(3)])));
    }
}
