//! Chooses where the tables of a leveled compaction end, so that later compactions stay small.

use super::stack::Stack;
use super::{PickContext, TableSpan};
use crate::compaction::Cuts;
use crate::manifest::Version;

/// Above this many tables in the next level, only some of their borders are used. Each new table then spans
/// many of them anyway.
const MAX_HINTS: usize = 2048;

/// Neighbouring stacks grow together until they have 1/`SMALL` of the size of a table. Otherwise each would
/// make every later run leave a tiny table on it. A stack that has only just begun may well have a tenth.
const SMALL: u64 = 16;

/// A border may add a file, however little lies there. So there is at most one for this much free space.
const ROOM_A_BORDER: u64 = 64 << 10;

/// Returns the cuts for writing `stack` to `level`, in about `pieces` tables or more. The new tables end
/// between the stacks of `level`, so that they join only small ones. Where possible, they also end between
/// the stacks below.
pub(super) fn cuts(
    version: &Version,
    context: &PickContext<'_>,
    stack: &Stack,
    level: usize,
    pieces: usize,
    table_bytes: u64,
) -> Cuts {
    let mut staying = Vec::new();
    if level > stack.level()
        && let Some(under) = Stack::under(version, level, &stack.span)
    {
        staying = under.divide();
        // These are about to go. To keep their borders would never let the stacks of a busy level change
        // their widths.
        staying.retain(|other| other.inputs.last().is_some_and(|oldest| context.is_free(oldest)));
    }
    let is_between_stacks = |key: &Vec<u8>| {
        let next = staying.partition_point(|other| other.span.end <= *key);
        staying.get(next).is_none_or(|other| *key <= other.span.start)
    };
    let mut hints = starts_below(version, &stack.span, level);
    hints.retain(|hint| *hint > stack.span.start && is_between_stacks(hint));
    let most = ((context.free_bytes)() / ROOM_A_BORDER).clamp(1, u32::MAX.into());
    let step = (hints.len() + 1).div_ceil(pieces.min(most as usize));
    let mut borders: Vec<_> = hints.iter().skip(step - 1).step_by(step).cloned().collect();
    let least = (table_bytes / SMALL).max(staying.iter().map(|other| other.totals.bytes).sum::<u64>() / most);
    let mut bytes = 0;
    for pair in staying.windows(2) {
        bytes += pair[0].totals.bytes;
        if bytes < least {
            continue;
        }
        bytes = 0;
        let (end, start) = (&pair[0].span.end, &pair[1].span.start);
        let hint = hints[..hints.partition_point(|hint| hint <= start)].last().filter(|hint| *hint >= end);
        borders.push(hint.unwrap_or(start).clone());
    }
    borders.sort_unstable();
    borders.dedup();
    Cuts { borders, hints }
}

/// The first keys of the stacks that `span` overlaps in the next level below `level`.
fn starts_below(version: &Version, span: &TableSpan, level: usize) -> Vec<Vec<u8>> {
    let Some(next) = span.next_level(version, level) else { return Vec::new() };
    let runs = version.levels[next].runs.iter().map(|run| span.tables_in(run));
    let longest = runs.max_by_key(|tables| tables.len()).unwrap_or_default();
    if longest.len() > MAX_HINTS {
        return longest
            .iter()
            .step_by(longest.len().div_ceil(MAX_HINTS))
            .map(|table| table.smallest.clone())
            .collect();
    }
    Stack::under(version, next, span).iter().flat_map(Stack::divide).map(|stack| stack.span.start).collect()
}
