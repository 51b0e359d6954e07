//! Measures what scrubbing at the server's default rate costs clients, and what a whole pass does to the
//! caches.
//!
//! ```text
//! cargo run --release -p esker-benches --bin scrub_cost -- [PAIRS [ROUNDS]]
//! ```
//!
//! The defaults are 8 million pairs and 15 rounds. `TMPDIR` must be on a disk. It needs GNU `dd`, and
//! `fincore` of util-linux. There is one client for each core, so scrubbing finds none idle.

use esker::layers::random::Random;
use esker::{Db, Durability, Writable, WriteOptions};
use esker_benches::{ordered_key, value};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
/// A request for the key with this number.
type Request<'a> = &'a (dyn Fn(u64) -> esker::Result<()> + Sync);

const MIB: f64 = (1 << 20) as f64;
const RATE: u64 = 4 << 20;
const MEMORY_BUDGET: usize = 64 << 20;
/// One key in so many is hot.
const HOT_SHARE: u64 = 100;
/// A round has one phase with scrubbing and one without.
const PHASE: Duration = Duration::from_secs(1);

fn tables(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = std::fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|ending| ending == "sst")).collect())
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| format!("cannot run {command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// A store of which no table is in the page cache.
fn cold_store(dir: &Path, pairs: u64) -> Result<Db> {
    let db = Db::open(dir)?;
    db.ingest(|writer| (0..pairs).try_for_each(|n| writer.put(ordered_key(n), value(n))))?;
    db.compact(..)?;
    drop(db);
    for table in tables(dir)? {
        output_of(
            Command::new("dd").arg(format!("if={}", table.display())).args(["iflag=nocache", "count=0"]),
        )?;
    }
    Ok(Db::builder().memory_budget(MEMORY_BUDGET).open(dir)?)
}

/// Prints what the caches hold, and then what one read of each hot key misses.
fn show_caches(when: &str, db: &Db, hot: u64) -> Result<()> {
    let sizes = output_of(Command::new("fincore").args(["-bnro", "RES"]).args(tables(db.path())?))?;
    let resident: f64 = sizes.lines().map(str::parse::<f64>).sum::<std::result::Result<_, _>>()?;
    let (before, device_before) = (db.stats(), read_from_device()?);
    (0..hot).try_for_each(|n| db.get(ordered_key(n)).map(drop))?;
    println!(
        "{when}: page cache {:.1} MiB, block cache {:.1} MiB; hot keys miss {} blocks, and read {:.1} MiB",
        resident / MIB,
        before.cache_bytes as f64 / MIB,
        db.stats().cache_misses - before.cache_misses,
        (read_from_device()? - device_before) / MIB
    );
    Ok(())
}

fn read_from_device() -> Result<f64> {
    let counts = std::fs::read_to_string("/proc/self/io")?;
    Ok(counts
        .lines()
        .find_map(|line| line.strip_prefix("read_bytes: "))
        .ok_or("reads are not counted")?
        .parse()?)
}

/// The requests a second of all clients in one phase.
fn throughput(keys: u64, request: Request<'_>) -> Result<f64> {
    let (clients, began) = (std::thread::available_parallelism()?.get() as u64, Instant::now());
    let client = |seed| {
        let (mut random, mut done) = (Random::new(seed), 0.0);
        while began.elapsed() < PHASE {
            request(random.below(keys))?;
            done += 1.0;
        }
        Ok(done)
    };
    let done: esker::Result<f64> = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..clients).map(|seed| scope.spawn(move || client(seed))));
        threads.into_iter().map(|thread| thread.join().expect("a client does not panic")).sum()
    });
    Ok(done? / began.elapsed().as_secs_f64())
}

fn show_cost(what: &str, db: &Db, rounds: usize, keys: u64, request: Request<'_>) -> Result<()> {
    let (mut costs, before) = (Vec::new(), db.scrub_stats().read_bytes);
    for round in 0..rounds {
        let mut rates = [0.0; 2];
        // The order alternates, so that a drift favours neither.
        for scrubs in [round % 2 == 0, round % 2 == 1] {
            db.set_scrubbing(scrubs.then_some(RATE), PHASE)?;
            rates[usize::from(scrubs)] = throughput(keys, request)?;
        }
        costs.push(100.0 * (1.0 - rates[1] / rates[0]));
    }
    costs.sort_by(f64::total_cmp);
    let [low, median, high] = [1, 2, 3].map(|quarters| costs[rounds * quarters / 4]);
    let rate = (db.scrub_stats().read_bytes - before) as f64 / MIB / (rounds as f64 * PHASE.as_secs_f64());
    println!("{what}: scrubbing at {rate:.1} MiB/s costs {median:.1} % (quartiles {low:.1} and {high:.1})");
    Ok(())
}

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let pairs: u64 = arguments.next().map_or(Ok(8_000_000), |number| number.parse())?;
    let rounds = arguments.next().map_or(Ok(15), |number| number.parse())?.max(1);
    let (dir, hot) = (tempfile::tempdir()?, pairs.div_ceil(HOT_SHARE));
    let db = cold_store(dir.path(), pairs)?;

    show_caches("cold", &db, hot)?;
    show_caches("before a pass", &db, hot)?;
    let (began, before) = (Instant::now(), read_from_device()?);
    db.scrub_now()?;
    while db.scrub_stats().is_requested {
        std::thread::sleep(Duration::from_millis(10));
    }
    let read = (read_from_device()? - before) / MIB;
    println!("a pass at full speed reads {read:.1} MiB from the device in {:.1?}", began.elapsed());
    show_caches("after the pass", &db, hot)?;

    show_cost("gets of hot keys", &db, rounds, hot, &|n| db.get(ordered_key(n)).map(drop))?;
    let synced = WriteOptions::new(Durability::Synced);
    show_cost("synced puts", &db, rounds, hot, &|n| db.with(synced).put(ordered_key(n), value(n)))
}
