//! [`TtlBuckets`]: which entries of a keyspace have outlived its time to live, at any instant that a reader
//! may ask for.
//!
//! Time is divided into *ticks* of a 32nd of the time to live. The writes of one tick form a *TTL bucket*.
//! They count as written with the last of them, and expire together. The *horizon* is the newest sequence
//! number of the buckets that have expired.
//!
//! ```text
//!   sequence number  ──────────●──────────────●─────────●────────►
//!   bucket ends at            500            730       910
//!   its last write           10:00          10:02     10:04
//!   with a time to live of one hour, at 11:03:  horizon 730
//! ```
//!
//! Older versions of a key have smaller sequence numbers. So all versions that an expired entry hides have
//! expired too.
//!
//! Invariants:
//! - Only writes form buckets, and a bucket is never split. So background work has no effect on when an entry
//!   expires.
//! - The horizon of a past instant never changes, not even with the time to live. So a snapshot can ask for
//!   it at any time.
//! - If the clock goes back, it counts as standing still: entries live longer, and never shorter.
//!   If it stays behind for a whole time to live, the buckets [follow](TtlBuckets::follow_clock) it.

use super::point::ReadPoint;
use crate::manifest::{AgeSample, Ages};
use esker_table::SeqNo;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

/// The number of ticks in a time to live.
const TICKS: u64 = 32;

/// The buckets follow no clock that has been behind them for less than this.
const MIN_BEHIND: Duration = Duration::from_secs(60);

/// The end of the newest bucket while it takes all further writes. So only the first write of a millisecond
/// changes the buckets.
const OPEN: SeqNo = SeqNo::MAX;

/// Stands for the sequence number of a transaction's own write, which has none yet.
pub(super) const UNCOMMITTED: SeqNo = SeqNo::MAX;

/// The buckets of an open keyspace. See the head of this file.
#[derive(Debug)]
pub(crate) struct TtlBuckets {
    /// No other lock is taken under this one, and it is never held during I/O.
    buckets: RwLock<Buckets>,
    has_ttl: AtomicBool,
    /// The time of the [open](OPEN) bucket, or 0 if there is none.
    open_millis: AtomicU64,
}

#[derive(Clone, Debug)]
struct Buckets {
    /// The time to live in milliseconds.
    ttl: Option<u64>,
    /// Buckets that have expired, ascending, each with the time at which it did.
    ended: Vec<AgeSample>,
    /// The later buckets, ascending, each with the time of its last write.
    living: Vec<AgeSample>,
    /// Sequence numbers up to this one are never used again, even after a power loss.
    durable: SeqNo,
    /// Since when the clock is behind the last bucket, by the monotonic clock.
    behind_since: Option<Duration>,
}

impl Buckets {
    fn recorded(ages: &Ages, ttl: Option<u64>) -> Buckets {
        let (ended, living) =
            ages.samples().iter().filter(|sample| sample.seqno > 0).partition(|sample| sample.millis == 0);
        Buckets { ttl, ended, living, durable: ages.newest(), behind_since: None }
    }

    /// How many of the living buckets have expired at `millis`.
    fn expired(&self, millis: u64) -> usize {
        let Some(ttl) = self.ttl else { return 0 };
        self.living.partition_point(|bucket| bucket.millis.saturating_add(ttl) <= millis)
    }

    fn horizon(&self, millis: u64) -> SeqNo {
        let ended = &self.ended[..self.ended.partition_point(|bucket| bucket.millis <= millis)];
        self.living[..self.expired(millis)].last().or(ended.last()).map_or(0, |bucket| bucket.seqno)
    }

    fn newest(&self) -> SeqNo {
        self.living.last().or(self.ended.last()).map_or(0, |last| last.seqno)
    }

    /// Ends the open bucket at `seqno`, if there is one.
    fn close(&mut self, seqno: SeqNo) {
        let Some(open) = self.living.pop_if(|last| last.seqno == OPEN) else { return };
        // It is empty if its only write is noted a second time.
        if seqno > self.newest() {
            self.living.push(AgeSample { seqno, ..open });
        }
    }

    /// Adds the writes up to `seqno` that are in no bucket yet. Returns the time that they count as written
    /// at.
    fn add(&mut self, seqno: SeqNo, millis: u64) -> u64 {
        let Some(ttl) = self.ttl.filter(|_| seqno > self.newest()) else { return millis };
        let tick = (ttl / TICKS).max(1);
        let millis = self.living.last().map_or(0, |last| last.millis).max(millis).max(1);
        self.living.pop_if(|last| last.millis / tick == millis / tick);
        self.living.push(AgeSample { seqno, millis });
        millis
    }

    /// Moves the closed buckets that have expired at `now` to `ended`. None of them counts as expired before
    /// `earliest`.
    fn retire(&mut self, now: u64, earliest: u64) {
        let Some(ttl) = self.ttl else { return };
        let count = self.living[..self.expired(now)].partition_point(|bucket| bucket.seqno != OPEN);
        let earliest = self.ended.last().map_or(earliest, |last| last.millis.max(earliest));
        let end = |bucket: AgeSample| AgeSample { millis: (bucket.millis + ttl).max(earliest), ..bucket };
        self.ended.extend(self.living.drain(..count).map(end));
    }

    fn change_ttl(&mut self, ttl: Option<u64>, newest: SeqNo, now: u64) {
        self.close(newest);
        self.retire(now, 0);
        // Without a time to live, compactions join buckets. So ages begin anew if the keyspace gets one
        // again.
        self.living.retain(|_| self.ttl.and(ttl).is_some());
        self.ttl = ttl;
        // A snapshot of this very millisecond may have seen the entries that a shorter time to live ends.
        self.retire(now, now.saturating_add(1));
        self.add(newest, now);
        self.durable = self.durable.max(newest);
    }

    fn follow_clock(&mut self, newest: SeqNo, now: u64) {
        let Some(ttl) = self.ttl else { return };
        self.close(newest);
        let last = self.newest();
        // Readers up to `now` may have seen these entries again.
        self.ended.iter_mut().for_each(|bucket| bucket.millis = bucket.millis.min(now.saturating_add(ttl)));
        self.living.retain(|bucket| bucket.millis < now);
        self.add(last, now);
        self.durable = self.durable.max(newest);
        self.behind_since = None;
    }

    fn ages(&self, now: u64) -> Ages {
        self.ages_up_to(self.durable, now)
    }

    fn ages_up_to(&self, seqno: SeqNo, now: u64) -> Ages {
        let ended = self.ended.last().map_or(0, |last| last.seqno).max(self.horizon(now));
        let mut ages = Ages::default();
        for bucket in [&AgeSample { seqno: ended, millis: 0 }].into_iter().chain(&self.living) {
            ages.push(AgeSample { seqno: bucket.seqno.min(seqno), ..*bucket });
        }
        ages
    }
}

/// A copy of the buckets, for a reader in another process. That reader may learn of a write long after its
/// time. The write can then prolong a bucket that has expired for the reader's snapshots.
pub(crate) struct Horizons(Buckets);

impl Horizons {
    pub(crate) fn at(&self, millis: u64) -> SeqNo {
        self.0.horizon(millis)
    }
}

impl TtlBuckets {
    /// Continues from the recorded ages, with a time to live of `ttl` milliseconds.
    pub(crate) fn new(ages: &Ages, ttl: Option<u64>) -> TtlBuckets {
        TtlBuckets {
            buckets: RwLock::new(Buckets::recorded(ages, ttl)),
            has_ttl: AtomicBool::new(ttl.is_some()),
            open_millis: AtomicU64::new(0),
        }
    }

    /// Takes the ages that a writer in another process has recorded, and keeps those of later writes.
    pub(crate) fn take_recorded(&self, ages: &Ages) {
        let mut buckets = self.write();
        let recorded = Buckets::recorded(ages, buckets.ttl);
        for bucket in std::mem::replace(&mut *buckets, recorded).living {
            buckets.add(bucket.seqno, bucket.millis);
        }
    }

    /// The horizons from `now` on, if no further write is noted.
    pub(crate) fn horizons_from(&self, now: u64) -> Horizons {
        let buckets = self.read();
        let ended = vec![AgeSample { seqno: buckets.horizon(now), millis: 0 }];
        Horizons(Buckets { ended, living: buckets.living[buckets.expired(now)..].to_vec(), ..*buckets })
    }

    fn read(&self) -> RwLockReadGuard<'_, Buckets> {
        self.buckets.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Buckets> {
        self.buckets.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the keyspace has a time to live. This changes only while writers are paused.
    #[inline]
    pub(crate) fn has_ttl(&self) -> bool {
        self.has_ttl.load(Ordering::Relaxed)
    }

    /// Whether the horizon can be above 0.
    pub(crate) fn can_expire(&self) -> bool {
        self.has_ttl() || !self.read().ended.is_empty()
    }

    /// Notes that the write `seqno` happens at the time of `clock`, and so do all earlier ones whose time is
    /// unknown. If `is_open`, later writes need not be noted while the clock stands. Returns the time. Writes
    /// must be noted in order, before they are visible.
    pub(crate) fn note_write(&self, seqno: SeqNo, is_open: bool, clock: impl Fn() -> u64) -> u64 {
        let open = self.open_millis.load(Ordering::Relaxed);
        if is_open && open > 0 && clock() <= open {
            return open;
        }
        let mut buckets = self.write();
        buckets.close(seqno.saturating_sub(1));
        // The clock is read under the lock. An older reading could prolong a bucket that a reader has already
        // seen expire.
        let millis = buckets.add(if is_open { OPEN } else { seqno }, clock());
        self.open_millis.store(if is_open { millis } else { 0 }, Ordering::Relaxed);
        millis
    }

    /// Returns the point for the sequence number and the time that `instant` returns. It runs under the lock,
    /// so that the buckets of a time that it reads are not [forgotten](TtlBuckets::forget) meanwhile.
    pub(crate) fn point(&self, instant: impl FnOnce() -> (SeqNo, u64)) -> ReadPoint {
        let buckets = self.read();
        let (seqno, millis) = instant();
        ReadPoint { seqno, millis, horizon: buckets.horizon(millis).min(seqno) }
    }

    /// When the time to live ends the write `seqno`, in milliseconds since 1970. Further writes of its tick
    /// can still put that off. A write that is in no bucket counts as made `now`.
    fn end_of(&self, seqno: SeqNo, now: impl FnOnce() -> u64) -> Option<u64> {
        let buckets = self.read();
        let time_in =
            |list: &[AgeSample]| list.iter().find(|bucket| bucket.seqno >= seqno).map(|bucket| bucket.millis);
        if let Some(ended) = time_in(&buckets.ended) {
            return Some(ended);
        }
        let ttl = buckets.ttl?;
        let written = if seqno == UNCOMMITTED { None } else { time_in(&buckets.living) };
        Some(written.unwrap_or_else(now).saturating_add(ttl))
    }

    /// When the write `seqno` expires: at its `own` time or by the time to live, whichever comes first.
    pub(crate) fn expiry_of(&self, seqno: SeqNo, own: Option<u64>, now: impl FnOnce() -> u64) -> Option<u64> {
        if !self.has_ttl() {
            return own;
        }
        own.into_iter().chain(self.end_of(seqno, now)).min()
    }

    /// The sequence numbers at which buckets end, ascending. Entries between two of them expire together for
    /// every reader.
    pub(crate) fn ends(&self) -> Vec<SeqNo> {
        let buckets = self.read();
        let living = buckets.living.iter().filter(|_| buckets.ttl.is_some());
        buckets.ended.iter().chain(living).map(|bucket| bucket.seqno).collect()
    }

    /// Forgets the expired buckets that mark the horizon of no reader. Readers are at one of the times
    /// `snapshots`, or at `now` or later.
    pub(crate) fn forget(&self, snapshots: &[u64], now: u64) {
        let mut buckets = self.write();
        buckets.retire(now, 0);
        let ended = &mut buckets.ended;
        let passed = |millis: u64| ended.partition_point(|bucket| bucket.millis <= millis);
        let mut is_needed = vec![false; ended.len() + 1];
        is_needed[passed(now)..].fill(true);
        snapshots.iter().for_each(|&millis| is_needed[passed(millis)] = true);
        let mut needed = is_needed[1..].iter();
        ended.retain(|_| needed.next() == Some(&true));
        if let Some(first) = ended.first_mut()
            && !is_needed[0]
        {
            // It stays expired even if the clock goes back.
            first.millis = 0;
        }
    }

    /// Whether the clock has been behind the buckets for a whole time to live. By then the entries from
    /// before it went back are due, whichever time was right. `latest` returns the latest time of a reader.
    pub(crate) fn must_follow_clock(&self, monotonic: Duration, latest: impl FnOnce() -> u64) -> bool {
        let Some(ttl) = self.read().ttl else { return false };
        let last = self.read().living.last().map_or(0, |last| last.millis);
        let is_behind = latest().max(1) < last;
        let mut buckets = self.write();
        buckets.behind_since = is_behind.then(|| buckets.behind_since.unwrap_or(monotonic));
        let least = Duration::from_millis(ttl).max(MIN_BEHIND);
        buckets.behind_since.is_some_and(|since| monotonic.saturating_sub(since) >= least)
    }

    /// Lets the buckets of the future count as written at the `latest` time of a reader, whose horizon must
    /// not change. `newest` and `record` are as for [`change_ttl`](TtlBuckets::change_ttl).
    pub(crate) fn follow_clock<E>(
        &self,
        newest: SeqNo,
        clock: impl Fn() -> u64,
        latest: impl Fn() -> u64,
        record: impl FnOnce(Ages) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut changed = self.read().clone();
        changed.follow_clock(newest, latest());
        record(changed.ages(clock()))?;
        let now = latest();
        self.write().follow_clock(newest, now);
        self.open_millis.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the ages for an edit of the MANIFEST that makes the sequence numbers up to `durable` durable.
    /// The MANIFEST must not record the age of a later number: after a power loss, a younger entry could get
    /// that number.
    pub(crate) fn to_record(&self, durable: SeqNo, now: u64) -> Ages {
        let mut buckets = self.write();
        buckets.durable = buckets.durable.max(durable);
        buckets.ages(now)
    }

    /// Returns the ages of the writes up to `seqno`, which need not be durable.
    pub(crate) fn ages_up_to(&self, seqno: SeqNo, now: u64) -> Ages {
        self.read().ages_up_to(seqno, now)
    }

    /// Lets the living entries count as written at `now`, and returns the ages for the MANIFEST. For an
    /// opening that brings the time to live. `newest` is the last write.
    pub(crate) fn begin_anew(&self, newest: SeqNo, now: u64) -> Ages {
        let mut buckets = self.write();
        let ttl = buckets.ttl.take();
        buckets.change_ttl(ttl, newest, now);
        buckets.ages(now)
    }

    /// Changes the time to live if `record` succeeds, which gets the ages for the MANIFEST. What has expired
    /// stays expired, and entries of unknown age count as written now. Writers must be paused, and `newest`
    /// must be the last and durable write.
    pub(crate) fn change_ttl<E>(
        &self,
        ttl: Option<u64>,
        newest: SeqNo,
        clock: impl Fn() -> u64,
        record: impl FnOnce(Ages) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut changed, now) = (self.read().clone(), clock());
        changed.change_ttl(ttl, newest, now);
        record(changed.ages(now).or_none_known())?;
        // Readers went on with the old time to live meanwhile. So the change counts from now.
        let mut buckets = self.write();
        buckets.change_ttl(ttl, newest, clock());
        self.has_ttl.store(ttl.is_some(), Ordering::Relaxed);
        self.open_millis.store(0, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn with_ttl(ttl: u64) -> TtlBuckets {
        TtlBuckets::new(&Ages::default(), Some(ttl))
    }

    fn horizon(ttl_buckets: &TtlBuckets, millis: u64) -> SeqNo {
        ttl_buckets.point(|| (9999, millis)).horizon
    }

    #[test]
    fn a_clock_that_goes_back_expires_nothing_early_and_revives_nothing() {
        let ttl_buckets = with_ttl(100);
        ttl_buckets.note_write(1, false, || 5000);
        ttl_buckets.note_write(2, false, || 1000);
        assert_eq!([1100, 5099, 5100].map(|millis| horizon(&ttl_buckets, millis)), [0, 0, 2]);
        ttl_buckets.forget(&[], 5100);
        ttl_buckets.note_write(3, false, || 1000);
        assert_eq!([1099, 1100].map(|millis| horizon(&ttl_buckets, millis)), [2, 3]);
    }

    #[test]
    fn buckets_are_few_never_early_and_at_most_a_tick_late_also_for_a_snapshot() {
        for (ttl, step) in [(3200u64, 1u64), (3200, 7), (3200, 150), (3200, 4000), (20, 1), (1, 1)] {
            let (ttl_buckets, mut snapshot) = (with_ttl(ttl), None);
            for seqno in 1..=5000u64 {
                let now = 10_000 + seqno * step;
                ttl_buckets.note_write(seqno, true, || now);
                ttl_buckets.forget(&Vec::from_iter(snapshot.map(|(millis, _)| millis)), now);
                let found = horizon(&ttl_buckets, now);
                let written_by = |age: u64| (now - 10_000).saturating_sub(age) / step;
                assert!((written_by(ttl + ttl / TICKS)..=written_by(ttl)).contains(&found), "{ttl}, {step}");
                assert!(ttl_buckets.ends().len() <= TICKS as usize + 3);
                snapshot = snapshot.or((seqno == 3500).then_some((now, found)));
                assert!(snapshot.is_none_or(|(millis, then)| horizon(&ttl_buckets, millis) == then));
            }
        }
    }

    #[test]
    fn recorded_ages_end_at_the_durable_write_and_give_the_same_horizons() {
        let ttl_buckets = with_ttl(10_000);
        (1..=4).for_each(|n| _ = ttl_buckets.note_write(n * 10 - 9, true, || n * 1000));
        let ages = ttl_buckets.to_record(25, 11_000);
        assert_eq!(Ages::from_samples(ages.samples().to_vec()).as_ref(), Some(&ages));
        let again = TtlBuckets::new(&ages, Some(10_000));
        assert_eq!([0, 11_999, 12_000, 13_000, 99_000].map(|at| horizon(&again, at)), [10, 10, 20, 25, 25]);
        assert_eq!(horizon(&TtlBuckets::new(&ages, None), u64::MAX), 10);
    }
}
