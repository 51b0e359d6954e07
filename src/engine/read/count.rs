//! Counts the keys of a keyspace exactly.

use super::bounds::Bounds;
use super::cursor::Cursor;
use super::options::ReadOptions;
use super::point::ReadPoint;
use super::read_state::ReadState;
use crate::error::Result;
use crate::manifest::FileMeta;
use crate::sorted::sort_by_key;
use esker_table::Trailer;
use std::sync::Arc;

impl ReadState {
    /// The number of keys at `point`. Scans only between the tables that know their number.
    pub(crate) fn count(self: Arc<Self>, point: ReadPoint, options: &ReadOptions) -> Result<u64> {
        let mut known = Vec::new();
        // A memtable has no quick way to tell which tables its range deletes reach.
        let deleted =
            self.memtables().flat_map(|mem| mem.range_deletes()).map(|(start, end, _)| (start, end));
        let deleted = deleted
            .reduce(|(start, end), (other_start, other_end)| (start.min(other_start), end.max(other_end)));
        for (_, slot) in self.slots() {
            let meta = slot.meta();
            let is_deleted = deleted.is_some_and(|(start, end)| meta.overlaps(Some(start), Some(end)));
            if has_only_values(meta, &point) && !is_deleted && self.is_alone(meta) {
                // A format that does not count keys gives 0.
                known
                    .extend(Some((meta, slot.table()?.properties().user_keys)).filter(|(_, keys)| *keys > 0));
            }
        }
        sort_by_key(&mut known, |(meta, _)| &meta.smallest);
        let (mut count, mut rest, options) = (0, Bounds::all(), options.clone().fill_cache(false));
        let scan = |bounds| {
            let mut cursor = Cursor::at(self.clone(), point, bounds, &options);
            cursor.skip_values();
            std::iter::from_fn(|| cursor.next().map(|more| more.then_some(1)).transpose())
                .sum::<Result<u64>>()
        };
        for (meta, keys) in known {
            count += scan(rest.before(&meta.smallest))? + keys;
            rest = Bounds::all().after(&meta.largest);
        }
        Ok(count + scan(rest)?)
    }

    /// Whether no other table and no memtable has a key within the bounds of this table.
    fn is_alone(&self, meta: &FileMeta) -> bool {
        let end = meta.end();
        let in_memory = self.memtables().any(|mem| {
            let mut cursor = mem.cursor();
            cursor.seek(&meta.smallest, Trailer::FIRST) && cursor.key() < &end[..]
        });
        let reaching =
            self.runs().iter().filter_map(|run| run.slots().get(run.first_not_before(&meta.smallest)));
        !in_memory && reaching.filter(|slot| slot.meta().smallest < end).count() == 1
    }
}

/// Whether a reader at `point` finds a value for each key of the table.
fn has_only_values(meta: &FileMeta, point: &ReadPoint) -> bool {
    let is_whole = meta.deletes == 0 && meta.range_tombstones == 0 && !meta.clipped;
    is_whole
        && meta.half_expired_at.is_none()
        && point.horizon < meta.min_seqno
        && meta.max_seqno <= point.seqno
}
