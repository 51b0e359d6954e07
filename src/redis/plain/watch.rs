//! [`Watches`]: the watched keys of a plain keyspace. [`KeyWatch`]: whether a watched key was written.
//!
//! Keys in a plain keyspace have no version number that `WATCH` could compare. Instead, each writer reports
//! its key here while it holds the key's lock in `KeyLocks`. A new watch takes the same lock exclusively. So
//! each write is either reported to the watch, or was visible before the watch started.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

type ByKey = HashMap<Vec<u8>, Vec<Arc<AtomicBool>>>;

/// The watched keys of a keyspace.
#[derive(Debug, Default)]
pub(super) struct Watches {
    /// The number of watches. While it is 0, a write needs no further check.
    count: AtomicUsize,
    by_key: Mutex<ByKey>,
}

impl Watches {
    fn by_key(&self) -> MutexGuard<'_, ByKey> {
        self.by_key.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks all watches of `key` as broken. The caller must hold the key's lock.
    pub(super) fn touch(&self, key: &[u8]) {
        if self.count.load(Ordering::Acquire) > 0 {
            self.by_key()
                .get(key)
                .into_iter()
                .flatten()
                .for_each(|touched| touched.store(true, Ordering::Release));
        }
    }

    /// Marks the watches of all existing keys as broken, because the keyspace is being cleared. `is_there`
    /// tells whether a key exists. The caller must hold all key locks.
    pub(super) fn touch_all(&self, is_there: impl Fn(&[u8]) -> bool) {
        if self.count.load(Ordering::Acquire) > 0 {
            let by_key = self.by_key();
            let there = by_key.iter().filter(|(key, _)| is_there(key));
            there.flat_map(|(_, watches)| watches).for_each(|touched| touched.store(true, Ordering::Release));
        }
    }
}

/// Watches a key until it is dropped.
pub(super) struct KeyWatch {
    watches: Arc<Watches>,
    key: Vec<u8>,
    touched: Arc<AtomicBool>,
    was_there: bool,
}

impl KeyWatch {
    /// Starts to watch a key. The caller must hold the key's lock.
    pub(super) fn new(watches: &Arc<Watches>, key: &[u8], was_there: bool) -> KeyWatch {
        let touched = Arc::new(AtomicBool::new(false));
        watches.by_key().entry(key.to_vec()).or_default().push(touched.clone());
        watches.count.fetch_add(1, Ordering::AcqRel);
        KeyWatch { watches: watches.clone(), key: key.to_vec(), touched, was_there }
    }

    /// Whether this is one of `watches`, and its key was neither written nor has expired. `is_there` says
    /// whether the key exists now. The caller must hold the key's lock.
    pub(super) fn is_intact(&self, watches: &Arc<Watches>, is_there: bool) -> bool {
        Arc::ptr_eq(&self.watches, watches)
            && !self.touched.load(Ordering::Acquire)
            && (is_there || !self.was_there)
    }
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        let mut by_key = self.watches.by_key();
        if let Some(watches) = by_key.get_mut(&self.key) {
            watches.retain(|touched| !Arc::ptr_eq(touched, &self.touched));
            if watches.is_empty() {
                by_key.remove(&self.key);
            }
        }
        self.watches.count.fetch_sub(1, Ordering::AcqRel);
    }
}
