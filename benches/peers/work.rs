//! Runs the threads of a workload on a store, and collects the results.

use crate::latency::histogram;
use crate::pace::{Long, longfill};
use crate::peer::{Order, Peer, Result};
use crate::worker::{Shared, Worker};
use crate::workload::Workload;
use esker_tools::bench::record::{is_value_of, key, number_of};
use hdrhistogram::Histogram;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

/// The records, and the time limit of a workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
    /// The workload ends after this time, unless it [is whole](Workload::is_whole).
    pub(crate) time: Duration,
}

/// The results of a workload.
#[derive(Debug)]
pub(crate) struct Done {
    /// The number of operations. For a scan of all records, the number of pairs.
    pub(crate) operations: u64,
    pub(crate) elapsed: Duration,
    /// Latencies in nanoseconds of operations or batches. Empty for scans over everything.
    pub(crate) latencies: Histogram<u64>,
    /// Bytes of keys and values that were written.
    pub(crate) user_bytes: u64,
    /// Operations per second of the additional writing thread in `readwhilewriting`.
    pub(crate) beside: Option<f64>,
    /// Further results of `longfill`.
    pub(crate) long: Option<Long>,
}

impl Done {
    /// The results of operations. The fields that only some workloads have stay empty.
    pub(crate) fn new(operations: u64, elapsed: Duration, latencies: Histogram<u64>) -> Done {
        Done { operations, elapsed, latencies, user_bytes: 0, beside: None, long: None }
    }
}

/// Runs a workload.
pub(crate) fn work(peer: &dyn Peer, workload: Workload, scale: Scale) -> Result<Done> {
    match workload {
        Workload::Readseq | Workload::Readreverse => return walk(peer, workload, scale),
        Workload::Longfill => return longfill(peer, scale),
        _ => {}
    }
    let shared = Shared::new(scale);
    let began = Instant::now();
    let until = if workload.is_whole() { None } else { Some(began + scale.time) };
    let threads = workload.threads();
    let (parts, beside) = thread::scope(|scope| {
        let start = |workload, thread: u64, of: u64, until| {
            let worker = Worker::new(peer, workload, scale, &shared, thread, of);
            scope.spawn(move || worker.and_then(|worker| worker.run(until)))
        };
        let workers: Vec<_> = (0..threads).map(|thread| start(workload, thread, threads, until)).collect();
        let writer = (workload == Workload::Readwhilewriting)
            .then(|| start(Workload::Overwrite, 1, 1, Some(began + Duration::from_secs(1 << 30))));
        let join = |worker: thread::ScopedJoinHandle<'_, Result<Done>>| {
            worker.join().unwrap_or_else(|_| Err("a thread of the workload panicked".into()))
        };
        let parts: Vec<Result<Done>> = workers.into_iter().map(join).collect();
        shared.stop.store(true, Ordering::Release);
        (parts, writer.map(join))
    });
    let mut whole = Done::new(0, began.elapsed(), histogram()?);
    for part in parts {
        let part = part?;
        whole.operations += part.operations;
        whole.user_bytes += part.user_bytes;
        whole.latencies.add(part.latencies)?;
    }
    if let Some(beside) = beside.transpose()? {
        whole.beside = Some(beside.operations as f64 / beside.elapsed.as_secs_f64());
    }
    if workload == Workload::Counters {
        check_counters(peer, whole.operations)?;
    }
    Ok(whole)
}

/// Fails unless the counters add up to `sum`.
fn check_counters(peer: &dyn Peer, sum: u64) -> Result<()> {
    let mut found = 0;
    peer.scan(&key(0), Order::Forwards, &mut |_, value| {
        found += value.try_into().map_or(0, |value| peer.counted(value));
        true
    })?;
    if found == sum { Ok(()) } else { Err(format!("the counters add up to {found}, not to {sum}").into()) }
}

/// Reads every record in order.
fn walk(peer: &dyn Peer, workload: Workload, scale: Scale) -> Result<Done> {
    let backwards = workload == Workload::Readreverse;
    let (order, from) = match backwards {
        true => (Order::Backwards, scale.keys.saturating_sub(1)),
        false => (Order::Forwards, 0),
    };
    let (mut visited, mut wrong) = (0, None);
    let began = Instant::now();
    peer.scan(&key(from), order, &mut |key, value| {
        let expected = if backwards { from - visited } else { visited };
        if number_of(key) != Some(expected) || !is_value_of(expected, value) {
            wrong = Some(format!("record {expected} is not where it is to be, or not what was written"));
            return false;
        }
        visited += 1;
        visited < scale.keys
    })?;
    let elapsed = began.elapsed();
    match wrong {
        None if visited == scale.keys => Ok(Done::new(visited, elapsed, histogram()?)),
        wrong => Err(wrong.unwrap_or_else(|| format!("only {visited} records are there")).into()),
    }
}
