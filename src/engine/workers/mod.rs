//! [`Workers`]: how many background threads a store has and uses, and how they are woken.

mod awaited;
mod fetchers;
mod load;
mod queue;
mod side_by_side;
mod signal;
pub(crate) mod stand_in;
mod sweep;
mod syncs;

pub(crate) use awaited::Awaited;
pub(crate) use fetchers::Fetchers;
pub(crate) use load::{Lane, Load};
pub(crate) use queue::{Queue, Task};
pub(crate) use side_by_side::{run_parts, side_by_side};
pub(crate) use signal::Signal;
pub(crate) use sweep::{FEW, Sweep};
pub(crate) use syncs::Syncs;

use crate::fs::Background;
use crate::sync::std_lock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Workers {
    /// The number of the store in the queue.
    pub(crate) store: u64,
    /// The threads for flushes and compactions. 0 if the store is read-only or [`Background::Stepped`].
    pub(crate) threads: usize,
    /// Whether stalled writers must do background work themselves.
    pub(crate) stepped: bool,
    /// Whether the threads belong to a pool, and outlive the store.
    pub(crate) are_shared: bool,
    cores: usize,
    /// The threads of compactions that wait for a flush.
    aside: AtomicUsize,
    /// How many threads a flush needs to keep up with the writers.
    flush_demand: AtomicUsize,
    /// The threads of the program that wait for a flush.
    awaiting: AtomicUsize,
    /// The stores of a pool share the rest.
    load: Arc<Mutex<Load>>,
    pub(crate) queue: Arc<Queue>,
    /// Unused outside a pool, where a store has a sync thread of its own.
    pub(crate) syncs: Arc<Syncs>,
}

/// The threads of one compaction.
pub(crate) struct Taken<'a> {
    workers: &'a Workers,
    lane: Lane,
    pub(crate) threads: usize,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        std_lock(&self.workers.load).give_back(self.lane, self.threads);
    }
}

/// Counts a thread until it is dropped.
pub(crate) struct Counted<'a>(&'a AtomicUsize);

impl Counted<'_> {
    pub(crate) fn new(count: &AtomicUsize) -> Counted<'_> {
        count.fetch_add(1, Ordering::Relaxed);
        Counted(count)
    }

    /// `None` if the count has reached `most`.
    pub(crate) fn below(count: &AtomicUsize, most: usize) -> Option<Counted<'_>> {
        let add = |now| (now < most).then_some(now + 1);
        count.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok().map(|_| Counted(count))
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Workers {
    /// For `threads` background threads, or for none if the environment has no threads.
    pub(crate) fn new(background: Background, threads: usize) -> Workers {
        let stepped = background == Background::Stepped;
        Workers {
            store: 0,
            threads: if stepped { 0 } else { threads },
            stepped,
            are_shared: false,
            // A store without threads does the same on every machine.
            cores: if stepped {
                usize::MAX
            } else {
                std::thread::available_parallelism().map_or(1, usize::from)
            },
            aside: AtomicUsize::new(0),
            flush_demand: AtomicUsize::new(1),
            awaiting: AtomicUsize::new(0),
            load: Arc::new(Mutex::new(Load::new(threads))),
            queue: Arc::default(),
            syncs: Arc::default(),
        }
    }

    /// These threads of a pool, for the store with this number.
    pub(crate) fn shared_with(&self, store: u64) -> Workers {
        Workers {
            store,
            are_shared: true,
            aside: AtomicUsize::new(0),
            flush_demand: AtomicUsize::new(1),
            awaiting: AtomicUsize::new(0),
            load: self.load.clone(),
            queue: self.queue.clone(),
            syncs: self.syncs.clone(),
            ..*self
        }
    }

    /// What the compactions are using now.
    pub(crate) fn load(&self) -> Load {
        *std_lock(&self.load)
    }

    /// All cores but one, if there are several. A thread of the program that wakes on a busy core may wait
    /// for milliseconds, whatever its priority.
    pub(crate) fn cores_for_compactions(&self) -> usize {
        (self.cores - 1).max(1)
    }

    /// Whether one of those is free.
    pub(crate) fn has_spare_core(&self) -> bool {
        self.load().busy() < self.cores_for_compactions()
    }

    /// Whether compactions leave a thread to flushes.
    pub(crate) fn keep_one_for_flushes(&self) -> bool {
        self.threads > 1
    }

    /// Counts a thread of a compaction as one that leaves its core to a flush, until the result is dropped.
    /// `None` if the flush has a core without it.
    pub(crate) fn step_aside(&self) -> Option<Counted<'_>> {
        Counted::below(&self.aside, (self.load().busy() + 1).saturating_sub(self.cores_for_compactions()))
    }

    /// How many threads the next flush has.
    pub(crate) fn flush_threads(&self) -> usize {
        let is_awaited = self.awaiting.load(Ordering::Relaxed) > 0;
        let wanted = if is_awaited { self.cores } else { self.flush_demand.load(Ordering::Relaxed) };
        wanted.min(self.load().threads)
    }

    /// Lets flushes take all cores, until the result is dropped.
    pub(crate) fn await_flush(&self) -> Counted<'_> {
        Counted::new(&self.awaiting)
    }

    /// Takes note that writers have added `written` bytes to memtables during a flush of `flushed` bytes.
    /// Beyond half, they are slowed. Below a quarter, fewer threads will do, and these write larger tables.
    pub(crate) fn note_flush(&self, flushed: u64, written: u64) {
        let mut demand = self.flush_demand.load(Ordering::Relaxed);
        if written > flushed / 2 {
            demand *= 2;
        } else if written < flushed / 4 {
            demand -= 1;
        }
        self.flush_demand
            .store(demand.clamp(1, self.cores_for_compactions().min(self.load().threads)), Ordering::Relaxed);
    }

    /// [Takes](Load::take) threads for a compaction, until the result is dropped.
    pub(crate) fn take(&self, lane: Lane, wanted: usize, expects_runs: bool) -> Taken<'_> {
        Taken { workers: self, lane, threads: std_lock(&self.load).take(lane, wanted, expects_runs) }
    }

    /// Tells the threads that the store may have work.
    pub(crate) fn wake(&self) {
        self.queue.push(self.store);
    }

    /// Tells the threads that the store may have a compaction, for which it lacks a thread or a turn now.
    pub(crate) fn defer(&self) {
        self.queue.defer(self.store);
    }

    /// Tells a pool that the store may have work for a sync thread.
    pub(crate) fn wake_syncs(&self) {
        if self.are_shared {
            self.syncs.push(self.store);
        }
    }

    /// The same, at the pool's next look.
    pub(crate) fn wake_syncs_later(&self) {
        if self.are_shared {
            self.syncs.push_later(self.store);
        }
    }

    /// Ends the threads. Each finishes its current piece of work first.
    pub(crate) fn stop(&self) {
        self.queue.stop();
        // That wakes the thread which watches the logs of a pool.
        self.syncs.push(self.store);
    }

    /// Whether the threads must end.
    pub(crate) fn are_stopped(&self) -> bool {
        self.queue.is_stopped()
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn one_compaction_steps_aside_for_a_flush_once_they_have_all_cores_but_one() {
        let workers = Workers { cores: 3, ..Workers::new(Background::Threads, 4) };
        let _first = workers.take(Lane::L0, 1, true);
        assert!(workers.has_spare_core() && workers.step_aside().is_none());
        let _second = workers.take(Lane::Deeper, 1, true);
        let aside = workers.step_aside();
        assert!(!workers.has_spare_core() && aside.is_some() && workers.step_aside().is_none());
        drop(aside);
        assert!(workers.step_aside().is_some());
    }

    #[test]
    fn a_flush_has_the_threads_that_its_writers_need() {
        let workers = Workers { cores: 6, ..Workers::new(Background::Threads, 7) };
        let threads = [0, 90, 90, 90, 40, 10].map(|written| {
            workers.note_flush(100, written);
            workers.flush_threads()
        });
        let _awaited = workers.await_flush();
        assert_eq!((threads, workers.flush_threads()), ([1, 2, 4, 5, 5, 4], 6));
    }
}
