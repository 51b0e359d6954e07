//! [`Compaction`]: the tables that are rewritten, and where the new ones go.

use super::{InputRun, TableSpan, by_age, is_older};
use crate::compaction::Cuts;
use crate::manifest::{AddedFile, FileMeta, KeyspaceEdit, KeyspaceId, SortedRun, Version};
use crate::value_tables::Moves;
use std::ops::Range;
use std::sync::Arc;

/// A compaction that rewrites tables into new ones.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    /// Newest first.
    pub(crate) inputs: Vec<InputRun>,
    pub(crate) output_level: usize,
    /// The run that the output tables join or form.
    pub(crate) output_run: u64,
    /// The target size of an output table.
    pub(crate) table_bytes: u64,
    pub(crate) cuts: Cuts,
    pub(crate) moves: Moves,
    /// A [step](crate::compaction::Steps) compacts only the keys from `start` up to `end` (exclusive). No
    /// entry before `start` survives.
    pub(crate) start: Vec<u8>,
    pub(crate) end: Option<Vec<u8>>,
}

impl Compaction {
    /// A compaction of `inputs` into a level and a run.
    pub(crate) fn new(
        inputs: Vec<InputRun>,
        (output_level, output_run): (usize, u64),
        table_bytes: u64,
    ) -> Compaction {
        Compaction {
            inputs,
            output_level,
            output_run,
            table_bytes,
            cuts: Cuts::default(),
            moves: Moves::default(),
            start: Vec::new(),
            end: None,
        }
    }

    /// The step that compacts the keys before `end`.
    pub(in crate::compaction) fn before(&self, end: &[u8]) -> Compaction {
        let mut step = Compaction { end: Some(end.to_vec()), ..self.clone() };
        step.change_inputs(|table| (*table.smallest < *end).then(|| table.clone()));
        step
    }

    /// Leaves out the keys before `start`.
    pub(in crate::compaction) fn clip(&mut self, start: &[u8]) {
        self.change_inputs(|table| table.clipped_at(start));
    }

    fn change_inputs(&mut self, change: impl Fn(&Arc<FileMeta>) -> Option<Arc<FileMeta>>) {
        for input in &mut self.inputs {
            input.tables = input.tables.iter().filter_map(&change).collect();
        }
        self.inputs.retain(|input| !input.tables.is_empty());
    }

    /// The key at which the `outputs` of a step clip its inputs, if there are any. That is their own end and
    /// not the step's, so that a repair can tell it from them.
    pub(in crate::compaction) fn reached_by(outputs: &[AddedFile]) -> Option<Vec<u8>> {
        outputs.iter().filter(|file| !file.meta.is_value_table()).map(|file| file.meta.end()).max()
    }

    /// The inputs that these `outputs` replace whole.
    pub(in crate::compaction) fn passed_by(&self, outputs: &[AddedFile]) -> Compaction {
        let (mut passed, reached) = (self.clone(), Compaction::reached_by(outputs).unwrap_or_default());
        if self.end.is_some() {
            passed.change_inputs(|table| table.ends_before(&reached).then(|| table.clone()));
        }
        passed
    }

    pub(super) fn edit_of_step(&self, id: KeyspaceId, written: Vec<AddedFile>) -> KeyspaceEdit {
        let reached = Compaction::reached_by(&written).unwrap_or_default();
        let mut edit = KeyspaceEdit { id, added: written, ..KeyspaceEdit::default() };
        for &InputRun { level, run, ref tables } in &self.inputs {
            for table in tables.iter().filter(|table| table.smallest < reached) {
                edit.removed.push((level, table.number));
                edit.added.extend(table.clipped_at(&reached).map(|meta| AddedFile { level, run, meta }));
            }
        }
        edit
    }

    /// The runs of `version` that are older than the inputs, each with the indexes of the tables that overlap
    /// them. The compaction must keep a delete if one of these tables may hold its key.
    pub(crate) fn below<'v>(&self, version: &'v Version) -> Vec<(&'v SortedRun, Range<usize>)> {
        let (Some(oldest), Some(span)) = (self.inputs.last(), TableSpan::of_inputs(&self.inputs)) else {
            return Vec::new();
        };
        by_age(version)
            .filter(|(level, run)| is_older((*level, run.id), (oldest.level, oldest.run)))
            .map(|(_, run)| (run, run.indexes_in(&span.start, &span.end)))
            .filter(|(_, indexes)| !indexes.is_empty())
            .collect()
    }

    /// The most threads that the compaction can keep busy. Each should write at least two tables.
    pub(crate) fn max_subcompactions(&self) -> usize {
        (self.bytes() / self.table_bytes / 2).max(1) as usize
    }

    /// All input tables.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.inputs.iter().flat_map(|r| &r.tables)
    }

    /// The number of bytes to read.
    pub(crate) fn bytes(&self) -> u64 {
        self.inputs.iter().map(InputRun::bytes).sum()
    }

    /// The most bytes that it moves out of value tables.
    pub(crate) fn moved_bytes(&self) -> u64 {
        let shares = self.tables().flat_map(|table| table.pointers.shares());
        shares.filter(|(number, _)| self.moves.out_of.contains(number)).map(|(_, bytes)| bytes).sum()
    }
}
