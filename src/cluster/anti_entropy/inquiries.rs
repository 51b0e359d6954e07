//! [`Inquiries`]: decides whether the store may give up a damaged table.
//!
//! Comparisons leave out what cannot be read. So replicas that have lost the same record look equal, and
//! without their tables they would answer "not found". The node therefore asks the other replicas whether
//! they can read the table's [`Gaps`]. If those that cannot are a quorum with this one, an acknowledged write
//! may be lost. The table then stays, and reads of its lost keys fail, until an operator accepts the loss.
//!
//! Accepting gives up nothing yet. It only lets the keys in these gaps be healed from fewer replicas. The
//! table goes when it is healed, like any other.

use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::id::NodeId;
use crate::message::{Message, QuestionId, RANGES_MAX};
use crate::outbox::Outbox;
use crate::replica::DamagedRecord;
use crate::ring::Token;
use crate::store::{GapList, Gaps, KeyspaceId, StoreOperation, leaf_of};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// When a question without an answer is repeated.
const PATIENCE: Duration = Duration::from_secs(4);
/// The pause between two inquiries about a table.
const PAUSE: Duration = Duration::from_secs(30);

/// The damaged tables, by number.
#[derive(Debug, Default)]
pub(crate) struct Inquiries(BTreeMap<u64, Table>);

#[derive(Debug)]
struct Table {
    inquiry: Inquiry,
    /// The result of the last complete inquiry: the gaps that may hide an acknowledged write, each with
    /// another replica that has it.
    losses: BTreeMap<u16, NodeId>,
    /// The gaps whose loss an operator has accepted.
    accepted: BTreeSet<u16>,
}

#[derive(Debug)]
struct Inquiry {
    gaps: Gaps,
    epoch: u64,
    /// The questions without an answer. The last one is under way.
    open: Vec<(NodeId, Vec<u16>)>,
    question: Option<QuestionId>,
    ask_at: Duration,
    /// The gaps that other replicas have too.
    shared: BTreeSet<(u16, NodeId)>,
}

impl Inquiries {
    /// Takes the gaps of all damaged tables, and sends the questions that are due.
    pub(super) fn on_reports(&mut self, reports: Vec<Gaps>, view: &ClusterView, out: &mut Outbox<'_>) {
        let (mut before, now) = (std::mem::take(&mut self.0), out.now.monotonic);
        for gaps in reports {
            let number = gaps.table;
            let mut table = match before.remove(&number) {
                // Only answers from after the healing count, since a replica may have rotted before it.
                Some(known) if known.inquiry.gaps == gaps && !known.inquiry.is_outdated(view, now) => known,
                Some(known) => Table { inquiry: Inquiry::new(gaps, view), ..known },
                None => Table {
                    inquiry: Inquiry::new(gaps, view),
                    losses: BTreeMap::new(),
                    accepted: BTreeSet::new(),
                },
            };
            if now >= table.inquiry.ask_at {
                table.advance(view, out);
            }
            self.0.insert(number, table);
        }
    }

    /// Returns whether the message answers an inquiry.
    pub(super) fn on_answer(&mut self, answer: &Message, view: &ClusterView, out: &mut Outbox<'_>) -> bool {
        let Message::GapList { question, result } = answer else { return false };
        let asker = self.0.values_mut().find(|table| table.inquiry.question == Some(*question));
        if let (Some(table), Ok(list)) = (asker, result)
            && table.inquiry.epoch == view.epoch
        {
            table.inquiry.take_answer(list);
            table.advance(view, out);
        }
        true
    }

    /// A replica that shares a gap with this store, if a table therefore waits for an operator.
    pub(crate) fn obstacle(&self) -> Option<NodeId> {
        self.0.values().find_map(|table| table.losses.values().next().copied())
    }

    /// Whether this store has a damaged table in the keyspace.
    pub(super) fn has_table_in(&self, keyspace: KeyspaceId) -> bool {
        self.0.values().any(|table| table.inquiry.gaps.keyspace == keyspace)
    }

    /// Accepts the losses that have been reported.
    pub(crate) fn accept_loss(&mut self) {
        for table in self.0.values_mut() {
            table.accepted.extend(std::mem::take(&mut table.losses).into_keys());
        }
    }

    /// Marks those of this node's `records` that lie in gaps whose loss is accepted.
    pub(super) fn note_accepted(&self, records: &mut [DamagedRecord], view: &ClusterView) {
        for record in records.iter_mut().filter(|record| record.node == view.me) {
            let leaf = leaf_of(&Token::of_key(&record.key).to_be_bytes());
            let mut tables = self.0.values().filter(|table| table.inquiry.gaps.keyspace == record.keyspace);
            record.is_loss_accepted = tables.any(|table| table.accepted.contains(&leaf));
        }
    }
}

impl Table {
    /// Asks the next question, or decides.
    fn advance(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        if self.inquiry.ask(view, out) {
            return;
        }
        let Inquiry { gaps, shared, .. } = &self.inquiry;
        let is_loss = |(leaf, _): &(u16, NodeId)| {
            !self.accepted.contains(leaf) && self.inquiry.may_hide_a_write(*leaf, view)
        };
        self.losses = shared.iter().copied().filter(is_loss).collect();
        if self.losses.is_empty() && gaps.is_healed {
            let give_up = StoreOperation::GiveUpTable { keyspace: gaps.keyspace, table: gaps.table };
            out.store(Component::AntiEntropy, give_up);
        }
        self.inquiry.ask_at = out.now.monotonic + PAUSE;
    }
}

impl Inquiry {
    fn new(gaps: Gaps, view: &ClusterView) -> Inquiry {
        let mut open = Vec::new();
        for node in view.others() {
            let shared = view.shared_leaves(gaps.keyspace, node);
            let is_shared = |leaf: &u16| shared.iter().any(|leaves| leaves.contains(&u32::from(*leaf)));
            let leaves = Vec::from_iter(gaps.leaves.iter().copied().filter(is_shared));
            open.extend(leaves.chunks(RANGES_MAX).map(|leaves| (node, leaves.to_vec())));
        }
        let (epoch, shared) = (view.epoch, BTreeSet::new());
        Inquiry { gaps, epoch, open, question: None, ask_at: Duration::ZERO, shared }
    }

    fn is_outdated(&self, view: &ClusterView, now: Duration) -> bool {
        self.epoch != view.epoch || self.open.is_empty() && now >= self.ask_at
    }

    /// Asks the next question. Returns `false` if none is left.
    fn ask(&mut self, view: &ClusterView, out: &mut Outbox<'_>) -> bool {
        self.question = None;
        let Some((node, leaves)) = self.open.last().cloned() else { return false };
        let question = out.question(Component::AntiEntropy);
        self.question = Some(question);
        self.ask_at = out.now.monotonic + PATIENCE;
        if let Some(address) = view.address(node) {
            out.send(address, Message::ListGaps { question, keyspace: self.gaps.keyspace, leaves });
        }
        true
    }

    fn take_answer(&mut self, GapList { gaps, next }: &GapList) {
        let Some((node, mut leaves)) = self.open.pop() else { return };
        self.shared.extend(gaps.iter().map(|leaf| (*leaf, node)));
        if let Some(next) = next {
            leaves.retain(|leaf| leaf >= next);
            self.open.push((node, leaves));
        }
    }

    /// Whether the replicas with this gap may have been the only ones with an acknowledged write.
    fn may_hide_a_write(&self, leaf: u16, view: &ClusterView) -> bool {
        let is_whole = |node: &NodeId| !self.shared.contains(&(leaf, *node));
        // A node that only gains the leaf may never have had the record. So each ring counts by itself.
        let has_writes = |replicas: &Vec<NodeId>| {
            let others = Vec::from_iter(replicas.iter().copied().filter(|node| *node != view.me));
            view.have_acknowledged_writes(&others, view.me, is_whole, is_whole)
        };
        let replicas = view.replicas_of_leaf(self.gaps.keyspace, leaf);
        replicas.is_some_and(|all| !all.by_ring().filter(|ring| ring.contains(&view.me)).all(has_writes))
    }
}
