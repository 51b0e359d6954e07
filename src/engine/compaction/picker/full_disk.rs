//! [`ForSpace`]: picks the compactions that are expected to free space on a full disk.
//!
//! A compaction *pays* if what it frees, less the inputs that somebody keeps on the disk, is a given share of
//! what it rewrites. So the work for space is bounded by the data that the program has deleted, replaced or
//! let expire.

use super::leveled::Leveled;
use super::stack::Stack;
use super::value_gc::ValueGc;
use super::{Choice, Pick, PickContext, Reason, by_age, clipped, entry_expiry, l0, tiered};
use crate::manifest::{FileMeta, Version};
use crate::options::CompactionStrategy;
use crate::space::DELETE_BYTES;
use std::sync::Arc;

/// See the head of this file.
pub(crate) struct ForSpace<'a> {
    pub(crate) version: &'a Version,
    pub(crate) context: &'a PickContext<'a>,
    /// The most bytes that are rewritten to free one.
    pub(crate) worth: u64,
    /// Whether the file of a table would stay after a compaction has replaced it.
    pub(crate) is_kept: &'a dyn Fn(&FileMeta) -> bool,
    /// Whether a table may be rewritten by itself.
    pub(crate) may_rewrite: &'a dyn Fn(&FileMeta) -> bool,
}

impl ForSpace<'_> {
    pub(crate) fn pick(&self) -> Option<Pick> {
        let can_run = |choice: &Choice| self.context.can_run(choice);
        // Values that an upper run hides would be moved in vain, so they come last.
        let clipped = clipped::pick(self.version, self.context).map(|pick| pick.choice);
        let choice = (clipped.filter(|choice| !choice.tables().any(|table| (self.is_kept)(table))))
            .or_else(|| self.compaction().filter(can_run))
            .or_else(|| self.rewrite())
            .or_else(|| self.move_values().filter(can_run))?;
        Some(Pick { choice, reason: Reason::FullDisk, score: 1.0 })
    }

    /// A compaction with older runs, or a step towards it.
    fn compaction(&self) -> Option<Choice> {
        let ForSpace { version, context, .. } = *self;
        if version.runs().count() <= 1 || self.is_fifo() {
            return None;
        }
        let pays = |tables: Vec<&Arc<FileMeta>>| {
            self.pays(
                &tables,
                tables.iter().map(|table| self.dead_below(table) + self.dead_in(table, true)).sum(),
            )
        };
        let Some(leveled) = Leveled::new(version, context) else {
            return pays(version.tables().collect()).then(|| tiered::everything(version, context))?;
        };
        let propose = |stack: &Stack| {
            let runs = version.levels[stack.level() + 1..].iter().flat_map(|level| &level.runs);
            let tables = stack.tables().chain(runs.flat_map(|run| stack.span.tables_in(run)));
            pays(tables.collect()).then(|| leveled.towards_last(stack))?
        };
        Some(l0::first_of_stacks(&leveled, Reason::FullDisk, 1.0, propose)?.choice)
    }

    fn rewrite(&self) -> Option<Choice> {
        let ForSpace { version, context, .. } = *self;
        let runs = by_age(version).rev().enumerate();
        let tables =
            runs.flat_map(|(above, (_, run))| run.tables.iter().map(move |table| (table, above == 0)));
        let paying = tables.filter(|&(table, is_oldest)| {
            (self.may_rewrite)(table) && self.pays(&[table], self.dead_in(table, is_oldest))
        });
        // A sample may miss a few long values that have expired. The table's own tally does not.
        let expired = entry_expiry::pick(version, context).map(|pick| pick.choice);
        let expired = expired.filter(|choice| !choice.tables().any(|table| (self.is_kept)(table)));
        let choices = paying.filter_map(|(table, _)| Choice::rewrite(version, table.number));
        expired.into_iter().chain(choices).find(|choice| context.can_run(choice))
    }

    fn move_values(&self) -> Option<Choice> {
        ValueGc::of(self.version, self.context)
            .empty(|values| values.dead() > values.live / self.worth && !(self.is_kept)(&values.meta))
    }

    fn is_fifo(&self) -> bool {
        matches!(self.context.options.compaction, CompactionStrategy::Fifo { .. })
    }

    fn pays(&self, tables: &[&Arc<FileMeta>], dead: u64) -> bool {
        let least = tables.iter().map(|table| table.size).sum::<u64>() / self.worth;
        // Links are looked up only if they can make a difference.
        let kept = tables.iter().filter(|table| (self.is_kept)(table)).map(|table| table.size_with_values());
        dead > least && dead - least > kept.sum()
    }

    /// The bytes of older tables that this one hides from every reader.
    fn dead_below(&self, table: &FileMeta) -> u64 {
        if !self.context.older_than_snapshots(table.max_seqno) {
            return 0;
        }
        let dead = (self.context.dead)(table);
        dead.hidden + dead.hidden_values + dead.covered
    }

    /// The bytes of a table that no reader needs. Its deletes count if the compaction reaches the bottom.
    fn dead_in(&self, table: &FileMeta, at_bottom: bool) -> u64 {
        let (context, dead) = (self.context, (self.context.dead)(table));
        let share =
            |part: u64, all: u64| (table.size_with_values() as f64 * part as f64 / all.max(1) as f64) as u64;
        let mut bytes = dead.expired;
        if context.has_expired(table) {
            let outlived = context.expired.horizon().min(table.max_seqno) + 1 - table.min_seqno;
            bytes += share(outlived, table.max_seqno + 1 - table.min_seqno);
        }
        if !context.older_than_snapshots(table.max_seqno) || self.is_fifo() {
            return bytes;
        }
        bytes += share(dead.shadowed, table.entries);
        if at_bottom {
            // A fold may keep deletes.
            let deletes = match context.options.fold {
                Some(_) if context.snapshots.is_empty() => dead.ended,
                Some(_) => 0,
                None => table.deletes + table.range_tombstones,
            };
            bytes +=
                dead.covered_own + (deletes * (table.largest.len() as u64 + DELETE_BYTES)).min(table.size);
        }
        bytes
    }
}
