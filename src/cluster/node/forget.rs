//! An operator's request to go on without members that are gone for good. `formation/lost.rs` says what the
//! cluster does then.

use super::cluster::Cluster;
use crate::id::NodeId;
use crate::message::WantedChange;
use crate::outbox::Sender;
use crate::request::majority;
use crate::state::{ClusterState, Placement};
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};

/// What it takes to forget some members.
pub(super) struct Cost {
    /// Whether the members that remain cannot decide by themselves.
    lacks_majority: bool,
    /// What may be lost, in a sentence each. If there is any, the operator must force the request.
    pub(super) risks: Vec<String>,
}

/// Does the work of [`Node::forget`](crate::Node::forget). `is_ready` says whether this node has all its
/// data.
pub(super) fn forget(
    cluster: &mut Cluster,
    gone: &[NodeId],
    force: bool,
    is_ready: bool,
    sender: &mut Sender,
) -> Result<(), String> {
    let state = cluster.state().ok_or("this node is of no cluster yet")?;
    let gone: Vec<NodeId> = gone.iter().copied().filter(|node| state.is_member(*node)).collect();
    let is_needed = |node: NodeId| !state.can_remove(node) || state.ring.is_none() && node == state.founder;
    if let Some(node) = gone.iter().find(|node| is_needed(**node) && !cluster.peers.is_down(**node)) {
        return Err(format!(
            "{node} is up, or stopped a moment ago, and the cluster needs it. Let it leave: `esker cluster drain`. If it is gone for \
             good, try again in some seconds"
        ));
    }
    let Cost { lacks_majority, risks } = cost_of_forgetting(cluster, state, &gone, is_ready);
    if lacks_majority {
        check_takeover(cluster, state, &gone)?;
    }
    if !risks.is_empty() && !force {
        return Err(format!(
            "nothing was done: {}. Start the nodes again if you can. To accept this, repeat the command with --force",
            risks.join("; ")
        ));
    }
    if lacks_majority {
        cluster.formation.take_over(&gone, cluster.view.me);
    } else {
        gone.into_iter().for_each(|node| sender.want(WantedChange::Forget(node)));
    }
    Ok(())
}

/// Checks that this node has the newest cluster state among the members that remain.
fn check_takeover(cluster: &Cluster, state: &ClusterState, gone: &[NodeId]) -> Result<(), String> {
    let stays = |node: &NodeId| !gone.contains(node);
    if !stays(&cluster.view.me)
        || state.joining() == Some(cluster.view.me) && state.voters().any(|node| stays(&node))
    {
        return Err("ask a member that stays and has finished joining".to_owned());
    }
    for node in state.voters().filter(|node| stays(node) && cluster.peers.list.is_some()) {
        if !cluster.peers.is_alive(node) {
            return Err(format!(
                "{} does not answer either, and the members that are up are no majority: start it, or name it too",
                cluster.name(node)
            ));
        }
        if cluster.peers.info(node).is_some_and(|info| info.status.ring_epoch > state.epoch) {
            return Err(format!("{} knows a newer state of the cluster: ask that node", cluster.name(node)));
        }
    }
    Ok(())
}

pub(super) fn cost_of_forgetting(
    cluster: &Cluster,
    state: &ClusterState,
    gone: &[NodeId],
    is_ready: bool,
) -> Cost {
    let voters = state.voters().count();
    let up = state.voters().filter(|node| !cluster.peers.is_down(*node)).count();
    let lacks_majority = match state.ring {
        // Without data, only the founder decides.
        None => gone.contains(&state.founder),
        Some(_) => up < majority(voters),
    };
    // Of two members, only the leader can go on without the other. It knows that it still leads if the other
    // had its epoch.
    let has_epoch = |node: NodeId| {
        let info = cluster.peers.info(node);
        node == cluster.view.me || info.is_some_and(|info| info.status.ring_epoch == state.epoch)
    };
    let leads_two =
        voters == 2 && cluster.formation.can_lead_alone(cluster.view.me) && state.voters().all(has_epoch);
    let mut risks = Vec::new();
    if lacks_majority && !leads_two && !gone.is_empty() {
        risks.push(format!(
            "only {up} of {voters} members are up. If the others still run, cut off from this node, there will be two clusters, and \
             their writes will be lost"
        ));
    }
    let (without_copy, without_quorum) = partitions_at_risk(cluster, state, gone, is_ready);
    let per_cent = |partitions: &BTreeSet<u32>| (partitions.len() * 100).div_ceil(state.partitions as usize);
    if !without_copy.is_empty() {
        risks.push(format!(
            "{} % of the keys of a keyspace have no copy left, and are lost",
            per_cent(&without_copy)
        ));
    }
    if !without_quorum.is_empty() {
        risks.push(format!(
            "for {} % of the keys, the latest acknowledged writes may be lost, because a quorum of their replicas is gone or lacks data",
            per_cent(&without_quorum)
        ));
    }
    Cost { lacks_majority: lacks_majority && !gone.is_empty(), risks }
}

/// The partitions that have no replica without the members `gone`, and those others in which a write may have
/// been acknowledged only by replicas that are gone or lack data. Such a write had a quorum of all replicas,
/// or of those in one data centre.
fn partitions_at_risk(
    cluster: &Cluster,
    state: &ClusterState,
    gone: &[NodeId],
    is_ready: bool,
) -> (BTreeSet<u32>, BTreeSet<u32>) {
    let is_lost = |node: &NodeId| gone.contains(node) || !state.is_member(*node);
    let is_rebuilding = |node: &NodeId| {
        if *node == cluster.view.me {
            !is_ready
        } else {
            cluster.peers.info(*node).is_some_and(|info| !info.status.ready)
        }
    };
    let lacks_quorum = |group: &[NodeId]| {
        let lacking = group.iter().filter(|node| is_lost(node) || is_rebuilding(node));
        group.len() > 1
            && lacking.count() >= majority(group.len())
            && group.iter().any(|node| gone.contains(node))
    };
    let rings = state.ring.iter().chain(&state.other_ring);
    let dcs: BTreeMap<NodeId, &str> =
        rings.flat_map(|ring| ring.members()).map(|m| (m.id, m.dc.as_str())).collect_tree();
    let (mut without_copy, mut without_quorum) = (BTreeSet::new(), BTreeSet::new());
    for Placement { partition, previous: mut row, .. } in state.placements() {
        row.sort_by_key(|node| dcs.get(node));
        if row.iter().all(is_lost) && row.iter().any(|node| gone.contains(node)) {
            without_copy.insert(partition.0);
        } else if lacks_quorum(&row) || row.chunk_by(|a, b| dcs.get(a) == dcs.get(b)).any(lacks_quorum) {
            without_quorum.insert(partition.0);
        }
    }
    (without_copy, without_quorum)
}
