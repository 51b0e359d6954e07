//! Checks the invariants of a [`Choice`], independently of the picker that has made it.

use super::region::Age;
use super::{Choice, InputRun, TableSpan, by_age};
use crate::manifest::Version;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Returns what is wrong with running `choice` on `version`.
pub(crate) fn check(version: &Version, choice: &Choice) -> Result<(), String> {
    let taken: BTreeSet<u64> = choice.tables().map(|table| table.number).collect();
    if taken.is_empty() || taken.len() != choice.tables().count() {
        return Err("it takes no table, or one twice".to_owned());
    }
    choice.inputs().iter().try_for_each(|input| check_input(version, input))?;
    // Nothing may stay in this span of the runs from just below `from` down to `to`, nor in the run `to`
    // itself.
    let check_way = |span: &TableSpan, from: Age, to: Age| {
        let passed = by_age(version).filter(|(level, run)| {
            let age = (*level, Reverse(run.id));
            age == to || (from.min(to) < age && age < from.max(to))
        });
        let left =
            passed.flat_map(|(_, run)| span.tables_in(run)).find(|table| !taken.contains(&table.number));
        left.map_or(Ok(()), |table| {
            Err(format!("table {} is in the way from {from:?} to {to:?}", table.number))
        })
    };
    let check_tables = |input: &InputRun, to: Age| {
        input.tables.iter().try_for_each(|table| check_way(&TableSpan::of_table(table), input.age(), to))
    };
    match choice {
        Choice::Drop { .. } => Ok(()),
        Choice::Move { inputs, to_level, to_runs } => inputs
            .iter()
            .zip(to_runs)
            .try_for_each(|(input, &run)| check_tables(input, (*to_level, Reverse(run)))),
        Choice::Compact(compaction) => {
            if !compaction.inputs.is_sorted_by_key(InputRun::age) {
                return Err("its runs are not in the order of their ages".to_owned());
            }
            let to = (compaction.output_level, Reverse(compaction.output_run));
            compaction.inputs.iter().try_for_each(|input| check_tables(input, to))?;
            TableSpan::of_inputs(&compaction.inputs).map_or(Ok(()), |span| check_way(&span, to, to))
        }
    }
}

fn check_input(version: &Version, input: &InputRun) -> Result<(), String> {
    let run = version.levels[input.level].runs.iter().find(|run| run.id == input.run);
    for table in &input.tables {
        let there = run.and_then(|run| run.tables.get(run.first_not_before(&table.smallest)));
        if there.is_none_or(|there| there.number != table.number) {
            return Err(format!("table {} is not in run {:?}", table.number, input.age()));
        }
    }
    if input.tables.is_sorted_by_key(|table| &table.smallest) {
        Ok(())
    } else {
        Err(format!("the tables of run {:?} do not ascend", input.age()))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::super::Compaction;
    use super::super::sketch::{Sketch, table};
    use super::*;

    #[test]
    fn a_compaction_may_neither_pass_nor_overlap_what_it_leaves() {
        let mut sketch = Sketch::default();
        (4..=6).for_each(|level| sketch.put(level, 0, table(level as u64, "a", "z")));
        let is_right = |levels: &[usize]| {
            let inputs =
                levels.iter().map(|&level| InputRun::whole(level, &sketch.version.levels[level].runs[0]));
            check(&sketch.version, &Choice::Compact(Compaction::new(inputs.collect(), (6, 0), 100))).is_ok()
        };
        assert!(is_right(&[4, 5, 6]) && is_right(&[5, 6]));
        assert!(!is_right(&[4, 6]) && !is_right(&[4, 5]) && !is_right(&[6, 5]) && !is_right(&[]));
    }
}
