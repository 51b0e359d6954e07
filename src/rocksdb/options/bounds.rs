//! [`IterBound`]: a bound of iterators. As in RocksDB, a program may set it again or change its bytes, and an
//! iterator that was made with it follows at its next seek.

use crate::lock;
use esker::Slice;
use std::fmt;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::{Arc, Mutex, Weak};

type Key = Arc<dyn AsRef<[u8]> + Send + Sync>;

/// A lower or an upper bound, or none. A clone is set by itself.
#[derive(Default)]
pub struct IterBound(Option<Arc<Mutex<Option<Key>>>>);

impl IterBound {
    /// Sets or removes the bound. `key` is asked for its bytes when an iterator is made and when it seeks,
    /// but not once this value is dropped.
    pub fn set(&mut self, key: Option<impl AsRef<[u8]> + Send + Sync + 'static>) {
        *lock(self.0.get_or_insert_default()) = key.map(|key| Arc::new(key) as Key);
    }
}

impl Clone for IterBound {
    fn clone(&self) -> IterBound {
        IterBound(self.0.as_ref().map(|key| Arc::new(Mutex::new(lock(key).clone()))))
    }
}

impl fmt::Debug for IterBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IterBound").finish_non_exhaustive()
    }
}

/// An iterator's copy of one bound.
#[derive(Debug, Default)]
struct Followed {
    key: Option<Slice>,
    /// Leads nowhere if the iterator was made without this bound.
    source: Weak<Mutex<Option<Key>>>,
}

impl Followed {
    fn of(bound: &IterBound) -> Followed {
        let Some(source) = &bound.0 else { return Followed::default() };
        let Some(key) = &*lock(source) else { return Followed::default() };
        Followed { key: Some(Slice::copy_from((**key).as_ref())), source: Arc::downgrade(source) }
    }

    #[inline]
    fn update(&mut self) -> bool {
        let Some(source) = self.source.upgrade() else { return false };
        let source = lock(&source);
        let key = source.as_deref().map(AsRef::as_ref);
        let has_changed = key != self.key.as_deref();
        if has_changed {
            self.key = key.map(Slice::copy_from);
        }
        has_changed
    }
}

/// The bounds that an iterator has read last.
#[derive(Debug, Default)]
pub(crate) struct Bounds {
    lower: Followed,
    upper: Followed,
}

impl Bounds {
    pub(crate) fn of(lower: &IterBound, upper: &IterBound) -> Bounds {
        Bounds { lower: Followed::of(lower), upper: Followed::of(upper) }
    }

    /// Reads both again. Returns whether one has changed.
    #[inline]
    pub(crate) fn update(&mut self) -> bool {
        [self.lower.update(), self.upper.update()].contains(&true)
    }

    /// The bound at which a move in this direction begins.
    pub(crate) fn start(&self, forward: bool) -> Option<&Slice> {
        if forward { &self.lower } else { &self.upper }.key.as_ref()
    }

    pub(crate) fn range(&self) -> (Bound<&Slice>, Bound<&Slice>) {
        (
            self.lower.key.as_ref().map_or(Unbounded, Included),
            self.upper.key.as_ref().map_or(Unbounded, Excluded),
        )
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.lower.key.as_deref().is_none_or(|lower| lower <= key)
            && self.upper.key.as_deref().is_none_or(|upper| key < upper)
    }
}
