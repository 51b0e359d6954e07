//! [`PageRequest`]: a request for a page, until it is answered.
//!
//! No timeout tells a lost page from a long value on a slow link. To ask again would put a second page behind
//! the first, and then a third. So an overdue request is followed by a *probe*: a request for no leaves,
//! whose answer queues behind the page. Only if that arrives first is the request repeated. It keeps its
//! number, so that a page from a slow disk still counts.

use crate::component::Component;
use crate::id::Address;
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::store::KeyspaceId;
use std::time::Duration;

/// When a page is overdue.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two probes.
const PROBE_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct PageRequest {
    pub(super) question: QuestionId,
    /// The epoch in which its leaves were chosen.
    pub(super) epoch: u64,
    keyspace: KeyspaceId,
    message: Message,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It has not been sent yet, or a probe has overtaken its answer.
    Due,
    Sent,
    Probed(QuestionId),
}

impl PageRequest {
    pub(super) fn new(
        question: QuestionId,
        epoch: u64,
        keyspace: KeyspaceId,
        message: Message,
    ) -> PageRequest {
        PageRequest { question, epoch, keyspace, message, state: State::Due }
    }

    /// Sends the request if it is due, and otherwise a probe. Returns when to call this again.
    pub(super) fn send(&mut self, to: &Address, out: &mut Outbox<'_>) -> Duration {
        let question = match self.state {
            State::Due => {
                self.state = State::Sent;
                out.send(to, self.message.clone());
                return out.now.monotonic + ANSWER_TIMEOUT;
            }
            State::Sent => out.question(Component::Rebuild),
            State::Probed(probe) => probe,
        };
        self.state = State::Probed(question);
        let (keyspace, leaves, from) = (self.keyspace, Vec::new(), Vec::new());
        out.send(to, Message::CopyLeaves { question, keyspace, leaves, from, records: 1 });
        out.now.monotonic + PROBE_EVERY
    }

    /// Takes the answer to `question`, if that is the probe.
    pub(super) fn on_probe_answer(&mut self, question: QuestionId) {
        if self.state == State::Probed(question) {
            self.state = State::Due;
        }
    }
}
