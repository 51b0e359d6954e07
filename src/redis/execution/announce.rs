//! What a command tells other clients: [events](Event), and wake-ups for those that are blocked.

use super::command::{CommandContext, Event};
use super::waits::QueueId;
use crate::value::{Change, Expiry};
use std::sync::atomic::Ordering;

impl CommandContext<'_> {
    /// Adds an event. In a transaction or script, it counts only if that is written.
    pub fn announce(&mut self, event: Event) {
        self.session.effects.events.push(event);
    }

    #[inline]
    pub(crate) fn records_changes(&self) -> bool {
        self.redis.records_changes.load(Ordering::Acquire)
    }

    pub(super) fn record(&mut self, class: u8, name: &'static str, key: &[u8], expires_at: Option<u64>) {
        if self.records_changes() {
            let database = self.session.database;
            self.announce(Event::Changed {
                database,
                key: key.to_vec(),
                class,
                name: name.into(),
                expires_at,
            });
        }
    }

    /// Announces a change of a key. `del` follows if the change has [emptied](CommandContext::note_emptied)
    /// it.
    pub(crate) fn notify(&mut self, class: u8, name: &'static str, key: &[u8]) {
        let was_emptied = self.session.effects.emptied.take_if(|emptied| emptied == key).is_some();
        match (was_emptied, class) {
            // The command has filled it again.
            (true, b'n') => {}
            (true, _) => [(class, name), (b'g', "del")]
                .into_iter()
                .for_each(|(class, name)| self.record(class, name, key, None)),
            (false, _) => self.record(class, name, key, None),
        }
    }

    /// Notes that the last element of a collection is gone.
    pub(super) fn note_emptied(&mut self, key: &[u8]) {
        self.session.effects.emptied = self.records_changes().then(|| key.to_vec());
    }

    /// Announces that the command has written a string. `expires_at` is the expiry that it has set.
    #[inline]
    pub(crate) fn notify_string(&mut self, key: &[u8], is_new: bool, expires_at: Option<u64>) {
        if !self.records_changes() {
            return;
        }
        if is_new {
            self.record(b'n', "new", key, None);
        }
        self.record(b'$', self.command.string_event, key, None);
        if expires_at.is_some() {
            self.record(b'g', "expire", key, expires_at);
        }
    }

    /// Announces what a read-modify-write does to a key.
    pub(super) fn notify_change(&mut self, key: &[u8], existed: bool, change: &Change<'_>) {
        match change {
            Change::Put(_, expiry) => self.notify_string(key, !existed, expiry.after(None)),
            Change::Expire(Expiry::At(at)) if existed => self.record(b'g', "expire", key, Some(*at)),
            Change::Expire(_) if existed => self.record(b'g', "persist", key, None),
            Change::Delete if existed => self.record(b'g', "del", key, None),
            _ => {}
        }
    }

    /// Wakes the clients that wait for a key, on all nodes, when the command or its transaction or script has
    /// ended.
    pub(crate) fn wake_later(&mut self, key: &[u8]) {
        let database = self.session.database;
        if self.session.effects.pushed.insert(QueueId::of(database, key)) && self.keyspace.is_shared() {
            self.announce(Event::Ready { database, key: key.to_vec() });
        }
    }
}
