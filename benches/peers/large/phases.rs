//! What happens to one store: the load, gets, hot gets, ranges, gets between batches, and a scan of
//! everything.

use super::history::History;
use super::subject::{Open, Subject};
use crate::command::Large;
use crate::peer::Result;
use crate::spent::Spent;
use esker_tools::bench::choice::{Permutation, Random};
use esker_tools::bench::process::MemoryWatch;
use esker_tools::size::disk_bytes;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The writes of a batch.
const BATCH: u64 = 1000;
/// The gets before each batch of the mixed phase.
const GETS: u64 = 100;
/// The pairs of a range.
const RANGE: u64 = 10;
/// The number of hot keys, unless the store has fewer.
const HOT: u64 = 300_000;
/// A timed phase looks at the clock after this many steps.
const STEPS: u64 = 16;
/// The time between two looks at the size of the files.
const LOOK: Duration = Duration::from_millis(100);
const MIB: f64 = (1 << 20) as f64;

/// The rows of the table: a name with its unit, and a figure.
pub(super) type Figures = Vec<(String, f64)>;

/// Runs the phases. Fails if the store gives a wrong answer.
pub(super) fn run(open: Open, dir: &Path, large: &Large) -> Result<Figures> {
    let Large { pairs, keyspaces, .. } = *large;
    let history = History { pairs, keyspaces, changes: if large.churn { pairs } else { 0 } };
    let mut phases = Phases { history, time: Duration::from_secs(large.seconds), figures: Vec::new() };
    let memory = MemoryWatch::start();
    let store = open(dir, large)?;
    let peak = peak_of_disk(dir, || phases.load(&*store, dir))?;
    let size = disk_bytes(dir);
    phases.note("final size, MiB", size as f64 / MIB);
    phases.note("peak of the disk / final size", peak.max(size) as f64 / size as f64);
    if let Some(bytes) = store.largest_compaction() {
        phases.note("largest compaction, MiB written", bytes as f64 / MIB);
    }
    if large.only_load {
        (0..BATCH).try_for_each(|sample| phases.get(&*store, sample * pairs / BATCH))?;
    } else {
        phases.read(&*store)?;
    }
    if let Some(peak) = memory.finish() {
        phases.note("peak anonymous memory, MiB", peak.anon as f64 / MIB);
    }
    if !large.only_load
        && let Some(store) = store.with_row_cache(large)?
    {
        phases.hot_gets(&*store, "hot gets with the row cache")?;
    }
    Ok(phases.figures)
}

/// The most bytes that the files take during `work`.
fn peak_of_disk(dir: &Path, work: impl FnOnce() -> Result<()>) -> Result<u64> {
    std::thread::scope(|scope| {
        let (stop, stopped) = channel::<()>();
        let watch = scope.spawn(move || {
            let mut peak = 0;
            while stopped.recv_timeout(LOOK) == Err(RecvTimeoutError::Timeout) {
                peak = disk_bytes(dir).max(peak);
            }
            peak
        });
        work()?;
        drop(stop);
        watch.join().map_err(|_| "the thread that watches the disk has panicked".into())
    })
}

struct Phases {
    history: History,
    /// The length of a timed phase.
    time: Duration,
    figures: Figures,
}

impl Phases {
    /// Keeps a figure, and shows it at once, because a round takes minutes.
    fn note(&mut self, name: &str, figure: f64) {
        eprintln!("  {name}: {figure:.2}");
        self.figures.push((name.to_owned(), figure));
    }

    fn load(&mut self, store: &dyn Subject, dir: &Path) -> Result<()> {
        let writes = self.history.pairs + self.history.changes;
        let (began, before) = (Instant::now(), Spent::now(dir));
        let (mut batch, mut longest, mut user_bytes) = (Vec::new(), Duration::ZERO, 0);
        for quarter in 1..=4 {
            let (from, to) = (writes * (quarter - 1) / 4, writes * quarter / 4);
            let quarter_began = Instant::now();
            for first in (from..to).step_by(BATCH as usize) {
                batch.extend((first..to.min(first + BATCH)).map(|place| self.history.at(place)));
                let batch_began = Instant::now();
                store.write(&batch)?;
                longest = longest.max(batch_began.elapsed());
                for write in batch.drain(..) {
                    user_bytes += write.key.len() + write.value().map_or(0, <[u8]>::len);
                }
            }
            let rate = (to - from) as f64 / quarter_began.elapsed().as_secs_f64();
            self.note(&format!("pairs a second in quarter {quarter}"), rate);
        }
        self.note("longest wait of a batch, ms", longest.as_secs_f64() * 1e3);
        store.settle()?;
        self.note("load, until background work ends, s", began.elapsed().as_secs_f64());
        if let Spent { cpu: Some(cpu), device: Some(device) } = Spent::now(dir).since(before) {
            self.note("processor time of the load, s", cpu.as_secs_f64());
            self.note("bytes written for each of the user's", device.written as f64 / user_bytes as f64);
        }
        Ok(())
    }

    fn read(&mut self, store: &dyn Subject) -> Result<()> {
        let (pairs, mut random) = (self.history.pairs, Random::new(1));
        let rate = self.rate(|| self.get(store, random.below(pairs)))?;
        self.note("gets a second", rate);
        self.hot_gets(store, "hot gets")?;
        let rate = self.rate(|| self.range(store, random.below(pairs)))?;
        self.note("ranges of 10 a second", rate);
        let mut end = pairs;
        let rate = self.rate(|| {
            (0..GETS).try_for_each(|_| self.get(store, random.below(end)))?;
            end += BATCH;
            store.write(&Vec::from_iter((end - BATCH..end).map(|number| self.history.last(number))))
        })?;
        self.note("100 gets, then 1,000 puts: operations a second", rate * (GETS + BATCH) as f64);
        self.check_all(store, end)
    }

    /// Reads each hot key twice, and then measures gets of them.
    fn hot_gets(&mut self, store: &dyn Subject, name: &str) -> Result<()> {
        let (hot, mut random) = (HOT.min(self.history.pairs), Random::new(2));
        let all = Permutation::new(self.history.pairs, 3);
        let numbers = Vec::from_iter((0..hot).map(|at| all.at(at)));
        let began = Instant::now();
        numbers.iter().chain(&numbers).try_for_each(|number| self.get(store, *number))?;
        self.note(&format!("{name}: the first two passes, s"), began.elapsed().as_secs_f64());
        let rate = self.rate(|| self.get(store, numbers[random.below(hot) as usize]))?;
        self.note(&format!("{name} a second"), rate);
        Ok(())
    }

    /// Steps a second, after half as long a time for warming up.
    fn rate(&self, mut step: impl FnMut() -> Result<()>) -> Result<f64> {
        let mut repeat = |time| -> Result<f64> {
            let (began, mut steps) = (Instant::now(), 0);
            while began.elapsed() < time {
                (0..STEPS).try_for_each(|_| step())?;
                steps += STEPS;
            }
            Ok(steps as f64 / began.elapsed().as_secs_f64())
        };
        repeat(self.time / 2)?;
        repeat(self.time)
    }

    fn get(&self, store: &dyn Subject, number: u64) -> Result<()> {
        let last = self.history.last(number);
        if !store.has(last.keyspace, &last.key, last.value())? {
            return Err(format!("the get of pair {number} is wrong").into());
        }
        Ok(())
    }

    fn range(&self, store: &dyn Subject, number: u64) -> Result<()> {
        let first = self.history.last(number);
        if self.scan(store, first.keyspace, &first.key, RANGE)? == 0 && first.value.is_some() {
            return Err(format!("the range from pair {number} is empty").into());
        }
        Ok(())
    }

    /// Checks the order and the values of at most `most` pairs. Returns their number.
    fn scan(&self, store: &dyn Subject, keyspace: usize, from: &[u8], most: u64) -> Result<u64> {
        let (mut before, mut count, mut is_right) = (Vec::new(), 0, true);
        store.scan(keyspace, from, &mut |key, value| {
            is_right = key >= from && key > &before[..] && self.history.is_last(keyspace, key, value);
            key.clone_into(&mut before);
            count += 1;
            is_right && count < most
        })?;
        if is_right { Ok(count) } else { Err(format!("a scan is wrong at the key {before:02x?}").into()) }
    }

    /// Checks that the store has exactly the live pairs with numbers below `end`.
    fn check_all(&self, store: &dyn Subject, end: u64) -> Result<()> {
        let live = (0..end).filter(|number| self.history.last(*number).value.is_some()).count() as u64;
        let mut found = 0;
        for keyspace in 0..self.history.keyspaces as usize {
            found += self.scan(store, keyspace, &[], u64::MAX)?;
        }
        if found == live { Ok(()) } else { Err(format!("the store has {found} of {live} pairs").into()) }
    }
}
