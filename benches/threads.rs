//! Measures what many threads gain, and what they wait for.
//!
//! ```text
//! cargo run --release -p esker-benches --bin threads -- gain|flush|pacing|crowded THREADS
//! ```
//!
//! | part | result |
//! |---|---|
//! | `gain` | the rate of puts, batches and transactions, against one thread. Nothing is flushed |
//! | `flush` | the speed of one flush, against one thread |
//! | `pacing` | the longest wait of a batch, while compactions are far too slow |
//! | `crowded` | the same for one writer and unlimited compactions, beside so many readers that never rest |
//!
//! The stores lie in `TMPDIR`.

use esker::layers::random::Random;
use esker::{Db, Durability, WriteBatch};
use esker_benches::{VALUE_LEN, value};
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Writes some pairs, and returns their number.
type Write = fn(&Db, &mut Random) -> esker::Result<u64>;

const USAGE: &str = "give gain, flush, pacing or crowded, and a number of threads";
const ROUNDS: usize = 11;
const BATCH: u64 = 100;

/// The pairs of one round, and a budget with which they fit into one memtable.
const PAIRS: u64 = 400_000;
const BUDGET: usize = 1 << 30;

/// How long writers try to overrun background work, and the budget of their store.
const OVERRUN: Duration = Duration::from_secs(20);
const SMALL_BUDGET: usize = 32 << 20;

fn key(random: &mut Random) -> [u8; 16] {
    esker_benches::scattered_key(random.below(u64::MAX))
}

fn put(db: &Db, random: &mut Random) -> esker::Result<u64> {
    db.put(key(random), value(random.below(u64::MAX))).map(|()| 1)
}

fn batch(db: &Db, random: &mut Random) -> esker::Result<u64> {
    let mut batch = WriteBatch::new();
    for _ in 0..BATCH {
        batch.put(key(random), value(random.below(u64::MAX)));
    }
    db.write(batch, Durability::Buffered).map(|()| BATCH)
}

fn transaction(db: &Db, random: &mut Random) -> esker::Result<u64> {
    let (keys, value) = ([key(random), key(random)], value(random.below(u64::MAX)));
    db.transaction(|tx| keys.iter().try_for_each(|key| tx.get(key).and_then(|_| tx.put(key, value))))?;
    Ok(keys.len() as u64)
}

/// Runs `work` on each of some threads, and returns the largest result.
fn longest_of(threads: u64, work: impl Fn(Random) -> esker::Result<Duration> + Sync) -> Result<Duration> {
    std::thread::scope(|scope| {
        let (work, mut seeds, mut longest) = (&work, Random::new(1), Duration::ZERO);
        let choices = (0..threads).map(|_| Random::new(seeds.below(u64::MAX)));
        for thread in Vec::from_iter(choices.map(|random| scope.spawn(move || work(random)))) {
            longest = longest.max(thread.join().map_err(|_| "a thread has panicked")??);
        }
        Ok(longest)
    })
}

fn fill(db: &Db, threads: u64, write: Write) -> Result<Duration> {
    let start = Instant::now();
    longest_of(threads, |mut random| {
        let mut written = 0;
        while written < PAIRS / threads {
            written += write(db, &mut random)?;
        }
        Ok(start.elapsed())
    })
}

fn time_writes(threads: u64, write: Write) -> Result<Duration> {
    let dir = tempfile::tempdir()?;
    let db = Db::builder().memory_budget(BUDGET).durability(esker::Durability::Buffered).open(dir.path())?;
    let took = fill(&db, threads, write)?;
    assert_eq!(db.stats().flushes, 0);
    Ok(took)
}

fn time_flush(threads: u64) -> Result<Duration> {
    let dir = tempfile::tempdir()?;
    let db = Db::builder().memory_budget(BUDGET).background_threads(threads as usize).open(dir.path())?;
    fill(&db, 1, batch)?;
    let start = Instant::now();
    db.flush()?;
    Ok(start.elapsed())
}

/// Prints the round with the median gain.
fn compare(name: &str, threads: u64, time: impl Fn(u64) -> Result<Duration>) -> Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let (one, more) = (time(1)?, time(threads)?);
        rounds.push((one.div_duration_f64(more), one / PAIRS as u32));
    }
    rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (gain, pair) = rounds[ROUNDS / 2];
    println!("{name}: {pair:.2?} a pair on one thread; {gain:.2} times as fast on {threads}");
    Ok(())
}

fn pacing(threads: u64) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let db = Db::builder().memory_budget(SMALL_BUDGET).open(dir.path())?;
    db.set_compaction_rate(Some(8 << 20))?;
    overrun(&db, threads, Instant::now() + OVERRUN)
}

fn crowded(readers: u64) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (db, end) = (&Db::builder().memory_budget(SMALL_BUDGET).open(dir.path())?, Instant::now() + OVERRUN);
    std::thread::scope(|scope| {
        for mut random in (0..readers).map(Random::new) {
            scope.spawn(move || {
                while Instant::now() < end {
                    db.get(key(&mut random)).expect("the store is readable");
                }
            });
        }
        overrun(db, 1, end)
    })
}

/// Writes batches as fast as possible, and prints the longest wait.
fn overrun(db: &Db, threads: u64, end: Instant) -> Result<()> {
    let longest = longest_of(threads, |mut random| {
        let mut longest = Duration::ZERO;
        while Instant::now() < end {
            let mut batch = WriteBatch::new();
            for _ in 0..BATCH {
                batch.put(key(&mut random), random.bytes(VALUE_LEN));
            }
            let start = Instant::now();
            db.write(batch, Durability::Buffered)?;
            longest = longest.max(start.elapsed());
        }
        Ok(longest)
    })?;
    let stats = db.stats();
    println!(
        "writers: {threads}, pairs: {}, stops: {}, longest wait: {longest:.0?}",
        stats.writes, stats.stalls
    );
    Ok(())
}

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [part, threads] = &arguments[..] else { return Err(USAGE.into()) };
    let threads = threads.parse().ok().filter(|&threads| threads > 0).ok_or(USAGE)?;
    match part.as_str() {
        "gain" => {
            compare("puts", threads, |threads| time_writes(threads, put))?;
            compare("batches", threads, |threads| time_writes(threads, batch))?;
            compare("transactions", threads, |threads| time_writes(threads, transaction))
        }
        "flush" => compare("flush", threads, time_flush),
        "pacing" => pacing(threads),
        "crowded" => crowded(threads),
        _ => Err(USAGE.into()),
    }
}
