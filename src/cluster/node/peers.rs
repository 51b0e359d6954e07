//! [`Peers`]: what gossip has told this node about the other members.

use crate::causality::Actor;
use crate::id::NodeId;
use crate::membership::{Liveness, MemberInfo, Membership, Note, Vote};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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
    /// What the driver has [announced](crate::Node::announce).
    pub(super) announced: u64,
    /// The [room](crate::Node::announce_room) on this node's disk.
    pub(super) room_bytes: Option<u64>,
}

impl Peers {
    pub(super) fn info(&self, node: NodeId) -> Option<&MemberInfo> {
        self.list.as_ref()?.info(node)
    }

    pub(super) fn note(&self, node: NodeId) -> Option<Note> {
        self.list.as_ref()?.note(node)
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
}
