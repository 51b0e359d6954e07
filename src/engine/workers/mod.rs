//! [`Workers`]: how many background threads a store has and uses, and how they are woken.

mod awaited;
mod fetchers;
mod load;
mod side_by_side;
mod signal;
pub(crate) mod stand_in;

pub(crate) use awaited::Awaited;
pub(crate) use fetchers::Fetchers;
pub(crate) use load::{Lane, Load};
pub(crate) use side_by_side::{run_parts, side_by_side};
pub(crate) use signal::Signal;

use crate::fs::Background;
use crate::sync::std_lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Workers {
    /// The threads for flushes and compactions. 0 if the store is read-only or [`Background::Stepped`].
    pub(crate) threads: usize,
    /// Whether stalled writers must do background work themselves.
    pub(crate) stepped: bool,
    /// Whether the threads belong to a pool, and outlive the store.
    pub(crate) are_shared: bool,
    cores: usize,
    /// The threads of compactions that have turned to a flush.
    aside: AtomicUsize,
    /// How many threads a flush needs to keep up with the writers.
    flush_demand: AtomicUsize,
    /// The threads of the program that wait for a flush.
    awaiting: AtomicUsize,
    load: Mutex<Load>,
    /// Says that there may be a flush or a compaction to do.
    pub(crate) work: Signal,
    /// Says that a store of a pool has submitted writes. Any other store has a thread of its own for them.
    pub(crate) syncs: Signal,
    are_stopped: AtomicBool,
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

/// Counts threads until it is dropped.
pub(crate) struct Counted<'a> {
    count: &'a AtomicUsize,
    pub(crate) threads: usize,
}

impl Counted<'_> {
    pub(crate) fn new(count: &AtomicUsize, threads: usize) -> Counted<'_> {
        count.fetch_add(threads, Ordering::Relaxed);
        Counted { count, threads }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(self.threads, Ordering::Relaxed);
    }
}

impl Workers {
    /// For `threads` background threads, or for none if the environment has no threads.
    pub(crate) fn new(background: Background, threads: usize) -> Workers {
        let stepped = background == Background::Stepped;
        Workers {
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
            load: Mutex::new(Load::new(threads)),
            work: Signal::default(),
            syncs: Signal::default(),
            are_stopped: AtomicBool::new(false),
        }
    }

    /// The same for a pool.
    pub(crate) fn shared(threads: usize) -> Workers {
        Workers { are_shared: true, ..Workers::new(Background::Threads, threads) }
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

    /// Whether one thread begins no compaction. Those may hang in a hook or a sync, or serve another store.
    pub(crate) fn keep_one_for_flushes(&self) -> bool {
        self.threads > 1
    }

    /// Counts a thread of a compaction as one that flushes, until the result is dropped. `None` if a flush
    /// has a core without it.
    pub(crate) fn step_aside(&self) -> Option<Counted<'_>> {
        let is_crowded = self.load().busy()
            >= self.cores_for_compactions().saturating_add(self.aside.load(Ordering::Relaxed));
        is_crowded.then(|| Counted::new(&self.aside, 1))
    }

    /// How many threads the next flush has.
    pub(crate) fn flush_threads(&self) -> usize {
        let is_awaited = self.awaiting.load(Ordering::Relaxed) > 0;
        let wanted = if is_awaited { self.cores } else { self.flush_demand.load(Ordering::Relaxed) };
        wanted.min(self.load().threads)
    }

    /// Lets flushes take all cores, until the result is dropped.
    pub(crate) fn await_flush(&self) -> Counted<'_> {
        Counted::new(&self.awaiting, 1)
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

    /// Tells the threads that there may be work.
    pub(crate) fn wake(&self) {
        self.work.signal();
    }

    /// Ends the threads. Each finishes its current piece of work first.
    pub(crate) fn stop(&self) {
        self.are_stopped.store(true, Ordering::Release);
        self.work.signal();
        self.syncs.signal();
    }

    /// Whether the threads must end.
    pub(crate) fn are_stopped(&self) -> bool {
        self.are_stopped.load(Ordering::Acquire)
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
