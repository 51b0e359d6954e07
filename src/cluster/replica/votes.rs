//! How a replica answers proposers of linearizable keyspaces. An answer shows only votes that are durable.

use super::Replica;
use super::pending::{OperationKind, PendingOperation, WaitingAnswer};
use crate::component::Component;
use crate::consensus::Ballot;
use crate::event::Ticket;
use crate::id::Address;
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{KeyspaceId, StoreFailure, StoreOperation, StoreOutcome, Vote};

impl Replica {
    /// Passes a vote to the store, or answers with the node's refusal.
    pub(crate) fn vote(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        keyspace: KeyspaceId,
        vote: Vote,
        refusal: Option<Refusal>,
        out: &mut Outbox<'_>,
    ) {
        let Some(group) = vote.group().filter(|_| refusal.is_none() && self.answers_reads()) else {
            let refusal = refusal.unwrap_or(Refusal::NotReady);
            return match vote {
                Vote::Prepare { .. } => self.page_answer(reply_to, question, Err(refusal), out),
                Vote::Accept { .. } => {
                    out.send(reply_to, Message::WriteAnswer { question, result: Err(refusal) })
                }
            };
        };
        self.served += 1;
        let key = (keyspace, group.key().clone());
        let kind = match &vote {
            Vote::Prepare { .. } => OperationKind::Prepare(key.clone()),
            Vote::Accept { expected: Some(_), .. } => OperationKind::NewVersion(key.clone()),
            Vote::Accept { .. } => OperationKind::Write(key.clone()),
        };
        let ticket = out.store(Component::Replica, StoreOperation::Vote { keyspace, vote });
        if kind.is_write() {
            self.undurable.entry(key).or_default().writes.insert(ticket);
        }
        self.pending.insert(
            ticket,
            PendingOperation { reply_to: reply_to.clone(), question, kind, stands_in_for: None },
        );
    }

    /// Sends this store's highest promise to a node that is rebuilding its store.
    pub(crate) fn highest_promise(&mut self, reply_to: &Address, question: QuestionId, out: &mut Outbox<'_>) {
        let operation = StoreOperation::PromiseAll(Ballot::default());
        self.begin_read(reply_to, question, OperationKind::Promised, operation, out);
    }

    pub(super) fn answer_vote(&mut self, ticket: Ticket, outcome: StoreOutcome, out: &mut Outbox<'_>) {
        let Some(PendingOperation { reply_to, question, kind, .. }) = self.pending.remove(&ticket) else {
            return;
        };
        match (kind, outcome) {
            (OperationKind::Prepare(key), _) if self.failed_keys.contains(&key) => {
                let failure = StoreFailure::ReadOnly(self.read_only.clone().unwrap_or_default());
                self.page_answer(&reply_to, question, Err(Refusal::Store(failure)), out);
            }
            (OperationKind::Prepare(key), StoreOutcome::Page(page)) => {
                let message = Message::PageAnswer { question, ready: true, result: Ok(page) };
                let Some(undurable) = self.undurable.get_mut(&key) else {
                    return out.send(&reply_to, message);
                };
                // A driver may run operations out of order. So the answer also waits for writes with later tickets.
                let read = undurable.writes.last().map_or(ticket, |last| Ticket(last.0 + 1));
                undurable.waiting.push(WaitingAnswer { read, reply_to, message });
            }
            (_, StoreOutcome::Promised(ballot)) => {
                out.send(&reply_to, Message::Promised { question, ballot })
            }
            _ => {}
        }
    }
}
