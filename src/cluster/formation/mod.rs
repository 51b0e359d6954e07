//! Formation: how nodes become a cluster, and how they agree on its state.
//!
//! A new node without `join` starts a cluster and is its founder. Other nodes ask to join. If all nodes have
//! the same `join` list, one of them starts the cluster; see `bootstrap`.
//!
//! Only one member, the *leader*, creates the next [`ClusterState`]. The founder leads until another member
//! has to take over; see `leadership`. The leader makes one change at a time, and makes each change durable
//! before announcing it. So all members see the same history.
//!
//! ```text
//!   no cluster ─┬─ without `join`: start a cluster ──► member ── first write: the founder places the ring ──► sealed
//!               └─ ask to join ── the founder accepts ──►┘                                                     │
//!                                                              a majority has stored it: requests are taken ◄──┘
//! ```
//! The first write *seals* the ring: the founder assigns the partitions to the current members. Nodes accept
//! requests once a majority of the members has stored this state, so that the state survives the loss of any
//! minority. A node that joins a sealed ring copies the data first; see `growth`.
//!
//! Once the ring is sealed, a node that lost its data directory and returns at its old address gets its old
//! identity back. Before the ring is sealed, only the founder gets its identity back. A node that returns
//! with its directory at another address asks the leader to record this address.

mod address_changes;
mod bootstrap;
mod descent;
mod growth;
mod join;
mod kept;
mod leadership;
mod listening;
mod lost;
mod next_epoch;
mod other_states;
mod plan;
mod resizing;
mod room;
mod shrinking;
mod spared;
mod state_change;

pub(crate) use join::{Heard, MIN_AGE};
pub(crate) use kept::StoredState;
pub use kept::{Decisions, Promise, keep, kept, kept_decisions};
pub(crate) use leadership::is_successor;
pub(crate) use other_states::OtherStates;
pub use plan::{BYTES_PER_SECOND, NodePlan, PartitionSizes, Plan, Proposal, partition_sizes};
pub use room::Growth;
pub(crate) use spared::spared;

use crate::component::Component;
use crate::config::NodeConfig;
use crate::event::{Notice, Ticket};
use crate::id::{Address, NodeId};
use crate::membership::{MemberInfo, Vote};
use crate::message::{JoinAnswer, Message};
use crate::outbox::Outbox;
use crate::request::majority;
use crate::state::ClusterState;
use crate::store::{Identity, KeyspaceId, StoreFailure, StoreOperation, StoreOutcome};
use crate::tree::CollectTree;
use address_changes::AddressChanges;
use bootstrap::Bootstrap;
use growth::Blocked;
use kept::keep_with;
use leadership::{Leadership, TERM};
use listening::Listening;
use next_epoch::next_epoch;
use state_change::{StateChange, digest_of, first_state};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The keyspace that every cluster has.
pub const DEFAULT_KEYSPACE: KeyspaceId = KeyspaceId(0);

/// The interval at which unanswered messages are repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// A request to join, or to record an address, expires if it is not repeated for this long. Its sender has
/// given up, has become a member, or has found another cluster.
const REQUEST_EXPIRY: Duration = Duration::from_secs(3);

/// What changed when a cluster state became durable.
#[derive(Debug)]
pub(crate) enum StateUpdate {
    /// The node has a new state.
    Changed,
    /// The node has a new state, and is a member under this identity.
    Joined { you: NodeId, generation: u64 },
}

/// The pause after the store has refused a state.
const STORE_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A change whose new state is being stored.
#[derive(Debug)]
struct PendingChange {
    ticket: Ticket,
    /// What the store was asked to do, and when to ask again if it took no writes.
    operation: StoreOperation,
    retry_at: Option<Duration>,
    change: StateChange,
    /// The state after the change.
    state: ClusterState,
    /// The node's promise after the change.
    promise: Promise,
    /// The [losses](Leadership::forget) before the change.
    losses: u32,
}

/// Creates, stores and spreads the cluster state.
#[derive(Debug, Default)]
pub(crate) struct Formation {
    state: Option<ClusterState>,
    /// Whether a majority of the members is known to have the sealed ring.
    confirmed: bool,
    queue: VecDeque<StateChange>,
    pending: Option<PendingChange>,
    /// Members that have stored the current state, or a later one of the same [term](leadership).
    stored_by: BTreeSet<NodeId>,
    /// Those of them that know their promises. Another one may have promised a new leader to reject this
    /// state.
    accepted_by: BTreeSet<NodeId>,
    /// Whether this node's vote was [lost](Vote::Lost) at the last tick.
    had_lost_vote: bool,
    /// New keyspaces whose definition a majority may not have stored yet. They cannot be used until a
    /// majority has, because a new leader might not know them.
    undecided: BTreeSet<KeyspaceId>,
    /// The id and the generation that this joining node takes when the state is durable.
    assigned: Option<(NodeId, u64)>,
    next_try: Duration,
    /// Whether a request waits for the sealed ring.
    seal_wanted: bool,
    has_contacted: bool,
    /// When this node founded the cluster, if it did so in the current run of its process.
    founded_at: Option<Duration>,
    /// See [`hold_joins`](Formation::hold_joins).
    joins_from: Duration,
    /// Why this node takes no new member, if its driver says so.
    pub(crate) refusal: Option<String>,
    blocked: Blocked,
    leadership: Leadership,
    /// Whether all queued changes must wait for news from other members.
    waits_for_members: bool,
    /// The digest of the state.
    digest: u64,
    seed: u64,
    /// Other nodes that belong to no cluster yet.
    bootstrap: Bootstrap,
    listening: Option<Listening>,
    /// The epoch of the last state that this node has refused from each address.
    rivals: BTreeMap<Address, u64>,
    /// The nodes that asked to join while this node led, by peer address, with the time of their last
    /// request.
    asking: BTreeMap<String, Duration>,
    /// For a member: the last node that has asked to join from its address, and when it first did.
    returning: BTreeMap<NodeId, (NodeId, Duration)>,
    address_changes: AddressChanges,
    address_changes_at: Duration,
    /// The members whose new address can be recorded, with that address.
    moved: Vec<(NodeId, String)>,
}

impl Formation {
    pub(crate) fn new(
        state: Option<ClusterState>,
        confirmed: bool,
        identity: &Identity,
        seed: u64,
    ) -> Formation {
        Formation {
            confirmed,
            // Without a cluster state, the node contacts the join addresses anyway.
            has_contacted: state.is_none(),
            leadership: Leadership::new(!identity.ready && !identity.alone),
            digest: state.as_ref().map_or(0, digest_of),
            state,
            seed,
            bootstrap: Bootstrap::new(!identity.alone),
            ..Formation::default()
        }
    }

    pub(crate) fn state(&self) -> Option<&ClusterState> {
        self.state.as_ref()
    }

    /// The epoch of the state. 0 without one.
    pub(crate) fn epoch(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.epoch)
    }

    /// Whether client requests are taken: the ring is sealed and a majority is known to have it.
    pub(crate) fn is_open(&self) -> bool {
        self.confirmed && self.is_sealed()
    }

    /// Whether this node knows the ring to be sealed.
    pub(crate) fn is_sealed(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.ring.is_some())
    }

    /// The digest of the cluster state. Nodes with the same epoch must have the same digest.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether this node must skip an epoch number. That is the case if it leads, may have lost an epoch that
    /// it published, and cannot begin a new [term](leadership). A new term needs promises from other members.
    /// Promises are unavailable in two cases: the cluster has no data yet, or most members are restarting
    /// from copied directories on other machines.
    fn must_skip_epoch(&self, me: NodeId) -> bool {
        let is_alone = !self.is_sealed() || self.address_changes.all_move();
        self.leadership.promise.is_forgetful && is_alone && self.is_founder(me)
    }

    /// Records that the data directory turned out to be an older copy. The node may have lost epochs and
    /// promises.
    pub(crate) fn set_directory_lost(&mut self) {
        self.leadership.forget();
    }

    /// When this node founded its cluster, if it did so in the current run of its process.
    pub(crate) fn founded_at(&self) -> Option<Duration> {
        self.founded_at
    }

    /// Whether no state is being stored, or waits to be.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_none() && self.queue.is_empty()
    }

    /// Asks for the ring to be sealed, because a request waits for it.
    pub(crate) fn want_seal(&mut self, out: &mut Outbox<'_>) {
        if !self.seal_wanted {
            self.seal_wanted = true;
            self.next_try = out.now.monotonic;
        }
        if self.is_founder(out.sender.me)
            && !self.is_sealed()
            && !self.is_pending(|c| matches!(c, StateChange::Seal))
        {
            self.queue.push_back(StateChange::Seal);
        }
    }

    fn is_pending(&self, is_it: impl Fn(&StateChange) -> bool) -> bool {
        self.queue.iter().any(&is_it) || self.pending.as_ref().is_some_and(|pending| is_it(&pending.change))
    }

    fn is_founder(&self, me: NodeId) -> bool {
        self.state.as_ref().is_some_and(|state| state.founder == me)
    }

    /// Handles the cluster state of another node.
    pub(crate) fn on_state(&mut self, theirs: ClusterState) {
        let newer =
            self.state.as_ref().is_some_and(|s| s.cluster == theirs.cluster && s.epoch < theirs.epoch);
        if newer
            && !self
                .is_pending(|c| matches!(c, StateChange::Adopt { state, .. } if state.epoch >= theirs.epoch))
        {
            self.queue.push_back(StateChange::Adopt { state: Box::new(theirs), joined: false });
        }
    }

    /// Records that a member has stored the state of this epoch.
    pub(crate) fn on_stored_by(&mut self, node: NodeId, epoch: u64, knows_promises: bool) {
        let Some(state) = &self.state else { return };
        let is_voter = state.voters().any(|voter| voter == node);
        if state.ring.is_some() && is_successor(state.epoch, epoch) && is_voter {
            self.stored_by.insert(node);
            if knows_promises || self.address_changes.all_move() {
                self.accepted_by.insert(node);
            }
            self.confirm();
        }
    }

    /// Records that a member with the state of this epoch knows all its keyspaces to be decided. They may be
    /// old, and the majority that has accepted them out of reach.
    pub(crate) fn on_keyspaces_decided(&mut self, epoch: u64) {
        if epoch == self.epoch() && !self.undecided.is_empty() {
            self.undecided.clear();
            self.queue.push_back(StateChange::Confirm);
        }
    }

    fn knows_promises(&self) -> bool {
        !self.had_lost_vote && !self.leadership.promise.is_forgetful
    }

    /// Tells others what this node has stored. They count it as accepted, so a node that may have forgotten
    /// promises names no epoch.
    pub(crate) fn state_kept(&self) -> Message {
        Message::StateKept { epoch: if self.knows_promises() { self.epoch() } else { 0 } }
    }

    fn voter_count(&self) -> usize {
        self.state.as_ref().map_or(0, |state| state.voters().count())
    }

    /// Whether every later leader will know the current state: a majority has accepted it, or all voters have
    /// it.
    pub(crate) fn is_state_decided(&self) -> bool {
        let voters = self.voter_count();
        self.is_sealed() && (self.accepted_by.len() >= majority(voters) || self.stored_by.len() == voters)
    }

    /// Marks the sealed ring and the new keyspaces as usable, once enough members have them. Promises do not
    /// matter for the ring, because no state without one can replace it.
    fn confirm(&mut self) {
        let opens = !self.confirmed && self.stored_by.len() >= majority(self.voter_count());
        let decides = !self.undecided.is_empty() && self.is_state_decided();
        if decides {
            self.undecided.clear();
        }
        if opens || decides {
            self.confirmed = true;
            self.queue.push_back(StateChange::Confirm);
        }
    }

    /// Whether a majority has stored the definition of a keyspace, so that it can be used.
    pub(crate) fn is_decided(&self, keyspace: KeyspaceId) -> bool {
        !self.undecided.contains(&keyspace)
    }

    /// The keyspaces that cannot be used yet.
    pub(crate) fn undecided(&self) -> &BTreeSet<KeyspaceId> {
        &self.undecided
    }

    /// Begins the next change, and repeats unanswered messages.
    pub(crate) fn tick(
        &mut self,
        mine: &MemberInfo,
        config: &NodeConfig,
        known: &OtherStates,
        out: &mut Outbox<'_>,
    ) {
        let me = mine.id;
        self.had_lost_vote = known.vote == Vote::Lost;
        if let Some(pending) = &mut self.pending
            && pending.retry_at.take_if(|at| out.now.monotonic >= *at).is_some()
        {
            pending.ticket = out.store(Component::Formation, pending.operation.clone());
        }
        if self.is_sealed() && self.pending.is_none() && !self.accepted_by.contains(&me) {
            // This node counts as having stored its state: a state is used only once it is durable, even one
            // loaded after a restart.
            self.on_stored_by(me, self.epoch(), self.knows_promises());
        }
        self.contact_join_addresses(mine, config, out);
        if self.state.is_none() && self.is_idle() {
            self.start_or_join(mine, config, out);
        }
        // This may find that all members have moved. The skip must then precede their new addresses.
        self.tick_address_changes(me, config, out);
        if self.must_skip_epoch(me) && !self.is_pending(|change| matches!(change, StateChange::SkipEpoch)) {
            self.queue.push_front(StateChange::SkipEpoch);
        }
        self.tick_leadership(me, known, out);
        if self.acts(me) && self.is_sealed() {
            self.queue_ring_change(known);
        }
        while self.pending.is_none() {
            let may_create = self.leads(me, known.vote)
                && self.may_create_epoch(known)
                && (!known.address_mismatch || self.is_moving(me));
            let next = self.queue.iter().position(|change| may_create || !change.creates_epoch());
            self.waits_for_members = next.is_none() && !self.queue.is_empty();
            let Some(change) = next.and_then(|at| self.queue.remove(at)) else { break };
            self.store_change(change, mine, config, known, out);
        }
        if out.now.monotonic >= self.next_try {
            self.repeat_messages(me, out);
        }
    }

    /// Resends the state with the sealed ring until a majority has stored it. If the ring is not sealed yet
    /// and a request is waiting, asks the leader to seal it.
    fn repeat_messages(&mut self, me: NodeId, out: &mut Outbox<'_>) {
        if self.is_sealed() && !self.confirmed {
            self.next_try = out.now.monotonic + RETRY_INTERVAL;
            self.broadcast(me, out);
        } else if self.seal_wanted && !self.is_sealed() && self.state.is_some() {
            self.next_try = out.now.monotonic + RETRY_INTERVAL;
            match self.acting_address(me) {
                Some(leader) => out.send(&leader, Message::SealWanted),
                None => self.want_seal(out),
            }
        }
    }

    /// Whether this node may create the next epoch. It must be sure that it knows the latest one.
    ///
    /// The node waits until a majority has stored the latest epoch. So at most one epoch is ever known to
    /// less than a majority. The process that started the cluster skips this wait until the ring is sealed.
    ///
    /// If the node lost its directory and [must skip an epoch](Self::must_skip_epoch), any minority may know
    /// the lost epoch. The node therefore needs epoch reports that members sent after they learned of the
    /// loss. It waits until every majority contains a member that sent such a report.
    fn may_create_epoch(&self, others: &OtherStates) -> bool {
        let voters = self.voter_count();
        let Some(state) = self.state.as_ref().filter(|_| voters > 1) else { return true };
        if others.has_later {
            false
        } else if self.leadership.promise.is_forgetful {
            others.stored_since_loss >= (voters - majority(voters) + 1).min(voters - 1)
        } else {
            let stored = if self.address_changes.all_move() { others.stored_by_any } else { others.stored };
            (self.founded_at.is_some() && state.ring.is_none()) || stored + 1 >= majority(voters)
        }
    }

    /// Sends one join request to each `join` address that is not a member of this node's cluster. If such an
    /// address belongs to another cluster, it refuses; see `node/strangers.rs`.
    fn contact_join_addresses(&mut self, mine: &MemberInfo, config: &NodeConfig, out: &mut Outbox<'_>) {
        let Some(state) = self.state.as_ref().filter(|_| !self.has_contacted) else { return };
        self.has_contacted = true;
        let is_member = |address: &str| state.members.iter().any(|member| member.peer_address == address);
        for address in config.join.iter().filter(|address| !is_member(address) && **address != mine.peer) {
            out.send(&Address::from(address.as_str()), Message::Join(Box::new(mine.clone())));
        }
    }

    /// When the next timer is due.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        // No timer is needed while the store works: its outcome arrives as an event.
        let can_begin_change = self.pending.is_none()
            && (self.state.is_none() || !(self.queue.is_empty() || self.waits_for_members));
        let asks_again = self.state.is_some()
            && ((self.is_sealed() && !self.confirmed) || (self.seal_wanted && !self.is_sealed()));
        (can_begin_change || asks_again).then_some(self.next_try)
    }

    /// Sends the state to all members, and tells them that this node has stored it.
    fn broadcast(&self, me: NodeId, out: &mut Outbox<'_>) {
        let Some(state) = &self.state else { return };
        for member in state.members.iter().filter(|member| member.id != me) {
            let address = Address::from(member.peer_address.as_str());
            if !self.stored_by.contains(&member.id) {
                out.send(&address, Message::State(Box::new(state.clone())));
            }
            out.send(&address, self.state_kept());
        }
    }

    /// Applies `change`, and starts writing the resulting state to the store.
    fn store_change(
        &mut self,
        change: StateChange,
        mine: &MemberInfo,
        config: &NodeConfig,
        known: &OtherStates,
        out: &mut Outbox<'_>,
    ) {
        let Some(next) = self.next_state(&change, mine, config, known, out) else {
            return self.blocked.note(&change, self.epoch(), known);
        };
        let promise = self.promise_after(&change, mine);
        let undecided = self.undecided_in(&next, promise).len().min(usize::from(u8::MAX)) as u8;
        let bytes = keep_with(&next, self.confirmed, Decisions { promise, undecided });
        let me = self.assigned.map_or(mine.id, |(node, _)| node);
        let (keyspaces, gained) = (next.keyspaces.clone(), next.gained_since(self.state.as_ref(), me));
        let operation = StoreOperation::KeepClusterState { bytes, keyspaces, gained };
        let ticket = out.store(Component::Formation, operation.clone());
        let losses = self.leadership.losses;
        self.pending =
            Some(PendingChange { ticket, operation, retry_at: None, change, state: next, promise, losses });
    }

    /// The keyspaces of the next state that a majority may not have stored. `promise` is stored with it.
    fn undecided_in(&self, next: &ClusterState, promise: Promise) -> BTreeSet<KeyspaceId> {
        let known = self.state.as_ref().filter(|state| state.ring.is_some());
        // A member that has lost its directory may get its first state from a leader that was replaced. A
        // keyspace has the number of the epoch that defines it.
        let is_first = known.is_none() && next.ring.is_some();
        // The first epoch of a term may carry the last keyspace over from an epoch that no majority has
        // stored. But a new member gets no state before that is decided.
        let joins = !promise.is_forgetful && self.assigned.is_some_and(|(me, _)| next.joining() == Some(me));
        let may_carry = next.epoch.is_multiple_of(TERM) && !joins;
        let last = next.keyspaces.last().map(|keyspace| keyspace.id).filter(|id| *id != DEFAULT_KEYSPACE);
        let doubtful = last.filter(|id| u64::from(id.0) == next.epoch || may_carry);
        let is_undecided = |id: &KeyspaceId| {
            let is_new = known.is_some_and(|state| state.keyspaces.iter().all(|keyspace| keyspace.id != *id));
            is_new || (is_first && doubtful == Some(*id)) || self.undecided.contains(id)
        };
        next.keyspaces.iter().map(|keyspace| keyspace.id).filter(is_undecided).collect_tree()
    }

    /// The state that a change leads to. `None` if the change has no effect.
    fn next_state(
        &self,
        change: &StateChange,
        mine: &MemberInfo,
        config: &NodeConfig,
        known: &OtherStates,
        out: &mut Outbox<'_>,
    ) -> Option<ClusterState> {
        if let StateChange::Found = change {
            return Some(first_state(self.seed, mine.id, mine, config));
        }
        if let StateChange::Adopt { state, .. } = change {
            let is_newer = |mine: &ClusterState| mine.epoch < state.epoch && self.may_accept(state);
            return self.state.as_ref().is_none_or(is_newer).then(|| (**state).clone());
        }
        let state = self.state.as_ref()?;
        let promised = self.leadership.promise.epoch;
        let mut next = match change {
            StateChange::Confirm | StateChange::Promise { to: None, .. } => Some(state.clone()),
            StateChange::Promise { promise, .. } => {
                (promise.epoch > promised.max(state.epoch)).then(|| state.clone())
            }
            StateChange::Lead(next) => {
                return (next.epoch == promised && next.epoch > state.epoch).then(|| (**next).clone());
            }
            StateChange::TakeOver(next) => (next.epoch > promised.max(state.epoch)).then(|| (**next).clone()),
            change => next_epoch(state.clone(), change, known, out),
        }?;
        next.note_departures(state, change);
        Some(next)
    }

    /// Handles the outcome of storing a state.
    pub(crate) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        out: &mut Outbox<'_>,
    ) -> Option<StateUpdate> {
        let pending = self.pending.as_mut().filter(|pending| pending.ticket == ticket)?;
        if matches!(outcome, StoreOutcome::Failed(StoreFailure::ReadOnly(_))) {
            // A full disk may get room. Until then it is like a slow one, and the node still answers reads.
            pending.retry_at = Some(out.now.monotonic + STORE_AGAIN_AFTER);
            return None;
        }
        let me = out.sender.me;
        let PendingChange { change, state, promise, losses, .. } = self.pending.take()?;
        if let StoreOutcome::Failed(failure) = outcome {
            out.notice(Notice::Fatal(format!("the state of the cluster cannot be stored: {failure}")));
            return None;
        }
        if matches!(change, StateChange::Found) {
            self.founded_at = Some(out.now.monotonic);
            self.hold_joins(out.now.monotonic + MIN_AGE);
        }
        self.on_promise_stored(promise, losses);
        self.digest = digest_of(&state);
        let sealed_now = state.ring.is_some() && !self.is_sealed();
        self.address_changes.drop_done(&state);
        self.undecided = self.undecided_in(&state, promise);
        if self.state.as_ref().is_none_or(|before| before.epoch != state.epoch) {
            self.stored_by.clear();
            self.accepted_by.clear();
            self.leadership.recalled.clear();
            let is_adopted = matches!(change, StateChange::Adopt { .. });
            self.leadership.has_term = !is_adopted && losses == self.leadership.losses;
            self.listening.take_if(|_| is_adopted);
        }
        self.state = Some(state.clone());
        if sealed_now {
            let (epoch, count) = (state.epoch, state.members.len());
            let word = if count == 1 { "member" } else { "members" };
            out.notice(Notice::Info(format!("the ring is sealed at epoch {epoch} with {count} {word}")));
        }
        match change {
            StateChange::Confirm => return None,
            StateChange::Promise { to, .. } => {
                let (node, address) = to?;
                self.grant(node, &address, me, out);
                return None;
            }
            StateChange::Adopt { joined: true, .. } => {
                return self.assigned.take().map(|(you, generation)| StateUpdate::Joined { you, generation });
            }
            // In a cluster with data, the joining node gets its answer only when it asks again; see `join`.
            StateChange::Join { info, reply_to } if state.ring.is_none() => {
                let (you, generation) = (info.id, info.generation);
                let answer = JoinAnswer { you, generation, state: state.clone() };
                out.send(&reply_to, Message::Joined(Ok(Box::new(answer))));
            }
            StateChange::SetAddresses(addresses) => {
                // Send the state directly, because gossip does not reach the new addresses yet.
                for (_, address) in addresses {
                    out.send(&Address::from(address.as_str()), Message::State(Box::new(state.clone())));
                }
            }
            _ => {}
        }
        self.on_stored_by(me, state.epoch, self.knows_promises());
        self.broadcast(me, out);
        Some(StateUpdate::Changed)
    }
}

#[cfg(test)]
mod tests {
    use super::shrinking::tests::state;
    use super::*;
    use crate::store::KeyspaceDefinition;

    #[test]
    fn a_first_state_may_carry_an_undecided_keyspace_into_a_new_term() {
        let undecided = |state: &ClusterState| {
            Vec::from_iter(Formation::default().undecided_in(state, Promise::default()))
        };
        for (epoch, is_undecided) in [(7, true), (8, false), (TERM, true), (TERM + 1, false)] {
            let mut first = ClusterState { epoch, ..state(5) };
            assert_eq!(undecided(&first), [], "every cluster has the default keyspace");
            for id in [6, 7].map(KeyspaceId) {
                let name = format!("keyspace-{id}");
                first.keyspaces.push(KeyspaceDefinition { id, name, ..first.keyspaces[0].clone() });
            }
            assert_eq!(undecided(&first), Vec::from_iter(is_undecided.then_some(KeyspaceId(7))), "{epoch}");
        }
    }

    #[test]
    fn a_new_member_doubts_no_old_keyspace_unless_it_has_lost_its_directory() {
        let mut first = ClusterState { epoch: TERM, ring: state(4).ring, ..state(5) };
        let (id, name) = (KeyspaceId(7), "old".to_owned());
        first.keyspaces.push(KeyspaceDefinition { id, name, ..first.keyspaces[0].clone() });
        let joiner = Formation { assigned: Some((NodeId(5), 1)), ..Formation::default() };
        for is_forgetful in [false, true] {
            let undecided = joiner.undecided_in(&first, Promise { epoch: 0, is_forgetful });
            assert_eq!(undecided.contains(&id), is_forgetful);
        }
    }
}
