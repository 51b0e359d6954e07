//! [`SnapshotList`]: the sequence numbers of live snapshots. Compaction keeps what they see.
//!
//! A snapshot reads its sequence number and enters the list in one step, under the list's lock. Compaction
//! reads the list under the same lock. A snapshot that is not in the list yet is therefore newer and sees
//! everything that the compaction is about to merge.
//!
//! A single read takes no snapshot. It pins its [`super::ReadState`] first and then reads the visible sequence number. This order
//! is safe: any entry that compaction dropped from that state is hidden by a newer entry that the read can see.

use crate::memtable::Gaps;
use crate::sync::std_lock;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The live snapshots of one store.
#[derive(Debug, Default)]
pub(crate) struct SnapshotList {
    /// How many snapshots hold each number.
    live: Mutex<BTreeMap<SeqNo, usize>>,
}

impl SnapshotList {
    /// An empty list.
    pub(crate) fn new() -> Arc<SnapshotList> {
        Arc::default()
    }

    /// Adds a snapshot at the sequence number that `visible` returns. `visible` runs under the list's lock and
    /// must be quick.
    pub(crate) fn acquire(self: &Arc<Self>, visible: impl FnOnce() -> SeqNo) -> Arc<SnapshotGuard> {
        let mut live = std_lock(&self.live);
        let seqno = visible();
        *live.entry(seqno).or_insert(0) += 1;
        Arc::new(SnapshotGuard { seqno, list: self.clone(), gaps: Mutex::default() })
    }

    /// The sequence numbers of all live snapshots, ascending and without duplicates.
    pub(crate) fn all(&self) -> Vec<SeqNo> {
        std_lock(&self.live).keys().copied().collect()
    }

    /// The number of live snapshots.
    pub(crate) fn count(&self) -> usize {
        std_lock(&self.live).values().sum()
    }
}

/// A live snapshot. Dropping it removes its sequence number from the list.
pub(crate) struct SnapshotGuard {
    seqno: SeqNo,
    list: Arc<SnapshotList>,
    /// The gaps that the snapshot's readers found, by keyspace. A gap is a key range with only deleted entries. Each pair holds
    /// the keyspace's own [`Gaps`], used only to identify the keyspace, and the snapshot's gaps for that keyspace.
    gaps: Mutex<Vec<(Arc<Gaps>, Arc<Gaps>)>>,
}

impl SnapshotGuard {
    /// Whether the snapshot belongs to this list.
    pub(crate) fn is_of(&self, list: &Arc<SnapshotList>) -> bool {
        Arc::ptr_eq(&self.list, list)
    }

    /// Returns the snapshot's private gaps for a keyspace. `of` is the keyspace's own `Gaps`, and identifies the keyspace.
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
        self.seqno
    }
}

impl std::fmt::Debug for SnapshotGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotGuard").field("seqno", &self.seqno).finish_non_exhaustive()
    }
}

impl Drop for SnapshotGuard {
    fn drop(&mut self) {
        let mut live = std_lock(&self.list.live);
        if let Some(count) = live.get_mut(&self.seqno) {
            *count -= 1;
            if *count == 0 {
                live.remove(&self.seqno);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_held_as_long_as_anyone_holds_them() {
        let list = SnapshotList::new();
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
}
