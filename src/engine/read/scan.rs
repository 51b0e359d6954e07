//! Builds the cursor of a scan from a [`ReadState`].

use super::bounds::Bounds;
use super::merge_cursor::MergeCursor;
use super::point::ReadPoint;
use super::read_state::ReadState;
use super::skipped_deletes::SkippedDeletes;
use super::snapshot_list::SnapshotGuard;
use super::source::Source;
use super::tombstones::ScanTombstones;
use super::visible::VisibleCursor;
use crate::tables::TableSlot;
use esker_table::ReadOptions;
use std::cell::LazyCell;
use std::sync::Arc;

impl ReadState {
    /// Creates a cursor over the keys that exist at `point` within `bounds`. It has no position yet. Empty
    /// memtables are left out, and so are runs that have no entry in the bounds or are newer than the
    /// snapshot. `held` is the snapshot's guard, if the reader has one.
    pub(crate) fn visible(
        self: Arc<Self>,
        point: ReadPoint,
        held: Option<Arc<SnapshotGuard>>,
        bounds: Bounds,
        options: &ReadOptions,
    ) -> VisibleCursor {
        let snapshot = point.seqno;
        let mut sources = Vec::with_capacity(1 + self.sealed.len() + self.runs.len());
        let mut tombstones = ScanTombstones::new(snapshot, options.skip_damaged);
        for memtable in self.memtables() {
            if memtable.is_empty() {
                continue;
            }
            let meets = |start: &[u8], end: &[u8]| !bounds.is_above(start) && !bounds.is_below(end);
            for index in memtable.range_delete_indexes(snapshot, meets) {
                tombstones.add_memtable(sources.len(), index);
            }
            sources.push(Source::memtable(memtable, Some(snapshot)));
        }
        let largest = self.runs.iter().map(|view| view.entries()).max().unwrap_or(0);
        let prefix = LazyCell::new(|| bounds.scan_prefix());
        let is_ruled_out = |tables: &[Arc<TableSlot>]| match tables {
            [table] => table
                .prefix_filter()
                .is_some_and(|filter| prefix.as_ref().is_some_and(|prefix| !filter.may_meet(prefix))),
            _ => false,
        };
        for view in self.runs.iter().filter(|view| view.min_seqno() <= snapshot) {
            tombstones.add_level(sources.len(), view, &bounds);
            // A run of one table needs no search for that table.
            if is_ruled_out(view.slots()) {
                continue;
            }
            let tables = view.overlapping(bounds.lower(), bounds.upper());
            if tables.is_empty() || (view.len() > 1 && is_ruled_out(&view.slots()[tables.clone()])) {
                continue;
            }
            sources.push(Source::level(view, tables, options, largest));
        }
        tombstones.keep_above(sources.len());
        let skipped = SkippedDeletes::new(self, held, point, options.skip_damaged);
        VisibleCursor::new(MergeCursor::new(sources), tombstones, skipped, point, bounds, *options)
    }
}
