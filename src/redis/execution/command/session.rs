//! [`Session`]: the state of a connection between commands. [`Resume`]: how a command continues after it has
//! waited.

use super::event::Event;
use super::host::Host;
use super::multi::Multi;
use super::outcome::{Effects, Lookups, Outcome};
use crate::execution::storage::Drafts;
use crate::execution::waits::{Reservation, Wait, Waiters};
use crate::keyspace::{Attempt, Keyspace, ThreadPermit};
use std::sync::Arc;
use std::time::Duration;

/// How a command continues after it has waited.
#[derive(Default)]
pub enum Resume {
    /// The command runs again from its beginning.
    #[default]
    Again,
    /// The command runs again, in this attempt.
    WithAttempt(Box<Trial>),
    /// The command runs again, and holds this reservation on its keys meanwhile.
    WithTurn(Box<Reservation>),
    /// The command has found nothing, and waits for a wake-up.
    Blocked,
    /// The command has finished.
    Finished(Box<Outcome>),
}

/// The current attempt of a command.
pub struct Trial {
    pub(crate) keyspace: Arc<dyn Keyspace>,
    pub(crate) attempt: Box<dyn Attempt>,
    /// How long it may wait for a permit.
    pub(crate) patience: Duration,
    /// The permit for the next run, if it had to wait for one.
    pub(crate) permit: Option<ThreadPermit>,
}

/// What a command remembers from one run to the next.
#[derive(Default)]
pub(crate) struct Runs {
    /// How many have begun on a local keyspace.
    pub(crate) count: u8,
    /// Whether one has written the destination of a `MOVE`, but could not delete the source.
    pub(crate) has_copied: bool,
    /// On several nodes: the pages that they have written.
    pub(crate) drafts: Option<Arc<Drafts>>,
}

/// The state of a connection between commands.
#[derive(Default)]
pub struct Session {
    /// The number of the selected database.
    pub database: usize,
    /// Whether the client speaks RESP3.
    pub resp3: bool,
    /// Hits and misses that the host has not taken yet.
    pub lookups: Lookups,
    /// Whether the host is told of each key [before it is read](Host::will_read).
    pub is_tracking: bool,
    /// The events of the commands that have ended, which the host has not taken yet.
    pub events: Vec<Event>,
    /// What a suspended command has waited for. The command takes it when it runs again.
    pub(crate) resume: Resume,
    /// Whether the suspended command may read keys.
    pub(crate) is_reading: bool,
    pub(crate) runs: Runs,
    pub(crate) multi: Multi,
    /// Boxed, so that an idle connection needs only a pointer.
    pub(crate) wait: Option<Box<Wait>>,
    /// The effects of the current command so far.
    pub(crate) effects: Effects,
    /// How long scripts have run since they last let other connections go first.
    pub(crate) script_time: Duration,
}

impl Session {
    /// Discards the open transaction, and ends all watches.
    pub fn discard(&mut self) {
        self.multi = Multi::default();
    }

    /// The approximate memory use of the queued commands and the watched keys, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.multi.bytes()
    }

    /// Whether the current command may block, and an attempt has found nothing.
    pub fn has_blocked(&self) -> bool {
        self.wait.as_ref().is_some_and(|wait| wait.memo.is_some())
    }

    /// Waits until the next attempt of a blocked command is due.
    pub async fn next_attempt(&self) {
        if let Some(wait) = &self.wait {
            wait.next_attempt().await;
        }
    }

    /// Whether the current attempt has found nothing, and the command waits for another. What the attempt has
    /// done counts.
    pub(crate) fn blocks(&mut self) -> bool {
        let (Some(memo), Some(wait)) = (self.effects.nothing.take(), &mut self.wait) else { return false };
        if wait.is_over() {
            return false;
        }
        wait.memo.get_or_insert(memo);
        self.runs = Runs::default();
        self.events.append(&mut self.effects.events);
        true
    }

    /// Ends the wait of the current command, and applies its effects. Its writes must be visible.
    pub(crate) fn end_command(&mut self, host: &dyn Host, waiters: &Waiters, has_failed: bool) {
        (self.wait, self.effects.nothing, self.runs) = (None, None, Runs::default());
        if !self.effects.events.is_empty() {
            self.events.extend(self.effects.events.drain(..).filter(|_| !has_failed));
        }
        let Lookups { hits, misses } = std::mem::take(&mut self.effects.lookups);
        self.lookups.hits += hits;
        self.lookups.misses += misses;
        while let Some((command, (calls, errors))) = self.effects.calls.pop_first() {
            host.count_calls(command, calls, errors);
        }
        while let Some(queue) = self.effects.pushed.pop_first() {
            waiters.wake(queue);
        }
    }
}
