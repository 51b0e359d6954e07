//! [`Outbox`]: collects the effects of one step, and numbers the questions (requests to other nodes) and store operations.

use crate::component::{Component, with_component};
use crate::event::{Effect, Moment, Notice, RequestId, Ticket};
use crate::id::{Address, NodeId};
use crate::message::{Envelope, Message, QuestionId};
use crate::request::Response;
use crate::store::StoreOperation;
use std::collections::VecDeque;

/// This node, as the sender of messages.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    pub(crate) cluster: u128,
    pub(crate) me: NodeId,
    pub(crate) reply_to: Address,
}

/// Collects the effects of one step. Messages to the node itself go to `local`.
pub(crate) struct Outbox<'a> {
    pub(crate) now: Moment,
    pub(crate) sender: &'a Sender,
    pub(crate) effects: &'a mut Vec<Effect>,
    pub(crate) local: &'a mut VecDeque<Message>,
    pub(crate) last_number: &'a mut u64,
}

impl Outbox<'_> {
    /// A number that this node has never used before, not even before a restart.
    fn number(&mut self, component: Component) -> u64 {
        *self.last_number += 1;
        with_component(*self.last_number, component)
    }

    /// Returns a new id for a request to another node. The answer will be routed to `component`.
    pub(crate) fn question(&mut self, component: Component) -> QuestionId {
        QuestionId(self.number(component))
    }

    /// Requests a store operation.
    pub(crate) fn store(&mut self, component: Component, operation: StoreOperation) -> Ticket {
        let ticket = Ticket(self.number(component));
        self.effects.push(Effect::Store { ticket, operation });
        ticket
    }

    /// Sends a message.
    pub(crate) fn send(&mut self, to: &Address, message: Message) {
        if *to == self.sender.reply_to {
            self.local.push_back(message);
            return;
        }
        let envelope = Envelope {
            cluster: self.sender.cluster,
            from: self.sender.me,
            reply_to: self.sender.reply_to.clone(),
            message,
        };
        self.effects.push(Effect::Send { to: to.clone(), envelope });
    }

    /// Forwards another node's message to `to`. The answer goes to `reply_to`, the address of the original sender.
    pub(crate) fn pass_on(&mut self, to: &Address, reply_to: Address, message: Message) {
        let Sender { cluster, me, .. } = *self.sender;
        let envelope = Envelope { cluster, from: me, reply_to, message };
        self.effects.push(Effect::Send { to: to.clone(), envelope });
    }

    /// Answers a client.
    pub(crate) fn respond(&mut self, id: RequestId, response: Response) {
        self.effects.push(Effect::Respond { id, response });
    }

    /// Informs the operator.
    pub(crate) fn notice(&mut self, notice: Notice) {
        self.effects.push(Effect::Notice(notice));
    }
}
