//! [`OtherStates`]: the facts about the other members on which each step of a change depends.

use crate::id::{Address, NodeId};
use crate::membership::Vote;
use std::collections::{BTreeMap, BTreeSet};

/// What this node knows of the cluster states of the other members.
#[derive(Clone, Debug, Default)]
pub(crate) struct OtherStates {
    /// The number of members that have this node's epoch or a later one. Members that promised a later epoch
    /// to another leader, or may have forgotten promises, do not count.
    pub(crate) stored: usize,
    /// The number of members that have this node's epoch or a later one, whatever they have promised or
    /// forgotten.
    pub(crate) stored_by_any: usize,
    /// The number of members that have reported this node's epoch or a later one, counting only reports sent
    /// after the member learned this store's current actor. A store takes a new actor when it may have lost
    /// data. So if the founder lost its directory before the ring was sealed, these reports reflect every
    /// epoch that it had sent to the members.
    pub(crate) stored_since_loss: usize,
    /// Whether a member has a later epoch.
    pub(crate) has_later: bool,
    /// Whether the cluster has another address for this node.
    pub(crate) address_mismatch: bool,
    /// The members that are down.
    pub(crate) down: Vec<NodeId>,
    /// Whether a voter has been down for longer than a restart takes, or the running change has stalled.
    pub(crate) is_held_up: bool,
    /// The member that handles changes of the cluster: the leader, or the member that should replace it.
    pub(crate) acting: Option<NodeId>,
    /// This node's status as a voter on cluster states.
    pub(crate) vote: Vote,
    /// The voters that are up and can promise to follow another leader, this node among them.
    pub(crate) promising: BTreeSet<NodeId>,
    /// Where those of them are that have moved.
    pub(crate) new_addresses: BTreeMap<NodeId, Address>,
    /// Whether another live voter has promised an epoch later than its own state, and so rejects the leader's
    /// states.
    pub(crate) is_rejected: bool,
    /// The voters that have been down for a while, and that no change waits for; see `node/absence.rs`.
    pub(crate) absent: BTreeSet<NodeId>,
    /// Whether all other voters that are not absent are up, are heard by this node, and have this epoch.
    pub(crate) all_in_step: bool,
    /// Whether the member that is joining has copied all data that it will store.
    pub(crate) has_copied: bool,
    /// Whether every member has finished its work for this epoch. While new replicas copy partitions, that
    /// means copying the partitions that the member gains. While partitions move, it means having
    /// exchanged its data with the other replicas.
    pub(crate) has_moved: bool,
    /// A member that wants to leave, and whose partitions must first move to other members.
    pub(crate) leaver: Option<NodeId>,
    /// A member that wants to leave, after it has checked that all others have its data.
    pub(crate) drained: Option<NodeId>,
}

impl OtherStates {
    /// Whether a keyspace can get another number of copies or another mode. That needs all voters.
    pub(super) fn may_resize(&self) -> bool {
        self.all_in_step && self.absent.is_empty()
    }
}
