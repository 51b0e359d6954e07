//! Measures how fast the engine copies one store into another. That bounds how fast a cluster can move data.
//!
//! ```text
//! cargo run --release -p esker-benches --bin scan_into_ingest
//! ```
//!
//! Keys have 16 bytes, and values are random. The stores lie in `TMPDIR`. Linux only: the processor time
//! comes from `/proc`.

use esker::layers::random::Random;
use esker::{Db, Durability, ReadOptions, Readable, WriteBatch};
use std::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const KEY_BYTES: usize = 16;
const BATCH: usize = 100;
const BUDGET: usize = 256 << 20;

/// The processor time of the calling thread.
fn processor_seconds() -> Result<f64> {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    Ok(stat.split(' ').next().unwrap_or_default().parse::<f64>()? / 1e9)
}

fn measure(pairs: usize, value_bytes: usize) -> Result<()> {
    let (dir, mut random) = (tempfile::tempdir()?, Random::new(1));
    let open = |name| Db::builder().memory_budget(BUDGET).open(dir.path().join(name));
    let from = open("from")?;
    for _ in 0..pairs / BATCH {
        let mut batch = WriteBatch::new();
        for _ in 0..BATCH {
            batch.put(random.bytes(KEY_BYTES), random.bytes(value_bytes));
        }
        from.write(batch, Durability::Buffered)?;
    }
    from.compact_all()?;
    for name in ["first", "second", "third"] {
        let (to, began, before) = (open(name)?, Instant::now(), processor_seconds()?);
        let mut scan = from.with(ReadOptions::new().fill_cache(false)).range(..);
        to.ingest(|writer| scan.try_for_each(|pair| pair.and_then(|(key, value)| writer.put(key, value))))?;
        let gigabytes = (pairs * (KEY_BYTES + value_bytes)) as f64 / 1e9;
        let (rate, cost) =
            (gigabytes * 1e3 / began.elapsed().as_secs_f64(), (processor_seconds()? - before) / gigabytes);
        println!("values of {value_bytes} bytes: {rate:.0} MB/s, {cost:.1} s of processor a GB");
    }
    Ok(())
}

fn main() -> Result<()> {
    measure(3_000_000, 100)?;
    measure(100_000, 10_000)
}
