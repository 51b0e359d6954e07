//! Leaves (ranges of keys) that this store gains because another member leaves the cluster, or because a
//! keyspace gets more copies.
//!
//! The store lacks the earlier writes of these leaves until it has copied them. So the [watermark](super)
//! does not apply to them: if the store lacks a write, that does not prove that the write was replaced. The
//! cluster state determines the gained leaves, and the store saves their list together with that state. When
//! the store begins to gain a leaf, it removes any old records that it still has in that leaf.
//!
//! If the cluster change is cancelled, other nodes may still read these leaves from this store for a moment.
//! So the leaves stay exempt from the watermark until the store is reopened or gains other leaves.

use crate::bytes::{Reader, Writer};
use crate::ring::Partition;
use crate::store::engine::load;
use crate::store::failure::OpenError;
use crate::store::keyspace::KeyspaceId;
use crate::store::layout::LEAVES;
use esker::Keyspace;
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) const GAINED_KEY: &str = "gained";
const VERSION: u8 = 1;

/// For each keyspace, a list of ranges of leaves in ascending order.
pub type KeyspaceLeaves = BTreeMap<KeyspaceId, Vec<Range<u32>>>;

/// Appends the leaves of `partition` to `leaves`, which holds the leaves of lower partitions. `partitions` is
/// the total number of partitions.
pub(crate) fn add_leaves(leaves: &mut Vec<Range<u32>>, Partition(partition): Partition, partitions: u32) {
    let width = LEAVES / partitions;
    let start = partition * width;
    match leaves.last_mut().filter(|last| last.end == start) {
        Some(last) => last.end += width,
        None => leaves.push(start..start + width),
    }
}

/// The gained leaves. The store may lack their earlier writes, so the watermark does not apply to them.
#[derive(Debug, Default)]
pub(crate) struct Gained {
    /// Whether the store is still gaining these leaves. `false` if the cluster change was cancelled.
    pub(crate) is_current: bool,
    /// The ranges of leaves in ascending order, by the name of the engine keyspace.
    pub(crate) by_heads: BTreeMap<String, Vec<Range<u32>>>,
}

impl Gained {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_heads.is_empty()
    }

    /// Returns whether the leaves must be saved for the next opening of the store.
    pub(crate) fn is_kept(&self) -> bool {
        self.is_current && !self.is_empty()
    }

    pub(crate) fn has(&self, heads: &str, leaf: u16) -> bool {
        let (leaf, leaves) = (u32::from(leaf), self.by_heads.get(heads).map_or(&[][..], Vec::as_slice));
        let next = leaves.partition_point(|leaves| leaves.end <= leaf);
        leaves.get(next).is_some_and(|leaves| leaves.contains(&leaf))
    }

    /// Returns the parts of `leaves` that the store is not currently gaining in the engine keyspace `heads`.
    pub(crate) fn others(&self, heads: &str, leaves: &[Range<u32>]) -> Vec<Range<u32>> {
        let gained = self.by_heads.get(heads).filter(|_| self.is_current);
        without(leaves, gained.map_or(&[], Vec::as_slice))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        let mut writer = Writer::new(&mut out);
        writer.len(self.by_heads.len());
        for (heads, leaves) in &self.by_heads {
            writer.text(heads);
            writer.list(leaves, |writer, leaves| {
                writer.varint(leaves.start);
                writer.varint(leaves.end);
            });
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Gained> {
        let reader = &mut Reader::new(bytes.strip_prefix(&[VERSION])?);
        let mut gained = Gained { is_current: true, by_heads: BTreeMap::new() };
        for _ in 0..reader.count(2)? {
            let heads = reader.text()?;
            let leaves = reader.list(2, |reader| Some(reader.number()?..reader.number()?))?;
            gained.by_heads.insert(heads, leaves);
        }
        Some(gained)
    }

    /// Reads the stored leaves.
    pub(crate) fn load(node: &Keyspace) -> Result<Gained, OpenError> {
        Ok(load(node, GAINED_KEY, Gained::decode)?.unwrap_or_default())
    }
}

/// The ranges of `leaves` that are not in `known`. Both are in ascending order.
fn without(leaves: &[Range<u32>], known: &[Range<u32>]) -> Vec<Range<u32>> {
    let mut rest = Vec::new();
    for leaves in leaves {
        let mut start = leaves.start;
        for known in known.iter().filter(|known| known.start < leaves.end && leaves.start < known.end) {
            if start < known.start {
                rest.push(start..known.start);
            }
            start = start.max(known.end);
        }
        if start < leaves.end {
            rest.push(start..leaves.end);
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_leaves_are_left_out() {
        let leaves = [0..16, 32..64, 80..96];
        assert_eq!(without(&leaves, &[]), leaves);
        assert_eq!(without(&leaves, &leaves), []);
        assert_eq!(without(&leaves, &[8..40, 48..50, 63..100]), [0..8, 40..48, 50..63]);
    }

    #[test]
    fn stored_leaves_are_read_again() {
        let leaves = vec![0..16, 32..LEAVES];
        let by_heads = BTreeMap::from([("a.heads".to_owned(), leaves), ("b.heads".to_owned(), Vec::new())]);
        let gained = Gained { is_current: true, by_heads };
        let bytes = gained.encode();
        let read = Gained::decode(&bytes).unwrap();
        assert!(read.is_current && read.by_heads == gained.by_heads);
        assert!((0..bytes.len()).all(|end| Gained::decode(&bytes[..end]).is_none()));
        let has = |leaf| read.has("a.heads", leaf);
        assert!(
            has(0) && has(15) && !has(16) && !has(31) && has(32) && has(u16::MAX) && !read.has("b.heads", 0)
        );
    }

    #[test]
    fn partitions_become_ranges_of_leaves() {
        let mut leaves = Vec::new();
        [0, 1, 3].into_iter().for_each(|partition| add_leaves(&mut leaves, Partition(partition), 4));
        assert_eq!(leaves, [0..LEAVES / 2, LEAVES / 4 * 3..LEAVES]);
    }
}
