//! [`ClusterView`]: the address and the state of each member, as this node sees them now.

use crate::causality::{ConflictMode, Period, PeriodReport};
use crate::id::{Address, NodeId};
use crate::request::{Impossible, Level, Quota, majority};
use crate::ring::{Partition, Ring, Token};
use crate::state::{ClusterState, Reshaping, Resize};
use crate::store::{KeyspaceDefinition, KeyspaceId, add_leaves};
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The state of a member.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub(crate) address: Address,
    pub(crate) dc: String,
    /// The member's generation, if gossip about it has arrived.
    pub(crate) generation: Option<u64>,
    /// The epoch of its cluster state, if gossip about it has arrived.
    pub(crate) epoch: Option<u64>,
    /// Whether the failure detector counts it as up.
    pub(crate) alive: bool,
    /// Whether it reports that it has all its data.
    pub(crate) ready: bool,
    /// Whether it reports that it accepts writes.
    pub(crate) writable: bool,
    /// Whether the member started with an empty directory, joined a cluster with data, and is not rebuilt
    /// yet. If so, the cluster may have lost data that only this member had.
    pub(crate) empty: bool,
    /// The member's progress towards settled periods. A period is settled when all members have all writes
    /// from before it. `None` if the member has not sent gossip to this node yet.
    pub(crate) periods: Option<PeriodReport>,
}

/// The replicas of a key, in order of preference.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyReplicas {
    /// The key's replicas in the current ring.
    pub(crate) ring: Vec<NodeId>,
    /// The key's replicas in the previous ring, if they differ from `ring`. Set while keys move between
    /// nodes, until a majority has stored the end of the move. Meanwhile reads and writes need enough
    /// replicas of both rings.
    previous: Option<Vec<NodeId>>,
}

impl KeyReplicas {
    /// Returns one list of replicas for each ring in use.
    pub(crate) fn by_ring(&self) -> impl Iterator<Item = &Vec<NodeId>> {
        [&self.ring].into_iter().chain(&self.previous)
    }

    /// The replicas of which a quorum has every acknowledged write, even from before a move.
    pub(crate) fn oldest(&self) -> &[NodeId] {
        self.previous.as_ref().unwrap_or(&self.ring)
    }

    /// Returns the replicas of both rings in one list. Nodes that are only in the previous ring come last.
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

/// A keyspace's number of replicas in each ring. The ring lists the nodes of each partition in a *row*, and a
/// keyspace with n replicas is stored on the first n nodes of each row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Copies {
    /// The number of replicas in the current ring.
    ring: u8,
    /// The number in `ClusterView::other_ring`. While the keyspace is resized, this is the [other
    /// number](crate::Resize::other_replicas) of that change.
    other: u8,
    /// The number in `ClusterView::former_ring`.
    former: u8,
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
    /// Whether the cluster has recorded another address for this node. Its data directory may then be a copy
    /// of one that is in use at that address, so the node does not act as the member.
    pub(crate) address_mismatch: bool,
    /// Whether this node creates no new versions, because it is leaving the cluster. The replicas that stay
    /// create them.
    pub(crate) retires: bool,
    pub(crate) ring: Option<Ring>,
    /// See [`ClusterState::other_ring`](crate::ClusterState::other_ring).
    pub(crate) other_ring: Option<Ring>,
    /// The ring that went out of use when the last move of keys ended or was cancelled. Kept until all
    /// members know the resulting cluster state.
    pub(crate) former_ring: Option<Ring>,
    /// The keyspace whose number of copies was different in `former_ring`, and that earlier number.
    pub(crate) former_replicas: Option<(KeyspaceId, u8)>,
    /// Whether a majority has stored this epoch. Until then, another member could become leader with the
    /// state of the previous epoch. So requests also need enough replicas of the former ring.
    pub(crate) is_decided: bool,
    /// The members that the running change does not wait for; see `node/absence.rs`.
    pub(crate) absent: BTreeSet<NodeId>,
    /// The members that take far longer than most to make a vote durable.
    pub(crate) slow_disks: BTreeSet<NodeId>,
    /// Whether all members know this epoch, except those that are `absent`.
    pub(crate) is_agreed: bool,
    /// Whether quorums ignore the previous ring, which loses writes while keys move. Set only to test the
    /// consistency checkers.
    pub(crate) ignores_previous: bool,
    /// Whether this node may remove the keys that it no longer stores as a replica. True once all members
    /// know this epoch, and the requests that this node began in earlier epochs have ended.
    pub(crate) may_remove: bool,
    /// The member that is [joining](crate::ClusterState::joining).
    pub(crate) joining: Option<NodeId>,
    /// The member that is [leaving](crate::ClusterState::leaving).
    pub(crate) leaving: Option<NodeId>,
    /// Whether a ring has a [lost](crate::ClusterState::lost) node.
    pub(crate) has_lost: bool,
    /// See [`ClusterState::resize`](crate::ClusterState::resize).
    pub(crate) resize: Option<Resize>,
    /// See [`ClusterState::is_copying`](crate::ClusterState::is_copying).
    pub(crate) is_copying: bool,
    pub(crate) keyspaces: Vec<KeyspaceDefinition>,
    /// The last settled period that this node's store knows.
    pub(crate) settled: Period,
    /// The highest counter that a replica's watermark may cover.
    pub(crate) watermark: u64,
    /// Caches the leaves (small key ranges) that this node shares with each other node. The map's key is a
    /// keyspace's numbers of copies and the other node's id.
    pub(crate) shared_leaves: BTreeMap<(Copies, NodeId), Vec<Range<u32>>>,
}

impl ClusterView {
    pub(crate) fn my_dc(&self) -> &str {
        self.members.get(&self.me).map_or("", |member| member.dc.as_str())
    }

    /// The members except this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.keys().copied().filter(|node| *node != self.me)
    }

    /// The members except this node, each with its [progress](MemberView::periods) towards settled periods.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (NodeId, Option<PeriodReport>)> + '_ {
        self.others().map(|node| (node, self.members[&node].periods))
    }

    /// The members that are reachable and have all their data.
    pub(crate) fn readable(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.keys().copied().filter(|node| self.is_readable(*node))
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

    /// Whether `node` is reachable and has the same cluster state. Only then do both agree on which keys this
    /// node stores.
    pub(crate) fn is_in_step(&self, node: NodeId) -> bool {
        self.is_reachable(node)
            && self.members.get(&node).is_some_and(|member| member.epoch == Some(self.epoch))
    }

    /// Whether `node` is reachable and accepts writes.
    pub(crate) fn is_writable(&self, node: NodeId) -> bool {
        self.is_reachable(node) && self.members.get(&node).is_some_and(|member| member.writable)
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
        let Some((_, partition, copies)) = self.locate(keyspace, key) else { return KeyReplicas::default() };
        self.replicas_of(partition, copies)
    }

    /// Returns the ring, the partition of `key`, and its numbers of replicas. `None` without a ring, or for
    /// an unknown keyspace.
    fn locate(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<(&Ring, Partition, Copies)> {
        let (ring, keyspace) = (self.ring.as_ref()?, self.keyspace(keyspace)?);
        Some((ring, ring.partition_of(Token::of_key(key)), self.copies(keyspace)))
    }

    /// Returns the number of replicas that `keyspace` has in each ring.
    fn copies(&self, keyspace: &KeyspaceDefinition) -> Copies {
        let resize = self.resize.filter(|resize| resize.keyspace == keyspace.id);
        let former = self.former_replicas.filter(|(id, _)| *id == keyspace.id);
        Copies {
            ring: keyspace.replicas,
            other: resize.map_or(keyspace.replicas, |resize| resize.other_replicas),
            former: former.map_or(keyspace.replicas, |(_, replicas)| replicas),
        }
    }

    /// Returns the replicas of `partition`. `copies` gives the keyspace's number of replicas in each ring.
    fn replicas_of(&self, partition: Partition, copies: Copies) -> KeyReplicas {
        let row = |ring: &Ring, count| ring.first_replicas(partition, count).collect();
        let ring: Vec<NodeId> = self.ring.as_ref().map(|ring| row(ring, copies.ring)).unwrap_or_default();
        let previous = if self.is_moving() {
            self.changed_ring().map(|other| row(other, copies.other))
        } else {
            self.former_ring.as_ref().filter(|_| !self.is_decided).map(|ring| row(ring, copies.former))
        };
        let counts = |previous: &Vec<NodeId>| *previous != ring && !self.ignores_previous;
        KeyReplicas { previous: previous.filter(counts), ring }
    }

    /// Returns the ring that [`Copies::other`] applies to: `other_ring` if there is one. While only a
    /// keyspace's number of copies changes, there is just one ring, and that ring is returned.
    fn changed_ring(&self) -> Option<&Ring> {
        self.other_ring.as_ref().or(self.ring.as_ref())
    }

    /// Whether keys are moving between nodes, so that requests need both the previous and the next replicas.
    pub(crate) fn is_moving(&self) -> bool {
        (self.other_ring.is_some() || self.resize.is_some()) && !self.is_copying
    }

    /// Whether the running change waits for this node's hints. Most leave them for later. But hints go with a
    /// node that leaves, and those of one conflict mode must not arrive in the next.
    pub(crate) fn waits_for_hints(&self) -> bool {
        self.retires || self.resize.is_some_and(|resize| resize.is_pause())
    }

    /// Takes the rings and the keyspaces from `state`.
    pub(crate) fn follow(&mut self, state: &ClusterState) {
        if self.epoch == state.epoch {
            return;
        }
        self.note_former(state);
        (self.is_decided, self.is_agreed, self.may_remove) = (false, false, false);
        self.epoch = state.epoch;
        self.keyspaces.clone_from(&state.keyspaces);
        self.ring.clone_from(&state.ring);
        self.other_ring.clone_from(&state.other_ring);
        (self.joining, self.leaving) = (state.joining(), state.leaving());
        (self.resize, self.has_lost) = (state.resize, state.lost().is_some());
        self.absent.clear();
        self.is_copying = state.is_copying();
        self.update_shared_leaves();
    }

    /// Saves the ring that goes out of use in `former_ring`, if the state `next` ends or cancels a move of
    /// keys.
    fn note_former(&mut self, next: &ClusterState) {
        if !self.is_moving() {
            return;
        }
        if let Some(resize) = self.resize
            && next.resize.is_none()
        {
            let holds = |keyspace: &&KeyspaceDefinition| keyspace.id == resize.keyspace;
            let count = |keyspaces: &[KeyspaceDefinition]| keyspaces.iter().find(holds).map(|k| k.replicas);
            let (mine, now) = (count(&self.keyspaces), count(&next.keyspaces));
            let former = if mine == now { Some(resize.other_replicas) } else { mine };
            self.former_replicas = former.map(|replicas| (resize.keyspace, replicas));
            self.former_ring = self.ring.take();
        } else if self.other_ring.is_some() && next.other_ring.is_none() {
            // If the move was cancelled, `other_ring` becomes the current ring again.
            let was_taken_back = next.ring == self.other_ring;
            let former = if was_taken_back { &mut self.ring } else { &mut self.other_ring };
            self.former_ring = former.take();
        }
    }

    /// Drops the ring and the number of copies from before the last move of keys.
    pub(crate) fn forget_former(&mut self) {
        let had_former = self.former_ring.take().is_some();
        if self.former_replicas.take().is_some() || had_former {
            // `shared_leaves` may include the former ring, and the former numbers of copies are part of its
            // keys.
            self.update_shared_leaves();
        }
    }

    /// Returns the departure or resize for which existing members are now copying additional keys, if there
    /// is one.
    pub(crate) fn copied_change(&self) -> Option<Reshaping> {
        let resizes = self.resize.map(Reshaping::Resizes);
        self.leaving.map(Reshaping::Leaves).or(resizes).filter(|_| self.is_copying)
    }

    /// Whether `node` is leaving, and the other members are copying its data.
    pub(crate) fn is_copied_from(&self, node: NodeId) -> bool {
        self.copied_change() == Some(Reshaping::Leaves(node))
    }

    /// Returns the leaves (small key ranges) of `keyspace` that both this node and `other` store, in
    /// ascending order.
    pub(crate) fn shared_leaves(&self, keyspace: KeyspaceId, other: NodeId) -> &[Range<u32>] {
        let copies = self.keyspace(keyspace).map(|keyspace| self.copies(keyspace));
        copies.and_then(|copies| self.shared_leaves.get(&(copies, other))).map_or(&[], Vec::as_slice)
    }

    /// The replicas of a leaf. `None` if the keyspace is unknown.
    pub(crate) fn replicas_of_leaf(&self, keyspace: KeyspaceId, leaf: u16) -> Option<KeyReplicas> {
        let partition = Partition(u32::from(leaf) * self.partitions().len() as u32 / crate::store::LEAVES);
        Some(self.replicas_of(partition, self.copies(self.keyspace(keyspace)?)))
    }

    /// Computes the shared leaves, after the ring or the keyspaces changed.
    pub(crate) fn update_shared_leaves(&mut self) {
        let mut shared: BTreeMap<(Copies, NodeId), Vec<Range<u32>>> = BTreeMap::new();
        let distinct: BTreeSet<Copies> =
            self.keyspaces.iter().map(|keyspace| self.copies(keyspace)).collect_tree();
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

    /// The leaves of a keyspace that this node does not store, as ranges in ascending order. Empty during any
    /// change of the ring or of a number of copies.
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

    /// Whether `node` stores `key`: it is a replica, or is copying the key in order to become one.
    pub(crate) fn is_replica(&self, keyspace: KeyspaceId, key: &[u8], node: NodeId) -> bool {
        self.counts(keyspace, key, node) || self.next_replicas(keyspace, key).contains(&node)
    }

    /// Whether `node` is a replica of `key` whose answers count towards quorums.
    pub(crate) fn counts(&self, keyspace: KeyspaceId, key: &[u8], node: NodeId) -> bool {
        let Some((ring, partition, copies)) = self.locate(keyspace, key) else { return false };
        let has = |ring: &Ring, count| ring.first_replicas(partition, count).any(|replica| replica == node);
        has(ring, copies.ring)
            || self.is_moving() && self.changed_ring().is_some_and(|other| has(other, copies.other))
    }

    /// Whether this node serves other nodes' requests for `key`. Just after the key has moved away, this is
    /// still true, because some nodes may not know of the move yet.
    pub(crate) fn answers_for(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let had = |ring: &Ring| {
            let count = self.keyspace(keyspace).map_or(0, |keyspace| self.copies(keyspace).former);
            ring.first_replicas(ring.partition_of(Token::of_key(key)), count).any(|node| node == self.me)
        };
        self.is_replica(keyspace, key, self.me) || self.former_ring.as_ref().is_some_and(had)
    }

    /// Returns the nodes that are copying `partition` and will become its replicas. `copies` gives the
    /// keyspace's number of replicas in each ring.
    fn copiers(&self, partition: Partition, copies: Copies) -> Vec<NodeId> {
        let Some(ring) = self.ring.as_ref().filter(|_| self.is_copying) else { return Vec::new() };
        if self.joins_all() {
            return self.joining.filter(|_| usize::from(copies.ring) > ring.replicas()).into_iter().collect();
        }
        let is_new = |id: &NodeId| ring.first_replicas(partition, copies.ring).all(|had| had != *id);
        self.changed_ring()
            .map_or(Vec::new(), |next| next.first_replicas(partition, copies.other).filter(is_new).collect())
    }

    /// Whether a member is joining as a replica of every partition. Such a member counts towards quorums as
    /// soon as it has copied all data.
    pub(crate) fn joins_all(&self) -> bool {
        self.joining.is_some() && self.other_ring.is_none()
    }

    /// The nodes that copy a key now and will be replicas of it.
    pub(crate) fn next_replicas(&self, keyspace: KeyspaceId, key: &[u8]) -> Vec<NodeId> {
        let place = self.is_copying.then(|| self.locate(keyspace, key)).flatten();
        place.map_or(Vec::new(), |(_, partition, copies)| self.copiers(partition, copies))
    }

    /// The nodes that stand in for absent replicas of a key, in order of preference.
    pub(crate) fn fallbacks(&self, keyspace: KeyspaceId, key: &[u8]) -> Vec<NodeId> {
        let Some((ring, partition, copies)) = self.locate(keyspace, key) else { return Vec::new() };
        let replicas = self.replicas_of(partition, copies).into_all();
        let further = ring.preference_list(partition).skip(usize::from(copies.ring));
        further.chain(ring.fallbacks(partition)).filter(|node| !replicas.contains(node)).collect()
    }

    /// Returns the quota for `level`: how many of `replicas` must answer. While keys move, the quota covers
    /// both rings.
    pub(crate) fn quota(&self, level: Level, replicas: &KeyReplicas) -> Result<Quota, Impossible> {
        let quota = self.quota_among(level, &replicas.ring)?;
        match &replicas.previous {
            Some(previous) => Ok(quota.and(self.quota_among(level, previous)?)),
            None => Ok(quota),
        }
    }

    /// Returns the data centre of `node`. Falls back to the rings, because a permanently lost node is no
    /// longer a member but may still be in a ring.
    pub(crate) fn dc_of(&self, node: NodeId) -> &str {
        let rings = [&self.ring, &self.other_ring, &self.former_ring];
        let in_ring =
            || rings.into_iter().flatten().find_map(|ring| ring.member(node)).map(|member| &member.dc);
        self.members.get(&node).map(|member| &member.dc).or_else(in_ring).map_or("", String::as_str)
    }

    /// Returns the quota for `level` if exactly `nodes` are the replicas.
    pub(crate) fn quota_among(&self, level: Level, nodes: &[NodeId]) -> Result<Quota, Impossible> {
        let with_dc: Vec<(NodeId, &str)> = nodes.iter().map(|node| (*node, self.dc_of(*node))).collect();
        Quota::new(level, &with_dc, self.my_dc())
    }

    /// Returns the distinct replica sets among the partitions of `keyspace`. Many partitions have the same
    /// set. Empty without a ring.
    pub(crate) fn replica_sets(&self, keyspace: &KeyspaceDefinition) -> Vec<KeyReplicas> {
        let copies = self.copies(keyspace);
        distinct(self.partitions().map(|partition| self.replicas_of(partition, copies)))
    }

    /// Returns the distinct replica lists of `keyspace` that contain this node, for each ring in use. If this
    /// node is still copying a partition, it is appended to that partition's lists.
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

    /// The share of the keys of `keyspace`, in per cent and rounded up, for whose replicas `is_so` holds.
    pub(crate) fn per_cent(
        &self,
        keyspace: &KeyspaceDefinition,
        is_so: impl Fn(&KeyReplicas) -> bool,
    ) -> usize {
        let (copies, mut known) = (self.copies(keyspace), BTreeMap::new());
        let sets = self.partitions().map(|partition| self.replicas_of(partition, copies));
        let count = sets.map(|set| *known.entry(set).or_insert_with_key(&is_so)).filter(|is| *is).count();
        (count * 100).div_ceil(self.partitions().len().max(1))
    }

    fn partitions(&self) -> impl ExactSizeIterator<Item = Partition> {
        (0..self.ring.as_ref().map_or(0, Ring::partitions)).map(Partition)
    }

    /// Whether the other replicas of a key are sure to have every write that was acknowledged by a quorum
    /// that included `node`.
    ///
    /// `others` are all replicas of the key except `node`. `is_complete` says whether a replica has all its
    /// data, and `is_read` whether it was read. At least N − Q + 1 of the N replicas must be complete, where
    /// Q is a quorum.
    ///
    /// LOCAL levels count only one data centre. So the same rule must hold within the data centre of `node`,
    /// unless all other replicas there were read. If `node` is the only replica there, no other replica took
    /// part in such a LOCAL quorum.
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

fn distinct<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort();
    items.dedup();
    items
}
