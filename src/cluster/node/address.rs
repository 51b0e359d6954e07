//! What a node does if the cluster has another address for a member, or has removed it.

use super::cluster::Cluster;
use crate::config::protected;
use crate::id::{Address, NodeId};
use crate::membership::MemberInfo;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::state::ClusterState;
use crate::tree::CollectTree;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a node asks the leader to record its address.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// This node's request to have its current address recorded.
#[derive(Debug, Default)]
pub(super) struct AddressRequest {
    next_at: Duration,
}

impl AddressRequest {
    /// If the cluster has recorded another address for this node, asks all members to record the one in
    /// `mine`.
    pub(super) fn tick(&mut self, mine: &MemberInfo, cluster: &mut Cluster, out: &mut Outbox<'_>) {
        let now = out.now.monotonic;
        if !cluster.view.address_mismatch || now < self.next_at || !protected!(cluster.config, Moves) {
            return;
        }
        self.next_at = now + ASK_EVERY;
        let mut addresses: BTreeSet<&str> = cluster.config.join.iter().map(String::as_str).collect_tree();
        for member in cluster.state().iter().flat_map(|state| &state.members).filter(|m| m.id != mine.id) {
            addresses.insert(&member.peer_address);
            addresses.extend(cluster.peers.info(member.id).map(|info| info.peer.as_str()));
        }
        addresses.remove(mine.peer.as_str());
        for address in addresses {
            out.send(&Address::from(address), Message::Join(Box::new(mine.clone())));
        }
        cluster.formation.request_address_change(mine, now);
    }
}

/// Handles a join request from an existing member at a new address. Returns false for any other join request.
pub(super) fn on_moved_member(cluster: &mut Cluster, info: &MemberInfo, now: Duration) -> bool {
    let recorded = cluster.state().and_then(|state| state.member(info.id));
    if recorded.is_none_or(|member| member.peer_address == info.peer) || info.id == cluster.view.me {
        return false;
    }
    if let Some(list) = &mut cluster.peers.list {
        // Gossip with the new address too. If all members have moved, none is reachable at its recorded
        // address.
        list.add_seed(info.peer.clone());
    }
    cluster.formation.request_address_change(info, now);
    true
}

/// Whether this node refuses requests from the node `from` at the address `at`. A removed or replaced node
/// may not know its status yet, and would count its own store towards quorums. Such a quorum might not
/// overlap the members' quorums. The same holds for a member that [missed a change](super::absence).
pub(super) fn is_fenced(cluster: &Cluster, from: NodeId, at: &Address) -> bool {
    // A sender at an unrecorded address is harmless if it knows this epoch. It then knows that the cluster
    // records another address for it, and does not count its own store.
    let knows = |info: &MemberInfo| *info.peer == **at && info.status.ring_epoch == cluster.view.epoch;
    let knows_epoch = || cluster.peers.info(from).is_some_and(knows);
    let is_member = cluster.view.address(from).is_some_and(|recorded| recorded == at || knows_epoch());
    (!is_member || cluster.absence.is_behind(from, &cluster.view)) && protected!(cluster.config, Fencing)
}

/// Whether this node's state has the node `from` neither as a member nor as one that has left. That state may
/// be an old copy in which this node is the only replica, so it must not answer for the sender's cluster.
pub(super) fn is_unknown_sender(cluster: &Cluster, from: NodeId) -> bool {
    cluster.state().is_some_and(|state| state.member(from).is_none() && !state.former.left.contains(&from))
}

/// A message for the operator if the cluster has another address for this node.
pub(super) fn mismatch_reason(cluster: &Cluster) -> Option<String> {
    let state = cluster.state().filter(|_| cluster.view.address_mismatch)?;
    let at = &state.member(cluster.view.me)?.peer_address;
    Some(format!(
        "the cluster knows the node {} at {at}, and this one listens at {}: it asks to be known here, and stores and answers nothing \
         until it is. For that a majority of the members has to run, and nothing at {at}. \
         If the directory is a copy of a node's that is gone, say so to the cluster: `esker cluster move {}`; if that node still runs, \
         stop this one, which is its copy",
        cluster.view.me, cluster.config.peer_address, cluster.view.me
    ))
}

/// Returns an error message if the cluster has removed this node.
pub(super) fn removal_reason(state: &ClusterState, me: NodeId) -> Option<String> {
    (!state.is_member(me)).then(|| {
        format!(
            "this node is no member of the cluster {:032x} any more, which goes on without it: an operator took it out, or it was away \
             at the first write. Its directory may have writes that the cluster lacks, so keep it until you have checked; `esker scan` \
             reads it. To make the node a new member, move the directory away, and start it with `join`",
            state.cluster
        )
    })
}
