//! Frees space in a keyspace that nobody writes to.
//!
//! During writes, the regular compactions remove deleted and overwritten entries. When writes stop, some
//! useless entries would stay on disk forever:
//! - Entries hidden by the runs that are left in L0, or by much shorter entries.
//! - Old versions that a snapshot needed when their table was written.
//! - *Ended* entries: those that the keyspace's fold would now drop at the bottom (see
//!   `Fold::drop_at_bottom`).
//!
//! This picker compacts such tables if the compaction may drop a significant fraction of the entries.
//!
//! The picker cannot loop on the same table. L0 is empty after its compaction, deletes vanish at the bottom,
//! and a rewritten table has no overwritten entries. Ended entries that a compaction at the bottom keeps are
//! not counted again.

use super::leveled::Leveled;
use super::stack::Stack;
use super::{Pick, PickContext, Reason, by_age, l0, tiered};
use crate::manifest::{FileMeta, Version};

/// A compaction is worth it if it may drop at least 1/`WORTH` of the entries that it reads.
const WORTH: u64 = 10;

/// L0 is compacted down if the deeper tables that it overlaps are at most this many times its size. This
/// assumes that L0 overwrites about as many bytes as it holds.
const OVERWRITTEN: u64 = 4;

/// The strategies take an entry to hide about its own size. From this many times that on, they need help.
const MUCH_LONGER: u64 = 3;

const SCORE: f64 = 0.25;

/// See the head of this file.
pub(super) fn pick_leveled(leveled: &Leveled<'_>) -> Option<Pick> {
    let Leveled { version, context, .. } = *leveled;
    if !context.is_idle {
        return None;
    }
    let above = l0::first_of_stacks(leveled, Reason::Idle, SCORE, |stack| {
        hides_much(leveled, stack).then(|| leveled.push_down(stack))?
    });
    above.or_else(|| pick_neighbours(leveled)).or_else(|| {
        let tables = by_age(version)
            .flat_map(|(level, run)| run.tables.iter().map(move |table| (level, run.id, table)));
        let oldest = by_age(version).next_back().map(|(level, run)| (level, run.id));
        tables
            .filter(|&(level, run, table)| {
                is_part(droppable(context, table, oldest == Some((level, run))), table.entries)
            })
            .map(|(level, run, table)| Pick {
                choice: leveled.rewrite(level, run, table),
                reason: Reason::Idle,
                score: SCORE,
            })
            .find(|pick| context.can_start(pick))
    })
}

/// Many narrow stacks may lie above one wide table. Each hides little of it, so they are weighed together.
fn pick_neighbours(leveled: &Leveled<'_>) -> Option<Pick> {
    let Leveled { version, context, .. } = *leveled;
    let under = |stack: &Stack| Stack::under(version, stack.next_level(version)?, &stack.span);
    let place = |stack: &Stack| under(stack).map(|under| (stack.level(), under.level(), under.span));
    let groups = leveled.stacks().chunk_by(|a, b| place(a).is_some_and(|of_a| Some(of_a) == place(b)));
    groups.filter(|group| group.len() > 1).find_map(|group| {
        let (first, last) = (group.first()?, group.last()?);
        let together = Stack::under(version, first.level(), &first.span.clone().union(&last.span))?;
        if !hides_much(leveled, &together) && !is_part(together.totals.bytes, together.below(version).bytes) {
            return None;
        }
        let under = under(&together)?;
        let level = under.level();
        let choice = leveled.make_run(&together.with(under), level, 1)?;
        Some(Pick { choice, reason: Reason::Idle, score: SCORE }).filter(|pick| context.can_start(pick))
    })
}

/// Compacts everything into one run, if that may drop enough.
pub(super) fn pick_tiered(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if !context.is_idle || !version.tables().all(|table| context.older_than_snapshots(table.max_seqno)) {
        return None;
    }
    let droppable: u64 = version.tables().map(|table| droppable(context, table, true)).sum();
    let hidden: u64 = version.tables().map(|table| hidden_bytes(context, table)).sum();
    let deleting =
        version.tables().filter(|table| table.range_tombstones > 0).map(|table| (context.dead)(table));
    let covered = deleting.map(|dead| dead.covered + dead.covered_own).sum();
    let all = version.totals();
    if !is_part(droppable, all.entries) && !is_part(hidden, all.bytes) && !is_part(covered, all.bytes) {
        return None;
    }
    Some(Pick { choice: tiered::everything(version, context)?, reason: Reason::Idle, score: SCORE })
}

fn is_part(part: u64, all: u64) -> bool {
    part > 0 && part.saturating_mul(WORTH) >= all
}

/// The bytes of much longer entries that `table` hides from every reader.
fn hidden_bytes(context: &PickContext<'_>, table: &FileMeta) -> u64 {
    let hidden = (context.dead)(table).hidden;
    if context.older_than_snapshots(table.max_seqno) && hidden / MUCH_LONGER >= table.size {
        hidden
    } else {
        0
    }
}

/// Returns the number of deletes and ended entries in `table`. Both hide older entries, and are dropped with
/// them at the bottom.
fn deletes(context: &PickContext<'_>, table: &FileMeta) -> u64 {
    table.deletes + table.range_tombstones + ended(context, table)
}

/// Returns how many entries of `table` the fold would drop at the bottom. Some of them may be puts, and a
/// compaction drops a put only if no snapshot sees it. So the result is 0 if a snapshot sees any entry of the
/// table.
fn ended(context: &PickContext<'_>, table: &FileMeta) -> u64 {
    let is_unseen = context.snapshots.last().is_none_or(|&newest| newest < table.min_seqno);
    if is_unseen { (context.dead)(table).ended } else { 0 }
}

/// Returns a lower bound on the number of entries that rewriting `table` on its own would drop. `is_oldest`
/// says that no table lies below it.
fn droppable(context: &PickContext<'_>, table: &FileMeta, is_oldest: bool) -> u64 {
    if !context.older_than_snapshots(table.max_seqno) {
        return 0;
    }
    let deletes = match &context.options.fold {
        _ if !is_oldest => 0,
        // A snapshot has kept them. The collector's sums count what they cover.
        Some(_) if table.range_tombstones > 0 => table.entries.max(1),
        // A fold may keep deletes.
        Some(_) => ended(context, table),
        None => table.deletes + table.range_tombstones,
    };
    deletes.max((context.dead)(table).shadowed)
}

/// Whether a stack deletes or replaces much of the data below it or in its own tables. Below L0, the
/// strategy's own limits see to all but deletes and entries that are much shorter than those that they hide.
fn hides_much(Leveled { version, context, .. }: &Leveled<'_>, stack: &Stack) -> bool {
    let below = stack.below(version);
    if is_part(stack.tables().map(|table| deletes(context, table)).sum(), below.entries)
        || is_part(stack.tables().map(|table| hidden_bytes(context, table)).sum(), below.bytes)
    {
        return true;
    }
    let is_large = (below.entries > 0 || stack.depth() > 1)
        && stack.totals.bytes.saturating_mul(OVERWRITTEN) >= below.bytes;
    stack.level() == 0 && is_large
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;
    use crate::compaction::Choice;
    use crate::layers::{Fold, Folded, Shadow};
    use crate::options::{CompactionStrategy, KeyspaceOptions};
    use std::sync::Arc;

    /// Returns the tables that are picked only when the keyspace is idle.
    fn picked(sketch: &mut Sketch) -> Vec<u64> {
        sketch.is_idle = false;
        assert!(sketch.pick().is_none(), "a keyspace that is written to has better things to do");
        sketch.is_idle = true;
        match sketch.pick() {
            None => Vec::new(),
            Some(Pick { choice: Choice::Compact(compaction), reason: Reason::Idle, .. }) => {
                numbers(compaction.tables())
            }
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
    fn narrow_stacks_above_one_wide_table_count_together() {
        let picked = |stacks: u64| {
            let mut sketch = Sketch::with_options(leveled(4, 10, 100_000));
            let mut wide = table(1, "a", "z").bytes(1000);
            wide.entries = 100;
            sketch.put(6, 0, wide);
            for number in 2..2 + stacks {
                let narrow = table(number, &format!("b{number}"), &format!("b{number}z"));
                sketch.put(1, 9, narrow.bytes(10).with_deletes(4));
            }
            picked(&mut sketch)
        };
        assert_eq!(picked(2), [0u64; 0]);
        assert_eq!(picked(3), [1, 2, 3, 4]);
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
