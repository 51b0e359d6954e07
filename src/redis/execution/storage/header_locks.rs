//! [`HeaderLocks`]: who may write the pages of a collection in a local keyspace.
//!
//! Pages are written before their header, and outside the keyspace's own locks. A writer holds the header
//! lock of the key from its first page to the header. So the collector, which takes the same lock, never
//! mistakes such pages for garbage, and a flush of the database never comes between the two. A command takes
//! the lock before it reads, so that it seldom has to run again.

use crate::keyspace::{KeyLocks, StripeGuards, Stripes};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLockWriteGuard};
use tokio::sync::Notify;

/// The locks of all databases. Take them before those of a keyspace.
#[derive(Debug, Default)]
pub(crate) struct HeaderLocks {
    locks: KeyLocks,
    pauses: AtomicUsize,
    pause_ended: Notify,
}

/// While it lives, nobody gets a header lock. Unlike a lock, it may be held across a wait.
#[derive(Debug)]
pub(crate) struct Pause(Arc<HeaderLocks>);

/// A [`Pause`] has kept the caller from a lock. The pause may need the runtime to end, so clients must not
/// block for it.
#[derive(Debug)]
pub(crate) struct Paused(Arc<HeaderLocks>);

impl Paused {
    /// Waits until there is no pause.
    pub(crate) async fn wait(self) {
        loop {
            // This gets every notification from now on, even before it is polled.
            let ended = self.0.pause_ended.notified();
            if self.0.pauses.load(Ordering::Acquire) == 0 {
                return;
            }
            ended.await;
        }
    }
}

impl HeaderLocks {
    pub(crate) fn lock<'k>(
        self: &Arc<Self>,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<StripeGuards<RwLockWriteGuard<'_, ()>>, Paused> {
        let held = self.locks.exclusive(Stripes::of(keys));
        if self.pauses.load(Ordering::Acquire) == 0 { Ok(held) } else { Err(Paused(self.clone())) }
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
        if self.0.pauses.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.pause_ended.notify_waiters();
        }
    }
}
