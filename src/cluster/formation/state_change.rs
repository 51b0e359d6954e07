//! [`StateChange`]: a change that leads from one cluster state to the next.

use super::kept::Promise;
use super::{DEFAULT_KEYSPACE, resizing, shrinking};
use crate::config::NodeConfig;
use crate::event::Notice;
use crate::id::{Address, NodeId};
use crate::membership::MemberInfo;
use crate::message::WantedChange;
use crate::outbox::Outbox;
use crate::random::Random;
use crate::request::majority;
use crate::ring::{Ring, RingError, RingMember};
use crate::state::{ClusterState, FormerMembers, MemberRecord};
use crate::store::KeyspaceDefinition;
use crate::stored_state::encode_state;
use xxhash_rust::xxh3::xxh3_64;

/// A queued change of the cluster state.
#[derive(Debug)]
pub(super) enum StateChange {
    Found,
    Join {
        info: Box<MemberInfo>,
        reply_to: Address,
    },
    Seal,
    /// What an operator or a client has asked for.
    Wanted(WantedChange),
    /// A step of a change of the number of copies.
    Resize(resizing::Step),
    /// Records new addresses of members.
    SetAddresses(Vec<(NodeId, String)>),
    /// Adds the member that is joining to the ring.
    Admit,
    /// Ends a move of partitions. The replicas that gave them up no longer count towards quorums.
    EndMove,
    /// Takes a member out of the ring and the cluster, because all others have its data.
    Release(NodeId),
    /// One step in the departure of a member whose partitions must move to other members.
    Shrink(shrinking::Step),
    /// Skips one epoch, which the leader may have published before it lost its directory. Used if the leader
    /// cannot begin a new term.
    SkipEpoch,
    /// Makes a promise durable, and then tells the candidate that asked for it.
    Promise {
        promise: Promise,
        to: Option<(NodeId, Address)>,
    },
    /// Takes the lead with this state, after a majority promised its epoch.
    Lead(Box<ClusterState>),
    /// Takes the lead with this state, without promises, because an operator says that a majority is gone for
    /// good.
    TakeOver(Box<ClusterState>),
    Adopt {
        state: Box<ClusterState>,
        joined: bool,
    },
    Confirm,
}

impl StateChange {
    /// Whether the change creates the next epoch of a term, which only the member that leads may do.
    pub(super) fn creates_epoch(&self) -> bool {
        use StateChange::{Adopt, Confirm, Found, Lead, Promise, TakeOver};
        !matches!(self, Found | Adopt { .. } | Confirm | Promise { .. } | Lead(_) | TakeOver(_))
    }
}

/// A digest of a cluster state. Nodes with the same epoch must have the same digest.
pub(super) fn digest_of(state: &ClusterState) -> u64 {
    let mut bytes = Vec::new();
    encode_state(state, &mut bytes);
    xxh3_64(&bytes)
}

/// The first state of a new cluster, with one member.
pub(super) fn first_state(seed: u64, me: NodeId, mine: &MemberInfo, config: &NodeConfig) -> ClusterState {
    let mut random = Random::new(seed ^ me.0.rotate_left(32));
    let number = u128::from(random.next_u64()) << 64 | u128::from(random.next_u64());
    ClusterState {
        cluster: ClusterState::new_name(number),
        founder: me,
        epoch: 1,
        replicas: config.replicas.max(1),
        partitions: config.partitions,
        members: vec![record_of(mine)],
        former: FormerMembers::default(),
        keyspaces: vec![KeyspaceDefinition {
            id: DEFAULT_KEYSPACE,
            name: "default".to_owned(),
            mode: config.mode,
            replicas: config.replicas.max(1),
        }],
        ring: None,
        other_ring: None,
        resize: None,
    }
}

pub(super) fn record_of(info: &MemberInfo) -> MemberRecord {
    MemberRecord {
        id: info.id,
        peer_address: info.peer.clone(),
        weight: info.weight.max(1),
        zone: info.zone.clone(),
        dc: info.dc.clone(),
    }
}

pub(super) fn ring_member(member: &MemberRecord) -> RingMember {
    let MemberRecord { id, weight, zone, dc, .. } = member.clone();
    RingMember { id, weight, zone, dc }
}

/// Places a ring on all members of `state`.
pub(super) fn place(state: &ClusterState, previous: Option<&Ring>) -> Result<Ring, RingError> {
    let members: Vec<RingMember> = state.members.iter().map(ring_member).collect();
    Ring::place(state.partitions, usize::from(state.replicas), &members, previous)
}

/// Whether a cluster of `all` members can seal its ring with only `there` of them. That takes at least
/// `replicas` members.
///
/// The excluded members may still be running behind a network partition. They must not be able to form a
/// majority, or they would answer reads as if nothing had been written. So every majority of all members must
/// overlap the majority that confirms the sealed ring.
fn can_begin_with(there: usize, all: usize, replicas: u8) -> bool {
    there >= usize::from(replicas) && majority(there) + majority(all) > all
}

/// Removes members that are down from a state whose ring is about to be placed, if enough others remain.
/// Otherwise a node that joined by mistake and was switched off would own a part of the keys for good.
pub(super) fn remove_down_members(state: &mut ClusterState, down: &[NodeId], out: &mut Outbox<'_>) {
    let (gone, there): (Vec<MemberRecord>, Vec<MemberRecord>) =
        state.members.iter().cloned().partition(|member| down.contains(&member.id));
    let enough = can_begin_with(there.len(), state.members.len(), state.replicas);
    for MemberRecord { id, peer_address, .. } in gone {
        let what = if enough {
            format!(
                "the first write came while the member {id} at {peer_address} was down: the cluster goes on without it"
            )
        } else {
            format!(
                "the first write came while the member {id} at {peer_address} was down. It has its part of all keys: start it \
                 again at that address, with its directory, or with an empty one if that is lost"
            )
        };
        out.notice(Notice::Warning(what));
    }
    if enough {
        state.members = there;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_are_left_out_are_never_a_majority() {
        assert!(can_begin_with(3, 4, 3) && can_begin_with(4, 5, 3));
        assert!(!can_begin_with(2, 3, 3), "a replica of each key would be missing");
        // If three of seven members sealed the ring, the other four would be a majority.
        assert!(!can_begin_with(3, 7, 3));
        for all in 1..40 {
            for there in (1..=all).filter(|there| can_begin_with(*there, all, 1)) {
                let unaware = all - majority(there);
                assert!(unaware < majority(all), "{there} of {all}");
            }
        }
    }
}
