//! [`PublishQueue`]: makes writes visible in sequence number order, although they are inserted in parallel.

use crate::sync::{AtomicU64, AtomicUsize, Condvar, Mutex, Ordering, lock, order, wait};
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::task::{Poll, Waker};
use std::time::Instant;

/// Before it sleeps, a writer polls this often for each entry that is ahead of it, up to `MAX_SPINS`. An
/// insert takes less time than going to sleep.
const SPINS_AN_ENTRY: u64 = 256;
const MAX_SPINS: u64 = if cfg!(loom) { 0 } else { 2048 };

/// The position of a write in the [`PublishQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a ticket that is never published stops all writes behind it"]
pub(crate) struct Ticket {
    /// The last sequence number of the write before it.
    pub(super) after: SeqNo,
    pub(crate) last_seqno: SeqNo,
}

/// Makes writes visible in the order of their sequence numbers.
///
/// Writers take their tickets under the commit lock. They then insert in parallel and finish in any order. A
/// writer that finds the write before it visible publishes its own, without a lock. Any other polls for a
/// moment, and then leaves its ticket and sleeps. The writer before it publishes that ticket too, and wakes
/// it.
///
/// ```text
///   ticket       4    5    6    7    8    9     5 finishes: that writer publishes 5, 6 and 7,
///   inserted     ✓    ·    ✓    ✓    ·    ✓     and wakes the writers of 6 and 7, but not that of 9
///   published    ✓
/// ```
///
/// Invariants:
/// - Only the holder of the ticket that follows `visible` changes it. A ticket that was left belongs to the
///   holder of the lock.
/// - When `visible` is `s`, every entry up to `s` is in its memtable, and a thread that has read `s` from
///   `visible` sees these entries (release and acquire).
/// - A writer stores `visible`, and then loads `waiting`. A sleeper does the opposite. All four accesses are
///   sequentially consistent, so at least one of the two threads sees the other.
/// - Every ticket must be published. Otherwise all later writes wait forever.
#[repr(align(128))]
pub(crate) struct PublishQueue {
    visible: AtomicU64,
    /// The number of `sleepers`. Written under their lock.
    waiting: AtomicUsize,
    /// The number of writers among them. Only a hint for polling, so loom need not model it.
    late: std::sync::atomic::AtomicUsize,
    sleepers: Mutex<Sleepers>,
    /// Wakes the threads in [`wait_for`](PublishQueue::wait_for), mostly readers of change feeds.
    published: Condvar,
}

#[derive(Default)]
struct Sleepers {
    /// The tickets that were left, by their `after`. Each has its last sequence number, and wakes its writer.
    writers: BTreeMap<SeqNo, (SeqNo, Arc<Condvar>)>,
    /// The number of threads that wait for `published`.
    readers: usize,
    /// The tasks that await the next write, by the ids of their feeds.
    tasks: BTreeMap<u64, Waker>,
}

impl PublishQueue {
    /// Creates a queue in which everything up to `visible` is already published.
    pub(crate) fn new(visible: SeqNo) -> PublishQueue {
        PublishQueue {
            visible: AtomicU64::new(visible),
            waiting: AtomicUsize::new(0),
            late: 0.into(),
            sleepers: Mutex::new(Sleepers::default()),
            published: Condvar::new(),
        }
    }

    /// The sequence number up to which everything is visible.
    #[inline]
    pub(crate) fn visible(&self) -> SeqNo {
        self.visible.load(Ordering::Acquire)
    }

    /// Records that the ticket's entries are inserted. Returns when they are visible.
    #[inline]
    pub(crate) fn publish(&self, ticket: Ticket) {
        // A ticket without sequence numbers has the same place as the next one.
        if ticket.after == ticket.last_seqno {
            return;
        }
        let ahead = ticket.after - self.visible();
        if ahead > 0 && !self.wait_for_turn(ticket, ahead) {
            return;
        }
        self.visible.store(ticket.last_seqno, Ordering::SeqCst);
        order();
        if self.waiting.load(Ordering::SeqCst) > 0 {
            self.wake();
        }
    }

    /// Waits until the entries `ahead` of `ticket` are visible. Returns `false` if another thread has
    /// published the ticket.
    #[cold]
    fn wait_for_turn(&self, ticket: Ticket, ahead: u64) -> bool {
        // If others have polled in vain, a writer ahead of them has probably lost its core.
        if self.late.load(Ordering::Relaxed) == 0 {
            for _ in 0..ahead.saturating_mul(SPINS_AN_ENTRY).min(MAX_SPINS) {
                if self.visible() == ticket.after {
                    return true;
                }
                std::hint::spin_loop();
            }
        }
        let woken = Arc::new(Condvar::new());
        let mut sleepers = lock(&self.sleepers);
        sleepers.writers.insert(ticket.after, (ticket.last_seqno, woken.clone()));
        if self.announce(&sleepers) == ticket.after {
            sleepers.writers.remove(&ticket.after);
            self.count(&sleepers);
            return true;
        }
        while sleepers.writers.contains_key(&ticket.after) {
            sleepers = wait(&woken, sleepers);
        }
        false
    }

    fn count(&self, sleepers: &Sleepers) {
        self.late.store(sleepers.writers.len(), Ordering::Relaxed);
        self.waiting
            .store(sleepers.writers.len() + sleepers.readers + sleepers.tasks.len(), Ordering::SeqCst);
    }

    /// Tells writers of a new sleeper. Returns `visible`: each write after that sees the sleeper.
    fn announce(&self, sleepers: &Sleepers) -> SeqNo {
        self.count(sleepers);
        order();
        self.visible.load(Ordering::SeqCst)
    }

    /// Publishes the tickets that were left and are next, and wakes their writers. Also wakes the feeds, so
    /// that they check their conditions again. They check under the lock, so no wake-up is lost between a
    /// check and the sleep.
    #[inline(never)]
    pub(crate) fn wake(&self) {
        let (mut sleepers, mut writers) = (lock(&self.sleepers), Vec::new());
        let mut visible = self.visible();
        while let Some((last_seqno, writer)) = sleepers.writers.remove(&visible) {
            visible = last_seqno;
            writers.push(writer);
        }
        if !writers.is_empty() {
            self.visible.store(visible, Ordering::SeqCst);
        }
        let (tasks, has_readers) = (std::mem::take(&mut sleepers.tasks), sleepers.readers > 0);
        self.count(&sleepers);
        drop(sleepers);
        writers.iter().for_each(|writer| writer.notify_one());
        if has_readers {
            self.published.notify_all();
        }
        tasks.into_values().for_each(Waker::wake);
    }

    /// Wakes the threads of feeds, so that they check their conditions again. Returns the tasks of feeds.
    pub(super) fn wake_readers(&self) -> Vec<Waker> {
        let sleepers = lock(&self.sleepers);
        self.published.notify_all();
        sleepers.tasks.values().cloned().collect()
    }

    /// Like [`wait_for`](PublishQueue::wait_for), for the task of a feed.
    pub(crate) fn poll_for(
        &self,
        seqno: SeqNo,
        (feed, task): (u64, &Waker),
        has_ended: impl Fn() -> bool,
    ) -> Poll<()> {
        let mut sleepers = lock(&self.sleepers);
        let _replaced = sleepers.tasks.insert(feed, task.clone());
        let is_ready = self.announce(&sleepers) >= seqno || has_ended();
        // Dropping a task may run any code.
        drop(sleepers);
        if !is_ready {
            return Poll::Pending;
        }
        self.forget(feed);
        Poll::Ready(())
    }

    /// Drops the task of a feed.
    pub(crate) fn forget(&self, feed: u64) {
        let mut sleepers = lock(&self.sleepers);
        let _task = sleepers.tasks.remove(&feed);
        self.count(&sleepers);
        drop(sleepers);
    }

    /// Sleeps until `seqno` is visible, the deadline passes, or `has_ended` returns true. A thread that makes
    /// `has_ended` true must call [`wake`](PublishQueue::wake) afterwards.
    pub(crate) fn wait_for(&self, seqno: SeqNo, deadline: Option<Instant>, has_ended: impl Fn() -> bool) {
        let mut sleepers = lock(&self.sleepers);
        sleepers.readers += 1;
        while self.announce(&sleepers) < seqno && !has_ended() {
            sleepers = match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
                None => wait(&self.published, sleepers),
                Some(left) if left.is_zero() => break,
                Some(left) => {
                    self.published.wait_timeout(sleepers, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
        sleepers.readers -= 1;
        self.count(&sleepers);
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
        for seqno in [8, 20, 20, 21] {
            queue.publish(Ticket { after: queue.visible(), last_seqno: seqno });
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
                            (Ticket { after: *next - 1, last_seqno: *next }, *next)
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
    fn writers_that_finish_in_reverse_all_get_through() {
        let queue = PublishQueue::new(0);
        let tickets: Vec<Ticket> = (0..192).map(|after| Ticket { after, last_seqno: after + 1 }).collect();
        thread::scope(|scope| {
            let queue = &queue;
            for &ticket in tickets.iter().rev() {
                scope.spawn(move || queue.publish(ticket));
            }
        });
        assert_eq!(queue.visible(), 192);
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
                (Ticket { after: *next - 1, last_seqno: *next }, *next)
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

    /// A writer may publish a ticket that was left, while the next one is being left.
    #[test]
    fn loom_three_writers() {
        model(4, 3, false);
    }
}
