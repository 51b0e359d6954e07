//! [`SnapshotList`]: the instants of live snapshots. Compaction keeps what they see.
//!
//! A snapshot reads its sequence number and the clock, and enters the list, in one step under the lock of its
//! thread's stripe. Compaction reads the list under all those locks. A snapshot that is not in the list yet
//! is therefore newer and sees everything that the compaction is about to rewrite.
//!
//! A single read takes no snapshot. It pins its [`super::ReadState`] first and then reads the visible
//! sequence number. This order is safe: any entry that compaction dropped from that state is hidden by a
//! newer entry that the read can see.

use super::point::{ReadPoint, simultaneous};
use super::read_state::ReadState;
use super::ttl_buckets::Horizons;
use crate::fork::Origin;
use crate::manifest::KeyspaceId;
use crate::memtable::Gaps;
use crate::sorted::FlatMap;
use crate::sync::{Apart, std_lock};
use esker_table::SeqNo;
use esker_table::stripes::{Stripes, thread_number};
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

/// The live snapshots of one store.
pub(crate) struct SnapshotList {
    stripes: Stripes<Arc<Stripe>>,
    /// No live snapshot has an earlier time. It is raised only under all locks.
    floor: AtomicU64,
    /// The instant for which `floor` was last made exact.
    floor_for: AtomicU64,
    origin: Origin,
    /// It only reads. The wrapper keeps the public `ReadOptions` unwind safe.
    clock: AssertUnwindSafe<Box<dyn Fn() -> u64 + Send + Sync>>,
}

/// How many snapshots have each instant.
type Live = BTreeMap<Held, usize>;

/// The snapshots that some threads have taken.
type Stripe = Apart<Mutex<Live>>;

/// The instant of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Held {
    millis: u64,
    seqno: SeqNo,
    /// Whether later writes must not expire past `millis` either; see [`SnapshotList::add`].
    holds_later: bool,
}

impl SnapshotList {
    /// An empty list. `clock` returns the wall clock in milliseconds since 1970.
    pub(crate) fn new(clock: impl Fn() -> u64 + Send + Sync + 'static) -> Arc<SnapshotList> {
        Arc::new(SnapshotList {
            stripes: Stripes::default(),
            floor: AtomicU64::new(0),
            floor_for: AtomicU64::new(0),
            origin: Origin::default(),
            clock: AssertUnwindSafe(Box::new(clock)),
        })
    }

    /// Adds a snapshot of the present, at the sequence number that `visible` returns. `visible` runs under
    /// the list's lock and must be quick.
    #[cfg(test)]
    pub(crate) fn acquire(self: &Arc<Self>, visible: impl Fn() -> SeqNo) -> Arc<SnapshotGuard> {
        self.add(&visible, None, None)
    }

    /// Adds a snapshot at the sequence number that `visible` returns. `visible` runs under the list's lock
    /// and must be quick.
    ///
    /// A transaction passes `latest`. The snapshot's time is then the present, but at most `latest`.
    /// Compaction keeps all that has not expired at this time, even from later writes. So while the snapshot
    /// is held, another one may be added at a later sequence number with any time from then on. That is the
    /// only way to use a `latest` in the past.
    pub(crate) fn add(
        self: &Arc<Self>,
        visible: &dyn Fn() -> SeqNo,
        latest: Option<u64>,
        shown: Option<Arc<Shown>>,
    ) -> Arc<SnapshotGuard> {
        let index = thread_number() % self.stripes.all().len();
        let stripe = &self.stripes.all()[index];
        // In a forked child, reads at the snapshot fail.
        let live = (!self.origin.is_inherited()).then(|| std_lock(&stripe.0));
        let (seqno, now) = simultaneous(visible, &self.clock.0);
        let held = Held { millis: now.min(latest.unwrap_or(now)), seqno, holds_later: latest.is_some() };
        if let Some(mut live) = live {
            *live.entry(held).or_insert(0) += 1;
            // The clock may have been set back.
            if held.millis < self.floor.load(Relaxed) {
                self.floor.fetch_min(held.millis, Relaxed);
                self.floor_for.store(0, Relaxed);
            }
        }
        Arc::new(SnapshotGuard {
            held,
            shown: AssertUnwindSafe(shown),
            stripe: stripe.clone(),
            index,
            origin: self.origin,
            gaps: Mutex::default(),
            read_early: AtomicU64::new(0),
        })
    }

    /// A look at one stripe after the other could miss a transaction that renews its snapshot on another
    /// thread.
    fn lock_all(&self) -> Vec<MutexGuard<'_, Live>> {
        self.stripes.all().iter().map(|stripe| std_lock(&stripe.0)).collect()
    }

    /// The sequence numbers of all live snapshots, ascending and without duplicates.
    pub(crate) fn all(&self) -> Vec<SeqNo> {
        let mut seqnos: Vec<SeqNo> =
            self.lock_all().iter().flat_map(|live| live.keys()).map(|held| held.seqno).collect();
        seqnos.sort_unstable();
        seqnos.dedup();
        seqnos
    }

    /// For each live snapshot, the newest write that it keeps from expiring, and its time. Ascending.
    pub(crate) fn instants(&self) -> Vec<(SeqNo, u64)> {
        let instant = |held: &Held| (if held.holds_later { SeqNo::MAX } else { held.seqno }, held.millis);
        let mut instants: Vec<_> = self.lock_all().iter().flat_map(|live| live.keys()).map(instant).collect();
        instants.sort_unstable();
        instants
    }

    /// The earliest time of a live snapshot.
    pub(crate) fn earliest_millis(&self) -> Option<u64> {
        earliest(&self.lock_all())
    }

    /// A time at or before `instant`, and before which no snapshot lies. Only a call with a later instant
    /// than all before takes locks, so the others may still count a snapshot that has ended since.
    pub(crate) fn floor_at(&self, instant: u64) -> u64 {
        if self.floor_for.load(Relaxed) < instant {
            let stripes = self.lock_all();
            self.floor.store(earliest(&stripes).unwrap_or(0), Relaxed);
            self.floor_for.store(instant, Relaxed);
        }
        self.floor.load(Relaxed).min(instant)
    }

    /// The number of live snapshots.
    pub(crate) fn count(&self) -> usize {
        self.lock_all().iter().flat_map(|live| live.values()).sum()
    }
}

fn earliest(stripes: &[MutexGuard<'_, Live>]) -> Option<u64> {
    stripes.iter().filter_map(|live| live.keys().next()).map(|held| held.millis).min()
}

/// All keyspaces of a reader in another process, at one moment. The writer knows nothing of that reader's
/// snapshots, and its compactions drop what they see. So each of them keeps the memtables and tables of its
/// moment.
#[derive(Default)]
pub(crate) struct Shown {
    pub(crate) states: FlatMap<KeyspaceId, Arc<ReadState>>,
    pub(crate) seqno: SeqNo,
    /// For each keyspace, the sequence number of its last change that has bypassed the log, or 0.
    pub(crate) bypassed: FlatMap<KeyspaceId, SeqNo>,
    /// For the keyspaces in which entries can outlive a time to live.
    pub(crate) horizons: FlatMap<KeyspaceId, Horizons>,
}

/// A live snapshot. Dropping it removes it from the list.
pub(crate) struct SnapshotGuard {
    held: Held,
    /// Set in a reader. It only reads, like the clock.
    pub(crate) shown: AssertUnwindSafe<Option<Arc<Shown>>>,
    stripe: Arc<Stripe>,
    /// The place of the stripe in its list.
    index: usize,
    origin: Origin,
    /// The gaps that the snapshot's readers found, by keyspace. A gap is a key range with only deleted
    /// entries. Each pair holds the keyspace's own [`Gaps`], used only to identify the keyspace, and the
    /// snapshot's gaps for that keyspace.
    gaps: Mutex<Vec<(Arc<Gaps>, Arc<Gaps>)>>,
    /// How far the log must be synced for the synced writes that its transaction has read. 0 if it has read
    /// none before their sync.
    pub(crate) read_early: AtomicU64,
}

impl SnapshotGuard {
    /// Whether the snapshot belongs to this list.
    pub(crate) fn is_of(&self, list: &Arc<SnapshotList>) -> bool {
        list.stripes.all().get(self.index).is_some_and(|stripe| Arc::ptr_eq(stripe, &self.stripe))
    }

    /// Returns the snapshot's private gaps for a keyspace. `of` is the keyspace's own `Gaps`, and identifies
    /// the keyspace.
    pub(crate) fn gaps(&self, of: &Arc<Gaps>) -> Arc<Gaps> {
        let mut gaps = std_lock(&self.gaps);
        if let Some((_, own)) = gaps.iter().find(|(keyspace, _)| Arc::ptr_eq(keyspace, of)) {
            return own.clone();
        }
        let own = Arc::new(Gaps::new());
        gaps.push((of.clone(), own.clone()));
        own
    }

    /// The newest sequence number that the snapshot sees.
    #[inline]
    pub(crate) fn seqno(&self) -> SeqNo {
        self.held.seqno
    }

    /// Whether it belongs to a transaction.
    pub(crate) fn is_of_transaction(&self) -> bool {
        self.held.holds_later
    }

    /// The time by which the snapshot judges all expiry, in milliseconds since 1970.
    pub(crate) fn millis(&self) -> u64 {
        self.held.millis
    }
}

impl std::fmt::Debug for SnapshotGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotGuard").field("seqno", &self.held.seqno).finish_non_exhaustive()
    }
}

impl Drop for SnapshotGuard {
    fn drop(&mut self) {
        if self.origin.is_inherited() {
            return;
        }
        let mut live = std_lock(&self.stripe.0);
        if let Some(count) = live.get_mut(&self.held) {
            *count -= 1;
            if *count == 0 {
                live.remove(&self.held);
            }
        }
    }
}

impl ReadState {
    /// The point of `snapshot`, or else the present. `visible` returns the newest visible sequence number.
    /// The clock is read only if something can expire.
    #[inline]
    pub(crate) fn point(&self, snapshot: Option<&SnapshotGuard>, visible: impl Fn() -> SeqNo) -> ReadPoint {
        let seqno = snapshot.map_or_else(&visible, SnapshotGuard::seqno);
        if self.is_timed() { self.timed_point(snapshot, &visible) } else { ReadPoint::timeless(seqno) }
    }

    #[inline(never)]
    fn timed_point(&self, snapshot: Option<&SnapshotGuard>, visible: &dyn Fn() -> SeqNo) -> ReadPoint {
        let instant = || match snapshot {
            Some(snapshot) => (snapshot.seqno(), snapshot.millis()),
            None => simultaneous(visible, || self.cache.env().now_millis()),
        };
        let Some(ttl_buckets) = &self.ttl_buckets else {
            let (seqno, millis) = instant();
            return ReadPoint { seqno, millis, horizon: 0 };
        };
        ttl_buckets.point(instant)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_held_as_long_as_anyone_holds_them() {
        let list = SnapshotList::new(|| 0);
        let a = list.acquire(|| 7);
        let b = list.acquire(|| 9);
        let c = list.acquire(|| 7);
        assert_eq!((list.all(), list.count()), (vec![7, 9], 3));
        drop(a);
        assert_eq!(list.all().first(), Some(&7));
        let d = c.clone();
        drop(c);
        assert_eq!(list.all().first(), Some(&7));
        drop(d);
        assert_eq!(list.all(), [9]);
        drop(b);
        assert_eq!((list.all().len(), list.count()), (0, 0));
    }

    #[test]
    fn the_floor_heeds_other_threads_and_a_clock_that_goes_back() {
        static NOW: AtomicU64 = AtomicU64::new(0);
        let list = SnapshotList::new(|| NOW.load(Relaxed));
        let taken_at = |millis| {
            NOW.store(millis, Relaxed);
            std::thread::scope(|scope| scope.spawn(|| list.acquire(|| millis)).join().unwrap())
        };
        let earlier = [taken_at(10), taken_at(20)];
        assert_eq!((list.floor_at(20), list.all()), (10, vec![10, 20]));
        drop(earlier);
        let last = taken_at(30);
        assert_eq!(list.floor_at(30), 30);
        let _set_back = taken_at(5);
        assert_eq!(list.floor_at(30), 5);
        assert!(last.is_of(&list) && !last.is_of(&SnapshotList::new(|| 0)));
    }
}
