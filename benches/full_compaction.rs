//! Measures a full compaction of the same store on one thread and on more.
//!
//! ```text
//! cargo run --release -p esker-benches --bin full_compaction -- [PAIRS [THREADS]]
//! ```
//!
//! The defaults are 10 million random pairs of 104 bytes, and two threads. The store lies in `TMPDIR`.

use esker::layers::random::Random;
use esker::{Builder, Db, Durability, Readable, WriteBatch};
use std::path::Path;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const BATCH: u64 = 1000;
const ROUNDS: usize = 3;

/// Only `compact` starts a compaction.
fn builder() -> Builder {
    Db::builder().pause_compaction("default")
}

fn fill(db: &Db, batches: u64) -> Result<()> {
    let mut random = Random::new(1);
    for _ in 0..batches {
        let mut batch = WriteBatch::new();
        for _ in 0..BATCH {
            batch.put(random.bytes(32), random.bytes(72));
        }
        db.write(batch, Durability::Buffered)?;
    }
    Ok(db.flush()?)
}

/// Compacts a checkpoint of `filled`, which has `pairs` pairs.
fn compact(filled: &Db, dir: &Path, threads: usize, pairs: u64) -> Result<Duration> {
    filled.checkpoint(dir)?;
    let db = builder().background_threads(threads).open(dir)?;
    let start = Instant::now();
    db.compact(..)?;
    let took = start.elapsed();
    assert_eq!(db.len()?, pairs);
    db.close()?;
    std::fs::remove_dir_all(dir)?;
    Ok(took)
}

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let batches = arguments.next().map_or(Ok(10_000_000), |number| number.parse::<u64>())?.div_ceil(BATCH);
    let threads = arguments.next().map_or(Ok(2), |number| number.parse())?;
    let scratch = tempfile::tempdir()?;
    let (filled, copy) = (builder().open(scratch.path().join("filled"))?, scratch.path().join("copy"));
    fill(&filled, batches)?;

    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let one = compact(&filled, &copy, 1, batches * BATCH)?;
        let more = compact(&filled, &copy, threads, batches * BATCH)?;
        println!("{one:.2?} on one thread, {more:.2?} on {threads}");
        ratios.push(one.div_duration_f64(more));
    }
    ratios.sort_by(f64::total_cmp);
    println!("in the median {:.2} times as fast", ratios[ROUNDS / 2]);
    Ok(())
}
