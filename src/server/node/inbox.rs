//! [`Inbox`]: the queue of the driver.
//!
//! Other tasks append items and wake the driver if it sleeps. The driver takes all items at once. The bytes
//! of messages from other nodes are limited: while the limit is reached, their streams are not read.

use super::responders::{BatchResponder, ResponseCallback, STOPPED};
use crate::tasks::Boxed;
use bytes::Bytes;
use esker::Durability;
use esker_cluster::message::Envelope;
use esker_cluster::request::{Rejection, Request, Response};
use esker_cluster::store::{StoreFailure, StoreOutcome};
use esker_cluster::{Event, Node, Ticket};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The last write of a batch.
#[derive(Clone, Copy)]
pub(super) struct LastWrite {
    pub(super) durability: Durability,
    pub(super) ticket: Ticket,
    /// The number of the batch. Tickets do not tell the order in the log, because writes overtake those of
    /// cold keys.
    pub(super) batch: u64,
}

/// An item for the driver.
pub(super) enum InboxItem {
    /// An event for the node.
    Event(Event),
    /// Messages that arrived together. The permit counts their bytes until they are handled.
    Messages(Vec<Envelope>, OwnedSemaphorePermit),
    /// A batch of events for all other members. The permit counts its bytes.
    Broadcast(Bytes, OwnedSemaphorePermit),
    /// The last write of a batch is durable or has failed, and so are all earlier ones with its durability.
    Durable(LastWrite, esker::Result<()>),
    /// Work on the store has ended beside the driver.
    Returned(Ticket, std::thread::Result<Option<StoreOutcome>>),
    /// An ingest is about to pause the writes of the engine. It waits until the driver drops this.
    PauseWrites(std::sync::mpsc::Sender<()>),
    /// A request.
    Request(Request, ResponseCallback),
    /// Requests that were made together.
    Requests(Vec<(Request, BatchResponder)>),
    /// A caller wants to call methods of the node.
    Call(Box<dyn FnOnce(&mut Node) + Send>),
    /// A caller wants the node to stop, and has work for the moment before the store is closed.
    Stop(oneshot::Sender<Result<(), StoreFailure>>, Boxed<()>),
}

impl InboxItem {
    /// Whether the item is a request, or must not overtake one: a node that stops first takes the requests
    /// that came earlier.
    pub(super) fn waits_with_requests(&self) -> bool {
        matches!(
            self,
            InboxItem::Request(..)
                | InboxItem::Requests(_)
                | InboxItem::Stop(..)
                | InboxItem::Event(Event::Leave)
        )
    }
}

/// Rejects an item because the node is stopped.
pub(super) fn reject(item: InboxItem) {
    let stopped = || Response::Rejected(Rejection::NotReady(STOPPED.to_owned()));
    match item {
        InboxItem::Request(_, answer) => answer(stopped()),
        InboxItem::Requests(requests) => requests.into_iter().for_each(|(_, one)| one.answer(stopped())),
        // For other items the caller sees that its channel is closed.
        _ => {}
    }
}

/// The limit for messages that the driver has not handled, in units of [`UNIT`] bytes.
const MAX_UNITS: usize = 64 * 1024;
const UNIT: usize = 1024;

fn units(bytes: usize) -> u32 {
    (bytes / UNIT + 1).min(MAX_UNITS) as u32
}

#[derive(Default)]
struct State {
    items: Vec<InboxItem>,
    /// Wakes the driver, if it sleeps.
    waker: Option<Waker>,
    closed: bool,
}

/// The queue of the driver.
pub(super) struct Inbox {
    state: Mutex<State>,
    permits: Arc<Semaphore>,
    event_permits: Arc<Semaphore>,
}

impl Inbox {
    pub(super) fn new() -> Inbox {
        let permits = || Arc::new(Semaphore::new(MAX_UNITS));
        Inbox { state: Mutex::default(), permits: permits(), event_permits: permits() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends an item. Returns it if the inbox is closed.
    pub(super) fn push(&self, item: InboxItem) -> Option<InboxItem> {
        let mut state = self.state();
        if state.closed {
            return Some(item);
        }
        state.items.push(item);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        None
    }

    /// Appends an event. Drops it if the inbox is closed.
    pub(super) fn tell(&self, event: Event) {
        self.push(InboxItem::Event(event));
    }

    /// Waits until there is room for messages of this many bytes. Returns `None` once the inbox is closed.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().acquire_many_owned(units(bytes)).await.ok()
    }

    /// Takes room for a batch of events, if there is any. Events have a limit of their own.
    pub(super) fn try_reserve_events(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.event_permits.clone().try_acquire_many_owned(units(bytes)).ok()
    }

    /// Returns `Ready` if the inbox has an item. Otherwise registers the caller's waker for the next item.
    pub(super) fn poll_arrival(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if !state.items.is_empty() {
            return Poll::Ready(());
        }
        match &mut state.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Moves all items to `into`, which must be empty.
    pub(super) fn take(&self, into: &mut Vec<InboxItem>) {
        debug_assert!(into.is_empty());
        std::mem::swap(&mut self.state().items, into);
    }

    /// Closes the inbox, and returns the items that are left.
    pub(super) fn close(&self) -> Vec<InboxItem> {
        self.permits.close();
        let mut state = self.state();
        state.closed = true;
        std::mem::take(&mut state.items)
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("items", &self.state().items.len()).finish_non_exhaustive()
    }
}
