//! Divides the keys of a compaction into ranges of similar size: subcompactions for several threads, or steps
//! and slices that run one after another.

use super::picker::Compaction;
use crate::tables::TableCache;

/// Subcompactions differ by about 1/`PRECISION` of their size.
const PRECISION: u64 = 16;

/// Returns at most `count - 1` ascending keys. Prefers those at which tables should end anyway.
pub(super) fn subcompaction_borders(
    cache: &TableCache,
    compaction: &Compaction,
    count: usize,
) -> Vec<Vec<u8>> {
    if count <= 1 {
        return Vec::new();
    }
    let pieces = Pieces::of(cache, compaction, compaction.bytes() / count as u64 / PRECISION);
    let done = pieces.before(&compaction.start);
    let end = compaction.end.as_ref().map_or(pieces.bytes(), |end| pieces.before(end));
    let (bytes_each, cuts) = ((end - done) / count as u64, &compaction.cuts);
    let border =
        |index| pieces.border_near(done + index * bytes_each, bytes_each / 4, &[&cuts.borders, &cuts.hints]);
    let is_within =
        |key: &&[u8]| **key > *compaction.start && compaction.end.as_ref().is_none_or(|end| **key < **end);
    let mut borders = Vec::from_iter((1..count as u64).map(border).filter(is_within).map(<[u8]>::to_vec));
    borders.dedup();
    borders
}

/// Returns keys that divide the inputs into slices of at most about `slice` bytes.
pub(crate) fn slice_borders(cache: &TableCache, compaction: &Compaction, slice: u64) -> Vec<Vec<u8>> {
    // A slice gets the pieces that begin in it, half of its size, and may get the rest of one earlier piece
    // from each run.
    let Pieces { starts, bytes } = Pieces::of(cache, compaction, slice / 2);
    let ends = starts.iter().skip(1).map(|(_, before)| *before).chain([bytes]);
    let (mut borders, mut began) = (Vec::new(), 0);
    for ((start, before), end) in starts.iter().zip(ends) {
        if *before > began && end - began > slice / 2 {
            borders.push(start.clone());
            began = *before;
        }
    }
    borders.dedup();
    borders
}

/// The inputs of a compaction, divided by their indexes.
pub(super) struct Pieces {
    /// The first key of each piece, ascending, with the size of all pieces before it. Never empty.
    starts: Vec<(Vec<u8>, u64)>,
    bytes: u64,
}

impl Pieces {
    /// Divides the tables so that one piece of each run together have about `bytes` bytes.
    pub(super) fn of(cache: &TableCache, compaction: &Compaction, bytes: u64) -> Pieces {
        let piece = (bytes / compaction.inputs.len() as u64).max(1);
        let mut starts = Vec::new();
        for meta in compaction.tables() {
            let mut points = Vec::new();
            if meta.size > piece {
                // The compaction reports a table that cannot be read.
                let (slot, parts) = (cache.slot(meta), meta.size.div_ceil(piece) as usize);
                points = slot.table().and_then(|table| table.split_points(parts)).unwrap_or_default();
            }
            let size = meta.size / (points.len() as u64 + 1);
            points.retain(|point| meta.contains(point));
            starts.extend(points.into_iter().chain([meta.smallest.clone()]).map(|start| (start, size)));
        }
        starts.sort_unstable();
        let mut before = 0;
        for (_, size) in &mut starts {
            before += std::mem::replace(size, before);
        }
        Pieces { starts, bytes: before }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The size of the pieces that begin before `key`.
    pub(super) fn before(&self, key: &[u8]) -> u64 {
        let next = self.starts.partition_point(|(start, _)| **start < *key);
        self.starts.get(next).map_or(self.bytes, |(_, before)| *before)
    }

    /// The first key that has a piece which begins between `start` and it.
    pub(super) fn after_one(&self, start: &[u8]) -> Option<&[u8]> {
        let later = &self.starts[self.starts.partition_point(|(key, _)| **key < *start)..];
        later.iter().map(|(key, _)| &key[..]).find(|key| **key > *later[0].0)
    }

    /// A key with about `offset` bytes before it. One of the `preferred` keys may be off by `slack` bytes.
    /// Each list of those ascends, and the first list comes first.
    pub(super) fn border_near<'a>(
        &'a self,
        offset: u64,
        slack: u64,
        preferred: &[&'a [Vec<u8>]],
    ) -> &'a [u8] {
        let key_at =
            |offset| &self.starts[self.starts.partition_point(|(_, before)| *before <= offset) - 1].0;
        let near = key_at(offset - slack)..=key_at(offset + slack);
        let mut neighbours = preferred.iter().flat_map(|keys| {
            let (before, after) = keys.split_at(keys.partition_point(|key| key < key_at(offset)));
            after.first().into_iter().chain(before.last())
        });
        neighbours.find(|key| near.contains(key)).unwrap_or(key_at(offset))
    }
}
