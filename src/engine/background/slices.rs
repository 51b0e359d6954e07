//! Runs a compaction in slices of its key range, if the disk has too little room for its
//! [steps](crate::compaction::Steps), or its tables must not be clipped.
//!
//! Steps need room for a table of each run, and the reserve has room for one table. So such a compaction is
//! halved, again and again: the tables that span the middle are split there, one at a time. Each slice is
//! then an ordinary compaction of whole tables. That writes some data several times. Splitting at all borders
//! at once would make very many small tables. Each piece wastes about a block, so on a tiny disk the runs
//! that have become small are joined on the way.
//!
//! ```text
//!   L0   [a───────────────────z]        [a───────j] [k─────────z]
//!   L0     [c───────────────x]     ──►    [c─────j] [k───────x]     ──►  two compactions
//!   L6   [a──f][g────n][o─────z]        [a──f][g─j] [k─n][o────z]
//! ```

use crate::compaction::picker::{Compaction, InputRun, check};
use crate::compaction::{Choice, Cuts};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::FileMeta;
use crate::store::Core;
use std::sync::Arc;

/// What the pieces of one run may waste until the last of them is compacted.
const WASTE_A_RUN: u64 = 64 << 10;
/// Beside larger runs than this, that waste does not matter.
const MAX_JOINED: u64 = 1 << 20;

/// Each call of `run` leaves a valid version, so the work may stop anywhere.
pub(super) fn run_halves(
    core: &Core,
    keyspace: &KeyspaceState,
    mut compaction: Compaction,
    slice: u64,
    borders: &[Vec<u8>],
    run: &dyn Fn(Compaction) -> Result<()>,
) -> Result<()> {
    if compaction.inputs.is_empty() {
        return Ok(());
    }
    if compaction.bytes() <= slice || borders.is_empty() {
        return run(compaction);
    }
    if core.space().is_some_and(|space| space.spare < compaction.inputs.len() as u64 * WASTE_A_RUN) {
        join_small_runs(keyspace, &mut compaction.inputs, slice, run)?;
    }
    let middle = borders.len() / 2;
    let (mut lower, mut upper) = (Vec::new(), Vec::new());
    for mut input in std::mem::take(&mut compaction.inputs) {
        upper.push(split_off(keyspace, &mut input, &borders[middle], run)?);
        lower.push(input);
    }
    for (mut inputs, borders) in [(lower, &borders[..middle]), (upper, &borders[middle + 1..])] {
        inputs.retain(|input| !input.tables.is_empty());
        run_halves(core, keyspace, Compaction { inputs, ..compaction.clone() }, slice, borders, run)?;
    }
    Ok(())
}

/// Compacts neighbours among `inputs` that fit into one slice, into the oldest of their runs.
fn join_small_runs(
    keyspace: &KeyspaceState,
    inputs: &mut Vec<InputRun>,
    slice: u64,
    run: &dyn Fn(Compaction) -> Result<()>,
) -> Result<()> {
    let mut first = 0;
    while first < inputs.len() {
        let join = |last: usize| {
            Compaction::new(inputs[first..=last].to_vec(), (inputs[last].level, inputs[last].run), u64::MAX)
        };
        let fitting =
            (first + 1..inputs.len()).map(join).take_while(|join| join.bytes() <= slice.min(MAX_JOINED));
        if let Some(join) =
            fitting.filter(|join| check(&keyspace.version(), &Choice::Compact(join.clone())).is_ok()).last()
        {
            let start = join.tables().map(|table| table.smallest.clone()).min().unwrap_or_default();
            let end = join.tables().map(|table| table.end()).max().unwrap_or_default();
            // The list would keep the replaced tables on the disk.
            inputs.drain(first..first + join.inputs.len() - 1);
            inputs[first].tables.clear();
            run(join)?;
            inputs[first].tables = tables_between(keyspace, &inputs[first], &start, &end);
        }
        first += 1;
    }
    inputs.retain(|input| !input.tables.is_empty());
    Ok(())
}

/// The tables that the run of `input` has now from `start` to `end`.
fn tables_between(
    keyspace: &KeyspaceState,
    input: &InputRun,
    start: &[u8],
    end: &[u8],
) -> Vec<Arc<FileMeta>> {
    let version = keyspace.version();
    let runs = version.levels[input.level].runs.iter().filter(|run| run.id == input.run);
    runs.flat_map(|run| run.overlapping(Some(start), Some(end))).cloned().collect()
}

/// Takes the tables from `border` on out of `input`. A table that spans the border is rewritten in place
/// first.
fn split_off(
    keyspace: &KeyspaceState,
    input: &mut InputRun,
    border: &[u8],
    run: &dyn Fn(Compaction) -> Result<()>,
) -> Result<InputRun> {
    let count_below = |input: &InputRun| input.tables.partition_point(|table| table.ends_before(border));
    let at = count_below(input);
    let spanning = input.tables.get(at).filter(|table| table.smallest.as_slice() < border);
    let rewrite = spanning.and_then(|table| Choice::rewrite(&keyspace.version(), table.number));
    if let Some(Choice::Compact(rewrite)) = rewrite {
        let (start, end) = (input.tables[at].smallest.clone(), input.tables[at].end());
        input.tables.remove(at);
        let cuts = Cuts { borders: vec![border.to_vec()], hints: Vec::new() };
        run(Compaction { cuts, ..rewrite })?;
        let pieces = tables_between(keyspace, input, &start, &end);
        input.tables.splice(at..at, pieces);
    }
    let at = count_below(input);
    Ok(InputRun { tables: input.tables.split_off(at), ..*input })
}
