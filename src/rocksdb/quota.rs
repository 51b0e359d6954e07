//! [`Quota`]: what is left of a block cache or a write buffer manager. It is a size, which goes into the memory budget of its stores.

use crate::lock;
use crate::status::Result;
use esker::Db;
use esker::memory::Pool;
use esker::stats::Stats;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

/// An amount of memory that stores may share. Clones are the same quota.
///
/// The first store has a budget of its own. All that are opened beside it share one [`Pool`], so a thousand stores take no more than two.
#[derive(Clone, Debug, Default)]
pub struct Quota(Arc<State>);

#[derive(Debug, Default)]
struct State {
    bytes: AtomicUsize,
    stores: Mutex<Vec<Weak<Db>>>,
    pool: Mutex<Option<Pool>>,
}

impl Quota {
    /// A quota of this many bytes.
    pub fn new(bytes: usize) -> Quota {
        Quota(Arc::new(State { bytes: bytes.into(), ..State::default() }))
    }

    /// Its size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Sets the size for the stores that are opened later.
    pub fn set_bytes(&self, bytes: usize) {
        self.0.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The bytes of the blocks in the largest cache among its stores. Blocks that are read through memory maps need none.
    pub fn cached_bytes(&self) -> u64 {
        // The stores of a pool report the same cache.
        self.stats().iter().map(|stats| stats.cache_bytes).max().unwrap_or(0)
    }

    /// The bytes in the memtables of its stores.
    pub fn memtable_bytes(&self) -> u64 {
        self.stats().iter().map(|stats| stats.memtable_bytes + stats.sealed_bytes).sum()
    }

    fn stats(&self) -> Vec<Stats> {
        lock(&self.0.stores).iter().filter_map(Weak::upgrade).map(|db| db.stats()).collect()
    }

    pub(crate) fn is(&self, other: &Quota) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The pool for a further store. `None` while no store is open.
    pub(crate) fn pool(&self, budget: usize, threads: usize) -> Result<Option<Pool>> {
        let mut pool = lock(&self.0.pool);
        if pool.is_none() && lock(&self.0.stores).iter().any(|db| db.strong_count() > 0) {
            *pool = Some(Pool::new(budget, threads)?);
        }
        Ok(pool.clone())
    }

    pub(crate) fn add(&self, db: &Arc<Db>) {
        let mut stores = lock(&self.0.stores);
        stores.retain(|db| db.strong_count() > 0);
        stores.push(Arc::downgrade(db));
    }
}
