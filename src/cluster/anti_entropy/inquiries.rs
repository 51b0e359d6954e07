//! [`Inquiries`]: decides whether the store may give up a damaged table of records.
//!
//! Comparisons leave out what cannot be read. So replicas that have lost the same record look equal, and
//! without their tables they would answer "not found". The node therefore asks the other replicas whether
//! they can read the table's [`Gaps`]. If those that cannot are a quorum with this one, an acknowledged write
//! may be lost. The table then stays, and reads of its lost keys fail, until an operator accepts the loss.

use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::id::NodeId;
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::store::{Gaps, KeyList, StoreOperation, leaf_of};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most leaves in one question.
const LEAVES: usize = 64;
/// When a question without an answer is repeated.
const PATIENCE: Duration = Duration::from_secs(4);
/// The pause between two inquiries about a table.
const PAUSE: Duration = Duration::from_secs(30);

/// The inquiries about damaged tables, by the number of the table.
#[derive(Debug, Default)]
pub(crate) struct Inquiries(BTreeMap<u64, Inquiry>);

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
    /// The result of the last complete inquiry: a replica whose damage may hide an acknowledged write.
    obstacle: Option<NodeId>,
}

impl Inquiries {
    /// Takes the gaps of all damaged tables, and sends the questions that are due.
    pub(super) fn on_reports(&mut self, reports: Vec<Gaps>, view: &ClusterView, out: &mut Outbox<'_>) {
        let (mut before, now) = (std::mem::take(&mut self.0), out.now.monotonic);
        for gaps in reports {
            let mut inquiry = match before.remove(&gaps.table) {
                // Only answers from after the verification count, since a replica may have rotted before it.
                Some(known) if known.gaps == gaps && !known.is_outdated(view, now) => known,
                known => Inquiry::new(gaps, known.and_then(|known| known.obstacle), view),
            };
            if now >= inquiry.ask_at {
                inquiry.advance(view, out);
            }
            self.0.insert(inquiry.gaps.table, inquiry);
        }
    }

    /// Returns whether the message answers an inquiry.
    pub(super) fn on_answer(&mut self, answer: &Message, view: &ClusterView, out: &mut Outbox<'_>) -> bool {
        let Message::KeyList { question, result } = answer else { return false };
        let Some(inquiry) = self.0.values_mut().find(|inquiry| inquiry.question == Some(*question)) else {
            return false;
        };
        if let Ok(KeyList { keys, .. }) = result
            && inquiry.epoch == view.epoch
            && let Some((node, _)) = inquiry.open.pop()
        {
            inquiry.shared.extend(keys.iter().map(|key| (leaf_of(&key.token.to_be_bytes()), node)));
            inquiry.advance(view, out);
        }
        true
    }

    /// A replica that shares a gap with this store, if a table therefore waits for an operator.
    pub(crate) fn obstacle(&self) -> Option<NodeId> {
        self.0.values().find_map(|inquiry| inquiry.obstacle)
    }

    /// Gives up the tables that wait for an operator.
    pub(crate) fn accept_loss(&self, out: &mut Outbox<'_>) {
        self.0.values().filter(|inquiry| inquiry.obstacle.is_some()).for_each(|inquiry| inquiry.give_up(out));
    }
}

impl Inquiry {
    fn new(gaps: Gaps, obstacle: Option<NodeId>, view: &ClusterView) -> Inquiry {
        let mut open = Vec::new();
        for node in view.others() {
            let leaves =
                Vec::from_iter(gaps.leaves.iter().copied().filter(|leaf| stores(node, *leaf, &gaps, view)));
            open.extend(leaves.chunks(LEAVES).map(|leaves| (node, leaves.to_vec())));
        }
        let (epoch, shared) = (view.epoch, BTreeSet::new());
        Inquiry { gaps, epoch, open, question: None, ask_at: Duration::ZERO, shared, obstacle }
    }

    fn is_outdated(&self, view: &ClusterView, now: Duration) -> bool {
        self.epoch != view.epoch || self.open.is_empty() && now >= self.ask_at
    }

    /// Asks the next question, or decides.
    fn advance(&mut self, view: &ClusterView, out: &mut Outbox<'_>) {
        let Some((node, leaves)) = self.open.last().cloned() else {
            (self.obstacle, self.ask_at) = (self.decisive_damage(view), out.now.monotonic + PAUSE);
            if self.obstacle.is_none() && self.gaps.is_verified {
                self.give_up(out);
            }
            return;
        };
        let (question, keyspace) = (out.question(Component::AntiEntropy), self.gaps.keyspace);
        (self.question, self.ask_at) = (Some(question), out.now.monotonic + PATIENCE);
        if let Some(address) = view.address(node) {
            out.send(address, Message::ListKeys { question, keyspace, leaves, from: Gaps::QUESTION });
        }
    }

    fn decisive_damage(&self, view: &ClusterView) -> Option<NodeId> {
        self.shared.iter().find_map(|&(leaf, damaged)| {
            let is_whole = |node: &NodeId| !self.shared.contains(&(leaf, *node));
            // A node that only gains the leaf may never have had the record. So each ring counts by itself.
            let has_writes = |replicas: &Vec<NodeId>| {
                let others = Vec::from_iter(replicas.iter().copied().filter(|node| *node != view.me));
                view.have_acknowledged_writes(&others, view.me, is_whole, is_whole)
            };
            let replicas = view.replicas_of_leaf(self.gaps.keyspace, leaf)?;
            (!replicas.by_ring().filter(|ring| ring.contains(&view.me)).all(has_writes)).then_some(damaged)
        })
    }

    fn give_up(&self, out: &mut Outbox<'_>) {
        out.store(Component::AntiEntropy, StoreOperation::KeepMarks(vec![(Gaps::GIVE_UP, self.gaps.table)]));
    }
}

/// Whether both this node and `node` are replicas of one of the `gaps`.
fn stores(node: NodeId, leaf: u16, gaps: &Gaps, view: &ClusterView) -> bool {
    view.shared_leaves(gaps.keyspace, node).iter().any(|leaves| leaves.contains(&leaf.into()))
}
