//! [`Activity`]: whether a keyspace fills its memtables, and how long it or its store has been without
//! writes.

use esker_table::SeqNo;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Tracks when the keyspace was last written. Each time is the environment's clock in milliseconds, plus one.
/// 0 means never.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    has_filled: AtomicBool,
    /// The sequence number of the newest write that background work has seen.
    newest: AtomicU64,
    /// When background work first saw that write.
    written_at: AtomicU64,
    /// The writes before this sequence number count as long ago.
    rested_before: AtomicU64,
}

impl Activity {
    /// Takes the sequence number of the newest write.
    pub(crate) fn note_newest(&self, newest: SeqNo, now: Duration) {
        if self.newest.fetch_max(newest, Ordering::Relaxed) < newest
            || self.written_at.load(Ordering::Relaxed) == 0
        {
            self.written_at.store(now.as_millis() as u64 + 1, Ordering::Relaxed);
        }
    }

    /// Lets all writes so far count as long ago.
    pub(crate) fn note_rest(&self) {
        self.has_filled.store(false, Ordering::Relaxed);
        self.rested_before.store(self.newest.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    /// Records why a memtable is sealed: because it is full, or because the program wants a flush.
    pub(crate) fn note_seal(&self, is_full: bool) {
        self.has_filled.store(is_full, Ordering::Relaxed);
    }

    /// Whether a memtable was full since the program last flushed, or waited for compactions.
    pub(crate) fn has_filled(&self) -> bool {
        self.has_filled.load(Ordering::Relaxed)
    }

    /// How long ago background work last found new writes.
    pub(crate) fn idle_for(&self, now: Duration) -> Duration {
        if self.newest.load(Ordering::Relaxed) < self.rested_before.load(Ordering::Relaxed) {
            return Duration::MAX;
        }
        match self.written_at.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            at => Duration::from_millis((now.as_millis() as u64 + 1).saturating_sub(at)),
        }
    }
}
