//! [`ManualPlan`]: compacts a key range down to the bottom and rewrites all of it.
//!
//! The tiered strategy merges everything in one step. The FIFO strategy does only what is due anyway. The
//! leveled strategy takes many steps, so that the compaction can stop and disk space is freed between steps. The plan
//! stores only the range and its position. It chooses each step from the current version:
//!
//! ```text
//!   L0 ──► base level ──► ... ──► last used level ──► remaining old tables of the last level, in place
//! ```

use super::leveled::Leveled;
use super::value_gc::ValueGc;
use super::{Choice, Pick, PickContext, Reason, l0, tiered};
use crate::manifest::{FileMeta, ValueTable, Version};
use crate::options::CompactionStrategy;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many tables a step takes from a level below L0.
const TABLES_A_STEP: usize = 8;

/// A manual compaction and its progress.
#[derive(Clone, Debug)]
pub(crate) struct ManualPlan {
    /// Inclusive. `None` for no lower bound.
    start: Option<Vec<u8>>,
    /// Exclusive. `None` for no upper bound.
    end: Option<Vec<u8>>,
    level: usize,
    /// Tables with this number or a higher one were written after the plan began and need not be rewritten.
    fresh: u64,
    /// The value tables that had values of the range when the plan began.
    pub(crate) values: BTreeSet<u64>,
    /// Whether only value tables are left to do.
    has_merged: bool,
}

impl ManualPlan {
    /// Creates a plan to compact the range from `start` to `end`. `next_file` is the number of the next new table.
    pub(crate) fn new(start: Option<Vec<u8>>, end: Option<Vec<u8>>, next_file: u64) -> ManualPlan {
        ManualPlan { start, end, level: 0, fresh: next_file, values: BTreeSet::new(), has_merged: false }
    }

    /// Returns the next step, or `None` when the range is done. The previous step must have ended or failed.
    pub(crate) fn next(&mut self, version: &Version, context: &PickContext<'_>) -> Option<Pick> {
        if self.start.is_some() && self.end.is_some() && self.start >= self.end {
            return None;
        }
        let choice = match context.options.compaction {
            CompactionStrategy::Leveled { .. } => self.next_leveled(&Leveled::new(version, context)),
            CompactionStrategy::Tiered { .. } if version.tables().any(|t| self.is_stale(t)) => {
                tiered::everything(version)
            }
            CompactionStrategy::Tiered { .. } => None,
            CompactionStrategy::Fifo { .. } => return super::pick(version, context),
        };
        if choice.is_none() && !std::mem::replace(&mut self.has_merged, true) {
            // One step may have written a value, as the result of operands or of a filter, that a later step has dropped.
            let written = version.values.range(self.fresh..).filter(|(_, values)| values.dead() > 0);
            self.values.extend(written.map(|(number, _)| number));
        }
        // Only now is it known which values are dead. All values are rewritten for the whole keyspace, whose compression may have changed.
        let is_whole = self.start.is_none() && self.end.is_none();
        let takes_all = is_whole || !context.options.keeps_values_apart();
        let wanted = |values: &ValueTable| {
            self.values.contains(&values.meta.number) && (takes_all || values.dead() > 0)
        };
        let choice = choice.or_else(|| ValueGc::of(version, context).empty(wanted))?;
        Some(Pick { choice, reason: Reason::Manual, score: 1.0 })
    }

    fn next_leveled(&mut self, leveled: &Leveled<'_>) -> Option<Choice> {
        if let Some(reshape) = leveled.reshape() {
            return Some(reshape);
        }
        if self.level == 0 {
            // Tables that are flushed meanwhile do not belong to the plan.
            if leveled.version.levels[0].tables().any(|t| self.is_stale(t)) {
                return l0::pick(leveled);
            }
            self.level = 1;
        }
        let bottom = leveled.version.bottom().filter(|&bottom| bottom > 0)?;
        while self.level < bottom {
            if let Some(choice) = self.push_down(leveled) {
                return Some(choice);
            }
            self.level += 1;
        }
        // The tables of the last level that are older than the plan are rewritten in place.
        let first = leveled.run(bottom).iter().position(|t| self.is_stale(t))?;
        let stale = leveled.run(bottom)[first..].iter().take_while(|t| self.is_stale(t));
        leveled.rewrite(bottom, first..first + stale.take(TABLES_A_STEP).count())
    }

    /// Moves or merges the next tables of the plan's level that overlap the range into the level below. `None` if there are none.
    fn push_down(&self, leveled: &Leveled<'_>) -> Option<Choice> {
        let tables: Vec<Arc<FileMeta>> =
            leveled.run(self.level).iter().filter(|t| self.meets(t)).take(TABLES_A_STEP).cloned().collect();
        let (input, to) = (leveled.input(self.level, &tables), self.level + 1);
        if leveled.is_movable(&input, to) {
            Some(leveled.move_to(vec![input], to))
        } else {
            leveled.merge_into(vec![input], to)
        }
    }

    fn meets(&self, table: &FileMeta) -> bool {
        table.overlaps(self.start.as_deref(), self.end.as_deref())
    }

    fn is_stale(&self, table: &FileMeta) -> bool {
        table.number < self.fresh && self.meets(table)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, table};
    use super::*;
    use crate::options::KeyspaceOptions;

    /// Runs a plan. Replaces the inputs of each merge by one table that spans them. Returns the numbers of the original
    /// tables that were rewritten.
    fn run(sketch: &mut Sketch, mut plan: ManualPlan) -> Vec<u64> {
        let mut next = 100;
        let mut rewritten = Vec::new();
        for _ in 0..100 {
            let Some(pick) = sketch.with_context(|context| plan.next(&sketch.version, context)) else {
                rewritten.sort_unstable();
                return rewritten;
            };
            match &pick.choice {
                Choice::Merge(merge) => {
                    sketch.remove(&merge.inputs);
                    let smallest = merge.tables().map(|t| t.smallest.clone()).min().unwrap();
                    let largest = merge.tables().map(|t| t.largest.clone()).max().unwrap();
                    let text = |k: Vec<u8>| String::from_utf8(k).unwrap();
                    rewritten.extend(merge.tables().map(|t| t.number).filter(|&n| n < 100));
                    sketch.put(
                        merge.output_level,
                        merge.output_run,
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
        assert_eq!(run(&mut sketch, ManualPlan::new(None, None, 100)), [1, 2, 3, 4, 5, 10, 11]);
        assert!(sketch.version.levels[..6].iter().all(crate::manifest::Level::is_empty));
    }

    #[test]
    fn a_range_leaves_the_rest_alone() {
        let mut sketch = sketch(KeyspaceOptions::new());
        sketch.version.levels[0].runs.clear();
        let plan = ManualPlan::new(Some(b"q".to_vec()), Some(b"r".to_vec()), 100);
        assert_eq!(run(&mut sketch, plan), [3]);
        let plan = ManualPlan::new(Some(b"r".to_vec()), Some(b"q".to_vec()), 200);
        assert_eq!(run(&mut sketch, plan), [0u64; 0]);
    }

    #[test]
    fn values_that_the_steps_have_left_dead_are_freed() {
        let mut sketch = Sketch::default();
        let mut pointing = table(102, "a", "z");
        pointing.pointers.add(crate::entry::ValuePlace { table: 101, bytes: 60 });
        let meta = Arc::new(FileMeta { value_bytes: Some(100), ..table(101, "a", "z") });
        sketch.version.values.insert(101, ValueTable { meta, live: 0, users: 0 });
        sketch.put(6, 0, pointing);
        let pick =
            sketch.with_context(|context| ManualPlan::new(None, None, 100).next(&sketch.version, context));
        assert!(matches!(pick.unwrap().choice, Choice::Merge(merge) if merge.moves.out_of.contains(&101)));
    }

    #[test]
    fn tiered_becomes_one_run() {
        let mut sketch = sketch(KeyspaceOptions::new().compaction(CompactionStrategy::tiered()));
        assert_eq!(run(&mut sketch, ManualPlan::new(None, None, 100)), [1, 2, 3, 4, 5, 10, 11]);
        assert_eq!(sketch.version.tables().count(), 1);
    }
}
