//! [`Lent`]: values that were lent out by plain reference, and so must live as long as the lender.
//!
//! [`Keyspace::name`](crate::Keyspace::name) returns a reference, although the keyspace may be renamed at any
//! time. So it keeps all its names.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// Keeps values until it is dropped. See the module documentation.
#[derive(Debug)]
pub(crate) struct Lent<T>(OnceLock<Box<Values<T>>>);

#[derive(Debug)]
struct Values<T> {
    /// Chunk `n` has space for 2^n values and is never reallocated, so no value moves.
    chunks: [Chunk<T>; u32::BITS as usize],
    count: Mutex<u32>,
}

type Chunk<T> = OnceLock<Box<[OnceLock<Arc<T>>]>>;

impl<T> Values<T> {
    /// The place of the `n`th value. `n` starts at 1.
    fn place(&self, n: u32) -> &OnceLock<Arc<T>> {
        let chunk = n.ilog2();
        let places = || (0..1u32 << chunk).map(|_| OnceLock::new()).collect();
        &self.chunks[chunk as usize].get_or_init(places)[(n - (1 << chunk)) as usize]
    }
}

impl<T> Lent<T> {
    /// The value that was kept last. Takes no lock if there is none.
    pub(crate) fn last(&self) -> Option<&T> {
        let values = self.0.get()?;
        let _forks = crate::fork::hold_off();
        let count = values.count.lock().unwrap_or_else(PoisonError::into_inner);
        values.place(*count).get().map(|value| &**value)
    }

    /// Keeps `value`, unless it is the one that was kept last.
    pub(crate) fn lend(&self, value: Arc<T>) -> &T {
        let empty = || {
            Box::new(Values { chunks: [const { OnceLock::new() }; u32::BITS as usize], count: Mutex::new(1) })
        };
        let _forks = crate::fork::hold_off();
        let values = self.0.get_or_init(empty);
        let mut count = values.count.lock().unwrap_or_else(PoisonError::into_inner);
        if values.place(*count).get().is_some_and(|last| !Arc::ptr_eq(last, &value)) {
            *count += 1;
        }
        values.place(*count).get_or_init(|| value)
    }
}

impl<T> Default for Lent<T> {
    fn default() -> Lent<T> {
        Lent(OnceLock::new())
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn references_outlive_changes_and_a_value_is_kept_once() {
        let lent = Lent::default();
        let values: Vec<Arc<usize>> = (0..100).map(Arc::new).collect();
        let references: Vec<_> = values.iter().map(|one| [(); 2].map(|()| lent.lend(one.clone()))).collect();
        for (n, value) in values.iter().enumerate() {
            assert_eq!((references[n], Arc::strong_count(value)), ([&n; 2], 2));
        }
    }
}
