//! Runs the compaction that a picker chose. Moves and drops only edit the MANIFEST. Merges also read and write tables.

use super::collapse::{Collapse, Stripes};
use super::input::{InputMerger, MergeInput, RunReader};
use super::older::OlderTables;
use super::output::Outputs;
use super::picker::{Choice, InputRun, Merge, same_layout};
use super::split::Splitter;
use super::{Done, JobContext, Report};
use crate::entry::is_pointer;
use crate::manifest::{AddedFile, FileMeta, KeyspaceEdit};
use crate::{Error, Result};
use esker_table::{Fragments, Verify};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Runs the compaction `choice`. Does not install the result: the caller applies the edit.
///
/// # Errors
/// `Closed` if the context's stop flag was set. `Corruption` if the collector's factory rejects the output twice. Any error
/// of [`JobContext::between`], and of reading and writing tables. Everything written is then removed.
pub(crate) fn run(context: &JobContext<'_>, choice: &Choice) -> Result<Done> {
    match choice {
        Choice::Merge(merge) => match run_merge(context, merge, false) {
            // `check_collected` rejected the output. Bad memory may have caused this, so try once more.
            Err(Error::Corruption { path, what, .. }) if path == context.dir => {
                let done = run_merge(context, merge, true)?;
                Ok(Done { warning: Some(what), ..done })
            }
            done => done,
        },
        Choice::Drop { inputs } => Ok(replaced(context, inputs, Vec::new())),
        Choice::Move { inputs, to_level, to_run } => {
            let moved =
                |meta: &Arc<FileMeta>| AddedFile { level: *to_level, run: *to_run, meta: meta.clone() };
            Ok(replaced(context, inputs, choice.tables().map(moved).collect()))
        }
    }
}

/// The result of a job that replaces the tables of `inputs` by `added`. Its counters are zero.
fn replaced(context: &JobContext<'_>, inputs: &[InputRun], added: Vec<AddedFile>) -> Done {
    let removed = inputs.iter().flat_map(|i| i.tables.iter().map(|t| (i.level, t.number))).collect();
    let edit = KeyspaceEdit { id: context.keyspace, removed, added, ..KeyspaceEdit::default() };
    Done { edit, report: Report::default(), warning: None }
}

fn run_merge(context: &JobContext<'_>, merge: &Merge, is_repeated: bool) -> Result<Done> {
    let stripes = Stripes::new(&context.snapshots, context.visible);
    let tombstones = Arc::new(input_tombstones(context, merge, &stripes)?);
    let options = &context.options;
    let below = if context.is_fifo() {
        OlderTables::searched(merge.below.iter().map(Vec::as_slice), context.tables)
    } else {
        OlderTables::tables(&merge.below)
    };
    let has_pointers = merge.tables().any(|table| !table.pointers.is_empty());
    let values = has_pointers.then(|| context.old_values(merge.moves.clone())).transpose()?;
    let mut collapse = Collapse::new(stripes, tombstones, below)
        .with_values(values.as_ref())
        .with_hooks(options.filter.as_deref(), options.fold.as_deref())
        .for_job(context);
    collapse.level = merge.output_level;
    let splitter = Splitter::new(merge.grandparents.clone(), merge.table_bytes, merge.max_overlap_bytes);
    let kept = collapse.surviving_tombstones();
    let to = merge.output_level;
    let mut outputs = Outputs::new(context, to, Some(merge.output_run), splitter, kept)?
        .for_entries_that(|| merge.tables().any(|table| table.half_expired_at.is_some()))?
        .for_pointers_of(merge.tables(), values.as_ref())?
        .above(
            merge.below.iter().map(|run| run.iter().map(|table| crate::manifest::Totals::of(table)).sum()),
        );
    outputs.border = merge.border.as_deref();
    let mut merging = InputMerger::new(readers(context, merge, is_repeated)?);
    let mut blocks_copied = 0;
    let mut steps = 0u32;
    while let Some(top) = merging.top() {
        if has_pointers && is_pointer(top.trailer()) {
            // Its value may be moved, and that takes as long as many other steps.
            check_in(context, 0)?;
        } else if steps.is_multiple_of(64) {
            check_in(context, steps)?;
        }
        steps = steps.wrapping_add(1);
        if top.offered().is_none() {
            collapse.push(top.key(), top.trailer(), top.value(), &mut outputs)?;
            merging.advance()?;
        } else if copy_block(&merging, &mut collapse, &mut outputs)? {
            blocks_copied += 1;
            merging.skip_offered()?;
        } else {
            merging.open_offered()?;
        }
    }
    collapse.finish(&mut outputs)?;
    let (added, bytes_written) =
        outputs.finish_if(|written| check_collected(context, merge, written, is_repeated))?;
    let fate = collapse.fate();
    let report = Report { bytes_read: merge.bytes(), bytes_written, blocks_copied, fate };
    Ok(Done { report, ..replaced(context, &merge.inputs, added) })
}

/// Opens the input runs of a merge.
fn readers(context: &JobContext<'_>, merge: &Merge, is_repeated: bool) -> Result<Vec<RunReader>> {
    let (options, to) = (&context.options, merge.output_level);
    // A repeated merge verifies every block again. The first attempt trusted blocks that were verified earlier, and their memory
    // may have been corrupted since.
    let verify = if is_repeated { Verify::Always } else { Verify::FirstTouch };
    let unhooked = options.filter.is_none()
        && options.fold.is_none()
        && options.collector.is_none()
        && context.record.merge_operator.is_none();
    let reader = |input: &InputRun| {
        // Blocks do not record how old their entries are, or where they point. So a run with such entries is merged entry by entry.
        let is_plain = |t: &Arc<FileMeta>| {
            t.min_seqno > context.expired.horizon() && t.half_expired_at.is_none() && t.pointers.is_empty()
        };
        let offers = unhooked && same_layout(options, input.level, to) && input.tables.iter().all(is_plain);
        RunReader::new(context.tables, &input.tables, offers, verify)
    };
    merge.inputs.iter().map(reader).collect()
}

/// Lets the collector's factory compare the collected bytes of the input and output tables. Skipped if an input table
/// has none, if a hook has panicked, or if a filter, a time to live, expiries, range tombstones or the bounds of clipped tables may have removed entries.
///
/// # Errors
/// `Corruption` with the path of the store's directory, if the factory rejects the output.
fn check_collected(
    context: &JobContext<'_>,
    merge: &Merge,
    written: &[(String, Vec<u8>)],
    is_repeated: bool,
) -> Result<()> {
    let Some(factory) = &context.options.collector else { return Ok(()) };
    let removes = context.panics.any() || context.options.filter.is_some() || context.expired.horizon() > 0;
    if removes || merge.tables().any(|t| t.range_tombstones > 0 || t.clipped || t.half_expired_at.is_some()) {
        return Ok(());
    }
    let tables = merge.tables().map(|meta| context.tables.slot(meta).table().cloned());
    let tables = tables.collect::<Result<Vec<_>>>()?;
    let read: Option<Vec<&[u8]>> = tables.iter().map(|table| table.collected(factory.name())).collect();
    let Some(read) = read else { return Ok(()) };
    let written = written.iter().filter(|(name, _)| name == factory.name());
    let written: Vec<&[u8]> = written.map(|(_, bytes)| bytes.as_slice()).collect();
    let checked = context.panics.call("the collector", None, || factory.check(&read, &written, is_repeated));
    checked.unwrap_or(Ok(())).map_err(|what| {
        let numbers: Vec<u64> = merge.tables().map(|table| table.number).collect();
        let what = format!("a merge of the tables {numbers:?} gave a wrong result: {what}");
        Error::corruption(context.dir, 0, what)
    })
}

/// Returns the range tombstones of all inputs, except those that make no difference to any reader.
fn input_tombstones(context: &JobContext<'_>, merge: &Merge, stripes: &Stripes) -> Result<Fragments> {
    let mut all: Vec<Arc<Fragments>> = Vec::new();
    for meta in merge.tables().filter(|t| t.range_tombstones > 0) {
        all.extend(context.tables.slot(meta).table()?.fragments()?.cloned());
    }
    Ok(Fragments::seen_by(all.iter().flat_map(|fragments| fragments.ranges()), stripes.readers()))
}

/// Copies the offered block if all its entries survive unchanged and the output accepts it. Returns whether the
/// block was copied.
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

/// Fails if the merge should stop. Every 1024 steps, also calls [`JobContext::between`]. A step is an entry or a block.
pub(super) fn check_in(context: &JobContext<'_>, steps: u32) -> Result<()> {
    if context.stop.load(Ordering::Acquire) {
        return Err(Error::Closed);
    }
    context.between.filter(|_| steps.is_multiple_of(1024)).map_or(Ok(()), |between| between())
}
