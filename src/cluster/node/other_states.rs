//! What this node knows of the other members, as [`OtherStates`] for formation: which epochs they have, how
//! far they are with a change, and which of them can lead. `formation/leadership.rs` has the protocol.

use super::peers::Peers;
use crate::causality::Actor;
use crate::cluster_view::ClusterView;
use crate::formation::OtherStates;
use crate::id::{Address, NodeId};
use crate::membership::{Liveness, Vote};
use crate::request::majority;
use crate::state::ClusterState;
use crate::tree::CollectTree;
use std::collections::BTreeSet;

/// Summarises what the other members have reported. `vote` is this node's status as a voter, and `actor` that
/// of its store.
pub(super) fn other_states(
    state: &ClusterState,
    view: &ClusterView,
    peers: &Peers,
    vote: Vote,
    actor: Actor,
    absent: BTreeSet<NodeId>,
) -> OtherStates {
    let note = |node: NodeId| peers.note(node).unwrap_or_default();
    let told = |node: NodeId| Some(peers.info(node)?.status.ring_epoch);
    let told_since_loss =
        |node| Some(peers.reported_epochs.get(&node).filter(|(_, known)| *known == actor)?.0);
    let keeps = |epoch: &u64| *epoch >= state.epoch;
    // A change ends by the notes of the members, so it begins only if they reach this node.
    let is_heard = |node| peers.is_alive(node) && peers.note(node).is_some();
    let is_in_step = |node| is_heard(node) && told(node).as_ref().is_some_and(keeps);
    let has_done_its_part = |node| peers.note(node).is_some_and(|note| note.compared == state.epoch);
    let is_ready = |node| peers.info(node).is_some_and(|info| info.status.ready);
    let follows = |node: &NodeId| peers.note(*node).is_none_or(|note| note.vote == Vote::Follows);
    let members = || state.voters().filter(|id| *id != view.me);
    let present = || members().filter(|id| !absent.contains(id));
    OtherStates {
        vote,
        stored: members().filter(follows).filter_map(told).filter(keeps).count(),
        stored_by_any: members().filter_map(told).filter(keeps).count(),
        stored_since_loss: members().filter_map(told_since_loss).filter(keeps).count(),
        has_later: members().any(|id| told(id).max(told_since_loss(id)) > Some(state.epoch)),
        // A copy of the leader's directory at another address must not create epochs.
        address_mismatch: view.address_mismatch,
        down: members().chain(state.joining()).filter(|node| peers.is_down(*node)).collect(),
        all_in_step: present().all(is_in_step),
        has_moved: present().all(has_done_its_part),
        leaver: present().find(|node| note(*node).leaves && has_done_its_part(*node)),
        drained: members().find(|node| note(*node).drained),
        has_copied: state.joining().is_some_and(|node| is_in_step(node) && is_ready(node)),
        absent,
        ..leaders(state, peers, view.me, vote)
    }
}

/// Fills in which members can lead, and which can vote. Normally the leader handles changes. It needs a
/// successor if it is down, has lost its directory, runs at a new address or is leaving. The successor is the
/// first voter that is not leaving and can make promises, at its recorded address if there is one.
fn leaders(state: &ClusterState, peers: &Peers, me: NodeId, my_vote: Vote) -> OtherStates {
    let note = |node: NodeId| peers.note(node).unwrap_or_default();
    let is_up = |node: NodeId| node == me || peers.liveness(node).is_some_and(|l| l != Liveness::Down);
    let vote = |node: NodeId| if node == me { my_vote } else { note(node).vote };
    if state.ring.is_none() {
        return OtherStates { acting: Some(state.founder), ..OtherStates::default() };
    }
    let promises = |node: &NodeId| matches!(vote(*node), Vote::Promised | Vote::Follows);
    let new_address = |node: NodeId| {
        let (info, member) = peers.info(node).zip(state.member(node))?;
        (info.peer != member.peer_address).then(|| (node, Address::from(info.peer.as_str())))
    };
    let is_at_home = |node: &NodeId| new_address(*node).is_none();
    let able = || state.voters().filter(|node| is_up(*node)).filter(promises);
    // A node at another address may be a copy of the member. So it is asked for a promise only if there is no
    // majority without it.
    let are_too_few = able().filter(is_at_home).count() < majority(state.voters().count());
    let promising: BTreeSet<NodeId> = able().filter(|node| are_too_few || is_at_home(node)).collect_tree();
    let leaves = |node: NodeId| note(node).drained || note(node).leaves || state.leaving() == Some(node);
    let stays = |node: &NodeId| is_up(*node) && !leaves(*node);
    // If most members have moved, the leader records the new addresses, even if it has moved itself.
    let is_reachable = is_at_home(&state.founder) || are_too_few;
    let is_lost =
        if state.founder == me { my_vote == Vote::Lost } else { !peers.knows_promises(state.founder) };
    let can_lead = stays(&state.founder) && !is_lost && is_reachable;
    let successor = || {
        // A node at another address needs a majority to take over. Until then it would only keep the leader
        // from recording that address.
        let can_win = promising.len() >= majority(state.voters().count());
        let candidates = promising.iter().copied().filter(stays).filter(|node| can_win || is_at_home(node));
        candidates.min_by_key(|node| !is_at_home(node)).unwrap_or(state.founder)
    };
    OtherStates {
        acting: Some(if can_lead { state.founder } else { successor() }),
        is_rejected: promising.iter().any(|node| *node != me && vote(*node) == Vote::Promised),
        new_addresses: promising.iter().copied().filter_map(new_address).collect_tree(),
        promising,

        ..OtherStates::default()
    }
}
