//! [`Statistics`]: the counters and latencies that a program can switch on. They are a small part of
//! RocksDB's.

use crate::lock;
use esker::Db;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// A counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ticker {
    /// Blocks that were not in the cache.
    CacheMisses,
    /// Blocks that were.
    CacheHits,
    /// Operations that were written.
    KeysWritten,
    /// Lookups that found a value.
    KeysRead,
    /// Bytes of the batches that were written.
    BytesWritten,
    /// Bytes of the values that lookups found.
    BytesRead,
}

const TICKERS: [(Ticker, &str); 6] = [
    (Ticker::CacheMisses, "block.cache.miss"),
    (Ticker::CacheHits, "block.cache.hit"),
    (Ticker::KeysWritten, "number.keys.written"),
    (Ticker::KeysRead, "number.keys.read"),
    (Ticker::BytesWritten, "bytes.written"),
    (Ticker::BytesRead, "bytes.read"),
];

/// A call whose time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timed {
    /// A lookup.
    Get,
    /// A write or a commit.
    Write,
}

/// The times of a call, in microseconds. All but the count and the sum are within an eighth of the truth.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[allow(missing_docs, reason = "the names say it")]
pub struct Histogram {
    pub count: u64,
    pub sum: u64,
    pub min: f64,
    pub median: f64,
    pub p95: f64,
    pub p99: f64,
    pub max: f64,
    pub average: f64,
    pub deviation: f64,
}

/// Each power of two of nanoseconds has four buckets.
const BUCKETS: usize = 256;

#[derive(Debug)]
struct Times {
    buckets: [AtomicU64; BUCKETS],
    nanos: AtomicU64,
}

impl Default for Times {
    fn default() -> Times {
        Times { buckets: [const { AtomicU64::new(0) }; BUCKETS], nanos: AtomicU64::new(0) }
    }
}

/// The statistics of all stores that were opened with them.
#[derive(Debug, Default)]
pub struct Statistics {
    /// The engine counts for the cache. Those counts get here when a store is closed.
    tickers: [AtomicU64; TICKERS.len()],
    times: [Times; 2],
    stores: Mutex<Vec<Arc<Db>>>,
}

impl Statistics {
    /// The value of a counter.
    pub fn ticker(&self, ticker: Ticker) -> u64 {
        let stores = lock(&self.stores);
        let in_store = |db: &Arc<Db>| match ticker {
            Ticker::CacheMisses => db.stats().cache_misses,
            Ticker::CacheHits => db.stats().cache_hits,
            _ => 0,
        };
        self.tickers[ticker as usize].load(Relaxed) + stores.iter().map(in_store).sum::<u64>()
    }

    /// The times of a call.
    pub fn histogram(&self, timed: Timed) -> Histogram {
        let Times { buckets, nanos } = &self.times[timed as usize];
        let middle = |bucket: usize| 2f64.powi(bucket as i32 / 4) * (1.125 + (bucket % 4) as f64 / 4.0) / 1e3;
        let filled = buckets.iter().enumerate().map(|(bucket, count)| (middle(bucket), count.load(Relaxed)));
        let filled = Vec::from_iter(filled.filter(|(_, count)| *count > 0));
        let (count, nanos) = (filled.iter().map(|(_, count)| count).sum::<u64>(), nanos.load(Relaxed));
        let at = |share: f64| {
            let mut below = 0;
            let is_reached = |(_, more): &&(f64, u64)| {
                below += more;
                below as f64 >= share * count as f64
            };
            filled.iter().find(is_reached).map_or(0.0, |(micros, _)| *micros)
        };
        let average = nanos as f64 / 1e3 / count.max(1) as f64;
        let squares: f64 =
            filled.iter().map(|&(micros, count)| (micros - average).powi(2) * count as f64).sum();
        let (deviation, sum) = ((squares / count.max(1) as f64).sqrt(), nanos / 1000);
        Histogram {
            count,
            sum,
            min: at(0.0),
            median: at(0.5),
            p95: at(0.95),
            p99: at(0.99),
            max: at(1.0),
            average,
            deviation,
        }
    }

    /// Counts a call that began at `began`, with its keys and bytes.
    pub(crate) fn count(&self, timed: Timed, began: Instant, keys: u64, bytes: usize) {
        let (times, nanos) = (&self.times[timed as usize], (began.elapsed().as_nanos() as u64).max(4));
        times.buckets[nanos.ilog2() as usize * 4 + (nanos >> (nanos.ilog2() - 2)) as usize % 4]
            .fetch_add(1, Relaxed);
        times.nanos.fetch_add(nanos, Relaxed);
        let (of_keys, of_bytes) = match timed {
            Timed::Get => (Ticker::KeysRead, Ticker::BytesRead),
            Timed::Write => (Ticker::KeysWritten, Ticker::BytesWritten),
        };
        self.tickers[of_keys as usize].fetch_add(keys, Relaxed);
        self.tickers[of_bytes as usize].fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn add(&self, db: &Arc<Db>) {
        lock(&self.stores).push(db.clone());
    }

    pub(crate) fn remove(&self, db: &Arc<Db>) {
        let (mut stores, stats) = (lock(&self.stores), db.stats());
        stores.retain(|other| !Arc::ptr_eq(other, db));
        self.tickers[Ticker::CacheMisses as usize].fetch_add(stats.cache_misses, Relaxed);
        self.tickers[Ticker::CacheHits as usize].fetch_add(stats.cache_hits, Relaxed);
    }
}

/// The lines that programs parse.
impl fmt::Display for Statistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        TICKERS
            .iter()
            .try_for_each(|&(ticker, name)| writeln!(f, "rocksdb.{name} COUNT : {}", self.ticker(ticker)))?;
        [(Timed::Get, "get"), (Timed::Write, "write")].into_iter().try_for_each(|(timed, name)| {
            let Histogram { count, sum, median, p95, p99, max, .. } = self.histogram(timed);
            writeln!(f, "rocksdb.db.{name}.micros P50 : {median:.6} P95 : {p95:.6} P99 : {p99:.6} P100 : {max:.6} COUNT : {count} SUM : {sum}")
        })
    }
}
