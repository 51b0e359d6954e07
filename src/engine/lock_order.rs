//! [`Ranked`]: a mutex with a place in the engine's order of locks.
//!
//! A thread waits for a lock only if its rank is above those of all locks that the thread holds. So no two
//! threads wait for each other. Locks that are never held together may share a rank. Other mutexes
//! belong to one module, which says how they are taken.
//!
//! Builds with debug assertions and the feature `testing` assert the order. Others do not, because the check
//! cannot tell stores apart, and a program's hook may use a second store.

use crate::sync::{self, Condvar, Mutex, MutexGuard};
use std::ops::{Deref, DerefMut};
use std::sync::PoisonError;
use std::time::Duration;

/// The ranks, in the order in which a thread takes their locks.
pub(crate) mod rank {
    /// The thread of the one continuous backup.
    pub(crate) const SHIPPING: u8 = 0;
    /// The writes and evictions of a store with a size limit.
    pub(crate) const TURN: u8 = 0;
    /// A checkpoint.
    pub(crate) const COPYING: u8 = 0;
    /// Changes of the keys, and the moment of a checkpoint or a backup.
    pub(crate) const KEYS: u8 = 1;
    /// Large commits, so that one writes its tables at a time.
    pub(crate) const LARGE_COMMIT: u8 = 1;
    /// The closing of the store.
    pub(crate) const CLOSING: u8 = 2;
    /// The list of keyspaces, their options, and changes that bypass the log.
    pub(crate) const DDL: u8 = 2;
    /// The log that the continuous backup has yet to send.
    pub(crate) const BACKLOG: u8 = 3;
    /// The time at which a keyspace next looks for expired keys.
    pub(crate) const PURGE_AT: u8 = 4;
    /// A keyspace, so that it runs one flush at a time.
    pub(crate) const FLUSHING: u8 = 5;
    /// The segments that a checkpoint or a verification reads.
    pub(crate) const LOG_READERS: u8 = 6;
    /// Subscriptions, change feeds, and the segments kept for them.
    pub(crate) const RETENTION: u8 = 7;
    /// The current segment, and closed ones that are not synced. Its holder may wait for records in place.
    pub(crate) const LOG_WRITER: u8 = 8;
    /// The creation of the next segment.
    pub(crate) const NEXT_SEGMENT: u8 = 9;
    /// The version set. It is held while the MANIFEST is synced.
    pub(crate) const MANIFEST: u8 = 10;
    /// Sequence numbers, the log's buffer, active memtables, and the queues of watches.
    pub(crate) const COMMIT: u8 = 11;
    /// A keyspace's list of memtables, and its version.
    pub(crate) const LAYERS: u8 = 12;
}

/// A mutex of the rank `RANK`. It ignores poisoning, as [`sync::lock`] does.
#[derive(Debug, Default)]
pub(crate) struct Ranked<T, const RANK: u8>(Mutex<T>);

/// The same with the standard library's mutex, for what outlives a model of loom; see [`sync::std_lock`].
#[derive(Debug)]
pub(crate) struct StdRanked<T, const RANK: u8>(std::sync::Mutex<T>);

/// Holds a [`Ranked`] mutex.
pub(crate) type Guard<'a, T> = Holding<MutexGuard<'a, T>>;

/// The guard of a mutex, and its rank.
pub(crate) struct Holding<G> {
    guard: G,
    _held: held::Held,
}

impl<T, const RANK: u8> StdRanked<T, RANK> {
    pub(crate) fn new(value: T) -> Self {
        StdRanked(std::sync::Mutex::new(value))
    }

    #[cfg_attr(debug_assertions, track_caller)]
    pub(crate) fn lock(&self) -> Holding<std::sync::MutexGuard<'_, T>> {
        held::check(RANK);
        Holding { guard: sync::std_lock(&self.0), _held: held::Held::new(RANK) }
    }

    /// The value, without locking.
    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T, const RANK: u8> Ranked<T, RANK> {
    pub(crate) fn new(value: T) -> Self {
        Ranked(Mutex::new(value))
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub(crate) fn lock(&self) -> Guard<'_, T> {
        held::check(RANK);
        Holding { guard: sync::lock(&self.0), _held: held::Held::new(RANK) }
    }

    /// Like [`lock`](Self::lock), for a thread that holds others of this rank. All such threads must take
    /// them in one order.
    #[cfg_attr(debug_assertions, track_caller)]
    pub(crate) fn lock_beside_equals(&self) -> Guard<'_, T> {
        held::check(RANK + 1);
        Holding { guard: sync::lock(&self.0), _held: held::Held::new(RANK) }
    }

    /// Takes the lock if it is free. This never waits, so it may come in any order.
    #[inline]
    pub(crate) fn try_lock(&self) -> Option<Guard<'_, T>> {
        let guard = sync::try_lock(&self.0)?;
        Some(Holding { guard, _held: held::Held::new(RANK) })
    }
}

impl<T> Guard<'_, T> {
    /// Releases the lock while it waits for `condition`.
    pub(crate) fn wait(self, condition: &Condvar) -> Self {
        Holding { guard: sync::wait(condition, self.guard), _held: self._held }
    }

    /// The same for at most `time`.
    pub(crate) fn wait_timeout(self, condition: &Condvar, time: Duration) -> Self {
        let (guard, _) = condition.wait_timeout(self.guard, time).unwrap_or_else(PoisonError::into_inner);
        Holding { guard, _held: self._held }
    }
}

impl<G: Deref> Deref for Holding<G> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Holding<G> {
    #[inline]
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

/// The ranks that this thread holds. Loom runs all its threads on one, so it cannot use this.
#[cfg(all(debug_assertions, any(test, feature = "testing"), not(loom)))]
mod held {
    use super::rank;
    use std::cell::Cell;

    const RANKS: usize = rank::LAYERS as usize + 1;

    thread_local! {
        static COUNTS: [Cell<u32>; RANKS] = const { [const { Cell::new(0) }; RANKS] };
    }

    pub(super) struct Held(usize);

    impl Held {
        pub(super) fn new(rank: u8) -> Held {
            let rank = usize::from(rank);
            COUNTS.with(|counts| counts[rank].update(|count| count + 1));
            Held(rank)
        }
    }

    impl Drop for Held {
        fn drop(&mut self) {
            COUNTS.with(|counts| counts[self.0].update(|count| count - 1));
        }
    }

    /// Asserts that all ranks which this thread holds are below `limit`.
    #[track_caller]
    pub(super) fn check(limit: u8) {
        let highest = COUNTS.with(|counts| counts.iter().rposition(|count| count.get() > 0));
        if let Some(highest) = highest {
            assert!(highest < usize::from(limit), "a lock is taken out of order, under the rank {highest}");
        }
    }
}

#[cfg(not(all(debug_assertions, any(test, feature = "testing"), not(loom))))]
mod held {
    pub(super) struct Held;

    impl Held {
        #[inline]
        pub(super) fn new(_: u8) -> Held {
            Held
        }
    }

    #[inline]
    pub(super) fn check(_: u8) {}
}

#[cfg(all(test, debug_assertions, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn only_waiting_against_the_order_is_refused() {
        let outer = Ranked::<(), { rank::DDL }>::default();
        let inner = Ranked::<(), { rank::COMMIT }>::default();
        drop((outer.lock(), inner.lock()));
        let held = inner.lock();
        assert!(outer.try_lock().is_some());
        assert!(std::panic::catch_unwind(|| drop(outer.lock())).is_err());
        drop(held);
        drop(outer.lock());
    }
}
