//! The kinds of [`Pool`] that RocksDB has.

use crate::background::Pool;
use crate::error::Result;
use crate::store::Settings;

#[doc(hidden)]
impl Pool {
    /// Starts a pool that shares threads, and a [limit](crate::Builder::max_memtable_bytes) on the memtables
    /// of all its stores together. Each store also keeps its own [budget](crate::Builder::memory_budget) and
    /// cache.
    ///
    /// # Errors
    /// Those of [`new`](Pool::new).
    pub fn of_memtables(max_memtable_bytes: usize, background_threads: usize) -> Result<Pool> {
        let memory_budget = max_memtable_bytes.saturating_mul(2).max(crate::MIN_MEMORY_BUDGET);
        let settings =
            Settings { memory_budget, background_threads: Some(background_threads), ..Settings::default() };
        settings.check()?;
        Pool::start(&settings, None, true)
    }

    /// Starts a pool that shares only threads. Each of its stores keeps its own
    /// [budget](crate::Builder::memory_budget) and cache.
    ///
    /// # Errors
    /// Those of [`new`](Pool::new).
    pub fn of_threads(background_threads: usize) -> Result<Pool> {
        let settings = Settings { background_threads: Some(background_threads), ..Settings::default() };
        settings.check()?;
        Pool::start(&settings, None, false)
    }
}
