//! [`Timers`]: when to look whether a key has expired. The store removes expired keys lazily, and tells
//! nobody.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The most memory for timers.
const LIMIT: usize = 64 << 20;

/// About how many bytes a timer takes, besides its key.
const ENTRY_BYTES: usize = 192;

const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// The number of a database, and a key in it.
pub(super) type Key = (usize, Arc<[u8]>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Timer {
    /// In milliseconds since 1970.
    pub(super) due: u64,
    /// Tells a timer from one that has replaced it.
    serial: u64,
    /// Whether the key was seen with an expiry. If not, its absence means nothing.
    pub(super) is_known: bool,
}

/// At most one timer for each key.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// A timer stays here while its key is read, so that a delete can still cancel it.
    by_key: HashMap<Key, Timer>,
    by_time: BTreeMap<Timer, Key>,
    bytes: usize,
    serial: u64,
    warned: Option<Instant>,
    /// Notified when a new timer is the first.
    pub(super) sooner: Arc<Notify>,
}

impl Timers {
    pub(super) fn get(&self, key: &Key) -> Option<Timer> {
        self.by_key.get(key).copied()
    }

    /// Sets the timer of a key. Returns `false` if there is no room.
    pub(super) fn set(&mut self, key: &Key, due: u64, is_known: bool) -> bool {
        self.remove(key);
        if self.bytes + key.1.len() + ENTRY_BYTES > LIMIT {
            if self.warned.is_none_or(|at| at.elapsed() > WARNING_PAUSE) {
                self.warned = Some(Instant::now());
                tracing::warn!(
                    "the timers of {} expiring keys fill their {} MiB: the expiry of further keys is not announced",
                    self.by_key.len(),
                    LIMIT >> 20
                );
            }
            return false;
        }
        if self.next_due().is_none_or(|first| due < first) {
            self.sooner.notify_one();
        }
        self.serial += 1;
        self.bytes += key.1.len() + ENTRY_BYTES;
        let timer = Timer { due, serial: self.serial, is_known };
        self.by_key.insert(key.clone(), timer);
        self.by_time.insert(timer, key.clone());
        true
    }

    /// Has the expiry of a key read at once, unless the key has a timer. Returns `false` if there is no room.
    pub(super) fn look_up(&mut self, key: &Key) -> bool {
        self.by_key.contains_key(key) || self.set(key, 0, false)
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if let Some(timer) = self.by_key.remove(key) {
            self.by_time.remove(&timer);
            self.bytes -= key.1.len() + ENTRY_BYTES;
        }
    }

    /// Removes the timers of the keys that `is_gone` accepts.
    pub(super) fn remove_all(&mut self, is_gone: impl Fn(&Key) -> bool) {
        let gone: Vec<Key> = self.by_key.keys().filter(|key| is_gone(key)).cloned().collect();
        gone.iter().for_each(|key| self.remove(key));
        self.by_key.shrink_to_fit();
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        self.by_time.first_key_value().map(|(timer, _)| timer.due)
    }

    /// Takes the first timer if it is due. The caller must then set or remove it.
    pub(super) fn take_due(&mut self, now: u64) -> Option<(Timer, Key)> {
        self.next_due().filter(|due| *due <= now).and_then(|_| self.by_time.pop_first())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_are_bounded_and_come_in_order() {
        let (mut timers, key) =
            (Timers::default(), |n: usize| (n, Arc::from(vec![0; (1 << 20) - ENTRY_BYTES])));
        assert_eq!((0..70).filter(|n| timers.set(&key(*n), 100 - *n as u64, true)).count(), 64);
        assert!(timers.set(&key(5), 1, true) && timers.look_up(&key(5)) && !timers.look_up(&key(70)));
        let due: Vec<usize> = std::iter::from_fn(|| timers.take_due(38)).map(|(_, key)| key.0).collect();
        assert_eq!(due, [5, 63, 62]);
        timers.remove_all(|_| true);
        assert_eq!((timers.bytes, timers.next_due()), (0, None));
    }
}
