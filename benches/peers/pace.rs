//! `longfill`: measures second by second how a store handles writes at a fixed rate.
//!
//! | phase | duration | content |
//! |---|---|---|
//! | full speed | a third of the time | one thread writes all records in random order, repeatedly; another reads existing ones |
//! | paced | two thirds | the writer overwrites random records at 70 % of that rate, and the reader continues |
//! | idle | a few seconds, after background work is done | only the reader |
//!
//! Each paced write has a time at which it is due, and its latency is measured from then. So a write also
//! counts as waiting while the store stalls on the one before it. If no write is due the thread sleeps, and
//! takes no processor time from the store. This makes writes late by about a tenth of a millisecond.

use crate::latency::Quantiles;
use crate::measured::Paced;
use crate::peer::{Peer, Result};
use crate::series::{Recorder, Sample, Second, seconds};
use crate::work::Scale;
use crate::workload::Workload;
use esker_tools::bench::{Dataset, Done, Worker};
use hdrhistogram::Histogram;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The rate of paced writes, as a part of the full speed.
const PACE: f64 = 0.7;
/// The shortest sleep. Shorter ones take just as long, and more processor time.
const SHORTEST_SLEEP: Duration = Duration::from_micros(50);
/// Idle reads are measured for a sixth of the time, within these limits.
const IDLE_SECONDS: (u64, u64) = (1, 5);

/// What `longfill` measures besides the writes at full speed.
#[derive(Debug)]
pub(crate) struct Long {
    pub(crate) paced: Paced,
    pub(crate) series: Vec<Second>,
    /// How many records exist: the first ones in the random order.
    present: u64,
}

/// Writes at full speed and then at a fixed rate, while another thread reads.
pub(crate) fn longfill(peer: &dyn Peer, scale: Scale<'_>, data: &Dataset) -> Result<(Done, Long)> {
    let (mut writer, mut reader) = (Thread::new(peer, data, 0), Thread::new(peer, data, 1));
    let began = Instant::now();
    // The reader runs during the fill too. It takes processor time, so without it the measured rate would be
    // too high to sustain.
    let there = AtomicU64::new(0);
    let ((filled, samples, latencies), reads) =
        beside_reads(&mut reader, &there, began, |stop| fill(&mut writer, began, scale, &there, stop))?;
    let (read_samples, _) = reads.finish(Instant::now())?;
    let fill_time = began.elapsed();
    let mut series = seconds(Duration::ZERO, fill_time, false, &samples, &read_samples);
    let present = filled.min(scale.keys);
    let rate = PACE * filled as f64 / fill_time.as_secs_f64();

    let paced_began = Instant::now();
    let due = Due { began: paced_began, rate, time: scale.time * 2 / 3 };
    let ((writes, missed), reads) =
        beside_reads(&mut reader, &there, paced_began, |stop| write(&mut writer, present, due, stop))?;
    let now = Instant::now();
    let paced_time = now - paced_began;
    let (write_samples, writes) = writes.finish(now)?;
    let (read_samples, reads) = reads.finish(now)?;
    series.extend(seconds(paced_began - began, paced_time, true, &write_samples, &read_samples));
    let paced = Paced {
        due_per_s: rate,
        seconds: paced_time.as_secs_f64(),
        writes: Quantiles::of(&writes),
        missed,
        reads: Quantiles::of(&reads),
        idle_reads: Quantiles::default(),
    };
    let done = Done { user_bytes: writer.worker.user_bytes, ..Done::new(filled, fill_time, latencies) };
    Ok((done, Long { paced, series, present }))
}

/// The writer or the reader.
struct Thread<'a> {
    worker: Worker<'a>,
    data: &'a Dataset,
}

impl<'a> Thread<'a> {
    fn new(peer: &'a dyn Peer, data: &'a Dataset, number: u64) -> Thread<'a> {
        Thread { worker: Worker::new(peer, data, Workload::Longfill as u64, number), data }
    }

    /// Runs `operation` on a random one of the first `first` records of the random order.
    fn among(&mut self, first: u64, operation: fn(&mut Worker<'a>, u64) -> Result<()>) -> Result<()> {
        let number = self.data.shuffled(self.worker.random.below(first));
        operation(&mut self.worker, number)
    }
}

/// Runs `write` while another thread reads the first `there` records. If reads fail, the flag that `write`
/// gets is set.
fn beside_reads<T>(
    reader: &mut Thread<'_>,
    there: &AtomicU64,
    began: Instant,
    write: impl FnOnce(&AtomicBool) -> Result<T>,
) -> Result<(T, Recorder)> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let read =
                read(reader, || there.load(Ordering::Acquire), began, |_| stop.load(Ordering::Acquire));
            stop.store(true, Ordering::Release);
            read
        });
        let written = write(&stop);
        stop.store(true, Ordering::Release);
        let read = reader.join().unwrap_or_else(|_| Err("the reader panicked".into()));
        Ok((written?, read?))
    })
}

impl Long {
    /// Measures the same reads on an otherwise idle store. Before that, it reads for half as long without
    /// measuring, because the last writes have not been read yet.
    pub(crate) fn read_idle(&mut self, peer: &dyn Peer, scale: Scale<'_>) -> Result<()> {
        let (shortest, longest) = IDLE_SECONDS;
        let time = (scale.time / 6).clamp(Duration::from_secs(shortest), Duration::from_secs(longest));
        let data = scale.dataset()?;
        let mut reader = Thread::new(peer, &data, 1);
        let mut read_for = |time| {
            let began = Instant::now();
            read(&mut reader, || self.present, began, |now| now - began >= time)?.finish(Instant::now())
        };
        read_for(time / 2)?;
        self.paced.idle_reads = Quantiles::of(&read_for(time)?.1);
        Ok(())
    }
}

/// Writes at full speed for a third of the time, and publishes how many records exist. Returns how many were
/// written.
fn fill(
    writer: &mut Thread<'_>,
    began: Instant,
    scale: Scale<'_>,
    there: &AtomicU64,
    stop: &AtomicBool,
) -> Result<(u64, Vec<Sample>, Histogram<u64>)> {
    let mut recorder = Recorder::new(began)?;
    let (mut filled, mut last) = (0, began);
    while last - began < scale.time / 3 && !stop.load(Ordering::Relaxed) {
        writer.worker.put(writer.data.shuffled(filled))?;
        filled += 1;
        there.store(filled.min(scale.keys), Ordering::Release);
        let now = Instant::now();
        recorder.record(now, now - last)?;
        last = now;
    }
    let (samples, latencies) = recorder.finish(last)?;
    Ok((filled, samples, latencies))
}

/// The schedule of paced writes.
#[derive(Clone, Copy, Debug)]
struct Due {
    began: Instant,
    /// Writes per second.
    rate: f64,
    /// The duration.
    time: Duration,
}

impl Due {
    /// When write `number` is due. `None` after the end.
    fn at(&self, number: u64) -> Option<Instant> {
        let after = Duration::from_secs_f64(number as f64 / self.rate);
        (after < self.time).then(|| self.began + after)
    }
}

/// Overwrites random records among the first `first` ones. Each write starts when it is due, or as soon as
/// the one before it is done. Writes that are not done at the end count with the time that they have waited.
/// Returns how many these are.
fn write(writer: &mut Thread<'_>, first: u64, due: Due, stop: &AtomicBool) -> Result<(Recorder, u64)> {
    let mut recorder = Recorder::new(due.began)?;
    let (mut number, mut now) = (0, due.began);
    while let Some(at) = due.at(number) {
        if now - due.began >= due.time || stop.load(Ordering::Relaxed) {
            break;
        }
        while now < at {
            thread::sleep((at - now).max(SHORTEST_SLEEP));
            now = Instant::now();
        }
        writer.among(first, Worker::put)?;
        number += 1;
        now = Instant::now();
        recorder.record(now, now - at)?;
    }
    let mut missed = 0;
    while let Some(at) = due.at(number + missed) {
        let waited = now.saturating_duration_since(at);
        recorder.still_waiting(waited);
        missed += 1;
    }
    Ok((recorder, missed))
}

/// Reads some of the first `first` records one at a time, until the end.
fn read(
    reader: &mut Thread<'_>,
    first: impl Fn() -> u64,
    began: Instant,
    is_over: impl Fn(Instant) -> bool,
) -> Result<Recorder> {
    let mut recorder = Recorder::new(began)?;
    let mut last = Instant::now();
    while !is_over(last) {
        match first() {
            0 => thread::yield_now(),
            first => reader.among(first, Worker::get)?,
        }
        let now = Instant::now();
        recorder.record(now, now - last)?;
        last = now;
    }
    Ok(recorder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{Longest, PeerName, Setup};

    const SETUP: Setup = Setup {
        background_threads: 2,
        cache: 0,
        write_buffer: 0,
        writes: true,
        synced: false,
        limited: false,
        large_values: false,
        longest: Longest { key: 16, value: 100 },
        extra: None,
    };
    const SCALE: Scale<'_> = Scale::small(1000, Duration::from_millis(300));

    #[test]
    fn writes_that_wait_for_others_count_from_when_they_were_due() {
        let dir = tempfile::tempdir().unwrap();
        let peer = PeerName::Array.open(dir.path(), SETUP).unwrap();
        let (data, stop) = (SCALE.dataset().unwrap(), AtomicBool::new(false));
        let mut writer = Thread::new(&*peer, &data, 0);
        // The first two thirds of the time are already over.
        let began = Instant::now() - Duration::from_millis(200);
        let due = Due { began, rate: 1000.0, time: SCALE.time };
        let (recorder, _) = write(&mut writer, 1000, due, &stop).unwrap();
        let (_, latencies) = recorder.finish(Instant::now()).unwrap();
        // Writes that were due in the last milliseconds may not be done, but their latencies are counted.
        assert_eq!(latencies.len(), 300);
        assert!(latencies.max() >= 199_000_000, "{}", latencies.max());
        let late = latencies.iter_recorded().filter(|at| at.value_iterated_to() > 50_000_000);
        let late: u64 = late.map(|at| at.count_since_last_iteration()).sum();
        assert!((140..=300).contains(&late), "{late}");

        // All of the time is already over.
        let due = Due { began: began - SCALE.time, ..due };
        let (recorder, missed) = write(&mut writer, 1000, due, &stop).unwrap();
        assert_eq!(recorder.finish(Instant::now()).unwrap().1.len(), 300);
        assert!(missed >= 299, "{missed}");
    }

    #[test]
    fn longfill_finds_the_rate_keeps_to_it_and_reads() {
        let dir = tempfile::tempdir().unwrap();
        let peer = PeerName::Array.open(dir.path(), SETUP).unwrap();
        let data = SCALE.dataset().unwrap();
        // On a busy machine, the reader may get no turn in a phase.
        let mut runs = (0..100).map(|_| longfill(&*peer, SCALE, &data).unwrap());
        let has_read = |long: &Long, paced| {
            long.series.iter().any(|second| second.paced == paced && second.reads.done > 0)
        };
        let (done, mut long) =
            runs.find(|(_, long)| has_read(long, false) && has_read(long, true)).expect("nothing is read");
        let per_s = done.operations as f64 / done.elapsed.as_secs_f64();
        assert!((long.paced.due_per_s / per_s - PACE).abs() < 1e-6);
        let expected = long.paced.due_per_s * 0.2;
        assert!((long.paced.writes.done as f64 - expected).abs() <= 1.0);
        assert!(long.series.is_sorted_by_key(|second| second.paced));
        let samples = |of: fn(&Second) -> u64| long.series.iter().map(of).sum::<u64>();
        let paced_reads = long.series.iter().filter(|second| second.paced).map(|second| second.reads.done);
        assert_eq!(paced_reads.sum::<u64>(), long.paced.reads.done);
        assert_eq!(
            samples(|second| second.writes.done),
            done.operations + long.paced.writes.done - long.paced.missed
        );
        long.read_idle(&*peer, SCALE).unwrap();
        assert!(long.paced.idle_reads.done > 0);
    }
}
