//! What a driver can ask of a [`Node`] between two events: reports, and an operator's requests.

use super::Node;
use super::forget::{cost_of_forgetting, forget};
use super::report::{self, NodeStatus, NodeView, Problem};
use crate::causality::ConflictMode;
use crate::clocks::TimeOfDay;
use crate::event::Ticket;
use crate::id::NodeId;
use crate::membership::Vote;
use crate::message::WantedChange;
use crate::request::Level;
use crate::state::ClusterState;
use crate::store::{CopiedRecords, KeyspaceId};
use std::collections::BTreeSet;

impl Node {
    pub(super) fn seen(&self) -> NodeView<'_> {
        let Node { cluster, data, departure, strangers, sender, stalls, .. } = self;
        let has_done_its_part = self.ring_change.has_done_its_part(cluster, data, departure);
        let (view, verify_until, now) = (&cluster.view, self.identity.verify_until, self.ticked_at);
        NodeView {
            cluster,
            view,
            data,
            departure,
            strangers,
            sender,
            stalls,
            has_done_its_part,
            verify_until,
            now,
        }
    }

    /// How many bytes of keys and values a member has lately copied in a second. `None` if it copies nothing.
    pub fn copy_rate(&self, member: NodeId) -> Option<u64> {
        self.cluster.peers.note(member).map(|note| note.copy_rate).filter(|rate| *rate > 0)
    }

    /// Whether [`take_copied`](Node::take_copied) would return records.
    pub fn has_copied(&self) -> bool {
        self.data.copying.rebuild.as_ref().is_some_and(|rebuild| rebuild.has_copied())
    }

    /// Takes records that the node has [gathered](crate::NodeConfig::copy_buffer_bytes). The driver passes
    /// them to [`Store::ingest`](crate::store::Store::ingest), and reports the outcome under the ticket. The
    /// copy waits until then. So a driver whose store [stalls](crate::store::Store::is_stalled) can call this
    /// later.
    pub fn take_copied(&mut self) -> Option<(Ticket, CopiedRecords)> {
        self.data.copying.rebuild.as_mut()?.take_copied()
    }

    /// The current status of this node and its cluster.
    pub fn status(&self) -> NodeStatus {
        report::status(&self.seen())
    }

    /// Everything that this node knows to be wrong with itself or its cluster. `level` is the level of its
    /// clients' requests. This looks at every partition, so do not call it for each request.
    pub fn problems(&self, level: Level) -> Vec<Problem> {
        report::problems(&self.seen(), level)
    }

    /// What this node knows of the time. A driver sets expiries by [`TimeOfDay::known`], or not at all.
    pub fn time_of_day(&self) -> TimeOfDay {
        self.cluster.clocks.walls.time_of_day()
    }

    /// The cluster state, once this node is a member. A node that starts as the only one shows none until it
    /// has listened for others, because its directory may be from before the cluster grew.
    pub fn cluster_state(&self) -> Option<&ClusterState> {
        self.cluster.state().filter(|_| !self.cluster.formation.is_listening())
    }

    /// The keyspaces of the cluster state that cannot be used yet, because a majority may not have stored
    /// their definitions.
    ///
    /// A node that has lost its directory names none, because they may be old and have data. It refuses their
    /// requests as not ready.
    pub fn undecided_keyspaces(&self) -> &BTreeSet<KeyspaceId> {
        static NONE: BTreeSet<KeyspaceId> = BTreeSet::new();
        let formation = &self.cluster.formation;
        if formation.vote() == Vote::Lost { &NONE } else { formation.undecided() }
    }

    /// Asks for a new replicated keyspace. The request is handled with the next event. An existing keyspace
    /// of this name stays as it is. The new one can be used once the member that leads and a majority have
    /// stored its definition.
    ///
    /// # Errors
    /// If this node belongs to no cluster yet.
    pub fn define_keyspace(&mut self, name: &str, mode: ConflictMode, replicas: u8) -> Result<(), String> {
        if self.cluster.state().is_none() {
            return Err("this node is not part of a cluster yet".to_owned());
        }
        let name = name.to_owned();
        self.sender.want(WantedChange::DefineKeyspace { name, mode, replicas });
        Ok(())
    }

    /// Sets bits that this node passes to all members in its gossip. The driver says what they mean.
    pub fn announce(&mut self, bits: u64) {
        self.cluster.peers.announced = bits;
    }

    /// Tells all members how many more bytes of data this node's disk can take.
    pub fn announce_room(&mut self, bytes: Option<u64>) {
        self.cluster.peers.room_bytes = bytes;
    }

    /// Takes no new member while there is a `reason`. Nodes that ask to join wait, and show it.
    pub fn refuse_members(&mut self, reason: Option<String>) {
        self.cluster.formation.refusal = reason;
    }

    /// What each other member has [announced](Node::announce). Members that are down or have not been
    /// heard from are left out.
    pub fn announced(&self) -> Vec<(NodeId, u64)> {
        report::notes_of_others(&self.cluster).map(|(node, note)| (node, note.announced)).collect()
    }

    /// Asks the cluster to go on without the members `gone`. Each must be down, unless it has no data yet.
    /// The request is handled with the next event. Repeat it until none of them is a member any more.
    ///
    /// If there are [risks](Node::risks_of_forgetting), the request needs `force`.
    ///
    /// # Errors
    /// Says why the request is refused, and what to do.
    pub fn forget(&mut self, gone: &[NodeId], force: bool) -> Result<(), String> {
        forget(&mut self.cluster, gone, force, self.data.replica.ready, &mut self.sender)
    }

    /// Says what may be lost if the cluster goes on without the members `gone`, in a sentence for each risk:
    /// acknowledged writes may be only on those members, or the remaining ones may be no majority.
    pub fn risks_of_forgetting(&self, gone: &[NodeId]) -> Vec<String> {
        self.cluster.state().map_or_else(Vec::new, |state| {
            cost_of_forgetting(&self.cluster, state, gone, self.data.replica.ready).risks
        })
    }

    /// Handles [`Event::Forget`](crate::Event::Forget).
    pub(super) fn forget_one(&mut self, node: NodeId) {
        if self.cluster.state().is_some_and(|state| state.leaving() == Some(node)) {
            self.sender.want(WantedChange::Forget(node));
        } else {
            // The status says why a member stays.
            let _ = self.forget(&[node], false);
        }
    }

    /// Starts leaving the cluster. If this node can be removed at once, without moving data, asks the leader
    /// to remove it.
    pub(super) fn drain(&mut self, may_lose_copies: bool) {
        self.departure.drain(may_lose_copies, &self.cluster);
        let me = self.id();
        if self.cluster.state().is_some_and(|state| state.can_remove(me)) {
            self.sender.want(WantedChange::Forget(me));
        }
    }

    /// Keeps this node in the cluster after all. The request is handled with the next event. If partitions
    /// have begun to move, repeat it until [`ClusterState::leaving`] no longer names this node.
    pub fn cancel_drain(&mut self) {
        if self.cluster.view.leaving == Some(self.cluster.view.me) {
            self.forget_one(self.cluster.view.me)
        } else {
            self.departure.draining &= self.sender.stopped.is_some()
        }
    }
}
