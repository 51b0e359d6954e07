//! What a node does once its store has a new cluster state or a new identity.

use super::Node;
use super::address::{mismatch_reason, removal_reason};
use super::identity::is_ready;
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::{Effect, Moment, Notice, Ticket};
use crate::formation::StateUpdate;
use crate::id::NodeId;
use crate::membership::{GossipConfig, Membership};
use crate::state::ClusterState;
use crate::store::{Identity, StoreOperation, StoreOutcome};

impl Node {
    /// Handles the outcome of storing an identity or a cluster state.
    pub(super) fn on_stored(
        &mut self,
        now: Moment,
        ticket: Ticket,
        outcome: StoreOutcome,
        effects: &mut Vec<Effect>,
    ) {
        let out = &mut self.sender.outbox(now, effects);
        if let Some(identity) = self.identity.adopted_by(ticket) {
            return match outcome {
                StoreOutcome::Failed(failure) => {
                    out.stop(format!("the identity of this node cannot be stored: {failure}"))
                }
                _ if self.strangers.is_dissolving() => self.begin_anew(now, identity, effects),
                _ => self.use_identity(now, identity, effects),
            };
        }
        let (you, generation) = match self.cluster.formation.on_store_outcome(ticket, outcome, out) {
            Some(StateUpdate::Changed) => (self.identity.stored.node, self.identity.stored.generation),
            Some(StateUpdate::Joined { you, generation }) => (you, generation),
            None => return,
        };
        let Some(state) = self.cluster.state() else { return };
        // A node that already gossips applies the state at once, under its old identity. Otherwise the node
        // waits until the new identity is stored.
        if !self.identity.adopt_for(state, you, generation, out) || self.cluster.peers.list.is_some() {
            self.apply_state(now, effects);
        }
    }

    fn use_identity(&mut self, now: Moment, identity: Identity, effects: &mut Vec<Effect>) {
        self.sender.begin_generation(identity.generation);
        self.data.replica.ready = is_ready(&identity, &self.cluster.config);
        self.data.replica.identity_verified |= identity.vouched;
        if self.identity.take_up(identity, self.cluster.peers.list.as_mut()) {
            self.cluster.peers.list = None;
            self.apply_state(now, effects);
        }
        self.update_view();
        self.identity.adopt_next(&mut self.sender.outbox(now, effects));
    }

    /// Begins anew without a cluster, now that `identity` is stored.
    fn begin_anew(&mut self, now: Moment, identity: Identity, effects: &mut Vec<Effect>) {
        let (config, seed) = (self.cluster.config.clone(), self.identity.random.next_u64());
        let new = Node::new(config, identity, None, Default::default(), Vec::new(), seed, now);
        let old = std::mem::replace(self, new);
        self.sender.last_number = old.sender.last_number;
        self.cluster.peers.announced = old.cluster.peers.announced;
        self.cluster.formation.refusal = old.cluster.formation.refusal;
        self.strangers = old.strangers.after_dissolving(&mut self.cluster);
        let why = "this node joins another cluster; ask again later";
        old.queue.reject_all(why, &mut self.sender.outbox(now, effects));
    }

    /// Updates the membership list and the cluster view after the cluster state has changed.
    pub(super) fn apply_state(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let (cluster, replica, me) = (&mut self.cluster, &mut self.data.replica, self.identity.stored.node);
        let Some(state) =
            cluster.formation.state().filter(|state| state.cluster == self.identity.stored.cluster)
        else {
            return;
        };
        (self.sender.cluster, self.sender.me, cluster.view.me) = (state.cluster, me, me);
        let others = state.members.iter().filter(|member| member.id != me);
        let seeds: Vec<String> = others.map(|member| member.peer_address.clone()).collect();
        let permanent: Vec<NodeId> = state.members.iter().map(|member| member.id).collect();
        if state.members.len() == 1 || state.ring.is_none() {
            // There is nothing to verify: this node is the only member, or the cluster has no data yet.
            replica.identity_verified = true;
            replica.ready |= !self.identity.store_is_old;
        }
        if cluster.peers.list.is_none() {
            cluster.absence.min_epoch = if state.ring.is_some() { state.epoch } else { 0 };
            let config = GossipConfig {
                interval: cluster.config.gossip_interval,
                suspect_after: cluster.config.suspect_after,
                seeds: seeds.clone(),
                ..GossipConfig::default()
            };
            let (mine, seed) =
                (cluster.my_info(&self.identity.stored, replica.ready), self.identity.random.next_u64());
            match Membership::new(state.cluster, mine, config, seed, now.monotonic) {
                Ok(list) => cluster.peers.list = Some(list),
                Err(e) => {
                    return self.sender.outbox(now, effects).stop(format!("this node cannot take part: {e}"));
                }
            }
        }
        if let Some(list) = &mut cluster.peers.list {
            list.set_seeds(seeds);
            list.set_permanent(&permanent, now.monotonic);
        }
        self.take_place(now, effects);
    }

    /// Updates the view, and reacts to this node's place in the new state: it may leave, be removed, or have
    /// another address.
    fn take_place(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let (was_away, leaver) = (self.cluster.view.address_mismatch, self.cluster.view.leaving);
        self.update_view();
        let (cluster, out) = (&mut self.cluster, &mut self.sender.outbox(now, effects));
        self.departure.on_leaver_changed(leaver, cluster);
        let removal = cluster.state().and_then(|state| removal_reason(state, cluster.view.me));
        // A node that was forgotten during its drain may still have the only copy of something.
        let is_forgotten =
            cluster.state().is_some_and(|state| state.former.forgotten.contains(&cluster.view.me));
        match (removal, mismatch_reason(cluster)) {
            (Some(why), _) if is_forgotten || !self.departure.draining => out.stop(why),
            (Some(_), _) => {
                // Unlike a fatal error, this does not end the process. The operator stops it.
                let why = "this node has left the cluster, and its data is on the others: stop it".to_owned();
                out.store(Component::Formation, StoreOperation::KeepLeft);
                out.notice(Notice::Info(why.clone()));
                out.sender.stopped = Some(why);
            }
            (None, Some(what)) if !was_away => out.notice(Notice::Warning(what)),
            (None, None) if was_away => {
                let what = format!("the cluster knows this node at {} now", cluster.config.peer_address);
                out.notice(Notice::Info(what));
            }
            (None, _) => {}
        }
        if let Some(conflict) = self.identity.open_conflict.take()
            && out.sender.stopped.is_none()
        {
            self.identity.on_conflict(&conflict, cluster, &mut self.data.replica, out);
        }
    }

    pub(super) fn update_view(&mut self) {
        let before = self.cluster.view.epoch;
        let joins = |view: &ClusterView| view.joining == Some(view.me);
        let was_joining = joins(&self.cluster.view);
        self.cluster.update_view(&self.data.replica, self.identity.stored.empty);
        if self.cluster.view.epoch != before {
            self.ring_change.last_old_task = self.data.coordinator.last_task();
        }
        if was_joining && !joins(&self.cluster.view) {
            // Only a directory from during the join can still be copying. A member must read more sources.
            self.data.copying.rebuild = None;
        }
    }

    /// Whether this node must first empty its identity before it may adopt `state`, because it lacks
    /// partitions that it has there. If so, begins that. The store's watermark would make it take every old
    /// write of those partitions for a replaced one.
    pub(super) fn must_rebuild_for(
        &mut self,
        now: Moment,
        state: &ClusterState,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Node { identity, cluster, data, .. } = self;
        let is_ahead =
            |mine: &ClusterState| mine.epoch < state.epoch && state.has_missed_gains(mine, cluster.view.me);
        if identity.stored.empty && identity.latest().empty || !cluster.state().is_some_and(is_ahead) {
            return false;
        }
        if !identity.latest().empty {
            (data.replica.ready, data.copying.rebuild) = (false, None);
            data.anti_entropy.verify_again();
            data.settling.verify_again();
            let emptied = Identity { ready: false, empty: true, ..identity.latest().clone() };
            identity.adopt(emptied, &mut self.sender.outbox(now, effects));
        }
        true
    }
}
