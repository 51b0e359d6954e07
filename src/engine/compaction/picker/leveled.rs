//! Leveled: the last level is one sorted run. Each level above it takes runs that are `ratio` times smaller
//! than those of the next.
//!
//! A compaction does not rewrite the level that it goes to. It adds a run there, cut so that the level stays
//! a row of narrow [stacks](Stack). Later compactions take one stack each. So their size does not depend on
//! the size of the keyspace, and many can run at once. A stack is compacted with all that lies below it once
//! that is cheap, or frees enough space.
//!
//! ```text
//!   L0   [─────────────────────────────]   flushes
//!        [─────────────────────────────]
//!   L4   [────────][─────────][────────]   each run is a hundredth to a tenth of what lies below it
//!        [────────][─────────][────────]
//!   L5   [───][───]           [───][───]   a tenth or more
//!        [───][───]           [───][───]
//!   L6   [][][][][][][][][][][][][][][][]
//! ```
//!
//! This is the *lazy leveling* of Dayan and Idreos (Dostoevsky, 2018), with levels that are partitioned as in
//! PebblesDB.

use super::cuts::cuts;
use super::stack::Stack;
use super::{
    Choice, Compaction, InputRun, PickContext, TableSpan, must_rewrite_at_bottom, same_layout, sizes,
};
use crate::manifest::{FileMeta, MAX_LEVELS, Version};
use crate::options::CompactionStrategy;
use std::cell::OnceCell;
use std::sync::Arc;

pub(super) const LAST: usize = MAX_LEVELS - 1;

/// No `ratio` lets a stack collect more runs than this.
const MAX_DEPTH: u64 = 16;

/// A stack is always compacted with what lies below it if that is at most this many times as large. A stop on
/// the way would cost as much.
const CHEAP: f64 = 2.0;

/// A compaction takes along what is in its way, if that is at most 1/`SMALL` of its size.
const SMALL: u64 = 4;

/// One step divides a stack into at most this many.
const MAX_PIECES: u64 = 64;

/// The number of runs that a stack collects while more are expected.
pub(crate) fn full_depth(ratio: u64) -> u64 {
    ratio.clamp(2, MAX_DEPTH)
}

/// Whether at least half of the entries are deletes.
pub(super) fn is_dense(table: &FileMeta) -> bool {
    table.deletes > 0 && table.deletes.saturating_mul(2) >= table.entries
}

/// A version as the leveled strategy sees it, and the moves and compactions that are possible in it.
pub(super) struct Leveled<'a> {
    pub(super) version: &'a Version,
    pub(super) context: &'a PickContext<'a>,
    pub(super) l0_trigger: usize,
    pub(super) ratio: u64,
    stacks: OnceCell<Vec<Stack>>,
}

impl<'a> Leveled<'a> {
    /// `None` if the keyspace has another strategy.
    pub(super) fn new(version: &'a Version, context: &'a PickContext<'a>) -> Option<Leveled<'a>> {
        let CompactionStrategy::Leveled { l0_trigger, ratio, .. } = context.options.compaction else {
            return None;
        };
        Some(Leveled {
            version,
            context,
            l0_trigger: l0_trigger.max(1),
            ratio: ratio.max(2),
            stacks: OnceCell::new(),
        })
    }

    /// The stacks below L0, from the top down. The last level counts only where another strategy has left
    /// several runs in it.
    pub(super) fn stacks(&self) -> &[Stack] {
        self.stacks.get_or_init(|| {
            let mut stacks: Vec<_> = (1..LAST).flat_map(|level| Stack::all_in(self.version, level)).collect();
            if self.version.levels[LAST].runs.len() > 1 {
                stacks
                    .extend(Stack::all_in(self.version, LAST).into_iter().filter(|stack| stack.depth() > 1));
            }
            stacks
        })
    }

    /// Whether any stack may be urgent enough to get a thread. That is quicker to tell than what the stacks
    /// are.
    pub(super) fn may_get_thread(&self) -> bool {
        let max_runs = self.version.levels[1..].iter().map(|level| level.runs.len()).max().unwrap_or(0);
        self.context.has_thread_for(max_runs as f64 / full_depth(self.ratio) as f64)
    }

    /// One byte in this many may be dead. Twice as much may be dead while more runs are expected, which saves
    /// writes.
    pub(super) fn space_per_dead_byte(&self) -> f64 {
        self.ratio as f64 / if self.context.expects_runs { 2.0 } else { 1.0 }
    }

    /// Compacts a stack into one run, at the level where a run of its size belongs. `None` if that cannot run
    /// now.
    ///
    /// This choice decides the write amplification. A compaction into the last level frees what the stack
    /// overwrites, but rewrites all that lies below the stack. A new run in a higher level rewrites only the
    /// stack, and frees nothing below it. So the stack goes to the last level only if little lies below it.
    /// Otherwise it waits higher up, until more runs share that cost.
    ///
    /// For example, `ratio` is 10 and more runs are expected, so one byte in 5 may be dead. L0 has 100 MB, of
    /// which 80 % overwrite older entries. To free these 80 MB is worth rewriting 400 MB. If no other stack
    /// and no size limit is in the way:
    ///
    /// ```text
    ///   below L0   times L0   goes to   reads
    ///     300 MB          3   L6        400 MB
    ///     800 MB          8   L5        100 MB
    ///       5 GB         50   L4        100 MB
    ///      50 GB        500   L3        100 MB
    /// ```
    pub(super) fn place(&self, stack: &Stack) -> Option<Choice> {
        let bytes_below = stack.below(self.version).bytes;
        let is_l0 = stack.level() == 0;
        // Newer runs cannot leave L0 during its compaction, so that must be short. A deeper stack that is too
        // large goes in steps.
        if self.should_rewrite_below(stack, bytes_below) && (!is_l0 || self.fits(stack, bytes_below)) {
            let choice = self.towards_last(stack)?;
            if self.context.can_run(&choice) {
                return Some(choice);
            }
            // If only another compaction is in the way, waiting saves a rewrite. L0 cannot wait, because
            // writers would stall.
            if !is_l0 && self.context.is_possible(&choice) {
                return None;
            }
        }

        let wanted_level = self.level_for_size(stack, bytes_below);
        let stack = self.with_small_below(stack.clone(), wanted_level);
        // New entries must stay above older ones. So the run cannot pass a level that it overlaps.
        let deepest = wanted_level.min(stack.next_level(self.version).unwrap_or(LAST));
        // If that level is busy, L0 takes a higher one. Any other stack waits.
        let highest = if is_l0 { stack.level().max(1) } else { deepest };
        (highest..=deepest)
            .rev()
            .filter_map(|level| self.make_run(&stack, level, 1))
            .find(|choice| self.context.can_run(choice))
    }

    /// Whether a compaction of a stack with all that lies below it is cheap, or frees enough space.
    fn should_rewrite_below(&self, stack: &Stack, bytes_below: u64) -> bool {
        let overwrite_share = match self.context.overwrites {
            Some(measured) if self.context.expects_runs => measured,
            // All entries count until the share is measured. They also count at rest, when there is time to
            // compact for readers.
            _ => 1.0,
        };
        let max_size_ratio = (self.space_per_dead_byte() * overwrite_share).max(CHEAP);
        if bytes_below as f64 <= stack.totals.bytes as f64 * max_size_ratio {
            return true;
        }
        // One table is cheap to rewrite, however small L0 is.
        stack.level() == 0 && bytes_below <= self.table_bytes(LAST)
    }

    /// The level for a run of this stack's size: the last but one, and one higher for each factor of
    /// [`full_depth`] by which `bytes_below` is larger. So the runs of a stack have similar sizes. A stack
    /// never moves up, and never stays in L0.
    fn level_for_size(&self, stack: &Stack, bytes_below: u64) -> usize {
        let size_ratio = (bytes_below / stack.totals.bytes.max(1)).max(1);
        let levels_up = size_ratio.ilog(full_depth(self.ratio)) as usize;
        (LAST - 1).saturating_sub(levels_up).max(stack.level()).max(1)
    }

    /// Adds the small stacks that lie below `stack`, down to `level`. They would keep it above that level, or
    /// be too wide for its tables.
    fn with_small_below(&self, mut stack: Stack, level: usize) -> Stack {
        let most = stack.totals.bytes / SMALL;
        while let Some(next) = stack.next_level(self.version)
            && next <= level
            && stack.span.totals_in(&self.version.levels[next]).bytes <= most
            && let Some(under) = Stack::under(self.version, next, &stack.span)
            && under.totals.bytes <= most
            && under.inputs.iter().all(|input| self.context.can_read(input))
        {
            stack = stack.with(under);
        }
        stack
    }

    /// Compacts a stack with all that lies below it, or takes a step towards that.
    pub(super) fn towards_last(&self, stack: &Stack) -> Option<Choice> {
        self.compact_down(stack, LAST)
    }

    /// Compacts a stack with the next level that it overlaps, or takes a step towards that.
    pub(super) fn push_down(&self, stack: &Stack) -> Option<Choice> {
        self.compact_down(stack, stack.next_level(self.version).unwrap_or(LAST))
    }

    /// Compacts a stack with what lies below it, down to the level `to`. If that is too much, it takes a
    /// smaller step instead.
    fn compact_down(&self, stack: &Stack, to: usize) -> Option<Choice> {
        let (version, usual) = (self.version, sizes::usual_compaction(self.version, self.context));
        let bytes_below = |stack: &Stack| {
            (stack.level() + 1..=to)
                .map(|level| stack.span.totals_in(&version.levels[level]).bytes)
                .sum::<u64>()
        };
        let below = bytes_below(stack);
        if !self.fits(stack, below)
            && let Some(step) = self.narrow(stack, below)
        {
            return Some(step);
        }
        let most = usual.max(2 * (stack.totals.bytes + below));
        let mut stack = stack.clone();
        for level in stack.level() + 1..=to {
            let Some(under) = Stack::under(version, level, &stack.span) else { continue };
            let wider = stack.clone().with(under);
            // A much wider stack on the way would bring along all that lies below it.
            if level < LAST && wider.totals.bytes + bytes_below(&wider) > most {
                return self.make_run(&stack, level, 1);
            }
            stack = wider;
        }
        self.make_run(&stack, to, 1)
    }

    /// Divides a stack that lies above `below` bytes into narrower ones, a level further down. Just above the
    /// last level it stays where it is, and the result is `None` if that gains little.
    fn narrow(&self, stack: &Stack, below: u64) -> Option<Choice> {
        let usual = sizes::usual_compaction(self.version, self.context);
        let pieces = (2 * (stack.totals.bytes + below)).div_ceil(usual).min(MAX_PIECES) as usize;
        if stack.level() + 1 < LAST {
            return self.make_run(stack, stack.level() + 1, pieces);
        }
        let divides = |choice: &Choice| matches!(choice, Choice::Compact(compaction) if !compaction.cuts.borders.is_empty());
        if below > usual { self.make_run(stack, stack.level(), pieces).filter(divides) } else { None }
    }

    /// Whether one compaction should take a stack together with `below` more bytes.
    fn fits(&self, stack: &Stack, below: u64) -> bool {
        let usual = sizes::usual_compaction(self.version, self.context);
        let most = if stack.level() == 0 { usual.min(sizes::l0_compaction(self.context)) } else { usual };
        below <= stack.totals.bytes / SMALL || stack.totals.bytes + below <= most
    }

    /// Makes one run of a stack, on top of what `level` has there. The levels between must have nothing
    /// there.
    pub(super) fn make_run(&self, stack: &Stack, level: usize, pieces: usize) -> Option<Choice> {
        let run =
            if level == stack.level() { stack.inputs.last()?.run } else { self.free_run(&stack.span, level) };
        if let [input] = &stack.inputs[..]
            && pieces == 1
            && self.is_movable(input, level)
        {
            return Some(Choice::Move { inputs: vec![input.clone()], to_level: level, to_runs: vec![run] });
        }
        let compaction = Compaction::new(stack.inputs.clone(), (level, run), self.table_bytes(level));
        Some(Choice::Compact(Compaction {
            cuts: cuts(self.version, self.context, stack, level, pieces, compaction.table_bytes),
            ..compaction
        }))
    }

    /// The oldest run of `level` that lies above all its tables in `span`. It may be a new one.
    pub(super) fn free_run(&self, span: &TableSpan, level: usize) -> u64 {
        let runs = &self.version.levels[level].runs;
        let free = runs.iter().take_while(|run| span.tables_in(run).is_empty()).last();
        free.map_or_else(|| runs.first().map_or(0, |newest| newest.id + 1), |run| run.id)
    }

    /// Whether `input` can go down to the level `to` without being rewritten, as far as the deeper levels are
    /// concerned.
    pub(super) fn is_movable(&self, input: &InputRun, to: usize) -> bool {
        let Some(span) = input.span() else { return false };
        let is_clear = match span.next_level(self.version, input.level) {
            Some(next) => next > to,
            None => !must_rewrite_at_bottom(self.context, &input.tables),
        };
        input.level < to && is_clear && same_layout(self.context.options, input.level, to)
    }

    /// Compacts the newest of `runs` within their level, because the older ones are damaged. Returns `None`
    /// if fewer than `min_runs` are worth it.
    ///
    /// A run is taken once the newer ones together are large enough to pay for it. So no result is rewritten
    /// again and again, and the runs that stay shrink geometrically: they are few, and hold little besides
    /// the oldest.
    pub(super) fn join(&self, runs: impl Iterator<Item = InputRun>, min_runs: usize) -> Option<Choice> {
        let (mut inputs, mut newer_bytes) = (Vec::new(), 0u64);
        for input in runs.take_while(|input| self.context.can_read(input)) {
            if !inputs.is_empty() && input.bytes() as f64 > newer_bytes as f64 * CHEAP {
                break;
            }
            newer_bytes += input.bytes();
            inputs.push(input);
        }
        let stack = Stack::new(inputs).filter(|stack| stack.depth() >= min_runs.max(2))?;
        self.make_run(&stack, stack.level(), 1)
    }

    /// Rewrites a table of a run in place.
    pub(super) fn rewrite(&self, level: usize, run: u64, table: &Arc<FileMeta>) -> Choice {
        let input = InputRun { level, run, tables: vec![table.clone()] };
        Choice::Compact(Compaction::new(vec![input], (level, run), self.table_bytes(level)))
    }

    /// The target size of the tables of a level. It follows the size that the level may reach, not the one
    /// that it has now.
    pub(super) fn table_bytes(&self, level: usize) -> u64 {
        let steps = (LAST - 1).saturating_sub(level) as u32;
        let level_bytes = self.version.totals().bytes / full_depth(self.ratio).pow(steps);
        sizes::table_bytes(level_bytes, self.version, self.context)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;
    use crate::compaction::{Pick, Reason, Region};
    use esker_table::random::Random;
    use std::collections::{BTreeMap, BTreeSet};

    /// A last level of 26 tables, one for each letter, with `bytes` bytes each.
    fn alphabet(bytes: u64) -> Sketch {
        let mut sketch = Sketch::with_options(leveled(2, 10, 1000));
        for (number, letter) in (1..).zip('a'..='z') {
            sketch.put(LAST, 0, table(number, &format!("{letter}"), &format!("{letter}z")).bytes(bytes));
        }
        sketch
    }

    fn compaction_of(sketch: &Sketch) -> Compaction {
        match sketch.pick() {
            Some(Pick { choice: Choice::Compact(compaction), .. }) => compaction,
            other => panic!("{other:?} is no compaction"),
        }
    }

    #[test]
    fn a_run_goes_to_the_level_of_its_size() {
        for (below, level) in [(10, 6), (100, 4), (1000, 3), (1 << 40, 1)] {
            let mut sketch = alphabet(below);
            (30..32).for_each(|n| sketch.put(0, n, table(n, "a", "z")));
            assert_eq!(compaction_of(&sketch).output_level, level);
        }
    }

    #[test]
    fn a_new_run_is_cut_between_the_stacks_where_the_tables_below_begin() {
        let mut sketch = alphabet(100);
        sketch.put(4, 0, table(27, "a", "fx").bytes(250));
        sketch.put(4, 0, table(28, "gb", "k").bytes(40));
        // The stack before this one is too small for a border of its own.
        sketch.put(4, 0, table(29, "m", "z").bytes(40));
        (30..32).for_each(|n| sketch.put(0, n, table(n, "a", "z")));
        let compaction = compaction_of(&sketch);
        assert_eq!(
            (numbers(compaction.tables()), compaction.output_level, compaction.output_run),
            (vec![30, 31], 4, 1)
        );
        assert_eq!(compaction.cuts.borders, [b"g"]);
    }

    #[test]
    fn stacks_are_compacted_side_by_side_unless_they_share_a_table() {
        let mut sketch = alphabet(100);
        for (number, from, to) in [(27, "a", "bb"), (28, "bc", "c"), (29, "d", "e")] {
            sketch.put(5, 0, table(number, from, to));
        }
        for tables in [[1, 2, 27], [4, 5, 29]] {
            let compaction = compaction_of(&sketch);
            assert_eq!(numbers(compaction.tables()), tables);
            sketch.running.push(Region::of(&Choice::Compact(compaction)));
        }
        assert!(sketch.pick().is_none());
    }

    #[test]
    fn a_wide_table_takes_no_compaction_across_the_keyspace() {
        let mut sketch = alphabet(10_000);
        sketch.put(1, 0, table(27, "a", "z"));
        (30..32).for_each(|n| sketch.put(0, n, table(n, "c", "cc").bytes(5000)));
        assert_eq!(numbers(compaction_of(&sketch).tables()), [30, 31]);

        let mut sketch = alphabet(10_000);
        sketch.put(5, 0, table(27, "a", "z").with_tombstones(1));
        sketch.covered.insert(27, 1000);
        assert!(sketch.pick().is_none(), "a range delete weighs what it covers");
        sketch.covered.insert(27, 100_000);
        let compaction = compaction_of(&sketch);
        assert_eq!((numbers(compaction.tables()), compaction.output_level), (vec![27], 5));
        assert!(compaction.cuts.borders.len() >= 8, "{:?}", compaction.cuts);
    }

    #[test]
    fn a_stack_of_new_keys_waits_until_the_writes_end() {
        let mut sketch = alphabet(100);
        sketch.put(5, 0, table(27, "a", "c"));
        sketch.overwrites = Some(0.0);
        assert!(sketch.pick().is_none());
        sketch.is_idle = true;
        assert_eq!(numbers(compaction_of(&sketch).tables()), [1, 2, 3, 27]);
    }

    #[test]
    fn stacks_that_have_drifted_apart_are_packed() {
        let mut sketch = alphabet(10_000);
        for (number, key) in (30..).zip(["a", "b", "c", "d"]) {
            sketch.put(4, number, table(number, key, key));
        }
        sketch.apply_without_bytes(&sketch.pick().unwrap().choice);
        assert_eq!(sketch.version.levels[4].runs.len(), 1);
        assert!(sketch.pick().is_none());
    }

    #[test]
    fn small_tables_are_joined_at_rest() {
        let mut sketch = alphabet(100);
        assert!(sketch.pick().is_none());
        sketch.is_idle = true;
        assert_eq!(compaction_of(&sketch).bytes(), 1000);
    }

    #[test]
    fn a_tenth_of_deletes_goes_down_unless_l0_waits_for_more_runs() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, FileMeta { entries: 60, ..table(1, "a", "m").bytes(100_000) });
        sketch.put(0, 2, table(2, "b", "c").with_deletes(6));
        assert_eq!(sketch.pick().unwrap().reason, Reason::Tombstones);
        sketch.expects_runs = true;
        assert!(sketch.pick().is_none());
    }

    #[test]
    fn dense_tables_sink_and_vanish_at_the_bottom_once_no_snapshot_needs_them() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, FileMeta { entries: 60, ..table(1, "a", "m").bytes(100_000) });
        sketch.expects_runs = true;
        sketch.put(5, 0, table(2, "b", "c").with_deletes(6).seqnos(5, 9));
        let Some(Pick { choice: Choice::Compact(compaction), reason: Reason::Tombstones, .. }) =
            sketch.pick()
        else {
            panic!("the dense table goes down")
        };
        assert_eq!((numbers(compaction.tables()), compaction.output_level), (vec![1, 2], 6));
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 0, table(3, "a", "m").with_deletes(6).seqnos(5, 9));
        sketch.snapshots = vec![7];
        assert!(sketch.pick().is_none());
        sketch.snapshots = vec![9];
        let Some(Pick { choice: Choice::Compact(compaction), .. }) = sketch.pick() else {
            panic!("the table is rewritten in place")
        };
        assert_eq!((numbers(compaction.tables()), compaction.output_level), (vec![3], 6));
    }

    #[test]
    fn several_runs_of_another_strategy_become_one() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 1000));
        sketch.put(6, 7, table(1, "a", "m"));
        sketch.put(6, 3, table(2, "b", "z"));
        let Some(Pick { choice: Choice::Compact(compaction), reason: Reason::Reshape, .. }) = sketch.pick()
        else {
            panic!("the runs are joined")
        };
        assert_eq!((compaction.output_level, compaction.output_run), (6, 3));
        assert_eq!(compaction.inputs.iter().map(|i| i.run).collect::<Vec<_>>(), [7, 3]);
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
                    Choice::Compact(compaction) => {
                        let keys: BTreeSet<u32> =
                            compaction.tables().flat_map(|t| &self.keys[&t.number]).copied().collect();
                        self.sketch.remove(&compaction.inputs);
                        let keys: Vec<u32> = keys.into_iter().collect();
                        let side = |key: &u32| {
                            compaction
                                .cuts
                                .borders
                                .partition_point(|border| *border <= format!("{key:08}").into_bytes())
                        };
                        for part in keys
                            .chunk_by(|a, b| side(a) == side(b))
                            .flat_map(|keys| keys.chunks(compaction.table_bytes as usize))
                        {
                            let part = part.iter().copied().collect();
                            self.add(compaction.output_level, Some(compaction.output_run), part);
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
        let mut simulation =
            Simulation { sketch: Sketch::with_options(options), keys: BTreeMap::new(), next: 1, written: 0 };
        let mut random = Random::new(7);
        let flushes = 600;
        for _ in 0..flushes {
            let mut keys = BTreeSet::new();
            while keys.len() < 100 {
                keys.insert(random.below(40_000) as u32);
            }
            simulation.add(0, None, keys);
            simulation.settle();
            let version = &simulation.sketch.version;
            assert!(version.levels[0].runs.len() < 4);
        }
        let version = &simulation.sketch.version;
        let sizes: Vec<u64> =
            version.levels.iter().map(|level| level.tables().map(|table| table.size).sum()).collect();
        let distinct: BTreeSet<u32> =
            version.tables().flat_map(|t| &simulation.keys[&t.number]).copied().collect();
        let amplification = version.bytes() as f64 / distinct.len() as f64;
        assert!(amplification < 1.3, "space {amplification}, levels {sizes:?}");
        let rewritten = simulation.written as f64 / (flushes * 100) as f64;
        assert!(rewritten < 20.0, "every byte was written {rewritten} times, levels {sizes:?}");
    }
}
