//! How much of a [`Rebuild`] is done.
//!
//! Keys are hashed, so the leaves of a keyspace are about equally large. The sizes of the keyspaces are not
//! known here, so all keyspaces have the same weight.

use super::{Rebuild, SourceProgress};
use crate::store::{KeyspaceId, LEAVES};

impl Rebuild {
    /// Returns the fraction of the leaves that were read, from 0 to 1.
    pub(crate) fn share_done(&self) -> f64 {
        if self.reads_rest {
            return 1.0;
        }
        let leaves = self.sources.values().map(|source| source.leaves(&self.keyspaces));
        let (read, all) = leaves.fold((0, 0), |sum, (read, all)| (sum.0 + read, sum.1 + all));
        read as f64 / all.max(1) as f64
    }
}

impl SourceProgress {
    /// How many leaves were read from this source, and how many it has to send in all.
    fn leaves(&self, keyspaces: &[KeyspaceId]) -> (u64, u64) {
        let before = |keyspace: &KeyspaceId, end: u32| {
            let Some(gained) = &self.gained else { return u64::from(end) };
            let ranges = gained.get(keyspace).into_iter().flatten();
            ranges.map(|leaves| u64::from(leaves.end.min(end).saturating_sub(leaves.start))).sum()
        };
        let whole = || keyspaces.iter().map(|keyspace| before(keyspace, LEAVES));
        let next = self.from.first_chunk().map_or(0, |leaf| u32::from(u16::from_be_bytes(*leaf)));
        let current = keyspaces.get(self.keyspace).map_or(0, |keyspace| before(keyspace, next));
        (whole().take(self.keyspace).sum::<u64>() + current, whole().sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::first_key;

    #[test]
    fn the_leaves_before_the_next_page_count_as_read() {
        let keyspaces = [KeyspaceId(0), KeyspaceId(7)];
        let mut source = SourceProgress { keyspace: 1, from: first_key(25).to_vec(), ..Default::default() };
        assert_eq!(source.leaves(&keyspaces), (u64::from(LEAVES) + 25, 2 * u64::from(LEAVES)));
        source.gained = Some(keyspaces.map(|id| (id, vec![0..10, 20..30, 40..50])).into());
        assert_eq!(source.leaves(&keyspaces), (45, 60));
    }
}
