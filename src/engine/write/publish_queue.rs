//! [`PublishQueue`]: makes writes visible in sequence number order, although they are inserted in parallel.

use crate::sync::{AtomicU64, Condvar, Mutex, MutexGuard, Ordering, lock, wait};
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::task::{Poll, Waker};
use std::time::Instant;

/// How many tickets the queue can hold, counted from the oldest unpublished one.
#[cfg(not(loom))]
const RING: usize = 64;
#[cfg(loom)]
const RING: usize = 2;

/// How many times a writer polls for its write to become visible before it goes to sleep.
#[cfg(not(loom))]
const SPINS: usize = 64;
#[cfg(loom)]
const SPINS: usize = 0;

/// The position of a write in the [`PublishQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a ticket that is never published stops all writes behind it"]
pub(crate) struct Ticket {
    turn: u64,
    pub(crate) last_seqno: SeqNo,
}

/// Makes writes visible in the order of their sequence numbers.
///
/// Writers take their tickets under the commit lock, in the order of their sequence numbers. They then insert in parallel
/// and finish in any order. A write becomes visible when it and all earlier writes are inserted. The writer that
/// completes such a prefix publishes all writes in it.
///
/// ```text
///   ticket       4    5    6    7    8         ticket 5 finishes: 5, 6 and 7 are published by that writer,
///   inserted     ✓    ·    ✓    ✓    ·         `visible` jumps to the last sequence number of 7,
///   published    ✓                             and the writers of 6 and 7 are woken if they wait already
/// ```
///
/// Invariants:
/// - `visible` only grows, and only under the lock.
/// - When `visible` is `s`, every entry up to `s` is in its memtable, and a thread that has read `s` from `visible`
///   sees these entries (release and acquire).
/// - Every ticket must be published. Otherwise all later writes wait forever.
///
/// If a ticket is [`RING`] or more ahead of the oldest unpublished one, its writer must wait before it can record its
/// insert.
pub(crate) struct PublishQueue {
    visible: AtomicU64,
    /// The `turn` of the next ticket. Turns number the tickets consecutively from 0. Written under the commit lock only.
    next: AtomicU64,
    state: Mutex<PublishState>,
    published: Condvar,
}

struct PublishState {
    /// The number (`turn`) of the oldest unpublished ticket.
    turn: u64,
    /// A ring of the tickets whose writes are inserted but not yet published. Slot `turn % RING` holds the ticket's last
    /// sequence number. An empty slot holds 0.
    inserted: [SeqNo; RING],
    /// The number of sleeping threads, which are writers and change feed readers, and of `tasks`.
    waiting: usize,
    /// The tasks that await the next write, by the ids of their feeds.
    tasks: BTreeMap<u64, Waker>,
}

impl PublishQueue {
    /// Creates a queue in which everything up to `visible` is already published.
    pub(crate) fn new(visible: SeqNo) -> PublishQueue {
        PublishQueue {
            visible: AtomicU64::new(visible),
            next: AtomicU64::new(0),
            state: Mutex::new(PublishState {
                turn: 0,
                inserted: [0; RING],
                waiting: 0,
                tasks: BTreeMap::new(),
            }),
            published: Condvar::new(),
        }
    }

    /// The sequence number up to which everything is visible.
    #[inline]
    pub(crate) fn visible(&self) -> SeqNo {
        self.visible.load(Ordering::Acquire)
    }

    /// Issues the ticket for a write whose last sequence number is `last_seqno`. Must be called under the commit lock,
    /// right after the sequence numbers were assigned, so that `last_seqno` grows from ticket to ticket.
    pub(crate) fn ticket(&self, last_seqno: SeqNo) -> Ticket {
        let turn = self.next.load(Ordering::Relaxed);
        self.next.store(turn + 1, Ordering::Relaxed);
        Ticket { turn, last_seqno }
    }

    /// Records that the ticket's entries are inserted. Returns when they are visible.
    pub(crate) fn publish(&self, ticket: Ticket) {
        let mut state = lock(&self.state);
        if ticket.turn != state.turn {
            self.publish_later(state, ticket);
            return;
        }
        let mut visible = ticket.last_seqno;
        state.turn += 1;
        loop {
            let index = state.turn as usize % RING;
            let next = std::mem::take(&mut state.inserted[index]);
            if next == 0 {
                break;
            }
            visible = next;
            state.turn += 1;
        }
        self.visible.store(visible, Ordering::Release);
        if state.waiting > 0 {
            self.wake_all(state);
        }
    }

    #[inline(never)]
    fn wake_all(&self, mut state: MutexGuard<'_, PublishState>) {
        let tasks = std::mem::take(&mut state.tasks);
        state.waiting -= tasks.len();
        drop(state);
        self.published.notify_all();
        tasks.into_values().for_each(Waker::wake);
    }

    /// Like [`wait_for`](PublishQueue::wait_for), for the task of a feed.
    pub(crate) fn poll_for(
        &self,
        seqno: SeqNo,
        (feed, task): (u64, &Waker),
        has_ended: impl Fn() -> bool,
    ) -> Poll<()> {
        let mut state = lock(&self.state);
        if self.visible() >= seqno || has_ended() {
            return Poll::Ready(());
        }
        let replaced = state.tasks.insert(feed, task.clone());
        state.waiting += usize::from(replaced.is_none());
        // Dropping a task may run any code.
        drop(state);
        Poll::Pending
    }

    /// Drops the task of a feed that has ended.
    pub(crate) fn forget(&self, feed: u64) {
        let mut state = lock(&self.state);
        let task = state.tasks.remove(&feed);
        state.waiting -= usize::from(task.is_some());
        drop(state);
    }

    /// Sleeps until `seqno` is visible, the deadline passes, or `has_ended` returns true. A thread that makes `has_ended`
    /// true must call [`wake`](PublishQueue::wake) afterwards.
    pub(crate) fn wait_for(&self, seqno: SeqNo, deadline: Option<Instant>, has_ended: impl Fn() -> bool) {
        let mut state = lock(&self.state);
        state.waiting += 1;
        while self.visible() < seqno && !has_ended() {
            state = match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
                None => wait(&self.published, state),
                Some(left) if left.is_zero() => break,
                Some(left) => {
                    self.published.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
        state.waiting -= 1;
    }

    /// Wakes the threads in [`wait_for`](PublishQueue::wait_for), so that they check their conditions again. Takes the lock
    /// first, because they check under that lock. Without it, a wake-up between a check and the sleep would be lost.
    pub(crate) fn wake(&self) {
        self.wake_all(lock(&self.state));
    }

    /// Handles a write that finished before an earlier one. Records the insert, and waits until an earlier writer publishes it.
    #[cold]
    fn publish_later(&self, mut state: MutexGuard<'_, PublishState>, ticket: Ticket) {
        state.waiting += 1;
        while ticket.turn - state.turn >= RING as u64 {
            state = wait(&self.published, state);
        }
        state.waiting -= 1;
        if ticket.turn == state.turn {
            drop(state);
            self.publish(ticket);
            return;
        }
        state.inserted[ticket.turn as usize % RING] = ticket.last_seqno;
        drop(state);
        // An insert takes less time than going to sleep, so the earlier writers often finish before this one would sleep.
        for _ in 0..SPINS {
            if self.visible() >= ticket.last_seqno {
                return;
            }
            std::hint::spin_loop();
        }
        let mut state = lock(&self.state);
        state.waiting += 1;
        while state.turn <= ticket.turn {
            state = wait(&self.published, state);
        }
        state.waiting -= 1;
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicU64};
    use std::thread;

    #[test]
    fn a_single_writer_is_visible_at_once() {
        let queue = PublishQueue::new(7);
        assert_eq!(queue.visible(), 7);
        for seqno in [8, 20, 21] {
            queue.publish(queue.ticket(seqno));
            assert_eq!(queue.visible(), seqno);
        }
    }

    #[test]
    fn what_is_visible_is_inserted() {
        const WRITERS: usize = 4;
        const EACH: usize = 5_000;
        let queue = PublishQueue::new(0);
        let commit = Mutex::new(0u64);
        let inserted: Vec<AtomicBool> = (0..=WRITERS * EACH).map(|i| AtomicBool::new(i == 0)).collect();
        let last = AtomicU64::new(0);
        thread::scope(|scope| {
            for _ in 0..WRITERS {
                scope.spawn(|| {
                    for _ in 0..EACH {
                        let (ticket, seqno) = {
                            let mut next = lock(&commit);
                            *next += 1;
                            (queue.ticket(*next), *next)
                        };
                        inserted[seqno as usize].store(true, Ordering::Relaxed);
                        queue.publish(ticket);
                        let visible = queue.visible();
                        assert!(visible >= seqno);
                        assert!(last.fetch_max(visible, Ordering::AcqRel) <= queue.visible());
                    }
                });
            }
            scope.spawn(|| {
                let mut checked = 0;
                while checked < WRITERS * EACH {
                    let visible = queue.visible() as usize;
                    assert!(visible >= checked);
                    for flag in &inserted[checked..=visible] {
                        assert!(flag.load(Ordering::Relaxed));
                    }
                    checked = visible;
                    thread::yield_now();
                }
            });
        });
        assert_eq!(queue.visible(), (WRITERS * EACH) as u64);
    }

    #[test]
    fn more_writers_than_the_ring_holds_all_get_through() {
        let queue = PublishQueue::new(0);
        let tickets: Vec<Ticket> = (1..=3 * RING as u64).map(|seqno| queue.ticket(seqno)).collect();
        thread::scope(|scope| {
            let queue = &queue;
            for &ticket in tickets.iter().rev() {
                scope.spawn(move || queue.publish(ticket));
            }
        });
        assert_eq!(queue.visible(), 3 * RING as u64);
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::sync::{Arc, atomic::AtomicBool};
    use loom::thread;

    struct Shared {
        queue: PublishQueue,
        commit: Mutex<u64>,
        inserted: [AtomicBool; 4],
    }

    impl Shared {
        fn new() -> Arc<Shared> {
            let inserted = std::array::from_fn(|i| AtomicBool::new(i == 0));
            Arc::new(Shared { queue: PublishQueue::new(0), commit: Mutex::new(0), inserted })
        }

        /// Runs one write: takes a ticket, inserts and publishes.
        fn write(&self) {
            let (ticket, seqno) = {
                let mut next = lock(&self.commit);
                *next += 1;
                (self.queue.ticket(*next), *next)
            };
            self.inserted[seqno as usize].store(true, Ordering::Relaxed);
            self.queue.publish(ticket);
            assert!(self.queue.visible() >= seqno);
        }

        /// Reads the visible sequence number twice.
        fn read(&self) {
            let mut last = 0;
            for _ in 0..2 {
                let visible = self.queue.visible();
                assert!(visible >= last);
                for flag in &self.inserted[..=visible as usize] {
                    assert!(flag.load(Ordering::Relaxed));
                }
                last = visible;
            }
        }
    }

    fn model(preemptions: usize, writers: usize, reader: bool) {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(preemptions);
        model.check(move || {
            let shared = Shared::new();
            let others: Vec<_> = (1..writers)
                .map(|_| {
                    let shared = shared.clone();
                    thread::spawn(move || shared.write())
                })
                .chain(reader.then(|| {
                    let shared = shared.clone();
                    thread::spawn(move || shared.read())
                }))
                .collect();
            shared.write();
            for thread in others {
                thread.join().unwrap();
            }
            assert_eq!(shared.queue.visible(), writers as u64);
        });
    }

    #[test]
    fn loom_two_writers_and_a_reader() {
        model(5, 2, true);
    }

    #[test]
    fn loom_a_reader_of_changes_misses_neither_a_write_nor_the_end() {
        loom::model(|| {
            let (shared, ended) = (Shared::new(), Arc::new(AtomicBool::new(false)));
            let (reader, has_ended) = (shared.clone(), ended.clone());
            let closer = thread::spawn(move || {
                reader.queue.wait_for(1, None, || false);
                assert!(reader.inserted[1].load(Ordering::Relaxed));
                has_ended.store(true, Ordering::Release);
                reader.queue.wake();
            });
            shared.write();
            shared.queue.wait_for(2, None, || ended.load(Ordering::Acquire));
            closer.join().unwrap();
        });
    }

    /// With a ring of two, the third writer may have to wait before it can record its insert.
    #[test]
    fn loom_three_writers() {
        model(4, 3, false);
    }
}
