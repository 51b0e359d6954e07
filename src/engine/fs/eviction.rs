//! [`Permits`] count what stays open. A [`Clock`] closes what has not been used lately.

use crate::sync::std_lock;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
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

/// The place of a value that a [`Clock`] may take away. Whoever is using the value then keeps it alive.
pub(crate) struct Evictable<T: ?Sized> {
    value: Mutex<Option<(Arc<T>, Permit)>>,
    /// Whether the value was used since it came, or since the clock last passed it.
    is_used: AtomicBool,
}

impl<T: ?Sized> Default for Evictable<T> {
    fn default() -> Self {
        Evictable { value: Mutex::new(None), is_used: AtomicBool::new(false) }
    }
}

impl<T: ?Sized> Evictable<T> {
    /// The value. Counts as a use.
    pub(crate) fn get(&self) -> Option<Arc<T>> {
        self.peek().inspect(|_| self.is_used.store(true, Relaxed))
    }

    /// The value. Does not count as a use.
    pub(crate) fn peek(&self) -> Option<Arc<T>> {
        std_lock(&self.value).as_ref().map(|(value, _)| value.clone())
    }
}

/// An [`Evictable`] of any type.
trait Place: Send + Sync {
    fn take_use(&self) -> bool;
    fn evict(&self);
}

impl<T: ?Sized + Send + Sync> Place for Evictable<T> {
    fn take_use(&self) -> bool {
        self.is_used.swap(false, Relaxed)
    }

    fn evict(&self) {
        // The value is closed after the lock is released.
        let _value = std_lock(&self.value).take();
    }
}

/// Evicts the oldest value, but gives those that were used a second chance.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The places that have a value, and some that were dropped.
    queue: Mutex<VecDeque<Weak<dyn Place>>>,
    filled: Permits,
}

impl Clock {
    /// Puts `value` into `place` if that is empty, and evicts until at most `limit` places have a value.
    pub(super) fn insert<T>(&self, place: &Arc<Evictable<T>>, value: Arc<T>, limit: usize)
    where
        T: ?Sized + Send + Sync + 'static,
    {
        match &mut *std_lock(&place.value) {
            Some(_) => return,
            empty => *empty = self.filled.take(usize::MAX).map(|permit| (value, permit)),
        }
        // The new place joins the queue afterwards, or it would be the first to go among places that are all in use.
        self.evict_to(limit);
        let mut queue = std_lock(&self.queue);
        if queue.len() > 2 * self.filled.count() {
            queue.retain(|place| place.strong_count() > 0);
        }
        queue.push_back(Arc::<Evictable<T>>::downgrade(place));
    }

    fn evict_to(&self, limit: usize) {
        // One round of chances, so that busy readers cannot keep this thread here.
        let mut chances = self.filled.count();
        while self.filled.count() > limit {
            let Some(oldest) = std_lock(&self.queue).pop_front() else { return };
            let Some(place) = oldest.upgrade() else { continue };
            if place.take_use() && chances > 0 {
                chances -= 1;
                std_lock(&self.queue).push_back(oldest);
            } else {
                place.evict();
            }
        }
    }
}
