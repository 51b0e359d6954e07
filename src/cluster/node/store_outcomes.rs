//! How a node handles the outcomes of store operations.

use super::{Node, node_env, outbox};
use crate::anti_entropy::UnreadableRecord;
use crate::component::{Component, component_of};
use crate::coordinator::{DamagedRecord, NodeEnv};
use crate::event::Ticket;
use crate::event::{Effect, Moment};
use crate::formation::StateUpdate;
use crate::id::NodeId;
use crate::outbox::Outbox;
use crate::store::{HintKey, StoreFailure, StoreOutcome};

impl Node {
    pub(super) fn on_store_outcome(
        &mut self,
        now: Moment,
        ticket: Ticket,
        outcome: StoreOutcome,
        effects: &mut Vec<Effect>,
    ) {
        let mut out = outbox!(self, now, effects);
        match component_of(ticket.0) {
            Component::Replica => {
                // A copy stored for an absent replica is a hint. Count it now, because a listing of hints that was requested
                // earlier may lack it.
                if let Some(target) = self.replica.stands_in_for(ticket)
                    && !matches!(outcome, StoreOutcome::Failed(_))
                {
                    self.handoff.count_hint(target);
                }
                if let Some(told) = self.replica.on_store_outcome(ticket, outcome, &self.view, &mut out) {
                    self.coordinator.on_version_result(told, &mut node_env!(self), &mut out);
                }
            }
            Component::Handoff => {
                let me = self.identity.node;
                if matches!(outcome, StoreOutcome::Hinted { overflowed: true, .. })
                    && let Some(target) = self.handoff.target_of(ticket)
                {
                    self.anti_entropy.prefer(target);
                }
                let unreadable =
                    self.handoff.on_store_outcome(ticket, outcome, &self.view, &self.config, &mut out);
                for HintKey { keyspace, key, .. } in unreadable {
                    let damaged = DamagedRecord { keyspace, key, node: me };
                    self.coordinator.heal(damaged, &mut node_env!(self), &mut out);
                }
            }
            Component::Rebuild => {
                if let Some(rebuild) = &mut self.rebuild {
                    rebuild.on_store_outcome(ticket, &outcome, now.monotonic);
                }
            }
            Component::AntiEntropy => {
                let unreadable = self.anti_entropy.on_store_outcome(ticket, outcome, &self.view, &mut out);
                self.heal_records(now, unreadable, effects);
            }
            Component::Settling => {
                for target in self.settling.on_store_outcome(ticket, outcome) {
                    self.handoff.expect_hints(target);
                }
                (self.view.settled, self.view.watermark) = self.settling.settled();
            }
            Component::Marks => self.on_mark(ticket, &outcome),
            Component::Formation => {
                if self.on_identity_stored(now, ticket, &outcome, effects) {
                    return;
                }
                let mut out = outbox!(self, now, effects);
                match self.formation.on_store_outcome(ticket, outcome, self.identity.node, &mut out) {
                    Some(StateUpdate::Changed) => {
                        self.on_state_stored(now, self.identity.node, self.identity.generation, effects)
                    }
                    Some(StateUpdate::Joined { you, generation }) => {
                        self.on_state_stored(now, you, generation, effects)
                    }
                    None => {}
                }
            }
            _ => {}
        }
    }

    /// Heals records that anti-entropy found to be unreadable.
    pub(super) fn heal_records(
        &mut self,
        now: Moment,
        unreadable: Vec<UnreadableRecord>,
        effects: &mut Vec<Effect>,
    ) {
        let mut out = outbox!(self, now, effects);
        for UnreadableRecord { keyspace, key, node } in unreadable {
            let damaged = DamagedRecord { keyspace, key, node };
            self.coordinator.heal(damaged, &mut node_env!(self), &mut out);
        }
    }

    /// Handles a stored cluster state. Stores a new identity if the state changes it.
    pub(super) fn on_state_stored(
        &mut self,
        now: Moment,
        you: NodeId,
        generation: u64,
        effects: &mut Vec<Effect>,
    ) {
        let Some(state) = self.formation.state() else { return };
        let mut identity = self.next_identity().clone();
        identity.cluster = state.cluster;
        identity.alone = state.members.len() == 1;
        if you != identity.node || identity.cluster != self.next_identity().cluster {
            identity.node = you;
            identity.generation = generation.max(identity.generation);
            // A node that joins a cluster with data has none of it.
            identity.ready = state.ring.is_none() || identity.alone;
            identity.empty = !identity.ready;
        }
        if identity == *self.next_identity() {
            self.apply_state(now, effects);
        } else {
            self.adopt(now, identity, effects);
            // A node that already gossips applies the state at once, under its old identity. Otherwise the node waits until the
            // new identity is stored.
            if self.membership.is_some() {
                self.apply_state(now, effects);
            }
        }
    }

    pub(super) fn on_durable(
        &mut self,
        now: Moment,
        ticket: Ticket,
        result: Result<(), StoreFailure>,
        effects: &mut Vec<Effect>,
    ) {
        let mut out = outbox!(self, now, effects);
        match component_of(ticket.0) {
            Component::Replica => self.replica.on_durable(ticket, result, &mut out),
            Component::Marks => self.on_mark_durable(ticket, &result),
            Component::Rebuild => {
                if let Some(rebuild) = &mut self.rebuild {
                    rebuild.on_durable(ticket, result.is_ok(), now.monotonic);
                }
            }
            _ => {}
        }
    }
}
