//! [`Waiters`]: the clients of this node that wait for an element.
//!
//! Each key has a queue in the order of arrival. A write wakes only the first client. When that client leaves
//! the queue, it wakes the next one. So one push does not wake all clients at once. Readers of a stream have
//! a second queue, in which all are woken.

use crate::keyspace::hash;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// The number of a database, the hash of a key, and whether all clients are woken. Keys with the same hash
/// share a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueueId(usize, u64, bool);

impl QueueId {
    pub(crate) fn of(database: usize, key: &[u8]) -> QueueId {
        QueueId(database, hash(key), false)
    }

    pub(crate) fn waking_all(self, all: bool) -> QueueId {
        QueueId(self.0, self.1, all)
    }
}

/// The notifier of each waiting client, by queue and ticket. Tickets number the clients in order of arrival.
type Queues = BTreeMap<(QueueId, u64), Arc<Notify>>;

/// The queues of all keys.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    queues: Mutex<Queues>,
    next_ticket: AtomicU64,
    count: AtomicUsize,
}

/// Returns the ticket and the notifier of the first client in `queue`.
fn first(queues: &Queues, queue: QueueId) -> Option<(u64, &Notify)> {
    let ((_, ticket), wake) = queues.range((queue, 0)..=(queue, u64::MAX)).next()?;
    Some((*ticket, wake))
}

impl Waiters {
    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many clients wait.
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Adds a client to the end of each of `queues`. The client must read the keys after this call, or it
    /// could miss a write.
    pub(crate) fn join(self: &Arc<Self>, queues: Vec<QueueId>) -> Waiter {
        let (ticket, wake) = (self.next_ticket.fetch_add(1, Ordering::Relaxed), Arc::new(Notify::new()));
        self.queues().extend(queues.iter().map(|queue| ((*queue, ticket), wake.clone())));
        self.count.fetch_add(1, Ordering::Relaxed);
        Waiter { waiters: self.clone(), queues, ticket, wake }
    }

    /// Wakes the first client in `queue`. Call this only after the write to the key is visible.
    pub(crate) fn wake(&self, queue: QueueId) {
        let (queues, all) = (self.queues(), queue.waking_all(true));
        first(&queues, queue).inspect(|(_, wake)| wake.notify_one());
        queues.range((all, 0)..=(all, u64::MAX)).for_each(|(_, wake)| wake.notify_one());
    }

    pub(crate) fn wake_all(&self) {
        self.queues().values().for_each(|wake| wake.notify_one());
    }
}

/// Keeps a client in its queues until it is dropped.
#[derive(Debug)]
pub(crate) struct Waiter {
    waiters: Arc<Waiters>,
    queues: Vec<QueueId>,
    ticket: u64,
    wake: Arc<Notify>,
}

impl Waiter {
    /// Waits until a key may have an element. Returns at once if the client was woken since its last wait.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut queues = self.waiters.queues();
        for queue in &self.queues {
            queues.remove(&(*queue, self.ticket));
            if let Some((_, wake)) =
                first(&queues, *queue).filter(|(next, _)| *next > self.ticket && !queue.2)
            {
                wake.notify_one();
            }
        }
        self.waiters.count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    fn is_woken(waiter: &Waiter) -> bool {
        std::pin::pin!(waiter.woken()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn only_the_first_client_is_woken_and_passes_its_turn_on() {
        let waiters = Arc::new(Waiters::default());
        let (a, b) = (QueueId::of(0, b"a"), QueueId::of(0, b"b"));
        let [one, two, three] = [vec![a], vec![a, b], vec![a, a]].map(|queues| waiters.join(queues));
        waiters.wake(a);
        waiters.wake(QueueId::of(1, b"b"));
        assert_eq!([&one, &two, &three].map(is_woken), [true, false, false]);
        drop(one);
        assert_eq!([&two, &three].map(is_woken), [true, false]);
        drop(three);
        assert!(!is_woken(&two));
        drop(two);
        assert!(waiters.queues().is_empty() && waiters.count() == 0);
    }
}
