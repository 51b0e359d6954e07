//! [`HeaderLocks`]: who may write the pages of a collection in a local keyspace.
//!
//! Pages are written before their header, and outside the keyspace's own locks. A writer holds the header lock of the key from its
//! first page to the header. So the collector, which takes the same lock, never mistakes such pages for garbage, and a flush of the
//! database never comes between the two. A command takes the lock before it reads, so that it seldom has to run again.

use crate::keyspace::{KeyLocks, StripeGuards, Stripes};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLockWriteGuard};
use std::time::Duration;

/// The locks of all databases. Take them before those of a keyspace.
#[derive(Debug, Default)]
pub(crate) struct HeaderLocks {
    locks: KeyLocks,
    pauses: AtomicUsize,
}

/// While it lives, nobody gets a header lock. Unlike a lock, it may be held across a wait.
#[derive(Debug)]
pub(crate) struct Pause(Arc<HeaderLocks>);

impl HeaderLocks {
    pub(super) fn lock<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> StripeGuards<RwLockWriteGuard<'_, ()>> {
        let stripes = Stripes::of(keys);
        loop {
            let held = self.locks.exclusive(stripes);
            if self.pauses.load(Ordering::Acquire) == 0 {
                return held;
            }
            drop(held);
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(1)));
        }
    }

    /// Returns once all who hold a lock have released it.
    pub(crate) fn pause(self: &Arc<Self>) -> Pause {
        self.pauses.fetch_add(1, Ordering::AcqRel);
        drop(self.locks.exclusive(Stripes::ALL));
        Pause(self.clone())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.pauses.fetch_sub(1, Ordering::AcqRel);
    }
}
