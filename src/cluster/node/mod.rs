//! [`Node`]: one member of a cluster. It combines all other modules.
//!
//! [`step`](Node::step) takes one event and adds the resulting effects to a list. Everything from outside
//! arrives in events, so the same events in the same order always have the same effects.
//!
//! The node holds parts. Each part owns its state, and gets what it needs of the others as arguments. The
//! node's own methods only route: this file has events and timers, `messages` has what other nodes send,
//! `stored` has new states and identities, and `operator` has the calls between events.

mod absence;
mod address;
mod cluster;
mod copying;
mod data;
mod departure;
mod forget;
mod forwarded;
mod identity;
mod journals;
mod messages;
mod old_copies;
mod operator;
mod other_states;
mod peers;
mod queue;
mod report;
mod ring_change;
mod stalls;
mod stored;
mod strangers;
#[cfg(test)]
mod tests;
mod time_probes;

pub use report::{MemberStatus, NodeStatus, Problem, Remedy, Severity};

use crate::causality::Shift;
use crate::clocks::Clocks;
use crate::cluster_view::ClusterView;
use crate::component::{Component, component_of};
use crate::config::{NodeConfig, protected};
use crate::coordinator::Coordinator;
use crate::event::{Effect, Event, Moment, Notice};
use crate::formation::{Decisions, Formation, MIN_AGE, OtherStates, StoredState};
use crate::handoff::Handoff;
use crate::id::NodeId;
use crate::message::{Envelope, Message, WantedChange};
use crate::outbox::Sender;
use crate::replica::Replica;
use crate::request::Response;
use crate::settling::Settling;
use crate::state::ClusterState;
use crate::store::{Identity, StoreOutcome};
use absence::Absence;
use address::AddressRequest;
use cluster::Cluster;
use data::Data;
use departure::Departure;
use forwarded::ForwardedWrites;
use identity::OwnIdentity;
use other_states::other_states;
use peers::Peers;
use queue::Queue;
use ring_change::RingChange;
use stalls::{Stalls, Work};
use std::collections::BTreeMap;
use std::time::Duration;
use strangers::Strangers;

/// One member of a cluster.
#[derive(Debug)]
pub struct Node {
    sender: Sender,
    identity: OwnIdentity,
    cluster: Cluster,
    data: Data,
    queue: Queue,
    forwarded: ForwardedWrites,
    departure: Departure,
    ring_change: RingChange,
    stalls: Stalls,
    address_request: AddressRequest,
    strangers: Strangers,
    /// When the timers were last checked.
    ticked_at: Duration,
    /// Effects from before the first event.
    initial_effects: Vec<Effect>,
}

/// The shortest time between two checks of the timers.
const TICK_PAUSE: Duration = Duration::from_millis(1);

impl Node {
    /// Creates a node for a store with this identity. Three arguments come from the store: `kept` is the
    /// cluster state, `hints` is the number of hints for each target, and `marks` is the last known mark of
    /// each member. A mark is a number that grows with each write to a store.
    ///
    /// `kept` is the result of [`crate::formation::kept`]. It is ignored if its cluster differs from the
    /// identity's, which happens when a crash interrupts a join.
    pub fn new(
        config: NodeConfig,
        identity: Identity,
        kept: Option<StoredState>,
        hints: BTreeMap<NodeId, u64>,
        mut marks: Vec<(NodeId, u64)>,
        seed: u64,
        now: Moment,
    ) -> Node {
        let kept = kept.filter(|(state, _)| state.cluster == identity.cluster && identity.cluster != 0);
        let (state, confirmed) = kept.map_or((None, false), |(state, confirmed)| (Some(state), confirmed));
        let mut sender =
            Sender::new(state.as_ref().map_or(0, |s| s.cluster), identity.node, &config.peer_address);
        sender.begin_generation(identity.generation);
        let replica = Replica::new(identity::is_ready(&identity, &config));
        let verify_until = now.monotonic + config.settle_after;
        let shift = marks.iter().find_map(Shift::of_mark).unwrap_or_default();
        marks.retain(|mark| Shift::of_mark(mark).is_none());
        let (handoff, settling) = (Handoff::resumed(hints), Settling::new(shift));
        let mut node = Node {
            sender,
            cluster: Cluster {
                config,
                formation: Formation::new(state, confirmed, &identity, seed),
                peers: Peers { changed_at: now.monotonic, ..Peers::default() },
                absence: Absence::default(),
                clocks: Clocks::new(shift),
                has_warned_of_clock: false,
                view: ClusterView { me: identity.node, ..ClusterView::default() },
            },
            identity: OwnIdentity::new(identity, seed, verify_until),
            data: Data { replica, handoff, settling, ..Data::default() },
            queue: Queue::default(),
            forwarded: ForwardedWrites::default(),
            departure: Departure::default(),
            ring_change: RingChange::default(),
            stalls: Stalls::default(),
            address_request: AddressRequest::default(),
            strangers: Strangers::default(),
            ticked_at: Duration::ZERO,
            initial_effects: Vec::new(),
        };
        let mut initial = Vec::new();
        if let Some(why) = node.identity.missing_state_reason(&node.cluster) {
            node.sender.outbox(now, &mut initial).stop(why);
        }
        let Identity { node: me, generation, cluster, .. } = node.identity.stored;
        if let Some(state) = node.cluster.state().filter(|state| state.cluster == cluster) {
            // The last process may have ended after it stored the state, and before the identity.
            node.identity.adopt_for(state, me, generation, &mut node.sender.outbox(now, &mut initial));
        }
        node.cluster.clocks.walls.read(now);
        node.apply_state(now, &mut initial);
        node.cluster.follow_members(now.monotonic);
        node.cluster.formation.listen_if_alone(&node.identity.stored, &node.cluster.config, now.monotonic);
        if node.cluster.view.members.len() == 1 {
            node.cluster.formation.hold_joins(now.monotonic + MIN_AGE);
        }
        let ignored =
            node.cluster.state().into_iter().flat_map(|state| report::ignored_options(&node.seen(), state));
        initial.extend(ignored.map(|problem| Effect::Notice(Notice::Warning(problem.text))));
        node.initial_effects = initial;
        if let Some(list) = &mut node.cluster.peers.list {
            marks.into_iter().for_each(|(id, number)| list.note_mark(id, number));
        }
        node
    }

    /// Restores the decisions that were stored with the cluster state; see
    /// [`kept_decisions`](crate::formation::kept_decisions). Without them, the node could forget that it has
    /// promised to follow another leader.
    #[must_use]
    pub fn with_decisions(mut self, decisions: Decisions) -> Node {
        self.cluster.formation.set_decisions(decisions);
        self
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.identity.stored.node
    }

    /// Whether this node coordinates no request, neither from a client nor from another node.
    pub fn is_idle(&self) -> bool {
        self.data.coordinator.open() == 0 && self.queue.is_empty()
    }

    /// Handles an event and appends the resulting effects to `effects`.
    pub fn step(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        effects.append(&mut self.initial_effects);
        self.cluster.clocks.walls.read(now);
        let now = self.update_time(now.monotonic);
        if let Some(why) = &self.sender.stopped {
            if let Event::Request { id, .. } = event {
                effects.push(Effect::Respond { id, response: Response::not_ready(why) });
            }
            let why = why.clone();
            std::mem::take(&mut self.queue).reject_all(&why, &mut self.sender.outbox(now, effects));
            // The process of a node that has left keeps running. Its open requests end at their deadlines.
            return self.data.coordinate(
                &self.cluster,
                &mut self.sender.outbox(now, effects),
                Coordinator::tick,
            );
        }
        let concerns_only_requests = self.concerns_only_requests(&event);
        self.handle(now, event, effects);
        self.run_local(now, effects);
        if !concerns_only_requests {
            // The event may have changed what the node knows of the time.
            self.cluster.follow_members(now.monotonic);
            let now = self.update_time(now.monotonic);
            self.tick(now, effects);
            self.run_local(now, effects);
        }
    }

    /// Gives the sender the times of this step. Returns the moment with the time by which expiries are
    /// judged.
    fn update_time(&mut self, at: Duration) -> Moment {
        let clocks = &self.cluster.clocks;
        let (reached, estimate) = (clocks.reached(at), clocks.estimate(at));
        let follows_counters = protected!(self.cluster.config, WrongClocks);
        let write_millis =
            if follows_counters { clocks.write_millis(estimate) } else { estimate.wall_millis };
        self.sender.estimate_millis = estimate.wall_millis;
        self.sender.ahead_millis = write_millis - reached.wall_millis;
        reached
    }

    fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        let (cluster, data, out) = (&mut self.cluster, &mut self.data, &mut self.sender.outbox(now, effects));
        match event {
            Event::Tick => {}
            Event::Request { id, request } => self.queue.client_request(id, request, cluster, data, out),
            Event::Seal => cluster.formation.want_seal(out),
            Event::Recovered => data.replica.recovered(),
            Event::Leave => self.leave(now, effects),
            Event::Forget(node) => self.forget_one(node),
            Event::AllowMove(node) => self.sender.want(WantedChange::AllowMove(node)),
            Event::Replace { member, address } => self.sender.want(WantedChange::Replace { member, address }),
            Event::ChangeKeyspace { name, mode, replicas } => {
                self.sender.want(WantedChange::ChangeKeyspace { name, mode, replicas });
            }
            Event::Repair(keyspace) => data.anti_entropy.repair(keyspace),
            Event::Drain => self.drain(true),
            Event::DrainKeepingCopies => self.drain(false),
            Event::AcceptLoss => {
                cluster.formation.accept_loss();
                data.anti_entropy.inquiries.accept_loss();
                data.copying.rebuild.iter_mut().for_each(|rebuild| rebuild.accept());
            }
            Event::Received(envelope) => self.receive(now, envelope, effects),
            Event::Stored { ticket, outcome } => match component_of(ticket.0) {
                Component::Formation => self.on_stored(now, ticket, outcome, effects),
                Component::Marks => self.identity.on_mark(ticket, &outcome),
                _ => data.on_store_outcome(ticket, outcome, cluster, out),
            },
            Event::Durable { ticket, result } => match (component_of(ticket.0), &mut data.copying.rebuild) {
                (Component::Replica, _) => data.replica.on_durable(ticket, result, out),
                (Component::Marks, _) => self.identity.on_mark_durable(ticket, result.is_ok(), cluster),
                (Component::Rebuild, Some(rebuild)) => {
                    rebuild.on_durable(ticket, result.is_ok(), now.monotonic)
                }
                _ => {}
            },
            Event::PeerLost(address) => {
                cluster.view.connection_lost(&address);
                if cluster.view.members.values().any(|member| member.address == address && member.alive) {
                    cluster.peers.changed_at = now.monotonic;
                }
                data.on_connection_lost(&address, cluster, out);
            }
            Event::PeerFound(address) => {
                if cluster.view.unreachable.remove(&address) {
                    strangers::claim(&address, cluster, out);
                }
            }
        }
    }

    /// Whether `event` belongs to a client request, or to one of the many records that hints, repairs and
    /// rebuilds move. After such an event, the node skips checking its timers.
    fn concerns_only_requests(&self, event: &Event) -> bool {
        match event {
            Event::Request { .. } => self.cluster.formation.is_open(),
            Event::Received(Envelope { message, .. }) => {
                message.is_of_a_request()
                    || match message {
                        Message::WriteAnswer { .. } => true,
                        Message::PageAnswer { .. } => message.asker() == Some(Component::AntiEntropy),
                        _ => false,
                    }
            }
            Event::Stored { outcome: StoreOutcome::Hinted { .. }, .. } => true,
            Event::Stored { ticket, outcome: StoreOutcome::Page(_) }
                if component_of(ticket.0) == Component::AntiEntropy =>
            {
                true
            }
            Event::Stored { ticket, .. } | Event::Durable { ticket, .. } => {
                component_of(ticket.0) == Component::Replica
                    || self
                        .data
                        .copying
                        .rebuild
                        .as_ref()
                        .is_some_and(|rebuild| rebuild.is_within_load(*ticket))
            }
            _ => false,
        }
    }

    /// Handles the messages that this node sent to itself.
    fn run_local(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        while let Some(message) = self.sender.local.pop_front() {
            self.dispatch(now, self.id(), self.sender.reply_to.clone(), message, effects);
        }
    }

    /// When the next [`Event::Tick`] is due, on the monotonic clock.
    pub fn next_wake(&self, now: Moment) -> Duration {
        let (Node { cluster, data, identity, .. }, at) = (self, now.monotonic);
        let latest = at + Duration::from_millis(500);
        if self.sender.stopped.is_some() {
            let queued = (!self.queue.is_empty()).then_some(at);
            return queued
                .or(data.coordinator.next_timer())
                .map_or(latest, |timer| timer.clamp(at + TICK_PAUSE, latest));
        }
        if let Some(timer) = cluster.formation.listening_timer() {
            return timer.max(at).max(self.ticked_at + TICK_PAUSE);
        }
        let copies = !identity.is_adopting() && !cluster.view.address_mismatch;
        let timers = [
            data.coordinator.next_timer(),
            cluster.formation.next_timer(),
            cluster.clocks.walls.next_timer(),
            data.handoff.next_timer(&cluster.view),
            data.copying.rebuild.as_ref().filter(|_| copies).and_then(|copy| copy.next_timer(&cluster.view)),
            cluster.peers.list.as_ref().map(|list| at + list.next_wake(at)),
            self.queue.next_timer(),
            data.journals.as_ref().and_then(|sweep| sweep.next_timer()),
            (!data.replica.identity_verified).then_some(identity.verify_until),
            data.replica.has_steps().then_some(at),
            (!self.departure.stops && data.compares(cluster)).then(|| data.anti_entropy.next_timer()),
        ];
        let wake = timers.into_iter().flatten().fold(latest, Duration::min).max(at);
        // A timer may stay due after it was handled. Pause briefly, to avoid a busy loop.
        wake.max(self.ticked_at + TICK_PAUSE)
    }

    fn tick(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let at = now.monotonic;
        self.ticked_at = at;
        self.cluster.log_waiting(&mut self.sender.outbox(now, effects));
        if self.strangers.is_dissolving() || self.tick_listening(now, effects) {
            return;
        }
        self.tick_gossip(now, effects);
        let Node { identity, cluster, data, departure, ring_change, stalls, .. } = self;
        let out = &mut self.sender.outbox(now, effects);
        identity.verify(cluster, &mut data.replica, out);
        identity.tick_marks(cluster, &data.replica, out);
        cluster.tick(out);
        let mine = cluster.my_info(&identity.stored, data.replica.ready);
        self.address_request.tick(&mine, cluster, out);
        cluster.view.retires = departure.retires(cluster);
        ring_change.tick_agreement(cluster, data);
        ring_change.tick_comparison(cluster, data, out);
        stalls.tick(cluster, data, departure.draining, at);
        let others = |state: &ClusterState| {
            let (vote, absent) =
                (cluster.vote(&identity.stored), cluster.absence.for_leader(state, &cluster.view.absent));
            let mut known =
                other_states(state, &cluster.view, &cluster.peers, vote, identity.stored.actor, absent);
            known.has_moved &= ring_change.has_done_its_part(cluster, data, departure);
            known.is_held_up = cluster.absence.has_long_down() || stalls.has(Work::Change);
            known
        };
        let known = cluster.state().map_or_else(OtherStates::default, others);
        cluster.formation.tick(&mine, &cluster.config, &known, out);
        data.tick(departure.stops, cluster, out);
        data.watch_clients(cluster, at);
        if !identity.is_adopting() && data.copying.tick_whole(cluster, &data.replica, &mut data.settling, out)
        {
            identity.on_rebuilt(out);
        }
        data.copying.tick_repair(cluster, &data.replica, &mut data.anti_entropy, out);
        data.copying.tick_gained(cluster, &data.replica, out);
        data.copying.measure(at);
        self.queue.tick(cluster, data, out);
        self.forwarded.forget_old(at);
    }
}
