//! [`Comparison`]: compares one keyspace with one replica.

use super::AntiEntropyCounters;
use super::transfers::{Transfer, Transfers};
use crate::causality::Period;
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::id::{Address, NodeId};
use crate::message::RANGES_MAX;
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::replica::DamagedRecord;
use crate::ring::Token;
use crate::store::{
    DigestRange, FANOUT, KeyDigest, KeyList, KeyspaceId, LAST_DEPTH, LISTED_KEYS, Parts, StoreOperation,
    StoreOutcome,
};
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// The largest number of ranges in one request for digests. The answer then has 64 KiB.
const RANGES: usize = 512;
/// The least number of leaves (small ranges of keys) whose keys are listed together.
const MIN_LEAVES: usize = 16;
/// A thorough comparison asks for this many keys although the other side has not listed them. Such a side has
/// no write to give, but in rare cases a clock that covers the key. If more keys are missing, it has simply
/// been away.
const UNLISTED_KEYS: usize = 256;
/// The remaining leaves are copied whole once this store has lacked so many keys, if those are 1/`DENSE` of
/// the listed ones.
const MANY_KEYS: usize = 1024;
const DENSE: usize = 8;
/// A comparison fails if it makes no progress for this long.
const PATIENCE: Duration = Duration::from_secs(10);

/// The state of a comparison after a step.
#[derive(Debug, PartialEq)]
pub(super) enum Progress {
    /// The comparison waits for the other node or for the store.
    Waiting,
    /// The digests are compared. The map has each leaf that differs, with the difference of its two digests.
    /// The caller passes the leaves to examine to [`Comparison::examine`].
    Leaves(BTreeMap<u16, u64>),
    /// The comparison has finished. All keys that differed were exchanged, except unreadable ones.
    Done,
    /// The same, except for the keys that [some](Transfers::refusing) of the two nodes have refused.
    Refused,
    /// The comparison has failed: one of the two nodes cannot continue.
    Failed,
}

/// Leaves that differ so much that a copy of all their records is cheaper than an exchange of keys.
#[derive(Debug)]
pub(crate) struct WantedCopy {
    pub(crate) peer: NodeId,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) leaves: Vec<Range<u32>>,
    /// The epoch in which both stored them.
    pub(crate) epoch: u64,
}

/// A request that was sent both to this node's store and to the other node, with the answers received so far.
#[derive(Debug)]
struct BothSides<A> {
    ticket: Ticket,
    question: QuestionId,
    mine: Option<A>,
    theirs: Option<A>,
}

impl<A> BothSides<A> {
    /// Sends `operation` to this node's store, and the matching request to the node at `address`. `message`
    /// builds that request.
    fn ask(
        operation: StoreOperation,
        address: &Address,
        message: impl FnOnce(QuestionId) -> Message,
        out: &mut Outbox<'_>,
    ) -> BothSides<A> {
        let ticket = out.store(Component::AntiEntropy, operation);
        let question = out.question(Component::AntiEntropy);
        out.send(address, message(question));
        BothSides { ticket, question, mine: None, theirs: None }
    }

    /// Takes both answers. Returns `None` until both have arrived.
    fn take(&mut self) -> Option<(A, A)> {
        if self.mine.is_none() || self.theirs.is_none() {
            return None;
        }
        self.mine.take().zip(self.theirs.take())
    }
}

#[derive(Debug)]
enum Step {
    Ranges(Vec<DigestRange>, BothSides<Vec<Parts>>),
    /// Lists the keys of so many leaves.
    Keys(usize, BothSides<KeyList>),
    Transfers,
}

/// A comparison of one keyspace with one replica.
#[derive(Debug)]
pub(super) struct Comparison {
    peer: NodeId,
    keyspace: KeyspaceId,
    /// The leaves that both nodes store.
    shared: Vec<Range<u32>>,
    step: Step,
    /// Ranges that differ and whose parts have not been compared yet.
    ranges: Vec<DigestRange>,
    differing: BTreeMap<u16, u64>,
    /// Leaves whose keys have not been listed yet.
    leaves: Vec<u16>,
    /// The token at which the next list of keys begins.
    from: Token,
    /// Examined leaves in which no key differed.
    equal: BTreeSet<u16>,
    /// For each examined leaf, the lowest counter of a write in the keys that differed; `u64::MAX` if none
    /// did.
    oldest: BTreeMap<u16, u64>,
    /// Keys that differed.
    keys: BTreeSet<Token>,
    transfers: Transfers,
    /// Whether each differing key is exchanged in both directions. If false, only the side with the newer
    /// write sends the key.
    is_thorough: bool,
    /// The number of differing keys that only one side has listed.
    unlisted: usize,
    /// The number of keys that the other side has listed, and of those in which it has the newer write.
    listed: usize,
    lacking: usize,
    epoch: u64,
    progress_at: Duration,
}

impl Comparison {
    /// Begins a comparison. Returns `None` if the two nodes have no leaf in common, or the replica has no
    /// address.
    pub(super) fn begin(
        peer: NodeId,
        keyspace: KeyspaceId,
        is_thorough: bool,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<Comparison> {
        let shared = view.shared_leaves(keyspace, peer).to_vec();
        if shared.is_empty() {
            return None;
        }
        let (all, settled) = (vec![DigestRange::ALL], view.settled);
        let step = ask_ranges(keyspace, &shared, all, settled, view.address(peer)?, out);
        Some(Comparison {
            peer,
            keyspace,
            shared,
            step,
            ranges: Vec::new(),
            differing: BTreeMap::new(),
            leaves: Vec::new(),
            from: Token(0),
            equal: BTreeSet::new(),
            oldest: BTreeMap::new(),
            keys: BTreeSet::new(),
            transfers: Transfers::new(peer, keyspace, view.watermark),
            is_thorough,
            unlisted: 0,
            listed: 0,
            lacking: 0,
            epoch: view.epoch,
            progress_at: out.now.monotonic,
        })
    }

    /// The replica and the keyspace.
    pub(super) fn subject(&self) -> (NodeId, KeyspaceId) {
        (self.peer, self.keyspace)
    }

    pub(super) fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// When the comparison ends if nothing happens.
    pub(super) fn deadline(&self) -> Duration {
        self.progress_at + PATIENCE
    }

    /// The keys that differed, and the unreadable records that were found, since the last call.
    pub(super) fn take_findings(&mut self) -> (BTreeSet<Token>, Vec<DamagedRecord>) {
        (std::mem::take(&mut self.keys), std::mem::take(&mut self.transfers.unreadable))
    }

    /// Returns the examined leaves in which only writes with counters above `watermark` differed.
    pub(super) fn equal_up_to(&self, watermark: u64) -> impl Iterator<Item = u16> + '_ {
        self.oldest.iter().filter(move |(_, oldest)| **oldest > watermark).map(|(leaf, _)| *leaf)
    }

    /// Hands over the leaves that are left to examine, if this store probably lacks many of their keys. The
    /// comparison still exchanges the keys that it has listed. Then it fails, because it has not seen all
    /// leaves.
    pub(super) fn leave_to_copy(&mut self) -> Option<WantedCopy> {
        let has_most_ahead = 2 * self.leaves.len() > self.oldest.len();
        let lacks_many = self.lacking >= MANY_KEYS && self.lacking * DENSE >= self.listed;
        if !lacks_many || !has_most_ahead || !self.transfers.read_only.is_empty() {
            return None;
        }
        let rows = self.leaves.chunk_by(|a, b| a + 1 == *b);
        let leaves = rows.map(|row| row[0].into()..u32::from(row[0]) + row.len() as u32).collect();
        self.leaves.clear();
        self.equal.clear();
        self.transfers.has_failed = true;
        Some(WantedCopy { peer: self.peer, keyspace: self.keyspace, leaves, epoch: self.epoch })
    }

    pub(super) fn is_stuck(&self, view: &ClusterView, now: Duration) -> bool {
        now >= self.deadline() || !view.is_reachable(self.peer)
    }

    /// Examines these leaves: lists their keys on both sides.
    pub(super) fn examine(&mut self, leaves: Vec<u16>, view: &ClusterView, out: &mut Outbox<'_>) -> Progress {
        self.equal = leaves.iter().copied().collect_tree();
        self.oldest = leaves.iter().map(|leaf| (*leaf, u64::MAX)).collect_tree();
        self.leaves = leaves;
        self.next_leaves(view, out)
    }

    pub(super) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Progress {
        match &mut self.step {
            Step::Ranges(_, both) if both.ticket == ticket => match outcome {
                StoreOutcome::Digests(Some(parts)) => both.mine = Some(parts),
                _ => return Progress::Failed,
            },
            Step::Keys(_, both) if both.ticket == ticket => match outcome {
                StoreOutcome::Keys(list) => both.mine = Some(list),
                _ => return Progress::Failed,
            },
            _ => self.transfers.on_store_outcome(ticket, outcome, view, out),
        }
        self.advance(view, out)
    }

    pub(super) fn on_answer(
        &mut self,
        answer: Message,
        view: &ClusterView,
        counters: &mut AntiEntropyCounters,
        out: &mut Outbox<'_>,
    ) -> Progress {
        match (&mut self.step, answer) {
            (Step::Ranges(asked, both), Message::CompareAnswer { question, result })
                if both.question == question =>
            {
                match result {
                    Ok(parts) if parts.len() == asked.len() => both.theirs = Some(parts),
                    _ => return Progress::Failed,
                }
            }
            (Step::Keys(_, both), Message::KeyList { question, result }) if both.question == question => {
                match result {
                    Ok(list) => both.theirs = Some(list),
                    Err(_) => return Progress::Failed,
                }
            }
            (_, answer) => self.transfers.on_answer(answer, view, counters, out),
        }
        self.advance(view, out)
    }

    /// Continues as far as possible without further answers.
    fn advance(&mut self, view: &ClusterView, out: &mut Outbox<'_>) -> Progress {
        self.progress_at = out.now.monotonic;
        match &mut self.step {
            Step::Ranges(asked, both) => {
                let Some((mine, theirs)) = both.take() else { return Progress::Waiting };
                for (range, (mine, theirs)) in asked.iter().zip(mine.iter().zip(&theirs)) {
                    for at in (0..FANOUT).filter(|&at| mine[at] != theirs[at]) {
                        let part = range.part(at);
                        if range.depth < LAST_DEPTH {
                            self.ranges.push(part);
                        } else {
                            self.differing.insert(part.index, mine[at].wrapping_sub(theirs[at]));
                        }
                    }
                }
                let next = self.ranges.split_off(self.ranges.len().saturating_sub(RANGES));
                if next.is_empty() {
                    return Progress::Leaves(std::mem::take(&mut self.differing));
                }
                let Some(address) = view.address(self.peer) else { return Progress::Failed };
                self.step = ask_ranges(self.keyspace, &self.shared, next, view.settled, address, out);
                Progress::Waiting
            }
            &mut Step::Keys(leaves, ref mut both) => {
                let Some((mine, theirs)) = both.take() else {
                    self.transfers.advance(view, out);
                    return Progress::Waiting;
                };
                self.compare_keys(leaves, &mine, &theirs);
                self.next_leaves(view, out)
            }
            Step::Transfers => self.next_leaves(view, out),
        }
    }

    /// Exchanges the keys that differ, and meanwhile lists the keys of the next leaves.
    pub(super) fn next_leaves(&mut self, view: &ClusterView, out: &mut Outbox<'_>) -> Progress {
        self.step = Step::Transfers;
        let has_exchanged_all = self.transfers.advance(view, out);
        let (keyspace, from) = (self.keyspace, self.from);
        if self.leaves.is_empty() && has_exchanged_all {
            for leaf in std::mem::take(&mut self.equal) {
                out.store(Component::AntiEntropy, StoreOperation::Recount { keyspace, leaf: Some(leaf) });
            }
            return match (self.transfers.has_failed, self.transfers.refusing.is_empty()) {
                (true, _) => Progress::Failed,
                (false, false) => Progress::Refused,
                (false, true) => Progress::Done,
            };
        }
        let Some(address) = view.address(self.peer) else { return Progress::Failed };
        let Some(wanted) = self.transfers.wanted().filter(|_| !self.leaves.is_empty()) else {
            return Progress::Waiting;
        };
        // Each leaf has at least one key that differs.
        let count = wanted.clamp(MIN_LEAVES, RANGES_MAX).min(self.leaves.len());
        let leaves = self.leaves[..count].to_vec();
        let operation =
            StoreOperation::ListKeys { keyspace, leaves: leaves.clone(), from, limit: LISTED_KEYS };
        let message = |question| Message::ListKeys { question, keyspace, leaves, from };
        self.step = Step::Keys(count, BothSides::ask(operation, address, message, out));
        Progress::Waiting
    }

    /// Compares this node's list of keys with the other node's, and queues transfers for the keys that
    /// differ. Either list may be cut short, so only the keys before the earlier cut are compared.
    fn compare_keys(&mut self, leaves: usize, mine: &KeyList, theirs: &KeyList) {
        let end = mine.next.into_iter().chain(theirs.next).min();
        let listed = |list: &KeyList| -> BTreeMap<Token, KeyDigest> {
            let keys = list.keys.iter().filter(|key| end.is_none_or(|end| key.token < end));
            keys.map(|key| (key.token, *key)).collect_tree()
        };
        let (mine, theirs) = (listed(mine), listed(theirs));
        self.listed += theirs.len();
        for token in mine.keys().chain(theirs.keys().filter(|token| !mine.contains_key(token))) {
            let (mine, theirs) = (mine.get(token), theirs.get(token));
            if mine == theirs {
                continue;
            }
            let leaf = (token.0 >> 48) as u16;
            self.equal.remove(&leaf);
            let oldest = [mine, theirs].into_iter().flatten().map(|key| key.oldest).min();
            self.oldest.entry(leaf).and_modify(|least| *least = oldest.map_or(*least, |o| o.min(*least)));
            self.keys.insert(*token);
            let have_both = mine.is_some() && theirs.is_some();
            self.unlisted += usize::from(!have_both);
            let is_thorough = self.is_thorough && (have_both || self.unlisted <= UNLISTED_KEYS);
            let newest = |key: Option<&KeyDigest>| key.map_or(0, |key| key.newest);
            // The side with the newest write usually has all writes of the key. So that side receives the key
            // only in a thorough comparison.
            let (mine, theirs) = (newest(mine), newest(theirs));
            self.lacking += usize::from(theirs > mine);
            if mine >= theirs || is_thorough {
                self.transfers.add(Transfer::send(*token));
            }
            if theirs >= mine || is_thorough {
                self.transfers.add(Transfer::fetch(*token));
            }
        }
        match end {
            Some(end) => {
                self.from = end;
                self.leaves.retain(|leaf| u64::from(*leaf) >= end.0 >> 48);
            }
            None => {
                self.from = Token(0);
                self.leaves.drain(..leaves);
            }
        }
    }
}

/// Asks both sides for the digests of ranges.
fn ask_ranges(
    keyspace: KeyspaceId,
    shared: &[Range<u32>],
    ranges: Vec<DigestRange>,
    settled: Period,
    address: &Address,
    out: &mut Outbox<'_>,
) -> Step {
    let (asked, shared) = (ranges.clone(), shared.to_vec());
    let operation = StoreOperation::Digests { keyspace, ranges: ranges.clone(), shared, settled };
    let message = |question| Message::Compare { question, keyspace, ranges, settled };
    Step::Ranges(asked, BothSides::ask(operation, address, message, out))
}
