//! How a node gossips, and how it keeps its [`ClusterView`] up to date.

use super::problems::{AWAITS_LOSS, MENDS};
use super::{Node, outbox};
use crate::cluster_view::{MemberView, SUPPORTS_CLEAR};
use crate::component::Component;
use crate::config::protected;
use crate::event::Notice;
use crate::event::{Effect, Moment};
use crate::id::{Address, NodeId};
use crate::membership::{
    Change, Gossip, GossipConfig, Liveness, MemberInfo, Membership, Note, Status, Target,
};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::rebuild::Rebuild;
use crate::state::MemberRecord;
use crate::store::{Identity, StoreOperation};

impl Node {
    pub(super) fn tick_membership(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let (is_drained, wants_to_give_up) = (self.is_drained(), self.wants_to_give_up());
        let has_done_its_part = self.has_done_its_part();
        let vote = self.vote();
        let awaits_loss = self.obstacle().is_some() || self.forgotten_text().is_some();
        let Some(membership) = &mut self.membership else { return };
        let (ready, writable) = (self.replica.ready, self.replica.read_only.is_none());
        let sealed = self.formation.is_sealed();
        let (epoch, digest) =
            (self.formation.state().map_or(0, |state| state.epoch), self.formation.digest());
        let hints_waiting = self.handoff.waiting().map(|(_, waiting)| waiting).sum();
        // A stopping node reports itself as unavailable, but finishes the requests that it has begun.
        let stays = !self.leaving;
        membership.update_me(|status| {
            *status = Status {
                ready: ready && stays,
                writable: writable && stays,
                sealed,
                ring_epoch: epoch,
                ring_digest: digest,
                hints_waiting,
            };
        });
        membership.tell(Note {
            empty: self.identity.empty,
            periods: Some(self.settling.report()),
            grows: true,
            shrinks: true,
            resizes: true,
            leaves: wants_to_give_up,
            drained: is_drained,
            compared: if has_done_its_part { epoch } else { 0 },
            vote,
            copying: self.meter.progress,
        });
        membership.tell_traits(self.traits | MENDS | if awaits_loss { AWAITS_LOSS } else { 0 });
        let mut out = Vec::new();
        let changes = membership.tick(now.monotonic, now.wall_millis, &mut out);
        self.send_gossip(now, out, effects);
        self.on_membership_changes(now, changes, effects);
        let me = self.view.me;
        if let Some(entry) = self.view.members.get_mut(&me) {
            (entry.ready, entry.writable) = (ready, writable);
        }
    }

    /// Tells the other members that this node is about to stop.
    pub(super) fn leave(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        self.leaving = true;
        self.tick_membership(now, effects);
        let Some(membership) = &mut self.membership else { return };
        let mut out = Vec::new();
        membership.tell_all(now.monotonic, now.wall_millis, &mut out);
        self.send_gossip(now, out, effects);
    }

    pub(super) fn send_gossip(
        &mut self,
        now: Moment,
        gossip: Vec<(Target, Gossip)>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(membership) = &self.membership else { return };
        let mut out = outbox!(self, now, effects);
        // Before the ring is sealed, nothing can have been cleared.
        let said = match self.view.ring {
            Some(_) => self.replica.clear_digest(&mut out),
            None => SUPPORTS_CLEAR,
        };
        for (target, mut gossip) in gossip {
            gossip.marks.insert(0, (NodeId::default(), said));
            let address = match target {
                Target::Address(address) => Some(Address::from(address.as_str())),
                // Another cluster may have the address of a former member now, and would take the gossip for a claim.
                Target::Node(node) if !self.view.members.contains_key(&node) && !membership.alive(node) => {
                    None
                }
                Target::Node(node) => membership.info(node).map(|info| Address::from(info.peer.as_str())),
            };
            if let Some(address) = address.filter(|address| *address != out.sender.reply_to) {
                out.send(&address, Message::Gossip(gossip));
            }
        }
    }

    /// Handles changes in the membership list.
    pub(super) fn on_membership_changes(
        &mut self,
        now: Moment,
        changes: Vec<Change>,
        effects: &mut Vec<Effect>,
    ) {
        if changes.is_empty() {
            return;
        }
        let stirs = |change: &Change| !matches!(change, Change::Updated(_) | Change::Forgotten(_));
        if changes.iter().any(stirs) {
            self.members_changed_at = now.monotonic;
        }
        for change in changes {
            let what = match change {
                Change::Down(node) => format!("node {node} is down"),
                Change::Alive(node) => format!("node {node} is alive"),
                Change::Restarted(node) => {
                    // The lost connection belonged to the process before the restart.
                    if let Some(address) = self.view.address(node).cloned() {
                        self.view.unreachable.remove(&address);
                    }
                    format!("node {node} was started again")
                }
                Change::Conflict(conflict) => {
                    self.on_conflict(now, &conflict, effects);
                    continue;
                }
                _ => continue,
            };
            effects.push(Effect::Notice(Notice::Info(what)));
        }
        self.update_view();
    }

    /// This node's description of itself.
    pub(super) fn my_info(&self) -> MemberInfo {
        MemberInfo {
            id: self.identity.node,
            generation: self.identity.generation,
            incarnation: self.identity.actor.0,
            peer: self.config.peer_address.clone(),
            resp: self.config.resp_address.clone(),
            http: self.config.http_address.clone(),
            zone: self.config.zone.clone(),
            dc: self.config.dc.clone(),
            weight: self.config.weight.max(1),
            status: Status { ready: self.replica.ready, ..Status::default() },
            wall_ms: 0,
        }
    }

    /// Updates the membership list and the cluster view after the cluster state has changed.
    pub(super) fn apply_state(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let Some(state) = self.formation.state() else { return };
        if self.identity.cluster != state.cluster {
            return;
        }
        self.sender.cluster = state.cluster;
        self.sender.me = self.identity.node;
        self.view.me = self.identity.node;
        let addresses = state.members.iter().filter(|member| member.id != self.identity.node);
        let seeds: Vec<String> = addresses.map(|member| member.peer_address.clone()).collect();
        let permanent: Vec<NodeId> = state.members.iter().map(|member| member.id).collect();
        if state.members.len() == 1 || state.ring.is_none() {
            // There is nothing to verify: this node is the only member, or the cluster has no data yet.
            self.replica.identity_verified = true;
            self.replica.ready |= !self.identity_check.store_is_old;
        }
        if self.membership.is_none() {
            self.absence.least_epoch = if state.ring.is_some() { state.epoch } else { 0 };
            let config = GossipConfig {
                interval: self.config.gossip_interval,
                suspect_after: self.config.suspect_after,
                seeds: seeds.clone(),
                ..GossipConfig::default()
            };
            let seed = self.random.next_u64();
            match Membership::new(state.cluster, self.my_info(), config, seed, now.monotonic) {
                Ok(membership) => self.membership = Some(membership),
                Err(e) => {
                    let why = format!("this node cannot take part: {e}");
                    effects.push(Effect::Notice(Notice::Fatal(why.clone())));
                    self.stopped = Some(why);
                    return;
                }
            }
        }
        if let Some(membership) = &mut self.membership {
            membership.set_seeds(seeds);
            membership.set_permanent(&permanent, now.monotonic);
        }
        let (was_away, leaver) = (self.view.address_mismatch, self.view.leaving);
        self.update_view();
        self.on_leaver_changed(leaver);
        if let Some(why) = self.removal_reason().filter(|_| !self.draining) {
            self.stop(why, effects);
        } else if self.removal_reason().is_some() {
            // Unlike a fatal error, this does not end the process. The operator stops it.
            let why = "this node has left the cluster, and its data is on the others: stop it".to_owned();
            let mut out = outbox!(self, now, effects);
            out.store(Component::Formation, StoreOperation::KeepLeft);
            out.notice(Notice::Info(why.clone()));
            self.stopped = Some(why);
        } else if self.view.address_mismatch && !was_away {
            effects.extend(self.address_mismatch_reason().map(|what| Effect::Notice(Notice::Warning(what))));
        } else if was_away && !self.view.address_mismatch {
            let what = format!("the cluster knows this node at {} now", self.config.peer_address);
            effects.push(Effect::Notice(Notice::Info(what)));
        }
        if let Some(conflict) = self.identity_check.open_conflict.take().filter(|_| self.stopped.is_none()) {
            self.on_conflict(now, &conflict, effects);
        }
    }

    /// The time of the slowest wall clock of all members, in milliseconds since 1970. 0 if a member has not been heard from.
    pub(super) fn reached_millis(&self, now: Moment) -> u64 {
        let membership = self.membership.as_ref();
        let of = |node: &NodeId| membership.and_then(|m| m.info(*node)).map_or(0, |info| info.wall_ms);
        let others = self.view.members.keys().filter(|node| **node != self.view.me);
        others.map(of).fold(now.wall_millis, u64::min)
    }

    /// Updates the cluster view from the cluster state and from gossip.
    pub(super) fn update_view(&mut self) {
        let (Some(state), Some(membership)) = (self.formation.state(), &self.membership) else { return };
        let me = self.identity.node;
        let entry = |member: &MemberRecord| {
            let info = membership.info(member.id);
            // Use the recorded address, not the one from gossip. A node that runs on a copy of the member's data directory would
            // gossip a different address.
            let address = match member.id == me {
                true => self.sender.reply_to.clone(),
                false => Address::from(member.peer_address.as_str()),
            };
            let entry = MemberView {
                address,
                dc: member.dc.clone(),
                generation: info.map(|info| info.generation),
                epoch: info.map(|info| info.status.ring_epoch),
                // A member that has not been heard from yet counts as up. If it is not ready, it will refuse requests.
                alive: member.id == me || membership.liveness(member.id) != Some(Liveness::Down),
                ready: if member.id == me { self.replica.ready } else { info.is_none_or(|i| i.status.ready) },
                writable: match member.id == me {
                    true => self.replica.read_only.is_none(),
                    false => info.is_none_or(|info| info.status.writable),
                },
                empty: match member.id == me {
                    true => self.identity.empty,
                    // A member of 0.1.0 does not say why it is not ready, so it may be empty.
                    false => {
                        info.is_some_and(|info| !info.status.ready)
                            && membership.note(member.id).is_none_or(|note| note.empty)
                    }
                },
                periods: membership.note(member.id).and_then(|note| note.periods),
            };
            (member.id, entry)
        };
        let recorded = state.members.iter().find(|member| member.id == me);
        // A single node may change its address, since no other node looks for it.
        let has_others = state.members.len() > 1;
        self.view.address_mismatch =
            has_others && recorded.is_some_and(|member| *member.peer_address != *self.sender.reply_to);
        self.view.members = state.members.iter().map(entry).collect();
        if self.view.epoch != state.epoch {
            self.view.note_former(state);
        }
        if self.view.keyspaces != state.keyspaces {
            self.view.keyspaces.clone_from(&state.keyspaces);
        }
        if self.view.epoch != state.epoch {
            self.last_old_task = self.coordinator.last_task();
            (self.view.is_decided, self.view.is_agreed, self.view.may_remove) = (false, false, false);
            self.view.epoch = state.epoch;
            self.view.ring.clone_from(&state.ring);
            self.view.other_ring.clone_from(&state.other_ring);
            (self.view.joining, self.view.leaving) = (state.joining(), state.leaving());
            (self.view.resize, self.view.has_lost) = (state.resize, state.lost().is_some());
            self.view.absent.clear();
            self.view.ignores_previous = !protected!(self.config, BothRings);
            self.view.is_copying = state.is_copying();
            self.view.update_shared_leaves();
        }
    }

    pub(super) fn tick_rebuild(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        // Do not rebuild at an unrecorded address. The directory may be a copy, and the leader recognises a copy by its missing
        // data.
        let waits = self.view.ring.is_none() || self.view.address_mismatch || self.is_adopting();
        if self.replica.ready || waits {
            return;
        }
        self.rebuild.take_if(|rebuild| rebuild.is_of_gained() || rebuild.needs_other_sources(&self.view));
        let joins = self.view.joining == Some(self.view.me);
        if joins && self.rebuild.is_none() && !self.view.is_agreed {
            // Start copying only once all members know the state. From then on, this node receives every new write.
            return;
        }
        let mut out = outbox!(self, now, effects);
        let rebuild = self.rebuild.get_or_insert_with(|| {
            out.notice(match joins {
                true => Notice::Info("this node joins a cluster with data, and copies it".to_owned()),
                false => Notice::Warning(
                    "this store lost data, or cannot prove that it did not: it is pulled from the other replicas".to_owned(),
                ),
            });
            match self.formation.state().filter(|_| joins) {
                Some(state) => Rebuild::of_new(state, &self.view),
                None => Rebuild::begin(&self.view),
            }
        });
        rebuild.tick(self.replica.served, self.config.copy_pause, &self.view, &mut out);
        let is_copied = joins && !protected!(self.config, CopyBeforeJoin);
        if (is_copied || rebuild.check_done(&self.view)) && !self.formation.has_unstored_loss() {
            let what = format!("the rebuild is done, {} records were pulled", rebuild.records());
            out.notice(Notice::Info(what));
            self.rebuild = None;
            self.identity_check.rebuilt = true;
            let identity = Identity { ready: true, empty: false, ..self.next_identity().clone() };
            self.adopt(now, identity, effects);
        }
    }
}
