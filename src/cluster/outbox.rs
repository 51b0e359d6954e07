//! [`Outbox`]: collects the effects of one step, and numbers the questions (requests to other nodes) and
//! store operations.

use crate::component::{Component, with_component};
use crate::event::{Effect, Moment, Notice, RequestId, Ticket};
use crate::expiring::ExpiringWrites;
use crate::id::{Address, NodeId};
use crate::message::{Envelope, Message, QuestionId, WantedChange};
use crate::request::Response;
use crate::store::StoreOperation;
use std::collections::VecDeque;

/// The number of low bits in an operation number that count within one generation. The generation is in the
/// bits above. No generation exhausts this range.
const GENERATION_BITS: u32 = 40;

/// This node, as the source of effects: what an [`Outbox`] keeps from step to step.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) cluster: u128,
    pub(crate) me: NodeId,
    pub(crate) reply_to: Address,
    /// Messages to the node itself.
    pub(crate) local: VecDeque<Message>,
    pub(crate) last_number: u64,
    /// How far the time of writes is ahead of that of [`Outbox::now`] in this step, in milliseconds.
    pub(crate) ahead_millis: u64,
    /// The likeliest time of day in this step, in milliseconds since 1970.
    pub(crate) estimate_millis: u64,
    pub(crate) expiring: ExpiringWrites,
    /// Why the node has stopped.
    pub(crate) stopped: Option<String>,
}

impl Sender {
    pub(crate) fn new(cluster: u128, me: NodeId, reply_to: &str) -> Sender {
        Sender {
            cluster,
            me,
            reply_to: reply_to.into(),
            local: VecDeque::new(),
            last_number: 0,
            ahead_millis: 0,
            estimate_millis: 0,
            expiring: ExpiringWrites::default(),
            stopped: None,
        }
    }

    /// Numbers of questions and operations must not repeat those of an earlier generation.
    pub(crate) fn begin_generation(&mut self, generation: u64) {
        self.last_number = self.last_number.max(generation << GENERATION_BITS);
    }

    /// Asks for a change of the cluster. The node handles the request like one from another member.
    pub(crate) fn want(&mut self, change: WantedChange) {
        self.local.push_back(Message::Wanted(change));
    }

    pub(crate) fn outbox<'a>(&'a mut self, now: Moment, effects: &'a mut Vec<Effect>) -> Outbox<'a> {
        Outbox { now, sender: self, effects }
    }
}

/// Collects the effects of one step.
pub(crate) struct Outbox<'a> {
    /// With the time of day that has surely been reached.
    pub(crate) now: Moment,
    pub(crate) sender: &'a mut Sender,
    effects: &'a mut Vec<Effect>,
}

impl Outbox<'_> {
    /// The time of writes, for counters, ballots and periods; see `clocks`.
    pub(crate) fn write_millis(&self) -> u64 {
        self.now.wall_millis + self.sender.ahead_millis
    }

    /// A number that this node has never used before, not even before a restart.
    fn number(&mut self, component: Component) -> u64 {
        self.sender.last_number += 1;
        with_component(self.sender.last_number, component)
    }

    /// Returns a new id for a request to another node. The answer will be routed to `component`.
    pub(crate) fn question(&mut self, component: Component) -> QuestionId {
        QuestionId(self.number(component))
    }

    /// Returns a new ticket. The outcome will be routed to `component`.
    pub(crate) fn ticket(&mut self, component: Component) -> Ticket {
        Ticket(self.number(component))
    }

    /// Requests a store operation.
    pub(crate) fn store(&mut self, component: Component, operation: StoreOperation) -> Ticket {
        let ticket = self.ticket(component);
        self.effects.push(Effect::Store { ticket, operation });
        ticket
    }

    /// Sends a message.
    pub(crate) fn send(&mut self, to: &Address, message: Message) {
        if *to == self.sender.reply_to {
            self.sender.local.push_back(message);
        } else {
            self.pass_on(to, self.sender.reply_to.clone(), message);
        }
    }

    /// Sends a message whose answer goes to `reply_to`. That is another node, if this one only passes the
    /// message on.
    #[inline]
    pub(crate) fn pass_on(&mut self, to: &Address, reply_to: Address, message: Message) {
        let Sender { cluster, me, estimate_millis, .. } = *self.sender;
        let envelope = Envelope { cluster, from: me, reply_to, sent_millis: estimate_millis, message };
        self.effects.push(Effect::Send { to: to.clone(), envelope });
    }

    /// Answers a client.
    pub(crate) fn respond(&mut self, id: RequestId, response: Response) {
        let response = self.sender.expiring.review(id, response);
        self.effects.push(Effect::Respond { id, response });
    }

    /// Stops the node, for this reason.
    pub(crate) fn stop(&mut self, why: String) {
        self.notice(Notice::Fatal(why.clone()));
        self.sender.stopped = Some(why);
    }

    /// Informs the operator.
    pub(crate) fn notice(&mut self, notice: Notice) {
        self.effects.push(Effect::Notice(notice));
    }
}
