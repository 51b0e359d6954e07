//! Merges the tables that scans keep meeting above other tables.
//!
//! A filter spares a lookup the runs that lack its key, but a seek reads a block of every run. So scans credit their
//! losses to those tables, in bytes of compaction. A merge runs once the runs that it removes have as much credit as
//! it has bytes. Its oldest run stays a run, and keeps its credit. A range that nobody scans costs nothing.
//!
//! ```text
//!          bytes  credit   to merge from the top down to here: bytes, credit
//!   L0 c      20      25
//!   L0 b      20      50    40, 25
//!   L0 a      20      75    60, 75    paid. One run of 60 bytes is left, with a credit of 75
//!   L6       200       -   260, 150
//! ```

use super::leveled::Leveled;
use super::stack::Stack;
use super::{Choice, InputRun, Pick, Reason, l0};
use crate::tables::LEAST_CREDIT;

/// A stack is tiny if its merge rewrites this many times its size.
const TINY: u64 = 64;

/// See the head of this file.
pub(super) fn pick(leveled: &Leveled<'_>) -> Option<Pick> {
    let Leveled { version, context, .. } = *leveled;
    if context.is_disk_full {
        return None;
    }
    l0::first_of_stacks(leveled, Reason::Seeks, 0.4, |stack| {
        let credit = credit_of(leveled, &stack.inputs);
        if credit < LEAST_CREDIT {
            return None;
        }
        let next =
            stack.next_level(version).map_or(0, |next| stack.span.totals_in(&version.levels[next]).bytes);
        let down = if credit >= stack.totals.bytes + next { push_down(leveled, stack) } else { None };
        down.filter(|choice| context.can_run(choice)).or_else(|| join_newest(leveled, stack))
    })
}

fn credit_of(leveled: &Leveled<'_>, runs: &[InputRun]) -> u64 {
    runs.iter().flat_map(|run| &run.tables).map(leveled.context.credit).fold(0, u64::saturating_add)
}

/// The keys of a tiny stack get tables of their own. If they are written again, their next merge is tiny too.
fn push_down(leveled: &Leveled<'_>, stack: &Stack) -> Option<Choice> {
    let mut choice = leveled.push_down(stack)?;
    if let Choice::Merge(merge) = &mut choice
        && merge.bytes() / TINY >= stack.totals.bytes
        && merge.cuts.borders.is_empty()
    {
        merge.cuts.borders = vec![stack.span.start.clone(), stack.span.end.clone()];
    }
    Some(choice)
}

/// Merges as many of the newest runs as are paid for, within their level.
fn join_newest(leveled: &Leveled<'_>, stack: &Stack) -> Option<Choice> {
    let (mut credit, mut bytes, mut paid) = (0u64, 0, 0);
    for (newer, run) in stack.inputs.iter().take_while(|run| leveled.context.can_read(run)).enumerate() {
        bytes += run.bytes();
        if credit >= bytes.max(LEAST_CREDIT) {
            paid = newer + 1;
        }
        credit = credit.saturating_add(credit_of(leveled, std::slice::from_ref(run)));
    }
    leveled.onto(&Stack::new(stack.inputs[..paid].to_vec())?, stack.level(), 1)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;

    const MIB: u64 = 1 << 20;

    fn picked(sketch: &mut Sketch, credit: &[(u64, u64)]) -> Vec<u64> {
        sketch.credit = credit.iter().copied().collect();
        sketch.pick().map_or(Vec::new(), |pick| {
            assert_eq!(pick.reason, Reason::Seeks);
            numbers(pick.choice.tables())
        })
    }

    #[test]
    fn seeks_pay_for_the_merge_of_the_tables_that_they_meet() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 32 * MIB));
        sketch.put(6, 0, table(1, "a", "m").bytes(30 * MIB));
        sketch.put(6, 0, table(2, "n", "z").bytes(30 * MIB));
        sketch.put(5, 0, table(3, "b", "c").bytes(2 * MIB));
        sketch.put(5, 0, table(4, "o", "p").bytes(2 * MIB));
        sketch.put(0, 9, table(9, "b", "d").bytes(MIB));
        assert_eq!(picked(&mut sketch, &[(4, 32 * MIB - 1), (9, 3 * MIB - 1), (1, u64::MAX)]), [0u64; 0]);
        assert_eq!(picked(&mut sketch, &[(4, 32 * MIB)]), [2, 4]);
        assert_eq!(picked(&mut sketch, &[(9, 3 * MIB)]), [3, 9]);
        sketch.damaged = Some(3);
        assert_eq!(picked(&mut sketch, &[(9, 3 * MIB), (4, 32 * MIB)]), [2, 4]);
    }

    /// The example at the head of this file.
    #[test]
    fn the_newest_runs_are_joined_as_far_as_they_are_paid_for() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 32 * MIB));
        sketch.is_filling = true;
        sketch.put(6, 0, table(1, "a", "z").bytes(200 * MIB));
        (7..10).for_each(|number| sketch.put(0, number, table(number, "b", "y").bytes(20 * MIB)));
        assert_eq!(picked(&mut sketch, &[(9, 9 * MIB), (8, 50 * MIB), (7, 75 * MIB)]), [0u64; 0]);
        assert_eq!(picked(&mut sketch, &[(9, 40 * MIB)]), [8, 9]);
        assert_eq!(picked(&mut sketch, &[(9, 25 * MIB), (8, 50 * MIB), (7, 75 * MIB)]), [7, 8, 9]);
        assert_eq!(sketch.pick().unwrap().choice.output_level(), 0);
    }

    #[test]
    fn a_tiny_stack_is_cut_out_of_the_table_below() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 32 * MIB));
        sketch.put(6, 0, table(1, "a", "z").bytes(MIB / 2));
        sketch.put(0, 9, table(9, "m", "n").bytes(1000));
        assert_eq!(picked(&mut sketch, &[(9, LEAST_CREDIT - 1)]), [0u64; 0]);
        assert_eq!(picked(&mut sketch, &[(9, LEAST_CREDIT)]), [1, 9]);
        let Choice::Merge(merge) = sketch.pick().unwrap().choice else { panic!("the tables overlap") };
        assert_eq!(merge.cuts.borders, [&b"m"[..], b"n\0"]);
    }
}
