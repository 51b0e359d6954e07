//! [`Workers`]: the background threads of a store. Defines what each thread does and wakes the threads.

mod awaited;
mod fetchers;
mod load;
mod side_by_side;
pub(crate) mod stand_in;

pub(crate) use awaited::Awaited;
pub(crate) use fetchers::Fetchers;
pub(crate) use load::{Lane, Load};
pub(crate) use side_by_side::{run_parts, side_by_side};

use crate::fs::Background;
use crate::sync::std_lock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// What a background thread does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    /// Flushes and compactions, flushes first.
    All,
    Flush,
    Compaction,
    /// Makes the submitted writes of the stores of a pool durable. Any other store has a thread of its own
    /// for that.
    Sync,
}

impl Duty {
    fn flushes(self) -> bool {
        matches!(self, Duty::All | Duty::Flush)
    }

    fn compacts(self) -> bool {
        matches!(self, Duty::All | Duty::Compaction)
    }
}

/// Assigns duties to the background threads of a store, and wakes or stops the threads.
#[derive(Debug)]
pub(crate) struct Workers {
    /// One duty for each thread. Empty if the store is read-only or has no threads ([`Background::Stepped`]).
    pub(crate) duties: Vec<Duty>,
    /// Whether stalled writers must do background work themselves.
    pub(crate) stepped: bool,
    /// Whether the threads belong to a pool, and outlive the store.
    pub(crate) are_shared: bool,
    cores: usize,
    /// The threads that are writing the tables of a flush.
    flushing: AtomicUsize,
    /// How many threads a flush needs to keep up with the writers.
    flush_demand: AtomicUsize,
    /// The threads of the program that wait for a flush.
    awaiting: AtomicUsize,
    load: Mutex<Load>,
    work: Mutex<Work>,
    changed: Condvar,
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

/// The wake-up flags that no thread has consumed yet.
#[derive(Debug, Default)]
struct Work {
    flush: bool,
    compaction: bool,
    sync: bool,
    stopped: bool,
}

impl Work {
    /// Clears the wake-up flags that apply to `duty`. Returns whether any was set.
    fn take(&mut self, duty: Duty) -> bool {
        let pending = (self.flush && duty.flushes()) || (self.compaction && duty.compacts());
        self.flush &= !duty.flushes();
        self.compaction &= !duty.compacts();
        pending || (duty == Duty::Sync && std::mem::take(&mut self.sync))
    }
}

impl Workers {
    /// Assigns duties to `threads` background threads, or to none if the environment has no threads. With
    /// several threads, the first one only flushes.
    pub(crate) fn new(background: Background, threads: usize) -> Workers {
        let stepped = background == Background::Stepped;
        let duties = match threads {
            _ if stepped => Vec::new(),
            1 => vec![Duty::All],
            _ => (0..threads).map(|n| if n == 0 { Duty::Flush } else { Duty::Compaction }).collect(),
        };
        Workers {
            duties,
            stepped,
            are_shared: false,
            // A store without threads does the same on every machine.
            cores: if stepped {
                usize::MAX
            } else {
                std::thread::available_parallelism().map_or(1, usize::from)
            },
            flushing: AtomicUsize::new(0),
            flush_demand: AtomicUsize::new(1),
            awaiting: AtomicUsize::new(0),
            load: Mutex::new(Load::new(threads)),
            work: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// The threads of a pool: `threads` for flushes and compactions, and one for syncs.
    pub(crate) fn shared(threads: usize) -> Workers {
        let mut workers = Workers { are_shared: true, ..Workers::new(Background::Threads, threads) };
        workers.duties.push(Duty::Sync);
        workers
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

    /// Takes the threads for a flush.
    pub(crate) fn begin_flush(&self) -> Counted<'_> {
        let is_awaited = self.awaiting.load(Ordering::Relaxed) > 0;
        let wanted = if is_awaited { self.cores } else { self.flush_demand.load(Ordering::Relaxed) };
        Counted::new(&self.flushing, wanted.min(self.load().threads))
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

    /// Whether a flush runs on the core that compactions leave to the program.
    pub(crate) fn flush_has_last_core(&self) -> bool {
        let flushing = self.flushing.load(Ordering::Relaxed);
        flushing > 0 && flushing + self.load().busy() > self.cores_for_compactions()
    }

    /// [Takes](Load::take) threads for a compaction, until the result is dropped.
    pub(crate) fn take(&self, lane: Lane, wanted: usize, expects_runs: bool) -> Taken<'_> {
        Taken { workers: self, lane, threads: std_lock(&self.load).take(lane, wanted, expects_runs) }
    }

    /// Whether one thread is dedicated to flushes.
    pub(crate) fn flushes_are_apart(&self) -> bool {
        self.duties.first() == Some(&Duty::Flush)
    }

    /// Tells all threads that there may be work.
    pub(crate) fn wake(&self) {
        self.wake_for(Duty::All);
    }

    /// Tells the threads of this duty that there may be work.
    pub(crate) fn wake_for(&self, duty: Duty) {
        let mut work = std_lock(&self.work);
        work.flush |= duty.flushes();
        work.compaction |= duty.compacts();
        work.sync |= duty == Duty::Sync;
        self.changed.notify_all();
    }

    /// Waits until there may be work for a thread of this duty, for at most `limit`. Returns whether work was
    /// announced, or `None` if the thread must end.
    pub(crate) fn wait_for_work(&self, duty: Duty, limit: Duration) -> Option<bool> {
        let mut work = std_lock(&self.work);
        let mut was_woken = work.take(duty);
        if !was_woken && !work.stopped {
            work = self.changed.wait_timeout(work, limit).unwrap_or_else(PoisonError::into_inner).0;
            was_woken = work.take(duty);
        }
        (!work.stopped).then_some(was_woken)
    }

    /// Ends the threads. Each finishes its current piece of work first.
    pub(crate) fn stop(&self) {
        std_lock(&self.work).stopped = true;
        self.changed.notify_all();
    }

    /// Whether the threads must end.
    pub(crate) fn are_stopped(&self) -> bool {
        std_lock(&self.work).stopped
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn each_duty_is_told_of_its_own() {
        let workers = Workers::new(Background::Threads, 2);
        let took = |duty| std_lock(&workers.work).take(duty);
        workers.wake();
        assert!(took(Duty::Flush) && took(Duty::Compaction));
        assert!(!took(Duty::All));
        workers.wake_for(Duty::Compaction);
        assert!(!took(Duty::Flush) && took(Duty::All) && !took(Duty::Compaction));
        // A thread does not wait if a wake-up is already pending.
        workers.wake_for(Duty::Flush);
        assert_eq!(workers.wait_for_work(Duty::Flush, Duration::MAX), Some(true));
        assert_eq!(workers.wait_for_work(Duty::Flush, Duration::ZERO), Some(false));
        workers.stop();
        assert_eq!(workers.wait_for_work(Duty::Flush, Duration::MAX), None);
    }

    #[test]
    fn a_flush_needs_one_of_the_cores_for_compactions() {
        let workers = Workers { cores: 3, ..Workers::new(Background::Threads, 4) };
        let (flush, _first) = (workers.begin_flush(), workers.take(Lane::L0, 1, true));
        assert!(workers.has_spare_core() && !workers.flush_has_last_core());
        let _second = workers.take(Lane::Deeper, 1, true);
        assert!(!workers.has_spare_core() && workers.flush_has_last_core());
        drop(flush);
        assert!(!workers.flush_has_last_core());
    }

    #[test]
    fn a_flush_has_the_threads_that_its_writers_need() {
        let workers = Workers { cores: 6, ..Workers::new(Background::Threads, 7) };
        let threads = [0, 90, 90, 90, 40, 10].map(|written| {
            workers.note_flush(100, written);
            workers.begin_flush().threads
        });
        let _awaited = workers.await_flush();
        assert_eq!((threads, workers.begin_flush().threads), ([1, 2, 4, 5, 5, 4], 6));
    }
}
