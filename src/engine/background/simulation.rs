//! Simulates a load of new, random keys, on tables that exist only as metadata. The pickers, the regions, the
//! share of threads, the splitter and the pace of writers are the real ones. `start_jobs` stands for the
//! scheduler, which has only one keyspace to rank. Each core compacts at a fixed speed, and the device has no
//! limit.
//!
//! `ESKER_SIMULATE="GB THREADS BUDGET_MIB WRITER_MB_A_SECOND" cargo test -p esker --lib any_size -- --ignored
//! --nocapture`

use crate::compaction::picker::sketch::{Sketch, table};
use crate::compaction::picker::{Compaction, largest_compaction};
use crate::compaction::{Choice, Region, Splitter};
use crate::keyspaces::{Backlog, Pace};
use crate::manifest::{AddedFile, FileMeta, KeyspaceEdit};
use crate::store::Settings;
use crate::workers::{Lane, Load};
use std::sync::Arc;
use std::time::Duration;

const MB: u64 = 1_000_000;

/// The size of a pair of 104 bytes in a table and in a memtable.
const PAIR_IN_TABLE: u64 = 112;
const PAIR_IN_MEMTABLE: u64 = 152;

/// The bytes a second that one thread compacts.
const COMPACTION_RATE: f64 = 200e6;

/// Keys are the numbers below this.
const KEYS: u64 = 1 << 52;

/// All sizes are those of tables.
#[derive(Clone, Copy)]
struct Plan {
    bytes: u64,
    threads: usize,
    budget: usize,
    /// The bytes a second of a writer that is not slowed.
    writer_rate: u64,
}

#[derive(Debug, Default)]
struct Outcome {
    /// By flushes and compactions, for each flushed byte.
    written: f64,
    largest_compaction: u64,
    /// Compactions that a store would run in slices. Their extra writes are not simulated.
    sliced: u64,
    /// The most space, divided by the final size.
    peak_disk: f64,
    /// The runs that a get meets during the load, and at rest.
    mean_runs: f64,
    max_runs: usize,
    runs_at_rest: f64,
    /// The mean during the load.
    busy_threads: f64,
    load_seconds: f64,
    stopped_seconds: f64,
    tables: usize,
}

struct Job {
    choice: Choice,
    threads: usize,
    began: f64,
    /// The bytes that it has compacted.
    done: f64,
    bytes: f64,
}

struct Simulation {
    plan: Plan,
    sketch: Sketch,
    load: Load,
    backlog: Backlog,
    /// One for each region of `sketch.running`.
    jobs: Vec<Job>,
    now: f64,
    next_file: u64,
    outcome: Outcome,
}

fn number_of(key: &[u8]) -> u64 {
    esker_table::key::head(key)
}

impl Simulation {
    /// Runs until the last flush.
    fn load(plan: Plan) -> Simulation {
        let memtable_bytes =
            Settings { memory_budget: plan.budget, ..Settings::default() }.limits().memtable_bytes as u64;
        let load = Load::new(plan.threads);
        let sketch = Sketch {
            memtable_bytes: Some(memtable_bytes),
            compaction_threads: load.compaction_threads() as u64,
            expects_runs: true,
            ..Sketch::default()
        };
        let backlog = Backlog::new(&sketch.version, &sketch.options.compaction);
        let mut simulation = Simulation {
            plan,
            sketch,
            load,
            backlog,
            jobs: Vec::new(),
            now: 0.0,
            next_file: 0,
            outcome: Outcome::default(),
        };
        simulation.fill(memtable_bytes / PAIR_IN_MEMTABLE * PAIR_IN_TABLE);
        simulation
    }

    fn fill(&mut self, flush_bytes: u64) {
        let (flushes, unslowed) =
            (self.plan.bytes / flush_bytes, flush_bytes as f64 / self.plan.writer_rate as f64);
        for flush in 0..flushes {
            let delay = self.wait_for_room() * flush_bytes as f64;
            self.pass_time(self.now + unslowed.max(delay));
            let meta = self.table(0, KEYS, flush_bytes);
            self.install(KeyspaceEdit {
                added: vec![AddedFile { level: 0, run: meta.number, meta }],
                ..KeyspaceEdit::default()
            });
            self.backlog.note_flush(flush_bytes, flush_bytes, Duration::from_secs_f64(unslowed));
            self.start_jobs();
            let runs = self.runs_met(flush);
            self.outcome.mean_runs += runs as f64 / flushes as f64;
            self.outcome.max_runs = self.outcome.max_runs.max(runs);
        }
        self.outcome.load_seconds = self.now;
        self.outcome.busy_threads /= self.now;
        self.outcome.tables = self.sketch.version.tables().count();
    }

    /// Lets all compactions finish.
    fn rest(mut self) -> Outcome {
        const SAMPLES: u64 = 1000;
        (self.sketch.expects_runs, self.sketch.is_idle) = (false, true);
        self.start_jobs();
        self.pass_time(f64::MAX);
        self.outcome.runs_at_rest =
            (0..SAMPLES).map(|seed| self.runs_met(seed)).sum::<usize>() as f64 / SAMPLES as f64;
        self.outcome.tables = self.sketch.version.tables().count();
        self.outcome
    }

    /// Returns the least time for each byte, in seconds.
    fn wait_for_room(&mut self) -> f64 {
        loop {
            match self.backlog.pace() {
                Pace::Free => return 0.0,
                Pace::Slow { nanos_per_byte, .. } => return nanos_per_byte as f64 / 1e9,
                Pace::Stop { .. } => {
                    let (_, ends) = self.next_to_end().expect("a stopped writer waits for a compaction");
                    self.outcome.stopped_seconds += ends - self.now;
                    self.pass_time(ends);
                }
            }
        }
    }

    /// The bytes a second of each thread. All but the one that flushes have a core, which they share with any
    /// further ones.
    fn rate(&self) -> f64 {
        let threads: usize = self.jobs.iter().map(|job| job.threads).sum();
        COMPACTION_RATE * ((self.plan.threads - 1) as f64 / threads as f64).min(1.0)
    }

    /// The index of the job that ends first, and when.
    fn next_to_end(&self) -> Option<(usize, f64)> {
        let rate = self.rate();
        let ends =
            self.jobs.iter().map(|job| self.now + (job.bytes - job.done) / (job.threads as f64 * rate));
        ends.enumerate().min_by(|a, b| a.1.total_cmp(&b.1))
    }

    fn pass_time(&mut self, until: f64) {
        while let Some((index, ends)) = self.next_to_end()
            && ends <= until
        {
            self.work_until(ends);
            self.sketch.running.swap_remove(index);
            let job = self.jobs.swap_remove(index);
            self.finish(&job);
            self.start_jobs();
        }
        self.work_until(until);
    }

    fn work_until(&mut self, time: f64) {
        let bytes_a_thread = (time - self.now) * self.rate();
        self.jobs.iter_mut().for_each(|job| job.done += bytes_a_thread * job.threads as f64);
        self.now = time;
    }

    fn start_jobs(&mut self) {
        while self.jobs.len() < self.plan.threads - 1 {
            self.sketch.lacks_thread = self.load.spare(Lane::Deeper, self.sketch.expects_runs) == 0;
            let Some(choice) = self.sketch.pick().map(|pick| pick.choice) else { return };
            let Choice::Compact(compaction) = &choice else {
                self.install(choice.edit(0, Vec::new()));
                continue;
            };
            let most = self.sketch.with_context(|context| largest_compaction(&self.sketch.version, context));
            self.outcome.sliced += u64::from(compaction.bytes() > most);
            self.outcome.largest_compaction = self.outcome.largest_compaction.max(compaction.bytes());
            let threads = self.load.take(choice.lane(), choice.max_threads(), self.sketch.expects_runs);
            let bytes = compaction.bytes() as f64;

            self.sketch.running.push(Region::of(&choice));
            self.jobs.push(Job { choice, threads, began: self.now, done: 0.0, bytes });
        }
    }

    fn finish(&mut self, job: &Job) {
        let Choice::Compact(compaction) = &job.choice else { return };
        let unfinished: f64 = self.jobs.iter().chain([job]).map(|job| job.done).sum();
        let disk = (self.sketch.version.bytes() as f64 + unfinished) / self.plan.bytes as f64;
        self.outcome.peak_disk = self.outcome.peak_disk.max(disk);
        if self.sketch.expects_runs {
            self.outcome.busy_threads += job.bytes / COMPACTION_RATE;
        }
        if !compaction.below(&self.sketch.version).is_empty() {
            self.sketch.overwrites = Some(0.0);
        }
        let place = |meta| AddedFile { level: compaction.output_level, run: compaction.output_run, meta };
        let written = self.write(compaction).into_iter().map(place).collect();
        self.install(job.choice.edit(0, written));
        self.load.give_back(job.choice.lane(), job.threads);
        self.backlog.note_compaction(
            job.choice.bytes_out_of_l0(),
            Duration::from_secs_f64((self.now - job.began) / (self.jobs.len() + 1) as f64),
        );
    }

    /// The tables that a compaction writes. The keys of each input are spread evenly.
    fn write(&mut self, compaction: &Compaction) -> Vec<Arc<FileMeta>> {
        const STEPS_A_TABLE: f64 = 16.0;
        let mut changes: Vec<(u64, f64)> = compaction
            .cuts
            .borders
            .iter()
            .chain(&compaction.cuts.hints)
            .map(|key| (number_of(key), 0.0))
            .collect();
        let (mut at, mut end) = (KEYS, 0);
        for table in compaction.tables() {
            let (from, to) = (number_of(&table.smallest), number_of(&table.largest) + 1);
            let density = table.size as f64 / (to - from) as f64;
            changes.extend([(from, density), (to, -density)]);
            (at, end) = (at.min(from), end.max(to));
        }
        changes.sort_by_key(|(key, _)| *key);
        let mut splitter = Splitter::new(&compaction.cuts, compaction.table_bytes);
        let (mut tables, mut start, mut size, mut density) = (Vec::new(), at, 0.0, 0.0f64);
        for (next, change) in changes {
            while at < next.min(end) {
                let step = ((compaction.table_bytes as f64 / STEPS_A_TABLE / density.abs()) as u64)
                    .clamp(1, next - at);
                (at, size) = (at + step, size + step as f64 * density);
                let key = at.to_be_bytes();
                let borders = std::iter::from_fn(|| splitter.pass_border(Some(&key))).count();
                if splitter.end_before(&key, size as u64).is_some() || borders > 0 || at == end {
                    if size as u64 >= PAIR_IN_TABLE {
                        tables.push(self.table(start, at, size as u64));
                    }
                    (start, size) = (at, 0.0);
                }
            }
            density += change;
        }
        tables
    }

    fn table(&mut self, start: u64, end: u64, size: u64) -> Arc<FileMeta> {
        self.next_file += 1;
        self.outcome.written += size as f64 / self.plan.bytes as f64;
        let (smallest, largest) = (start.to_be_bytes().to_vec(), (end - 1).to_be_bytes().to_vec());
        Arc::new(FileMeta {
            smallest,
            largest,
            size,
            entries: size / PAIR_IN_TABLE,
            ..table(self.next_file, "", "")
        })
    }

    fn install(&mut self, edit: KeyspaceEdit) {
        self.sketch.apply(edit);
        self.backlog.note_version(&self.sketch.version);
    }

    /// How many runs have a table for a random key.
    fn runs_met(&self, seed: u64) -> usize {
        let key = esker_table::random::Random::new(seed).below(KEYS).to_be_bytes();
        let tables = self.sketch.version.runs().filter_map(|run| run.tables.get(run.first_not_before(&key)));
        tables.filter(|table| table.contains(&key)).count()
    }
}

#[test]
fn ten_times_the_data_keeps_the_same_bounds_and_stops_no_writer() {
    for gigabytes in [5, 50] {
        let plan =
            Plan { bytes: gigabytes * 1000 * MB, threads: 5, budget: 128 << 20, writer_rate: 400 * MB };
        let outcome = Simulation::load(plan).rest();
        assert!(outcome.largest_compaction < 2500 * MB && outcome.peak_disk < 1.25, "{outcome:?}");
        assert!(outcome.written < 7.0 && outcome.runs_at_rest < 7.0, "{outcome:?}");
        assert!(
            outcome.stopped_seconds == 0.0 && outcome.busy_threads > 2.0 && outcome.sliced == 0,
            "{outcome:?}"
        );
    }
}

#[test]
#[ignore = "prints figures for the plan in ESKER_SIMULATE"]
fn any_size() {
    let plan = std::env::var("ESKER_SIMULATE").unwrap_or("22.4 3 256 90".to_owned());
    let numbers: Vec<f64> = plan.split(' ').map(|number| number.parse().unwrap()).collect();
    let [gigabytes, threads, budget, rate] = numbers[..] else { panic!("ESKER_SIMULATE needs four numbers") };
    let loaded = Simulation::load(Plan {
        bytes: (gigabytes * 1e9) as u64,
        threads: threads as usize,
        budget: (budget as usize) << 20,
        writer_rate: rate as u64 * MB,
    });
    println!("{plan}, after the load: {:.2?}", loaded.outcome);
    let outcome = loaded.rest();
    println!("{plan}, at rest: {outcome:.2?}");
    assert_eq!(outcome.stopped_seconds, 0.0);
}
