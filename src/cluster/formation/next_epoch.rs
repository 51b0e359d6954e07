//! The next epoch: the cluster state after a [`StateChange`]. Only the member that leads creates it.

use super::growth::{ring_with, without};
use super::other_states::OtherStates;
use super::state_change::{StateChange, place, record_of, remove_down_members, ring_member};
use super::{address_changes, lost, resizing, shrinking};
use crate::causality::ConflictMode;
use crate::event::Notice;
use crate::id::NodeId;
use crate::message::WantedChange::{AllowMove, ChangeKeyspace, DefineKeyspace, Forget, Replace};
use crate::outbox::Outbox;
use crate::ring::MAX_REPLICAS;
use crate::state::{ClusterState, MemberRecord};
use crate::store::{KeyspaceDefinition, KeyspaceId};
use std::collections::BTreeSet;

/// The state after a change that [creates an epoch](StateChange::creates_epoch). `None` if the change has no
/// effect.
pub(super) fn next_epoch(
    mut state: ClusterState,
    change: &StateChange,
    OtherStates { down, absent, .. }: &OtherStates,
    out: &mut Outbox<'_>,
) -> Option<ClusterState> {
    let mut inform = |what: String| out.notice(Notice::Info(what));
    match change {
        StateChange::Join { info, .. } => join(&mut state, record_of(info), absent)?,
        StateChange::Seal => seal(&mut state, down, out)?,
        StateChange::Wanted(DefineKeyspace { name, mode, replicas }) => {
            define_keyspace(&mut state, name, *mode, *replicas)?;
        }
        StateChange::Wanted(ChangeKeyspace { name, mode, replicas }) => {
            let what;
            (state, what) = resizing::change(state, name, *mode, *replicas)?;
            inform(what);
        }
        StateChange::Resize(step) => {
            let what;
            (state, what) = step.apply(state)?;
            inform(what);
        }
        StateChange::SetAddresses(addresses) => {
            state.members = address_changes::moved(&state.members, addresses)?;
            for (node, address) in addresses {
                inform(format!("the member {node} is known at its new address, {address}"));
            }
        }
        StateChange::Wanted(Replace { member, address }) => {
            replace(&mut state, *member, address, down)?;
            inform(format!("the node at {address} replaces the member {member}"));
        }
        StateChange::Wanted(Forget(node)) if state.leaving() == Some(*node) => {
            state = shrinking::take_back(state)?;
            inform(format!("the member {node} stays in the cluster"));
        }
        StateChange::Wanted(Forget(node)) => {
            let is_needed = !state.can_remove(*node);
            state = (!is_needed || down.contains(node)).then(|| lost::forget(state, *node))??;
            inform(if is_needed {
                format!("the member {node} is gone for good")
            } else {
                format!("the member {node} was taken out of the cluster")
            });
        }
        StateChange::Admit => {
            let node = state.joining()?;
            (state.ring, state.other_ring) = match state.other_ring.take() {
                Some(next) => (Some(next), state.ring),
                None => (Some(ring_with(&state, node)?), None),
            };
            inform(format!("the member {node} has all data, and counts from now on"));
        }
        StateChange::EndMove => {
            if state.joining().is_some() || state.leaving().is_some() {
                return None;
            }
            state.other_ring.take()?;
            inform("the new member has its part of the data".to_owned());
        }
        StateChange::Release(node) => {
            state = without(state, *node)?;
            inform(format!("the member {node} has left the cluster"));
        }
        StateChange::Shrink(step) => {
            let what;
            (state, what) = step.apply(state, absent)?;
            inform(what);
        }
        StateChange::SkipEpoch => state.epoch += 1,
        StateChange::Wanted(AllowMove(_))
        | StateChange::Found
        | StateChange::Adopt { .. }
        | StateChange::Confirm
        | StateChange::Promise { .. }
        | StateChange::Lead(_)
        | StateChange::TakeOver(_) => return None,
    }
    state.epoch += 1;
    Some(state)
}

/// Adds a member. In a cluster with data, this fails if the ring is changing, if the id or the address is
/// taken, or if the join needs one of the members `absent`. The node then asks again, and gets the right
/// answer.
pub(super) fn join(state: &mut ClusterState, joining: MemberRecord, absent: &BTreeSet<NodeId>) -> Option<()> {
    let is_known = |m: &MemberRecord| m.id == joining.id || m.peer_address == joining.peer_address;
    let is_taken = state.members.iter().any(is_known);
    if state.ring.is_some() && (is_taken || state.is_changing()) {
        return None;
    }
    // A known address with a new id is a node whose data directory was emptied.
    state.members.retain(|member| !is_known(member));
    if let Some(ring) = state.ring.as_ref()
        && state.moves_partitions()
    {
        state.other_ring = Some(ring.with_share(ring_member(&joining)).ok()?.sparing(ring, absent));
    }
    state.members.push(joining);
    state.members.sort_by_key(|member| member.id);
    state.can_do_without(absent).then_some(())
}

fn seal(state: &mut ClusterState, down: &[NodeId], out: &mut Outbox<'_>) -> Option<()> {
    if state.ring.is_some() {
        return None;
    }
    remove_down_members(state, down, out);
    match place(state, None) {
        Ok(ring) => state.ring = Some(ring),
        Err(e) => {
            out.notice(Notice::Fatal(format!("the ring cannot be placed: {e}")));
            return None;
        }
    }
    Some(())
}

/// Defines a keyspace, unless one of this name exists.
fn define_keyspace(state: &mut ClusterState, name: &str, mode: ConflictMode, replicas: u8) -> Option<()> {
    if state.keyspaces.iter().any(|keyspace| keyspace.name == name) {
        return None;
    }
    // Like epochs, keyspace numbers are never reused.
    let last = state.keyspaces.iter().map(|keyspace| keyspace.id.0).max().unwrap_or(0);
    let id = u32::try_from(state.epoch + 1).unwrap_or(u32::MAX).max(last.saturating_add(1));
    let replicas = replicas.clamp(1, MAX_REPLICAS as u8);
    if replicas > state.replicas {
        if state.is_changing() {
            // The ring's rows can grow only after the current change has ended. The requesting node will ask
            // again.
            return None;
        }
        // The new keyspace is empty, so adding replicas to the ring's rows moves no data.
        resizing::fit_ring(state, replicas)?;
    }
    let (name, replicas) = (name.to_owned(), replicas.min(state.replicas));
    state.keyspaces.push(KeyspaceDefinition { id: KeyspaceId(id), name, mode, replicas });
    Some(())
}

/// Gives `member`, which must be down, the address of a new node. When that node asks to join, it gets the
/// member's identity.
fn replace(state: &mut ClusterState, member: NodeId, address: &str, down: &[NodeId]) -> Option<()> {
    let is_known = state.members.iter().any(|other| other.peer_address == address);
    let record = state.members.iter_mut().find(|record| record.id == member)?;
    if is_known || !down.contains(&member) {
        return None;
    }
    address.clone_into(&mut record.peer_address);
    Some(())
}
