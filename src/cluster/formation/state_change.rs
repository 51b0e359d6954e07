//! [`StateChange`]: a change that leads from one cluster state to the next.

use super::leadership::Promise;
use super::{DEFAULT_KEYSPACE, resizing, shrinking};
use crate::config::NodeConfig;
use crate::event::Notice;
use crate::id::{Address, NodeId};
use crate::membership::{MemberInfo, Vote};
use crate::message::WantedChange;
use crate::message::encoding::encode_state;
use crate::outbox::Outbox;
use crate::random::Random;
use crate::request::majority;
use crate::ring::{Ring, RingError, RingMember};
use crate::state::{ClusterState, MemberRecord};
use crate::store::KeyspaceDefinition;
use std::collections::BTreeSet;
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
    /// Skips one epoch, which the leader may have published before it lost its directory. Used if the leader cannot begin a new
    /// term.
    SkipEpoch,
    /// Makes a promise durable, and then tells the candidate that asked for it.
    Promise {
        promise: Promise,
        to: Option<(NodeId, Address)>,
    },
    /// Takes the lead with this state, after a majority promised its epoch.
    Lead(Box<ClusterState>),
    /// Takes the lead with this state, without promises, because an operator says that a majority is gone for good.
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

/// What this node knows of the cluster states of the other members.
#[derive(Clone, Debug, Default)]
pub(crate) struct OtherStates {
    /// The number of members that have this node's epoch or a later one. Members that promised a later epoch to another
    /// leader, or may have forgotten promises, do not count.
    pub(crate) stored: usize,
    /// The number of members that have this node's epoch or a later one, whatever they have promised or forgotten.
    pub(crate) stored_by_any: usize,
    /// The number of members that have reported this node's epoch or a later one, counting only reports sent after the member
    /// learned this store's current actor. A store takes a new actor when it may have lost data. So if the founder lost its
    /// directory before the ring was sealed, these reports reflect every epoch that it had sent to the members.
    pub(crate) stored_since_loss: usize,
    /// Whether a member has a later epoch.
    pub(crate) has_later: bool,
    /// Whether the cluster has another address for this node.
    pub(crate) address_mismatch: bool,
    /// The members that are down.
    pub(crate) down: Vec<NodeId>,
    /// The member that handles changes of the cluster: the leader, or the member that should replace it.
    pub(crate) acting: Option<NodeId>,
    /// This node's status as a voter on cluster states.
    pub(crate) vote: Vote,
    /// The voters that are up and can promise to follow another leader, this node among them.
    pub(crate) promising: BTreeSet<NodeId>,
    /// The members whose release supports claims (attempts to take the lead), as far as this node has heard from them.
    pub(crate) knows_claims: BTreeSet<NodeId>,
    /// Whether another live voter has promised an epoch later than its own state, and so rejects the leader's states.
    pub(crate) is_rejected: bool,
    /// The voters that have been down for a while, and that no change waits for; see `node/absence.rs`.
    pub(crate) absent: BTreeSet<NodeId>,
    /// Whether all other voters are up, have this epoch, and run a release that lets members join a cluster with data.
    pub(crate) may_grow: bool,
    /// Whether no member is known to run a release that misreads a state with a lost node and another change.
    pub(crate) all_mend: bool,
    /// Whether the member that is joining has copied all data that it will store.
    pub(crate) has_copied: bool,
    /// Whether every member has finished its work for this epoch. While new replicas copy partitions, that means copying the
    /// partitions that the member gains. While partitions move, it means having the same data as the other replicas, and no
    /// hints.
    pub(crate) has_moved: bool,
    /// Whether `may_grow` holds, and every voter's release lets a member leave by moving its partitions to others.
    pub(crate) may_shrink: bool,
    /// Whether `may_grow` holds, no voter is absent, and every voter's release can change a keyspace's number of copies.
    pub(crate) may_resize: bool,
    /// A member that wants to leave, and whose partitions must first move to other members.
    pub(crate) leaver: Option<NodeId>,
    /// A member that wants to leave, after it has checked that all others have its data.
    pub(crate) drained: Option<NodeId>,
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

/// Whether a cluster of `all` members can seal its ring with only `there` of them. That takes at least `replicas` members.
///
/// The excluded members may still be running behind a network partition. They must not be able to form a majority, or they would
/// answer reads as if nothing had been written. So every majority of all members must overlap the majority that confirms the
/// sealed ring.
fn can_begin_with(there: usize, all: usize, replicas: u8) -> bool {
    there >= usize::from(replicas) && majority(there) + majority(all) > all
}

/// Removes members that are down from a state whose ring is about to be placed, if enough others remain. Otherwise a
/// node that joined by mistake and was switched off would own a part of the keys for good.
pub(super) fn remove_down_members(state: &mut ClusterState, down: &[NodeId], out: &mut Outbox<'_>) {
    let (gone, there): (Vec<MemberRecord>, Vec<MemberRecord>) =
        state.members.iter().cloned().partition(|member| down.contains(&member.id));
    let enough = can_begin_with(there.len(), state.members.len(), state.replicas);
    for MemberRecord { id, peer_address, .. } in gone {
        let what = match enough {
            true => format!(
                "the first write came while the member {id} at {peer_address} was down: the cluster goes on without it"
            ),
            false => format!(
                "the first write came while the member {id} at {peer_address} was down. It has its part of all keys: start it \
                 again at that address, with its directory or an empty one"
            ),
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
