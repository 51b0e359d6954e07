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
    /// The stores that are being flushed.
    flushing: BTreeSet<u64>,
    compacting: usize,
    threads: usize,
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
    fn next(&self) -> Option<Task> {
        let most = self.threads.saturating_sub(1).max(1);
        let flush = self.flushes.next(&self.flushing).filter(|_| self.flushing.len() < most);
        let compaction = self.compactions.next(&BTreeSet::new()).filter(|_| self.compacting < most);
        flush.map(Task::Flush).or(compaction.map(Task::Compaction))
    }
}

impl Queue {
    /// Counts the calling thread as one that takes tasks.
    pub(crate) fn add_thread(&self) {
        std_lock(&self.state).threads += 1;
    }

    /// Queues both tasks of a store, unless they are waiting already. Those that are running are repeated.
    pub(crate) fn push(&self, store: u64) {
        let mut state = std_lock(&self.state);
        state.flushes.stores.insert(store);
        state.compactions.stores.insert(store);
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

    /// Ends a task. Its thread must then take the next one, unless it `leaves`.
    pub(crate) fn finish(&self, task: Task, leaves: bool) {
        let mut state = std_lock(&self.state);
        match task {
            Task::Flush(store) => _ = state.flushing.remove(&store),
            Task::Compaction(_) => state.compacting -= 1,
        }
        if leaves {
            state.threads -= 1;
            self.wake_one(&state);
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
            queue.finish(Flush(ended), false);
            assert_eq!(take_all(&queue), [Flush(next)]);
        }
        queue.add_thread();
        queue.push(1);
        assert_eq!(take_all(&queue), [Compaction(2)]);
    }

    #[test]
    fn a_thread_that_leaves_takes_its_place_with_it() {
        let queue = queue(3, &[1, 2, 3]);
        take_all(&queue);
        queue.finish(Compaction(1), true);
        assert_eq!(take_all(&queue), []);
        queue.finish(Compaction(2), false);
        assert_eq!(take_all(&queue), [Compaction(3)]);
    }
}
