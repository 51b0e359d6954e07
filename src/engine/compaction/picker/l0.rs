//! How the leveled strategy handles L0. Its runs usually span all keys, so its oldest runs count as one
//! stack.

use super::leveled::{LAST, Leveled, is_dense};
use super::stack::Stack;
use super::{Choice, InputRun, Pick, Reason, TableSpan, same_layout, sizes};
use crate::manifest::SortedRun;

/// While more runs are expected, L0 collects `PATIENCE` times as many runs as the trigger, or as many bytes
/// as a compaction should have.
const PATIENCE: usize = 4;

/// One compaction takes at most this many runs. More pile up only while compactions are paused.
const MAX_RUNS: usize = 64;

/// Picks a compaction once L0 has enough runs.
pub(super) fn pick(leveled: &Leveled<'_>) -> Option<Pick> {
    let Leveled { version, context, l0_trigger, .. } = *leveled;
    let (runs, mut score) = (&version.levels[0].runs, score(leveled));
    if score < 1.0 {
        return None;
    }
    if let Some(choice) = move_down(leveled).filter(|choice| context.can_run(choice)) {
        return Some(Pick { choice, reason: Reason::Runs, score });
    }
    if context.expects_runs {
        let bytes: u64 = runs.iter().map(|run| run.tables.totals().bytes_with_values()).sum();
        score /= PATIENCE as f64;
        if score < 1.0 && bytes < sizes::l0_compaction(context) / 2 {
            return None;
        }
    }
    let stack = stack(leveled)?;
    let choice = if stack.tables().any(|table| (context.is_unreadable)(table)) {
        leveled.join(runs.iter().take(MAX_RUNS).map(|run| InputRun::whole(0, run)), l0_trigger)?
    } else if stack.inputs.iter().all(|input| context.is_free(input)) {
        leveled.place(&stack)?
    } else {
        return None;
    };
    Some(Pick { choice, reason: Reason::Runs, score: score.max(1.0) })
}

/// The oldest runs of L0, as many as one compaction should take. That may be only a part of one.
pub(super) fn stack(leveled: &Leveled<'_>) -> Option<Stack> {
    let (mut inputs, mut bytes) = (Vec::new(), 0);
    let most = sizes::largest_compaction(leveled.version, leveled.context);
    for run in leveled.version.levels[0].runs.iter().rev().take(MAX_RUNS) {
        bytes += run.bytes();
        if bytes > most {
            if inputs.is_empty() {
                let fits = |&count: &usize| run.tables.totals_of(0..count).bytes <= most;
                let count = (2..run.tables.len()).take_while(fits).last().unwrap_or(1);
                inputs.extend(InputRun::part(0, run, run.tables.iter().take(count)));
            }
            break;
        }
        inputs.insert(0, InputRun::whole(0, run));
    }
    Stack::new(inputs)
}

/// Moves the oldest runs to the last level, as far as they overlap nothing.
pub(super) fn move_down(leveled: &Leveled<'_>) -> Option<Choice> {
    let (mut inputs, mut to_runs, mut spans) = (Vec::new(), Vec::new(), Vec::<TableSpan>::new());
    for run in leveled.version.levels[0].runs.iter().rev().take(MAX_RUNS) {
        let input = InputRun::whole(0, run);
        let span = input.span()?;
        if spans.iter().any(|moved| moved.meets(&span)) || !leveled.is_movable(&input, LAST) {
            break;
        }
        inputs.insert(0, input);
        to_runs.insert(0, leveled.free_run(&span, LAST));
        spans.push(span);
    }
    if inputs.is_empty() {
        move_large(leveled)
    } else {
        Some(Choice::Move { inputs, to_level: LAST, to_runs })
    }
}

/// Moves the oldest run out of L0 if it is too large for one compaction, as after an ingest. Below L0, each
/// of its tables is a stack.
fn move_large(leveled: &Leveled<'_>) -> Option<Choice> {
    let most = sizes::largest_compaction(leveled.version, leveled.context);
    let input = InputRun::whole(0, leveled.version.levels[0].runs.last().filter(|run| run.bytes() > most)?);
    let span = input.span()?;
    let deepest = (span.next_level(leveled.version, 0).unwrap_or(LAST) - 1).max(1);
    let to_level = (1..=deepest).rfind(|&level| same_layout(leveled.context.options, 0, level))?;
    Some(Choice::Move { inputs: vec![input], to_level, to_runs: vec![leveled.free_run(&span, to_level)] })
}

/// Returns the number of runs divided by the trigger. A run that consists mostly of deletes counts twice,
/// because compacting it frees space.
pub(super) fn score(leveled: &Leveled<'_>) -> f64 {
    let weight = |run: &SortedRun| 1 + usize::from(run.tables.iter().all(|t| is_dense(t)));
    leveled.version.levels[0].runs.iter().map(weight).sum::<usize>() as f64 / leveled.l0_trigger as f64
}

/// Returns the first choice of `propose` that may start with this score. It is asked for L0, and then for
/// each stack from the top down.
pub(super) fn first_of_stacks(
    leveled: &Leveled<'_>,
    reason: Reason,
    score: f64,
    propose: impl Fn(&Stack) -> Option<Choice>,
) -> Option<Pick> {
    let in_l0 =
        stack(leveled).and_then(|stack| propose(&stack)).map(|choice| move_down(leveled).unwrap_or(choice));
    let below = if leveled.context.has_thread_for(score) { leveled.stacks() } else { &[] };
    let choices = in_l0.into_iter().chain(below.iter().filter_map(propose));
    choices.map(|choice| Pick { choice, reason, score }).find(|pick| leveled.context.can_start(pick))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::Region;
    use super::super::sketch::{Sketch, leveled, numbers, table};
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
        sketch.put(0, 12, table(12, "c", "d"));
        let Some(Pick { choice: Choice::Compact(compaction), reason: Reason::Runs, .. }) = sketch.pick()
        else {
            panic!("a compaction is due")
        };
        assert_eq!(numbers(compaction.tables()), [1, 10, 11, 12]);
        assert_eq!(compaction.inputs.iter().map(|i| i.run).collect::<Vec<_>>(), [12, 11, 10, 0]);
        assert_eq!(compaction.output_level, 6);
        assert!(compaction.below(&sketch.version).is_empty());
    }

    /// The output level and the input runs of the next compaction.
    fn runs(sketch: &Sketch) -> Option<(usize, Vec<u64>)> {
        let choice = sketch.pick()?.choice;
        Some((choice.output_level(), choice.inputs().iter().map(|input| input.run).collect()))
    }

    #[test]
    fn runs_stay_above_a_damaged_table() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.put(6, 0, table(1, "a", "z"));
        (10..14).for_each(|n| sketch.put(0, n, table(n, "a", "z")));
        sketch.damaged = Some(1);
        assert_eq!(runs(&sketch), Some((5, vec![13, 12, 11, 10])));
        sketch.damaged = Some(11);
        assert_eq!(runs(&sketch), Some((0, vec![13, 12])));
        sketch.damaged = Some(12);
        assert_eq!(runs(&sketch), None);
    }

    #[test]
    fn heavy_writes_gather_runs_that_do_not_pass_a_running_compaction() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.put(6, 0, table(1, "a", "z"));
        (10..12).for_each(|n| sketch.put(0, n, table(n, "b", "y")));
        let running = Region::of(&sketch.pick().unwrap().choice);
        sketch.expects_runs = true;
        (12..17).for_each(|n| sketch.put(0, n, table(n, "b", "y")));
        assert_eq!(runs(&sketch), None);
        sketch.put(0, 17, table(17, "b", "y"));
        assert_eq!(runs(&sketch), Some((6, vec![17, 16, 15, 14, 13, 12, 11, 10, 0])));
        sketch.running.push(running);
        assert_eq!(runs(&sketch), None);
    }

    #[test]
    fn a_run_that_is_too_large_for_a_compaction_is_moved() {
        let mut sketch = Sketch::with_options(leveled(1, 10, 1000));
        sketch.put(6, 0, table(1, "a", "z"));
        sketch.put(0, 10, table(10, "a", "z").bytes(1 << 40));
        assert!(matches!(sketch.pick().unwrap().choice, Choice::Move { to_level: 5, .. }));
        sketch.options = sketch.options.compression(crate::options::ByLevel::levels([
            Compression::None,
            Compression::None,
            Compression::Lz4,
        ]));
        assert!(matches!(sketch.pick().unwrap().choice, Choice::Move { to_level: 1, .. }));
    }

    #[test]
    fn what_can_be_moved_does_not_wait() {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        sketch.expects_runs = true;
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
        assert!(matches!(sketch.pick(), Some(Pick { choice: Choice::Compact(_), .. })));
        // Tables with deletes are not moved to the bottom, because their deletes would stay.
        let mut sketch = Sketch::with_options(leveled(1, 10, 1000));
        sketch.put(0, 10, table(10, "d", "e").with_deletes(1));
        assert!(matches!(sketch.pick(), Some(Pick { choice: Choice::Compact(_), .. })));
    }
}
