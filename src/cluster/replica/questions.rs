//! How a replica takes the questions of other nodes: it turns each into an operation of the store, or refuses
//! it.

use super::Replica;
use super::clear::collect_clock;
use super::pending::{OperationKind, PageReader, PendingOperation};
use crate::causality::VectorClock;
use crate::cluster_view::ClusterView;
use crate::consensus::Ballot;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{
    COPIED_RECORDS, Copy, KeyspaceId, LISTED_KEYS, MAX_COPIED_RECORDS, PAGE_BYTES, StoreOperation, Vote,
};

/// The largest number of records in a page. A page of this size does not delay other messages for long.
const PAGE_RECORDS: usize = 1000;

impl Replica {
    /// Why the node refuses a request for records, whatever its store has. `limit` is the most operations
    /// that it runs at once.
    pub(crate) fn refusal(
        &self,
        message: &Message,
        is_fenced: bool,
        limit: usize,
        view: &ClusterView,
    ) -> Option<Refusal> {
        let (is_unknown, is_busy) =
            (view.ring.is_none() || view.address_mismatch || is_fenced, self.len() >= limit);
        match message {
            Message::Page { .. } | Message::CopyLeaves { .. } if is_busy => Some(Refusal::Overloaded),
            _ if is_unknown => Some(Refusal::NotReady),
            Message::Read { .. } | Message::Write { .. } if is_busy => Some(Refusal::Overloaded),
            Message::Read { keyspace, key, .. }
            | Message::Write { keyspace, key, stands_in_for: None, .. } => {
                (!view.answers_for(*keyspace, key)).then_some(Refusal::NotReplica)
            }
            _ => None,
        }
    }

    /// Passes a request for records, or for the highest promise, to the store. With a `refusal`, answers with
    /// that instead.
    pub(crate) fn answer(
        &mut self,
        message: Message,
        reply_to: Address,
        refusal: Option<Refusal>,
        out: &mut Outbox<'_>,
    ) {
        let wants_report = matches!(message, Message::Write { wants_report: true, .. });
        if let Some((question, (kind, operation))) = work_for(message, out.write_millis()) {
            let pending =
                PendingOperation { wants_report, ..PendingOperation::new(reply_to, question, kind) };
            self.admit(operation, pending, refusal, out);
        }
    }

    /// Answers another replica that compares its data with this store.
    pub(crate) fn compare(
        &mut self,
        reply_to: Address,
        from: NodeId,
        message: Message,
        refusal: Option<Refusal>,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let (question, operation, kind) = match message {
            Message::Compare { question, keyspace, ranges, settled } => {
                let shared = view.shared_leaves(keyspace, from).to_vec();
                let operation = StoreOperation::Digests { keyspace, ranges, shared, settled };
                (question, operation, OperationKind::Digests)
            }
            Message::ListKeys { question, keyspace, leaves, from } => {
                let operation = StoreOperation::ListKeys { keyspace, leaves, from, limit: LISTED_KEYS };
                (question, operation, OperationKind::ListKeys)
            }
            Message::ListGaps { question, keyspace, leaves } => {
                (question, StoreOperation::ListGaps { keyspace, leaves }, OperationKind::ListGaps)
            }
            _ => return,
        };
        self.admit(operation, PendingOperation::new(reply_to, question, kind), refusal, out);
    }

    fn admit(
        &mut self,
        operation: StoreOperation,
        pending: PendingOperation,
        refusal: Option<Refusal>,
        out: &mut Outbox<'_>,
    ) {
        let refusal = refusal.or_else(|| match &pending.kind {
            OperationKind::Write(_) | OperationKind::Clear(..) | OperationKind::Promised => None,
            // A node that is being rebuilt lacks data. It serves pages only to replicas that fetch records,
            // not to scans.
            OperationKind::Page(_, PageReader::Replica(_)) => None,
            _ if !self.answers_reads() => Some(Refusal::NotReady),
            OperationKind::Read(key) if self.failed_keys.contains(key) => Some(self.doubt()),
            _ => None,
        });
        match (refusal, &pending.kind) {
            (Some(refusal), _) => pending.refuse(refusal, false, out),
            (None, OperationKind::CollectClock(..)) => self.steps.push_back((operation, pending)),
            (None, _) => self.begin(operation, pending, out),
        }
    }

    /// Passes a proposer's vote to the store, or answers with the node's refusal.
    pub(crate) fn vote(
        &mut self,
        reply_to: Address,
        question: QuestionId,
        keyspace: KeyspaceId,
        vote: Vote,
        refusal: Option<Refusal>,
        out: &mut Outbox<'_>,
    ) {
        let (group, ready) = (vote.group(), self.answers_reads());
        let refusal = refusal.or((group.is_none() || !ready).then_some(Refusal::NotReady));
        let key = (keyspace, group.map(|group| group.key().clone()).unwrap_or_default());
        let kind = match &vote {
            Vote::Prepare { .. } => OperationKind::Prepare(key),
            Vote::Accept { expected: Some(_), .. } => OperationKind::NewVersion(key),
            Vote::Accept { .. } => OperationKind::Write(key),
        };
        let pending = PendingOperation::new(reply_to, question, kind);
        match refusal {
            Some(refusal) => pending.refuse(refusal, ready, out),
            None => self.begin(StoreOperation::Vote { keyspace, vote }, pending, out),
        }
    }
}

/// What the store must do for a question.
fn work_for(message: Message, wall_millis: u64) -> Option<(QuestionId, (OperationKind, StoreOperation))> {
    Some(match message {
        Message::Read { question, keyspace, key, bodies } => {
            let kind = OperationKind::Read((keyspace, key.clone()));
            (question, (kind, StoreOperation::Read { keyspace, key, bodies }))
        }
        Message::Write { question, keyspace, key, set, durability, stands_in_for, heals, .. } => {
            let kind = OperationKind::Write((keyspace, key.clone()));
            let operation = match stands_in_for.map_or(Copy::Own, Copy::For) {
                // The set was joined from enough other replicas to replace an unreadable record.
                Copy::Own if heals => StoreOperation::Heal { keyspace, key, set, wall_millis },
                copy => StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis },
            };
            (question, (kind, operation))
        }
        Message::Page { question, keyspace, from, records, bodies, replica } => {
            let kind = OperationKind::Page(keyspace, replica.map_or(PageReader::Scan, PageReader::Replica));
            let (records, bytes) = ((records as usize).clamp(1, PAGE_RECORDS), PAGE_BYTES);
            (question, (kind, StoreOperation::Page { keyspace, from, records, bytes, bodies }))
        }
        Message::CopyLeaves { question, keyspace, leaves, from, records } => {
            let kind = OperationKind::Page(keyspace, PageReader::Copier);
            let records = (records as usize).clamp(1, MAX_COPIED_RECORDS);
            let bytes = PAGE_BYTES * records.div_ceil(COPIED_RECORDS);
            (question, (kind, StoreOperation::PageOf { keyspace, leaves, from, records, bytes }))
        }
        Message::Known { question, keyspace } => {
            (question, collect_clock(keyspace, VectorClock::new(), Vec::new()))
        }
        Message::Clear { question, keyspace, clock } => {
            let kind = OperationKind::Clear(keyspace, clock.clone());
            (question, (kind, StoreOperation::Clear { keyspace, clock, wall_millis }))
        }
        Message::PromiseWanted { question } => {
            (question, (OperationKind::Promised, StoreOperation::PromiseAll(Ballot::default())))
        }
        _ => return None,
    })
}
