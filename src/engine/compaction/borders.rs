//! Divides the keys of a compaction into ranges of similar size: subcompactions for several threads, or
//! slices that run one after another.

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
    let bytes_each = compaction.bytes() / count as u64;
    let pieces = pieces(cache, compaction, bytes_each / PRECISION);
    let key_at = |offset: u64| &pieces[pieces.partition_point(|(_, before)| *before <= offset) - 1].0;
    let border = |offset: u64| {
        let near = key_at(offset - bytes_each / 4)..=key_at(offset + bytes_each / 4);
        let mut cuts = [&compaction.cuts.borders, &compaction.cuts.hints].into_iter().flat_map(|cuts| {
            let (before, after) = cuts.split_at(cuts.partition_point(|cut| cut < key_at(offset)));
            after.first().into_iter().chain(before.last())
        });
        cuts.find(|cut| near.contains(cut)).unwrap_or(key_at(offset)).clone()
    };
    let mut borders: Vec<_> = (1..count as u64).map(|index| border(index * bytes_each)).collect();
    borders.dedup();
    borders
}

/// Returns keys that divide the inputs into slices of at most about `slice` bytes.
pub(crate) fn slice_borders(cache: &TableCache, compaction: &Compaction, slice: u64) -> Vec<Vec<u8>> {
    // A slice gets the pieces that begin in it, half of its size, and may get the rest of one earlier piece
    // from each run.
    let pieces = pieces(cache, compaction, slice / 2);
    let ends = pieces.iter().skip(1).map(|(_, before)| *before).chain([compaction.bytes()]);
    let (mut borders, mut began) = (Vec::new(), 0);
    for ((start, before), end) in pieces.iter().zip(ends) {
        if *before > began && end - began > slice / 2 {
            borders.push(start.clone());
            began = *before;
        }
    }
    borders.dedup();
    borders
}

/// Divides the tables into pieces, so that one piece of each run together have about `bytes` bytes. Returns
/// the first key of each piece, ascending, with the size of all pieces before it.
fn pieces(cache: &TableCache, compaction: &Compaction, bytes: u64) -> Vec<(Vec<u8>, u64)> {
    let piece = (bytes / compaction.inputs.len() as u64).max(1);
    let mut pieces = Vec::new();
    for meta in compaction.tables() {
        let mut starts = vec![meta.smallest.clone()];
        if meta.size > piece {
            // The compaction reports a table that cannot be read.
            let slot = cache.slot(meta);
            starts.extend(
                slot.table()
                    .and_then(|table| table.split_points(meta.size.div_ceil(piece) as usize))
                    .unwrap_or_default(),
            );
        }
        let size = meta.size / starts.len() as u64;
        pieces.extend(starts.into_iter().map(|start| (start, size)));
    }
    pieces.sort_unstable();
    let mut before = 0;
    for (_, size) in &mut pieces {
        before += std::mem::replace(size, before);
    }
    pieces
}
