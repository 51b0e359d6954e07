//! Measures a store of very many small tables: its opening, the scans of a writer and a reader, and a flush.
//!
//! ```text
//! ulimit -n 1024
//! TMPDIR=/dev/shm cargo run --release -p esker-benches --bin many_tables -- [TABLES [EDITS [pread]]]
//! ```
//!
//! The defaults are 100,000 tables and 5,000 edits. Each table takes 8 KiB and one sync.

use esker::options::{ByLevel, CompactionStrategy, Compression, TableIo};
use esker::{Builder, Db, KeyspaceOptions};
use std::path::Path;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const VALUE: [u8; 512] = [7; 512];
/// So many pairs fill a table of the smallest size.
const PAIRS_PER_TABLE: u64 = 7;
/// The tables of the store that flushes are compared with.
const FEW_TABLES: u64 = 100;
const FLUSHES: usize = 15;

fn builder(io: TableIo) -> Builder {
    Db::builder().table_io(io).pause_compaction("default")
}

/// Ingests `tables` tables in one edit, and one more in each of `edits` edits. Returns the number of pairs.
fn build(dir: &Path, io: TableIo, tables: u64, edits: u64) -> Result<u64> {
    let small = CompactionStrategy::Leveled { l0_trigger: 4, ratio: 10, table_bytes: 4096 };
    let db = builder(io).open(dir)?;
    db.set_options(KeyspaceOptions::new().compaction(small).compression(ByLevel::all(Compression::None)))?;
    let pairs = tables * PAIRS_PER_TABLE;
    db.ingest(|writer| (0..pairs).try_for_each(|n| writer.put(n.to_be_bytes(), VALUE)))?;
    for n in pairs..pairs + edits {
        db.ingest(|writer| writer.put(n.to_be_bytes(), VALUE))?;
    }
    let built: u64 = db.keyspace_stats()?.levels.iter().map(|level| level.tables).sum();
    println!("a store of {built} tables, after {edits} edits");
    db.close()?;
    Ok(pairs + edits)
}

/// Checks all pairs with one cursor.
fn scan(db: &Db, pairs: u64) -> Result<()> {
    let mut count = 0u64;
    for pair in db.range(..) {
        let (key, value) = pair?;
        assert!(key[..] == count.to_be_bytes() && value[..] == VALUE, "pair {count} is wrong");
        count += 1;
    }
    assert_eq!(count, pairs);
    Ok(())
}

/// The median time to flush one pair.
fn flush(db: &Db) -> Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..FLUSHES {
        db.put(0u64.to_be_bytes(), VALUE)?;
        let start = Instant::now();
        db.flush()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[FLUSHES / 2])
}

/// Prints how long `work` takes, and on Linux what the process has open afterwards.
fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let result = work();
    print!("{what}: {:.3?}", start.elapsed());
    if let (Ok(maps), Ok(files)) =
        (std::fs::read_to_string("/proc/self/maps"), std::fs::read_dir("/proc/self/fd"))
    {
        print!(", {} maps, {} descriptors", maps.lines().count(), files.count());
    }
    println!();
    result
}

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let tables = arguments.next().map_or(Ok(100_000), |number| number.parse())?;
    let edits = arguments.next().map_or(Ok(5_000), |number| number.parse())?;
    let io = if arguments.next().as_deref() == Some("pread") { TableIo::Pread } else { TableIo::Mmap };
    let (large, small) = (tempfile::tempdir()?, tempfile::tempdir()?);

    let pairs = timed("building", || build(large.path(), io, tables, edits))?;
    let writer = timed("a writer opens", || builder(io).open(large.path()))?;
    timed("the writer scans", || scan(&writer, pairs))?;
    let reader = timed("a reader opens", || builder(io).open_reader(large.path()))?;
    timed("the reader scans", || scan(&reader, pairs))?;
    drop(reader);

    build(small.path(), io, FEW_TABLES, 0)?;
    let (many, few) = (flush(&writer)?, flush(&builder(io).open(small.path())?)?);
    println!(
        "a flush: {many:.3?}, and {few:.3?} in the small store: {:.2} times",
        many.div_duration_f64(few)
    );
    Ok(())
}
