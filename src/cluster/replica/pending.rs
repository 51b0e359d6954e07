//! Store operations in progress, and answers that wait until the writes that they show are durable.

use super::Key;
use crate::causality::{Context, Unseen, VectorClock};
use crate::event::Ticket;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{Change, Copy, KeyspaceId};
use esker::{Durability, Slice};
use std::collections::VecDeque;

/// A store operation in progress, and where its result goes.
#[derive(Debug)]
pub(super) struct PendingOperation {
    pub(super) reply_to: Address,
    pub(super) question: QuestionId,
    pub(super) kind: OperationKind,
    /// The absent replica for which a copy is stored, if this node is a fallback.
    pub(super) stands_in_for: Option<NodeId>,
    /// Whether the replica answered reads when the operation began.
    pub(super) was_ready: bool,
    /// Whether the operation joins an overwrite, whose coordinator asks what it has missed.
    pub(super) wants_report: bool,
    /// What that coordinator has missed. Known once the set is joined.
    pub(super) unseen: Option<Unseen>,
}

impl PendingOperation {
    pub(super) fn new(reply_to: Address, question: QuestionId, kind: OperationKind) -> PendingOperation {
        PendingOperation {
            reply_to,
            question,
            kind,
            stands_in_for: None,
            was_ready: false,
            wants_report: false,
            unseen: None,
        }
    }

    /// An operation whose result no other node waits for.
    pub(super) fn internal(kind: OperationKind, out: &Outbox<'_>) -> PendingOperation {
        PendingOperation::new(out.sender.reply_to.clone(), QuestionId(0), kind)
    }

    /// Sends a refusal, in the kind of message that the asker expects. `ready` says whether this replica
    /// answers reads.
    pub(super) fn refuse(&self, refusal: Refusal, ready: bool, out: &mut Outbox<'_>) {
        use OperationKind::*;
        let question = self.question;
        let answer = match self.kind {
            Read(_) | CollectClock(..) => Message::ReadAnswer { question, result: Err(refusal) },
            Write(_) | NewVersion(_) | Clear(..) => Message::WriteAnswer { question, result: Err(refusal) },
            Page(..) | Prepare(_) => Message::PageAnswer { question, ready, result: Err(refusal) },
            Digests => Message::CompareAnswer { question, result: Err(refusal) },
            ListKeys => Message::KeyList { question, result: Err(refusal) },
            ListGaps => Message::GapList { question, result: Err(refusal) },
            // The other node asks again.
            Promised => return,
            // The removal of cleared records continues when the clears are read again, at the latest after a
            // restart.
            ReadClears | RemoveCleared(_) => return,
        };
        out.send(&self.reply_to, answer);
    }
}

/// The kind of requester that reads a page of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageReader {
    /// A client's scan.
    Scan,
    /// Another replica. It gets only records that both nodes store.
    Replica(NodeId),
    /// A node that will store all records for which it asked.
    Copier,
}

#[derive(Debug)]
pub(super) enum OperationKind {
    Read(Key),
    Write(Key),
    NewVersion(Key),
    Page(KeyspaceId, PageReader),
    /// Collects a clock that covers all records, in several steps.
    CollectClock(KeyspaceId, VectorClock),
    Clear(KeyspaceId, VectorClock),
    ReadClears,
    /// Reads the keys of a group, for a vote.
    Prepare(Key),
    /// Reads the highest promise.
    Promised,
    /// Reads digests, for a comparison.
    Digests,
    /// Lists keys, for a comparison.
    ListKeys,
    /// Lists gaps, for a replica with a damaged table.
    ListGaps,
    /// Removes cleared records.
    RemoveCleared(KeyspaceId),
}

impl OperationKind {
    /// Whether the operation changes what reads show, and becomes durable later.
    pub(super) fn is_write(&self) -> bool {
        matches!(self, OperationKind::Write(_) | OperationKind::NewVersion(_) | OperationKind::Clear(..))
    }
}

/// A request to create a new version of a key. It comes from the coordinator of this node.
#[derive(Debug)]
pub(crate) struct NewVersion {
    pub(crate) question: QuestionId,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: Slice,
    pub(crate) change: Change,
    pub(crate) seen: Option<Context>,
    pub(crate) copy: Copy,
    pub(crate) durability: Durability,
}

/// The tickets of writes, in ascending order.
#[derive(Debug, Default)]
pub(super) struct WriteTickets {
    pub(super) first: Option<Ticket>,
    later: VecDeque<Ticket>,
}

impl WriteTickets {
    /// Adds a ticket. It must be higher than all earlier ones.
    pub(super) fn insert(&mut self, ticket: Ticket) {
        match self.first {
            None => self.first = Some(ticket),
            Some(_) => self.later.push_back(ticket),
        }
    }

    pub(super) fn last(&self) -> Option<Ticket> {
        self.later.back().copied().or(self.first)
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        if self.first == Some(ticket) {
            self.first = self.later.pop_front();
        } else {
            self.later.retain(|other| *other != ticket);
        }
    }
}

/// An answer that may show writes which are not durable yet.
#[derive(Debug)]
pub(super) struct WaitingAnswer {
    /// The ticket of the read. The answer may show all writes with lower tickets.
    pub(super) read: Ticket,
    pub(super) reply_to: Address,
    pub(super) message: Message,
}

/// The writes of one key that are not durable yet, and the answers that wait for them.
#[derive(Debug, Default)]
pub(super) struct UndurableWrites {
    /// The tickets of the writes, in ascending order. There is nearly always only one, which needs no
    /// allocation.
    pub(super) writes: WriteTickets,
    /// Answers to reads of the key.
    pub(super) waiting: Vec<WaitingAnswer>,
}
