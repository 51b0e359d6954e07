//! [`ClusterView`]: the address and the state of each member, as this node sees them now.

use crate::causality::{ConflictMode, Period, PeriodReport};
use crate::id::{Address, NodeId};
use crate::request::{Impossible, Level, Quota, majority};
use crate::ring::{Partition, Ring, Token};
use crate::state::{ClusterState, Reshaping, Resize};
use crate::store::{KeyspaceDefinition, KeyspaceId, add_leaves};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Each node sends a *clear digest* in its gossip. This bit says that the node supports `Message::Clear`, which deletes a whole
/// keyspace. The upper bits are a digest of all such clears that the node knows.
pub(crate) const SUPPORTS_CLEAR: u64 = 1;

/// The state of a member.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub(crate) address: Address,
    pub(crate) dc: String,
    /// The member's generation, if gossip about it has arrived.
    pub(crate) generation: Option<u64>,
    /// Whether the failure detector counts it as up.
    pub(crate) alive: bool,
    /// Whether it reports that it has all its data.
    pub(crate) ready: bool,
    /// Whether it reports that it accepts writes.
    pub(crate) writable: bool,
    /// Whether it started with an empty directory, joined a cluster with data, and is not rebuilt yet. The cluster may then have
    /// lost data that only this member had.
    pub(crate) empty: bool,
    /// Its progress towards settled periods. A period is settled when all members have all writes from before it. `None` if it
    /// has not sent gossip to this node yet, or does not support anti-entropy: nodes of the first release do not.
    pub(crate) periods: Option<PeriodReport>,
}

/// The replicas of a key, in order of preference.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyReplicas {
    /// Those of the ring.
    pub(crate) ring: Vec<NodeId>,
    /// Those of the previous ring, if they differ, until a majority has stored the end of the move. Reads and writes need enough
    /// replicas of both rings.
    previous: Option<Vec<NodeId>>,
}

impl KeyReplicas {
    /// The replicas of each ring.
    pub(crate) fn by_ring(&self) -> impl Iterator<Item = &Vec<NodeId>> {
        [&self.ring].into_iter().chain(&self.previous)
    }

    /// The replicas of both rings. Those that only the previous ring has come last.
    pub(crate) fn into_all(self) -> Vec<NodeId> {
        let KeyReplicas { ring: mut all, previous } = self;
        for node in previous.into_iter().flatten() {
            if !all.contains(&node) {
                all.push(node);
            }
        }
        all
    }
}

/// How many nodes of each row store a keyspace: the first ones. A row is the list of nodes of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Copies {
    /// In the ring.
    ring: u8,
    /// In the other ring. While the number of copies changes, this is the [other number](crate::Resize::other_replicas).
    other: u8,
    /// In the former ring.
    former: u8,
}

impl Copies {
    /// All places of each row.
    const ALL: Copies = Copies { ring: u8::MAX, other: u8::MAX, former: u8::MAX };
}

/// The members as this node sees them, and the ring.
#[derive(Debug, Default)]
pub(crate) struct ClusterView {
    pub(crate) me: NodeId,
    pub(crate) members: BTreeMap<NodeId, MemberView>,
    /// Addresses that cannot be reached at the moment.
    pub(crate) unreachable: BTreeSet<Address>,
    /// Members that have not gossiped since a connection to them was lost. They may have restarted.
    pub(crate) maybe_restarted: BTreeSet<NodeId>,
    /// The epoch of the state that the ring and the keyspaces come from.
    pub(crate) epoch: u64,
    /// Whether the cluster has recorded another address for this node. Its data directory may then be a copy of one that is in
    /// use at that address, so the node does not act as the member.
    pub(crate) address_mismatch: bool,
    pub(crate) ring: Option<Ring>,
    /// See [`ClusterState::other_ring`](crate::ClusterState::other_ring).
    pub(crate) other_ring: Option<Ring>,
    /// The ring that counted until the last move ended or was taken back. Kept until all members know the state after that.
    pub(crate) former_ring: Option<Ring>,
    /// The keyspace that has another number of copies in the former ring, and that number.
    pub(crate) former_replicas: Option<(KeyspaceId, u8)>,
    /// Whether a majority has stored this epoch. Until then another member could take the lead with the state of the epoch
    /// before, so requests need enough replicas of the former ring too.
    pub(crate) is_decided: bool,
    /// Whether all members know this epoch.
    pub(crate) is_agreed: bool,
    /// Whether only the replicas of the ring count, which loses writes while keys move. Set only in tests of the checkers.
    pub(crate) ignores_previous: bool,
    /// Whether this node may remove the keys that it gave up: all members know this epoch, the requests that this node
    /// coordinated before it have ended, and no hints are left.
    pub(crate) may_remove: bool,
    /// The member that is [joining](crate::ClusterState::joining).
    pub(crate) joining: Option<NodeId>,
    /// The member that is [leaving](crate::ClusterState::leaving).
    pub(crate) leaving: Option<NodeId>,
    /// See [`ClusterState::resize`](crate::ClusterState::resize).
    pub(crate) resize: Option<Resize>,
    /// See [`ClusterState::is_copying`](crate::ClusterState::is_copying).
    pub(crate) is_copying: bool,
    pub(crate) keyspaces: Vec<KeyspaceDefinition>,
    /// The last clear digest of each member. It is 0 for nodes of the first release, which send none.
    pub(crate) clear_digests: BTreeMap<NodeId, u64>,
    /// The last settled period that this node's store knows.
    pub(crate) settled: Period,
    /// The highest counter of a write from before the settled period.
    pub(crate) watermark: u64,
    /// The leaves (ranges of keys) that this node and another one both store. The map's key consists of the keyspace's numbers of
    /// copies and the other node.
    pub(crate) shared_leaves: BTreeMap<(Copies, NodeId), Vec<Range<u32>>>,
}

impl ClusterView {
    pub(crate) fn my_dc(&self) -> &str {
        self.members.get(&self.me).map_or("", |member| member.dc.as_str())
    }

    pub(crate) fn address(&self, node: NodeId) -> Option<&Address> {
        self.members.get(&node).map(|member| &member.address)
    }

    /// Whether messages to `node` are likely to arrive.
    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        let member = self.members.get(&node);
        node == self.me
            || member.is_some_and(|member| member.alive && !self.unreachable.contains(&member.address))
    }

    /// Whether `node` is reachable and has all its data.
    pub(crate) fn is_readable(&self, node: NodeId) -> bool {
        self.is_reachable(node) && self.members.get(&node).is_some_and(|member| member.ready)
    }

    /// Whether `node` is reachable and accepts writes.
    pub(crate) fn is_writable(&self, node: NodeId) -> bool {
        self.is_reachable(node) && self.members.get(&node).is_some_and(|member| member.writable)
    }

    /// Whether all other members support clearing a keyspace in one step.
    pub(crate) fn all_support_clear(&self) -> bool {
        let can = |node: &NodeId| {
            self.clear_digests.get(node).is_some_and(|clear_digests| clear_digests & SUPPORTS_CLEAR != 0)
        };
        self.members.keys().all(|node| *node == self.me || can(node))
    }

    /// The generation of a member. `None` if it is unknown, or if the member may have restarted.
    pub(crate) fn generation(&self, node: NodeId) -> Option<u64> {
        let member = self.members.get(&node).filter(|_| !self.maybe_restarted.contains(&node));
        member.and_then(|member| member.generation)
    }

    /// Records that the connection to an address was lost.
    pub(crate) fn connection_lost(&mut self, address: &Address) {
        let there = self.members.iter().filter(|(_, member)| member.address == *address);
        self.maybe_restarted.extend(there.map(|(node, _)| *node));
        self.unreachable.insert(address.clone());
    }

    pub(crate) fn keyspace(&self, id: KeyspaceId) -> Option<&KeyspaceDefinition> {
        self.keyspaces.iter().find(|keyspace| keyspace.id == id)
    }

    /// The replicas of a key. Empty without a ring, or for an unknown keyspace.
    pub(crate) fn replicas(&self, keyspace: KeyspaceId, key: &[u8]) -> KeyReplicas {
        let (Some(ring), Some(keyspace)) = (&self.ring, self.keyspace(keyspace)) else {
            return KeyReplicas::default();
        };
        self.replicas_of(ring.partition_of(Token::of_key(key)), self.copies(keyspace))
    }

    /// The numbers of copies of a keyspace.
    fn copies(&self, keyspace: &KeyspaceDefinition) -> Copies {
        let resize = self.resize.filter(|resize| resize.keyspace == keyspace.id);
        let former = self.former_replicas.filter(|(id, _)| *id == keyspace.id);
        Copies {
            ring: keyspace.replicas,
            other: resize.map_or(keyspace.replicas, |resize| resize.other_replicas),
            former: former.map_or(keyspace.replicas, |(_, replicas)| replicas),
        }
    }

    /// The replicas of a partition, in a keyspace with these numbers of copies.
    fn replicas_of(&self, partition: Partition, copies: Copies) -> KeyReplicas {
        let row = |ring: &Ring, count| row(ring, partition, count).collect();
        let ring: Vec<NodeId> = self.ring.as_ref().map(|ring| row(ring, copies.ring)).unwrap_or_default();
        let previous = match self.is_moving() {
            true => self.changed_ring().map(|other| row(other, copies.other)),
            false => {
                self.former_ring.as_ref().filter(|_| !self.is_decided).map(|ring| row(ring, copies.former))
            }
        };
        let counts = |previous: &Vec<NodeId>| *previous != ring && !self.ignores_previous;
        KeyReplicas { previous: previous.filter(counts), ring }
    }

    /// The ring for which [`Copies::other`] counts. While a keyspace's number of copies changes, that is the ring itself.
    fn changed_ring(&self) -> Option<&Ring> {
        self.other_ring.as_ref().or(self.ring.as_ref())
    }

    /// Whether keys are moving, and both their previous and their next replicas count.
    pub(crate) fn is_moving(&self) -> bool {
        (self.other_ring.is_some() || self.resize.is_some()) && !self.is_copying
    }

    /// If the state `next` ends a move or takes it back: keeps the ring that does not count any more, as the former one.
    pub(crate) fn note_former(&mut self, next: &ClusterState) {
        if !self.is_moving() {
            return;
        }
        if let Some(resize) = self.resize.filter(|_| next.resize.is_none()) {
            let holds = |keyspace: &&KeyspaceDefinition| keyspace.id == resize.keyspace;
            let count = |keyspaces: &[KeyspaceDefinition]| keyspaces.iter().find(holds).map(|k| k.replicas);
            let (mine, now) = (count(&self.keyspaces), count(&next.keyspaces));
            let former = if mine == now { Some(resize.other_replicas) } else { mine };
            self.former_replicas = former.map(|replicas| (resize.keyspace, replicas));
            self.former_ring = self.ring.take();
        } else if self.other_ring.is_some() && next.other_ring.is_none() {
            // If the move was taken back, the other ring holds again.
            let was_taken_back = next.ring == self.other_ring;
            let former = if was_taken_back { &mut self.ring } else { &mut self.other_ring };
            self.former_ring = former.take();
        }
    }

    /// Forgets what held before the last move.
    pub(crate) fn forget_former(&mut self) {
        let had_former = self.former_ring.take().is_some();
        if self.former_replicas.take().is_some() || had_former {
            // `shared_leaves` may include the former ring, and the former numbers of copies are part of its keys.
            self.update_shared_leaves();
        }
    }

    /// The change for which nodes that already store data are copying further keys, if there is one.
    pub(crate) fn copied_change(&self) -> Option<Reshaping> {
        let resizes = self.resize.map(Reshaping::Resizes);
        self.leaving.map(Reshaping::Leaves).or(resizes).filter(|_| self.is_copying)
    }

    /// Whether this member leaves, and the others copy its data.
    pub(crate) fn is_copied_from(&self, node: NodeId) -> bool {
        self.copied_change() == Some(Reshaping::Leaves(node))
    }

    /// The leaves that this node and another one both store, as ranges in ascending order.
    pub(crate) fn shared_leaves(&self, keyspace: KeyspaceId, other: NodeId) -> &[Range<u32>] {
        let copies = self.keyspace(keyspace).map(|keyspace| self.copies(keyspace));
        copies.and_then(|copies| self.shared_leaves.get(&(copies, other))).map_or(&[], Vec::as_slice)
    }

    /// Computes the shared leaves, after the ring or the keyspaces changed.
    pub(crate) fn update_shared_leaves(&mut self) {
        let mut shared: BTreeMap<(Copies, NodeId), Vec<Range<u32>>> = BTreeMap::new();
        let distinct: BTreeSet<Copies> =
            self.keyspaces.iter().map(|keyspace| self.copies(keyspace)).collect();
        let partitions = self.partitions().len() as u32;
        for (copies, partition) in distinct.iter().flat_map(|copies| self.partitions().map(|p| (*copies, p)))
        {
            let replicas = self.replicas_of(partition, copies).into_all();
            if !replicas.contains(&self.me) {
                continue;
            }
            for node in replicas.into_iter().filter(|node| *node != self.me) {
                add_leaves(shared.entry((copies, node)).or_default(), partition, partitions);
            }
        }
        self.shared_leaves = shared;
    }

    /// The leaves of a keyspace that this node does not store, as ranges in ascending order. Empty during any change of the ring
    /// or of a number of copies.
    pub(crate) fn given_up_leaves(&self, keyspace: &KeyspaceDefinition) -> Vec<Range<u32>> {
        let mut leaves: Vec<Range<u32>> = Vec::new();
        if self.other_ring.is_some() || self.resize.is_some() || self.is_copying {
            return leaves;
        }
        let copies = self.copies(keyspace);
        let is_mine = |partition: &Partition| self.replicas_of(*partition, copies).ring.contains(&self.me);
        for partition in self.partitions().filter(|partition| !is_mine(partition)) {
            add_leaves(&mut leaves, partition, self.partitions().len() as u32);
        }
        leaves
    }

    /// Whether a node stores a key: it is a replica, or copies the key.
    pub(crate) fn is_replica(&self, keyspace: KeyspaceId, key: &[u8], node: NodeId) -> bool {
        self.counts(keyspace, key, node) || self.next_replicas(keyspace, key).contains(&node)
    }

    /// Whether a node is a replica of a key, so that its answers count.
    pub(crate) fn counts(&self, keyspace: KeyspaceId, key: &[u8], node: NodeId) -> bool {
        let (Some(ring), Some(keyspace)) = (&self.ring, self.keyspace(keyspace)) else { return false };
        let (partition, copies) = (ring.partition_of(Token::of_key(key)), self.copies(keyspace));
        let has = |ring: &Ring, count| row(ring, partition, count).any(|replica| replica == node);
        has(ring, copies.ring)
            || self.is_moving() && self.changed_ring().is_some_and(|other| has(other, copies.other))
    }

    /// Whether this node answers questions about a key. After a move it also answers nodes that do not know yet
    /// that it gave the key up.
    pub(crate) fn answers_for(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let had = |ring: &Ring| {
            let count = self.keyspace(keyspace).map_or(0, |keyspace| self.copies(keyspace).former);
            row(ring, ring.partition_of(Token::of_key(key)), count).any(|node| node == self.me)
        };
        self.is_replica(keyspace, key, self.me) || self.former_ring.as_ref().is_some_and(had)
    }

    /// The nodes that copy a partition now and will count later, in a keyspace with these numbers of copies.
    fn copiers(&self, partition: Partition, copies: Copies) -> Vec<NodeId> {
        let Some(ring) = self.ring.as_ref().filter(|_| self.is_copying) else { return Vec::new() };
        if self.joins_all() {
            return self.joining.filter(|_| usize::from(copies.ring) > ring.replicas()).into_iter().collect();
        }
        let is_new = |id: &NodeId| row(ring, partition, copies.ring).all(|had| had != *id);
        self.changed_ring()
            .map_or(Vec::new(), |next| row(next, partition, copies.other).filter(is_new).collect())
    }

    /// Whether a member joins as a replica of every partition. It then counts as soon as it has all data.
    pub(crate) fn joins_all(&self) -> bool {
        self.joining.is_some() && self.other_ring.is_none()
    }

    /// The nodes that copy a key now and will be replicas of it.
    pub(crate) fn next_replicas(&self, keyspace: KeyspaceId, key: &[u8]) -> Vec<NodeId> {
        match (self.ring.as_ref().filter(|_| self.is_copying), self.keyspace(keyspace)) {
            (Some(ring), Some(keyspace)) => {
                self.copiers(ring.partition_of(Token::of_key(key)), self.copies(keyspace))
            }
            _ => Vec::new(),
        }
    }

    /// The nodes that stand in for absent replicas of a key, in order of preference.
    pub(crate) fn fallbacks(&self, keyspace: KeyspaceId, key: &[u8]) -> Vec<NodeId> {
        let (Some(ring), Some(definition)) = (&self.ring, self.keyspace(keyspace)) else { return Vec::new() };
        let partition = ring.partition_of(Token::of_key(key));
        let replicas = self.replicas_of(partition, self.copies(definition)).into_all();
        let further = ring.preference_list(partition).skip(usize::from(definition.replicas));
        further.chain(ring.fallbacks(partition)).filter(|node| !replicas.contains(node)).collect()
    }

    /// How many of these replicas a level needs.
    pub(crate) fn quota(&self, level: Level, replicas: &KeyReplicas) -> Result<Quota, Impossible> {
        let quota = self.quota_among(level, &replicas.ring)?;
        match &replicas.previous {
            Some(previous) => Ok(quota.and(self.quota_among(level, previous)?)),
            None => Ok(quota),
        }
    }

    /// The data centre of a replica. A replica that is gone for good is no member any more, but still in a ring.
    fn dc_of(&self, node: NodeId) -> &str {
        let rings = [&self.ring, &self.other_ring, &self.former_ring];
        let in_ring =
            || rings.into_iter().flatten().find_map(|ring| ring.member(node)).map(|member| &member.dc);
        self.members.get(&node).map(|member| &member.dc).or_else(in_ring).map_or("", String::as_str)
    }

    /// How many of these nodes a level needs.
    pub(crate) fn quota_among(&self, level: Level, nodes: &[NodeId]) -> Result<Quota, Impossible> {
        let with_dc: Vec<(NodeId, &str)> = nodes.iter().map(|node| (*node, self.dc_of(*node))).collect();
        Quota::new(level, &with_dc, self.my_dc())
    }

    /// The distinct sets of replicas of a keyspace. Most partitions share theirs with others. Empty without a ring.
    pub(crate) fn replica_sets(&self, keyspace: &KeyspaceDefinition) -> Vec<KeyReplicas> {
        let copies = self.copies(keyspace);
        distinct(self.partitions().map(|partition| self.replicas_of(partition, copies)))
    }

    /// The distinct lists of replicas of a keyspace that contain this node, for each ring in use. This node counts as the last
    /// replica of the partitions that it copies.
    pub(crate) fn my_replica_lists(&self, keyspace: &KeyspaceDefinition) -> Vec<Vec<NodeId>> {
        let copies = self.copies(keyspace);
        let lists = |partition| {
            let replicas = self.replicas_of(partition, copies);
            let mut lists: Vec<Vec<NodeId>> = replicas.by_ring().cloned().collect();
            if self.copiers(partition, copies).contains(&self.me) {
                lists.iter_mut().for_each(|list| list.push(self.me));
            }
            lists
        };
        distinct(self.partitions().flat_map(lists).filter(|list| list.contains(&self.me)))
    }

    /// Whether these nodes are a quorum of the replicas of a partition.
    pub(crate) fn has_quorum(&self, partition: Partition, nodes: &[NodeId]) -> bool {
        self.quota(Level::Quorum, &self.replicas_of(partition, Copies::ALL))
            .is_ok_and(|quota| quota.is_met(nodes))
    }

    fn partitions(&self) -> impl ExactSizeIterator<Item = Partition> {
        (0..self.ring.as_ref().map_or(0, Ring::partitions)).map(Partition)
    }

    /// Whether the complete replicas among `others`, which lack none of their data, have every write that a quorum with `node`
    /// acknowledged. `others` are all replicas of the key except `node`.
    ///
    /// At least N − Q + 1 of the N replicas must be complete, where Q is a quorum. LOCAL levels count only one data
    /// centre, so the same must hold among the replicas in the data centre of `node`, unless all others there were read.
    /// If `node` is the only replica there, no other one acknowledged such a write with it.
    pub(crate) fn have_acknowledged_writes(
        &self,
        others: &[NodeId],
        node: NodeId,
        is_complete: impl Fn(&NodeId) -> bool,
        is_read: impl Fn(&NodeId) -> bool,
    ) -> bool {
        let dc_of = |node: &NodeId| self.members.get(node).map(|member| member.dc.as_str());
        let enough = |others: &[NodeId]| {
            let replicas = others.len() + 1;
            others.iter().filter(|other| is_complete(other)).count() > replicas - majority(replicas)
        };
        let local: Vec<NodeId> =
            others.iter().copied().filter(|other| dc_of(other) == dc_of(&node)).collect();
        enough(others) && (local.iter().all(is_read) || enough(&local))
    }

    pub(crate) fn is_linearizable(&self, keyspace: KeyspaceId) -> bool {
        self.conflict_mode(keyspace) == ConflictMode::Linearizable
    }

    /// How a keyspace resolves concurrent writes. An unknown keyspace counts as causal.
    pub(crate) fn conflict_mode(&self, keyspace: KeyspaceId) -> ConflictMode {
        self.keyspace(keyspace).map_or(ConflictMode::Causal, |keyspace| keyspace.mode)
    }
}

/// The nodes that store a partition by this ring, in a keyspace with `count` replicas.
fn row(ring: &Ring, partition: Partition, count: u8) -> impl Iterator<Item = NodeId> {
    ring.preference_list(partition).take(usize::from(count))
}

fn distinct<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort();
    items.dedup();
    items
}
