//! [`Expired`]: which entries have expired for every reader, so that a flush or a compaction may remove them.
//!
//! A snapshot judges expiry at its own instant. So an entry must stay until it has expired for all snapshots
//! that were taken after it was written. An older snapshot does not see the entry, and does not hold it back.

use crate::read::ReadPoint;
use esker_table::SeqNo;

/// What has expired for every reader of a keyspace. The default is nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expired {
    /// The points of the snapshots, and then the present. Each has the smallest time and horizon of itself
    /// and all later ones.
    points: Vec<ReadPoint>,
    /// The sequence numbers at which buckets end, ascending. The entries of a TTL bucket outlive the time to
    /// live together.
    bucket_ends: Vec<SeqNo>,
}

impl Expired {
    /// `points` are those of the live snapshots, ascending, and then that of the present.
    pub(crate) fn new(mut points: Vec<ReadPoint>, bucket_ends: Vec<SeqNo>) -> Expired {
        let (mut millis, mut horizon) = (u64::MAX, SeqNo::MAX);
        for point in points.iter_mut().rev() {
            (millis, horizon) = (millis.min(point.millis), horizon.min(point.horizon));
            (point.millis, point.horizon) = (millis, horizon);
        }
        Expired { points, bucket_ends }
    }

    /// What has expired at one time and horizon, for all readers alike.
    #[cfg(test)]
    pub(crate) fn at(millis: u64, horizon: SeqNo) -> Expired {
        Expired::new(vec![ReadPoint { seqno: SeqNo::MAX, millis, horizon }], Vec::new())
    }

    /// The time and the horizon that all readers of the write `seqno` have reached.
    fn reached(&self, seqno: SeqNo) -> (u64, SeqNo) {
        let Some((present, snapshots)) = self.points.split_last() else { return (0, 0) };
        let point = snapshots.get(snapshots.partition_point(|point| point.seqno < seqno)).unwrap_or(present);
        (point.millis, point.horizon)
    }

    /// The present, in milliseconds since 1970.
    pub(crate) fn now_millis(&self) -> u64 {
        self.points.last().map_or(0, |present| present.millis)
    }

    /// Entries above this sequence number have outlived the time to live for nobody.
    #[inline]
    pub(crate) fn horizon(&self) -> SeqNo {
        self.points.last().map_or(0, |present| present.horizon)
    }

    /// Whether all writes from `first` to `last` have outlived the time to live.
    #[inline]
    pub(crate) fn have_outlived(&self, first: SeqNo, last: SeqNo) -> bool {
        last <= self.horizon() && last <= self.reached(first).1
    }

    /// Whether the write `seqno` has outlived the time to live.
    #[inline]
    pub(crate) fn has_outlived(&self, seqno: SeqNo) -> bool {
        self.have_outlived(seqno, seqno)
    }

    /// Whether the time `millis` has come for all readers of the write `seqno`, and of later writes.
    pub(crate) fn has_passed(&self, seqno: SeqNo, millis: u64) -> bool {
        millis <= self.reached(seqno).0
    }

    /// Returns a point at `seqno` that sees only what outlives the time to live together with that write, and
    /// misses only what has expired for all its readers. `None` if some reader may still see an older TTL
    /// bucket.
    pub(crate) fn common_point(&self, seqno: SeqNo) -> Option<ReadPoint> {
        let (millis, reached) = self.reached(seqno);
        let horizon = self.bucket_ends.iter().copied().rfind(|&end| end < seqno).unwrap_or(0);
        (horizon <= reached).then_some(ReadPoint { seqno, millis, horizon })
    }

    /// Whether two writes outlive the time to live at the same instant, or never.
    pub(crate) fn expire_together(&self, a: SeqNo, b: SeqNo) -> bool {
        let bucket = |seqno| self.bucket_ends.partition_point(|&end| end < seqno);
        bucket(a) == bucket(b)
    }
}
