//! [`JournalSweep`]: completes all transactions of a keyspace that stops being linearizable.
//!
//! A transaction with an unknown outcome may have left its [journal](crate::consensus), and only a part of
//! its changes. Other modes never read journals. So during the pause each node searches its store for
//! journals, and reads a key of each one's group, which completes it. A proposer stores a journal before it
//! sends it. So a sweep that begins after the node's own requests have ended finds all that the node has
//! proposed.

use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::consensus::is_journal;
use crate::event::Ticket;
use crate::message::QuestionId;
use crate::outbox::Outbox;
use crate::request::{Level, Operation, Request, Response};
use crate::ring::hash_tag;
use crate::store::{KeyspaceId, Record, StoreOperation, StoreOutcome};
use esker::{Durability, Slice};
use std::time::Duration;

/// The size of the page that one step reads.
const RECORDS: usize = 10_000;
const BYTES: usize = 4 << 20;

/// The time between two steps, in which the node handles other events.
const STEP_PAUSE: Duration = Duration::from_millis(1);
const RETRY_AFTER: Duration = Duration::from_millis(300);
const READ_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, PartialEq)]
enum Awaited {
    Time(Duration),
    Page(Ticket),
    Read(QuestionId),
    Nothing,
}

/// One pass over this node's records of a keyspace.
#[derive(Debug)]
pub(super) struct JournalSweep {
    pub(super) epoch: u64,
    keyspace: KeyspaceId,
    /// The storage keys at which the current page and the next one begin.
    from: Vec<u8>,
    next: Option<Vec<u8>>,
    /// A key of each group that has a journal in the current page.
    unread: Vec<Slice>,
    awaited: Awaited,
}

impl JournalSweep {
    pub(super) fn new(keyspace: KeyspaceId, epoch: u64) -> JournalSweep {
        let (next, awaited) = (Some(Vec::new()), Awaited::Time(Duration::ZERO));
        JournalSweep { epoch, keyspace, from: Vec::new(), next, unread: Vec::new(), awaited }
    }

    pub(super) fn is_done(&self) -> bool {
        self.awaited == Awaited::Nothing
    }

    pub(super) fn next_timer(&self) -> Option<Duration> {
        if let Awaited::Time(at) = self.awaited { Some(at) } else { None }
    }

    /// Takes the next step if it is due. May return a read for this node's coordinator.
    pub(super) fn tick(&mut self, out: &mut Outbox<'_>) -> Option<(QuestionId, Request)> {
        self.next_timer().filter(|at| *at <= out.now.monotonic)?;
        let keyspace = self.keyspace;
        if let Some(key) = self.unread.pop() {
            let question = out.question(Component::Formation);
            self.awaited = Awaited::Read(question);
            let request = Request {
                keyspace,
                operation: Operation::Get { key, context: None },
                level: Level::Quorum,
                sloppy: false,
                durability: Durability::Synced,
                timeout: READ_TIMEOUT,
            };
            return Some((question, request));
        }
        self.awaited = self.next.take().map_or(Awaited::Nothing, |from| {
            self.from.clone_from(&from);
            let page = StoreOperation::Page { keyspace, from, records: RECORDS, bytes: BYTES, bodies: false };
            Awaited::Page(out.store(Component::Coordinator, page))
        });
        None
    }

    /// Skips unreadable records: a majority has each journal of which a change was applied.
    pub(super) fn on_page(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        now: Duration,
    ) {
        if self.awaited != Awaited::Page(ticket) {
            return;
        }
        let StoreOutcome::Page(page) = outcome else { return self.repeat_page(now) };
        let is_open = |Record { key, set }: &&Record| {
            is_journal(key)
                && set.newest().is_some_and(|journal| !journal.is_tombstone())
                && view.counts(self.keyspace, key, view.me)
        };
        let tags = page.records.iter().filter(is_open).filter_map(|record| hash_tag(&record.key));
        self.unread = tags.map(|tag| Slice::from([b"{", tag, b"}"].concat())).collect();
        (self.next, self.awaited) = (page.next, Awaited::Time(now + STEP_PAUSE));
    }

    pub(super) fn on_read(&mut self, question: QuestionId, response: &Response, now: Duration) {
        match response {
            _ if self.awaited != Awaited::Read(question) => {}
            Response::Found { .. } => self.awaited = Awaited::Time(now),
            _ => self.repeat_page(now),
        }
    }

    /// Reads the page again, because another replica may complete a journal that this one cannot.
    fn repeat_page(&mut self, now: Duration) {
        self.unread.clear();
        (self.next, self.awaited) = (Some(self.from.clone()), Awaited::Time(now + RETRY_AFTER));
    }
}
