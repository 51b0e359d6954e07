//! Merges the tables that seeks keep meeting above other tables.
//!
//! A filter spares a lookup the runs that lack its key, but a seek reads a block of every run. So each table counts the seeks that
//! would not have read it had it been merged down. Once they have cost about as much as that merge, the merge runs. A range that is
//! read and not written thus soon lies in one run, and a range that nobody scans costs nothing. LevelDB does the same for lookups.

use super::leveled::Leveled;
use super::{Choice, Pick, PickContext, Reason, l0};
use crate::manifest::Version;
use crate::options::CompactionStrategy;

/// One seek pays for merging this many bytes. A merge of them takes longer than the seek, but no reader waits for it.
const BYTES_FOR_A_SEEK: u64 = 1 << 10;

/// Fewer seeks than this are not worth the syncs of a merge.
const LEAST: u64 = 4096;

/// See the head of this file. The other strategies are chosen to write less, and heavy writes would soon undo the merge.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if context.is_filling
        || context.is_disk_full
        || !matches!(context.options.compaction, CompactionStrategy::Leveled { .. })
    {
        return None;
    }
    let leveled = Leveled::new(version, context);
    if leveled.reshape().is_some() {
        return None;
    }
    let if_paid = |seeks: u64, choice: &dyn Fn() -> Option<Choice>| {
        let is_paid = |choice: &Choice| {
            choice.tables().map(|table| table.size).sum::<u64>() / BYTES_FOR_A_SEEK <= seeks
        };
        (seeks >= LEAST).then(choice)?.filter(|choice| is_paid(choice) && context.can_run(choice))
    };
    let in_l0 = version.levels[0].tables().map(context.seeks).sum();
    let choice = if_paid(in_l0, &|| l0::pick(&leveled)).or_else(|| {
        // A table may have lost the tables below it since its seeks were counted.
        let mut above = leveled
            .tables()
            .filter(|(level, ..)| version.levels[level + 1..].iter().any(|below| !below.is_empty()));
        above
            .find_map(|(level, i, table)| if_paid((context.seeks)(table), &|| leveled.push_down(level, i, 0)))
    })?;
    Some(Pick { choice, reason: Reason::Seeks, score: 0.4 })
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, leveled, numbers, table};
    use super::*;

    fn picked(sketch: &mut Sketch, seeks: &[(u64, u64)]) -> Vec<u64> {
        sketch.seeks = seeks.iter().copied().collect();
        sketch.pick().map_or(Vec::new(), |pick| {
            assert_eq!(pick.reason, Reason::Seeks);
            numbers(pick.choice.tables())
        })
    }

    #[test]
    fn seeks_pay_for_the_merge_of_the_tables_that_they_meet() {
        const MIB: u64 = 1 << 20;
        let mut sketch = Sketch::with_options(leveled(4, 10, 32 * MIB));
        sketch.put(6, 0, table(1, "a", "m").bytes(30 * MIB));
        sketch.put(6, 0, table(2, "n", "z").bytes(30 * MIB));
        sketch.put(5, 0, table(3, "b", "c").bytes(2 * MIB));
        sketch.put(5, 0, table(4, "o", "p").bytes(2 * MIB));
        sketch.put(0, 9, table(9, "b", "d").bytes(MIB));
        assert_eq!(picked(&mut sketch, &[(4, 32 * 1024 - 1), (9, LEAST - 1), (1, u64::MAX)]), [0u64; 0]);
        assert_eq!(picked(&mut sketch, &[(4, 32 * 1024)]), [2, 4]);
        assert_eq!(picked(&mut sketch, &[(9, LEAST)]), [3, 9]);
        sketch.damaged = Some(3);
        assert_eq!(picked(&mut sketch, &[(9, LEAST), (4, 32 * 1024)]), [2, 4]);
        sketch.is_filling = true;
        assert_eq!(picked(&mut sketch, &[(4, 32 * 1024)]), [0u64; 0]);
    }
}
