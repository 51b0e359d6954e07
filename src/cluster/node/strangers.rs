//! [`Strangers`]: what a node does about nodes of another cluster.
//!
//! A founder that loses its directory and has no `join` is still a member, so the others send messages to its
//! address: they *claim* it. If a claim comes at its start, it joins them again. Otherwise it starts a second
//! cluster, and new nodes may join that one. At a claim, a cluster without data dissolves, and its nodes join
//! the first one. A cluster with data never does: its claimed node is not ready, and takes no new node.
//!
//! A node of a cluster with data answers strangers with a *notice*: a sentence that says why they get nothing
//! else.

use super::cluster::Cluster;
use super::identity::OwnIdentity;
use crate::event::Notice;
use crate::id::Address;
use crate::membership::Gossip;
use crate::message::{Envelope, JoinRefusal, Message};
use crate::outbox::Outbox;
use crate::store::Identity;
use std::time::Duration;

/// A claim is reported for this long. Members try an address that does not answer every few seconds.
const CLAIM_LASTS: Duration = Duration::from_secs(60);

/// What a node has heard of other clusters.
#[derive(Debug, Default)]
pub(super) struct Strangers {
    /// The cluster with data that last claimed this node's address, when it did, and from where.
    claim: Option<(u128, Duration, Address)>,
    /// An address in `join` that belongs to another cluster.
    joined: Option<Address>,
    /// Set while this node gives up its cluster: the address of the one to join.
    dissolves: Option<Address>,
    /// Whether this process has given up a cluster before.
    has_dissolved: bool,
}

impl Strangers {
    /// Handles a message whose cluster is not this node's. Either of the two may have none yet. Returns the
    /// message if it is a request to join, or the answer to one, that this node should handle.
    pub(super) fn screen(
        &mut self,
        envelope: Envelope,
        cluster: &mut Cluster,
        identity: &mut OwnIdentity,
        out: &mut Outbox<'_>,
    ) -> Option<Envelope> {
        let Envelope { cluster: theirs, ref reply_to, ref message, .. } = envelope;
        let is_members = cluster.view.members.values().any(|member| member.address == *reply_to);
        match (out.sender.cluster, message) {
            (_, Message::Join(_)) if theirs == 0 => return Some(envelope),
            (0, Message::Joined(_)) => return Some(envelope),
            (0, Message::Gossip(_) | Message::StateKept { .. }) => {
                cluster.formation.on_invited(reply_to, &cluster.config)
            }
            (0, Message::Notice { why }) => {
                cluster.formation.on_join_delayed(theirs, reply_to.clone(), why.clone(), out.now.monotonic);
            }
            // A member may mistake this empty node for the leader, and pass on a request to join. A refusal
            // would stop its sender.
            (0, _) => {}
            (_, _) if theirs == 0 => {}
            (mine, Message::Join(_)) => {
                let why = format!("the node belongs to cluster {theirs:032x}, and this one is {mine:032x}");
                out.send(reply_to, Message::Joined(Err(JoinRefusal { why, may_pass: false })));
            }
            (_, Message::Gossip(gossip)) => {
                send_notice(reply_to, "this node is of another cluster".to_owned(), cluster, out);
                self.on_claim((theirs, reply_to), gossip, cluster, identity, out);
            }
            // The founder has gone to a cluster with data, and nobody else can seal this one.
            (_, Message::Notice { .. })
                if cluster.state().and_then(|state| cluster.view.address(state.founder))
                    == Some(reply_to) =>
            {
                self.dissolve(reply_to, cluster, identity, out);
            }
            // A refusal from a member's address shows that this member is in the wrong cluster, not this
            // node.
            (_, Message::Joined(Err(_))) if !is_members => {
                if !self.has_dissolved {
                    self.dissolve(reply_to, cluster, identity, out);
                }
                if self.dissolves.is_none() && cluster.config.join.iter().any(|at| **at == **reply_to) {
                    self.joined = Some(reply_to.clone());
                    out.notice(Notice::Warning(self.foreign_join_text(out.sender.cluster)?));
                }
            }
            _ => {}
        }
        None
    }

    /// Handles gossip from another cluster. Members send it only to the addresses of members.
    fn on_claim(
        &mut self,
        (theirs, from): (u128, &Address),
        gossip: &Gossip,
        cluster: &mut Cluster,
        identity: &mut OwnIdentity,
        out: &mut Outbox<'_>,
    ) {
        let (has_data, founded_at) = (gossip.from.info.status.sealed, cluster.formation.founded_at());
        let what = format!("a node at {from} is of another cluster, {theirs:032x}: it is not listened to");
        if !cluster.formation.is_sealed() && (has_data || founded_at.is_some()) {
            return self.dissolve(from, cluster, identity, out);
        }
        out.notice(Notice::Warning(what));
        if !has_data || gossip.members.iter().all(|entry| entry.info.peer != cluster.config.peer_address) {
            return;
        }
        self.claim = Some((theirs, out.now.monotonic, from.clone()));
        cluster.formation.hold_joins(out.now.monotonic + CLAIM_LASTS);
        // Clients would take this node for the member, and find nothing.
        if founded_at
            .is_some_and(|at| cluster.view.members.len() == 1 || out.now.monotonic < at + CLAIM_LASTS)
        {
            out.stop(self.claim_text(out.sender.cluster, out.now.monotonic).unwrap_or_default());
        }
    }

    /// A message for the operator if a cluster with data claims this node's address.
    pub(super) fn claim_text(&self, mine: u128, now: Duration) -> Option<String> {
        let (cluster, _, from) = self.claim.as_ref().filter(|(_, at, _)| now < *at + CLAIM_LASTS)?;
        Some(format!(
            "this node is of the cluster {mine:032x}, but the cluster {cluster:032x} has a member at its address. If this node stands for that \
             member and began a cluster of its own by mistake, move its directory away, and start it with `--join {from}`. Keep \
             that directory: only it has this node's writes, which `esker scan` reads. Otherwise remove that member from its cluster, with `esker cluster forget`"
        ))
    }

    /// A message for the operator if an address in `join` belongs to another cluster.
    pub(super) fn foreign_join_text(&self, mine: u128) -> Option<String> {
        let address = self.joined.as_ref()?;
        Some(format!(
            "`join` names {address}, which is of another cluster. This node stays in its own, {mine:032x}, and keeps its data: take the \
             address out of `join`"
        ))
    }

    /// Begins to give up this node's cluster in order to join the one at `address`. Does nothing if the
    /// cluster has data, or is about to change.
    fn dissolve(
        &mut self,
        address: &Address,
        cluster: &Cluster,
        identity: &mut OwnIdentity,
        out: &mut Outbox<'_>,
    ) {
        if cluster.formation.is_sealed() || !cluster.formation.is_idle() || identity.is_adopting() {
            return;
        }
        let what =
            format!("this node's cluster has no data: the node gives it up, and joins the one at {address}");
        out.notice(Notice::Warning(what));
        self.dissolves = Some(address.clone());
        identity.adopt(Identity { cluster: 0, alone: false, ..identity.stored.clone() }, out);
    }

    /// Whether this node only waits until it has stored that it has no cluster.
    pub(super) fn is_dissolving(&self) -> bool {
        self.dissolves.is_some()
    }

    /// Returns what the node knows of strangers once it has begun anew, and makes it ask the cluster that it
    /// is to join.
    pub(super) fn after_dissolving(self, cluster: &mut Cluster) -> Strangers {
        self.dissolves.iter().for_each(|address| cluster.formation.on_invited(address, &cluster.config));
        Strangers { has_dissolved: true, ..Strangers::default() }
    }
}

/// Claims `address`, which takes connections again, if it is a member's. A founder without its directory
/// listens only for a moment, and the next gossip would come too late.
pub(super) fn claim(address: &Address, cluster: &Cluster, out: &mut Outbox<'_>) {
    if cluster.view.members.values().any(|member| member.address == *address) {
        out.send(address, cluster.formation.state_kept());
    }
}

/// Tells the node at `to` why it gets no other answer, if this node's cluster has data, or it takes no
/// members.
pub(super) fn send_notice(to: &Address, why: String, cluster: &Cluster, out: &mut Outbox<'_>) {
    if cluster.formation.is_sealed() || cluster.formation.refusal.is_some() {
        out.send(to, Message::Notice { why });
    }
}
