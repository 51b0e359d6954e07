//! [`Plan`]: runs the threads of a workload. A [`Meter`] times the operations of each.

use super::dataset::Dataset;
use super::latency::{histogram, nanos};
use super::store::{Result, Store};
use super::worker::Worker;
use hdrhistogram::Histogram;
use std::ops::Range;
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// After how many operations a thread checks the time limit.
const LOOK: u64 = 64;
/// After how many operations a thread reports its progress.
const PROGRESS_STEP: u64 = 4096;

/// What one thread of a workload does.
type Work<'a> = &'a (dyn Fn(&mut Worker<'_>, &mut Meter<'_>) -> Result<()> + Sync);

/// Takes a number of further operations that are done.
pub(super) type Progress<'a> = &'a (dyn Fn(u64) + Sync);

/// How a workload runs.
#[derive(Clone, Copy)]
pub struct Plan<'a> {
    /// The number of the workload, for [`Worker::new`].
    pub workload: u64,
    /// Threads that share the operations.
    pub threads: u64,
    /// The operations of all threads together.
    pub operations: u64,
    /// The workload ends early after this time.
    pub time: Option<Duration>,
    /// The numbers, for [`Worker::new`], of an additional thread that overwrites records until the others
    /// have finished.
    pub writer: Option<(u64, u64)>,
    /// Is told of the operations from time to time.
    pub progress: Progress<'a>,
}

/// The results of a workload.
pub struct Done {
    /// The number of operations. For a scan of all records, the number of pairs.
    pub operations: u64,
    /// The time from the start of the threads to the end of the last.
    pub elapsed: Duration,
    /// Latencies in nanoseconds of operations or batches.
    pub latencies: Histogram<u64>,
    /// Bytes of keys and values that were written, also by the additional writer.
    pub user_bytes: u64,
    /// Operations per second of the additional writer.
    pub beside: Option<f64>,
}

impl Done {
    /// The results of operations that have written nothing.
    pub fn new(operations: u64, elapsed: Duration, latencies: Histogram<u64>) -> Done {
        Done { operations, elapsed, latencies, user_bytes: 0, beside: None }
    }
}

impl Plan<'_> {
    /// Runs `work` in each thread. The first error ends them all.
    pub fn run(&self, store: &dyn Store, data: &Dataset, work: Work<'_>) -> Result<Done> {
        let stop = AtomicBool::new(false);
        // A start barrier. The workers wait for this lock, which is released once all of them exist, or when
        // one cannot be created.
        let gate = RwLock::new(());
        let (ready, those_ready) = channel();
        let run = |plan: &Plan<'_>, (workload, thread), share, work: Work<'_>| {
            let (mut worker, latencies) = (Worker::new(store, data, workload, thread), histogram());
            let _ = ready.send(());
            drop(gate.read());
            let mut meter = Meter::start(plan, share, latencies?, &stop);
            work(&mut worker, &mut meter).inspect_err(|_| stop.store(true, Ordering::Release))?;
            Ok(Done { user_bytes: worker.user_bytes, ..meter.done })
        };
        let unseen = Plan { time: None, progress: &|_| (), ..*self };
        let overwrite: Work<'_> = &|worker, meter| meter.repeat(|_| worker.on_any(Worker::put));
        thread::scope(|scope| {
            let (shut, run) = (gate.write(), &run);
            let no_thread = |e| {
                stop.store(true, Ordering::Release);
                format!("the system gives no thread: {e}; end other processes, or ask for fewer --threads")
            };
            let start = |plan, numbers, share, work| {
                let thread = move || run(plan, numbers, share, work);
                thread::Builder::new().spawn_scoped(scope, thread).map_err(no_thread)
            };
            let mut workers = Vec::new();
            for thread in 0..self.threads {
                let share = share(self.operations, thread, self.threads);
                workers.push(start(self, (self.workload, thread), share, work)?);
            }
            let writer =
                self.writer.map(|numbers| start(&unseen, numbers, 0..u64::MAX, overwrite)).transpose()?;
            those_ready.iter().take(workers.len() + usize::from(writer.is_some())).for_each(drop);
            let began = Instant::now();
            drop(shut);
            let parts = workers.into_iter().map(join).collect();
            let elapsed = began.elapsed();
            stop.store(true, Ordering::Release);
            total(parts, writer.map(join), elapsed)
        })
    }
}

/// Part `i` of `parts` equal parts of `count` operations.
fn share(count: u64, i: u64, parts: u64) -> Range<u64> {
    let start = |i| (u128::from(count) * u128::from(i) / u128::from(parts)) as u64;
    start(i)..start(i + 1)
}

fn join(thread: ScopedJoinHandle<'_, Result<Done>>) -> Result<Done> {
    thread.join().unwrap_or_else(|_| Err("a thread of the workload panicked".into()))
}

fn total(parts: Vec<Result<Done>>, writer: Option<Result<Done>>, elapsed: Duration) -> Result<Done> {
    let mut whole = Done::new(0, elapsed, histogram()?);
    for part in parts {
        let part = part?;
        whole.operations += part.operations;
        whole.user_bytes += part.user_bytes;
        whole.latencies.add(part.latencies)?;
    }
    if let Some(writer) = writer.transpose()? {
        whole.user_bytes += writer.user_bytes;
        whole.beside = Some(writer.operations as f64 / elapsed.as_secs_f64());
    }
    Ok(whole)
}

/// Times the operations of one thread, and says when it must end.
pub struct Meter<'a> {
    /// The numbers of the operations that this thread has yet to run.
    pub share: Range<u64>,
    done: Done,
    /// The end of the previous operation.
    last: Instant,
    until: Option<Instant>,
    stop: &'a AtomicBool,
    progress: Progress<'a>,
}

impl<'a> Meter<'a> {
    fn start(plan: &Plan<'a>, share: Range<u64>, latencies: Histogram<u64>, stop: &'a AtomicBool) -> Self {
        let (last, done) = (Instant::now(), Done::new(0, Duration::ZERO, latencies));
        Meter { share, done, last, until: plan.time.map(|time| last + time), stop, progress: plan.progress }
    }

    /// Whether the thread is to run another operation.
    pub fn goes_on(&self) -> bool {
        let is_late =
            self.done.operations.is_multiple_of(LOOK) && self.until.is_some_and(|at| self.last >= at);
        let has_begun = self.done.operations > 0;
        !(self.share.is_empty() || has_begun && is_late || self.stop.load(Ordering::Relaxed))
    }

    /// Records that `count` operations have ended together, with one latency.
    pub fn record(&mut self, count: u64) {
        let now = Instant::now();
        self.done.latencies.saturating_record(nanos(now - self.last));
        self.last = now;
        self.share.start += count;
        self.done.operations += count;
        if self.done.operations.is_multiple_of(PROGRESS_STEP) {
            (self.progress)(PROGRESS_STEP);
        }
    }

    /// Runs and records one operation after the other. `operation` gets the number of each.
    pub(crate) fn repeat(&mut self, mut operation: impl FnMut(u64) -> Result<()>) -> Result<()> {
        while self.goes_on() {
            operation(self.share.start)?;
            self.record(1);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cover_all_operations() {
        for (count, parts) in [(0, 1), (10, 3), (3, 10), (100_000, 7)] {
            assert!((0..parts).flat_map(|i| share(count, i, parts)).eq(0..count));
        }
    }
}
