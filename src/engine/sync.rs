//! The synchronisation primitives of the engine. With `--cfg loom` they come from `loom`, so that modules can
//! be model-checked, and otherwise from the standard library.

use std::sync::PoisonError;

#[cfg(loom)]
pub(crate) use loom::sync::{
    Condvar, Mutex, MutexGuard,
    atomic::{AtomicPtr, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering, fence},
};
#[cfg(loom)]
pub(crate) use loom::thread::yield_now;

#[cfg(not(loom))]
pub(crate) use std::sync::{
    Condvar, Mutex, MutexGuard,
    atomic::{AtomicPtr, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering, fence},
};
#[cfg(not(loom))]
pub(crate) use std::thread::yield_now;

/// Places a value in cache lines of its own. Otherwise a thread that reads neighbouring data would have to
/// reload the line whenever another processor writes the value. The alignment covers two lines, because some
/// processors load them in pairs.
#[repr(align(128))]
#[derive(Debug, Default)]
pub(crate) struct Apart<T>(pub(crate) T);

/// Does nothing in a normal build, because the accesses around it are sequentially consistent. The model
/// checker `loom` treats such accesses only as acquire and release, so it needs a fence here.
#[inline]
pub(crate) fn order() {
    #[cfg(loom)]
    fence(Ordering::SeqCst);
}

/// Locks a mutex and ignores poisoning. The data is consistent even if a thread panicked while it held the
/// lock. The engine never calls user code, or anything else that can panic, while an invariant is broken.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Locks a mutex if it is free. See [`lock`] about poisoning.
pub(crate) fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    // If `loom` lets another thread take the mutex at this very point, it blocks this one as if it waited.
    #[cfg(loom)]
    loom::stop_exploring();
    let attempt = mutex.try_lock();
    #[cfg(loom)]
    loom::explore();
    match attempt {
        Ok(guard) => Some(guard),
        Err(std::sync::TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(std::sync::TryLockError::WouldBlock) => None,
    }
}

/// Waits on a condition variable. See [`lock`] about poisoning.
pub(crate) fn wait<'a, T>(condition: &Condvar, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
    condition.wait(guard).unwrap_or_else(PoisonError::into_inner)
}

/// [`lock`] for the standard library's mutex, in modules that are not model-checked. Do not call
/// model-checked code under such a lock: the checker could switch there to a thread that waits for the lock,
/// and the test would hang.
pub(crate) fn std_lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Like [`std_lock`], but returns `None` if another thread holds the lock.
pub(crate) fn std_try_lock<T>(mutex: &std::sync::Mutex<T>) -> Option<std::sync::MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(std::sync::TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(std::sync::TryLockError::WouldBlock) => None,
    }
}
