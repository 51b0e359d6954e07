//! Anti-entropy: finds the keys in which this store differs from other replicas, and exchanges them.
//!
//! A *round* compares each keyspace with each other replica. A comparison covers the leaves (small ranges of
//! keys) that both replicas store. It begins with the digests of 16 large ranges, and subdivides only the
//! ranges that differ, down to single leaves. If nothing differs, it reads no records and sends a few bytes.
//!
//! A write reaches the replicas at slightly different times, so digests also differ when nothing is missing.
//! But a digest is a sum over writes. So if a replica really lacks a write, the two digests differ by the
//! same amount in each round, even while other writes arrive.
//!
//! To *examine* a leaf, both replicas list its keys. Keys that differ are sent, fetched, or both, and each
//! side joins what it gets. A node examines a leaf in three cases:
//!
//! - The leaf differs by the same amount in two consecutive rounds, and the other node did not examine it in
//!   between.
//! - The leaf differs in `MAX_ROUNDS` consecutive rounds.
//! - The leaf differs during a repair that an operator requested, or before a change of the ring ends.
//!
//! If the lists are equal, one of the digests may be wrong, for example after damage. This node then computes
//! its digest from the records again. The other node does the same when it examines the leaf itself.
//!
//! | file | holds |
//! |---|---|
//! | `mod` | rounds |
//! | `comparison` | the comparison of one keyspace with one replica |
//! | `transfers` | the exchange of keys |
//! | `exchange` | the comparisons that a change of the ring waits for |
//! | `given_up` | the removal of partitions that moved to other nodes |
//! | `inquiries` | whether a damaged table may be given up |
//! | `verification` | whether this store has all writes from before a period |

mod comparison;
mod exchange;
mod given_up;
mod inquiries;
mod transfers;
mod verification;

use crate::causality::Period;
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::id::{Address, NodeId};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::replica::DamagedRecord;
use crate::ring::Token;
use crate::store::{KeyspaceId, StoreOperation, StoreOutcome};
use crate::tree::CollectTree;
use comparison::{Comparison, Progress, WantedCopy};
use exchange::Exchange;
use given_up::GivenUp;
use inquiries::Inquiries;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use transfers::Transfers;
use verification::Verification;

/// The pause between two rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(5);
/// The pause between two rounds that an operator or a change of the ring waits for.
const REQUESTED_PAUSE: Duration = Duration::from_secs(1);
/// A leaf that differed in this many rounds in a row is examined, even if the difference changed each time or
/// the other node examined it.
const MAX_ROUNDS: u8 = 5;
/// The pause between two [`StoreOperation::RemoveEnded`] operations, so that other work continues.
const REMOVAL_PAUSE: Duration = Duration::from_millis(10);
/// Recomputing digests takes at most 1/`RECOUNT_SHARE` of the node's time, so that other work continues.
const RECOUNT_SHARE: u32 = 4;

/// A leaf (a small range of keys) whose digests differ, and which was not examined yet.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    /// This store's digest of the leaf minus the other store's.
    difference: u64,
    /// The number of rounds in a row in which it differed.
    rounds: u8,
    /// Whether the other node examined it since the last round.
    postponed: bool,
}

/// What anti-entropy did since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AntiEntropyCounters {
    /// Complete rounds.
    pub rounds: u64,
    /// Keys that were sent to other replicas.
    pub sent: u64,
    /// Keys that were fetched from other replicas.
    pub fetched: u64,
    /// Steps in which digests were recomputed from up to 5000 records each.
    pub recounts: u64,
}

/// The state of a repair that an operator requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairStatus {
    /// Whether the repair has finished. It finishes after a round in which no comparison failed, and no key
    /// differed that also differed in the previous round. If there was no previous round, no key may differ
    /// at all. Neither counts if a replica takes no writes.
    pub done: bool,
    /// Keys that were sent to other replicas.
    pub sent: u64,
    /// Keys that were fetched from other replicas.
    pub fetched: u64,
    /// Members that could not be compared: they cannot be reached, are not ready, or take no writes.
    pub missed: Vec<NodeId>,
}

/// A repair that an operator requested.
#[derive(Debug)]
struct Repair {
    /// The keyspace to repair, or `None` for all keyspaces.
    keyspace: Option<KeyspaceId>,
    since: AntiEntropyCounters,
    /// Whether a replica has refused a key because it takes no writes.
    was_refused: bool,
    /// The keys that differed in this round, and in the one before.
    keys: BTreeSet<(KeyspaceId, Token)>,
    previous_keys: Option<BTreeSet<(KeyspaceId, Token)>>,
}

/// The progress of recomputing the digests of a keyspace from its records.
#[derive(Debug)]
struct Recount {
    keyspace: KeyspaceId,
    /// The keyspaces whose turn comes next. After a wrong clock, all need one.
    waiting: BTreeSet<KeyspaceId>,
    ticket: Option<Ticket>,
    asked_at: Duration,
    next_at: Duration,
}

/// Runs rounds of comparisons, and the work that depends on them.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    in_round: bool,
    /// The comparisons that remain in this round, each as a replica and a keyspace.
    remaining: VecDeque<(NodeId, KeyspaceId)>,
    comparison: Option<Comparison>,
    pub(crate) exchange: Exchange,
    suspects: BTreeMap<(NodeId, KeyspaceId), BTreeMap<u16, Suspect>>,
    /// Whether leaves were examined in this round.
    examined: bool,
    /// Whether a comparison failed in this round.
    failed: bool,
    /// Members that could not be compared in this round.
    missed: BTreeSet<NodeId>,
    next_round: Duration,
    /// When the next [`StoreOperation::RemoveEnded`] is due. `None` if the last one left no work.
    next_removal: Option<Duration>,
    recount: Option<Recount>,
    /// The number of the last round that began early, after a recount.
    repetition: u64,
    /// Replicas for which the store dropped hints for lack of space. Each round compares them first.
    overflowed: BTreeSet<NodeId>,
    /// Whether [`StoreOperation::ForgetOverflows`] was requested since the node started. Until then the store
    /// may still list replicas for which hints did not fit in an earlier run.
    has_forgotten: bool,
    counters: AntiEntropyCounters,
    /// A copy that the node should begin.
    pub(crate) wanted_copy: Option<WantedCopy>,
    /// The keyspace of that copy while it runs. Rounds leave it out.
    pub(crate) being_copied: Option<KeyspaceId>,
    /// The replicas and keyspaces that were copied since their last finished comparison. A second copy would
    /// not help either.
    copied: BTreeSet<(NodeId, KeyspaceId)>,
    given_up: GivenUp,
    pub(crate) inquiries: Inquiries,
    /// The period to verify next, and its watermark: the highest counter of a write from before the period.
    wanted: Option<(Period, u64)>,
    verification: Option<Verification>,
    /// The last verified period.
    verified: Period,
    /// The time of the oldest tombstone or expired value that a replica may lack: when it was written, or
    /// when it expired. In milliseconds since 1970.
    oldest_delete: Option<u64>,
    repair: Option<Repair>,
    last_repair: Option<RepairStatus>,
}

impl AntiEntropy {
    /// Returns the counters of anti-entropy's work since the node started.
    pub(crate) fn counters(&self) -> AntiEntropyCounters {
        self.counters
    }

    /// Counts the records of a copy that it has asked for.
    pub(crate) fn count_fetched(&mut self, records: u64) {
        self.counters.fetched += records;
    }

    /// The time of the oldest tombstone or expired value that a replica may lack: when it was written, or
    /// when it expired. In milliseconds since 1970.
    pub(crate) fn oldest_delete(&self) -> Option<u64> {
        self.oldest_delete
    }

    /// The number of leaves that differed in the last comparison and were not examined. A leaf counts once
    /// for each replica and keyspace.
    pub(crate) fn differing_leaves(&self) -> usize {
        self.suspects.values().map(BTreeMap::len).sum()
    }

    /// Starts a repair of `keyspace`, or of all keyspaces if it is `None`. Rounds begin immediately, and
    /// repeat until no key differs in two consecutive rounds. If a repair of another keyspace is running, the
    /// new repair replaces it and covers all keyspaces.
    pub(crate) fn repair(&mut self, keyspace: Option<KeyspaceId>) {
        let running = self.repair.take();
        self.repair = Some(Repair {
            keyspace: keyspace
                .filter(|_| running.as_ref().is_none_or(|running| running.keyspace == keyspace)),
            since: running.map_or(self.counters, |running| running.since),
            was_refused: false,
            keys: BTreeSet::new(),
            previous_keys: None,
        });
        self.start_over();
    }

    /// Begins an exchange with all other members. Those that are `spared` need not take what they lack.
    pub(crate) fn begin_exchange(&mut self, view: &ClusterView, spared: BTreeSet<NodeId>) {
        self.exchange = Exchange::new(view, spared);
        self.start_over();
    }

    pub(crate) fn end_exchange(&mut self) {
        self.exchange = Exchange::default();
    }

    /// Lets a new round begin at once.
    fn start_over(&mut self) {
        (self.in_round, self.comparison, self.next_round) = (false, None, Duration::ZERO);
    }

    /// Whether somebody waits for this comparison. It then examines every leaf that differs.
    fn is_awaited(&self, subject: (NodeId, KeyspaceId)) -> bool {
        self.repair.is_some() || self.exchange.owes(subject)
    }

    /// The state of the last requested repair.
    pub(crate) fn repair_status(&self) -> Option<RepairStatus> {
        let running = self.repair.as_ref().map(|repair| self.status_of(repair, false));
        running.or_else(|| self.last_repair.clone())
    }

    fn status_of(&self, repair: &Repair, done: bool) -> RepairStatus {
        RepairStatus {
            done,
            sent: self.counters.sent - repair.since.sent,
            fetched: self.counters.fetched - repair.since.fetched,
            missed: self.missed.iter().copied().collect(),
        }
    }

    /// Requests the verification of `period`, starting with the next round. `watermark` is the highest
    /// counter of a write from before `period`. A verification that is already running finishes first.
    pub(crate) fn verify(&mut self, period: Period, watermark: u64) {
        self.wanted = (period > self.verified).then_some((period, watermark));
    }

    /// Forgets what was verified, because the store lacks data.
    pub(crate) fn verify_again(&mut self) {
        (self.wanted, self.verification, self.verified) = (None, None, Period::default());
    }

    /// The last verified period: this store has every write from before it that any other replica had.
    pub(crate) fn verified(&self) -> Period {
        self.verified
    }

    /// Makes rounds compare `target` first, because the store dropped hints for it.
    pub(crate) fn prefer(&mut self, target: NodeId) {
        self.overflowed.insert(target);
    }

    /// Records that another node examines these leaves. This node then waits for one more round before it
    /// examines them itself.
    pub(crate) fn examined_by(&mut self, node: NodeId, keyspace: KeyspaceId, leaves: &[u16]) {
        let suspects = self.suspects.get_mut(&(node, keyspace)).into_iter().flatten();
        for (leaf, suspect) in suspects {
            suspect.postponed |= leaves.binary_search(leaf).is_ok();
        }
    }

    /// Starts the work that is due: a recount step, a removal step, or the next comparison.
    pub(crate) fn tick(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        self.tick_recount(out);
        self.given_up.tick(view.epoch, out);
        if self.next_removal.take_if(|at| out.now.monotonic >= *at).is_some() {
            remove_ended(out);
        }
        self.failed |=
            self.comparison.take_if(|comparison| comparison.is_stuck(view, out.now.monotonic)).is_some();
        if self.comparison.is_some() || self.wanted_copy.is_some() {
            return;
        }
        if !self.in_round {
            if out.now.monotonic < self.next_round {
                return;
            }
            self.begin_round(view);
        }
        while let Some((peer, keyspace)) = self.remaining.pop_front() {
            let is_awaited = self.is_awaited((peer, keyspace));
            if !view.is_readable(peer) || !(view.is_writable(peer) || is_awaited) {
                self.missed.insert(peer);
                continue;
            }
            if self.being_copied == Some(keyspace) {
                self.failed = true;
                continue;
            }
            // A thorough round exchanges each differing key in both directions. Two thorough rounds alternate
            // with two normal ones. A leaf that stays different is examined in every second or third round,
            // so it soon falls into a thorough round.
            let is_thorough = is_awaited || self.counters.rounds % 4 >= 2;
            self.comparison = Comparison::begin(peer, keyspace, is_thorough, view, out);
            if self.comparison.is_some() {
                return;
            }
            self.exchange.on_compared((peer, keyspace), &BTreeSet::new());
        }
        self.end_round(view, out);
    }

    fn begin_round(&mut self, view: &ClusterView) {
        if !view.is_agreed {
            // Verify nothing until the members agree on the cluster state. Another member may not know yet
            // which keys it shares with this node.
            self.verification = None;
        } else if self.verification.is_none() {
            self.verification = self.wanted.take().map(|(period, mark)| Verification::new(period, mark));
        }
        (self.in_round, self.examined, self.failed) = (true, false, false);
        self.missed =
            view.reports().filter(|(_, report)| report.is_none()).map(|(node, _)| node).collect_tree();
        let wanted = self.repair.as_ref().and_then(|repair| repair.keyspace);
        let mut peers = peers(view);
        peers.sort_by_key(|peer| !self.overflowed.contains(peer));
        let keyspaces = view.keyspaces.iter().map(|keyspace| keyspace.id);
        let keyspaces: Vec<KeyspaceId> =
            keyspaces.filter(|id| wanted.is_none_or(|wanted| wanted == *id)).collect();
        self.remaining = peers.iter().flat_map(|peer| keyspaces.iter().map(|id| (*peer, *id))).collect();
    }

    fn end_round(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        self.in_round = false;
        self.counters.rounds += 1;
        let is_awaited = self.repair.is_some() || self.exchange.awaited(view).is_some();
        self.next_round = out.now.monotonic + if is_awaited { REQUESTED_PAUSE } else { ROUND_PAUSE };
        let is_of_all = !self.failed && self.repair.as_ref().is_none_or(|r| r.keyspace.is_none());
        let is_complete = is_of_all && self.missed.is_empty();
        self.end_repair();
        if self.inquiries.obstacle().is_some() {
            // Once a lost write is settled, it would count as deleted if an operator put its file back.
            self.verification = None;
        }
        if let Some(done) = self.verification.take_if(|verification| verification.is_done(view)) {
            self.verified = done.period;
        }
        remove_ended(out);
        if is_complete && !self.examined && !(self.has_forgotten && self.overflowed.is_empty()) {
            for peer in peers(view) {
                out.store(Component::AntiEntropy, StoreOperation::ForgetOverflows(peer));
            }
            self.overflowed.clear();
            self.has_forgotten = true;
        }
        if view.may_remove && view.others().all(|node| view.is_readable(node)) {
            self.given_up.begin(view);
        }
    }

    /// Finishes a requested repair if this round had no failed comparison, and each key that differed was
    /// equal in the previous round. A key that clients are writing may differ in any round, but rarely in two
    /// consecutive rounds. Keys that a replica does not take differ in every round.
    fn end_repair(&mut self) {
        let Some(mut repair) = self.repair.take() else { return };
        let keys = std::mem::take(&mut repair.keys);
        let is_new = repair.previous_keys.as_ref().is_some_and(|previous| previous.is_disjoint(&keys));
        if !self.failed && (keys.is_empty() || is_new || repair.was_refused) {
            self.last_repair = Some(self.status_of(&repair, true));
        } else {
            repair.previous_keys = Some(keys);
            self.repair = Some(repair);
        }
    }

    /// Follows a step of the comparison. Returns the unreadable records that the step found.
    fn on_progress(
        &mut self,
        progress: Progress,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Vec<DamagedRecord> {
        let is_awaited = self.comparison.as_ref().is_some_and(|one| self.is_awaited(one.subject()));
        let Some(comparison) = &mut self.comparison else { return Vec::new() };
        let subject = comparison.subject();
        // A copy skips the keys that this store cannot read, so it would not help a damaged table.
        let may_copy = self.being_copied.is_none()
            && !self.copied.contains(&subject)
            && !self.inquiries.has_table_in(subject.1);
        let progress = match progress {
            Progress::Leaves(found) => {
                if let Some(verification) = &mut self.verification {
                    verification.compared(subject, found.keys().copied());
                }
                self.exchange.on_differing(subject, found.len());
                let suspects = self.suspects.entry(subject).or_default();
                let leaves = if is_awaited { found.into_keys().collect() } else { judge(suspects, found) };
                self.examined |= !leaves.is_empty();
                comparison.examine(leaves, view, out)
            }
            Progress::Waiting if may_copy => match comparison.leave_to_copy() {
                Some(wanted) => {
                    self.wanted_copy = Some(wanted);
                    self.copied.insert(subject);
                    comparison.next_leaves(view, out)
                }
                None => Progress::Waiting,
            },
            Progress::Done => {
                self.copied.remove(&subject);
                Progress::Done
            }
            other => other,
        };
        if let Some(verification) = self.verification.as_mut()
            && progress == Progress::Done
        {
            verification.equal(subject, comparison.equal_up_to(verification.watermark));
        }
        let (keys, mut unreadable) = comparison.take_findings();
        self.inquiries.note_accepted(&mut unreadable, view);
        if let Some(repair) = &mut self.repair {
            repair.keys.extend(keys.into_iter().map(|token| (subject.1, token)));
            repair.was_refused |= !comparison.transfers().read_only.is_empty();
        }
        match progress {
            Progress::Waiting | Progress::Leaves(_) => {}
            Progress::Failed => (self.comparison, self.failed) = (None, true),
            Progress::Done | Progress::Refused => {
                let Transfers { refusing, read_only, .. } = comparison.transfers();
                self.exchange.on_compared(subject, refusing);
                self.missed.extend(read_only);
                self.failed |= refusing != read_only;
                self.comparison = None;
            }
        }
        unreadable
    }

    /// Handles the outcome of a store operation. Returns records that cannot be read.
    pub(crate) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Vec<DamagedRecord> {
        if let StoreOutcome::Removed { oldest, unreadable, gaps, more } = outcome {
            self.oldest_delete = oldest.map(|millis| millis.saturating_sub(out.sender.ahead_millis));
            self.next_removal = more.then(|| out.now.monotonic + REMOVAL_PAUSE);
            self.inquiries.on_reports(gaps, view, out);
            let here = |(keyspace, key)| DamagedRecord::new(keyspace, key, view.me);
            let mut damaged = Vec::from_iter(unreadable.into_iter().map(here));
            self.inquiries.note_accepted(&mut damaged, view);
            return damaged;
        }
        if self.given_up.on_store_outcome(ticket, &outcome, out.now.monotonic) {
            return Vec::new();
        }
        if self.recount.as_ref().is_some_and(|recount| recount.ticket == Some(ticket)) {
            self.on_recounted(&outcome, out);
            return Vec::new();
        }
        let Some(comparison) = &mut self.comparison else { return Vec::new() };
        if matches!(outcome, StoreOutcome::Digests(None)) {
            let (_, keyspace) = comparison.subject();
            let now = out.now.monotonic;
            let new =
                Recount { keyspace, waiting: BTreeSet::new(), ticket: None, asked_at: now, next_at: now };
            let recount = self.recount.get_or_insert(new);
            if recount.keyspace != keyspace {
                recount.waiting.insert(keyspace);
            }
        }
        let progress = comparison.on_store_outcome(ticket, outcome, view, out);
        self.on_progress(progress, view, out)
    }

    /// Handles an answer of another node. Returns records that cannot be read.
    pub(crate) fn on_answer(
        &mut self,
        answer: Message,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Vec<DamagedRecord> {
        if self.inquiries.on_answer(&answer, view, out) {
            return Vec::new();
        }
        let Some(comparison) = &mut self.comparison else { return Vec::new() };
        if matches!(
            answer,
            Message::KeyList { result: Ok(_), .. } | Message::WriteAnswer { result: Ok(()), .. }
        ) {
            self.exchange.on_step(comparison.subject());
        }
        let progress = comparison.on_answer(answer, view, &mut self.counters, out);
        self.on_progress(progress, view, out)
    }

    /// Ends a comparison with a node that cannot be reached any more.
    pub(crate) fn on_connection_lost(&mut self, address: &Address, view: &ClusterView) {
        let peer = self.comparison.as_ref().map(|comparison| comparison.subject().0);
        if peer.is_some_and(|peer| view.address(peer) == Some(address)) {
            (self.comparison, self.failed) = (None, true);
        }
    }

    /// When the next timer is due.
    pub(crate) fn next_timer(&self) -> Duration {
        let recount = self.recount.as_ref().filter(|recount| recount.ticket.is_none());
        let round = match &self.comparison {
            Some(comparison) => comparison.deadline(),
            None if self.in_round => Duration::ZERO,
            None => self.next_round,
        };
        let next = recount.map_or(round, |recount| round.min(recount.next_at));
        self.next_removal.into_iter().chain(self.given_up.next_timer()).fold(next, Duration::min)
    }

    /// If digests of a keyspace may be wrong, requests the next step of recomputing them once it is due.
    fn tick_recount(&mut self, out: &mut Outbox<'_>) {
        let now = out.now.monotonic;
        let due = self.recount.as_mut().filter(|recount| recount.ticket.is_none() && now >= recount.next_at);
        if let Some(recount) = due {
            let operation = StoreOperation::Recount { keyspace: recount.keyspace, leaf: None };
            recount.ticket = Some(out.store(Component::AntiEntropy, operation));
            recount.asked_at = now;
        }
    }

    fn on_recounted(&mut self, outcome: &StoreOutcome, out: &Outbox<'_>) {
        let Some(recount) = &mut self.recount else { return };
        self.counters.recounts += 1;
        self.exchange.on_recount();
        let now = out.now.monotonic;
        recount.ticket = None;
        recount.next_at = now + (now - recount.asked_at) * (RECOUNT_SHARE - 1);
        if !matches!(outcome, StoreOutcome::Recounted { complete: false }) {
            match recount.waiting.pop_first() {
                Some(next) => recount.keyspace = next,
                None => self.recount = None,
            }
            // The last round could not use these digests. Repeat the round immediately, before a newly
            // settled period can invalidate them again. Only every other round may begin early, so rounds
            // cannot loop without a pause.
            if !self.in_round && self.counters.rounds != self.repetition {
                (self.next_round, self.repetition) = (now, self.counters.rounds + 1);
            }
        }
    }
}

/// Requests the next [`StoreOperation::RemoveEnded`].
fn remove_ended(out: &mut Outbox<'_>) {
    let wall_millis = out.write_millis();
    out.store(Component::AntiEntropy, StoreOperation::RemoveEnded { wall_millis });
}

/// The members that support comparisons.
fn peers(view: &ClusterView) -> Vec<NodeId> {
    view.reports().filter(|(_, report)| report.is_some()).map(|(node, _)| node).collect()
}

/// Returns the differing leaves to examine now. `found` maps each differing leaf to the difference of its
/// digests. The remaining leaves of `found` become the `suspects` for the next round.
fn judge(suspects: &mut BTreeMap<u16, Suspect>, found: BTreeMap<u16, u64>) -> Vec<u16> {
    let before = std::mem::take(suspects);
    let mut examined = Vec::new();
    for (leaf, difference) in found {
        let earlier = before.get(&leaf);
        let rounds = earlier.map_or(1, |earlier| earlier.rounds.saturating_add(1));
        let stays = earlier.is_some_and(|earlier| earlier.difference == difference);
        let is_postponed = earlier.is_some_and(|earlier| earlier.postponed);
        if (stays && !is_postponed) || rounds >= MAX_ROUNDS {
            examined.push(leaf);
        } else {
            suspects.insert(leaf, Suspect { difference, rounds, postponed: false });
        }
    }
    examined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leaf_is_examined_if_its_difference_stays_or_never_ends() {
        let mut suspects = BTreeMap::new();
        assert!(judge(&mut suspects, [(1, 10), (2, 20), (3, 30)].into()).is_empty());
        assert_eq!(judge(&mut suspects, [(1, 10), (2, 21)].into()), [1]);
        assert_eq!(suspects.keys().collect::<Vec<_>>(), [&2], "leaf 3 is equal again");
        for difference in 22..MAX_ROUNDS as u64 + 19 {
            assert!(judge(&mut suspects, [(2, difference)].into()).is_empty(), "{difference}");
        }
        assert_eq!(judge(&mut suspects, [(2, 99)].into()), [2]);
        assert!(suspects.is_empty());
    }

    #[test]
    fn a_leaf_that_the_other_node_examined_waits_for_one_round() {
        let (peer, keyspace) = (NodeId(1), KeyspaceId(1));
        let mut anti_entropy = AntiEntropy::default();
        let judged = |anti_entropy: &mut AntiEntropy| {
            judge(anti_entropy.suspects.entry((peer, keyspace)).or_default(), [(7, 10), (8, 10)].into())
        };
        assert!(judged(&mut anti_entropy).is_empty());
        anti_entropy.examined_by(peer, keyspace, &[7]);
        assert_eq!(judged(&mut anti_entropy), [8]);
        assert_eq!(judged(&mut anti_entropy), [7]);
        // If the other node keeps examining a leaf without fixing it, this node eventually examines the leaf
        // itself.
        let found: Vec<usize> = (0..2 * MAX_ROUNDS)
            .map(|_| {
                anti_entropy.examined_by(peer, keyspace, &[7, 8]);
                judged(&mut anti_entropy).len()
            })
            .collect();
        assert_eq!(found.iter().sum::<usize>(), 4, "{found:?}");
    }
}
