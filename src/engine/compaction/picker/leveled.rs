//! Leveled: each level below L0 is one sorted run, `ratio` times as large as the level above it.
//!
//! Target sizes are dynamic. The last level is as large as the data makes it, and the targets of the levels above
//! follow from its size. So about `1 / ratio` of the data lies above the last level, whatever the size of the store.
//! L0 is merged into the *base level*, the first level whose target is large enough to be useful. Levels
//! between L0 and the base level are empty.
//!
//! ```text
//!   small store              large store (ratio 10, L0 trigger 4, tables of 32 MiB)
//!   L0  ▪▪▪                  L0  ▪▪▪
//!   L1                       L1
//!   ..                       ..
//!   L5                       L5  ▪▪▪▪▪▪▪▪     base level, 700 MiB
//!   L6  ▪▪▪▪  base level     L6  ▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪▪  7 GiB
//! ```

use super::{Choice, InputRun, Merge, PickContext, TableSpan, must_rewrite_at_bottom, same_layout};
use crate::manifest::{FileMeta, MAX_LEVELS, Version};
use crate::options::CompactionStrategy;
use std::ops::Range;
use std::sync::Arc;

pub(super) const LAST: usize = MAX_LEVELS - 1;

/// The strategy's parameters, limited to usable values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parameters {
    pub(super) l0_trigger: usize,
    ratio: u64,
    pub(super) table_bytes: u64,
}

impl Parameters {
    /// The parameters of a leveled strategy, or the defaults for any other strategy.
    fn of(strategy: &CompactionStrategy) -> Parameters {
        let (l0_trigger, ratio, table_bytes) = match *strategy {
            CompactionStrategy::Leveled { l0_trigger, ratio, table_bytes } => {
                (l0_trigger, ratio, table_bytes)
            }
            _ => (4, 10, 32 << 20),
        };
        Parameters { l0_trigger: l0_trigger.max(1), ratio: ratio.max(2), table_bytes: table_bytes.max(1) }
    }

    /// Returns the largest target size of the base level: `ratio` times the size of `l0_trigger` tables. Until the last level
    /// outgrows this size, L0 is merged directly into the last level. That writes fewer bytes and leaves fewer runs to search. A
    /// small level in between would save the last level no work, and each merge of L0 would rewrite the small level.
    pub(super) fn base_bytes(&self) -> u64 {
        self.table_bytes.saturating_mul(self.l0_trigger as u64).saturating_mul(self.ratio)
    }
}

/// The target sizes of the levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    /// The level that L0 is merged into.
    pub(super) base: usize,
    /// The target size of each level from the base level down. The levels between L0 and the base level must be empty.
    pub(super) targets: [u64; MAX_LEVELS],
}

/// Computes the target sizes from the size of the largest level.
fn shape(version: &Version, p: &Parameters) -> Shape {
    let mut targets = [u64::MAX; MAX_LEVELS];
    let first_used = (1..MAX_LEVELS).find(|&l| !version.levels[l].is_empty());
    let largest = version.levels[1..].iter().map(super::Level::bytes).max().unwrap_or(0);
    let (base_max, base_min) = (p.base_bytes(), p.base_bytes() / p.ratio);
    let mut base = first_used.unwrap_or(LAST);
    // The target size of the first non-empty level, assuming that the last level has `largest` bytes.
    let mut size = (base..LAST).fold(largest, |size, _| size / p.ratio);
    if first_used.is_none() {
        size = base_max;
    } else if size <= base_min {
        size = base_min + 1;
    } else {
        while base > 1 && size > base_max {
            base -= 1;
            size /= p.ratio;
        }
        // If the target of L1 is still too large, it is limited too. The last level may then be more than `ratio` times
        // as large as the level above it.
        size = size.min(base_max).max(1);
    }
    for target in &mut targets[base..] {
        *target = size;
        size = size.saturating_mul(p.ratio);
    }
    targets[LAST] = targets[LAST].max(largest);
    Shape { base, targets }
}

/// See [`super::debt`].
pub(super) fn debt(version: &Version, strategy: &CompactionStrategy) -> u64 {
    let p = Parameters::of(strategy);
    let shape = shape(version, &p);
    let mut owed = 0u64;
    let mut arriving = 0u64;
    let l0 = &version.levels[0];
    if l0.runs.len() >= p.l0_trigger {
        arriving = l0.bytes();
        owed = arriving.saturating_add(version.levels[shape.base].bytes());
    }
    for level in shape.base..LAST {
        let size = version.levels[level].bytes().saturating_add(arriving);
        let excess = size.saturating_sub(shape.targets[level]);
        arriving = excess;
        if excess > 0 {
            // Each byte that moves down also causes a part of the next level to be rewritten.
            let next = version.levels[level + 1].bytes();
            let share = (next as f64 / size as f64) + 1.0;
            owed = owed.saturating_add((excess as f64 * share) as u64);
        }
    }
    owed
}

/// Whether at least half of the entries are deletes.
pub(super) fn is_dense(table: &FileMeta) -> bool {
    table.deletes > 0 && table.deletes.saturating_mul(2) >= table.entries
}

/// A version as the leveled strategy sees it, and the moves and merges that are possible in it.
pub(super) struct Leveled<'a> {
    pub(super) version: &'a Version,
    pub(super) context: &'a PickContext<'a>,
    pub(super) parameters: Parameters,
    pub(super) shape: Shape,
}

impl<'a> Leveled<'a> {
    pub(super) fn new(version: &'a Version, context: &'a PickContext<'a>) -> Leveled<'a> {
        let parameters = Parameters::of(&context.options.compaction);
        Leveled { version, context, parameters, shape: shape(version, &parameters) }
    }

    /// The tables of a level's only run.
    pub(super) fn run(&self, level: usize) -> &'a [Arc<FileMeta>] {
        self.version.levels[level].runs.first().map_or(&[], |run| &run.tables)
    }

    /// The tables from the base level down, each with its level and its index in the run.
    pub(super) fn tables(&self) -> impl Iterator<Item = (usize, usize, &'a Arc<FileMeta>)> {
        let of_level = |level| self.run(level).iter().enumerate().map(move |(i, table)| (level, i, table));
        (self.shape.base..MAX_LEVELS).flat_map(of_level)
    }

    /// Takes `tables` from the only run of `level`.
    pub(super) fn input(&self, level: usize, tables: &[Arc<FileMeta>]) -> InputRun {
        InputRun { level, run: self.run_id(level), tables: tables.to_vec() }
    }

    /// Returns the id of the run that new tables join at `level`: the level's only run, or 0 for a new one.
    fn run_id(&self, level: usize) -> u64 {
        self.version.levels[level].runs.first().map_or(0, |run| run.id)
    }

    /// Merges the runs of a level into one, if another strategy left several there.
    pub(super) fn reshape(&self) -> Option<Choice> {
        let level = (1..MAX_LEVELS).find(|&l| self.version.levels[l].runs.len() > 1)?;
        self.merge(
            self.version.levels[level].runs.iter().map(|run| InputRun::whole(level, run)).collect(),
            level,
        )
    }

    /// Whether `input` can join the run at `to` without being rewritten.
    pub(super) fn is_movable(&self, input: &InputRun, to: usize) -> bool {
        let Some(span) = TableSpan::of(&input.tables) else { return false };
        same_layout(self.context.options, input.level, to)
            && span.within(&self.version.levels[to]).next().is_none()
            && (!must_rewrite_at_bottom(self.context, &input.tables)
                || span.below(self.version, to).next().is_some())
    }

    /// Moves or merges the table of `level` that causes the least rewriting in the next level.
    pub(super) fn pick_level(&self, level: usize) -> Option<Choice> {
        let excess =
            self.version.levels[level].runs.first()?.bytes().saturating_sub(self.shape.targets[level]);
        let cost = |table: &Arc<FileMeta>| {
            let overlap: u64 = self.met(&TableSpan::of_table(table), level + 1).iter().map(|t| t.size).sum();
            // The overlapped bytes per byte of the table, in thousandths. Tables that consist mostly of deletes count half.
            let cost = overlap.saturating_mul(1000) / table.size.max(1);
            if is_dense(table) { cost / 2 } else { cost }
        };
        let mut candidates: Vec<(u64, usize)> = self.run(level).iter().map(cost).zip(0..).collect();
        candidates.sort_unstable();
        let choice = |(_, i)| self.push_down(level, i, excess);
        candidates.into_iter().filter_map(choice).find(|choice| self.context.can_run(choice))
    }

    /// The tables that overlap `span` in the only run of `level`. There are none below the last level.
    fn met(&self, span: &TableSpan, level: usize) -> Vec<Arc<FileMeta>> {
        let run = self.version.levels.get(level).and_then(|level| level.runs.first());
        run.into_iter().flat_map(|run| span.overlapping(run)).cloned().collect()
    }

    /// Moves or merges table `index` of `level` into the next level. Includes neighbouring tables if they cause no extra rewriting
    /// there. `excess` is the number of bytes by which the level exceeds its target.
    pub(super) fn push_down(&self, level: usize, index: usize, excess: u64) -> Option<Choice> {
        let (run, to) = (self.run(level), level + 1);
        let is_movable = |i: usize| self.is_movable(&self.input(level, &run[i..=i]), to);
        let (mut start, mut end) = (index, index + 1);
        if is_movable(index) {
            // Also move the tables after it, as long as they overlap nothing and the level is above its target size.
            let mut moved = run[index].size;
            while end < run.len() && moved < excess && is_movable(end) {
                moved += run[end].size;
                end += 1;
            }
            return Some(self.move_to(vec![self.input(level, &run[start..end])], to));
        }
        // Tables of this level that lie within the rewritten range are merged too, at no extra cost.
        if let Some(wide) = TableSpan::of(&self.met(&TableSpan::of_table(&run[index]), to)) {
            let within = |t: &&Arc<FileMeta>| t.smallest >= wide.start && t.ends_before(&wide.end);
            start -= run[..start].iter().rev().take_while(within).count();
            end += run[end..].iter().take_while(within).count();
        }
        self.merge_into(vec![self.input(level, &run[start..end])], to)
    }

    /// Moves `inputs` into the single run of level `to`.
    pub(super) fn move_to(&self, inputs: Vec<InputRun>, to: usize) -> Choice {
        Choice::Move { inputs, to_level: to, to_run: self.run_id(to) }
    }

    /// Merges `inputs`, newest first, into the single run of level `to`.
    pub(super) fn merge_into(&self, mut inputs: Vec<InputRun>, to: usize) -> Option<Choice> {
        let span = TableSpan::of(inputs.iter().flat_map(|i| &i.tables))?;
        let runs = self.version.levels[to].runs.iter();
        inputs.extend(runs.filter_map(|run| InputRun::part(to, run, span.overlapping(run))));
        self.merge(inputs, to)
    }

    /// Rewrites these tables of `level` in place.
    pub(super) fn rewrite(&self, level: usize, indexes: Range<usize>) -> Option<Choice> {
        self.merge(vec![self.input(level, &self.run(level)[indexes])], level)
    }

    /// Builds a merge of `inputs` into the run of level `to`. Unlike `merge_into`, it adds no overlapping tables.
    fn merge(&self, inputs: Vec<InputRun>, to: usize) -> Option<Choice> {
        let Parameters { table_bytes, ratio, .. } = self.parameters;
        let merge = Merge::new(self.version, inputs, (to, self.run_id(to)), table_bytes)?;
        let grandparents = self.met(&TableSpan::of(merge.tables())?, to + 1);
        Some(Choice::Merge(Merge {
            grandparents,
            max_overlap_bytes: table_bytes.saturating_mul(ratio),
            ..merge
        }))
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;
    use crate::compaction::{Pick, Reason};
    use esker_table::random::Random;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn the_shape_follows_the_last_level() {
        let p = Parameters { l0_trigger: 4, ratio: 10, table_bytes: 32 };
        let mut sketch = Sketch::default();
        assert_eq!(shape(&sketch.version, &p).base, LAST);
        sketch.put(6, 0, table(1, "a", "z").bytes(1000));
        let small = shape(&sketch.version, &p);
        assert_eq!((small.base, small.targets[6]), (6, 1000));
        let mut sketch = Sketch::default();
        sketch.put(6, 0, table(1, "a", "z").bytes(2000));
        let middling = shape(&sketch.version, &p);
        assert_eq!((middling.base, middling.targets[5], middling.targets[6]), (5, 200, 2000));
        let mut sketch = Sketch::default();
        sketch.put(6, 0, table(1, "a", "z").bytes(1_000_000));
        let large = shape(&sketch.version, &p);
        assert_eq!((large.base, large.targets[3], large.targets[5]), (3, 1000, 100_000));
    }

    #[test]
    fn the_table_that_drags_least_goes_down() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 100));
        sketch.put(6, 0, table(1, "a", "c").bytes(20_000));
        sketch.put(6, 0, table(2, "d", "e").bytes(50));
        sketch.put(6, 0, table(3, "p", "z").bytes(20_000));
        sketch.put(5, 0, table(4, "b", "c").bytes(3000));
        sketch.put(5, 0, table(5, "d", "f").bytes(3000));
        sketch.put(5, 0, table(6, "q", "r").bytes(3000));
        let Some(Pick { choice: Choice::Merge(merge), reason: Reason::Size, .. }) = sketch.pick() else {
            panic!("a merge is due")
        };
        assert_eq!(numbers(merge.tables()), [2, 5]);
        assert!(merge.below.is_empty());
    }

    #[test]
    fn dense_tables_sink_and_vanish_at_the_bottom_once_no_snapshot_needs_them() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, table(1, "a", "m").bytes(100_000));
        sketch.put(5, 0, table(2, "b", "c").with_deletes(6).seqnos(5, 9));
        let Some(Pick { choice: Choice::Merge(merge), reason: Reason::Tombstones, .. }) = sketch.pick()
        else {
            panic!("the dense table goes down")
        };
        assert_eq!((numbers(merge.tables()), merge.output_level), (vec![1, 2], 6));
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, table(3, "a", "m").with_deletes(6).seqnos(5, 9));
        sketch.snapshots = vec![7];
        assert!(sketch.pick().is_none());
        sketch.snapshots = vec![9];
        let Some(Pick { choice: Choice::Merge(merge), .. }) = sketch.pick() else {
            panic!("the table is rewritten in place")
        };
        assert_eq!((numbers(merge.tables()), merge.output_level), (vec![3], 6));
    }

    #[test]
    fn several_runs_of_another_strategy_become_one() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 7, table(1, "a", "m"));
        sketch.put(6, 3, table(2, "b", "z"));
        let Some(Pick { choice: Choice::Merge(merge), reason: Reason::Reshape, .. }) = sketch.pick() else {
            panic!("the runs are joined")
        };
        assert_eq!((merge.output_level, merge.output_run), (6, 7));
        assert_eq!(merge.inputs.iter().map(|i| i.run).collect::<Vec<_>>(), [7, 3]);
    }

    /// Simulates compaction. Each table is a set of keys. Each key counts as one byte.
    struct Simulation {
        sketch: Sketch,
        keys: BTreeMap<u64, BTreeSet<u32>>,
        next: u64,
        written: u64,
    }

    impl Simulation {
        fn add(&mut self, level: usize, run: Option<u64>, keys: BTreeSet<u32>) {
            let number = self.next;
            self.next += 1;
            let name = |k: &u32| format!("{k:08}");
            let meta = table(number, &name(keys.first().unwrap()), &name(keys.last().unwrap()));
            self.sketch.put(level, run.unwrap_or(number), meta.bytes(keys.len() as u64));
            self.written += keys.len() as u64;
            self.keys.insert(number, keys);
        }

        fn settle(&mut self) {
            for _ in 0..10_000 {
                let Some(pick) = self.sketch.pick() else { return };
                match &pick.choice {
                    Choice::Merge(merge) => {
                        let keys: BTreeSet<u32> =
                            merge.tables().flat_map(|t| &self.keys[&t.number]).copied().collect();
                        self.sketch.remove(&merge.inputs);
                        let keys: Vec<u32> = keys.into_iter().collect();
                        for part in keys.chunks(merge.table_bytes as usize) {
                            let part = part.iter().copied().collect();
                            self.add(merge.output_level, Some(merge.output_run), part);
                        }
                    }
                    other => self.sketch.apply_without_bytes(other),
                }
            }
            panic!("compaction does not come to rest");
        }
    }

    #[test]
    fn level_sizes_converge() {
        let options = leveled(4, 8, 100);
        let strategy = options.compaction;
        let mut simulation =
            Simulation { sketch: Sketch::with_options(options), keys: BTreeMap::new(), next: 1, written: 0 };
        let mut random = Random::new(7);
        let flushes = 1500;
        for _ in 0..flushes {
            let mut keys = BTreeSet::new();
            while keys.len() < 100 {
                keys.insert(random.below(40_000) as u32);
            }
            simulation.add(0, None, keys);
            simulation.settle();
            let version = &simulation.sketch.version;
            assert!(version.levels[0].runs.len() < 4);
            assert_eq!(debt(version, &strategy), 0, "at rest nothing is owed");
        }
        let version = &simulation.sketch.version;
        let sizes: Vec<u64> = version.levels.iter().map(crate::manifest::Level::bytes).collect();
        let distinct: BTreeSet<u32> =
            version.tables().flat_map(|t| &simulation.keys[&t.number]).copied().collect();
        let amplification = version.bytes() as f64 / distinct.len() as f64;
        assert!(amplification < 1.3, "space {amplification}, levels {sizes:?}");
        let rewritten = simulation.written as f64 / (flushes * 100) as f64;
        assert!(rewritten < 20.0, "every byte was written {rewritten} times, levels {sizes:?}");
    }
}
