//! Hinted handoff: records which writes an absent replica missed, and delivers them when it returns.
//!
//! If this node is itself a replica of the key, the hint is only a marker: it names the key and the absent
//! replica (the *target*). The node sends its current record later, so the target receives only the latest
//! state. A fallback is not a replica of the key, so it stores the whole sibling set.
//!
//! Hints are stored in the engine, and their number is bounded. A fallback's copy counts as an
//! acknowledgement only at level ANY, and at level ONE if the request is sloppy. Hints are listed and sent in
//! batches, as long as their [`Window`] has room.
//!
//! A hint may outlast a change of the ring; see [`route`].
//!
//! No timeout tells a lost hint from a long value on a slow link, or from a slow disk. So an overdue hint is
//! followed by a *probe*: an empty write, which queues behind it on both. Only if that is answered first are
//! the hints sent again.

use crate::causality::{Sibling, SiblingSet};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::config::{NodeConfig, protected};
use crate::event::{Notice, Ticket};
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::request::{Level, Operation, Request};
use crate::store::{Change, Copy, Hint, HintKey, KeyspaceId, StoreFailure, StoreOperation, StoreOutcome};
use crate::tree::CollectTree;
use crate::window::Window;
use esker::{Durability, Slice};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most hints in a batch.
const BATCH: usize = 512;
/// The bounds on the number of hints that are on their way to one target.
const MIN_SENT: usize = 32;
const MAX_SENT: usize = 4096;
/// The pause before hints are listed again, after the list has ended or something has failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// When an acknowledgement is overdue.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two probes.
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// The hints for one target, and the progress of their delivery.
#[derive(Debug, Default)]
struct Delivery {
    /// The approximate number of hints. It is reset to 0 when a listing from the beginning finds no hints.
    waiting: u64,
    /// The number of hints that were delivered or dropped.
    finished: u64,
    /// Whether a hint may have been added since the current list was requested.
    may_have_more: bool,
    /// The last hint listed. The next batch begins after it.
    after: Option<HintKey>,
    listing: Option<Ticket>,
    /// The epoch in which the list was requested.
    listed_in: u64,
    /// The hints that were sent and not acknowledged, oldest first.
    sent: BTreeMap<QuestionId, SentHint>,
    /// The probe that follows them, and when it is repeated.
    probe: Option<(QuestionId, Duration)>,
    window: Window<MIN_SENT, MAX_SENT>,
    next_try: Duration,
}

#[derive(Debug)]
struct SentHint {
    key: HintKey,
    stamp: u64,
    recipient: NodeId,
    at: Duration,
}

impl Delivery {
    /// The number of hints to list next, if it is worth a batch. A new pass waits for all answers, so that no
    /// hint is sent twice.
    fn next_batch(&self) -> Option<usize> {
        let room = self.window.records().saturating_sub(self.sent.len()).min(BATCH);
        let is_due = self.sent.is_empty() || (self.after.is_some() && room >= MIN_SENT);
        (is_due && self.listing.is_none() && self.probe.is_none()).then_some(room)
    }

    /// When the next probe is due.
    fn probe_at(&self) -> Option<Duration> {
        let oldest = self.sent.values().next()?;
        Some(self.probe.map_or(oldest.at + ANSWER_TIMEOUT, |(_, again)| again))
    }

    fn send_probe(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        let Some(SentHint { key, recipient, .. }) = self.sent.values().next() else { return };
        let Some(to) = view.address(*recipient) else { return self.start_over(out.now.monotonic) };
        let question = self.probe.map_or_else(|| out.question(Component::Handoff), |(question, _)| question);
        out.send(to, Message::known(question, key.keyspace, key.key.clone(), SiblingSet::new(), false));
        self.probe = Some((question, out.now.monotonic + PROBE_EVERY));
    }

    /// Gives up on the hints that were sent, and lists all hints again after a pause.
    fn start_over(&mut self, now: Duration) {
        self.sent.clear();
        self.probe = None;
        self.window = Window::default();
        // A listing in progress may have started in the middle, so it cannot prove that no hints are left.
        self.may_have_more = true;
        (self.after, self.next_try) = (None, now + RETRY_DELAY);
    }
}

/// What happened to hints since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HintTotals {
    /// Hints that did not fit, or could not be stored.
    pub(crate) overflowed: u64,
    /// Hints that were delivered.
    pub(crate) delivered: u64,
}

/// Whether `node` is no longer a member.
fn has_left(node: NodeId, view: &ClusterView) -> bool {
    view.ring.is_some() && !view.members.contains_key(&node)
}

/// What happens with a listed hint.
#[derive(Debug, PartialEq)]
enum Route {
    Send(NodeId, SiblingSet),
    Drop,
    /// It waits for a replica that can take it.
    Keep,
}

/// Decides where a hint goes, now that the ring may have changed.
///
/// A change has carried all records of the old replicas to the new ones. So a marker is void once its holder
/// or its target has given the key up. But a fallback's copy may be the only one of a write. If its target
/// has given the key up, another replica gets it.
fn route(Hint { key: HintKey { target, keyspace, key }, set, copy, .. }: &Hint, view: &ClusterView) -> Route {
    let is_placed = view.ring.is_some() && view.keyspace(*keyspace).is_some();
    let gave_up = |node| has_left(node, view) || is_placed && !view.is_replica(*keyspace, key, node);
    let replicas = || view.replicas(*keyspace, key).ring;
    if gave_up(*target) {
        if copy.is_empty() || !is_placed {
            return Route::Drop;
        }
        let recipient = replicas().into_iter().find(|node| view.is_writable(*node));
        return recipient.map_or(Route::Keep, |node| Route::Send(node, copy.clone()));
    }
    // A target that is giving the key up may have compared its data already.
    if !copy.is_empty() && view.is_moving() && !view.waits_for_hints() && !replicas().contains(target) {
        return Route::Keep;
    }
    match (gave_up(view.me), copy.is_empty()) {
        (false, _) => Route::Send(*target, set.clone()),
        (true, false) => Route::Send(*target, copy.clone()),
        (true, true) => Route::Drop,
    }
}

/// Stores hints and delivers them.
#[derive(Debug, Default)]
pub(crate) struct Handoff {
    targets: BTreeMap<NodeId, Delivery>,
    /// Pending store operations, with the target of their hints.
    tickets: BTreeMap<Ticket, NodeId>,
    /// The pending operations that delete a hint.
    deletions: BTreeSet<Ticket>,
    totals: HintTotals,
}

impl Handoff {
    /// Creates the handoff state at startup. `waiting` is the number of stored hints for each target.
    pub(crate) fn resumed(waiting: BTreeMap<NodeId, u64>) -> Handoff {
        let delivery = |(node, waiting)| (node, Delivery { waiting, ..Delivery::default() });
        Handoff { targets: waiting.into_iter().map(delivery).collect_tree(), ..Handoff::default() }
    }

    /// The number of hints for each target.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (NodeId, u64)> + '_ {
        self.targets
            .iter()
            .filter(|(_, delivery)| delivery.waiting > 0)
            .map(|(node, delivery)| (*node, delivery.waiting))
    }

    /// A number that grows with each hint for `target` that is delivered or dropped.
    pub(crate) fn finished_for(&self, target: NodeId) -> u64 {
        self.targets.get(&target).map_or(0, |delivery| delivery.finished)
    }

    /// The target of the hints that a pending store operation writes, lists or deletes.
    pub(crate) fn target_of(&self, ticket: Ticket) -> Option<NodeId> {
        self.tickets.get(&ticket).copied()
    }

    /// What happened to hints since the node started.
    pub(crate) fn totals(&self) -> HintTotals {
        self.totals
    }

    /// Stores a hint: `target` missed this write, which this node's store has.
    pub(crate) fn store_hint(
        &mut self,
        target: NodeId,
        keyspace: KeyspaceId,
        key: &Slice,
        set: &SiblingSet,
        config: &NodeConfig,
        out: &mut Outbox<'_>,
    ) {
        let (key, wall_millis) = (key.clone(), out.write_millis());
        let operation = if protected!(config, MergedHints) {
            StoreOperation::KeepMarker { target, keyspace, key, wall_millis }
        } else {
            let (set, copy, durability) = (set.clone(), Copy::For(target), Durability::Buffered);
            StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis }
        };
        let ticket = out.store(Component::Handoff, operation);
        self.tickets.insert(ticket, target);
        self.count_hint(target);
    }

    /// Counts a new hint for `target`.
    pub(crate) fn count_hint(&mut self, target: NodeId) {
        let delivery = self.targets.entry(target).or_default();
        delivery.waiting += 1;
        delivery.may_have_more = true;
    }

    /// Records that the store has hints for `target`, in case the approximate count in memory is 0.
    pub(crate) fn expect_hints(&mut self, target: NodeId) {
        if self.targets.get(&target).is_none_or(|delivery| delivery.waiting == 0) {
            self.count_hint(target);
        }
    }

    /// Handles the outcome of a store operation. Returns hints that cannot be sent because this store cannot
    /// read the record of their key.
    pub(crate) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        config: &NodeConfig,
        out: &mut Outbox<'_>,
    ) -> Vec<HintKey> {
        let Some(node) = self.tickets.remove(&ticket) else { return Vec::new() };
        let is_delivered = self.deletions.remove(&ticket);
        // The entry may be missing: it is removed if a listing found no hints while this operation was
        // pending.
        let delivery = self.targets.entry(node).or_default();
        match outcome {
            StoreOutcome::Hinted { waiting, overflowed } => {
                // Operations and their outcomes may be reordered, so `waiting` may be out of date.
                delivery.waiting = waiting.max(1);
                delivery.may_have_more = true;
                delivery.finished += u64::from(is_delivered);
                self.totals.overflowed += u64::from(overflowed);
            }
            StoreOutcome::Hints { hints, unreadable } if delivery.listing == Some(ticket) => {
                delivery.listing = None;
                delivery.may_have_more |= !unreadable.is_empty();
                if hints.is_empty() {
                    // The list is complete. Hints that remain were added later, could not be read, or were
                    // refused.
                    let all = delivery.after.take().is_none();
                    delivery.next_try = out.now.monotonic + RETRY_DELAY;
                    if all && !delivery.may_have_more {
                        delivery.waiting = 0;
                    }
                    return unreadable;
                }
                // In an earlier epoch, this store may have had no record of a key that it stores now.
                if delivery.listed_in == view.epoch {
                    delivery.after = hints.last().map(|hint| hint.key.clone());
                    hints.into_iter().for_each(|hint| self.send(hint, view, config, out));
                }
                return unreadable;
            }
            StoreOutcome::Failed(_) if delivery.listing == Some(ticket) => {
                delivery.listing = None;
                delivery.next_try = out.now.monotonic + RETRY_DELAY;
            }
            // A delivered hint could not be deleted. It will be sent again.
            StoreOutcome::Failed(_) if is_delivered => {}
            StoreOutcome::Failed(_) => {
                // This write stays missing until anti-entropy or a read repairs it.
                delivery.waiting = delivery.waiting.saturating_sub(1);
                self.totals.overflowed += 1;
            }
            _ => {}
        }
        Vec::new()
    }

    fn send(&mut self, hint: Hint, view: &ClusterView, config: &NodeConfig, out: &mut Outbox<'_>) {
        let (route, Hint { key, stamp, .. }) = (route(&hint, view), hint);
        let (recipient, set) = match route {
            Route::Send(recipient, set) => (recipient, set),
            Route::Drop => return self.drop_hint(key.target, key, stamp, out),
            Route::Keep => return,
        };
        let (Some(to), Some(delivery)) = (view.address(recipient), self.targets.get_mut(&key.target)) else {
            return;
        };
        delivery.window.note_record(key.key.len() + set.value_bytes());
        let question = out.question(Component::Handoff);
        let message = if protected!(config, MergedHints) {
            Message::known(question, key.keyspace, key.key.clone(), set, false)
        } else {
            as_new_write(question, &key, &set, view)
        };
        delivery.sent.insert(question, SentHint { key, stamp, recipient, at: out.now.monotonic });
        out.send(to, message);
    }

    fn drop_hint(&mut self, target: NodeId, hint: HintKey, stamp: u64, out: &mut Outbox<'_>) {
        let ticket = out.store(Component::Handoff, StoreOperation::DropHint { hint, stamp });
        self.tickets.insert(ticket, target);
        self.deletions.insert(ticket);
    }

    /// Handles the target's answer to a hint. Returns the hint if the target cannot read its record of the
    /// key.
    pub(crate) fn on_answer(
        &mut self,
        question: QuestionId,
        result: Result<(), Refusal>,
        out: &mut Outbox<'_>,
    ) -> Option<HintKey> {
        let is_probed = |delivery: &&mut Delivery| delivery.probe.is_some_and(|(probe, _)| probe == question);
        if let Some(delivery) = self.targets.values_mut().find(is_probed) {
            delivery.start_over(out.now.monotonic);
            return None;
        }
        let found = self.targets.iter_mut().find(|(_, delivery)| delivery.sent.contains_key(&question));
        let (&node, delivery) = found?;
        let SentHint { key: hint, stamp, at, .. } = delivery.sent.remove(&question)?;
        if delivery.sent.is_empty() {
            delivery.probe = None;
        }
        match result {
            Ok(()) => {
                delivery.window.note_answer(1, out.now.monotonic.saturating_sub(at));
                self.totals.delivered += 1;
                self.drop_hint(node, hint, stamp, out);
            }
            Err(refusal) => {
                delivery.window = Window::default();
                delivery.next_try = out.now.monotonic + RETRY_DELAY;
                let is_unreadable = matches!(refusal, Refusal::Store(StoreFailure::Unreadable(_)));
                return is_unreadable.then_some(hint);
            }
        }
        None
    }

    /// Marks the hints that were sent to this address for another delivery.
    pub(crate) fn on_connection_lost(&mut self, address: &Address, view: &ClusterView, now: Duration) {
        for (node, delivery) in &mut self.targets {
            if view.address(*node) == Some(address) {
                delivery.start_over(now);
            }
        }
    }

    /// Starts the next batch for each target that can take it.
    pub(crate) fn tick(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        let now = out.now.monotonic;
        for (&node, delivery) in &mut self.targets {
            if delivery.probe_at().is_some_and(|at| now >= at) {
                delivery.send_probe(view, out);
            }
            let Some(limit) = delivery.next_batch() else { continue };
            let takes_hints = has_left(node, view) || (view.is_writable(node) && node != view.me);
            if delivery.waiting == 0 || now < delivery.next_try || !takes_hints {
                continue;
            }
            let operation = StoreOperation::Hints { target: node, after: delivery.after.clone(), limit };
            let ticket = out.store(Component::Handoff, operation);
            delivery.listing = Some(ticket);
            delivery.listed_in = view.epoch;
            delivery.may_have_more = false;
            self.tickets.insert(ticket, node);
        }
    }

    /// When the next timer is due.
    pub(crate) fn next_timer(&self, view: &ClusterView) -> Option<Duration> {
        let open =
            self.targets.iter().filter(|(node, delivery)| delivery.waiting > 0 && view.is_writable(**node));
        // No timer is needed while the store lists hints: the result arrives as an event.
        let timers =
            |delivery: &Delivery| [delivery.probe_at(), delivery.next_batch().map(|_| delivery.next_try)];
        open.flat_map(|(_, delivery)| timers(delivery)).flatten().min()
    }

    /// Logs each target whose hints have all been delivered, and removes its entry so that it is logged only
    /// once.
    pub(crate) fn report_delivered(&mut self, out: &mut Outbox<'_>) {
        self.targets.retain(|node, delivery| {
            let done = delivery.waiting == 0 && delivery.sent.is_empty() && delivery.listing.is_none();
            if done {
                out.notice(Notice::Info(format!("node {node} has everything that was kept for it")));
            }
            !done
        });
    }
}

/// Delivers a hint as a new write, as a store without causality would. Tests use it to show that this loses
/// data.
fn as_new_write(question: QuestionId, hint: &HintKey, set: &SiblingSet, view: &ClusterView) -> Message {
    let change = match set.newest().and_then(Sibling::bytes) {
        Some(value) => Change::Put { value: value.clone(), expires_at: None },
        None => Change::Delete,
    };
    let request = Request {
        keyspace: hint.keyspace,
        operation: Operation::Write { key: hint.key.clone(), change, context: None },
        level: Level::One,
        sloppy: false,
        durability: Durability::Synced,
        timeout: ANSWER_TIMEOUT,
    };
    Message::Forward {
        question,
        life: view.generation(hint.target).unwrap_or_default(),
        request: Box::new(request),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Actor, ConflictMode, Dot, VectorClock};
    use crate::cluster_view::MemberView;
    use crate::ring::{Ring, RingMember};
    use crate::store::KeyspaceDefinition;

    /// The view of node 3 while node `owner` has the only copy of all keys.
    fn view(owner: u64) -> ClusterView {
        let entry = |node: u64| MemberView {
            address: format!("host-{node}:7000").as_str().into(),
            dc: "dc1".to_owned(),
            generation: None,
            epoch: None,
            alive: true,
            ready: true,
            writable: true,
            empty: false,
            periods: None,
        };
        let owner = RingMember { id: NodeId(owner), weight: 1, zone: "z1".to_owned(), dc: "dc1".to_owned() };
        let (name, mode) = ("k".to_owned(), ConflictMode::Causal);
        ClusterView {
            me: NodeId(3),
            members: (1..=3).map(|node| (NodeId(node), entry(node))).collect(),
            ring: Ring::place(16, 1, &[owner], None).ok(),
            keyspaces: vec![KeyspaceDefinition { id: KeyspaceId(0), name, mode, replicas: 1 }],
            ..ClusterView::default()
        }
    }

    #[test]
    fn the_copy_of_a_fallback_waits_while_its_key_moves_and_then_follows_it() {
        let write = Sibling::tombstone(Dot { actor: Actor(1), counter: 1 });
        let copy = SiblingSet::from_parts(VectorClock::new(), vec![write]);
        let key = HintKey { target: NodeId(1), keyspace: KeyspaceId(0), key: "k".into() };
        let hint = Hint { key, stamp: 1, set: copy.clone(), copy: copy.clone() };
        assert_eq!(route(&hint, &view(1)), Route::Send(NodeId(1), copy.clone()));
        assert_eq!(route(&hint, &ClusterView { other_ring: view(1).ring, ..view(2) }), Route::Keep);
        assert_eq!(route(&hint, &view(2)), Route::Send(NodeId(2), copy));

        // Node 3 has no record of the key any more, but its watermark would say that all old values are gone.
        let marker = Hint { copy: SiblingSet::new(), ..hint };
        assert_eq!(route(&marker, &view(1)), Route::Drop);
    }
}
