//! [`Threads`]: the background threads of the process. RocksDB's stores share those of their environment.

use crate::lock;
use crate::status::Result;
use esker::locks::Origin;
use esker::memory::Pool;
use std::sync::{Arc, Mutex, Weak};

/// A store's part in them. The first store has threads of its own, and all that are opened beside it share a pool. That ends with the last.
#[derive(Debug)]
pub(crate) struct Threads {
    shared: Arc<Mutex<Option<Pool>>>,
    is_first: bool,
}

impl Threads {
    pub(crate) fn join() -> Threads {
        type Current = (Origin, Weak<Mutex<Option<Pool>>>);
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

    /// The pool for the store, which has `count` threads if it is new. `None` for the first store.
    pub(crate) fn pool(&self, count: usize) -> Result<Option<Pool>> {
        if self.is_first {
            return Ok(None);
        }
        let mut pool = lock(&self.shared);
        if pool.is_none() {
            *pool = Some(Pool::of_threads(count)?);
        }
        Ok(pool.clone())
    }
}
