//! [`Stack`]: tables of one level that overlap each other, and no other table of that level. A stack is the
//! unit of a leveled compaction.
//!
//! ```text
//!   run 2    [a───f]             [p──z]
//!   run 1    [b───f]   [g───n]   [o──y]
//!   run 0    [a──e]    [h───m]   [o──z]
//!            depth 3   depth 2   depth 3
//! ```

use super::{InputRun, TableSpan};
use crate::manifest::{FileMeta, Totals, Version};
use crate::sorted::{sort_by, sort_by_key};
use std::sync::Arc;

/// See the head of this file. A compaction grows a stack by [adding](Stack::with) what lies below it.
#[derive(Clone, Debug)]
pub(super) struct Stack {
    /// Newest first, never empty.
    pub(super) inputs: Vec<InputRun>,
    pub(super) span: TableSpan,
    pub(super) totals: Totals,
}

impl Stack {
    /// `None` if there are no tables.
    pub(super) fn new(inputs: Vec<InputRun>) -> Option<Stack> {
        let totals = inputs.iter().flat_map(|input| &input.tables).map(|table| Totals::of(table)).sum();
        Some(Stack { span: TableSpan::of_inputs(&inputs)?, totals, inputs })
    }

    /// The stacks of a level, ascending.
    pub(super) fn all_in(version: &Version, level: usize) -> Vec<Stack> {
        let runs = version.levels[level].runs.iter().map(|run| InputRun::whole(level, run));
        Stack::new(runs.collect()).map_or_else(Vec::new, |whole| whole.divide())
    }

    /// The stacks of a level that overlap `span`, as one.
    pub(super) fn under(version: &Version, level: usize, span: &TableSpan) -> Option<Stack> {
        let (runs, mut span) = (&version.levels[level].runs, span.clone());
        loop {
            let ends = runs
                .iter()
                .map(|run| span.tables_in(run))
                .flat_map(|tables| tables.first().into_iter().chain(tables.last()));
            let wider = TableSpan::of(ends)?.union(&span);
            if wider == span {
                break;
            }
            span = wider;
        }
        Stack::new(
            runs.iter().filter_map(|run| InputRun::part(level, run, span.tables_in(run).iter())).collect(),
        )
    }

    /// Divides the tables at every key that none of them spans.
    pub(super) fn divide(&self) -> Vec<Stack> {
        let runs = self.inputs.iter().enumerate();
        let mut tables: Vec<_> =
            runs.flat_map(|(run, input)| input.tables.iter().map(move |table| (run, table))).collect();
        sort_by(&mut tables, |a, b| a.1.smallest.cmp(&b.1.smallest));
        let mut furthest: Option<&Arc<FileMeta>> = None;
        let mut groups: Vec<Vec<(usize, &Arc<FileMeta>)>> = Vec::new();
        for (run, table) in tables {
            match groups.last_mut() {
                Some(group) if furthest.is_some_and(|last| !last.ends_before(&table.smallest)) => {
                    group.push((run, table))
                }
                _ => groups.push(vec![(run, table)]),
            }
            furthest = furthest.into_iter().chain([table]).max_by_key(|table| table.reach());
        }
        let stack = |mut group: Vec<(usize, &Arc<FileMeta>)>| {
            sort_by_key(&mut group, |(run, _)| *run);
            let inputs = group.chunk_by(|a, b| a.0 == b.0).map(|tables| InputRun {
                tables: tables.iter().map(|(_, table)| Arc::clone(table)).collect(),
                ..self.inputs[tables[0].0]
            });
            Stack::new(inputs.collect())
        };
        groups.into_iter().filter_map(stack).collect()
    }

    /// Adds older tables.
    pub(super) fn with(mut self, older: Stack) -> Stack {
        self.inputs.extend(older.inputs);
        Stack { inputs: self.inputs, span: self.span.union(&older.span), totals: self.totals + older.totals }
    }

    /// The level of the oldest tables.
    pub(super) fn level(&self) -> usize {
        self.inputs.last().map_or(0, |input| input.level)
    }

    /// The number of runs.
    pub(super) fn depth(&self) -> usize {
        self.inputs.len()
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.inputs.iter().flat_map(|input| &input.tables)
    }

    /// The sums over the tables of all deeper levels that the stack overlaps.
    pub(super) fn below(&self, version: &Version) -> Totals {
        version.levels[self.level() + 1..].iter().map(|level| self.span.totals_in(level)).sum()
    }

    /// The first deeper level that the stack overlaps.
    pub(super) fn next_level(&self, version: &Version) -> Option<usize> {
        self.span.next_level(version, self.level())
    }
}
