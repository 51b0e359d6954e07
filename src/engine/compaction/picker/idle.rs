//! Frees space in a keyspace that nobody writes to.
//!
//! During writes, the regular merges remove deleted and overwritten entries. When writes stop, some useless entries
//! would stay on disk forever:
//! - Entries hidden by the runs that are left in L0.
//! - Old versions that a snapshot needed when their table was written.
//! - *Ended* entries: those that the keyspace's fold would now drop at the bottom (see `Fold::drop_at_bottom`).
//!
//! This picker merges such tables if the merge may drop a significant fraction of the entries.
//!
//! The picker cannot loop on the same table. L0 is empty after its merge, deletes vanish at the bottom, and a rewritten table has
//! no overwritten entries. Ended entries that a merge at the bottom keeps are not counted again.

use super::leveled::Leveled;
use super::{Choice, Pick, PickContext, Reason, TableSpan, l0, tiered};
use crate::manifest::{FileMeta, Version};
use crate::options::CompactionStrategy;

/// A merge is worth it if it may drop at least 1/`WORTH` of the entries that it reads.
const WORTH: u64 = 10;

/// L0 is merged down if the deeper tables that it overlaps are at most this many times its size. This assumes that L0 overwrites
/// about as many bytes as it holds.
const OVERWRITTEN: u64 = 4;

/// See the head of this file.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if !context.is_idle {
        return None;
    }
    let choice = match context.options.compaction {
        CompactionStrategy::Leveled { .. } => pick_leveled(version, context),
        CompactionStrategy::Tiered { .. } => pick_tiered(version, context),
        CompactionStrategy::Fifo { .. } => None,
    }?;
    Some(Pick { choice, reason: Reason::Idle, score: 0.25 })
}

fn pick_leveled(version: &Version, context: &PickContext<'_>) -> Option<Choice> {
    let leveled = Leveled::new(version, context);
    if l0_hides_much(version, context) {
        return l0::pick(&leveled);
    }
    leveled.tables().find_map(|(level, i, table)| {
        let below = TableSpan::of_table(table).below(version, level).map(|t| t.entries).sum();
        if below > 0 && is_part(deletes(context, table), below) {
            leveled.push_down(level, i, 0)
        } else {
            is_part(droppable(context, table, below), table.entries)
                .then(|| leveled.rewrite(level, i..i + 1))?
        }
    })
}

/// Merges everything into one run, if that may drop enough.
fn pick_tiered(version: &Version, context: &PickContext<'_>) -> Option<Choice> {
    if !version.tables().all(|table| context.older_than_snapshots(table.max_seqno)) {
        return None;
    }
    let droppable: u64 = version.tables().map(|table| droppable(context, table, 0)).sum();
    is_part(droppable, version.tables().map(|table| table.entries).sum())
        .then(|| tiered::everything(version))?
}

fn is_part(part: u64, all: u64) -> bool {
    part > 0 && part.saturating_mul(WORTH) >= all
}

/// Returns the number of deletes and ended entries in `table`. Both hide older entries, and are dropped with them at the bottom.
fn deletes(context: &PickContext<'_>, table: &FileMeta) -> u64 {
    table.deletes + ended(context, table)
}

/// Returns how many entries of `table` the fold would drop at the bottom. Some of them may be puts, and a merge drops a put only
/// if no snapshot sees it. So the result is 0 if a snapshot sees any entry of the table.
fn ended(context: &PickContext<'_>, table: &FileMeta) -> u64 {
    let is_unseen = context.snapshots.last().is_none_or(|&newest| newest < table.min_seqno);
    if is_unseen { (context.ended)(table) } else { 0 }
}

/// Returns a lower bound on the number of entries that rewriting `table` on its own would drop. `below` is the number of entries
/// in the deeper tables that this table overlaps.
fn droppable(context: &PickContext<'_>, table: &FileMeta, below: u64) -> u64 {
    if !context.older_than_snapshots(table.max_seqno) {
        return 0;
    }
    let deletes = match &context.options.fold {
        _ if below > 0 => 0,
        // A fold may keep deletes.
        Some(_) => ended(context, table),
        None => table.deletes,
    };
    deletes.max((context.shadowed)(table))
}

/// Whether L0 deletes or replaces much of the data below it or in its own tables.
fn l0_hides_much(version: &Version, context: &PickContext<'_>) -> bool {
    let l0 = &version.levels[0];
    // A table may hold old versions that were kept for a snapshot. They are dropped when the table is merged, either now or after
    // it has moved down.
    if l0.tables().any(|t| is_part(droppable(context, t, u64::MAX), t.entries)) {
        return true;
    }
    let Some(span) = TableSpan::of(l0.tables()) else { return false };
    let deeper = span.below(version, 0);
    let (entries, bytes) = deeper.fold((0, 0), |(entries, bytes), t| (entries + t.entries, bytes + t.size));
    let deletes = l0.tables().map(|t| deletes(context, t)).sum();
    if l0.tables().any(|t| t.range_tombstones > 0) || is_part(deletes, entries) {
        return true;
    }
    (entries > 0 || l0.runs.len() > 1) && l0.bytes().saturating_mul(OVERWRITTEN) >= bytes
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;
    use crate::options::KeyspaceOptions;
    use crate::{Fold, Folded, Shadow};
    use std::sync::Arc;

    /// Returns the tables that are picked only when the keyspace is idle.
    fn picked(sketch: &mut Sketch) -> Vec<u64> {
        sketch.is_idle = false;
        assert!(sketch.pick().is_none(), "a keyspace that is written to has better things to do");
        sketch.is_idle = true;
        match sketch.pick() {
            None => Vec::new(),
            Some(Pick { choice: Choice::Merge(merge), reason: Reason::Idle, .. }) => numbers(merge.tables()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn runs_of_level_0_go_down_if_they_may_hide_much() {
        let sketch = |bottom, l0, deletes| {
            let mut sketch = Sketch::with_options(leveled(4, 10, 100_000));
            let mut below = table(1, "a", "z").bytes(bottom);
            below.entries = 100;
            sketch.put(6, 0, below);
            sketch.put(0, 9, table(9, "b", "y").bytes(l0).with_deletes(deletes));
            sketch
        };
        assert_eq!(picked(&mut sketch(1000, 250, 0)), [1, 9]);
        assert_eq!(picked(&mut sketch(1000, 249, 0)), [0u64; 0]);
        assert_eq!(picked(&mut sketch(1000, 10, 4)), [0u64; 0]);
        let mut many = sketch(1000, 10, 4);
        many.put(0, 10, table(10, "c", "d").with_deletes(4));
        many.put(0, 11, table(11, "c", "d").with_deletes(4));
        assert_eq!(picked(&mut many), [1, 9, 10, 11]);
    }

    #[test]
    fn ended_entries_go_down_and_vanish_at_the_bottom() {
        struct Keep;
        impl Fold for Keep {
            fn name(&self) -> &str {
                "keep"
            }
            fn fold(&self, _: &Shadow<'_>) -> Folded {
                Folded::Newer
            }
        }
        let picked = |above: Option<(usize, FileMeta)>, ended: &[(u64, u64)]| {
            let mut sketch = Sketch::with_options(leveled(4, 10, 1000).fold(Arc::new(Keep)));
            sketch.put(6, 0, table(3, "a", "m").with_deletes(9));
            above.into_iter().for_each(|(level, table)| sketch.put(level, table.number, table));
            sketch.ended = ended.iter().copied().collect();
            picked(&mut sketch)
        };
        assert_eq!(picked(None, &[]), [0u64; 0], "only the fold knows whether the deletes may go");
        assert_eq!(picked(None, &[(3, 1)]), [3]);
        let mut seen = Sketch::with_options(leveled(4, 10, 1000).fold(Arc::new(Keep)));
        seen.put(6, 0, table(3, "a", "m").seqnos(5, 9));
        (seen.ended, seen.snapshots) = ([(3, 1)].into(), vec![9]);
        assert!(self::picked(&mut seen).is_empty(), "a snapshot sees them");
        seen.snapshots = vec![4];
        assert!(self::picked(&mut seen).is_empty(), "a snapshot may need what they hide");
        let small = || table(9, "b", "c").bytes(1);
        for level in [0, 5] {
            assert_eq!(picked(Some((level, small())), &[]), [0u64; 0]);
            assert_eq!(picked(Some((level, small())), &[(9, 1)]), [3, 9]);
        }
    }

    #[test]
    fn versions_that_a_snapshot_held_back_go_after_it() {
        for options in [leveled(4, 10, 1000), KeyspaceOptions::new().compaction(CompactionStrategy::tiered())]
        {
            let mut sketch = Sketch::with_options(options);
            sketch.put(6, 0, table(3, "a", "m").seqnos(5, 9));
            assert_eq!(picked(&mut sketch), [0u64; 0]);
            sketch.shadowed.insert(3, 1);
            sketch.snapshots = vec![7];
            assert_eq!(picked(&mut sketch), [0u64; 0]);
            sketch.snapshots = vec![9];
            assert_eq!(picked(&mut sketch), [3]);
        }
    }
}
