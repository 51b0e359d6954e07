//! Counts how often a read waits for the device, in a store of eight runs that fits into memory but is not
//! there.
//!
//! ```text
//! cargo run --release -p esker-benches --bin cold_reads
//! ```
//!
//! It needs Linux, GNU `dd`, and a `TMPDIR` on a disk. A wait is a voluntary context switch of the reading
//! thread. Filters and indexes are read beforehand.

use esker::Db;
use esker::layers::random::Random;
use esker::options::TableIo;
use esker_benches::{ordered_key, value};
use std::path::Path;
use std::process::Command;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const RUNS: u64 = 8;
const PAIRS: u64 = 4_000_000;

/// So few keys of so many pairs seldom share a block.
const KEYS: usize = 200;

fn open(dir: &Path, io: TableIo) -> Result<Db> {
    Ok(Db::builder().memory_budget(1 << 30).table_io(io).pause_compaction("default").open(dir)?)
}

fn fill(db: Db) -> Result<()> {
    for run in 0..RUNS {
        for number in (run..PAIRS).step_by(RUNS as usize) {
            db.put(ordered_key(number), value(number))?;
        }
        db.flush()?;
    }
    Ok(db.close()?)
}

fn open_cold(dir: &Path, io: TableIo) -> Result<Db> {
    for entry in std::fs::read_dir(dir)? {
        let file = std::fs::File::open(entry?.path())?;
        if !Command::new("dd")
            .args(["iflag=nocache", "count=0", "status=none"])
            .stdin(file)
            .status()?
            .success()
        {
            return Err("dd could not remove a file from the page cache".into());
        }
    }
    let db = open(dir, io)?;
    for number in (0..PAIRS).step_by(1000) {
        let missing = [&ordered_key(number)[..], b"!"].concat();
        db.approximate_size(&missing[..]..)?;
        db.get(missing)?;
    }
    Ok(db)
}

fn waits() -> Result<f64> {
    let status = std::fs::read_to_string("/proc/thread-self/status")?;
    let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    Ok(count.ok_or("the system counts no context switches")?.trim().parse()?)
}

fn main() -> Result<()> {
    let (dir, mut random) = (tempfile::tempdir()?, Random::new(1));
    fill(open(dir.path(), TableIo::Mmap)?)?;
    let keys = [(); KEYS].map(|()| ordered_key(random.below(PAIRS - 10)));
    for io in [TableIo::Mmap, TableIo::Pread] {
        let measure = |name: &str, pairs: usize, read: &dyn Fn(&Db) -> usize| -> Result<()> {
            let (db, before) = (open_cold(dir.path(), io)?, waits()?);
            assert_eq!(read(&db), pairs * KEYS);
            println!("{io:?}, {name}: {:.2} waits", (waits()? - before) / KEYS as f64);
            Ok(())
        };
        measure("a get", 1, &|db| keys.iter().flat_map(|key| db.get(key)).flatten().count())?;
        measure("a key of a multi_get of 100", 1, &|db| {
            keys.chunks(100).flat_map(|keys| db.multi_get(keys)).flatten().flatten().count()
        })?;
        measure("a range of 10", 10, &|db| {
            keys.iter().flat_map(|key| db.range(key..).take(10)).flatten().count()
        })?;
    }
    Ok(())
}
