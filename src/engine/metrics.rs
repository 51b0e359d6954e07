//! [`Metrics`]: the counters of the engine, in a group for reads and a group for writes and background work.
//!
//! Each thread adds to one of several copies (*stripes*) of the counters, so that concurrent threads rarely
//! write to the same cache line. A counter's value is the sum of its stripes. A read may miss concurrent
//! additions, but the value never decreases.

use esker_table::source::thread_number;
use std::sync::atomic::{AtomicU64, Ordering};

/// Copies of `T`, each in cache lines of its own.
#[derive(Debug)]
pub(crate) struct Striped<T, const N: usize>([Stripe<T>; N]);

#[derive(Debug, Default)]
#[repr(align(64))]
struct Stripe<T>(T);

impl<T: Default, const N: usize> Default for Striped<T, N> {
    fn default() -> Self {
        Striped(std::array::from_fn(|_| Stripe::default()))
    }
}

impl<T, const N: usize> Striped<T, N> {
    /// The copy that this thread writes to.
    #[inline]
    pub(crate) fn mine(&self) -> &T {
        &self.0[thread_number() % N].0
    }

    /// The sum of one counter over all copies.
    pub(crate) fn sum(&self, counter: impl Fn(&T) -> &AtomicU64) -> u64 {
        self.0.iter().map(|stripe| counter(&stripe.0).load(Ordering::Relaxed)).sum()
    }
}

/// Adds `n`. Adding zero accesses no memory.
#[inline]
pub(crate) fn add(counter: &AtomicU64, n: u64) {
    if n != 0 {
        counter.fetch_add(n, Ordering::Relaxed);
    }
}

/// A number that never decreases. It has few stripes, because writers share the commit lock anyway.
pub(crate) type Counter = Striped<AtomicU64, 4>;

impl Counter {
    #[inline]
    pub(crate) fn add(&self, n: u64) {
        add(self.mine(), n);
    }

    pub(crate) fn get(&self) -> u64 {
        self.sum(|counter| counter)
    }
}

#[cfg(any(test, feature = "testing"))]
thread_local! {
    static STEPS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// How many entries, operations and ranges the engine has stepped over on this thread. Always 0 without debug
/// assertions.
#[cfg(any(test, feature = "testing"))]
#[cfg_attr(
    not(feature = "testing"),
    allow(dead_code, unreachable_pub, reason = "the feature makes it public")
)]
pub fn steps() -> u64 {
    STEPS.get()
}

/// Counts one round of a loop over entries, operations or ranges, so that tests can measure cost without a
/// clock. Does nothing in release builds.
#[inline(always)]
pub(crate) fn step() {
    #[cfg(all(any(test, feature = "testing"), debug_assertions))]
    STEPS.set(STEPS.get() + 1);
}

/// All counters of a store.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) read: Box<Striped<ReadMetrics, 128>>,
    /// Answers found in the cache of pairs. The cache line of `read` has no room for them.
    pub(crate) pair_hits: Box<Striped<AtomicU64, 32>>,
    pub(crate) write: WriteMetrics,
}

/// The counters of the read path. They fill one cache line.
#[derive(Debug, Default)]
pub(crate) struct ReadMetrics {
    /// Point lookups.
    pub(crate) gets: AtomicU64,
    /// Point lookups that found a value.
    pub(crate) hits: AtomicU64,
    /// Tables that point lookups searched, including those whose filter excluded the key.
    pub(crate) table_probes: AtomicU64,
    /// Tables whose filter excluded the key, so that no block was read.
    pub(crate) filter_negatives: AtomicU64,
    /// Blocks found in the block cache.
    pub(crate) cache_hits: AtomicU64,
    /// Blocks not found in the block cache.
    pub(crate) cache_misses: AtomicU64,
    /// Deleted entries that cursors and ranges stepped over.
    pub(crate) deletes_passed: AtomicU64,
    /// Seeks in keyspaces with several sorted runs.
    pub(crate) seeks: AtomicU64,
}

/// The counters of the write path and of background work.
#[derive(Debug, Default)]
pub(crate) struct WriteMetrics {
    /// Puts, deletes and range deletes. Each operation of a batch counts.
    pub(crate) writes: Counter,
    /// Bytes of keys and values, with their framing in the log, and the size of ingested tables.
    pub(crate) user_bytes: Counter,
    /// Bytes written to the log.
    pub(crate) wal_bytes: Counter,
    /// Write calls for the log.
    pub(crate) wal_writes: Counter,
    /// Syncs of files and directories, approximately.
    pub(crate) fsyncs: Counter,
    pub(crate) flushes: Counter,
    /// Bytes of tables written by flushes and ingests.
    pub(crate) flush_bytes: Counter,
    pub(crate) compactions: Counter,
    /// Bytes of tables written by compactions.
    pub(crate) compaction_bytes: Counter,
    /// Bytes of input tables of compactions.
    pub(crate) compaction_read_bytes: Counter,
    /// Entries that flushes and compactions removed because their per-entry expiry had passed.
    pub(crate) expired: Counter,
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_lost_between_threads() {
        let counter = Counter::default();
        std::thread::scope(|scope| {
            for _ in 0..6 {
                scope.spawn(|| (0..1000).for_each(|_| counter.add(2)));
            }
        });
        assert_eq!(counter.get(), 12_000);
    }
}
