//! Restores Paxos promises during a rebuild.
//!
//! A store that lost data may also have lost its promises to the proposers of linearizable keyspaces. A
//! proposal needs promises from a majority, so some source of the rebuild knows the ballot of each proposal.
//! The store therefore promises the highest ballot of each source before it copies that source's records.

use super::{RETRY_DELAY, Rebuild, SourceProgress};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::consensus::Ballot;
use crate::event::Ticket;
use crate::id::NodeId;
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::store::StoreOperation;
use std::time::Duration;

impl SourceProgress {
    /// Asks the source for its highest promised ballot, if this store still needs it. Returns whether a
    /// request was sent.
    pub(super) fn ask_for_promises(
        &mut self,
        node: NodeId,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> bool {
        let is_needed =
            !self.has_promises && view.keyspaces.iter().any(|keyspace| view.is_linearizable(keyspace.id));
        let Some(address) = view.address(node).filter(|_| is_needed) else { return false };
        let question = out.question(Component::Rebuild);
        (self.asked, self.next_try) = (Some(question), out.now.monotonic + 4 * RETRY_DELAY);
        out.send(address, Message::PromiseWanted { question });
        true
    }
}

impl Rebuild {
    /// Stores a source's highest promised ballot. If the store fails, the rebuild asks again after a timeout.
    pub(crate) fn on_promised(&mut self, question: QuestionId, ballot: Ballot, out: &mut Outbox<'_>) {
        if let Some(source) = self.sources.values_mut().find(|source| source.asked == Some(question)) {
            source.promising = Some(out.store(Component::Rebuild, StoreOperation::PromiseAll(ballot)));
        }
    }

    pub(super) fn on_promise_stored(&mut self, ticket: Ticket, now: Duration) {
        if let Some(source) = self.sources.values_mut().find(|source| source.promising == Some(ticket)) {
            (source.has_promises, source.asked, source.next_try) = (true, None, now);
        }
    }
}
