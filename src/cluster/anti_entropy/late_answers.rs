//! [`LateAnswers`]: the records that a comparison had asked for when it was given up.
//!
//! Over a slow link, a long value takes longer than a comparison waits. If its late arrival did not count,
//! each round would fetch it again. The next comparison cannot do so meanwhile, because its first answer
//! queues behind the value.

use crate::component::Component;
use crate::message::{Message, QuestionId};
use crate::outbox::Outbox;
use crate::store::{KeyspaceId, Record};
use std::collections::BTreeMap;

/// The number of questions that are remembered. Most answers that have not come never will.
const REMEMBERED: usize = 4096;

/// The questions, with their keyspaces.
#[derive(Debug, Default)]
pub(super) struct LateAnswers(BTreeMap<QuestionId, KeyspaceId>);

impl LateAnswers {
    pub(super) fn expect(&mut self, keyspace: KeyspaceId, questions: impl Iterator<Item = QuestionId>) {
        self.0.extend(questions.map(|question| (question, keyspace)));
        while self.0.len() > REMEMBERED {
            self.0.pop_first();
        }
    }

    /// Stores the records of a late answer. Returns whether it is one.
    pub(super) fn on_answer(&mut self, answer: &Message, out: &mut Outbox<'_>) -> bool {
        let (question, records) = match answer {
            Message::PageAnswer { question, result: Ok(page), .. } => (question, &page.records[..]),
            Message::WriteAnswer { question, result: Ok(()) } => (question, &[][..]),
            _ => return false,
        };
        let Some(keyspace) = self.0.remove(question) else { return false };
        let here = out.sender.reply_to.clone();
        for Record { key, set } in records.iter().cloned() {
            let question = out.question(Component::AntiEntropy);
            out.send(&here, Message::known(question, keyspace, key, set, false));
        }
        true
    }
}
