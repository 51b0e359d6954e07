//! Frees the space of long values that were overwritten or deleted.
//!
//! A value is *dead* once a compaction has dropped its pointer. A value table without live values goes by
//! itself. From the others, compactions move the live values to new value tables:
//!
//! - If the dead bytes exceed their limit, the value tables with the highest share of them are the *victims*.
//!   Every compaction empties them as far as its inputs point into them. If no compaction is due, a table is
//!   rewritten for that alone.
//! - If the keyspace no longer keeps values apart, all value tables become victims, pass by pass.
//! - Without victims, every compaction takes the values out of *thin* value tables, of which each table needs
//!   only little. That bounds the number of files, and of the records that say which table points into which.
//!
//! Tables of pointers are small, so their compactions cost little, and their sizes say nothing about what
//! they hide. So runs are also compacted early if that may find many dead values.

use super::leveled::Leveled;
use super::stack::Stack;
use super::{Choice, InputRun, Pick, PickContext, Reason, l0, tiered};
use crate::manifest::{Totals, ValueTable, Version};
use crate::options::CompactionStrategy;
use crate::sorted::sort_by;
use crate::value_tables::{Moves, VALUE_TABLE_BYTES};
use std::collections::BTreeSet;

/// The limit for dead bytes, as a share of all other bytes of the keyspace. Under random overwrites, about
/// one byte is moved for every two that are written.
const WHILE_WRITTEN: f64 = 0.75;

/// The same when nobody writes, or the disk is full.
const AT_REST: f64 = 0.125;

/// Victims are taken until the dead bytes would be down to this share of their limit, so that a pass over the
/// tables pays for several.
const GOAL: f64 = 0.75;

/// The victims of one pass are at most 1/`PASS` of the keyspace, and of the free space. Their live values are
/// on disk twice until the pass ends.
const PASS: u64 = 8;

/// A value table is thin if the tables that point into it need, on average, less than 1/`THIN` of the size of
/// a table.
const THIN: u64 = 32;

/// Among more value tables than this, all that are smaller than a table are thin too. A process can map only
/// so many files.
const MANY: usize = 4096;

/// The value tables of a version.
pub(super) struct ValueGc<'a> {
    version: &'a Version,
    context: &'a PickContext<'a>,
    /// The bytes that are free on the disk.
    free: u64,
}

impl<'a> ValueGc<'a> {
    pub(super) fn of(version: &'a Version, context: &'a PickContext<'a>) -> ValueGc<'a> {
        ValueGc { version, context, free: (context.free_bytes)() }
    }

    /// Returns `due`, the pick for other reasons, or else a more urgent one. A compaction gets its moves.
    pub(super) fn pick(&self, due: Option<Pick>) -> Option<Pick> {
        let dead = self.version.dead_bytes() as f64;
        let live = (self.version.bytes() as f64 - dead).max(1.0);
        let is_sparing = self.context.is_idle || self.context.is_disk_full;
        // Dead values get at most half of the space that the live data leaves.
        let affordable = ((dead + self.free as f64) / 2.0).clamp(live * AT_REST, live * WHILE_WRITTEN);
        let limit = if is_sparing { live * AT_REST } else { affordable };
        let victims = if dead > limit {
            self.worst(|values| values.dead() > 0, (dead - limit * GOAL) as u64)
        } else if self.context.options.keeps_values_apart() || self.context.is_disk_full {
            Vec::new()
        } else {
            self.worst(|_| true, u64::MAX)
        };
        let score = if victims.is_empty() { 0.3 } else { (dead / (live * WHILE_WRITTEN)).max(0.3) };
        let own = || {
            // Values that an upper run hides would be moved in vain.
            self.uncover(!victims.is_empty(), score)
                .or_else(|| Some(Pick { choice: self.rewrite(&victims)?, reason: Reason::ValueGc, score }))
                .filter(|pick| self.context.can_start(pick))
        };
        let pick = if due.as_ref().is_some_and(|due| due.score >= score) { due } else { own().or(due) }?;
        // Moving a thin table's values frees nothing, needs room, and would use up what a compaction may move
        // of the victims.
        let pointed: BTreeSet<u64> = pick.choice.tables().flat_map(|table| table.pointers.tables()).collect();
        let thin =
            self.readable().filter(|values| pointed.contains(&values.meta.number) && self.is_thin(values));
        let mut moved = 0;
        let thin = thin.take_while(|values| {
            moved += values.live;
            victims.is_empty() && moved <= self.movable()
        });
        let out_of = thin.map(|values| values.meta.number).chain(victims.iter().copied()).collect();
        let choice = pick.choice.clone().with_moves(Moves { out_of, ..Moves::default() });
        Some(if self.context.is_possible(&choice) { Pick { choice, ..pick } } else { pick })
    }

    /// Returns the next rewrite that it takes to empty all value tables that are `wanted`.
    pub(super) fn empty(&self, wanted: impl Fn(&ValueTable) -> bool) -> Option<Choice> {
        self.rewrite(&self.worst(wanted, u64::MAX))
    }

    /// How many bytes of values may be on the disk twice.
    fn movable(&self) -> u64 {
        if self.context.is_disk_full { 0 } else { self.free / PASS }
    }

    fn readable(&self) -> impl Iterator<Item = &'a ValueTable> {
        self.version.values.values().filter(|values| !(self.context.is_unreadable)(&values.meta))
    }

    fn is_thin(&self, values: &ValueTable) -> bool {
        // A full value table must not be thin, or its values would be moved for ever.
        let table_bytes = self.context.options.compaction.table_bytes().min(VALUE_TABLE_BYTES / 2);
        values.live / values.users < table_bytes / THIN
            || (self.version.values.len() > MANY && values.live < table_bytes)
    }

    /// Returns the victims of a pass among the value tables that are `wanted`, worst first. They need not
    /// free more than `enough` bytes. Moving values only makes victims worse, so a pass that has begun goes
    /// on with them.
    fn worst(&self, wanted: impl Fn(&ValueTable) -> bool, enough: u64) -> Vec<u64> {
        // A value table is not freed if one of its users cannot be rewritten.
        let damaged: Vec<_> =
            self.version.tables().filter(|table| (self.context.is_unreadable)(table)).collect();
        let is_stuck =
            |values: &ValueTable| damaged.iter().any(|table| table.pointers.has(values.meta.number));
        let mut all: Vec<_> = self.readable().filter(|values| wanted(values) && !is_stuck(values)).collect();
        let live_share =
            |values: &ValueTable| values.live as f64 / (values.live as f64 + values.dead() as f64);
        sort_by(&mut all, |a, b| live_share(a).total_cmp(&live_share(b)));
        let most = self.movable().min(self.version.bytes() / PASS);
        let (mut freed, mut size) = (0, 0);
        let victims = all.into_iter().take_while(|values| {
            let is_taken = size == 0 || (freed < enough && size < most);
            (freed, size) = (freed + values.dead(), size + values.meta.size);
            is_taken
        });
        victims.map(|values| values.meta.number).collect()
    }

    fn rewrite(&self, victims: &[u64]) -> Option<Choice> {
        let moves = Moves { out_of: victims.iter().copied().collect(), ..Moves::default() };
        Choice::moving_out_of(self.version, *victims.first()?, moves, &self.context.options.compaction)
    }

    /// Returns a compaction that may find many dead values for what it costs, or a step on the way to one.
    fn uncover(&self, has_victims: bool, score: f64) -> Option<Pick> {
        let (version, context, reason) = (self.version, self.context, Reason::ValueGc);
        if let Some(leveled) = Leveled::new(version, context) {
            let is_time = context.is_idle || has_victims || l0::score(&leveled) >= 1.0;
            let propose = |stack: &Stack| {
                self.pays(stack, stack.below(version)).then(|| leveled.towards_last(stack))?
            };
            return is_time.then(|| l0::first_of_stacks(&leveled, reason, score, propose))?;
        }
        if !context.is_idle || matches!(context.options.compaction, CompactionStrategy::Fifo { .. }) {
            return None;
        }
        let choice = tiered::everything(version, context).filter(|choice| context.can_run(choice))?;
        self.pays(&Stack::new(choice.inputs().to_vec())?, Totals::default()).then_some(Pick {
            choice,
            reason,
            score,
        })
    }

    /// Compares the values that the compaction of a stack with the tables `below` it may drop with the bytes
    /// that it rewrites. Assumes that each entry hides an average older one, unless more is known.
    fn pays(&self, stack: &Stack, below: Totals) -> bool {
        let sum = |runs: &[InputRun]| {
            runs.iter().flat_map(|run| &run.tables).map(|table| Totals::of(table)).sum::<Totals>()
        };
        let newer = &stack.inputs[..stack.depth() - usize::from(below.bytes == 0)];
        let older = sum(&stack.inputs[1..]) + below;
        let share = (sum(newer).entries as f64 / older.entries.max(1) as f64).min(1.0);
        let known: u64 = newer
            .iter()
            .flat_map(|run| &run.tables)
            .map(|table| (self.context.dead)(table).hidden_values)
            .sum();
        let hidden = (older.pointed_bytes as f64 * share).max(known.min(older.pointed_bytes) as f64);
        hidden >= (stack.totals.bytes + below.bytes) as f64 * if self.context.is_idle { 0.125 } else { 4.0 }
    }
}
