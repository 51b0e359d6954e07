//! [`KeyLocks`]: locks that make a read-modify-write atomic.
//!
//! A command whose write depends on a read must block other writes to the key in between. The engine's
//! transactions and key locks could do that, but they do more work for each `INCR`: a snapshot, a copy of the
//! key and a check for conflicts, or one mutex for the whole store and a queue for each key. Their locks also
//! leave blind writes free, which `WATCH` must be ordered with.
//!
//! The locks are striped: keys are distributed over stripes by their hash, and each stripe has a
//! readers-writer lock.
//!
//! - A read-modify-write locks the stripes of its keys *exclusively*, from before its read until its write is
//!   visible.
//! - A blind write locks the stripes of its keys *shared* while it becomes visible. Blind writes do not block
//!   each other, because the engine orders them. But none of them can come between the read and the write of
//!   a read-modify-write.
//! - A read locks nothing. It sees a consistent state of the store, because every write becomes visible
//!   atomically.
//!
//! So no other write to the key comes between the read and the write of a read-modify-write. No thread waits
//! for durability while it holds a stripe.
//!
//! Each operation locks all its stripes together, in ascending order. So there is no deadlock.

use super::cursors::hash;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The number of stripes. A set of stripes is a `u64`.
const STRIPES: usize = 64;

/// The locks of a keyspace.
#[derive(Debug)]
pub(crate) struct KeyLocks {
    stripes: [RwLock<()>; STRIPES],
}

/// A set of stripes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stripes(u64);

impl Stripes {
    pub(crate) const ALL: Stripes = Stripes(u64::MAX);

    /// Returns the stripes of these keys.
    pub(crate) fn of<'k>(keys: impl Iterator<Item = &'k [u8]>) -> Stripes {
        Stripes(keys.fold(0, |stripes, key| stripes | 1 << (hash(key) >> 58)))
    }
}

/// Keeps stripes locked until it is dropped. Most writes lock a single stripe, so the first guard is stored
/// inline, without an allocation.
#[derive(Debug)]
#[must_use = "the stripes are held as long as this lives"]
pub(crate) struct StripeGuards<G> {
    _first: Option<G>,
    _others: Vec<G>,
}

impl Default for KeyLocks {
    fn default() -> KeyLocks {
        KeyLocks { stripes: [const { RwLock::new(()) }; STRIPES] }
    }
}

impl KeyLocks {
    fn hold<'a, G>(&'a self, stripes: Stripes, take: impl Fn(&'a RwLock<()>) -> G) -> StripeGuards<G> {
        let mut rest = stripes.0;
        let mut next = || {
            let at = rest.trailing_zeros() as usize;
            rest &= rest.wrapping_sub(1);
            self.stripes.get(at).map(&take)
        };
        let first = next();
        StripeGuards { _first: first, _others: std::iter::from_fn(next).collect() }
    }

    /// Locks stripes for blind writes.
    pub(crate) fn shared(&self, stripes: Stripes) -> StripeGuards<RwLockReadGuard<'_, ()>> {
        // The locks guard no data, so poisoning does not matter.
        self.hold(stripes, |lock| lock.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Locks stripes for a read-modify-write.
    pub(crate) fn exclusive(&self, stripes: Stripes) -> StripeGuards<RwLockWriteGuard<'_, ()>> {
        self.hold(stripes, |lock| lock.write().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stripes_are_locked_and_unlocked() {
        let locks = KeyLocks::default();
        let two = Stripes::of([&b"a"[..], b"b", b"a"].into_iter());
        assert_eq!(two.0.count_ones(), 2);
        let held = locks.exclusive(two);
        let free = |locks: &KeyLocks| locks.stripes.iter().filter(|lock| lock.try_read().is_ok()).count();
        assert_eq!(free(&locks), 62);
        drop(held);
        assert_eq!(free(&locks), 64);
        let held = locks.shared(Stripes::ALL);
        assert_eq!(free(&locks), 64);
        assert!(locks.stripes.iter().all(|lock| lock.try_write().is_err()));
        drop(held);
        drop(locks.exclusive(Stripes::ALL));
        drop(locks.shared(Stripes::default()));
    }
}
