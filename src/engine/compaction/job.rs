//! Runs the compaction that a picker chose. Moves and drops only edit the MANIFEST. A merge is divided into [parts](Part) by key, one
//! for each of its threads. One edit installs the tables of all parts.

use super::borders::part_borders;
use super::collapse::Stripes;
use super::dead_space::share_found;
use super::part::{Merged, Part};
use super::picker::{Choice, Merge};
use super::{Done, JobContext, Report};
use crate::manifest::AddedFile;
use crate::workers::side_by_side;
use crate::{Error, Result};
use esker_table::{Fragments, Verify};
use std::sync::Arc;

/// Runs the compaction `choice`. Does not install the result: the caller applies the edit.
///
/// # Errors
/// `Closed` if the context's stop flag was set. `Corruption` if the collector's factory rejects the output twice. Any error
/// of [`JobContext::between`], and of reading and writing tables. Everything written is then removed.
pub(crate) fn run(context: &JobContext<'_>, choice: &Choice) -> Result<Done> {
    let (mut written, mut report, mut warning) = (Vec::new(), Report::default(), None);
    if let Choice::Merge(merge) = choice {
        (written, report) = match run_merge(context, merge, false) {
            // `check_collected` rejected the output. Bad memory may have caused this, so try once more.
            Err(Error::Corruption { path, what, .. }) if path == context.dir => {
                warning = Some(what);
                run_merge(context, merge, true)?
            }
            done => done?,
        };
    }
    Ok(Done { edit: choice.edit(context.keyspace, written), report, warning })
}

fn run_merge(context: &JobContext<'_>, merge: &Merge, is_repeated: bool) -> Result<(Vec<AddedFile>, Report)> {
    let tombstones = &input_tombstones(context, merge, &Stripes::new(&context.snapshots, context.visible))?;
    let has_pointers = merge.tables().any(|table| !table.pointers.is_empty());
    let values = has_pointers.then(|| context.old_values(merge)).transpose()?;
    // A repeated merge verifies every block again. The first attempt trusted blocks that were verified earlier, and their memory
    // may have been corrupted since.
    let verify = if is_repeated { Verify::Always } else { Verify::FirstTouch };
    let borders = part_borders(context.tables, merge, context.threads.min(merge.most_parts()));
    let part = |index: usize| Part {
        context,
        merge,
        tombstones,
        verify,
        start: borders[..index].last().map_or(&[], Vec::as_slice),
        end: borders.get(index).map(Vec::as_slice),
        values: values.as_ref(),
    };
    let parts: Vec<_> = (0..=borders.len()).map(part).collect();
    let (mut files, mut collected, mut all_samples) = (context.new_files(), Vec::new(), Vec::new());
    let mut all = Report { bytes_read: merge.bytes(), ..Report::default() };
    for Merged { written, report, samples } in
        side_by_side(context.env.background(), "esker-merge", &parts, Part::run)?
    {
        files.append(written.files);
        collected.extend(written.collected);
        all_samples.extend(samples);
        all.blocks_copied += report.blocks_copied;
        all.fate.read += report.fate.read;
        all.fate.expired += report.fate.expired;
    }
    check_collected(context, merge, &collected, is_repeated)?;
    let (added, bytes_written) = files.hand_over_durably()?;
    Ok((added, Report { bytes_written, overwrites: overwrites(context, merge, &all_samples), ..all }))
}

/// The share of `samples` that older runs have too. `None` unless the merge takes new entries from L0 and leaves older ones below them.
fn overwrites(context: &JobContext<'_>, merge: &Merge, samples: &[Vec<u8>]) -> Option<f64> {
    let version = context.set.version(context.keyspace).ok()?;
    let below = merge.below(&version);
    if merge.inputs.first()?.level > 0 || merge.output_level == 0 || below.is_empty() || samples.is_empty() {
        return None;
    }
    Some(share_found(samples, &Vec::from_iter(below.iter().map(|(run, _)| *run)), context.tables))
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
    let collected =
        |meta| Ok(context.tables.slot(meta).table()?.collected(factory.name()).map(<[u8]>::to_vec));
    let Some(read) = merge.tables().map(collected).collect::<Result<Option<Vec<_>>>>()? else {
        return Ok(());
    };
    let read: Vec<&[u8]> = read.iter().map(Vec::as_slice).collect();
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
