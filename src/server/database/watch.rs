//! [`Watches`]: the watched keys of a plain keyspace. [`Watch`]: whether a watched key was written.
//!
//! Keys in a plain keyspace have no version number that `WATCH` could compare. Instead, each writer reports its key here while it
//! holds the key's lock in `KeyLocks`. A new watch takes the same lock exclusively. So each write is either reported to the
//! watch, or was visible before the watch started.

use super::locks::Stripes;
use super::plain::{PlainKeyspace, hash};
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

type ByKey = HashMap<Vec<u8>, Vec<Arc<AtomicBool>>>;

/// The watched keys of a keyspace.
#[derive(Debug, Default)]
pub(crate) struct Watches {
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

    /// Marks the watches of all existing keys as broken, because the keyspace is being cleared. `is_there` tells whether a key
    /// exists. The caller must hold all key locks.
    pub(super) fn touch_all(&self, is_there: impl Fn(&[u8]) -> bool) {
        if self.count.load(Ordering::Acquire) > 0 {
            let by_key = self.by_key();
            let there = by_key.iter().filter(|(key, _)| is_there(key));
            there.flat_map(|(_, watches)| watches).for_each(|touched| touched.store(true, Ordering::Release));
        }
    }
}

/// Watches a key until it is dropped.
pub(crate) struct Watch {
    keyspace: Arc<PlainKeyspace>,
    key: Vec<u8>,
    touched: Arc<AtomicBool>,
    was_there: bool,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "watch of `{}`", self.key.escape_ascii())
    }
}

impl Watch {
    /// Starts to watch a key.
    pub(crate) fn new(keyspace: &Arc<PlainKeyspace>, key: &[u8]) -> esker::Result<Watch> {
        let _held = keyspace.locks.exclusive(Stripes::of(hash(key)));
        let was_there = keyspace.get(key)?.is_some();
        let touched = Arc::new(AtomicBool::new(false));
        keyspace.watches.by_key().entry(key.to_vec()).or_default().push(touched.clone());
        keyspace.watches.count.fetch_add(1, Ordering::AcqRel);
        Ok(Watch { keyspace: keyspace.clone(), key: key.to_vec(), touched, was_there })
    }

    /// Whether the watched key belongs to `keyspace`.
    pub(crate) fn is_in(&self, keyspace: &Arc<PlainKeyspace>) -> bool {
        Arc::ptr_eq(&self.keyspace, keyspace)
    }

    /// Whether the key was written or has expired. `is_there` says whether the key exists now. The result is exact only while the
    /// caller has the key's stripe locked.
    pub(crate) fn is_broken(&self, is_there: bool) -> bool {
        self.touched.load(Ordering::Acquire) || self.was_there && !is_there
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut by_key = self.keyspace.watches.by_key();
        if let Some(watches) = by_key.get_mut(&self.key) {
            watches.retain(|touched| !Arc::ptr_eq(touched, &self.touched));
            if watches.is_empty() {
                by_key.remove(&self.key);
            }
        }
        self.keyspace.watches.count.fetch_sub(1, Ordering::AcqRel);
    }
}
