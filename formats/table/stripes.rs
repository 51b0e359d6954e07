//! [`Stripes`]: copies of a value, so that threads rarely write the same one.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The least and the most stripes. Each open table has that many references to its map.
const COUNTS: (usize, usize) = (16, 128);

/// Numbers the threads in the order in which they first ask. Counters and slots use it to give each thread a cache line.
#[inline]
pub fn thread_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static MINE: std::cell::Cell<usize> = const { std::cell::Cell::new(usize::MAX) };
    }
    if MINE.get() == usize::MAX {
        MINE.set(NEXT.fetch_add(1, Ordering::Relaxed));
    }
    MINE.get()
}

/// The number of stripes: a power of two that follows the number of cores.
pub fn count() -> usize {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    if COUNT.load(Ordering::Relaxed) == 0 {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        COUNT.store(cores.next_power_of_two().clamp(COUNTS.0, COUNTS.1), Ordering::Relaxed);
    }
    COUNT.load(Ordering::Relaxed)
}

/// One `T` for each stripe. They are neighbours in memory, so each should only point to what its threads write.
#[derive(Debug)]
pub struct Stripes<T>(Box<[T]>);

impl<T: Default> Default for Stripes<T> {
    fn default() -> Stripes<T> {
        Stripes((0..count()).map(|_| T::default()).collect())
    }
}

impl<T> Stripes<T> {
    /// That of the calling thread.
    #[inline]
    pub fn mine(&self) -> &T {
        &self.0[thread_number() & (self.0.len() - 1)]
    }

    /// Those of all threads, always in the same order.
    pub fn all(&self) -> &[T] {
        &self.0
    }
}
