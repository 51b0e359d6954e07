//! [`Permits`] count what stays open. An [`Lru`] closes what has not been used lately.

use crate::sync::std_lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

/// Counts the [`Permit`]s that exist.
#[derive(Debug, Default)]
pub(super) struct Permits(Arc<AtomicUsize>);

/// The right to keep one thing open. Dropping it takes no lock, so a forked child may do that.
pub(crate) struct Permit(Arc<AtomicUsize>);

impl Permits {
    /// A permit, unless `limit` of them exist.
    pub(super) fn take(&self, limit: usize) -> Option<Permit> {
        let (before, permit) = (self.0.fetch_add(1, Relaxed), Permit(self.0.clone()));
        (before < limit).then_some(permit)
    }

    fn count(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// The place of a value that an [`Lru`] may take away. Whoever is using the value then keeps it alive.
pub(crate) struct Evictable<T: ?Sized> {
    entry: Mutex<Option<Entry<T>>>,
}

struct Entry<T: ?Sized> {
    value: Arc<T>,
    last_use: u64,
    now: Arc<AtomicU64>,
    _permit: Permit,
}

impl<T: ?Sized> Default for Evictable<T> {
    fn default() -> Self {
        Evictable { entry: Mutex::new(None) }
    }
}

impl<T: ?Sized> Evictable<T> {
    /// The value. Counts as a use.
    pub(crate) fn get(&self) -> Option<Arc<T>> {
        let mut entry = std_lock(&self.entry);
        let entry = entry.as_mut()?;
        entry.last_use = entry.now.load(Relaxed);
        Some(entry.value.clone())
    }

    /// The value. Does not count as a use.
    pub(crate) fn peek(&self) -> Option<Arc<T>> {
        std_lock(&self.entry).as_ref().map(|entry| entry.value.clone())
    }
}

/// An [`Evictable`] of any type.
trait Place: Send + Sync {
    /// Evicts the value, or returns the time of its last use if that is after `time`.
    fn evict_unless_used_after(&self, time: u64) -> Option<u64>;
}

impl<T: ?Sized + Send + Sync> Place for Evictable<T> {
    fn evict_unless_used_after(&self, time: u64) -> Option<u64> {
        // The value is closed after the lock is released.
        let _evicted;
        let mut entry = std_lock(&self.entry);
        _evicted = entry.take_if(|entry| entry.last_use <= time);
        entry.as_ref().map(|entry| entry.last_use)
    }
}

/// Places by their last known use, and then by their arrival, which is unique.
type Queue = BTreeMap<(u64, u64), Weak<dyn Place>>;

/// Evicts the least recently used value. A use only notes the time in its own place, so readers of different
/// values share no lock.
#[derive(Debug, Default)]
pub(super) struct Lru {
    /// The places that have a value, and some that were dropped.
    queue: Mutex<Queue>,
    /// The time, counted in insertions.
    now: Arc<AtomicU64>,
    filled: Permits,
}

impl Lru {
    /// Puts `value` into `place` if that is empty, and evicts until at most `limit` places have a value.
    pub(super) fn insert<T>(&self, place: &Arc<Evictable<T>>, value: Arc<T>, limit: usize)
    where
        T: ?Sized + Send + Sync + 'static,
    {
        let arrival = self.now.fetch_add(1, Relaxed);
        let entry = |permit| Entry { value, last_use: arrival, now: self.now.clone(), _permit: permit };
        match &mut *std_lock(&place.entry) {
            Some(_) => return,
            empty => *empty = self.filled.take(usize::MAX).map(entry),
        }
        let mut queue = std_lock(&self.queue);
        if queue.len() > 2 * self.filled.count() {
            queue.retain(|_, place| place.strong_count() > 0);
        }
        queue.insert((arrival, arrival), Arc::<Evictable<T>>::downgrade(place));
        drop(queue);
        self.evict_to(limit);
    }

    fn evict_to(&self, limit: usize) {
        while self.filled.count() > limit {
            let Some(((known, arrival), place)) = std_lock(&self.queue).pop_first() else { return };
            if let Some(last_use) = place.upgrade().and_then(|place| place.evict_unless_used_after(known)) {
                std_lock(&self.queue).insert((last_use, arrival), place);
            }
        }
    }
}
