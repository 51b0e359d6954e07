//! Packs the stacks of a level into as few runs as their depth allows, by moves.
//!
//! A compaction takes the old runs of a stack while new ones arrive on top. So the stacks of a level drift
//! apart, and a read would search more and more runs that have nothing for it.

use super::leveled::{LAST, Leveled};
use super::stack::Stack;
use super::{Choice, Pick, Reason};

/// A level above the last may have this many runs more than its deepest stack.
pub(crate) const SPARE_RUNS: usize = 2;

/// See the head of this file.
pub(super) fn pick(leveled: &Leveled<'_>) -> Option<Pick> {
    if !leveled.may_get_thread() {
        return None;
    }
    let version = leveled.version;
    let mut levels = leveled.stacks().chunk_by(|a, b| a.level() == b.level());
    let choice = levels.find_map(|stacks| pack(leveled, stacks, SPARE_RUNS)).or_else(|| {
        (version.levels[LAST].runs.len() > 1).then(|| pack(leveled, &Stack::all_in(version, LAST), 0))?
    })?;
    Some(Pick { choice, reason: Reason::Runs, score: 2.0 })
}

/// Moves each of `stacks` into the oldest runs of their level, if that has more than `spare` runs too many.
fn pack(leveled: &Leveled<'_>, stacks: &[Stack], spare: usize) -> Option<Choice> {
    let level = stacks.first()?.level();
    let runs = &leveled.version.levels[level].runs;
    if runs.len() <= stacks.iter().map(Stack::depth).max()? + spare {
        return None;
    }
    let (mut inputs, mut to_runs) = (Vec::new(), Vec::new());
    for stack in stacks {
        let moves = stack.inputs.iter().rev().zip(runs.iter().rev()).filter(|(input, to)| input.run != to.id);
        if moves.clone().all(|(input, to)| leveled.context.can_move(input, level, to.id)) {
            for (input, to) in moves {
                inputs.push(input.clone());
                to_runs.push(to.id);
            }
        }
    }
    (!inputs.is_empty()).then_some(Choice::Move { inputs, to_level: level, to_runs })
}
