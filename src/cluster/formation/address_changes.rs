//! [`AddressChanges`]: members that returned at another address and ask the cluster to record it.
//!
//! A node that uses a member's id at another address is either that member, or runs on a copy of its data
//! directory. The cluster accepts the node as the member if the node has all its data, keeps asking to join,
//! and the old address stays silent meanwhile. The nodes that receive the request probe the old address, so a
//! node that still runs there would answer.
//!
//! A copied directory lacks recent writes, so its node must rebuild first and reports that it is not ready.
//! Such a node replaces the member only if an operator [allows](AddressChanges::allow) it, or if most members
//! ask at the same time. In the second case, the whole cluster was probably restarted from copies on other
//! machines.
//!
//! A member that is still joining is not ready either. It may move without an operator. It answers no reads
//! until it has copied its data, and the other members have every acknowledged write without it.

use super::state_change::StateChange;
use super::{Formation, REQUEST_EXPIRY, RETRY_INTERVAL};
use crate::config::NodeConfig;
use crate::id::{Address, NodeId};
use crate::membership::MemberInfo;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::request::majority;
use crate::state::{ClusterState, MemberRecord};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug)]
struct AddressChange {
    address: String,
    /// The start of the period in which the member has kept asking and its old address has been silent.
    since: Duration,
    asked: Duration,
    /// Whether it has all its data, or needs none yet because it is joining.
    ready: bool,
    /// Whether an operator confirmed that it is the member.
    allowed: bool,
}

/// Members that returned at another address.
#[derive(Debug, Default)]
pub(super) struct AddressChanges {
    changes: BTreeMap<NodeId, AddressChange>,
    /// Whether, since this node started, most members have asked for a new address at the same time. If so, a
    /// member that asks later is accepted even if its directory is a copy.
    all_moved: bool,
}

impl AddressChanges {
    /// Handles a member's request to be recorded at this address.
    pub(super) fn ask(&mut self, node: NodeId, address: &str, ready: bool, now: Duration) {
        let anew =
            || AddressChange { address: address.to_owned(), since: now, asked: now, ready, allowed: false };
        let change = self.changes.entry(node).or_insert_with(anew);
        if change.address != address || now.saturating_sub(change.asked) > REQUEST_EXPIRY {
            *change = anew();
        }
        (change.asked, change.ready) = (now, ready);
    }

    /// Records that an operator accepts the node at the new address as the member `node`, even though its
    /// directory is a copy.
    pub(super) fn allow(&mut self, node: NodeId) {
        if let Some(change) = self.changes.get_mut(&node) {
            change.allowed = true;
        }
    }

    /// Handles any message from a member. If it came from the recorded address, the member is still there and
    /// cannot be replaced.
    pub(super) fn on_message(&mut self, from: NodeId, at: &Address, state: &ClusterState, now: Duration) {
        if let Some(change) = self.changes.get_mut(&from)
            && state.members.iter().any(|member| member.id == from && *member.peer_address == **at)
        {
            change.since = now;
        }
    }

    /// Returns the recorded addresses of the members that ask for a new address.
    pub(super) fn old_addresses<'a>(&'a self, state: &'a ClusterState) -> impl Iterator<Item = &'a str> {
        let changes = state.members.iter().filter(|member| self.changes.contains_key(&member.id));
        changes.map(|member| member.peer_address.as_str())
    }

    /// Returns the members whose new address can be recorded now. Such a member still asks, and its old
    /// address has been silent for `silence`. It must also have all its data, unless an operator allowed the
    /// move or most members have moved.
    pub(super) fn due(&mut self, members: usize, now: Duration, silence: Duration) -> Vec<(NodeId, String)> {
        let is_due = |change: &&AddressChange| {
            now.saturating_sub(change.asked) <= REQUEST_EXPIRY && now.saturating_sub(change.since) >= silence
        };
        self.all_moved |= self.changes.values().filter(is_due).count() >= majority(members);
        let may = |change: &AddressChange| change.ready || change.allowed || self.all_moved;
        let due = self.changes.iter().filter(|(_, change)| is_due(change) && may(change));
        due.map(|(node, change)| (*node, change.address.clone())).collect()
    }

    /// Whether most members were restarted from copied directories on other machines, and some new addresses
    /// are not recorded yet. Each copy may have forgotten its promises, so no other member can become leader.
    pub(super) fn all_move(&self) -> bool {
        self.all_moved && !self.changes.is_empty()
    }

    /// Drops requests that the new state has fulfilled.
    pub(super) fn drop_done(&mut self, state: &ClusterState) {
        let is_there = |node: &NodeId, change: &AddressChange| {
            state.members.iter().any(|member| member.id == *node && member.peer_address == change.address)
        };
        self.changes.retain(|node, change| !is_there(node, change));
    }
}

impl Formation {
    /// Handles a member's request to record its new address. The member sends the request to all nodes. The
    /// leader records the address. The other nodes need the request in order to accept a leadership claim
    /// from the new address.
    pub(crate) fn request_address_change(&mut self, info: &MemberInfo, now: Duration) {
        self.address_changes.ask(info.id, &info.peer, info.status.ready || self.is_joining(info.id), now);
    }

    /// Whether `node` is a new member that is still copying its data.
    pub(crate) fn is_joining(&self, node: NodeId) -> bool {
        self.state.as_ref().is_some_and(|state| state.joining() == Some(node))
    }

    /// Handles any message from a member.
    pub(crate) fn on_message(&mut self, from: NodeId, at: &Address, now: Duration) {
        if let Some(state) = &self.state {
            self.address_changes.on_message(from, at, state, now);
        }
    }

    /// Probes the old addresses of members that ask to move. If this node leads, it also records the new
    /// address of each member whose old address stays silent.
    pub(super) fn tick_address_changes(&mut self, me: NodeId, config: &NodeConfig, out: &mut Outbox<'_>) {
        let now = out.now.monotonic;
        let Some(state) = &self.state else { return };
        self.moved = self.address_changes.due(state.members.len(), now, config.suspect_after);
        if now < self.address_changes_at {
            return;
        }
        self.address_changes_at = now + RETRY_INTERVAL;
        for address in self.address_changes.old_addresses(state) {
            out.send(&Address::from(address), Message::StateWanted);
        }
        let is_recording = self.is_pending(|change| matches!(change, StateChange::SetAddresses(_)));
        if self.acts(me) && !self.moved.is_empty() && !is_recording {
            self.queue.push_back(StateChange::SetAddresses(self.moved.clone()));
        }
    }

    /// Whether this node's new address is ready to be recorded. A node that is not at its recorded address
    /// may lead only then.
    pub(crate) fn is_moving(&self, me: NodeId) -> bool {
        self.moved.iter().any(|(node, _)| *node == me)
    }
}

/// Returns `members` with `address_changes` applied. Returns `None` if two members would share an address. In
/// that case, the member that has the address now must move first, or at the same time.
pub(super) fn moved(
    members: &[MemberRecord],
    address_changes: &[(NodeId, String)],
) -> Option<Vec<MemberRecord>> {
    let mut members = members.to_vec();
    for member in &mut members {
        if let Some((_, address)) = address_changes.iter().find(|(node, _)| *node == member.id) {
            member.peer_address.clone_from(address);
        }
    }
    let mut addresses: Vec<&str> = members.iter().map(|member| member.peer_address.as_str()).collect();
    addresses.sort_unstable();
    addresses.dedup();
    (addresses.len() == members.len()).then_some(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, address: &str) -> MemberRecord {
        let (zone, dc) = ("z1".to_owned(), "dc1".to_owned());
        MemberRecord { id: NodeId(id), peer_address: address.to_owned(), weight: 1, zone, dc }
    }

    fn state() -> ClusterState {
        ClusterState {
            cluster: 1,
            founder: NodeId(1),
            epoch: 1,
            replicas: 3,
            partitions: 16,
            members: vec![member(1, "a"), member(2, "b")],
            keyspaces: Vec::new(),
            ring: None,
            other_ring: None,
            resize: None,
            former: Default::default(),
        }
    }

    const SILENCE: Duration = Duration::from_secs(4);

    #[test]
    fn a_member_moves_when_its_old_address_is_silent() {
        let (mut address_changes, state) = (AddressChanges::default(), state());
        let second = Duration::from_secs(1);
        for now in 0..10 {
            address_changes.ask(NodeId(2), "c", true, now * second);
            let due = address_changes.due(3, now * second, SILENCE);
            assert_eq!(due.is_empty(), now < 4, "after {now} s");
        }
        // A message from the old address shows that the member still runs, so the node that asks has a copy
        // of its directory.
        address_changes.on_message(NodeId(2), &Address::from("b"), &state, 10 * second);
        assert!(address_changes.due(3, 10 * second, SILENCE).is_empty());
        // A message from the new address proves nothing.
        address_changes.ask(NodeId(2), "c", true, 12 * second);
        address_changes.on_message(NodeId(2), &Address::from("c"), &state, 12 * second);
        address_changes.ask(NodeId(2), "c", true, 14 * second);
        assert_eq!(address_changes.due(3, 14 * second, SILENCE), [(NodeId(2), "c".to_owned())]);
        // A node that stopped asking is not moved.
        assert!(address_changes.due(3, 18 * second, SILENCE).is_empty());
    }

    #[test]
    fn a_copy_replaces_a_member_only_if_most_members_are_copies() {
        let (mut address_changes, second) = (AddressChanges::default(), Duration::from_secs(1));
        let ask = |address_changes: &mut AddressChanges, node, from: u32| {
            (from..from + 6).for_each(|now| {
                address_changes.ask(NodeId(node), &format!("new{node}"), false, now * second)
            });
        };
        ask(&mut address_changes, 2, 0);
        assert!(address_changes.due(3, 5 * second, SILENCE).is_empty());
        address_changes.allow(NodeId(2));
        assert_eq!(address_changes.due(3, 5 * second, SILENCE).len(), 1);
        let mut address_changes = AddressChanges::default();
        ask(&mut address_changes, 1, 0);
        ask(&mut address_changes, 2, 0);
        assert_eq!(address_changes.due(3, 5 * second, SILENCE).len(), 2);
        ask(&mut address_changes, 3, 20);
        assert_eq!(address_changes.due(3, 25 * second, SILENCE), [(NodeId(3), "new3".to_owned())]);
    }

    #[test]
    fn two_members_never_have_the_same_address() {
        let members = state().members;
        let to = |id, address: &str| (NodeId(id), address.to_owned());
        assert_eq!(moved(&members, &[to(2, "a")]), None);
        let swapped = moved(&members, &[to(2, "a"), to(1, "b")]).unwrap();
        assert_eq!(swapped, [member(1, "b"), member(2, "a")]);
    }
}
