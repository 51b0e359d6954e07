//! [`Subcompaction`]: one key range of a compaction, which one thread rewrites.

use super::collapse::{Collapse, Stripes};
use super::input::{InputMerger, MergeInput, RunReader};
use super::layout::has_blocks_of;
use super::older::OlderTables;
use super::output::{Outputs, Written};
use super::picker::{Compaction, InputRun};
use super::split::Splitter;
use super::{JobContext, Report};
use crate::entry::is_pointer;
use crate::manifest::{FileMeta, Totals};
use crate::value_tables::OldValues;
use crate::{Error, Result};
use esker_table::Fragments;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A compaction checks in after this many items. An item is an entry or a block.
const ITEMS_A_CHECK: u32 = 64;

/// A compaction takes about this many samples of its keys.
const SAMPLES: u64 = 64;

/// The keys of a compaction from `start` (inclusive) to `end` (exclusive).
pub(super) struct Subcompaction<'a> {
    pub(super) context: &'a JobContext<'a>,
    pub(super) compaction: &'a Compaction,
    /// Those of the whole compaction.
    pub(super) tombstones: &'a Fragments,
    pub(super) start: &'a [u8],
    pub(super) end: Option<&'a [u8]>,
    /// The values that the inputs point to.
    pub(super) values: Option<&'a OldValues>,
}

/// The result of a subcompaction.
pub(super) struct Outcome<'a> {
    pub(super) written: Written<'a>,
    /// Has no bytes.
    pub(super) report: Report,
    /// Keys at even distances.
    pub(super) samples: Vec<Vec<u8>>,
}

impl<'a> Subcompaction<'a> {
    pub(super) fn run(&self) -> Result<Outcome<'a>> {
        let Subcompaction { context, compaction, values, .. } = *self;
        let (stripes, (below, sizes_below)) =
            (Stripes::new(&context.snapshots, context.visible), self.below()?);
        let tombstones = Arc::new(self.tombstones.clip(Some(self.start), self.end));
        let mut collapse = Collapse::new(stripes, tombstones, below)
            .with_values(values)
            .with_hooks(context.options.filter.as_deref(), context.options.fold.as_deref())
            .for_job(context);
        collapse.level = compaction.output_level;
        let (splitter, kept) =
            (Splitter::new(&compaction.cuts, compaction.table_bytes), collapse.surviving_tombstones());
        let mut outputs =
            Outputs::new(context, compaction.output_level, Some(compaction.output_run), splitter, kept)?
                .for_entries_that(|| compaction.tables().any(|table| table.half_expired_at.is_some()))?
                .for_pointers_of(compaction.tables(), values)?
                .above(sizes_below.into_iter());
        if compaction.end.is_some() {
            outputs.mark_clipping(compaction.tables().map(|table| table.number));
        }
        let (report, samples) = self.pass_on(&mut collapse, &mut outputs)?;
        Ok(Outcome { written: outputs.finish_subcompaction()?, report, samples })
    }

    /// The older runs, and their sizes. Other compactions may rearrange them meanwhile, but add no key to
    /// them.
    fn below(&self) -> Result<(OlderTables, Vec<Totals>)> {
        let version = self.context.set.version(self.context.keyspace)?;
        let below = self.compaction.below(&version);
        let tables = below.iter().map(|(run, indexes)| &run.tables[indexes.clone()]);
        let older = if self.context.is_fifo() {
            OlderTables::searched(tables, self.context.tables)
        } else {
            OlderTables::tables(tables)
        };
        Ok((older, below.into_iter().map(|(run, indexes)| run.tables.totals_of(indexes)).collect()))
    }

    /// Passes all entries through `collapse`. Returns the counters and the samples.
    fn pass_on(
        &self,
        collapse: &mut Collapse<'_>,
        outputs: &mut Outputs<'_>,
    ) -> Result<(Report, Vec<Vec<u8>>)> {
        let mut merging = InputMerger::new(self.readers()?);
        let spacing = self.compaction.tables().map(|table| table.entries).sum::<u64>() / SAMPLES;
        let (mut samples, mut blocks_copied, mut items, mut paid) = (Vec::new(), 0, 0u32, 0);
        while let Some(top) = merging.top()
            && self.has(top.key())
        {
            // The value of a pointer may be moved, and that takes as long as many other items.
            let is_long = self.values.is_some() && is_pointer(top.trailer());
            if is_long || items.is_multiple_of(ITEMS_A_CHECK) {
                check_in(self.context, if is_long { 0 } else { items })?;
                self.keep_rate(outputs, &mut paid)?;
                if collapse.fate().read >= samples.len() as u64 * spacing {
                    samples.push(top.key().to_vec());
                }
            }
            items = items.wrapping_add(1);
            match top.offered().map(|(block, _)| self.has(&block.last_key)) {
                None => {
                    collapse.push(top.key(), top.trailer(), top.value(), outputs)?;
                    merging.advance()?;
                }
                Some(true) if copy_block(&merging, collapse, outputs)? => {
                    blocks_copied += 1;
                    merging.skip_offered()?;
                }
                Some(_) => merging.open_offered()?,
            }
        }
        collapse.finish(outputs)?;
        self.keep_rate(outputs, &mut paid)?;
        Ok((Report { blocks_copied, fate: collapse.fate(), ..Report::default() }, samples))
    }

    #[inline]
    fn has(&self, user_key: &[u8]) -> bool {
        self.end.is_none_or(|end| user_key < end)
    }

    /// Waits until the rate limit allows the bytes that were written beyond `paid`.
    fn keep_rate(&self, outputs: &Outputs<'_>, paid: &mut u64) -> Result<()> {
        let Some((rate, is_urgent)) = &self.context.rate else { return Ok(()) };
        let written = outputs.bytes_written();
        rate.wait_for(written - std::mem::replace(paid, written), is_urgent, || check_in(self.context, 0))
    }

    /// Opens the input runs.
    fn readers(&self) -> Result<Vec<RunReader>> {
        let Subcompaction { context, compaction, .. } = *self;
        let (options, to) = (&context.options, compaction.output_level);
        let unhooked = options.filter.is_none()
            && options.fold.is_none()
            && options.collector.is_none()
            && context.record.merge_operator.is_none();
        let reader = |input: &InputRun| {
            // Blocks do not record how old their entries are, or where they point. So a run with such entries
            // is compacted entry by entry.
            let is_plain = |t: &Arc<FileMeta>| {
                t.min_seqno > context.expired.horizon()
                    && t.half_expired_at.is_none()
                    && t.pointers.is_empty()
            };
            let fits =
                |t| context.tables.slot(t).table().is_ok_and(|table| has_blocks_of(&table, options, to));
            let offers = unhooked && input.tables.iter().all(|t| is_plain(t) && fits(t));
            RunReader::new(context.tables, &input.tables, self.start, offers)
        };
        compaction.inputs.iter().map(reader).collect()
    }
}

/// Copies the offered block if all its entries survive unchanged and the output accepts it. Returns whether
/// the block was copied.
fn copy_block(
    merging: &InputMerger<RunReader>,
    collapse: &mut Collapse<'_>,
    outputs: &mut Outputs<'_>,
) -> Result<bool> {
    let Some((block, format)) = merging.offered() else { return Ok(false) };
    let only_single_puts = block.counts.deletes == 0 && block.counts.user_keys == block.counts.entries;
    if !outputs.takes_blocks_of(format)
        || !only_single_puts
        || !collapse.passes(&block.first_key, &block.last_key)
    {
        return Ok(false);
    }
    collapse.finish_key(outputs)?;
    if !outputs.block(block)? {
        return Ok(false);
    }
    collapse.passed(&block.last_key, block.last_trailer, block.counts.entries);
    Ok(true)
}

/// Fails if the compaction should stop. Every [`ITEMS_A_CHECK`] items, also calls [`JobContext::between`].
pub(super) fn check_in(context: &JobContext<'_>, items: u32) -> Result<()> {
    if context.stop.load(Ordering::Acquire) {
        return Err(Error::Closed);
    }
    match context.between {
        Some(between) if items.is_multiple_of(ITEMS_A_CHECK) => between(),
        _ => Ok(()),
    }
}
