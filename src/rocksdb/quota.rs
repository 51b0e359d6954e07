//! [`Quota`]: a cache, a write buffer manager, a rate limiter or a manager of table files. It is a size, and
//! knows what its stores share.

use crate::lock;
use crate::status::{Code, Result};
use esker::Db;
use esker::layers::Origin;
use esker::stats::Stats;
use std::any::Any;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

/// The tables are added up again whenever this many bytes were written.
const CHECK_SPACE_EVERY: usize = 256 << 10;

/// An object of the engine that lives while a store holds it.
pub(crate) type Share = Arc<dyn Any + Send + Sync>;

#[derive(Debug)]
struct Made {
    origin: Origin,
    key: Vec<usize>,
    object: Weak<dyn Any + Send + Sync>,
}

/// An amount of memory, of space or of bytes a second that stores may share. Clones are the same quota.
#[derive(Clone, Debug, Default)]
pub struct Quota(Arc<State>);

#[derive(Debug, Default)]
struct State {
    bytes: AtomicUsize,
    stores: Mutex<Vec<Weak<Db>>>,
    made: Mutex<Vec<Made>>,
    /// The bytes that were written since the tables were last found within the size.
    unchecked: AtomicUsize,
}

impl Quota {
    /// A quota of this many bytes.
    pub fn new(bytes: usize) -> Quota {
        Quota(Arc::new(State {
            bytes: bytes.into(),
            unchecked: CHECK_SPACE_EVERY.into(),
            ..State::default()
        }))
    }

    /// Its size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Sets the size. The memory of stores that are open does not change.
    pub fn set_bytes(&self, bytes: usize) {
        self.0.bytes.store(bytes, Ordering::Relaxed);
        self.0.unchecked.store(CHECK_SPACE_EVERY, Ordering::Relaxed);
    }

    /// The bytes of the blocks in the largest cache among its stores. Blocks that are read through memory
    /// maps need none.
    pub fn cached_bytes(&self) -> u64 {
        // Its stores report the same cache.
        self.stats().iter().map(|stats| stats.cache_bytes).max().unwrap_or(0)
    }

    /// The bytes in the memtables of its stores.
    pub fn memtable_bytes(&self) -> u64 {
        self.stats().iter().map(|stats| stats.memtable_bytes + stats.sealed_bytes).sum()
    }

    /// The part of these bytes that is in active memtables.
    pub fn active_memtable_bytes(&self) -> u64 {
        self.stats().iter().map(|stats| stats.memtable_bytes).sum()
    }

    /// The bytes in the tables of its stores.
    pub fn table_bytes(&self) -> u64 {
        let stats = self.stats();
        let keyspaces = stats.iter().flat_map(|stats| &stats.keyspaces);
        keyspaces
            .map(|one| one.levels.iter().map(|level| level.bytes).sum::<u64>() + one.dead_value_bytes)
            .sum()
    }

    /// Whether these have reached the size, unless that is 0.
    pub fn is_exceeded_by_tables(&self) -> bool {
        self.bytes() > 0 && self.table_bytes() >= self.bytes() as u64
    }

    /// Refuses a write of `bytes` bytes if the tables have reached the size.
    pub(crate) fn check_space(&self, bytes: usize) -> Result<()> {
        if self.bytes() == 0 || self.0.unchecked.fetch_add(bytes, Ordering::Relaxed) < CHECK_SPACE_EVERY {
            return Ok(());
        }
        self.check_space_now()
    }

    /// Fails if the tables have reached the size.
    pub(crate) fn check_space_now(&self) -> Result<()> {
        if self.is_exceeded_by_tables() {
            return Err(Code::Io.with(format!(
                "Space limit reached: the tables take the {} bytes that `max_allowed_space_usage` allows; raise it, or delete keys and compact",
                self.bytes()
            )));
        }
        self.0.unchecked.store(0, Ordering::Relaxed);
        Ok(())
    }

    fn stats(&self) -> Vec<Stats> {
        lock(&self.0.stores).iter().filter_map(Weak::upgrade).map(|db| db.stats()).collect()
    }

    /// Tells it from all other quotas that exist.
    pub(crate) fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    pub(crate) fn has_stores(&self) -> bool {
        lock(&self.0.stores).iter().any(|db| db.strong_count() > 0)
    }

    /// The object of this type and key that its stores hold.
    pub(crate) fn held<T: Any + Send + Sync>(&self, key: &[usize]) -> Option<Arc<T>> {
        find(&mut lock(&self.0.made), key)
    }

    /// The same, or else a new one.
    pub(crate) fn share<T: Any + Send + Sync>(
        &self,
        key: &[usize],
        make: impl FnOnce() -> esker::Result<Arc<T>>,
    ) -> Result<Arc<T>> {
        let mut made = lock(&self.0.made);
        if let Some(held) = find(&mut made, key) {
            return Ok(held);
        }
        let new = make()?;
        made.push(Made { origin: Origin::default(), key: key.to_vec(), object: Arc::<T>::downgrade(&new) });
        Ok(new)
    }

    pub(crate) fn add(&self, db: &Arc<Db>) {
        let mut stores = lock(&self.0.stores);
        stores.retain(|db| db.strong_count() > 0);
        stores.push(Arc::downgrade(db));
    }
}

/// Also forgets the objects that are gone. A forked child shares nothing with its parent.
fn find<T: Any + Send + Sync>(made: &mut Vec<Made>, key: &[usize]) -> Option<Arc<T>> {
    made.retain(|one| !one.origin.is_inherited() && one.object.strong_count() > 0);
    let mut fitting = made.iter().filter(|one| one.key == key);
    fitting.find_map(|one| one.object.upgrade()?.downcast().ok())
}
