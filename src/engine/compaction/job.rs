//! Runs what a picker chose. Moves and drops only edit the MANIFEST. A compaction is divided into
//! [subcompactions](Subcompaction) by key, one for each of its threads. One edit installs the tables of all
//! subcompactions. The compaction may be one [step](super::steps) of a larger one.

use super::borders::subcompaction_borders;
use super::collapse::Stripes;
use super::dead_space::share_found;
use super::picker::{Choice, Compaction};
use super::subcompaction::{Outcome, Subcompaction};
use super::{Done, JobContext, Report};
use crate::manifest::AddedFile;
use crate::workers::side_by_side;
use crate::{Error, Result};
use esker_table::Fragments;
use std::sync::Arc;

/// The end of one attempt at a compaction.
enum Attempt {
    Accepted(Vec<AddedFile>, Report),
    /// The collector's factory rejected the output, for this reason. The output is removed.
    Rejected(String),
}

/// Runs `choice`. Does not install the result: the caller applies the edit.
///
/// # Errors
/// `Closed` if the context's stop flag was set. `Corruption` if the collector's factory rejects the output
/// twice. Any error of [`JobContext::between`], and of reading and writing tables. Everything written is then
/// removed.
pub(crate) fn run(context: &JobContext<'_>, choice: &Choice) -> Result<Done> {
    let (mut written, mut report, mut warning) = (Vec::new(), Report::default(), None);
    if let Choice::Compact(compaction) = choice {
        let mut attempt = run_compaction(context, compaction, false)?;
        if let Attempt::Rejected(reason) = attempt {
            // Bad memory may have caused this, so try once more.
            warning = Some(reason);
            attempt = run_compaction(context, compaction, true)?;
        }
        (written, report) = match attempt {
            Attempt::Accepted(written, report) => (written, report),
            Attempt::Rejected(reason) => return Err(Error::corruption(context.dir, 0, reason)),
        };
    }
    let edit = choice.edit(context.keyspace, written.clone());
    let outputs = if let Choice::Move { .. } = choice { edit.added.clone() } else { written };
    Ok(Done { edit, outputs, report, warning })
}

fn run_compaction(context: &JobContext<'_>, compaction: &Compaction, is_repeated: bool) -> Result<Attempt> {
    let tombstones =
        &input_tombstones(context, compaction, &Stripes::new(&context.snapshots, context.visible))?;
    let has_pointers = compaction.tables().any(|table| !table.pointers.is_empty());
    let values = has_pointers.then(|| context.old_values(compaction)).transpose()?;
    // A step has the size for its threads.
    let most = if compaction.end.is_some() { usize::MAX } else { compaction.max_subcompactions() };
    let borders = subcompaction_borders(context.tables, compaction, context.threads.min(most));
    let subcompaction = |index: usize| Subcompaction {
        context,
        compaction,
        tombstones,
        start: borders[..index].last().unwrap_or(&compaction.start),
        end: borders.get(index).or(compaction.end.as_ref()).map(Vec::as_slice),
        values: values.as_ref(),
    };
    let subcompactions: Vec<_> = (0..=borders.len()).map(subcompaction).collect();
    let (mut files, mut collected, mut all_samples) = (context.new_files(), Vec::new(), Vec::new());
    let mut all = Report::default();
    for Outcome { written, report, samples } in
        side_by_side(context.env.background(), "esker-compact", &subcompactions, Subcompaction::run)?
    {
        files.append(written.files);
        collected.extend(written.collected);
        all_samples.extend(samples);
        all.add(&report);
    }
    if let Some(reason) = reason_to_reject(context, compaction, &collected, is_repeated)? {
        return Ok(Attempt::Rejected(reason));
    }
    let (added, bytes_written) = files.hand_over_durably()?;
    let overwrites = overwrites(context, compaction, &all_samples);
    let passed = compaction.passed_by(&added);
    let (bytes_read, bytes_out_of_l0) = (passed.bytes(), Choice::Compact(passed).bytes_out_of_l0());
    Ok(Attempt::Accepted(added, Report { bytes_read, bytes_out_of_l0, bytes_written, overwrites, ..all }))
}

/// The share of `samples` that older runs have too. `None` unless the compaction takes new entries from L0
/// and leaves older ones below them.
fn overwrites(context: &JobContext<'_>, compaction: &Compaction, samples: &[Vec<u8>]) -> Option<f64> {
    let version = context.set.version(context.keyspace).ok()?;
    let below = compaction.below(&version);
    if compaction.inputs.first()?.level > 0
        || compaction.output_level == 0
        || below.is_empty()
        || samples.is_empty()
    {
        return None;
    }
    Some(share_found(samples, &Vec::from_iter(below.iter().map(|(run, _)| *run)), context.tables))
}

/// Lets the collector's factory compare the collected bytes of the input and output tables. Skipped if an
/// input table has none, if a hook has panicked, or if a filter, a time to live, expiries, range tombstones
/// or the bounds of clipped tables may have removed entries.
///
/// Returns `None` unless the factory rejects the output.
fn reason_to_reject(
    context: &JobContext<'_>,
    compaction: &Compaction,
    written: &[(String, Vec<u8>)],
    is_repeated: bool,
) -> Result<Option<String>> {
    let Some(factory) = &context.options.collector else { return Ok(None) };
    let removes = context.panics.any() || context.options.filter.is_some() || context.expired.horizon() > 0;
    if removes
        || compaction.tables().any(|t| t.range_tombstones > 0 || t.clipped || t.half_expired_at.is_some())
    {
        return Ok(None);
    }
    let collected =
        |meta| Ok(context.tables.slot(meta).table()?.collected(factory.name()).map(<[u8]>::to_vec));
    let Some(read) = compaction.tables().map(collected).collect::<Result<Option<Vec<_>>>>()? else {
        return Ok(None);
    };
    let read: Vec<&[u8]> = read.iter().map(Vec::as_slice).collect();
    let written = written.iter().filter(|(name, _)| name == factory.name());
    let written: Vec<&[u8]> = written.map(|(_, bytes)| bytes.as_slice()).collect();
    let checked = context.panics.call("the collector", None, || factory.check(&read, &written, is_repeated));
    let Some(Err(what)) = checked else { return Ok(None) };
    let numbers: Vec<u64> = compaction.tables().map(|table| table.number).collect();
    Ok(Some(format!("a compaction of the tables {numbers:?} gave a wrong result: {what}")))
}

/// Returns the range tombstones of all inputs, except those that make no difference to any reader.
fn input_tombstones(
    context: &JobContext<'_>,
    compaction: &Compaction,
    stripes: &Stripes,
) -> Result<Fragments> {
    let mut all: Vec<Arc<Fragments>> = Vec::new();
    for meta in compaction.tables().filter(|t| t.range_tombstones > 0) {
        all.extend(context.tables.slot(meta).table()?.fragments()?.cloned());
    }
    Ok(Fragments::seen_by(all.iter().flat_map(|fragments| fragments.ranges()), stripes.readers()))
}
