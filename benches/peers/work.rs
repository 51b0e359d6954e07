//! Says which operation each workload repeats, and runs it on a store. The operations that `esker bench`
//! lacks are here.

use crate::data::Data;
use crate::peer::{Longest, Order, Peer, Result};
use crate::workload::{Tree, Workload};
use esker_tools::bench::record::key;
use esker_tools::bench::{Dataset, Done, Meter, Plan, Worker, Ycsb};
use std::path::Path;
use std::time::{Duration, Instant};

/// Pairs per batch.
const BATCH: u64 = 100;
/// Records in a range of `range8`.
const RANGE: u64 = 8;
/// The seed of random choices.
const SEED: u64 = 42;
/// A warm-up takes the time of the workload divided by this.
const WARM_UP_PART: u32 = 4;
/// `readkeys` compares one of this many keys with the key that belongs at its position.
const KEY_SAMPLE: u64 = 256;

/// The pairs of a batch. A thread keeps them to reuse their memory.
type Batch = Vec<(Vec<u8>, Vec<u8>)>;

/// The records, and the time limit of a workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale<'a> {
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
    /// The workload ends after this time, unless it [is whole](Workload::is_whole).
    pub(crate) time: Duration,
    pub(crate) data: Data,
    pub(crate) tree: Tree,
    /// Replaces the workload's own number.
    pub(crate) threads: Option<u64>,
    pub(crate) file: Option<&'a Path>,
}

impl Scale<'_> {
    #[cfg(test)]
    pub(crate) const fn small(keys: u64, time: Duration) -> Self {
        Scale {
            keys,
            value_bytes: 100,
            time,
            data: Data::DbBench,
            tree: Tree::Loaded,
            threads: None,
            file: None,
        }
    }

    pub(crate) fn dataset(self) -> Result<Dataset> {
        self.seeded(SEED)
    }

    fn seeded(self, seed: u64) -> Result<Dataset> {
        if self.keys < BATCH {
            return Err(format!("there must be {BATCH} records at least").into());
        }
        Ok(Dataset::shaped(self.keys, self.data.shape(self.keys, self.value_bytes, self.file)?, seed))
    }

    pub(crate) fn longest(self) -> Result<Longest> {
        self.data.longest(self.value_bytes, self.file)
    }
}

/// Runs a workload for a part of its time. Its choices differ from those that are measured, which caches
/// would otherwise know.
pub(crate) fn warm_up(peer: &dyn Peer, workload: Workload, scale: Scale<'_>) -> Result<()> {
    work(peer, workload, Scale { time: scale.time / WARM_UP_PART, ..scale }, &scale.seeded(SEED + 1)?)?;
    Ok(())
}

/// Runs any workload but `reopen` and `longfill`.
pub(crate) fn work(peer: &dyn Peer, workload: Workload, scale: Scale<'_>, data: &Dataset) -> Result<Done> {
    let plan = Plan {
        workload: workload as u64,
        threads: scale.threads.unwrap_or(workload.threads()),
        // Workloads that do not write every record continue until the time is over.
        operations: workload.writes_all().map_or(u64::MAX, |times| times * scale.keys),
        time: (!workload.is_whole()).then_some(scale.time),
        writer: workload.has_writer(scale.tree).then_some((Workload::Overwrite as u64, 1)),
        progress: &|_| (),
    };
    let mut done = plan.run(peer, data, &|worker, meter| {
        Thread { peer, data, keys: scale.keys, worker, batch: Batch::new() }.run(workload, scale.time, meter)
    })?;
    if workload.is_in_passes() {
        done.latencies.clear();
    }
    if workload == Workload::Counters {
        check_counters(peer, done.operations)?;
    }
    Ok(done)
}

/// One thread of a workload.
struct Thread<'a, 'w> {
    peer: &'a dyn Peer,
    data: &'a Dataset,
    keys: u64,
    worker: &'a mut Worker<'w>,
    batch: Batch,
}

impl Thread<'_, '_> {
    fn run(&mut self, workload: Workload, time: Duration, meter: &mut Meter<'_>) -> Result<()> {
        use Workload as W;
        let step = match workload {
            _ if workload.is_in_passes() => self.keys,
            W::Fillbatch100 | W::Overwrite3 | W::Multiget100 | W::Retain => BATCH,
            _ => 1,
        };
        let began = Instant::now();
        while meter.goes_on() {
            let count = step.min(meter.share.end - meter.share.start);
            self.step(workload, meter.share.start, count)?;
            meter.record(count);
            // The meter looks at the time only at some counts of operations, which may be many passes apart.
            if workload.is_scan() && began.elapsed() >= time {
                break;
            }
        }
        Ok(())
    }

    /// Runs the `count` operations from number `at` on.
    fn step(&mut self, workload: Workload, at: u64, count: u64) -> Result<()> {
        use Workload as W;
        let (worker, data) = (&mut *self.worker, self.data);
        match workload {
            W::Fillseq => worker.put(at),
            W::Fillrandom | W::Fillrandom2 => worker.put(data.shuffled(at)),
            W::Fillbatch100 | W::Overwrite3 | W::Bulkload => {
                self.fill((0..count as usize).map(|n| data.shuffled(at + n as u64)));
                self.peer.put_all(&self.batch)
            }
            W::Overwrite | W::Syncedputs | W::Syncedputs8 => worker.on_any(Worker::put),
            W::Deleterandom => worker.delete(data.shuffled(at)),
            W::Pops => self.pop(at),
            W::Queue => self.pop(at).and_then(|()| self.worker.put(self.keys + at)),
            W::Retain => {
                worker.walk(at..at + count, Order::Forwards, || true)?;
                (at..at + count).step_by(2).try_for_each(|number| worker.delete(number))
            }
            W::Readrandom | W::Readrandom2 | W::Readwhilewriting => worker.on_any(Worker::get),
            W::Readmissing => worker.on_any(Worker::get_missing),
            W::Multiget100 => self.get_many(),
            W::Readseq => worker.walk(0..count, Order::Forwards, || true),
            W::Readreverse => worker.walk(0..count, Order::Backwards, || true),
            W::Readkeys => self.read_keys(),
            W::Len => expect_count(self.peer.len()?, count),
            W::Seekrandom10 => worker.on_any(|worker, number| worker.scan(number, 10)),
            W::Seekrandom100 => worker.on_any(|worker, number| worker.scan(number, 100)),
            W::Range8 => self.range(),
            W::YcsbA => worker.ycsb(Ycsb::A),
            W::YcsbB => worker.ycsb(Ycsb::B),
            W::YcsbC => worker.ycsb(Ycsb::C),
            W::YcsbD => worker.ycsb(Ycsb::D),
            W::YcsbE => worker.ycsb(Ycsb::E),
            W::YcsbF => worker.ycsb(Ycsb::F),
            W::Counters => self.peer.count(&key(worker.any())),
            W::Transactions | W::Transactions2 => self.replace_two(true),
            W::TransactionEach => self.transact_one(),
            W::Unchecked => self.replace_two(false),
            W::Reopen | W::Longfill => Err(format!("{workload:?} repeats no operation").into()),
        }
    }

    /// Makes a batch with new values for these records.
    fn fill(&mut self, numbers: impl ExactSizeIterator<Item = u64>) {
        self.batch.resize_with(numbers.len(), Default::default);
        for (number, pair) in numbers.zip(&mut self.batch) {
            let (key, value) = self.worker.fill(number);
            key.clone_into(&mut pair.0);
            value.clone_into(&mut pair.1);
        }
    }

    /// Puts the keys of these records into the batch.
    fn name(&mut self, numbers: &[u64]) {
        self.batch.resize_with(numbers.len(), Default::default);
        numbers
            .iter()
            .zip(&mut self.batch)
            .for_each(|(number, pair)| self.data.shape.key(*number, &mut pair.0));
    }

    fn get_many(&mut self) -> Result<()> {
        let numbers = [(); BATCH as usize].map(|()| self.worker.any());
        self.name(&numbers);
        let (mut numbers, mut right) = (numbers.into_iter(), 0);
        let keys: Vec<&[u8]> = self.batch.iter().map(|pair| &pair.0[..]).collect();
        self.peer.get_all(&keys, &mut |key, value| {
            let record = numbers.next().zip(value);
            right += u64::from(
                record.is_some_and(|(number, value)| self.data.shape.is_record(number, key, value)),
            );
        })?;
        expect_count(right, BATCH)
    }

    /// Counts the keys, and checks a sample of them.
    fn read_keys(&self) -> Result<()> {
        let (mut count, mut expected, mut is_right) = (0_u64, Vec::new(), true);
        self.peer.keys(&mut |key| {
            if count.is_multiple_of(KEY_SAMPLE) {
                self.data.shape.key(count, &mut expected);
                is_right &= key == expected;
            }
            count += 1;
        })?;
        expect_count(count, self.keys)?;
        if is_right { Ok(()) } else { Err("a scan of keys returned a wrong one".into()) }
    }

    fn range(&mut self) -> Result<()> {
        let first = self.worker.random.below(self.keys / RANGE) * RANGE;
        self.name(&[first, first + RANGE]);
        let (mut next, mut is_right) = (first, true);
        self.peer.range(&self.batch[0].0, &self.batch[1].0, &mut |key, value| {
            is_right &= self.data.shape.is_record(next, key, value);
            next += 1;
            is_right
        })?;
        expect_count(next - first - u64::from(!is_right), RANGE)?;
        if is_right {
            Ok(())
        } else {
            Err(format!("a range from record {first} on has passed its end").into())
        }
    }

    /// Reads two random records, and writes both.
    fn replace_two(&mut self, is_atomic: bool) -> Result<()> {
        let numbers = [self.worker.any(), self.worker.any()];
        self.fill(numbers.into_iter());
        if !is_atomic {
            numbers.into_iter().try_for_each(|number| self.worker.get(number))?;
            return self.peer.put_all(&self.batch);
        }
        let mut is_right = true;
        self.peer.transact(&self.batch, &self.batch, &mut |key, value| {
            let number = numbers[usize::from(key != self.batch[0].0)];
            is_right &= value.is_some_and(|value| self.data.shape.is_record(number, key, value));
        })?;
        if is_right {
            Ok(())
        } else {
            Err(format!("one of the records {numbers:?} is missing or wrong").into())
        }
    }

    /// Reads or writes a random record, in a transaction.
    fn transact_one(&mut self) -> Result<()> {
        let number = self.worker.any();
        self.fill([number].into_iter());
        let (reads, writes) = self.batch.split_at(self.worker.random.below(2) as usize);
        let mut right = 0;
        self.peer.transact(reads, writes, &mut |key, value| {
            right = u64::from(value.is_some_and(|value| self.data.shape.is_record(number, key, value)));
        })?;
        expect_count(right, reads.len() as u64)
    }

    /// Reads and deletes the first record, which must be this one.
    fn pop(&mut self, number: u64) -> Result<()> {
        let mut is_right = false;
        self.name(&[0]);
        self.peer.scan(&self.batch[0].0, Order::Forwards, &mut |key, value| {
            is_right = self.data.shape.is_record(number, key, value);
            false
        })?;
        if !is_right {
            return Err(format!("record {number} is the first, and was not found as that").into());
        }
        self.worker.delete(number)
    }
}

fn expect_count(found: u64, expected: u64) -> Result<()> {
    if found == expected { Ok(()) } else { Err(format!("{found} records were found, not {expected}").into()) }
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
        let kinds = [Data::DbBench, Data::Paths, Data::Random, Data::Series].into_iter().cycle();
        let trees = [Tree::Loaded, Tree::Loaded, Tree::Written].into_iter().cycle();
        for ((&workload, data), tree) in Workload::value_variants().iter().zip(kinds).zip(trees) {
            let scale = Scale { data, tree, ..Scale::small(250, Duration::from_millis(10)) };
            if let Workload::Reopen | Workload::Longfill = workload {
                continue;
            }
            let (dir, data) = (tempfile::tempdir().unwrap(), scale.dataset().unwrap());
            let extra = workload.extra();
            let setup = Setup {
                background_threads: 2,
                cache: 8 << 20,
                write_buffer: 4 << 20,
                writes: true,
                synced: false,
                limited: false,
                large_values: false,
                longest: scale.longest().unwrap(),
                extra,
            };
            let peer = PeerName::Esker.open(dir.path(), setup).unwrap();
            if workload.start() != Start::Empty {
                assert_eq!(work(&*peer, Workload::Overwrite3, scale, &data).unwrap().operations, 750);
            }
            let done = work(&*peer, workload, scale, &data).unwrap_or_else(|e| panic!("{workload:?}: {e}"));
            assert!(done.operations >= 64, "{workload:?}");
            if workload.is_scan() {
                assert!(done.elapsed >= scale.time && done.operations.is_multiple_of(250), "{workload:?}");
            }
            assert_eq!(done.beside.is_some(), workload.has_writer(tree));
        }
    }
}
