//! [`ThreadQuota`]: how many threads one kind of work may block at once.
//!
//! Tokio has one limited pool of threads. A task that blocks in place hands its worker to a thread of that
//! pool. If clients could use up the pool, no worker would be left to run the timers and sockets that end
//! their waits. So work that a client causes takes a permit before it blocks, and holds no thread while it
//! waits for the permit.
//!
//! | work | quota |
//! |---|---|
//! | a job reads or writes pages on other nodes | `REMOTE_JOBS` |
//! | a write to this process's store is large, or [waits for the store](wait_for_store) | `LOCAL_WRITES` |
//! | a [scan](scan_on_thread) of that store | `SCANS` |
//! | a long run of a script | 16, counted by `Scripts` |
//!
//! Only a script waits for a permit while it holds one: that of a scan, which waits for none. So the quotas
//! cannot deadlock.

use crate::error_reply::ErrorReply;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

pub(crate) const REMOTE_JOBS: usize = 128;
pub(crate) const LOCAL_WRITES: usize = 32;
const SCANS: usize = 16;

/// How many threads of the process are in [`wait_for_store`].
static STALLED: AtomicUsize = AtomicUsize::new(0);

/// The right to block one thread, until this is dropped.
#[derive(Debug)]
#[must_use = "the thread may block only while this lives"]
pub struct ThreadPermit {
    _permit: OwnedSemaphorePermit,
}

/// The permits for one kind of work. Waiters get them in the order of their arrival.
#[derive(Debug)]
pub struct ThreadQuota(Arc<Semaphore>);

impl ThreadQuota {
    /// Creates a quota of this many threads.
    pub fn new(threads: usize) -> ThreadQuota {
        ThreadQuota(Arc::new(Semaphore::new(threads)))
    }

    /// Waits for a permit.
    pub async fn take(&self) -> ThreadPermit {
        ThreadPermit { _permit: self.0.clone().acquire_owned().await.expect("nobody closes the semaphore") }
    }

    /// Takes a permit if one is free.
    pub(crate) fn try_take(&self) -> Option<ThreadPermit> {
        Some(ThreadPermit { _permit: self.0.clone().try_acquire_owned().ok()? })
    }

    /// Waits for a permit, moves this thread's other tasks to another thread, and runs `work`.
    ///
    /// # Panics
    /// In a runtime with only one thread.
    pub async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let _permit = self.take().await;
        tokio::task::block_in_place(work)
    }
}

/// Runs `work`, which reads much of a store, on another thread. All scans of the process share one quota.
///
/// # Errors
/// If `work` panics.
pub async fn scan_on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ErrorReply> {
    static QUOTA: LazyLock<ThreadQuota> = LazyLock::new(|| ThreadQuota::new(SCANS));
    let permit = QUOTA.take().await;
    let (done, result) = oneshot::channel();
    // With one type of task, the runtime's code for it is generated only once.
    let work: Box<dyn FnOnce() + Send> = Box::new(move || {
        // The work goes on if its client leaves, so the permit goes with the work.
        let _permit = permit;
        drop(done.send(work()));
    });
    tokio::task::spawn_blocking(work);
    result.await.map_err(|_| ErrorReply::PANICKED)
}

/// Runs a write that the store makes wait, but first moves this thread's other tasks to another thread.
///
/// The writer holds locks, so it cannot wait for a permit. Instead, [later
/// writers](crate::Executor::would_stall) do. So each worker loses at most one thread without a permit.
///
/// # Panics
/// In a runtime with only one thread.
pub fn wait_for_store<T>(write: impl FnOnce() -> T) -> T {
    struct Stalled;
    impl Drop for Stalled {
        fn drop(&mut self) {
            STALLED.fetch_sub(1, Ordering::Relaxed);
        }
    }
    STALLED.fetch_add(1, Ordering::Relaxed);
    let _stalled = Stalled;
    tokio::task::block_in_place(write)
}

/// Whether a thread is in [`wait_for_store`].
#[inline]
pub(crate) fn is_any_write_stalled() -> bool {
    STALLED.load(Ordering::Relaxed) > 0
}

/// Blocks the thread until `future` is ready, but first moves the thread's other tasks to another. If clients
/// decide how many threads call this, each must hold a [`ThreadPermit`].
///
/// # Panics
/// Outside a runtime with several threads.
pub fn wait_for<T>(future: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(future))
}
