//! [`Outcome`]: the reply to a command, and what it does besides changing keys.

use super::event::Event;
use crate::execution::waits::QueueId;
use esker::Commit;
use std::collections::{BTreeMap, BTreeSet};

/// How often a command that shows a key has found it, and how often not.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lookups {
    /// The key was there.
    pub hits: u64,
    /// It was not.
    pub misses: u64,
}

/// What a command does besides changing keys. It may run several times, and only the last time counts.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) lookups: Lookups,
    /// The calls and the errors of each command in a transaction or script, by its index in the table.
    pub(crate) calls: BTreeMap<usize, (u64, u64)>,
    /// The wait queues of the keys that have got elements.
    pub(crate) pushed: BTreeSet<QueueId>,
    pub(crate) events: Vec<Event>,
    /// The key of a collection that has just lost its last element.
    pub(crate) emptied: Option<Vec<u8>>,
    /// What a blocking command that has found nothing leaves for its next attempt.
    pub(crate) nothing: Option<Vec<u8>>,
}

impl Effects {
    /// Counts a hit or a miss.
    pub(crate) fn count(&mut self, is_found: bool) {
        *(if is_found { &mut self.lookups.hits } else { &mut self.lookups.misses }) += 1;
    }
}

/// The result of a command that has finished.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The encoded reply.
    pub(crate) reply: Vec<u8>,
    pub(crate) effects: Effects,
    /// The reply is sent once this is durable.
    pub(crate) commit: Option<Commit>,
}
