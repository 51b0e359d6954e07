//! [`Queue`]: the stores that may have background work, and which task a thread takes next.
//!
//! All threads are alike, and take flushes first. The stores take turns, and one thread flushes a store at a
//! time. Of several threads, neither kind of task gets all: a compaction may take hours or hang in a hook,
//! and busy stores always have another flush.

use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// A step of background work, with the number of its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    Flush(u64),
    Compaction(u64),
}

impl Task {
    pub(crate) fn store(self) -> u64 {
        let (Task::Flush(store) | Task::Compaction(store)) = self;
        store
    }
}

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    flushes: Waiting,
    compactions: Waiting,
    /// The stores whose compactions wait for the end of another store's.
    deferred: BTreeSet<u64>,
    /// The stores that are being flushed.
    flushing: BTreeSet<u64>,
    compacting: usize,
    threads: usize,
    /// How many of the threads have a [stand-in](super::stand_in), and only finish their compaction.
    leaving: usize,
    is_stopped: bool,
}

/// The stores that wait for one kind of task.
#[derive(Debug, Default)]
struct Waiting {
    stores: BTreeSet<u64>,
    /// The store that had the last turn.
    last: u64,
}

impl Waiting {
    fn next(&self, busy: &BTreeSet<u64>) -> Option<u64> {
        let in_turn = self.stores.range(self.last + 1..).chain(self.stores.range(..=self.last));
        in_turn.copied().find(|store| !busy.contains(store))
    }

    fn remove(&mut self, store: u64) {
        self.stores.remove(&store);
        self.last = store;
    }
}

impl State {
    fn push(&mut self, store: u64) {
        self.flushes.stores.insert(store);
        self.compactions.stores.insert(store);
    }

    fn next(&self) -> Option<Task> {
        let most = self.threads.saturating_sub(self.leaving + 1).max(1);
        let flush = self.flushes.next(&self.flushing).filter(|_| self.flushing.len() < most);
        let compaction =
            self.compactions.next(&BTreeSet::new()).filter(|_| self.compacting < most + self.leaving);
        flush.map(Task::Flush).or(compaction.map(Task::Compaction))
    }
}

impl Queue {
    /// Counts the calling thread as one that takes tasks.
    pub(crate) fn add_thread(&self) {
        std_lock(&self.state).threads += 1;
    }

    /// Takes note that the calling thread will take no further task.
    pub(crate) fn leave(&self) {
        let mut state = std_lock(&self.state);
        state.leaving += 1;
        self.wake_one(&state);
    }

    /// Queues the compaction of a store once another one has done some work.
    pub(crate) fn defer(&self, store: u64) {
        std_lock(&self.state).deferred.insert(store);
    }

    /// Queues both tasks of a store, unless they are waiting already. Those that are running are repeated.
    pub(crate) fn push(&self, store: u64) {
        let mut state = std_lock(&self.state);
        state.push(store);
        self.wake_one(&state);
    }

    /// Waits for a task, for at most `limit`. The caller must [`finish`](Queue::finish) it.
    pub(crate) fn take(&self, limit: Duration) -> Option<Task> {
        let is_idle = |state: &mut State| !state.is_stopped && state.next().is_none();
        let waited = self.changed.wait_timeout_while(std_lock(&self.state), limit, is_idle);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let task = state.next().filter(|_| !state.is_stopped)?;
        match task {
            Task::Flush(store) => {
                state.flushes.remove(store);
                state.flushing.insert(store);
            }
            Task::Compaction(store) => {
                state.compactions.remove(store);
                state.compacting += 1;
            }
        }
        self.wake_one(&state);
        Some(task)
    }

    /// Ends a task. If it `has_worked`, its store is queued again, behind the others.
    pub(crate) fn finish(&self, task: Task, has_worked: bool, has_left: bool) {
        let state = &mut *std_lock(&self.state);
        match task {
            Task::Flush(store) => _ = state.flushing.remove(&store),
            Task::Compaction(store) => {
                state.compacting -= 1;
                if has_worked {
                    state.compactions.stores.append(&mut state.deferred);
                    state.compactions.last = store;
                }
            }
        }
        if has_worked {
            state.push(task.store());
        }
        // Any other thread takes the next task itself.
        if has_left {
            state.threads -= 1;
            state.leaving -= 1;
            self.wake_one(state);
        }
    }

    fn wake_one(&self, state: &State) {
        if state.next().is_some() {
            self.changed.notify_one();
        }
    }

    /// Gives out no more tasks.
    pub(super) fn stop(&self) {
        std_lock(&self.state).is_stopped = true;
        self.changed.notify_all();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        std_lock(&self.state).is_stopped
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::Task::{Compaction, Flush};
    use super::*;

    fn queue(threads: usize, stores: &[u64]) -> Queue {
        let queue = Queue::default();
        (0..threads).for_each(|_| queue.add_thread());
        stores.iter().for_each(|&store| queue.push(store));
        queue
    }

    fn take_all(queue: &Queue) -> Vec<Task> {
        std::iter::from_fn(|| queue.take(Duration::ZERO)).collect()
    }

    #[test]
    fn flushes_come_first_and_neither_kind_gets_all_threads() {
        assert_eq!(take_all(&queue(3, &[1, 2, 3])), [Flush(1), Flush(2), Compaction(1), Compaction(2)]);
    }

    #[test]
    fn a_store_is_flushed_again_only_after_its_running_flush_and_the_other_stores() {
        let queue = queue(2, &[1, 2]);
        assert_eq!(take_all(&queue), [Flush(1), Compaction(1)]);
        queue.push(1);
        for (ended, next) in [(1, 2), (2, 1)] {
            queue.finish(Flush(ended), false, false);
            assert_eq!(take_all(&queue), [Flush(next)]);
        }
        queue.add_thread();
        queue.push(1);
        assert_eq!(take_all(&queue), [Compaction(2)]);
    }

    #[test]
    fn a_stand_in_frees_the_place_of_one_compaction() {
        let queue = queue(2, &[1, 2, 3]);
        assert_eq!(take_all(&queue), [Flush(1), Compaction(1)]);
        queue.leave();
        queue.add_thread();
        assert_eq!(take_all(&queue), [Compaction(2)]);
        queue.finish(Compaction(1), false, true);
        assert_eq!(take_all(&queue), []);
        queue.finish(Compaction(2), false, false);
        assert_eq!(take_all(&queue), [Compaction(3)]);
    }

    #[test]
    fn a_deferred_store_comes_before_the_one_that_it_has_waited_for() {
        let queue = queue(2, &[1, 2]);
        take_all(&queue);
        queue.leave();
        queue.add_thread();
        assert_eq!(take_all(&queue), [Compaction(2)]);
        queue.defer(2);
        queue.finish(Compaction(2), false, false);
        assert_eq!(take_all(&queue), []);
        queue.finish(Compaction(1), true, true);
        assert_eq!(take_all(&queue), [Compaction(2)]);
    }
}
