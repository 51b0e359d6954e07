//! A dry run of a membership change: which nodes would copy how much data, and how many copies each key would
//! have afterwards.
//!
//! The rings come from the functions that make the real change; see [`growth`](super::growth) and
//! [`shrinking`](super::shrinking).

use super::growth::{ring_with, without};
use super::next_epoch::join;
use super::shrinking::Step;
use crate::id::NodeId;
use crate::ring::{Partition, Ring};
use crate::state::{ClusterState, MemberRecord};
use crate::store::{DataSize, KeyspaceDefinition, KeyspaceId, Store, StoreFailure};
use std::collections::{BTreeMap, BTreeSet};

/// The assumed speed at which nodes copy data while they serve clients. Measured with two busy processors for
/// all nodes: 7 to 14 MB a second. `benches/cluster/costs.py trial` measures it.
pub const BYTES_PER_SECOND: u64 = 10 << 20;

/// The assumed number of records that nodes copy in a second. In the same measurement, they copied 64,000
/// short ones.
const RECORDS_PER_SECOND: f64 = 60_000.0;

/// The assumed time in which the members agree and compare their data.
const AGREEMENT_SECONDS: u64 = 5;

/// A change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proposal {
    /// This member leaves.
    Leave(NodeId),
    /// A new node takes the place of this member.
    Replace(NodeId),
    /// A new node joins.
    Join {
        /// Its share of the ring, relative to others.
        weight: u32,
        /// Its zone.
        zone: String,
        /// Its data centre.
        dc: String,
    },
}

/// What a change does to one node.
#[derive(Clone, Debug, PartialEq)]
pub struct NodePlan {
    /// The node. `None` for a new one.
    pub node: Option<NodeId>,
    /// The data that it gains.
    pub gains: DataSize,
    /// The data that others send to it. A node that replaces a member gets each key from several replicas.
    pub receives: DataSize,
    /// Its share of all replicas before the change, in thousandths.
    pub share_before: u32,
    /// Its share afterwards.
    pub share_after: u32,
}

/// What a change would do.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The nodes that are members afterwards.
    pub nodes: Vec<NodePlan>,
    /// The number of nodes that send data.
    pub sources: usize,
    /// The number of copies of each key before the change.
    pub copies_before: usize,
    /// The number of copies of each key after the change.
    pub copies_after: usize,
    /// The fraction of the keys, in thousandths, that lack one copy until the change ends. These are the keys
    /// of a replaced member.
    pub lacking: u32,
}

/// The average size of a partition in each keyspace.
pub type PartitionSizes = BTreeMap<KeyspaceId, DataSize>;

/// Estimates the average size of a partition in each keyspace, from the partitions that this node stores.
///
/// # Errors
/// `NoSuchKeyspace`, if the store does not know the state yet.
pub fn partition_sizes(
    state: &ClusterState,
    me: NodeId,
    store: &Store,
) -> Result<PartitionSizes, StoreFailure> {
    let Some(ring) = &state.ring else { return Ok(PartitionSizes::new()) };
    let size = |keyspace: &KeyspaceDefinition| {
        let mine = partitions(ring).filter(|partition| has(ring, keyspace, *partition, me));
        Ok((keyspace.id, store.partition_size(keyspace.id, mine, ring.partitions())?))
    };
    state.keyspaces.iter().map(size).collect()
}

impl Plan {
    /// Computes the plan for `proposal`. Returns `None` if `state` does not allow the change, and an empty
    /// plan if there is no data.
    pub fn new(state: &ClusterState, proposal: &Proposal, sizes: &PartitionSizes) -> Option<Plan> {
        Plan::without(state, proposal, sizes, &BTreeSet::new())
    }

    /// Like [`new`](Self::new), while the members `down` are down. Also returns `None` if the change would
    /// wait for them.
    pub fn without(
        state: &ClusterState,
        proposal: &Proposal,
        sizes: &PartitionSizes,
        down: &BTreeSet<NodeId>,
    ) -> Option<Plan> {
        let Some(before) = &state.ring else { return Some(Plan::default()) };
        let (after, empty) = next_ring(state, before, proposal, down)?;
        let (mut nodes, mut sources) = (Vec::new(), BTreeSet::new());
        for node in after.members().iter().map(|member| member.id) {
            let is_empty = empty == Some(node);
            let (mut gains, mut receives) = (DataSize::default(), DataSize::default());
            for keyspace in &state.keyspaces {
                let (mut gained, mut copies) = (0, 0);
                let had = |partition| !is_empty && has(before, keyspace, partition, node);
                for partition in partitions(&after).filter(|p| has(&after, keyspace, *p, node) && !had(*p)) {
                    let holders = || before.first_replicas(partition, keyspace.replicas);
                    let gives_up = |id: &NodeId| !has(&after, keyspace, partition, *id);
                    let senders: Vec<NodeId> = match proposal {
                        // Every other replica sends its whole copy to a node that replaces a member.
                        Proposal::Replace(_) => holders().filter(|id| *id != node).collect(),
                        // Otherwise one replica sends it, if possible one that gives up the partition.
                        _ => holders().find(gives_up).or(holders().next()).into_iter().collect(),
                    };
                    (gained, copies) = (gained + 1, copies + senders.len());
                    sources.extend(senders);
                }
                let size = sizes.get(&keyspace.id).copied().unwrap_or_default();
                (gains, receives) = (gains + size * f64::from(gained), receives + size * copies as f64);
            }
            let (share_before, share_after) = (share(before, node), share(&after, node));
            let node = (!is_empty).then_some(node);
            nodes.push(NodePlan { node, gains, receives, share_before, share_after });
        }
        let lacking = match proposal {
            Proposal::Replace(node) => partitions(before).filter(|p| before.is_replica(*p, *node)).count(),
            _ => 0,
        };
        Some(Plan {
            nodes,
            sources: sources.len(),
            copies_before: before.replicas(),
            copies_after: after.replicas(),
            lacking: per_mille(lacking as u64, u64::from(before.partitions())),
        })
    }

    /// Estimates how long the change takes, in seconds. The estimate assumes that clients use the cluster,
    /// and that [`copy_pause`](crate::NodeConfig::copy_pause) has its default. All transfers of a change
    /// share one rate, so the [bytes](BYTES_PER_SECOND) and records of all nodes add up.
    pub fn seconds(&self) -> u64 {
        let of_node = |node: &NodePlan| {
            (node.receives.bytes / BYTES_PER_SECOND as f64).max(node.receives.records / RECORDS_PER_SECOND)
        };
        AGREEMENT_SECONDS + self.nodes.iter().map(of_node).sum::<f64>() as u64
    }
}

/// Returns the ring after `proposal`, and the node that starts without data, if there is one.
fn next_ring(
    state: &ClusterState,
    before: &Ring,
    proposal: &Proposal,
    down: &BTreeSet<NodeId>,
) -> Option<(Ring, Option<NodeId>)> {
    match proposal {
        Proposal::Leave(node) => Some((ring_without(state.clone(), before.member(*node)?.id, down)?, None)),
        Proposal::Replace(node) => Some((before.clone(), Some(before.member(*node)?.id))),
        Proposal::Join { weight, zone, dc } => {
            ring_with_new(state.clone(), *weight, zone, dc, down).map(|(ring, node)| (ring, Some(node)))
        }
    }
}

/// The leader hands over to another member before it leaves.
pub(super) fn with_other_leader(mut state: ClusterState, leaver: NodeId) -> Option<ClusterState> {
    if state.founder == leaver {
        state.founder = state.members.iter().map(|member| member.id).find(|id| *id != leaver)?;
    }
    Some(state)
}

/// The ring after a member has left.
fn ring_without(state: ClusterState, node: NodeId, down: &BTreeSet<NodeId>) -> Option<Ring> {
    let state = with_other_leader(state, node)?;
    if state.can_shrink() {
        without(state, node)?.ring.filter(|_| down.is_empty())
    } else {
        Step::Begin(node).apply(state, down)?.0.other_ring
    }
}

/// Returns the ring after a new node has joined, and the placeholder id chosen for that node.
fn ring_with_new(
    mut state: ClusterState,
    weight: u32,
    zone: &str,
    dc: &str,
    down: &BTreeSet<NodeId>,
) -> Option<(Ring, NodeId)> {
    let is_free = |id: &NodeId| !state.is_member(*id);
    let id = (0..=u64::MAX).rev().map(NodeId).find(is_free)?;
    let (zone, dc) = (zone.to_owned(), dc.to_owned());
    let new = MemberRecord { id, peer_address: String::new(), weight: weight.max(1), zone, dc };
    join(&mut state, new, down)?;
    let ring = state.other_ring.take().or_else(|| ring_with(&state, id))?;
    Some((ring, id))
}

fn partitions(ring: &Ring) -> impl Iterator<Item = Partition> + use<> {
    (0..ring.partitions()).map(Partition)
}

fn has(ring: &Ring, keyspace: &KeyspaceDefinition, partition: Partition, node: NodeId) -> bool {
    ring.first_replicas(partition, keyspace.replicas).any(|replica| replica == node)
}

/// Returns the fraction of all partition replicas that `node` stores, in thousandths.
fn share(ring: &Ring, node: NodeId) -> u32 {
    let places = ring.shares().into_iter().find(|(id, ..)| *id == node).map_or(0, |(_, places, _)| places);
    per_mille(u64::from(places), u64::from(ring.partitions()) * ring.replicas() as u64)
}

fn per_mille(part: u64, of: u64) -> u32 {
    (part * 1000 / of.max(1)) as u32
}

#[cfg(test)]
mod tests {
    use super::super::shrinking::tests::{PARTITIONS, state};
    use super::*;

    /// The size of each partition.
    const LARGE: DataSize = DataSize { records: 50_000.0, bytes: 5e6 };

    fn plan(members: u64, proposal: &Proposal, size: DataSize) -> Plan {
        Plan::new(&state(members), proposal, &PartitionSizes::from([(KeyspaceId(0), size)])).unwrap()
    }

    fn join() -> Proposal {
        Proposal::Join { weight: 2, zone: "z1".to_owned(), dc: "dc1".to_owned() }
    }

    /// The number of partitions that each node gains.
    fn gained(plan: &Plan) -> Vec<f64> {
        plan.nodes.iter().map(|node| node.gains.bytes / LARGE.bytes).collect()
    }

    #[test]
    fn a_member_leaves_as_planned() {
        let plan = plan(5, &Proposal::Leave(NodeId(3)), LARGE);
        let (next, _) = Step::Begin(NodeId(3)).apply(state(5), &BTreeSet::new()).unwrap();
        let leaves = |node: &NodePlan| -> u32 {
            let leaves = next.gained_leaves(node.node.unwrap());
            leaves.values().flatten().map(|leaves| leaves.end - leaves.start).sum()
        };
        let width = crate::store::LEAVES / PARTITIONS;
        let real: Vec<f64> = plan.nodes.iter().map(|node| f64::from(leaves(node) / width)).collect();
        assert_eq!(gained(&plan), real);
        assert_eq!((plan.sources, plan.copies_before, plan.copies_after, plan.lacking), (1, 3, 3, 0));
        assert!(plan.nodes.iter().all(|node| node.share_before < node.share_after));
    }

    #[test]
    fn nothing_is_copied_if_the_others_have_all_data() {
        // Node 1 is the leader.
        for node in [1, 3] {
            let plan = plan(3, &Proposal::Leave(NodeId(node)), LARGE);
            assert_eq!(gained(&plan), [0.0, 0.0]);
            assert_eq!((plan.sources, plan.copies_before, plan.copies_after), (0, 3, 2));
        }
    }

    #[test]
    fn a_new_node_gets_its_share_once() {
        let (second, sixth) = (plan(1, &join(), LARGE), plan(5, &join(), LARGE));
        assert_eq!(gained(&second), [0.0, f64::from(PARTITIONS)]);
        assert_eq!((second.sources, second.copies_before, second.copies_after), (1, 1, 2));
        let new = sixth.nodes.iter().find(|node| node.node.is_none()).unwrap();
        let partitions = new.gains.bytes / LARGE.bytes;
        assert!(
            (30.0..=34.0).contains(&partitions),
            "{partitions}: a half of the partitions, for a sixth of the copies"
        );
        assert_eq!(gained(&sixth).iter().sum::<f64>(), partitions);
        assert_eq!((new.receives, sixth.sources, sixth.copies_after), (new.gains, 5, 3));
    }

    #[test]
    fn a_replaced_member_gets_back_what_it_had() {
        let replaced = plan(4, &Proposal::Replace(NodeId(2)), LARGE);
        let new = replaced.nodes.iter().find(|node| node.node.is_none()).unwrap();
        assert_eq!((new.receives, replaced.sources, replaced.lacking), (new.gains * 2.0, 3, 750));
        assert_eq!(gained(&replaced).iter().sum::<f64>(), 48.0);
    }

    #[test]
    fn a_member_that_leaves_sends_each_key_once() {
        let leave = plan(4, &Proposal::Leave(NodeId(4)), LARGE);
        let total = |part: fn(&NodePlan) -> f64| leave.nodes.iter().map(part).sum::<f64>();
        assert_eq!(total(|node| node.receives.records), total(|node| node.gains.records));
        assert!(total(|node| node.gains.records) > 0.0 && leave.sources == 1);
        let records = total(|node| node.receives.records) / RECORDS_PER_SECOND;
        assert!(
            records >= 1.0 && leave.seconds() >= AGREEMENT_SECONDS + records as u64,
            "the times of the nodes add up"
        );
    }

    #[test]
    fn impossible_changes_have_no_plan() {
        let (changing, _) = Step::Begin(NodeId(3)).apply(state(5), &BTreeSet::new()).unwrap();
        let unknown = NodeId(9);
        for (state, proposal) in [
            (&state(5), Proposal::Leave(unknown)),
            (&state(3), Proposal::Leave(unknown)),
            (&state(5), Proposal::Replace(unknown)),
            (&state(1), Proposal::Leave(NodeId(1))),
            (&changing, Proposal::Leave(NodeId(2))),
            (&changing, join()),
        ] {
            assert_eq!(Plan::new(state, &proposal, &PartitionSizes::new()), None, "{proposal:?}");
        }
        let empty = ClusterState { ring: None, ..state(3) };
        assert_eq!(Plan::new(&empty, &join(), &PartitionSizes::new()), Some(Plan::default()));
    }
}
