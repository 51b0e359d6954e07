//! [`Live`]: a value that can be replaced while others use it.
//!
//! Old values are freed only together with the [`Live`] itself. So reading takes no lock and returns a plain
//! reference, and a flush can keep the options with which it began. Use this only for values that seldom
//! change, such as options.

use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// A value that can be replaced while other threads hold references to it. See the module documentation.
#[derive(Debug)]
pub(crate) struct Live<T> {
    first: T,
    /// How often the value was replaced.
    changes: AtomicUsize,
    later: OnceLock<Box<Later<T>>>,
    changing: Mutex<()>,
}

/// The values that replaced the first one, in chunks. Chunk `n` has space for 2^n values and is never reallocated, so no
/// value moves.
type Later<T> = [OnceLock<Box<[OnceLock<T>]>>; usize::BITS as usize];

impl<T> From<T> for Live<T> {
    fn from(first: T) -> Live<T> {
        Live { first, changes: AtomicUsize::new(0), later: OnceLock::new(), changing: Mutex::new(()) }
    }
}

impl<T> Live<T> {
    /// Replaces the value.
    pub(crate) fn set(&self, value: T) {
        let _one = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let n = self.changes.load(Ordering::Relaxed) + 1;
        let (chunk, place) = place(n);
        let later = self.later.get_or_init(|| Box::new([const { OnceLock::new() }; usize::BITS as usize]));
        let chunk = later[chunk].get_or_init(|| (0..1usize << chunk).map(|_| OnceLock::new()).collect());
        // Under the lock, each call gets an `n` of its own. So the slot is empty.
        let _ = chunk[place].set(value);
        self.changes.store(n, Ordering::Release);
    }

    #[cold]
    fn later(&self, n: usize) -> Option<&T> {
        let (chunk, place) = place(n);
        self.later.get()?[chunk].get()?[place].get()
    }
}

/// Returns the chunk number and the index in that chunk for the `n`th replacement value. `n` starts at 1.
fn place(n: usize) -> (usize, usize) {
    let chunk = n.ilog2() as usize;
    (chunk, n - (1 << chunk))
}

impl<T> Deref for Live<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        match self.changes.load(Ordering::Acquire) {
            0 => &self.first,
            n => self.later(n).unwrap_or(&self.first),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_outlive_changes() {
        let live = Live::from("0".to_owned());
        let mut before: Vec<&String> = vec![&live];
        for n in 1..100 {
            live.set(n.to_string());
            before.push(&live);
        }
        for (n, value) in before.iter().enumerate() {
            assert_eq!(**value, n.to_string());
        }
    }
}
