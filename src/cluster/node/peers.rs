//! [`Peers`]: what gossip has told this node about the other members.

use crate::causality::Actor;
use crate::id::NodeId;
use crate::membership::{Liveness, MemberInfo, Membership, Note, Vote};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The trait of a node that understands a lost node beside a join or another removal. Every node of this
/// release has it.
pub(super) const MENDS: u64 = 1;
/// The trait of a node that waits for `accept-loss`, or for a member that is down.
pub(super) const AWAITS_LOSS: u64 = 2;
/// The trait of a node that knows all keyspaces of its state to be decided.
pub(super) const DECIDED: u64 = 4;
/// The trait of a node that answers its clients later than before a copy began.
pub(super) const DELAYED: u64 = 8;
/// From this bit on, the traits have the rate of the node's copy: its highest `RATE_BITS` bits, and as many
/// for their place.
const RATE_SHIFT: u32 = 4;
const RATE_BITS: u32 = 6;
/// The traits below this bit are the node's own. The others are [its driver's](crate::Node::announce).
pub(super) const DRIVER_SHIFT: u32 = 16;

/// The traits of a node that copies so many bytes a second.
pub(super) fn traits_of_rate(rate: u64) -> u64 {
    let place = (u64::BITS - rate.leading_zeros()).saturating_sub(RATE_BITS);
    (u64::from(place) << RATE_BITS | rate >> place) << RATE_SHIFT
}

/// The rate in these traits, rounded down. 0 if there is none.
pub(super) fn rate_of_traits(traits: u64) -> u64 {
    let field = |shift: u32| (traits >> shift) % (1 << RATE_BITS);
    field(RATE_SHIFT) << field(RATE_SHIFT + RATE_BITS)
}

/// What a node has heard from the members, and about them.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// `None` until this node has stored a cluster state, and an identity in that cluster.
    pub(super) list: Option<Membership>,
    /// Members that have gossiped with this node since it started.
    pub(super) heard_from: BTreeSet<NodeId>,
    /// The epoch that each member reported last, and the actor of this node's store as the member knew it
    /// then. The store takes a new actor when it may have lost data.
    pub(super) reported_epochs: BTreeMap<NodeId, (u64, Actor)>,
    /// Whether a majority of the members was reachable at any time since this node started.
    pub(super) had_majority: bool,
    /// When a member last came or went, or a connection to one was lost.
    pub(super) changed_at: Duration,
    /// What the driver has [announced](crate::Node::announce), in its place among the traits.
    pub(super) drivers_traits: u64,
}

impl Peers {
    pub(super) fn info(&self, node: NodeId) -> Option<&MemberInfo> {
        self.list.as_ref()?.info(node)
    }

    pub(super) fn note(&self, node: NodeId) -> Option<Note> {
        self.list.as_ref()?.note(node)
    }

    pub(super) fn traits(&self, node: NodeId) -> Option<u64> {
        self.list.as_ref()?.traits(node)
    }

    /// False if the last note of a node says that it may have forgotten promises.
    pub(super) fn knows_promises(&self, node: NodeId) -> bool {
        self.note(node).is_none_or(|note| note.vote != Vote::Lost)
    }

    pub(super) fn liveness(&self, node: NodeId) -> Option<Liveness> {
        self.list.as_ref()?.liveness(node)
    }

    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        self.liveness(node) == Some(Liveness::Alive)
    }

    pub(super) fn is_down(&self, node: NodeId) -> bool {
        self.liveness(node) == Some(Liveness::Down)
    }

    /// Whether `node` is known to have the trait [`MENDS`].
    pub(super) fn mends(&self, node: NodeId) -> bool {
        self.traits(node).is_some_and(|traits| traits & MENDS != 0)
    }
}
