//! How a cluster handles a node's request to join.

use super::state_change::{StateChange, record_of};
use super::{Formation, REQUEST_EXPIRY};
use crate::id::{Address, NodeId};
use crate::membership::MemberInfo;
use crate::message::{JoinAnswer, JoinRefusal, Message, WantedChange};
use crate::outbox::Outbox;
use crate::request::majority;
use crate::state::{ClusterState, MemberRecord};
use std::time::Duration;

/// A single node with data takes no other node until it has run this long. It may be a member of another
/// cluster that has lost its directory, and that cluster needs a moment to say so.
pub(crate) const MIN_AGE: Duration = Duration::from_secs(3);

/// How long a node that may have missed a change waits before it gives a member's identity back. That member
/// may have left, and then the others take the sender for a new one. The others may be gone, so the wait ends
/// unless a living one has a later state.
const DOUBT: Duration = Duration::from_secs(5);

/// What gossip tells of a member.
pub(crate) struct Heard {
    pub(crate) is_alive: bool,
    /// Both are 0 if they are unknown.
    pub(crate) generation: u64,
    pub(crate) epoch: u64,
}

impl Formation {
    /// Takes no new node before the time `until`, if the cluster has data.
    pub(crate) fn hold_joins(&mut self, until: Duration) {
        self.joins_from = self.joins_from.max(until);
    }

    /// Handles a node's request to join. The answer goes to `reply_to`.
    pub(crate) fn join(
        &mut self,
        info: MemberInfo,
        reply_to: Address,
        from: NodeId,
        known: &dyn Fn(NodeId) -> Heard,
        out: &mut Outbox<'_>,
    ) {
        let Some(state) = &self.state else {
            // This node belongs to no cluster yet. The sender will ask again.
            self.bootstrap.record_request(&info.peer, out.now.monotonic);
            return;
        };
        let at_address = state.members.iter().find(|member| member.peer_address == info.peer);
        let is_new = state.joining() == Some(info.id) && known(info.id).generation == 0;
        if is_new && !self.is_state_decided() {
            // Do not answer until a majority has stored the new member, because a new leader might not know
            // it. The node will ask again.
            return;
        }
        // A node that lost its directory gets its old identity back. Before the ring is sealed, this applies
        // only to the founder, because no other node can seal the ring.
        let returning = at_address.filter(|member| {
            (state.ring.is_some() || member.id == state.founder) && member.id != out.sender.me && !is_new
        });
        let answer = if let Some(member) = returning {
            let now = out.now.monotonic;
            let asked = self.returning.remove(&member.id).filter(|(asker, _)| *asker == info.id);
            // Before the seal, only the founder returns, and that cannot have left.
            if state.ring.is_some() && may_be_outdated(state, out.sender.me, known) {
                let since = asked.map_or(now, |(_, since)| since);
                self.returning.insert(member.id, (info.id, since));
                let will_learn =
                    state.voters().map(known).any(|other| other.is_alive && other.epoch > state.epoch);
                if will_learn || now < since + DOUBT {
                    return;
                }
            }
            Some(restore_identity(state, member, &info, known(member.id)))
        } else if let Some(why) = reason_to_refuse(state, &info) {
            Some(Err(JoinRefusal { why, may_pass: false }))
        } else if at_address == Some(&record_of(&info)) {
            // The node is already a member, but has not received the answer yet.
            Some(Ok(JoinAnswer { you: info.id, generation: info.generation, state: state.clone() }))
        } else {
            None
        };
        match answer {
            Some(answer) => out.send(&reply_to, Message::Joined(answer.map(Box::new))),
            None => self.add_member(info, reply_to, from, out),
        }
    }

    /// Queues the change that adds a member. A node that does not lead passes the request on to the leader,
    /// if the request came from the new node itself.
    fn add_member(&mut self, info: MemberInfo, reply_to: Address, from: NodeId, out: &mut Outbox<'_>) {
        if self.refusal.is_some() {
            // The requester has a notice with the reason, and will ask again.
            return;
        }
        if self.acts(out.sender.me) {
            let now = out.now.monotonic;
            self.asking.retain(|_, asked| now.saturating_sub(*asked) <= REQUEST_EXPIRY);
            self.asking.insert(info.peer.clone(), now);
            let is_held = self.is_sealed() && now < self.joins_from;
            if is_held || self.state.as_ref().is_some_and(ClusterState::is_changing) {
                // Only one node joins at a time. This requester will ask again, or an operator lets it
                // replace a member.
                return;
            }
            let asked_before =
                |c: &StateChange| matches!(c, StateChange::Join { info: other, .. } if other.id == info.id);
            if !self.is_pending(asked_before) {
                self.queue.push_back(StateChange::Join { info: Box::new(info), reply_to });
            }
        } else if from == info.id {
            self.pass_to_leader(info, reply_to, out);
        }
    }

    /// Passes a request to join on to the leader, if another node leads. The leader answers the joining node
    /// directly.
    pub(crate) fn pass_to_leader(&self, info: MemberInfo, reply_to: Address, out: &mut Outbox<'_>) {
        if let Some(leader) = self.acting_address(out.sender.me)
            && !self.acts(out.sender.me)
        {
            out.pass_on(&leader, reply_to, Message::Join(Box::new(info)));
        }
    }

    /// Ends the join of a node that knows nothing of it yet, and now asks from another member's address. An
    /// operator may have let it replace that member. It could never move there, so the join would hold up all
    /// changes.
    pub(crate) fn end_displaced_join(&mut self, info: &MemberInfo, out: &mut Outbox<'_>) {
        let mut members = self.state.iter().flat_map(|state| &state.members);
        let is_taken = members.any(|member| member.peer_address == info.peer && member.id != info.id);
        if is_taken && self.is_joining(info.id) && self.acts(out.sender.me) {
            self.on_wanted(WantedChange::Forget(info.id), out.sender.me, out);
        }
    }

    /// Returns the peer address of the only node that is asking to join. `None` if no node or several nodes
    /// are asking.
    pub(super) fn only_asking(&mut self, now: Duration) -> Option<String> {
        self.asking.retain(|_, asked| now.saturating_sub(*asked) <= REQUEST_EXPIRY);
        let mut asking = self.asking.keys();
        asking.next().filter(|_| asking.next().is_none()).cloned()
    }
}

/// Whether a member has a later state, or those that this node does not hear could have decided one.
fn may_be_outdated(state: &ClusterState, me: NodeId, known: &dyn Fn(NodeId) -> Heard) -> bool {
    let others = || state.voters().filter(|node| *node != me).map(known);
    others().any(|other| other.epoch > state.epoch)
        || others().filter(|other| !other.is_alive).count() >= majority(state.voters().count())
}

/// Answers a node that asks to join from a member's address: it gets that member's identity, with a
/// generation above `last_generation`. Refuses if the member is alive and the node has another id.
fn restore_identity(
    state: &ClusterState,
    member: &MemberRecord,
    info: &MemberInfo,
    Heard { is_alive, generation: last_generation, .. }: Heard,
) -> Result<JoinAnswer, JoinRefusal> {
    if is_alive && member.id != info.id {
        let why = format!(
            "the member {} at {} is alive, and another node wants to join under its address: give each node an \
             address of its own, or wait until the old one counts as down",
            member.id, member.peer_address
        );
        return Err(JoinRefusal { why, may_pass: true });
    }
    let generation = last_generation.max(info.generation) + 1;
    Ok(JoinAnswer { you: member.id, generation, state: state.clone() })
}

/// Returns the reason to refuse a new node, or `None` if it may join.
fn reason_to_refuse(state: &ClusterState, info: &MemberInfo) -> Option<String> {
    let same_id = state.members.iter().find(|m| m.id == info.id && m.peer_address != info.peer)?;
    Some(format!(
        "the id {} is that of the member at {}: a data directory was copied; move the copy away, and start the new node again",
        same_id.id, same_id.peer_address
    ))
}
