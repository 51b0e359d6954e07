//! [`Cluster`]: what this node knows of its cluster. The agreed state and gossip are the sources, and the
//! [`ClusterView`] is made from both.

use super::absence::Absence;
use super::peers::Peers;
use crate::clocks::Clocks;
use crate::cluster_view::{ClusterView, MemberView};
use crate::config::{NodeConfig, protected};
use crate::event::Notice;
use crate::formation::Formation;
use crate::id::{Address, NodeId};
use crate::membership::{Gossip, MemberInfo, Status, Target, Vote};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::replica::{Replica, slow_disks};
use crate::request::majority;
use crate::state::{ClusterState, MemberRecord};
use crate::store::Identity;
use crate::tree::CollectTree;
use std::time::Duration;

/// What a node knows of its cluster, and the settings with which it takes part.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) config: NodeConfig,
    pub(super) formation: Formation,
    pub(super) peers: Peers,
    pub(super) absence: Absence,
    pub(super) clocks: Clocks,
    /// Whether the log says that this node's clock is wrong.
    pub(super) has_warned_of_clock: bool,
    pub(super) view: ClusterView,
}

impl Cluster {
    pub(super) fn state(&self) -> Option<&ClusterState> {
        self.formation.state()
    }

    /// A member's id and address, for a message.
    pub(super) fn name(&self, node: NodeId) -> String {
        self.view
            .address(node)
            .map_or_else(|| format!("node {node}"), |address| format!("node {node} at {address}"))
    }

    /// Whether `node` is this one, or has sent gossip to it since it started.
    pub(super) fn has_heard(&self, node: NodeId) -> bool {
        node == self.view.me || self.peers.heard_from.contains(&node)
    }

    /// The time of the slowest wall clock of all members, in milliseconds since 1970. 0 if a member has not
    /// been heard from.
    pub(super) fn reached_millis(&self) -> u64 {
        let of = |node| self.peers.info(node).map_or(0, |info| info.wall_ms);
        self.view.others().map(of).fold(self.clocks.walls.own_millis, u64::min)
    }

    /// A message for the operator about the clock of `node`, or this node's own, which is `error` ms ahead.
    pub(super) fn clock_text(&self, (node, error): (Option<NodeId>, i64)) -> String {
        let whose = node.map_or_else(|| "this node".to_owned(), |node| self.name(node));
        let span = match (error.unsigned_abs() + 500) / 1000 {
            seconds @ 0..120 => format!("{seconds} seconds"),
            seconds @ 120..7200 => format!("{} minutes", seconds / 60),
            seconds @ 7200..259_200 => format!("{} hours", seconds / 3600),
            seconds => format!("{} days", seconds / 86_400),
        };
        if error > 0 {
            format!("the clock of {whose} is {span} ahead of the cluster's time. Set the clock")
        } else {
            format!(
                "the clock of {whose} is {span} behind the cluster's time, so deleted data stays longer. Set the clock"
            )
        }
    }

    /// What is wrong with this node's own clock.
    pub(super) fn own_clock_text(&self) -> Option<String> {
        self.clocks.walls.wrong().find(|(node, _)| node.is_none()).map(|wrong| self.clock_text(wrong))
    }

    /// Why this node belongs to no cluster yet.
    pub(super) fn waiting_reason(&self, now: Duration) -> Option<String> {
        self.formation.waiting_reason(&self.config, &self.view.unreachable, now)
    }

    /// Returns this node's status as a voter on cluster states. The status is `Lost` until the node's
    /// identity is verified, because its directory may be an older copy that lacks promises.
    pub(super) fn vote(&self, identity: &Identity) -> Vote {
        let is_unverified = self.formation.is_sealed() && !identity.vouched;
        if is_unverified { Vote::Lost } else { self.formation.vote() }
    }

    /// Returns a message for the operator if this node may have forgotten promises, and cannot recover them
    /// because a member is down.
    pub(super) fn forgotten_text(&self) -> Option<String> {
        let node = self.formation.forgotten().find(|node| self.peers.is_down(*node))?;
        Some(format!(
            "this node lost its directory. It takes no part in changes of the cluster until {node} is up and has sent what it knows. If \
             {node} never returns, run `esker cluster accept-loss {}`",
            self.view.me
        ))
    }

    /// Logs from time to time why this node belongs to no cluster yet.
    pub(super) fn log_waiting(&mut self, out: &mut Outbox<'_>) {
        if self.formation.should_log_waiting(out.now.monotonic)
            && let Some(why) = self.waiting_reason(out.now.monotonic)
        {
            out.notice(Notice::Warning(why));
        }
    }

    /// This node's description of itself.
    pub(super) fn my_info(&self, identity: &Identity, ready: bool) -> MemberInfo {
        MemberInfo {
            id: identity.node,
            generation: identity.generation,
            incarnation: identity.actor.0,
            peer: self.config.peer_address.clone(),
            resp: self.config.resp_address.clone(),
            http: self.config.http_address.clone(),
            zone: self.config.zone.clone(),
            dc: self.config.dc.clone(),
            weight: self.config.weight.max(1),
            status: Status { ready, ..Status::default() },
            wall_ms: 0,
        }
    }

    /// Sends gossip, with this node's clear digest and its note on clocks added.
    pub(super) fn send_gossip(
        &self,
        gossip: Vec<(Target, Gossip)>,
        replica: &mut Replica,
        out: &mut Outbox<'_>,
    ) {
        let Some(membership) = &self.peers.list else { return };
        // Before the ring is sealed, nothing can have been cleared.
        let clear_digest = match self.view.ring {
            Some(_) => replica.clear_digest(out),
            None => 0,
        };
        for (target, mut gossip) in gossip {
            gossip.clocks = self.clocks.note(&target, out.now.monotonic);
            gossip.clear_digest = clear_digest;
            let address = match target {
                Target::Address(address) => Some(Address::from(address.as_str())),
                // Another cluster may have the address of a former member now, and would take the gossip for
                // a claim.
                Target::Node(node) if !self.view.members.contains_key(&node) && !membership.alive(node) => {
                    None
                }
                Target::Node(node) => membership.info(node).map(|info| Address::from(info.peer.as_str())),
            };
            if let Some(address) = address.filter(|address| *address != out.sender.reply_to) {
                out.send(&address, Message::Gossip(Box::new(gossip)));
            }
        }
    }

    /// Updates the view from the cluster state and from gossip. `is_empty` is [`Identity::empty`].
    pub(super) fn update_view(&mut self, replica: &Replica, is_empty: bool) {
        let Some(state) = self.formation.state().filter(|_| self.peers.list.is_some()) else { return };
        let (me, here) = (self.view.me, &self.config.peer_address);
        let entry = |member: &MemberRecord| {
            let (info, note) = (self.peers.info(member.id), self.peers.note(member.id));
            let (address, ready, writable, empty) = if member.id == me {
                (here, replica.ready, replica.read_only.is_none(), is_empty)
            } else {
                // A member that has not been heard from yet counts as up. If it is not ready, it will refuse
                // requests.
                let (ready, writable) =
                    info.map_or((true, true), |info| (info.status.ready, info.status.writable));
                // Only its own note says why a member is not ready. Without one, it may be empty.
                let empty = !ready && note.is_none_or(|note| note.empty);
                // Use the recorded address, not the one from gossip. A node that runs on a copy of the
                // member's data directory would gossip a different address.
                (&member.peer_address, ready, writable, empty)
            };
            let entry = MemberView {
                address: Address::from(address.as_str()),
                dc: member.dc.clone(),
                generation: info.map(|info| info.generation),
                epoch: info.map(|info| info.status.ring_epoch),
                alive: member.id == me || !self.peers.is_down(member.id),
                ready,
                writable,
                empty,
                periods: note.map(|note| note.periods),
            };
            (member.id, entry)
        };
        // A single node may change its address, since no other node looks for it.
        self.view.address_mismatch =
            state.members.len() > 1 && state.member(me).is_some_and(|member| member.peer_address != *here);
        self.view.members = state.members.iter().map(entry).collect_tree();
        self.view.ignores_previous = !protected!(self.config, BothRings);
        self.view.follow(state);
    }

    /// Finds the members whose disks are slow. The votes of this node take `own_millis`.
    pub(super) fn compare_disks(&mut self, own_millis: u64) {
        let of_member = |node: &NodeId| Some((*node, self.peers.note(*node)?.vote_millis));
        let others = self.view.members.keys().filter(|node| **node != self.view.me).filter_map(of_member);
        self.view.slow_disks = slow_disks(others.chain([(self.view.me, own_millis)]));
    }

    /// Tells the clocks which members there are.
    pub(super) fn follow_members(&mut self, now: Duration) {
        let members = &self.view.members;
        let is_up = |node| members.contains_key(&node) && !self.peers.is_down(node);
        self.clocks.follow(members.len(), is_up, now);
    }

    /// The gossip that asks other members for their clocks, while this node seeks the time.
    pub(super) fn ask_for_time(&mut self, now: Duration) -> Vec<(Target, Gossip)> {
        let Some(list) = &mut self.peers.list else { return Vec::new() };
        let walls = &mut self.clocks.walls;
        let due = walls.due_to_ask(self.view.others(), now);
        let addresses = due.into_iter().filter_map(|node| self.view.address(node));
        addresses.map(|address| list.introduce(address.to_string(), walls.own_millis)).collect()
    }

    /// Says that this node does not know the time, unless the reason is that most members are down.
    pub(super) fn unknown_time_text(&self) -> Option<String> {
        let is_up = |node: &&NodeId| self.has_heard(**node) && !self.peers.is_down(**node);
        let up = self.view.members.keys().filter(is_up).count();
        let text = "this node does not know the time, because the clocks that it can read differ. It refuses \
                    to set expiries, and values may outlive theirs. Set the clocks, and start members that \
                    are down";
        (self.clocks.walls.is_lost() && up >= majority(self.view.members.len())).then(|| text.to_owned())
    }

    /// Compares this node's clock with the others, checks whether a majority can be reached, and finds the
    /// absent members.
    pub(super) fn tick(&mut self, out: &mut Outbox<'_>) {
        let wrong_clock = self.own_clock_text();
        if !std::mem::replace(&mut self.has_warned_of_clock, wrong_clock.is_some())
            && let Some(text) = wrong_clock
        {
            out.notice(Notice::Warning(text));
        }
        if !self.peers.had_majority && self.formation.is_open() {
            let reachable = self.view.members.keys().filter(|node| self.view.is_reachable(**node)).count();
            let heard = self.peers.heard_from.len() + 1;
            self.peers.had_majority = reachable.min(heard) >= majority(self.view.members.len());
        }
        if let Some(state) = self.formation.state().filter(|state| state.ring.is_some()) {
            self.absence.tick(state, &self.peers, &mut self.view, out.now.monotonic);
        }
    }

    /// Checks that an epoch has only one state. If this node and another one have different states of the
    /// same epoch, their keyspace numbers may mean different keyspaces. The states themselves tell which
    /// node must stop; see `old_copies.rs`.
    pub(super) fn compare_states(&self, info: &MemberInfo, out: &mut Outbox<'_>) {
        let Some(state) = self.formation.state() else { return };
        let Status { ring_epoch, ring_digest, .. } = info.status;
        let is_other = ring_digest != 0 && ring_digest != self.formation.digest();
        let epoch = state.epoch;
        if ring_epoch != epoch || !is_other || !state.is_member(info.id) || info.id == self.view.me {
            return;
        }
        out.notice(Notice::Divided { epoch, other: info.id });
        out.send(&Address::from(info.peer.as_str()), Message::StateWanted);
    }
}
