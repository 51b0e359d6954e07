//! [`Data`]: the parts of a node that read and write records. Answers and the store's outcomes go from here
//! to the part that waits for them.

use super::cluster::Cluster;
use super::copying::Copying;
use super::journals::JournalSweep;
use crate::anti_entropy::AntiEntropy;
use crate::cluster_view::ClusterView;
use crate::component::{Component, component_of};
use crate::config::protected;
use crate::coordinator::{Coordinator, NodeEnv, Requester};
use crate::event::Ticket;
use crate::handoff::Handoff;
use crate::id::Address;
use crate::membership::Gossip;
use crate::message::{Message, Refusal};
use crate::outbox::Outbox;
use crate::rebuild::Clients;
use crate::replica::{DamagedRecord, Replica};
use crate::request::Response;
use crate::settling::Settling;
use crate::store::{HintKey, StoreOutcome};
use std::time::Duration;

/// The parts that work on records.
#[derive(Debug, Default)]
pub(super) struct Data {
    pub(super) replica: Replica,
    pub(super) coordinator: Coordinator,
    pub(super) handoff: Handoff,
    pub(super) anti_entropy: AntiEntropy,
    pub(super) settling: Settling,
    pub(super) copying: Copying,
    pub(super) journals: Option<JournalSweep>,
}

impl Data {
    /// Calls `work` with the coordinator, and the parts that the coordinator works with.
    pub(super) fn coordinate(
        &mut self,
        cluster: &Cluster,
        out: &mut Outbox<'_>,
        work: impl FnOnce(&mut Coordinator, &mut NodeEnv<'_, '_>),
    ) {
        let (Cluster { config, view, .. }, replica, handoff) =
            (cluster, &mut self.replica, &mut self.handoff);
        let may_create_versions = replica.answers_reads()
            && replica.read_only.is_none()
            && !view.retires
            && self.settling.knows_settled(view)
            && !view.address_mismatch;
        work(
            &mut self.coordinator,
            &mut NodeEnv { config, view, replica, handoff, may_create_versions, out },
        );
    }

    /// Completes the transactions of a keyspace that stops being linearizable. Returns whether none is left.
    /// `may_begin` says that all members have paused it, and that this node's earlier requests have ended.
    pub(super) fn sweep_journals(
        &mut self,
        may_begin: bool,
        cluster: &Cluster,
        out: &mut Outbox<'_>,
    ) -> bool {
        let (view, may_run) = (&cluster.view, may_begin && self.replica.answers_reads());
        self.journals.take_if(|sweep| sweep.epoch != view.epoch || !may_run);
        let pause = view.resize.filter(|resize| resize.is_pause() && view.is_linearizable(resize.keyspace));
        let Some(pause) = pause.filter(|_| may_run) else { return pause.is_none() };
        let sweep = self.journals.get_or_insert_with(|| JournalSweep::new(pause.keyspace, view.epoch));
        let Some((question, read)) = sweep.tick(out) else { return sweep.is_done() };
        // A peer's request is not forwarded. The other replicas would reject it during the pause.
        let requester = Requester::Peer { address: out.sender.reply_to.clone(), question };
        self.coordinate(cluster, out, |coordinator, env| coordinator.request(requester, read, env));
        false
    }

    fn heal(&mut self, records: Vec<DamagedRecord>, cluster: &Cluster, out: &mut Outbox<'_>) {
        for damaged in records {
            self.coordinate(cluster, out, |coordinator, env| coordinator.heal(damaged, env));
        }
    }

    /// Whether this node takes part in anti-entropy now. One that takes no writes can still give what it has,
    /// and remove what it has given up.
    pub(super) fn compares(&self, cluster: &Cluster) -> bool {
        // A joining node has nothing to compare yet, and that must not be mistaken for a finished comparison.
        is_in_place(cluster) && cluster.view.joining != Some(cluster.view.me) && self.replica.answers_reads()
    }

    /// Runs the timers of all parts but `copying`. A node that `stops` neither settles nor compares.
    pub(super) fn tick(&mut self, stops: bool, cluster: &mut Cluster, out: &mut Outbox<'_>) {
        let (config, view) = (&cluster.config, &cluster.view);
        self.coordinate(cluster, out, Coordinator::tick);
        self.replica.tick(out);
        self.handoff.tick(view, out);
        self.handoff.report_delivered(out);
        if !stops && is_in_place(cluster) {
            // A node settles even before it has all its data, so that it learns early which period is
            // settled.
            if self.replica.read_only.is_none() && self.settling.tick_clocks(&mut cluster.clocks, view, out) {
                self.settling.tick(cluster.reached_millis(), config, &mut self.anti_entropy, view, out);
            }
            if self.compares(cluster) {
                self.anti_entropy.tick(view, out);
            }
        }
    }

    /// Finds out whether a copy delays the clients of any member.
    pub(super) fn watch_clients(&mut self, Cluster { view, peers, .. }: &Cluster, now: Duration) {
        let others = || view.others().filter(|node| peers.is_alive(*node));
        let copies = |node| peers.note(node).is_some_and(|note| note.copying.is_some());
        let latency = &mut self.coordinator.client_latency;
        latency.tick(self.copying.rebuild.is_some() || others().any(copies), now);
        let are_delayed =
            latency.is_raised || others().filter_map(|node| peers.note(node)).any(|note| note.delays_clients);
        self.copying.clients = Clients { served: self.replica.served, are_delayed };
    }

    pub(super) fn on_connection_lost(&mut self, address: &Address, cluster: &Cluster, out: &mut Outbox<'_>) {
        self.coordinate(cluster, out, |coordinator, env| coordinator.on_connection_lost(address, env));
        self.handoff.on_connection_lost(address, &cluster.view, out.now.monotonic);
        self.anti_entropy.on_connection_lost(address, &cluster.view);
        if let Some(rebuild) = &mut self.copying.rebuild {
            rebuild.on_connection_lost(address, &cluster.view, out.now.monotonic);
        }
    }

    /// Passes an answer to the component that asked the question.
    pub(super) fn on_answer(&mut self, answer: Message, cluster: &Cluster, out: &mut Outbox<'_>) {
        match (answer.asker(), answer, &mut self.copying.rebuild) {
            (Some(Component::Coordinator), answer, _) => {
                self.coordinate(cluster, out, |coordinator, env| coordinator.on_answer(answer, env));
            }
            (Some(Component::Handoff), Message::WriteAnswer { question, result }, _) => {
                let damaged = |HintKey { target, keyspace, key }| DamagedRecord::new(keyspace, key, target);
                let refused = self.handoff.on_answer(question, result, out);
                self.heal(Vec::from_iter(refused.map(damaged)), cluster, out);
            }
            (Some(Component::Handoff), Message::ForwardAnswer { question, response }, _) => {
                let taken = matches!(response, Response::Written { .. });
                let result = if taken { Ok(()) } else { Err(Refusal::NotReady) };
                self.handoff.on_answer(question, result, out);
            }
            (Some(Component::Formation), Message::ForwardAnswer { question, response }, _) => {
                if let Some(sweep) = &mut self.journals {
                    sweep.on_read(question, &response, out.now.monotonic);
                }
            }
            (Some(Component::Rebuild), Message::PageAnswer { question, ready, result }, Some(rebuild)) => {
                rebuild.on_page(question, ready, result, out.now.monotonic);
            }
            (_, Message::Promised { question, ballot }, Some(rebuild)) => {
                rebuild.on_promised(question, ballot, out)
            }
            (Some(Component::AntiEntropy), answer, _) => {
                let unreadable = self.anti_entropy.on_answer(answer, &cluster.view, out);
                self.heal(unreadable, cluster, out);
            }
            // No component waits for this answer: it is late or invalid.
            _ => {}
        }
    }

    pub(super) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        cluster: &mut Cluster,
        out: &mut Outbox<'_>,
    ) {
        let view = &cluster.view;
        match component_of(ticket.0) {
            Component::Replica => {
                // A copy stored for an absent replica is a hint. Count it now, because a listing of hints
                // that was requested earlier may lack it.
                if let Some(target) = self.replica.stands_in_for(ticket)
                    && !matches!(outcome, StoreOutcome::Failed(_))
                {
                    self.handoff.count_hint(target);
                }
                if let Some((question, outcome)) = self.replica.on_store_outcome(ticket, outcome, view, out) {
                    self.coordinate(cluster, out, |coordinator, env| {
                        coordinator.on_version_result(question, outcome, env)
                    });
                }
            }
            Component::Handoff => {
                if matches!(outcome, StoreOutcome::Hinted { overflowed: true, .. })
                    && let Some(target) = self.handoff.target_of(ticket)
                {
                    self.anti_entropy.prefer(target);
                }
                let unreadable = self.handoff.on_store_outcome(ticket, outcome, view, &cluster.config, out);
                let damaged = |HintKey { keyspace, key, .. }| DamagedRecord::new(keyspace, key, view.me);
                self.heal(unreadable.into_iter().map(damaged).collect(), cluster, out);
            }
            Component::Rebuild => {
                if let Some(rebuild) = &mut self.copying.rebuild {
                    rebuild.on_store_outcome(ticket, &outcome, out.now.monotonic);
                }
            }
            Component::AntiEntropy => {
                let unreadable = self.anti_entropy.on_store_outcome(ticket, outcome, view, out);
                self.heal(unreadable, cluster, out);
            }
            Component::Settling => {
                for target in self.settling.on_store_outcome(ticket, outcome, &mut cluster.clocks, out.now) {
                    self.handoff.expect_hints(target);
                }
                (cluster.view.settled, cluster.view.watermark) = self.settling.settled();
            }
            Component::Coordinator => {
                if let Some(sweep) = &mut self.journals {
                    sweep.on_page(ticket, outcome, view, out.now.monotonic);
                }
            }
            Component::Formation | Component::Marks => {}
        }
    }

    /// Compares the sender's clear digest with this node's. If they differ, one node has missed a clear, so
    /// this node sends all of its own.
    pub(super) fn compare_clear_digest(&mut self, gossip: &Gossip, view: &ClusterView, out: &mut Outbox<'_>) {
        let from = gossip.from.info.id;
        if view.ring.is_some()
            && !view.address_mismatch
            && gossip.clear_digest != self.replica.clear_digest(out)
            && let Some(address) = view.address(from)
            && from != view.me
        {
            self.replica.tell_cleared(address, out);
        }
    }
}

/// Whether this node has its place in a ring, so that it can settle periods and compare data.
fn is_in_place(Cluster { config, view, .. }: &Cluster) -> bool {
    protected!(config, AntiEntropy) && view.ring.is_some() && !view.address_mismatch
}
