//! [`Metrics`]: the counters of the engine, in a group for reads and a group for writes and background work.
//!
//! Each counter is spread over several cache lines (*stripes*), so that concurrent threads rarely write to the same line. The
//! counter's value is the sum of its stripes. A read may miss concurrent additions, but the value never decreases.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The number of cache lines that a counter is spread over.
const STRIPES: usize = 4;

#[derive(Debug, Default)]
#[repr(align(64))]
struct Stripe(AtomicU64);

/// A number that never decreases.
#[derive(Debug, Default)]
pub(crate) struct Counter {
    stripes: [Stripe; STRIPES],
}

impl Counter {
    /// Adds `n`. Adding zero accesses no memory.
    #[inline]
    pub(crate) fn add(&self, n: u64) {
        if n != 0 {
            self.stripes[stripe()].0.fetch_add(n, Ordering::Relaxed);
        }
    }

    /// The current sum.
    pub(crate) fn get(&self) -> u64 {
        self.stripes.iter().map(|s| s.0.load(Ordering::Relaxed)).sum()
    }
}

/// Returns the index of this thread's stripe. Stripes are assigned to threads round-robin.
#[inline]
fn stripe() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static MINE: Cell<usize> = const { Cell::new(usize::MAX) };
    }
    MINE.with(|mine| {
        if mine.get() == usize::MAX {
            mine.set(NEXT.fetch_add(1, Ordering::Relaxed) % STRIPES);
        }
        mine.get()
    })
}

#[cfg(any(test, feature = "testing"))]
thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// How many entries, operations and ranges the engine has stepped over on this thread. Always 0 without debug assertions.
#[cfg(any(test, feature = "testing"))]
#[cfg_attr(
    not(feature = "testing"),
    allow(dead_code, unreachable_pub, reason = "the feature makes it public")
)]
pub fn steps() -> u64 {
    STEPS.get()
}

/// Counts one round of a loop over entries, operations or ranges, so that tests can measure cost without a clock. Does nothing
/// in release builds.
#[inline(always)]
pub(crate) fn step() {
    #[cfg(all(any(test, feature = "testing"), debug_assertions))]
    STEPS.set(STEPS.get() + 1);
}

/// All counters of a store.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) read: ReadMetrics,
    pub(crate) write: WriteMetrics,
}

/// The counters of the read path.
#[derive(Debug, Default)]
pub(crate) struct ReadMetrics {
    /// Point lookups.
    pub(crate) gets: Counter,
    /// Point lookups that found a value.
    pub(crate) hits: Counter,
    /// Tables that point lookups searched, including those whose filter excluded the key.
    pub(crate) table_probes: Counter,
    /// Tables whose filter excluded the key, so that no block was read.
    pub(crate) filter_negatives: Counter,
    /// Blocks found in the block cache.
    pub(crate) cache_hits: Counter,
    /// Blocks not found in the block cache.
    pub(crate) cache_misses: Counter,
    /// Deleted entries that cursors and ranges stepped over.
    pub(crate) deletes_passed: Counter,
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
