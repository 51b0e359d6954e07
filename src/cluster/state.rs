//! [`ClusterState`]: what all members of a cluster agree on.

use crate::causality::ConflictMode;
use crate::id::NodeId;
use crate::ring::{Partition, Ring};
use crate::store::{KeyspaceDefinition, KeyspaceId, KeyspaceLeaves, add_leaves};
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};

/// A member, as the cluster state describes it. What changes often, such as heartbeats, is in gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    /// The node.
    pub id: NodeId,
    /// The recorded address for other nodes.
    pub peer_address: String,
    /// Its share of the ring, relative to others. 0 if it is [leaving](ClusterState::leaving).
    pub weight: u32,
    /// Its zone, within its data centre.
    pub zone: String,
    /// Its data centre.
    pub dc: String,
}

/// A change of the number of copies of a keyspace, or of its conflict mode to or from linearizable, or of
/// both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resize {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The number of copies that is not in the keyspace's definition: the next number while
    /// [`is_copying`](Self::is_copying) is set, and the previous number afterwards.
    pub other_replicas: u8,
    /// Whether new replicas are still copying the keyspace. Meanwhile they do not count towards quorums.
    pub is_copying: bool,
    /// The conflict mode that the keyspace will have when the change ends. If only the mode changes,
    /// `other_replicas` equals the keyspace's current number of copies.
    pub next_mode: Option<ConflictMode>,
}

impl Resize {
    /// Whether the keyspace takes no requests now, because its mode is about to change.
    pub(crate) fn is_pause(&self) -> bool {
        self.next_mode.is_some() && !self.is_copying
    }
}

/// A change that may make existing members copy additional keys. A join is not such a change: only the new
/// member copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reshaping {
    /// This member leaves, and the others get its partitions.
    Leaves(NodeId),
    /// The number of copies of a keyspace changes.
    Resizes(Resize),
}

/// The nodes that are no members any more. They tell a descendant of a state from an old copy that has gone
/// on by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FormerMembers {
    /// The sets lack the nodes that were removed up to this epoch, by a release that kept no record.
    pub since: u64,
    /// Those whose data the others have.
    pub left: Vec<NodeId>,
    /// Those that an operator gave up. They may have data that nobody else has.
    pub forgotten: Vec<NodeId>,
}

impl FormerMembers {
    /// The record of a state of this epoch that an older release has stored.
    pub(crate) fn unknown_until(epoch: u64) -> FormerMembers {
        FormerMembers { since: epoch, ..FormerMembers::default() }
    }
}

/// The replicas of one partition of one keyspace. The two lists are equal unless a change moves the
/// partition.
#[derive(Debug)]
pub(crate) struct Placement {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) partition: Partition,
    /// The replicas before the change. Until the change ends, a quorum of them has every acknowledged write.
    pub(crate) previous: Vec<NodeId>,
    pub(crate) next: Vec<NodeId>,
    /// Whether the partition has fewer replicas than the keyspace asks for.
    has_room: bool,
}

/// A marker in the last 32 bits of a cluster id. In a marked cluster, Redis commands read the newest of
/// several siblings. The clusters that 0.1.0 started have an id that is wholly random.
const SHOWS_NEWEST: u32 = 0x5e1f_0002;

/// What all members of a cluster agree on. One member creates the next epoch, and the others adopt any newer
/// one.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterState {
    /// The id of the cluster. It is random, except that the last 32 bits may have [a
    /// meaning](Self::shows_newest).
    pub cluster: u128,
    /// The member that leads: it creates the next epoch. At first this is the founder, the node that started
    /// the cluster.
    pub founder: NodeId,
    /// Grows with each change. A new cluster begins at 1.
    pub epoch: u64,
    /// The highest replication factor N among the keyspaces. While a keyspace's N changes, both its old and
    /// its new N are considered.
    pub replicas: u8,
    /// The number of partitions of the ring.
    pub partitions: u32,
    /// The members, by id.
    pub members: Vec<MemberRecord>,
    /// The nodes that were members.
    pub former: FormerMembers,
    /// The replicated keyspaces, by number.
    pub keyspaces: Vec<KeyspaceDefinition>,
    /// Which nodes own which partitions. Set when the first write seals the ring.
    pub ring: Option<Ring>,
    /// The second ring while partitions move to a new member or away from a leaving one. While the new
    /// replicas [copy](Self::is_copying) the partitions, this is the next ring. From then until the move
    /// ends, it is the previous ring.
    pub other_ring: Option<Ring>,
    /// The keyspace whose number of copies or mode changes.
    pub resize: Option<Resize>,
}

impl ClusterState {
    /// Returns the new member that is not in the ring yet. That member copies its future partitions, and also
    /// receives new writes to them.
    pub fn joining(&self) -> Option<NodeId> {
        let ring = self.ring.as_ref()?;
        let joins = |member: &&MemberRecord| member.weight > 0 && ring.member(member.id).is_none();
        self.members.iter().find(joins).map(|member| member.id)
    }

    /// Returns the node whose partitions are moving to other nodes. It remains a member meanwhile, unless it
    /// is [lost](Self::lost). Several lost nodes leave together; this returns the first.
    pub fn leaving(&self) -> Option<NodeId> {
        let (ring, other) = (self.ring.as_ref()?, self.other_ring.as_ref()?);
        let leaver = self.members.iter().find(|member| member.weight == 0).map(|member| member.id);
        let is_in_one_ring = |id: &NodeId| ring.member(*id).is_some() != other.member(*id).is_some();
        leaver.or_else(|| self.all_lost().find(is_in_one_ring))
    }

    /// Returns a former member that is permanently lost but still in a ring. Once no other change is under
    /// way, the members copy its partitions from the remaining replicas.
    pub fn lost(&self) -> Option<NodeId> {
        self.all_lost().next()
    }

    /// Returns all [lost](Self::lost) nodes, once for each ring that has them.
    pub(crate) fn all_lost(&self) -> impl Iterator<Item = NodeId> + '_ {
        let nodes = self.ring.iter().chain(&self.other_ring).flat_map(Ring::members);
        nodes.map(|member| member.id).filter(|id| !self.is_member(*id))
    }

    /// Returns the lowest replication factor among the keyspaces.
    pub fn fewest_copies(&self) -> u8 {
        self.keyspaces.iter().map(|keyspace| keyspace.replicas).min().unwrap_or(self.replicas)
    }

    /// Whether a node is a member.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.member(node).is_some()
    }

    pub(crate) fn member(&self, node: NodeId) -> Option<&MemberRecord> {
        self.members.iter().find(|member| member.id == node)
    }

    /// Whether new replicas are still copying their partitions. Meanwhile they do not count towards quorums.
    pub fn is_copying(&self) -> bool {
        let is_in_ring = |node| self.ring.as_ref().is_some_and(|ring| ring.member(node).is_some());
        self.joining().is_some()
            || self.leaving().is_some_and(is_in_ring)
            || self.resize.is_some_and(|resize| resize.is_copying)
    }

    /// The members that decide about the cluster state: all except the one that is [joining](Self::joining).
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let joining = self.joining();
        self.members.iter().map(|member| member.id).filter(move |id| joining != Some(*id))
    }

    /// Whether the ring or a keyspace's number of copies is changing, or the ring must change because it has
    /// a [lost](Self::lost) node. Only one such change runs at a time.
    pub fn is_changing(&self) -> bool {
        self.has_running_change() || self.lost().is_some()
    }

    pub(crate) fn has_running_change(&self) -> bool {
        self.joining().is_some() || self.other_ring.is_some() || self.resize.is_some()
    }

    /// Whether the ring is changing in order to add `node`. Until the change is complete, the node can be
    /// removed again.
    pub fn is_new(&self, node: NodeId) -> bool {
        let is_previous = |ring: &Ring| ring.member(node).is_some();
        match self.joining() {
            Some(joining) => joining == node,
            None if self.leaving().is_some() => false,
            None => self.other_ring.as_ref().is_some_and(|previous| !is_previous(previous)),
        }
    }

    /// Whether `node` can be removed at once: the cluster has no data yet, or `node` is new and its data is
    /// also on other members.
    pub fn can_remove(&self, node: NodeId) -> bool {
        self.ring.is_none() || self.is_new(node)
    }

    /// Whether keys would have fewer than [`replicas`](Self::replicas) copies if `node` left. The remaining
    /// members include a joining member, but not a leaving one.
    pub fn loses_copies_with(&self, node: NodeId) -> bool {
        let others = self.members.iter().filter(|member| member.id != node && member.weight > 0);
        self.is_member(node) && !self.can_remove(node) && others.count() < usize::from(self.replicas)
    }

    /// Whether the next member to join would take partitions from other members, instead of becoming a
    /// replica of every partition.
    pub(crate) fn moves_partitions(&self) -> bool {
        self.ring.as_ref().is_some_and(|ring| ring.members().len() >= usize::from(self.replicas))
    }

    /// Returns the departure or resize in progress, if any. Such a change may make existing members copy
    /// additional keys.
    pub(crate) fn reshaping(&self) -> Option<Reshaping> {
        self.leaving().map(Reshaping::Leaves).or(self.resize.map(Reshaping::Resizes))
    }

    /// A keyspace's previous and next number of copies. `None` if the number is not changing.
    pub(crate) fn resizing(&self, keyspace: &KeyspaceDefinition) -> Option<(u8, u8)> {
        let resize = self.resize.filter(|resize| resize.keyspace == keyspace.id)?;
        let (now, other) = (keyspace.replicas, resize.other_replicas);
        (now != other).then_some(if resize.is_copying { (now, other) } else { (other, now) })
    }

    /// The mode that a keyspace has, or is getting.
    pub fn next_mode(&self, keyspace: &KeyspaceDefinition) -> ConflictMode {
        let resize = self.resize.filter(|resize| resize.keyspace == keyspace.id);
        resize.and_then(|resize| resize.next_mode).unwrap_or(keyspace.mode)
    }

    /// Whether `keyspace` has `replicas` copies, or is changing to that number.
    pub fn is_resized(&self, keyspace: &KeyspaceDefinition, replicas: u8) -> bool {
        self.resizing(keyspace).map_or(keyspace.replicas, |(_, next)| next) == replicas
    }

    /// Whether asking for `replicas` copies would cancel the resize of `keyspace` that is in progress.
    pub fn takes_back(&self, keyspace: &KeyspaceDefinition, replicas: u8) -> bool {
        self.resizing(keyspace).is_some_and(|(previous, _)| previous == replicas)
    }

    /// Whether `keyspace` already has `replicas` copies, or can change to that number now.
    pub(crate) fn can_resize(&self, keyspace: &KeyspaceDefinition, replicas: u8) -> bool {
        self.is_resized(keyspace, replicas) || self.takes_back(keyspace, replicas) || !self.is_changing()
    }

    /// Returns the number of replicas that `keyspace` has in [`ring`](Self::ring) and in
    /// [`other_ring`](Self::other_ring). While the keyspace is resized there is only one ring, and the second
    /// number is the [other one](Resize::other_replicas) of that change.
    pub fn replicas_of(&self, keyspace: &KeyspaceDefinition) -> (u8, u8) {
        let resize = self.resize.filter(|resize| resize.keyspace == keyspace.id);
        (keyspace.replicas, resize.map_or(keyspace.replicas, |resize| resize.other_replicas))
    }

    /// Returns the leaves (small key ranges) that `node` gains in the current [reshaping](Self::reshaping).
    /// `before` is the node's previous cluster state.
    ///
    /// If no reshaping is under way, the result is:
    /// - empty, if `before` is `None` or the reshaping in `before` has completed;
    /// - empty, if the node is the last member, because no write can come from elsewhere;
    /// - `None` otherwise, because the node may still lack writes in leaves that it gained earlier.
    pub(crate) fn gained_since(&self, before: Option<&ClusterState>, node: NodeId) -> Option<KeyspaceLeaves> {
        // The node may have missed the state in which the reshaping ended, so the rings tell nothing.
        let has_ended = |before: &ClusterState| {
            let of_others = self.placements().filter(|placed| !placed.previous.contains(&node));
            let of_others: BTreeSet<_> =
                of_others.map(|placed| (placed.keyspace, placed.partition.0)).collect_tree();
            let mut gains = before.placements().filter(|placed| before.gains(node, placed));
            !gains.any(|placed| of_others.contains(&(placed.keyspace, placed.partition.0)))
        };
        let is_certain = self.reshaping().is_some()
            || self.voters().eq([node])
            || before.is_none_or(|before| {
                before.reshaping().is_some() && !before.is_copying() && has_ended(before)
            });
        is_certain.then(|| self.gained_leaves(node))
    }

    /// The leaves that a node gains in a [reshaping](Self::reshaping). Empty for a member that is joining:
    /// its store is not in use yet.
    pub(crate) fn gained_leaves(&self, node: NodeId) -> KeyspaceLeaves {
        let mut gained = KeyspaceLeaves::new();
        if self.reshaping().is_some() {
            for placed in self.placements().filter(|placed| self.gains(node, placed)) {
                add_leaves(gained.entry(placed.keyspace).or_default(), placed.partition, self.partitions);
            }
        }
        gained
    }

    /// Returns the leaves (small key ranges) that `node` gains, grouped by the member to copy them from. For
    /// a joining node, these are all the leaves that it will store. `can_send` says which members are up and
    /// have all their data.
    pub(crate) fn gained_by_source(
        &self,
        node: NodeId,
        can_send: impl Fn(NodeId) -> bool,
    ) -> BTreeMap<NodeId, KeyspaceLeaves> {
        let mut sources: BTreeMap<NodeId, KeyspaceLeaves> = BTreeMap::new();
        for placed in self.placements().filter(|placed| self.gains(node, placed)) {
            // Prefer a replica that gives up the partition. Then each node sends as much as it gives up.
            let members = placed.previous.iter().filter(|had| self.is_member(**had));
            if let Some(source) = members.min_by_key(|had| (!can_send(**had), placed.next.contains(had))) {
                let leaves = sources.entry(*source).or_default();
                add_leaves(leaves.entry(placed.keyspace).or_default(), placed.partition, self.partitions);
            }
        }
        sources
    }

    fn gains(&self, node: NodeId, placed: &Placement) -> bool {
        let joins_all = || self.other_ring.is_none() && placed.has_room && self.joining() == Some(node);
        !placed.previous.contains(&node) && (placed.next.contains(&node) || joins_all())
    }

    /// Returns the replicas of each partition in each keyspace. Empty without a ring.
    pub(crate) fn placements(&self) -> impl Iterator<Item = Placement> + '_ {
        let is_copying = self.is_copying();
        let rings = self.ring.iter().map(|ring| (ring, self.other_ring.as_ref().unwrap_or(ring)));
        rings.flat_map(move |(ring, other)| {
            self.keyspaces.iter().flat_map(move |keyspace| {
                let (replicas, other_replicas) = self.replicas_of(keyspace);
                let (now, changed) = ((ring, replicas), (other, other_replicas));
                let (previous, next) = if is_copying { (now, changed) } else { (changed, now) };
                (0..self.partitions).map(Partition).map(move |partition| {
                    let row =
                        |(ring, count): (&Ring, u8)| Vec::from_iter(ring.first_replicas(partition, count));
                    let (previous, next) = (row(previous), row(next));
                    let has_room = previous.len() < usize::from(replicas);
                    Placement { keyspace: keyspace.id, partition, previous, next, has_room }
                })
            })
        })
    }

    /// Whether the running change can go on while the members `absent` are down. They must keep exactly their
    /// partitions, so that they have nothing to do. And the others must be a majority of each of those
    /// partitions, before the change and after it.
    pub(crate) fn can_do_without(&self, absent: &BTreeSet<NodeId>) -> bool {
        let is_present = |node: &&NodeId| self.is_member(**node) && !absent.contains(node);
        let has_majority = |row: &[NodeId]| 2 * row.iter().filter(is_present).count() > row.len();
        let spares = |Placement { previous, next, .. }: Placement| {
            absent.iter().all(|node| match (previous.contains(node), next.contains(node)) {
                (true, true) => has_majority(&previous) && has_majority(&next),
                (had, has) => had == has,
            })
        };
        absent.is_empty() || self.other_ring.is_some() && self.placements().all(spares)
    }

    /// Whether `node` counts as a replica of keys that it was not even copying in the earlier state `before`.
    /// That happens if its directory is a copy from before a change of the ring.
    pub(crate) fn has_missed_gains(&self, before: &ClusterState, node: NodeId) -> bool {
        let is_same = self.ring == before.ring && self.keyspaces == before.keyspaces;
        if is_same || self.members.len() == 1 {
            return false;
        }
        let has = |row: &[NodeId]| row.contains(&node);
        let lacked: BTreeSet<_> = (before.placements())
            .filter(|placed| !has(&placed.previous) && !before.gains(node, placed))
            .map(|placed| (placed.keyspace, placed.partition.0))
            .collect_tree();
        let is_copying = self.is_copying();
        self.placements().any(|placed| {
            (has(&placed.previous) || !is_copying && has(&placed.next))
                && lacked.contains(&(placed.keyspace, placed.partition.0))
        })
    }

    /// Whether `node` can leave now by moving its partitions to other members.
    pub fn can_give_up(&self, node: NodeId) -> bool {
        let is_in_ring = self.ring.as_ref().is_some_and(|ring| ring.member(node).is_some());
        is_in_ring && self.members.len() > 1 && !self.is_changing() && !self.can_shrink()
    }

    /// Whether any member can leave without others copying its data: every member stores all data, and no
    /// other change is under way.
    pub fn can_shrink(&self) -> bool {
        let members = self.members.len();
        let has_all = |replicas: u8| usize::from(replicas) >= members;
        members > 1
            && !self.is_changing()
            && members <= usize::from(self.replicas)
            && self.keyspaces.iter().all(|keyspace| has_all(keyspace.replicas))
    }

    /// The id of a new cluster, from a random number.
    pub(crate) fn new_name(random: u128) -> u128 {
        random & !u128::from(u32::MAX) | u128::from(SHOWS_NEWEST)
    }

    /// Whether Redis commands read the newest of several siblings if the node has no setting for this. In
    /// clusters that 0.1.0 started, such a command fails instead.
    pub fn shows_newest(&self) -> bool {
        self.cluster as u32 == SHOWS_NEWEST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_clusters_return_the_newest_sibling() {
        let of = |cluster| ClusterState {
            cluster,
            founder: NodeId(1),
            epoch: 1,
            replicas: 3,
            partitions: 16,
            members: Vec::new(),
            former: FormerMembers::default(),
            keyspaces: Vec::new(),
            ring: None,
            other_ring: None,
            resize: None,
        };
        for random in [0, u128::MAX, 0x9a3f_11d2_7c58_40b6_8e21_f0c4_5d97_ab13] {
            // Esker 0.1.0 chose ids like these.
            assert!(!of(random).shows_newest());
            let name = ClusterState::new_name(random);
            assert!(of(name).shows_newest() && name >> 32 == random >> 32);
        }
    }
}
