//! [`OwnIdentity`]: how a node verifies its own identity after a start, and changes it.
//!
//! The data directory may have been replaced in place by an older copy. Other members can detect that: they
//! remember this node's generation and the *mark* of its store, a number that grows with each write. Until
//! the members have reported both numbers, the node's own replica answers no reads and creates no versions.
//! If the members remember higher numbers than the store has, the store is rebuilt. Whenever the store may
//! have lost writes, it takes a new *actor*: the part of each write id that identifies the store.
//!
//! | heard from | the node continues |
//! |---|---|
//! | all other members | at once, with the actor that its store has |
//! | some, and the others are unreachable or silent for `settle_after` | with a new actor, since the silent ones may remember more |
//! | none, for `settle_after` | with a new actor, and *isolated*: it takes no part in reads of other nodes until it hears from one |

use super::cluster::Cluster;
use crate::causality::Actor;
use crate::component::{Component, component_of};
use crate::config::{NodeConfig, protected};
use crate::event::{Notice, Ticket};
use crate::id::NodeId;
use crate::membership::{Conflict, Membership};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::random::Random;
use crate::replica::Replica;
use crate::state::ClusterState;
use crate::store::{Identity, StoreOperation, StoreOutcome};
use std::time::Duration;

/// This node's identity, and the progress of verifying and changing it.
#[derive(Debug)]
pub(super) struct OwnIdentity {
    /// The identity that the store has, and that the node uses.
    pub(super) stored: Identity,
    /// The identity that is being stored.
    adopting: Option<(Ticket, Identity)>,
    /// The identity to store after `adopting`.
    next: Option<Identity>,
    /// The source of new actors, and of the seeds of other parts.
    pub(super) random: Random,
    /// The deadline for other members to report the generation and the write counter that they remember for
    /// this node.
    pub(super) verify_until: Duration,
    /// The generations under which this process has run. Gossip can force a running node to take a higher
    /// generation. The skipped generations may belong to other processes.
    generations: Vec<u64>,
    /// Whether this node continued without hearing from any other member.
    isolated: bool,
    /// Whether the store was rebuilt since this node started. If so, it has all the writes that other members
    /// remember it having.
    pub(super) rebuilt: bool,
    /// Whether the store is an older copy: other members remember a higher mark (write counter) than it has.
    pub(super) store_is_old: bool,
    /// The highest mark that this node has announced since it started.
    announced: u64,
    /// A mark that is being made durable.
    pending_mark: Option<(Ticket, u64)>,
    mark_at: Duration,
    /// An unresolved conflict with a node that uses this node's id and has a later cluster state. Only that
    /// state can tell which of the two nodes is the real member.
    pub(super) open_conflict: Option<Conflict>,
}

impl OwnIdentity {
    pub(super) fn new(stored: Identity, seed: u64, verify_until: Duration) -> OwnIdentity {
        OwnIdentity {
            generations: vec![stored.generation],
            stored,
            adopting: None,
            next: None,
            random: Random::new(seed),
            verify_until,
            isolated: false,
            rebuilt: false,
            store_is_old: false,
            announced: 0,
            pending_mark: None,
            mark_at: Duration::ZERO,
            open_conflict: None,
        }
    }

    fn new_actor(&mut self) -> Actor {
        Actor(self.random.next_u64())
    }

    /// Returns an error message if the node cannot start, because its store has lost the cluster state and
    /// there are no `join` addresses to fetch the state from.
    pub(super) fn missing_state_reason(&self, cluster: &Cluster) -> Option<String> {
        let lost = cluster.state().is_none() && self.stored.cluster != 0 && !self.stored.alone;
        (lost && cluster.config.join.is_empty()).then(|| {
            format!(
                "this store was a member of the cluster {:032x} and has lost what it knew of it: start it again with `join` and the peer \
                 address of another member",
                self.stored.cluster
            )
        })
    }

    /// The identity that this node will have when all pending changes are stored.
    pub(super) fn latest(&self) -> &Identity {
        let adopting = self.adopting.as_ref().map(|(_, identity)| identity);
        self.next.as_ref().or(adopting).unwrap_or(&self.stored)
    }

    /// Whether an identity is being stored.
    pub(super) fn is_adopting(&self) -> bool {
        self.adopting.is_some()
    }

    /// Writes `identity` to the store. If another identity is being written, queues this one behind it.
    pub(super) fn adopt(&mut self, identity: Identity, out: &mut Outbox<'_>) {
        if self.is_adopting() {
            self.next = Some(identity);
            return;
        }
        let ticket = out.store(Component::Formation, StoreOperation::Adopt(identity.clone()));
        self.adopting = Some((ticket, identity));
    }

    /// Returns the identity that the operation `ticket` stores, if it stores one. Pass it to
    /// [`take_up`](Self::take_up).
    pub(super) fn adopted_by(&mut self, ticket: Ticket) -> Option<Identity> {
        Some(self.adopting.take_if(|(expected, _)| *expected == ticket)?.1)
    }

    /// Begins to use `identity`, which the store has now. Returns whether the node has joined a cluster with
    /// it.
    pub(super) fn take_up(&mut self, identity: Identity, list: Option<&mut Membership>) -> bool {
        let list = list.filter(|_| identity.node == self.stored.node);
        let Identity { generation, actor, .. } = identity;
        self.stored = identity;
        let Some(list) = list else {
            // Another process may have accepted writes under this id, so forget the generations from before
            // the join.
            self.generations = vec![generation];
            return true;
        };
        if !self.is_this_life(generation) {
            self.generations.push(generation);
        }
        if generation > list.me().generation && !list.renew(generation, actor.0) {
            // Others remember an even later generation, and would ignore this one.
            let later = list.remembered().map_or(0, |info| info.generation);
            let generation = self.latest().generation.max(later) + 1;
            self.next = Some(Identity { generation, ..self.latest().clone() });
        }
        false
    }

    /// Stores the identity that was queued behind the last one.
    pub(super) fn adopt_next(&mut self, out: &mut Outbox<'_>) {
        if let Some(next) = self.next.take() {
            self.adopt(next, out);
        }
    }

    /// Stores the identity that this node has in `state`, as the member `you`. Returns false if it has that
    /// identity already.
    pub(super) fn adopt_for(
        &mut self,
        state: &ClusterState,
        you: NodeId,
        generation: u64,
        out: &mut Outbox<'_>,
    ) -> bool {
        let mut identity =
            Identity { cluster: state.cluster, alone: state.members.len() == 1, ..self.latest().clone() };
        if you != identity.node || identity.cluster != self.latest().cluster {
            identity.node = you;
            identity.generation = generation.max(identity.generation);
            // A node that joins a cluster with data has none of it.
            identity.ready = state.ring.is_none() || identity.alone;
            identity.empty = !identity.ready;
        }
        let differs = identity != *self.latest();
        if differs {
            self.adopt(identity, out);
        }
        differs
    }

    /// Stores that the rebuild has given the store all its data.
    pub(super) fn on_rebuilt(&mut self, out: &mut Outbox<'_>) {
        self.rebuilt = true;
        self.adopt(Identity { ready: true, empty: false, ..self.latest().clone() }, out);
    }

    /// Whether the current process has run under `generation`.
    pub(super) fn is_this_life(&self, generation: u64) -> bool {
        self.generations.contains(&generation)
    }

    /// Handles a conflict: two nodes use one id.
    pub(super) fn on_conflict(
        &mut self,
        conflict: &Conflict,
        cluster: &mut Cluster,
        replica: &mut Replica,
        out: &mut Outbox<'_>,
    ) {
        out.notice(Notice::Warning(conflict.to_string()));
        if conflict.known.id != self.stored.node {
            return;
        }
        let recorded = cluster.state().and_then(|state| state.member(self.stored.node));
        let mine = cluster.config.peer_address.as_str();
        let is_my_past = conflict.other.peer == mine;
        if !is_my_past && recorded.is_none_or(|member| member.peer_address != mine) {
            // The cluster has recorded another address for this member, so this node runs on a copy of the
            // directory.
            return out.stop(conflict.to_string());
        }
        if !is_my_past && conflict.other.status.ring_epoch > cluster.view.epoch {
            // The other node may have replaced this one. If this node raised its generation, all members
            // would ignore the replacement.
            self.open_conflict = Some(conflict.clone());
            return;
        }
        let mut identity = self.latest().clone();
        identity.generation = conflict.other.generation.max(identity.generation) + 1;
        if is_my_past && protected!(cluster.config, Incarnations) {
            // The other members remember a later generation at this address, so the data directory is an
            // older copy of itself.
            identity.actor = self.new_actor();
            identity.ready = false;
            cluster.formation.set_directory_lost();
        }
        replica.ready = identity.ready;
        self.adopt(identity, out);
    }

    /// Checks, after gossip, whether other members remember a higher mark (write counter) than
    /// this store has. If so, the store is an older copy, and the node takes a new identity and rebuilds.
    pub(super) fn check_remembered_mark(
        &mut self,
        cluster: &mut Cluster,
        replica: &mut Replica,
        out: &mut Outbox<'_>,
    ) {
        self.isolated &= cluster.peers.heard_from.is_empty();
        let Some(membership) = &cluster.peers.list else { return };
        let (remembered, identity) = (membership.mark(self.stored.node), self.latest().clone());
        if remembered <= identity.claim.max(self.announced) {
            return;
        }
        let protections = [protected!(cluster.config, Incarnations), protected!(cluster.config, Marks)];
        if protections.contains(&false) {
            return;
        }
        if self.rebuilt {
            self.adopt(Identity { claim: remembered, ..identity }, out);
            return;
        }
        self.on_older_copy(remembered, cluster, replica, out);
    }

    /// Takes a new identity and begins to rebuild, because the store is an older copy. Its marks continue
    /// above `claim`.
    pub(super) fn on_older_copy(
        &mut self,
        claim: u64,
        cluster: &mut Cluster,
        replica: &mut Replica,
        out: &mut Outbox<'_>,
    ) {
        let identity = self.latest().clone();
        if identity.ready {
            let what =
                "others remember more of this store than it has: its directory is an older copy of itself";
            out.notice(Notice::Warning(what.to_owned()));
        }
        let identity = Identity {
            actor: self.new_actor(),
            generation: identity.generation + 1,
            claim,
            ready: false,
            ..identity
        };
        (replica.ready, self.store_is_old) = (false, true);
        cluster.formation.set_directory_lost();
        self.adopt(identity, out);
    }

    /// Whether to ignore `message` because it is part of a read across nodes and this node is *isolated*: it
    /// has heard from no other member since it started. An isolated node's store may have lost writes that
    /// clients have seen.
    pub(super) fn is_blocked_by_isolation(&self, message: &Message) -> bool {
        let of_reads = match message {
            Message::Vote { .. }
            | Message::Read { .. }
            | Message::ReadAnswer { .. }
            | Message::Page { replica: None, .. } => true,
            Message::PageAnswer { question, .. } => component_of(question.0) == Component::Coordinator,
            _ => false,
        };
        of_reads && self.isolated
    }

    /// Checks whether the verification of this node's identity is complete, and stores the result.
    pub(super) fn verify(&mut self, cluster: &Cluster, replica: &mut Replica, out: &mut Outbox<'_>) {
        if self.is_adopting() || cluster.peers.list.is_none() {
            return;
        }
        let identity = self.stored.clone();
        if replica.ready && !identity.ready && protected!(cluster.config, Incarnations) {
            self.adopt(Identity { ready: true, empty: false, ..identity }, out);
            return;
        }
        if identity.vouched {
            return;
        }
        let silent = || cluster.view.members.iter().filter(|(node, _)| !cluster.has_heard(**node));
        if replica.identity_verified || silent().next().is_none() {
            replica.identity_verified = true;
            self.adopt(Identity { vouched: true, ..identity }, out);
            return;
        }
        let are_gone = || {
            silent().all(|(node, member)| {
                cluster.view.unreachable.contains(&member.address) || cluster.peers.is_down(*node)
            })
        };
        let heard_nobody = cluster.peers.heard_from.is_empty();
        if out.now.monotonic >= self.verify_until || (!heard_nobody && are_gone()) {
            self.isolated = heard_nobody;
            let (actor, generation) = (self.new_actor(), identity.generation + 1);
            self.adopt(Identity { actor, generation, vouched: true, ..identity }, out);
        }
    }

    /// Periodically stores the known marks (write counters) of all members. The store replies with its own
    /// current mark.
    pub(super) fn tick_marks(&mut self, cluster: &Cluster, replica: &Replica, out: &mut Outbox<'_>) {
        let Some(membership) = &cluster.peers.list else { return };
        if self.pending_mark.is_some() || out.now.monotonic < self.mark_at || replica.read_only.is_some() {
            return;
        }
        self.mark_at = out.now.monotonic + cluster.config.gossip_interval;
        let operation = StoreOperation::KeepMarks(membership.all_marks());
        let ticket = out.store(Component::Marks, operation);
        self.pending_mark = Some((ticket, 0));
    }

    /// Records the mark (write counter) that the store returned. It is announced once it is durable.
    pub(super) fn on_mark(&mut self, ticket: Ticket, outcome: &StoreOutcome) {
        if let Some((_, mark)) = self.pending_mark.as_mut().filter(|(expected, _)| *expected == ticket) {
            match outcome {
                StoreOutcome::Mark(number) => *mark = *number,
                _ => self.pending_mark = None,
            }
        }
    }

    /// Publishes this store's mark (write counter) in gossip, now that all writes up to the mark are durable.
    pub(super) fn on_mark_durable(&mut self, ticket: Ticket, is_durable: bool, cluster: &mut Cluster) {
        let Some((_, mark)) = self.pending_mark.take_if(|(expected, _)| *expected == ticket) else {
            return;
        };
        // Wait until all other members have reported, because a new mark could hide the older mark that they
        // remember. A node at an unrecorded address may run on a copy, and must announce nothing.
        if is_durable
            && self.stored.vouched
            && cluster.view.others().all(|node| cluster.has_heard(node))
            && !cluster.view.address_mismatch
            && let Some(membership) = &mut cluster.peers.list
        {
            membership.note_mark(self.stored.node, mark);
            self.announced = self.announced.max(mark);
        }
    }
}

/// Whether a store with `identity` has all its data.
pub(super) fn is_ready(identity: &Identity, config: &NodeConfig) -> bool {
    identity.ready || !protected!(config, Incarnations)
}
