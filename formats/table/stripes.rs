//! [`Stripes`]: copies of a value, so that threads rarely write the same one.

use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The least and the most stripes. Each open table has that many references to its reader.
const COUNTS: (usize, usize) = (16, 128);

/// Numbers the threads in the order in which they first ask. Counters and slots use it to give each thread a
/// cache line.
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

/// One `T` for each stripe. They are neighbours in memory, so each should only point to what its threads
/// write.
#[derive(Debug)]
pub struct Stripes<T>(Box<[T]>);

impl<T: Default> Default for Stripes<T> {
    fn default() -> Stripes<T> {
        Stripes::new(T::default)
    }
}

impl<T> Stripes<T> {
    /// Calls `make` for each stripe.
    pub fn new(make: impl FnMut() -> T) -> Stripes<T> {
        Stripes(std::iter::repeat_with(make).take(count()).collect())
    }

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

/// A reference to a value, for the threads of one stripe. Its clones are counted in a cache line of their
/// own.
#[derive(Debug)]
pub struct Share<T>(Arc<Padded<T>>);

/// Padding keeps the counts of two shares apart. Alignment would too, but allocators are slow at it.
#[derive(Debug)]
struct Padded<T> {
    value: Arc<T>,
    _padding: [u8; 64],
}

impl<T> Share<T> {
    /// Begins a new count.
    pub fn new(value: Arc<T>) -> Share<T> {
        Share(Arc::new(Padded { value, _padding: [0; 64] }))
    }
}

impl<T> Clone for Share<T> {
    #[inline]
    fn clone(&self) -> Share<T> {
        Share(self.0.clone())
    }
}

impl<T> Deref for Share<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.0.value
    }
}

/// Like [`Stripes`], but takes memory only for those that are used.
#[derive(Debug)]
pub struct LazyStripes<T>(OnceLock<Stripes<OnceLock<T>>>);

impl<T> Default for LazyStripes<T> {
    fn default() -> LazyStripes<T> {
        LazyStripes(OnceLock::new())
    }
}

impl<T> LazyStripes<T> {
    /// That of the calling thread. The first caller of each stripe makes it.
    #[inline]
    pub fn mine(&self, make: impl FnOnce() -> T) -> &T {
        self.0.get_or_init(Stripes::default).mine().get_or_init(make)
    }
}
