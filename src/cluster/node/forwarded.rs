//! [`ForwardedWrites`]: the network may deliver a message twice, but a forwarded write must be executed once.

use crate::id::Address;
use crate::message::QuestionId;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The largest number of forwarded writes to remember.
const FORWARDED_MAX: usize = 200_000;

/// How long a forwarded write is remembered.
const FORWARDED_FOR: Duration = Duration::from_secs(120);

/// The writes that other nodes have forwarded to this process.
#[derive(Debug, Default)]
pub(super) struct ForwardedWrites {
    taken: BTreeSet<(Address, QuestionId)>,
    /// The entries of `taken` with their arrival times, oldest first.
    by_age: VecDeque<(Duration, (Address, QuestionId))>,
}

impl ForwardedWrites {
    /// Records a write. Returns false if it has arrived before.
    pub(super) fn insert(&mut self, from: &Address, question: QuestionId, now: Duration) -> bool {
        let is_new = self.taken.insert((from.clone(), question));
        if is_new {
            self.by_age.push_back((now, (from.clone(), question)));
        }
        is_new
    }

    pub(super) fn forget_old(&mut self, now: Duration) {
        while let Some((at, write)) = self.by_age.front()
            && (self.by_age.len() > FORWARDED_MAX || *at + FORWARDED_FOR <= now)
        {
            self.taken.remove(write);
            self.by_age.pop_front();
        }
    }
}
