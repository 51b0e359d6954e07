//! [`KeyCounter`]: counts the keys of a keyspace that have a value, without reading them each time.
//!
//! The first query counts all records. From then on every write updates the count. Values that expire are
//! counted by their expiry time, so nothing needs to run when that time comes.

use super::cleared::Cleared;
use crate::store::engine::uncached;
use crate::store::failure::{self, Result};
use crate::store::layout::is_counted;
use crate::store::lock::locked;
use esker::{Db, Keyspace, Readable};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

/// The largest number of distinct expiry times that the counter tracks. If there are more, it rounds them
/// down to multiples of 2 milliseconds, then 4, and so on. A key then leaves the count early by at most that
/// interval.
const MAX_EXPIRY_TIMES: usize = 65_536;

/// When a key loses its last value: `u64::MAX` if a value does not expire, `None` if there is no value.
pub(crate) type Expiry = Option<u64>;

/// The number of keys with a value in a keyspace. Nothing is counted until the first query.
#[derive(Debug, Default)]
pub(crate) struct KeyCounter {
    counts: Mutex<Option<KeyCounts>>,
    /// Held during the full scan that counts all records.
    counting: Mutex<()>,
    /// When the next sweep is due, in milliseconds since 1970: the earliest expiry that the store knows. 0
    /// before the first sweep, and after a delete.
    pub(crate) sweep_at: AtomicU64,
}

#[derive(Debug, Default)]
struct KeyCounts {
    /// Keys with a value that does not expire.
    permanent: i64,
    /// The number of keys that expire, by the time interval in which their last value expires.
    expiring: BTreeMap<u64, i64>,
    all_expiring: i64,
    /// The length of an interval is 2 to this power, in milliseconds.
    interval_bits: u32,
    /// Intervals before this one are over and no longer counted.
    first_interval: u64,
    /// Whether the full scan has finished. Until then the counts are partial.
    complete: bool,
}

impl KeyCounts {
    fn change(&mut self, end: Expiry, by: i64) {
        let Some(end) = end else { return };
        if end == u64::MAX {
            self.permanent += by;
            return;
        }
        let interval = end >> self.interval_bits;
        if interval < self.first_interval {
            return;
        }
        self.add(interval, by);
        while self.expiring.len() > MAX_EXPIRY_TIMES {
            self.interval_bits += 1;
            // The rest of an interval that is partly over is dropped.
            self.first_interval = self.first_interval.div_ceil(2);
            self.all_expiring = 0;
            for (interval, count) in std::mem::take(&mut self.expiring) {
                if interval >> 1 >= self.first_interval {
                    self.add(interval >> 1, count);
                }
            }
        }
    }

    fn add(&mut self, interval: u64, by: i64) {
        let count = self.expiring.entry(interval).or_default();
        *count += by;
        if *count == 0 {
            self.expiring.remove(&interval);
        }
        self.all_expiring += by;
    }

    /// Returns the number of keys at the time `wall_millis`, and how many of them have an expiry. Returns
    /// `None` if the clock went back since an earlier query.
    fn count(&mut self, wall_millis: u64) -> Option<(u64, u64)> {
        // A value is gone in the millisecond in which it expires.
        let now = (wall_millis + 1) >> self.interval_bits;
        if now < self.first_interval {
            return None;
        }
        let left = self.expiring.split_off(&now);
        let gone: i64 = std::mem::replace(&mut self.expiring, left).into_values().sum();
        self.all_expiring -= gone;
        self.first_interval = now;
        let expiring = u64::try_from(self.all_expiring).ok()?;
        Some((u64::try_from(self.permanent).ok()? + expiring, expiring))
    }
}

impl KeyCounter {
    /// Returns whether a count is kept, so that writes must report their changes. The result cannot turn from
    /// false to true while the caller holds a stripe lock.
    pub(crate) fn is_kept(&self) -> bool {
        locked(&self.counts).is_some()
    }

    /// Records that a write changed the expiry of a key from `before` to `after`. The caller must hold the
    /// key's stripe.
    pub(crate) fn change(&self, before: Expiry, after: Expiry) {
        if let Some(counts) = &mut *locked(&self.counts) {
            counts.change(before, -1);
            counts.change(after, 1);
        }
    }

    /// Discards the count, so that the next query reads all records. The caller must hold all stripes.
    pub(crate) fn reset(&self) {
        *locked(&self.counts) = None;
    }

    /// Records that no key has a value. The caller must hold all stripes.
    pub(crate) fn set_to_zero(&self) {
        // A scan that is under way would add the keys of its snapshot.
        let is_idle = self.counting.try_lock();
        *locked(&self.counts) = is_idle.is_ok().then(|| KeyCounts { complete: true, ..KeyCounts::default() });
    }

    /// Whether it is known that no key has a value.
    pub(crate) fn is_zero(&self, wall_millis: u64) -> bool {
        // With longer intervals, keys leave the count before they expire.
        let mut counts = locked(&self.counts);
        let exact = counts.as_mut().filter(|counts| counts.complete && counts.interval_bits == 0);
        exact.and_then(|counts| counts.count(wall_millis)) == Some((0, 0))
    }

    fn known(&self, wall_millis: u64) -> Option<(u64, u64)> {
        locked(&self.counts).as_mut().filter(|counts| counts.complete)?.count(wall_millis)
    }

    /// The number of keys in `heads` that have a value, and how many of them expire. If the count is not kept
    /// yet, reads all records. Writes continue meanwhile, except while the guard of `stop_writes` lives.
    pub(crate) fn count<Guard>(
        &self,
        db: &Db,
        heads: &Keyspace,
        cleared: &Cleared,
        wall_millis: u64,
        stop_writes: impl FnOnce() -> Guard,
    ) -> Result<(u64, u64)> {
        if let Some(count) = self.known(wall_millis) {
            return Ok(count);
        }
        let _counting = locked(&self.counting);
        if let Some(count) = self.known(wall_millis) {
            return Ok(count);
        }
        let snapshot = {
            // A write holds its stripe until it is visible. So earlier writes are in the snapshot, and later
            // ones record their changes.
            let _stripes = stop_writes();
            *locked(&self.counts) = Some(KeyCounts::default());
            db.snapshot()
        };
        let mut in_snapshot = KeyCounts { complete: true, ..KeyCounts::default() };
        let counted = heads.with(uncached().snapshot(&snapshot)).range(..).try_for_each(|entry| {
            let (storage_key, head) = entry.map_err(failure::of_read)?;
            let end = cleared.end(&storage_key, &head)?.filter(|_| is_counted(&storage_key));
            in_snapshot.change(end, 1);
            self.change(None, end);
            Ok(())
        });
        let mut counts = locked(&self.counts);
        if counted.is_err() {
            *counts = None;
        }
        counted?;
        // If the keyspace was cleared or partitions were removed meanwhile, the counts were discarded.
        let Some(counts) = &mut *counts else {
            return Ok(in_snapshot.count(wall_millis).unwrap_or_default());
        };
        counts.complete = true;
        Ok(counts.count(wall_millis).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_count_until_they_expire_in_bounded_memory() {
        let mut counts = KeyCounts::default();
        counts.change(Some(u64::MAX), 1);
        counts.change(Some(100), 1);
        counts.change(None, 1);
        assert_eq!((counts.count(99), counts.count(100)), (Some((2, 1)), Some((1, 0))));
        // Removing a key that has already expired must not subtract it a second time.
        counts.change(Some(100), -1);
        assert_eq!(counts.count(101), Some((1, 0)));
        assert_eq!(counts.count(50), None, "the clock went back: all are to be counted again");
        let ends = 4 * MAX_EXPIRY_TIMES as u64;
        (0..ends).for_each(|end| counts.change(Some(1000 + end), 1));
        assert!(counts.expiring.len() <= MAX_EXPIRY_TIMES);
        assert_eq!(counts.count(999), Some((1 + ends, ends)));
        let (half, _) = counts.count(1000 + ends / 2).unwrap();
        assert!((ends / 2..=ends / 2 + 8).contains(&half), "{half}");
        (0..ends).for_each(|end| counts.change(Some(1000 + end), -1));
        assert_eq!(counts.count(1000 + 2 * ends), Some((1, 0)));
    }
}
