//! Says which operation each workload repeats, and runs it on a store. The operations that `esker bench` lacks are here.

use crate::peer::{Order, Peer, Result};
use crate::workload::Workload;
use esker_tools::bench::latency::histogram;
use esker_tools::bench::record::{is_value_of, key, number_of};
use esker_tools::bench::{Dataset, Done, Meter, Plan, Worker, Ycsb};
use std::time::{Duration, Instant};

/// Pairs per batch.
const BATCH: u64 = 100;
/// The seed of random choices.
const SEED: u64 = 42;

/// The pairs of a batch. A thread keeps them to reuse their memory.
type Batch = Vec<(Vec<u8>, Vec<u8>)>;

/// The records, and the time limit of a workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
    /// The workload ends after this time, unless it [is whole](Workload::is_whole).
    pub(crate) time: Duration,
}

impl Scale {
    pub(crate) fn dataset(self) -> Result<Dataset> {
        if self.keys < BATCH {
            return Err(format!("there must be {BATCH} records at least").into());
        }
        Ok(Dataset::new(self.keys, self.value_bytes, SEED))
    }
}

/// Runs any workload but `reopen` and `longfill`.
pub(crate) fn work(peer: &dyn Peer, workload: Workload, scale: Scale, data: &Dataset) -> Result<Done> {
    if let Workload::Readseq | Workload::Readreverse = workload {
        // A clock would take longer than a step, so these have no latencies.
        let order = if workload == Workload::Readseq { Order::Forwards } else { Order::Backwards };
        let began = Instant::now();
        Worker::new(peer, data, 0, 0).walk(0..scale.keys, order, || true)?;
        return Ok(Done::new(scale.keys, began.elapsed(), histogram()?));
    }
    let plan = Plan {
        workload: workload as u64,
        threads: workload.threads(),
        // Workloads that do not write every record continue until the time is over.
        operations: workload.writes_all().map_or(u64::MAX, |times| times * scale.keys),
        time: (!workload.is_whole()).then_some(scale.time),
        writer: (workload == Workload::Readwhilewriting).then_some((Workload::Overwrite as u64, 1)),
        progress: &|_| (),
    };
    let done = plan.run(peer, data, &|worker, meter| thread(peer, workload, scale, data, worker, meter))?;
    if workload == Workload::Counters {
        check_counters(peer, done.operations)?;
    }
    Ok(done)
}

/// What one thread of a workload does.
fn thread(
    peer: &dyn Peer,
    workload: Workload,
    scale: Scale,
    data: &Dataset,
    worker: &mut Worker<'_>,
    meter: &mut Meter<'_>,
) -> Result<()> {
    use Workload as W;
    let mut batch = Batch::new();
    if let W::Fillbatch100 | W::Overwrite3 = workload {
        while meter.goes_on() {
            let (first, count) = (meter.share.start, BATCH.min(meter.share.end - meter.share.start));
            fill(&mut batch, worker, (0..count as usize).map(|n| data.shuffled(first + n as u64)));
            peer.put_all(&batch)?;
            meter.record(count);
        }
        return Ok(());
    }
    meter.repeat(|at| match workload {
        W::Fillseq => worker.put(at),
        W::Fillrandom | W::Fillrandom2 => worker.put(data.shuffled(at)),
        W::Overwrite | W::Syncedputs | W::Syncedputs8 => worker.on_any(Worker::put),
        W::Deleterandom => worker.delete(data.shuffled(at)),
        W::Queue => pop(peer, worker, at).and_then(|()| worker.put(scale.keys + at)),
        W::Readrandom | W::Readrandom2 | W::Readwhilewriting => worker.on_any(Worker::get),
        W::Readmissing => worker.on_any(Worker::get_missing),
        W::Seekrandom10 => worker.on_any(|worker, number| worker.scan(number, 10)),
        W::Seekrandom100 => worker.on_any(|worker, number| worker.scan(number, 100)),
        W::YcsbA => worker.ycsb(Ycsb::A),
        W::YcsbB => worker.ycsb(Ycsb::B),
        W::YcsbC => worker.ycsb(Ycsb::C),
        W::YcsbD => worker.ycsb(Ycsb::D),
        W::YcsbE => worker.ycsb(Ycsb::E),
        W::YcsbF => worker.ycsb(Ycsb::F),
        W::Counters => peer.count(&key(worker.any())),
        W::Transactions | W::Transactions2 => replace_two(peer, worker, &mut batch, true),
        W::Unchecked => replace_two(peer, worker, &mut batch, false),
        W::Fillbatch100 | W::Overwrite3 | W::Readseq | W::Readreverse | W::Reopen | W::Longfill => {
            Err(format!("{workload:?} repeats no single operation").into())
        }
    })
}

/// Makes a batch with new values for these records.
fn fill(batch: &mut Batch, worker: &mut Worker<'_>, numbers: impl ExactSizeIterator<Item = u64>) {
    batch.resize_with(numbers.len(), Default::default);
    for (number, (record, value)) in numbers.zip(batch) {
        worker.fill(number, value);
        record.clear();
        record.extend_from_slice(&key(number));
    }
}

fn is_record(key: &[u8], value: &[u8]) -> bool {
    number_of(key).is_some_and(|number| is_value_of(number, value))
}

/// Reads two random records, and writes both.
fn replace_two(peer: &dyn Peer, worker: &mut Worker<'_>, batch: &mut Batch, is_atomic: bool) -> Result<()> {
    let numbers = [worker.any(), worker.any()];
    fill(batch, worker, numbers.into_iter());
    if !is_atomic {
        numbers.into_iter().try_for_each(|number| worker.get(number))?;
        return peer.put_all(batch);
    }
    let mut is_right = true;
    peer.replace_all(batch, &mut |key, value| is_right &= value.is_some_and(|value| is_record(key, value)))?;
    if is_right { Ok(()) } else { Err(format!("one of the records {numbers:?} is missing or wrong").into()) }
}

/// Reads and deletes the first record, which must be this one.
fn pop(peer: &dyn Peer, worker: &mut Worker<'_>, number: u64) -> Result<()> {
    let mut is_right = false;
    peer.scan(&key(0), Order::Forwards, &mut |key, value| {
        is_right = number_of(key) == Some(number) && is_value_of(number, value);
        false
    })?;
    if !is_right {
        return Err(format!("record {number} is the first, and was not found as that").into());
    }
    worker.delete(number)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{PeerName, Setup};
    use crate::workload::Start;
    use clap::ValueEnum as _;

    #[test]
    fn every_workload_passes_its_checks_on_esker() {
        let scale = Scale { keys: 250, value_bytes: 30, time: Duration::from_millis(10) };
        for &workload in Workload::value_variants() {
            if let Workload::Reopen | Workload::Longfill = workload {
                continue;
            }
            let (dir, data) = (tempfile::tempdir().unwrap(), scale.dataset().unwrap());
            let extra = workload.extra();
            let setup = Setup { cache: 8 << 20, write_buffer: 4 << 20, synced: false, limited: false, extra };
            let peer = PeerName::Esker.open(dir.path(), setup).unwrap();
            if workload.start() != Start::Empty {
                assert_eq!(work(&*peer, Workload::Overwrite3, scale, &data).unwrap().operations, 750);
            }
            let done = work(&*peer, workload, scale, &data).unwrap_or_else(|e| panic!("{workload:?}: {e}"));
            assert!(done.operations >= 64, "{workload:?}");
            assert_eq!(done.beside.is_some(), workload == Workload::Readwhilewriting);
        }
    }
}
