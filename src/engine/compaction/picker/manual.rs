//! [`ManualPlan`]: compacts a key range down to the last level, in steps of bounded size.
//!
//! Other compactions go on between the steps and beside them. So the plan stores only the range and its
//! position, and chooses each step from the current version. The FIFO strategy does only what is due anyway.
//!
//! ```text
//!   L0 and the stacks, from the top down ──► old tables of the last level, in place ──► small tables ──► value tables
//! ```

use super::leveled::{LAST, Leveled};
use super::stack::Stack;
use super::value_gc::ValueGc;
use super::{Choice, Compaction, InputRun, Pick, PickContext, Reason, l0, sizes, small_tables, tiered};
use crate::manifest::{FileMeta, SortedRun, ValueTable, Version};
use crate::options::CompactionStrategy;
use esker_table::SeqNo;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most tables that a step rewrites in place.
const TABLES_A_STEP: usize = 1024;

/// A table that is this many times its target size is divided.
const TOO_LARGE: u64 = 4;

/// Returns whether a rewrite of a table in the last level, or of a value table, would change nothing.
pub(crate) type IsDone<'a> = &'a dyn Fn(&Arc<FileMeta>) -> bool;

/// A manual compaction and its progress.
#[derive(Clone, Debug)]
pub(crate) struct ManualPlan {
    /// Inclusive. It advances once all tables are in the last level.
    start: Vec<u8>,
    /// Exclusive. `None` for no upper bound.
    end: Option<Vec<u8>>,
    /// Both as they were asked for.
    range: (Option<Vec<u8>>, Option<Vec<u8>>),
    /// Newer entries were written after the plan began, and need not go down.
    seqno: SeqNo,
    /// Tables with this number or a higher one were written after the plan began and need not be rewritten.
    fresh: u64,
    /// The value tables that had values of the range when the plan began.
    values: BTreeSet<u64>,
    /// Those that had none. A compaction that was running then may add others, even with numbers below
    /// `fresh`.
    spared: BTreeSet<u64>,
    /// Whether only value tables are left to do.
    has_compacted: bool,
}

impl ManualPlan {
    /// Creates a plan to compact the range from `start` to `end` of `version`. `next_file` is the number of
    /// the next new table.
    pub(crate) fn new(
        version: &Version,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        next_file: u64,
    ) -> ManualPlan {
        ManualPlan {
            start: start.unwrap_or_default().to_vec(),
            end: end.map(<[u8]>::to_vec),
            range: (start.map(<[u8]>::to_vec), end.map(<[u8]>::to_vec)),
            seqno: newest_seqno(version),
            fresh: next_file,
            values: BTreeSet::new(),
            spared: BTreeSet::new(),
            has_compacted: false,
        }
    }

    /// Says which of `all` value tables have values of the range.
    pub(crate) fn set_values(&mut self, all: impl Iterator<Item = u64>, of_range: BTreeSet<u64>) {
        self.spared = all.filter(|number| !of_range.contains(number)).collect();
        self.values = of_range;
    }

    /// Returns the next step, or `None` when the range is done. It may meet a running compaction.
    pub(crate) fn next(
        &mut self,
        version: &Version,
        context: &PickContext<'_>,
        is_done: IsDone<'_>,
    ) -> Option<Pick> {
        if let CompactionStrategy::Fifo { .. } = context.options.compaction {
            return super::pick(version, context);
        }
        let choice =
            (self.next_compaction(version, context).or_else(|| self.next_rewrite(version, context, is_done)))
                .or_else(|| self.next_join(version, context))
                .or_else(|| self.next_values(version, context, is_done))?;
        Some(Pick { choice, reason: Reason::Manual, score: 1.0 })
    }

    /// The size of the files that the plan has not reached yet.
    pub(crate) fn bytes_left(&self, version: &Version) -> u64 {
        let tables =
            version.runs().flat_map(|run| self.tables_in(run)).filter(|table| table.number < self.fresh);
        let values = version.value_tables().filter(|table| self.values.contains(&table.number));
        tables.chain(values).map(|table| table.size).sum()
    }

    /// Takes old entries towards the last level.
    fn next_compaction(&self, version: &Version, context: &PickContext<'_>) -> Option<Choice> {
        let Some(leveled) = Leveled::new(version, context) else {
            let upper_runs = version.runs().count() - usize::from(!version.levels[LAST].is_empty());
            // Runs that are flushed meanwhile stay out, or the step would change whenever it has waited for
            // its claim.
            let newer = version.runs().take(upper_runs).position(|run| self.has_old(run))?;
            return tiered::down_from(version, context, newer);
        };
        if let Some(newest) = version.levels[0].runs.iter().position(|run| self.has_old(run)) {
            let stack = l0::stack(&leveled)?;
            // Otherwise each part of a long L0 would rewrite the last level.
            let is_part = stack.depth() < version.levels[0].runs.len() - newest;
            return (l0::move_down(&leveled).or_else(|| is_part.then(|| leveled.place(&stack))?))
                .or_else(|| leveled.towards_last(&stack));
        }
        let has_old = |stack: &&Stack| stack.tables().any(|table| self.is_old(table));
        leveled.towards_last(leveled.stacks().iter().find(has_old)?)
    }

    /// Rewrites the next tables of the last level that are older than the plan.
    fn next_rewrite(
        &mut self,
        version: &Version,
        context: &PickContext<'_>,
        is_done: IsDone<'_>,
    ) -> Option<Choice> {
        let table_bytes = sizes::table_bytes(version.totals().bytes, version, context);
        let is_large = |table: &FileMeta| table.size / TOO_LARGE > table_bytes && table.entries > TOO_LARGE;
        let is_stale =
            |table: &&Arc<FileMeta>| table.number < self.fresh && (is_large(table) || !is_done(table));
        let first_stale = |run| Some((run, self.tables_in(run).find(is_stale)?));
        let first =
            version.levels[LAST].runs.iter().filter_map(first_stale).min_by_key(|(_, table)| &table.smallest);
        let Some((run, first)) = first else {
            self.end = Some(self.start.clone());
            return None;
        };
        let (most, mut bytes) = (sizes::usual_compaction(version, context), 0);
        let stale = run
            .overlapping(Some(&first.smallest), self.end.as_deref())
            .take(TABLES_A_STEP)
            .take_while(is_stale);
        let input = InputRun::part(
            LAST,
            run,
            stale.take_while(|table| {
                bytes += table.size;
                bytes <= most || table.number == first.number
            }),
        )?;
        if first.smallest > self.start {
            self.start.clone_from(&first.smallest);
        }
        Some(Choice::Compact(Compaction::new(vec![input], (LAST, run.id), table_bytes)))
    }

    /// Joins small tables of the last level.
    fn next_join(&self, version: &Version, context: &PickContext<'_>) -> Option<Choice> {
        let (start, end) = (self.range.0.as_deref(), self.range.1.as_deref());
        let wanted = |table: &FileMeta| table.min_seqno <= self.seqno && table.overlaps(start, end);
        let mut runs = version.levels[LAST].runs.iter();
        runs.find_map(|run| small_tables::join(version, context, (LAST, run), small_tables::AT_REST, wanted))
    }

    /// Empties value tables. Only after the compactions is it known which values are dead.
    fn next_values(
        &mut self,
        version: &Version,
        context: &PickContext<'_>,
        is_done: IsDone<'_>,
    ) -> Option<Choice> {
        let gc = ValueGc::of(version, context);
        if std::mem::replace(&mut self.has_compacted, true) {
            let step = gc.empty(|values| self.values.contains(&values.meta.number));
            // A step may have left other values dead, by applying operands. But beside a writer, there would
            // always be more.
            if step.is_some() || newest_seqno(version) > self.seqno {
                return step;
            }
        }
        let is_wanted = |values: &&ValueTable| {
            let number = values.meta.number;
            let is_outdated = || {
                !context.options.keeps_values_apart()
                    || (self.range == (None, None) && !is_done(&values.meta))
            };
            // A step may also have written a value, as the result of operands or of a filter, that a later
            // step has dropped.
            (values.dead() > 0 && !self.spared.contains(&number))
                || (number < self.fresh && self.values.contains(&number) && is_outdated())
        };
        self.values = version.values.values().filter(is_wanted).map(|values| values.meta.number).collect();
        gc.empty(|values| self.values.contains(&values.meta.number))
    }

    fn tables_in<'v>(&self, run: &'v SortedRun) -> impl Iterator<Item = &'v Arc<FileMeta>> {
        run.tables[run.first_not_before(&self.start)..].iter().take_while(|table| self.meets(table))
    }

    fn meets(&self, table: &FileMeta) -> bool {
        self.end.as_ref().is_none_or(|end| self.start < *end)
            && table.overlaps(Some(&self.start), self.end.as_deref())
    }

    fn is_old(&self, table: &FileMeta) -> bool {
        table.min_seqno <= self.seqno && self.meets(table)
    }

    fn has_old(&self, run: &SortedRun) -> bool {
        self.tables_in(run).any(|table| self.is_old(table))
    }
}

fn newest_seqno(version: &Version) -> SeqNo {
    version.runs().map(|run| run.tables.extremes().max_seqno).max().unwrap_or(0)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, table};
    use super::*;
    use crate::options::KeyspaceOptions;

    /// Runs a plan. Replaces the inputs of each compaction by one table that spans them. Returns the numbers
    /// of the original tables that were rewritten.
    fn run(sketch: &mut Sketch, start: Option<&[u8]>, end: Option<&[u8]>) -> Vec<u64> {
        let mut plan = ManualPlan::new(&sketch.version, start, end, 100);
        let mut next = 100;
        let mut rewritten = Vec::new();
        for _ in 0..100 {
            let Some(pick) = sketch.with_context(|context| plan.next(&sketch.version, context, &|_| false))
            else {
                rewritten.sort_unstable();
                return rewritten;
            };
            match &pick.choice {
                Choice::Compact(compaction) => {
                    sketch.remove(&compaction.inputs);
                    let smallest = compaction.tables().map(|t| t.smallest.clone()).min().unwrap();
                    let largest = compaction.tables().map(|t| t.largest.clone()).max().unwrap();
                    let text = |k: Vec<u8>| String::from_utf8(k).unwrap();
                    rewritten.extend(compaction.tables().map(|t| t.number).filter(|&n| n < 100));
                    sketch.put(
                        compaction.output_level,
                        compaction.output_run,
                        table(next, &text(smallest), &text(largest)),
                    );
                    next += 1;
                }
                other => sketch.apply_without_bytes(other),
            }
        }
        panic!("the plan does not end");
    }

    fn sketch(options: KeyspaceOptions) -> Sketch {
        let mut sketch = Sketch::with_options(options);
        sketch.put(0, 11, table(11, "a", "z"));
        sketch.put(0, 10, table(10, "b", "c"));
        sketch.put(5, 0, table(4, "a", "f"));
        sketch.put(5, 0, table(5, "g", "k"));
        sketch.put(6, 0, table(1, "a", "d"));
        sketch.put(6, 0, table(2, "e", "h"));
        sketch.put(6, 0, table(3, "p", "z"));
        sketch
    }

    #[test]
    fn everything_is_rewritten_and_ends_at_the_bottom() {
        let mut sketch = sketch(KeyspaceOptions::new());
        assert_eq!(run(&mut sketch, None, None), [1, 2, 3, 4, 5, 10, 11]);
        assert!(sketch.version.levels[..6].iter().all(crate::manifest::Level::is_empty));
    }

    #[test]
    fn a_range_leaves_the_rest_alone() {
        let mut sketch = sketch(KeyspaceOptions::new());
        sketch.version.levels[0].runs.clear();
        assert_eq!(run(&mut sketch, Some(b"r"), Some(b"q")), [0u64; 0]);
        assert_eq!(run(&mut sketch, Some(b"q"), Some(b"r")), [3]);
    }

    #[test]
    fn values_that_the_steps_have_left_dead_are_freed() {
        let mut sketch = Sketch::default();
        let mut pointing = table(102, "a", "z");
        pointing.pointers.add(crate::entry::ValuePlace { table: 101, bytes: 60 });
        let meta = Arc::new(FileMeta { value_bytes: Some(100), ..table(101, "a", "z") });
        sketch.version.values.insert(101, ValueTable { meta, live: 0, users: 0 });
        sketch.put(6, 0, pointing);
        let pick = sketch.with_context(|context| {
            ManualPlan::new(&sketch.version, None, None, 100).next(&sketch.version, context, &|_| false)
        });
        assert!(
            matches!(pick.unwrap().choice, Choice::Compact(compaction) if compaction.moves.out_of.contains(&101))
        );
    }

    #[test]
    fn tiered_becomes_one_run() {
        let mut sketch = sketch(KeyspaceOptions::new().compaction(CompactionStrategy::tiered()));
        assert_eq!(run(&mut sketch, None, None), [1, 2, 3, 4, 5, 10, 11]);
        assert_eq!(sketch.version.tables().count(), 1);
    }
}
