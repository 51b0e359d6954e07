//! [`Activity`]: whether a keyspace is being filled, written or idle.

use esker_table::SeqNo;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Tracks when the keyspace was last written. Each time is the environment's clock in milliseconds, plus one. 0 means never.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// When a memtable was last sealed because it was full.
    filled_at: AtomicU64,
    /// The sequence number of the newest write that background work has seen.
    newest: AtomicU64,
    /// When background work first saw that write.
    written_at: AtomicU64,
    /// The writes before this sequence number count as long ago.
    rested_before: AtomicU64,
}

/// `is_filling` returns `true` for this long after a memtable has filled up.
const FILLING: Duration = Duration::from_secs(3);

impl Activity {
    /// Takes the sequence number of the newest write.
    pub(super) fn note_newest(&self, newest: SeqNo, now: Duration) {
        if self.newest.fetch_max(newest, Ordering::Relaxed) < newest
            || self.written_at.load(Ordering::Relaxed) == 0
        {
            self.written_at.store(now.as_millis() as u64 + 1, Ordering::Relaxed);
        }
    }

    /// Lets all writes so far count as long ago.
    pub(super) fn note_rest(&self) {
        self.filled_at.store(0, Ordering::Relaxed);
        self.rested_before.store(self.newest.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    /// Records that a memtable is full. `now` is the environment's time.
    pub(crate) fn note_filled(&self, now: Duration) {
        self.filled_at.store(now.as_millis() as u64 + 1, Ordering::Relaxed);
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

    /// Whether a memtable was full recently.
    pub(crate) fn is_filling(&self, now: Duration) -> bool {
        match self.filled_at.load(Ordering::Relaxed) {
            0 => false,
            at => (now.as_millis() as u64 + 1).saturating_sub(at) < FILLING.as_millis() as u64,
        }
    }
}
