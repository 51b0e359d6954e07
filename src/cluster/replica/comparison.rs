//! Comparisons: what a replica does for [`Message::Compare`] and [`Message::ListKeys`].
//!
//! The answers may show writes that are not durable yet. That does no harm, because they only decide what is exchanged.

use super::Replica;
use super::pending::{OperationKind, PendingOperation};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::id::{Address, NodeId};
use crate::message::{Message, Refusal};
use crate::outbox::Outbox;
use crate::store::{LISTED_KEYS, StoreFailure, StoreOperation, StoreOutcome};

impl Replica {
    /// Answers another replica that compares its data with this store.
    pub(crate) fn compare(
        &mut self,
        reply_to: &Address,
        from: NodeId,
        message: Message,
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
            _ => return,
        };
        let pending = PendingOperation { reply_to: reply_to.clone(), question, kind, stands_in_for: None };
        if self.answers_reads() {
            self.pending.insert(out.store(Component::Replica, operation), pending);
        } else {
            refuse(&pending, Refusal::NotReady, out);
        }
    }

    /// Sends the store's digests or key list to the replica that asked for them.
    pub(super) fn answer_comparison(pending: &PendingOperation, outcome: StoreOutcome, out: &mut Outbox<'_>) {
        let (question, reply_to) = (pending.question, &pending.reply_to);
        match outcome {
            StoreOutcome::Digests(Some(parts)) => {
                out.send(reply_to, Message::CompareAnswer { question, result: Ok(parts) });
            }
            StoreOutcome::Keys(list) => out.send(reply_to, Message::KeyList { question, result: Ok(list) }),
            // The digests may be wrong. The store must recompute them first.
            _ => refuse(pending, Refusal::NotReady, out),
        }
    }

    /// Refuses a comparison because the store failed.
    pub(super) fn refuse_comparison(pending: &PendingOperation, failure: StoreFailure, out: &mut Outbox<'_>) {
        refuse(pending, Refusal::Store(failure), out);
    }
}

fn refuse(pending: &PendingOperation, refusal: Refusal, out: &mut Outbox<'_>) {
    let question = pending.question;
    let answer = match pending.kind {
        OperationKind::ListKeys => Message::KeyList { question, result: Err(refusal) },
        _ => Message::CompareAnswer { question, result: Err(refusal) },
    };
    out.send(&pending.reply_to, answer);
}
