//! A *rewrite* stores again what its writer has read, as `EXPIRE` does, and the second round of an
//! [overwrite](super::overwrite). It must undo no other write.
//!
//! - A coordinator that knows that the value was replaced writes nothing. The rewrite then counts as done
//!   just before that.
//! - In last-write-wins mode, the rewrite gets the earliest dot that is possible. So it also loses to a write
//!   that is still on its way. No dot may lie before a promised period, so [promises
//!   wait](room_for_rewrites).
//!
//! The context says that a write is a rewrite.

use super::context::{Context, Purpose};
use super::dot::{Actor, Dot};
use super::hybrid_clock::MILLIS_SHIFT;
use super::period::Periods;
use super::sibling_set::{ConflictMode, SiblingSet};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// A rewrite is dated back by at most an hour. The older its dot, the longer an expired value keeps its
/// space.
const FURTHEST_BACK: u64 = 3_600_000 << MILLIS_SHIFT;

/// Digests sum up dots and ignore keys. So the rewrites of old values are spread over this many counters.
const SPREAD: u64 = 1 << 20;

/// Of two rewrites, the later must win. So each keeps the time by which it is dated back, less so many bits.
const SLOW_MOTION: u32 = 20;

/// The actor of a store's rewrites is its own, without so many bits. A low actor loses among equal counters.
const ACTOR_SHIFT: u32 = 16;

/// Coordinators refuse a request with a longer timeout.
pub(crate) const LONGEST_REQUEST: Duration = Duration::from_secs(60);

/// Three requests: a write, a read that misses it, and the rewrite.
const ROOM_MILLIS: u64 = 3 * LONGEST_REQUEST.as_millis() as u64;

/// For how many milliseconds a period must have run before a node promises it. A write from before the period
/// was then answered before the read of any rewrite that cannot be dated behind it. So that read has seen it,
/// if their levels overlap. Periods that are shorter than this serve tests, which want to settle in seconds.
pub(crate) fn room_for_rewrites(periods: Periods) -> u64 {
    if ROOM_MILLIS < 1 << periods.log2_millis { ROOM_MILLIS } else { 0 }
}

impl Context {
    /// Turns the context of a read into that of a [rewrite](Purpose::Rewrite).
    #[must_use]
    pub fn for_rewrite(self) -> Context {
        self.with_purpose(Purpose::Rewrite)
    }
}

impl SiblingSet {
    /// Whether the set has no value, and knows all that a read has found. Another delete would add nothing.
    pub(crate) fn is_deleted_for(&self, read: &Context) -> bool {
        self.siblings().iter().all(|sibling| sibling.is_tombstone()) && self.clock().covers_all(read.clock())
    }

    /// Whether the set knows that what a read has found is gone.
    pub(crate) fn has_replaced(&self, read: &Context, mode: ConflictMode) -> bool {
        if self.siblings().iter().any(|sibling| read.covers(sibling.dot)) {
            return false;
        }
        let latest_read = read.clock().entries().iter().map(|dot| dot.age()).max();
        let has_later = self.newest().map(|newest| newest.dot.age()) > latest_read;
        read.names_a_write() && self.clock().covers_all(read.clock())
            || mode != ConflictMode::Causal && has_later
    }
}

impl Dot {
    /// Turns the dot of a new write into that of a rewrite of `key`. It stays above `known`, the key's
    /// highest counter, and above the store's `floor`. Its actor's counters grow only within each key.
    pub(crate) fn dated_back(self, key: &[u8], known: u64, floor: u64) -> Dot {
        let earliest =
            floor.max(self.counter.saturating_sub(FURTHEST_BACK)).saturating_add(xxh3_64(key) % SPREAD);
        let least = known.max(earliest).saturating_add(1);
        let counter =
            least.saturating_add(self.counter.saturating_sub(least) >> SLOW_MOTION).min(self.counter);
        Dot { actor: Actor(self.actor.0 >> ACTOR_SHIFT | 1), counter }
    }
}
