//! Compacts a stack as soon as that gains as much as it costs. Both are counted in bytes of compaction.
//!
//! ```text
//!   cost = the bytes of its inputs
//!   gain = the credit of the runs that it removes + the dead bytes that it frees × their rent
//! ```
//!
//! Readers credit their losses to the tables that they meet above others. So a range that is only loaded
//! gains nothing, and waits until it has too many runs. The oldest run of a compaction stays a run, and keeps
//! its credit.
//!
//! ```text
//!          bytes  credit   to compact from the top down to here: bytes, credit
//!   L0 c      20      25
//!   L0 b      20      50    40, 25
//!   L0 a      20      75    60, 75    paid. One run of 60 bytes is left, with a credit of 75
//!   L6       200       -   260, 150
//! ```

use super::leveled::{LAST, Leveled};
use super::stack::Stack;
use super::{Choice, InputRun, Pick, Reason, l0, sizes};
use crate::manifest::Totals;
use crate::tables::MIN_CREDIT;
use std::cell::Cell;

/// A stack is tiny if its compaction rewrites this many times its size.
const TINY: u64 = 64;

/// The credit of a run counts up to this many times its size, or else for one table or `CHEAP_BYTES`. So what
/// reads cause to be rewritten has a bound in what was written.
const MAX_CREDIT: u64 = 16;
const CHEAP_BYTES: u64 = 4 << 20;

/// The rent of a dead byte begins at this, so a compaction that nobody reads for runs once half of its input
/// is dead.
const MIN_RENT: u64 = 2;

/// It grows by 1 in this time without a new run, up to the strategy's `ratio`.
const MILLIS_FOR_MORE_RENT: u64 = 10_000;

const SCORE: f64 = 0.4;

/// See the head of this file.
pub(super) fn pick(leveled: &Leveled<'_>) -> Option<Pick> {
    let Leveled { version, context, .. } = *leveled;
    if context.is_disk_full {
        return None;
    }
    let reason = Cell::new(Reason::Seeks);
    let pick = l0::first_of_stacks(leveled, reason.get(), SCORE, |stack| {
        let credit = credit_of(leveled, &stack.inputs);
        // Deeper stacks have a stricter limit for dead bytes alone.
        if credit < MIN_CREDIT && stack.level() > 0 {
            return None;
        }
        let next = stack.next_level(version).map(|next| stack.span.totals_in(&version.levels[next]));
        let for_space =
            next.map_or(0, |next| dead_bytes(leveled, stack, next)).saturating_mul(rent(leveled, stack));
        let cost = stack.totals.bytes + next.map_or(0, |next| next.bytes);
        let pays = credit.saturating_add(for_space) >= cost.max(MIN_CREDIT);
        let down = pays.then(|| push_down(leveled, stack)).flatten().filter(|choice| context.can_run(choice));
        reason.set(if down.is_some() && for_space > credit {
            Reason::SpaceAmplification
        } else {
            Reason::Seeks
        });
        // A join that costs most of that compaction would only put it off.
        let is_cheap = |join: &Choice| {
            pays || next.is_none() || 2 * join.tables().map(|table| table.size).sum::<u64>() <= cost
        };
        down.or_else(|| join_newest(leveled, stack).filter(is_cheap))
    })?;
    Some(Pick { reason: reason.get(), ..pick })
}

fn rent(leveled: &Leveled<'_>, stack: &Stack) -> u64 {
    let newest = stack.tables().map(|table| table.created_millis).max().unwrap_or(0);
    let age = leveled.context.expired.now_millis().abs_diff(newest);
    (MIN_RENT + age / MILLIS_FOR_MORE_RENT).min(leveled.ratio)
}

/// Estimates what a compaction of a stack with the `next` level frees. That level has its share of all that
/// the stack hides.
fn dead_bytes(Leveled { version, context, .. }: &Leveled<'_>, stack: &Stack, next: Totals) -> u64 {
    let hiding = stack.tables().filter(|table| context.older_than_snapshots(table.max_seqno));
    let (own, below) = (hiding.map(|table| Totals::of(table)).sum::<Totals>(), stack.below(version));
    let hidden = (context.overwrites.unwrap_or(0.0) * own.entries as f64).max(own.deletes as f64);
    let covered = context.covered(stack.tables()) as f64 / below.bytes_with_values().max(1) as f64;
    let share = hidden / below.entries.max(1) as f64 + covered;
    // A share above 1 means that the runs of the stack hide each other too.
    ((share * next.bytes as f64) as u64).min(next.bytes + own.bytes)
}

fn credit_of(leveled: &Leveled<'_>, runs: &[InputRun]) -> u64 {
    let least = sizes::within_share(leveled.table_bytes(LAST), leveled.version).max(CHEAP_BYTES);
    let of_run = |run: &InputRun| {
        let credit = run.tables.iter().map(leveled.context.credit).fold(0, u64::saturating_add);
        credit.min(run.bytes().saturating_mul(MAX_CREDIT).max(least))
    };
    runs.iter().map(of_run).fold(0, u64::saturating_add)
}

/// The keys of a tiny stack get tables of their own. If they are written again, their next compaction is tiny
/// too.
fn push_down(leveled: &Leveled<'_>, stack: &Stack) -> Option<Choice> {
    let mut choice = leveled.push_down(stack)?;
    if let Choice::Compact(compaction) = &mut choice
        && compaction.bytes() / TINY >= stack.totals.bytes
        && compaction.cuts.borders.is_empty()
    {
        compaction.cuts.borders = vec![stack.span.start.clone(), stack.span.end.clone()];
    }
    Some(choice)
}

/// Compacts as many of the newest runs as are paid for, within their level.
fn join_newest(leveled: &Leveled<'_>, stack: &Stack) -> Option<Choice> {
    let (mut credit, mut bytes, mut paid) = (0u64, 0, 0);
    for (newer, run) in stack.inputs.iter().take_while(|run| leveled.context.can_read(run)).enumerate() {
        bytes += run.bytes();
        if credit >= bytes.max(MIN_CREDIT) {
            paid = newer + 1;
        }
        credit = credit.saturating_add(credit_of(leveled, std::slice::from_ref(run)));
    }
    leveled.make_run(&Stack::new(stack.inputs[..paid].to_vec())?, stack.level(), 1)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;
    use crate::manifest::FileMeta;

    const MIB: u64 = 1 << 20;

    fn picked(sketch: &mut Sketch, credit: &[(u64, u64)]) -> Vec<u64> {
        sketch.credit = credit.iter().copied().collect();
        sketch.pick().map_or(Vec::new(), |pick| {
            assert_eq!(pick.reason, Reason::Seeks);
            numbers(pick.choice.tables())
        })
    }

    #[test]
    fn seeks_pay_for_the_compaction_of_the_tables_that_they_meet() {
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
        sketch.expects_runs = true;
        sketch.put(6, 0, table(1, "a", "z").bytes(200 * MIB));
        (7..10).for_each(|number| sketch.put(0, number, table(number, "b", "y").bytes(20 * MIB)));
        assert_eq!(picked(&mut sketch, &[(9, 9 * MIB), (8, 50 * MIB), (7, 75 * MIB)]), [0u64; 0]);
        assert_eq!(picked(&mut sketch, &[(9, 40 * MIB)]), [8, 9]);
        assert_eq!(picked(&mut sketch, &[(9, 25 * MIB), (8, 50 * MIB), (7, 75 * MIB)]), [7, 8, 9]);
        assert_eq!(sketch.pick().unwrap().choice.output_level(), 0);
    }

    #[test]
    fn dead_bytes_and_credit_pay_together() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 32 * MIB));
        let sized =
            |number, mib| FileMeta { entries: mib, ..table(number, "a", "z").bytes(mib * MIB).seqnos(5, 9) };
        let next = |sketch: &Sketch| sketch.pick().map(|pick| (pick.reason, pick.choice.output_level()));
        (sketch.expects_runs, sketch.overwrites) = (true, Some(1.0));
        sketch.put(6, 0, sized(1, 128));
        sketch.put(0, 2, sized(2, 64));
        sketch.credit.insert(2, 63 * MIB);
        assert_eq!(next(&sketch), None);
        sketch.credit.insert(2, 64 * MIB);
        assert_eq!(next(&sketch), Some((Reason::SpaceAmplification, 6)));

        sketch.credit.clear();
        sketch.put(0, 3, sized(3, 64));
        assert_eq!(next(&sketch), Some((Reason::SpaceAmplification, 6)));
        sketch.snapshots = vec![4];
        assert_eq!(next(&sketch), None, "the old values are needed");
        (sketch.snapshots, sketch.overwrites) = (Vec::new(), None);
        assert_eq!(next(&sketch), None, "it may be a load");
    }

    #[test]
    fn a_tiny_stack_is_cut_out_of_the_table_below() {
        let mut sketch = Sketch::with_options(leveled(4, 10, 32 * MIB));
        sketch.put(6, 0, table(1, "a", "z").bytes(MIB / 2));
        sketch.put(0, 9, table(9, "m", "n").bytes(1000));
        assert_eq!(picked(&mut sketch, &[(9, MIN_CREDIT - 1)]), [0u64; 0]);
        assert_eq!(picked(&mut sketch, &[(9, MIN_CREDIT)]), [1, 9]);
        let Choice::Compact(compaction) = sketch.pick().unwrap().choice else { panic!("the tables overlap") };
        assert_eq!(compaction.cuts.borders, [&b"m"[..], b"n\0"]);
    }
}
