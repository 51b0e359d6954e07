//! [`Threads`]: the background threads of the process. RocksDB's stores share those of their environment.

use crate::lock;
use crate::status::Result;
use esker::layers::Origin;
use esker::memory::Pool;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, Weak};

/// A pool has a thread for compactions on each core, but no more than this unless a store asks for them.
const MAX_COMPACTING: usize = 15;

/// By their number of threads.
type Pools = Mutex<BTreeMap<usize, Pool>>;

/// A store's part in them. The first store has threads of its own, and all that are opened beside it share a
/// pool with those that ask for as many threads. The pools end with the last store.
#[derive(Debug)]
pub(crate) struct Threads {
    shared: Arc<Pools>,
    is_first: bool,
}

impl Threads {
    pub(crate) fn join() -> Threads {
        type Current = (Origin, Weak<Pools>);
        static CURRENT: Mutex<Option<Current>> = Mutex::new(None);
        let mut current = lock(&CURRENT);
        // A forked child has none of its parent's threads.
        let own = current.as_ref().filter(|(origin, _)| !origin.is_inherited());
        if let Some(shared) = own.and_then(|(_, shared)| shared.upgrade()) {
            return Threads { shared, is_first: false };
        }
        let shared = Arc::default();
        *current = Some((Origin::default(), Arc::downgrade(&shared)));
        Threads { shared, is_first: true }
    }

    /// The pool for the store, with at least `count` threads. `None` for the first store.
    pub(crate) fn pool(&self, count: usize) -> Result<Option<Pool>> {
        if self.is_first {
            return Ok(None);
        }
        let count = for_many_stores(count);
        Ok(Some(match lock(&self.shared).entry(count) {
            Entry::Occupied(pool) => pool.get().clone(),
            Entry::Vacant(place) => place.insert(Pool::of_threads(count)?).clone(),
        }))
    }
}

/// The threads of a pool whose store asks for `count`. One is left to flushes, and a long compaction of one
/// store should leave a thread to the others.
pub(crate) fn for_many_stores(count: usize) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    count.max(1 + cores.clamp(2, MAX_COMPACTING))
}
