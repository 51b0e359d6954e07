//! How the leveled strategy handles L0: when its runs are merged down, and what happens to them until then.

use super::leveled::{Leveled, is_dense};
use super::{Choice, InputRun, Merge, TableSpan, similar};
use crate::manifest::SortedRun;

/// While memtables fill up quickly, L0 is merged down only when it has `PATIENCE` times as many runs as the trigger, or when its
/// size reaches the base level's largest target size.
const PATIENCE: f64 = 4.0;

/// Picks a compaction once L0 has as many runs as the trigger. Usually all runs are merged into the base level. Such a merge
/// rewrites all overlapping tables of the base level, even if L0 has few runs. So during heavy writes the picker lets more runs
/// accumulate, and merges them together later. Meanwhile it *joins* small runs (merges them within L0), so that reads do not have
/// to search many.
pub(super) fn pick_in_time(leveled: &Leveled<'_>) -> Option<Choice> {
    let Leveled { version, context, parameters: p, .. } = leveled;
    let bytes: u64 = version.levels[0].tables().map(|table| table.size_with_values()).sum();
    let waits = context.is_filling && score(leveled) < PATIENCE && bytes < p.base_bytes();
    match pick(leveled) {
        // The result of a join is not joined again until there are more runs of its size. Otherwise each join would rewrite it.
        Some(Choice::Merge(_)) if waits => join(leveled, p.l0_trigger.saturating_mul(2), p.table_bytes / 2),
        // A damaged table blocks the merge into the base level. Until that table is replaced, joins keep the number of
        // runs low.
        Some(down) if !context.can_run(&down) => join(leveled, p.l0_trigger, u64::MAX),
        down => down,
    }
}

/// Merges the newest runs of L0 into one run that stays in L0. Takes only undamaged runs of similar size, each at most
/// `max_bytes`. Returns `None` if there are fewer than `min_runs` of them.
fn join(leveled: &Leveled<'_>, min_runs: usize, max_bytes: u64) -> Option<Choice> {
    let Leveled { version, context, parameters: p, .. } = leveled;
    let runs = &version.levels[0].runs;
    let is_readable = |run: &&SortedRun| !run.tables.iter().any(|table| (context.is_unreadable)(table));
    let sizes =
        runs.iter().take_while(is_readable).map(SortedRun::bytes).take_while(|&size| size <= max_bytes);
    let sizes: Vec<u64> = sizes.collect();
    let joined = runs.iter().take(similar(&sizes));
    let inputs: Vec<InputRun> = joined.map(|r| InputRun::whole(0, r)).collect();
    if inputs.len() < min_runs.max(2) {
        return None;
    }
    // Reuse the newest input's id, so that runs flushed during the merge still sort as newer.
    let to = (0, inputs.first()?.run);
    Merge::new(version, inputs, to, p.table_bytes).map(Choice::Merge)
}

/// Moves the oldest runs of L0 into the base level if they can be moved without a rewrite. Otherwise merges all runs
/// of L0 into the base level.
pub(super) fn pick(leveled: &Leveled<'_>) -> Option<Choice> {
    let (l0, base) = (&leveled.version.levels[0], leveled.shape.base);
    let mut moved: Vec<InputRun> = Vec::new();
    for run in l0.runs.iter().rev() {
        let input = InputRun::whole(0, run);
        let span = TableSpan::of(&input.tables)?;
        let apart =
            moved.iter().flat_map(|m| &m.tables).all(|t| !t.overlaps(Some(&span.start), Some(&span.end)));
        if !apart || !leveled.is_movable(&input, base) {
            break;
        }
        moved.push(input);
    }
    if !moved.is_empty() {
        moved.reverse();
        return Some(leveled.move_to(moved, base));
    }
    leveled.merge_into(l0.runs.iter().map(|r| InputRun::whole(0, r)).collect(), base)
}

/// Returns L0's compaction score: the number of runs divided by the trigger. A run that consists mostly of deletes counts twice,
/// because merging it frees space.
pub(super) fn score(leveled: &Leveled<'_>) -> f64 {
    let weight = |run: &SortedRun| 1 + usize::from(run.tables.iter().all(|t| is_dense(t)));
    leveled.version.levels[0].runs.iter().map(weight).sum::<usize>() as f64
        / leveled.parameters.l0_trigger as f64
}

/// Returns whether L0 may delete a tenth or more of the base level's entries that it overlaps. Considers only L0 tables that
/// consist mostly of deletes.
pub(super) fn deletes_much(Leveled { version, shape, .. }: &Leveled<'_>) -> bool {
    let dense = || version.levels[0].tables().filter(|t| is_dense(t));
    let Some(span) = TableSpan::of(dense()) else { return false };
    let deletes: u64 = dense().map(|t| t.deletes).sum();
    let met: u64 = span.within(&version.levels[shape.base]).map(|t| t.entries).sum();
    deletes.saturating_mul(10) >= met
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::leveled::debt;
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::super::{Pick, Reason};
    use super::*;
    use esker_table::codec::Compression;

    #[test]
    fn l0_waits_for_its_trigger_and_then_goes_whole() {
        let mut sketch = Sketch::with_options(leveled(3, 10, 1000));
        sketch.put(6, 0, table(1, "a", "m"));
        sketch.put(6, 0, table(2, "n", "z"));
        sketch.put(0, 10, table(10, "c", "e"));
        sketch.put(0, 11, table(11, "b", "d"));
        assert!(sketch.pick().is_none());
        assert_eq!(debt(&sketch.version, &sketch.options.compaction), 0);
        sketch.put(0, 12, table(12, "c", "d"));
        assert!(debt(&sketch.version, &sketch.options.compaction) >= 400);
        let Some(Pick { choice: Choice::Merge(merge), reason: Reason::Runs, .. }) = sketch.pick() else {
            panic!("a merge is due")
        };
        assert_eq!(numbers(merge.tables()), [1, 10, 11, 12]);
        assert_eq!(merge.inputs.iter().map(|i| i.run).collect::<Vec<_>>(), [12, 11, 10, 0]);
        assert_eq!(merge.output_level, 6);
        assert!(merge.below.is_empty());
    }

    #[test]
    fn while_a_damaged_table_is_in_the_way_runs_are_joined_and_other_levels_are_merged() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 100));
        sketch.put(6, 0, table(1, "a", "m").bytes(5000));
        sketch.put(6, 0, table(2, "n", "z").bytes(5000));
        sketch.put(5, 0, table(3, "b", "c").bytes(1500));
        sketch.put(5, 0, table(4, "o", "p").bytes(1500));
        (10..14).for_each(|n| sketch.put(0, n, table(n, "a", "z").bytes(50)));
        sketch.damaged = Some(3);
        let Some(Pick { choice: Choice::Merge(merge), reason: Reason::Size, .. }) = sketch.pick() else {
            panic!("the intact table of the level goes down")
        };
        assert_eq!(numbers(merge.tables()), [2, 4]);
        sketch.remove(&merge.inputs);
        let Some(Pick { choice: Choice::Merge(merge), reason: Reason::Runs, .. }) = sketch.pick() else {
            panic!("the runs of L0 are joined")
        };
        assert_eq!((numbers(merge.tables()), merge.output_level), (vec![10, 11, 12, 13], 0));
        sketch.remove(&merge.inputs);
        sketch.put(0, 13, table(14, "a", "z").bytes(200));
        assert!(sketch.pick().is_none());
    }

    #[test]
    fn while_the_keyspace_is_filled_runs_are_gathered_and_small_ones_joined() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.put(6, 0, table(1, "a", "z").bytes(5000));
        (10..13).for_each(|n| sketch.put(0, n, table(n, "b", "y").bytes(600)));
        (13..16).for_each(|n| sketch.put(0, n, table(n, "c", "x").bytes(500)));
        let runs = |pick: Option<Pick>| match pick {
            Some(Pick { choice: Choice::Merge(m), .. }) => {
                (m.output_level, m.output_run, m.inputs.iter().map(|i| i.run).collect::<Vec<_>>())
            }
            other => panic!("{other:?} is no merge"),
        };
        assert_eq!(runs(sketch.pick()), (6, 0, vec![15, 14, 13, 12, 11, 10, 0]));
        sketch.is_filling = true;
        assert!(sketch.pick().is_none(), "three small runs are too few, and so are six of all");
        sketch.put(0, 16, table(16, "d", "w").bytes(300));
        let Some(Pick { choice: Choice::Merge(join), .. }) = sketch.pick() else { panic!("four are joined") };
        assert_eq!(join.below.len(), 4, "older runs, and the last level");
        assert_eq!(runs(sketch.pick()), (0, 16, vec![16, 15, 14, 13]));
        sketch.put(0, 17, table(17, "d", "w").bytes(100));
        assert_eq!(runs(sketch.pick()).0, 6, "eight are enough");
    }

    #[test]
    fn what_was_joined_waits_for_its_like() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.is_filling = true;
        sketch.put(6, 0, table(1, "a", "z").bytes(5000));
        sketch.put(0, 10, table(10, "a", "z").bytes(400));
        (11..14).for_each(|n| sketch.put(0, n, table(n, "b", "y").bytes(100)));
        assert!(sketch.pick().is_none());
    }

    #[test]
    fn what_can_be_moved_does_not_wait() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.is_filling = true;
        sketch.put(0, 10, table(10, "d", "e"));
        sketch.put(0, 11, table(11, "f", "g"));
        assert!(matches!(sketch.pick(), Some(Pick { choice: Choice::Move { .. }, .. })));
    }

    #[test]
    fn deletes_count_twice_at_l0() {
        let mut large = table(1, "a", "m");
        large.entries = 1000;
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, large);
        sketch.put(0, 10, table(10, "c", "e").with_deletes(9));
        assert!(sketch.pick().is_none());
        sketch.put(0, 11, table(11, "c", "e").with_deletes(5));
        assert!(sketch.pick().is_some_and(|pick| pick.score >= 1.0));
    }

    #[test]
    fn deletes_at_l0_that_would_take_much_away_do_not_wait() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, table(1, "a", "m"));
        sketch.put(0, 10, table(10, "c", "e").with_deletes(9));
        let pick = sketch.pick().unwrap();
        assert_eq!((numbers(pick.choice.tables()), pick.reason), (vec![1, 10], Reason::Tombstones));
    }

    #[test]
    fn what_meets_nothing_is_moved() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.put(6, 0, table(1, "a", "c"));
        sketch.put(0, 10, table(10, "d", "e"));
        sketch.put(0, 11, table(11, "f", "g"));
        sketch.put(0, 12, table(12, "e", "h")); // meets run 10 and 11
        let Some(Pick { choice: choice @ Choice::Move { .. }, .. }) = sketch.pick() else {
            panic!("a move is possible")
        };
        assert_eq!(numbers(choice.tables()), [10, 11]);
        sketch.apply_without_bytes(&choice);
        assert_eq!(sketch.version.levels[6].runs[0].tables.len(), 3);
        // The lower level has another compression, so tables cannot be moved there.
        let mut sketch = Sketch::with_options(
            leveled(1, 10, 1000)
                .compression(crate::options::ByLevel::levels([Compression::None, Compression::Lz4])),
        );
        sketch.put(0, 10, table(10, "d", "e"));
        assert!(matches!(sketch.pick(), Some(Pick { choice: Choice::Merge(_), .. })));
        // Tables with deletes are not moved to the bottom, because their deletes would stay.
        let mut sketch = Sketch::with_options(leveled(1, 10, 1000));
        sketch.put(0, 10, table(10, "d", "e").with_deletes(1));
        assert!(matches!(sketch.pick(), Some(Pick { choice: Choice::Merge(_), .. })));
    }
}
