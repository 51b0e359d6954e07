//! Merges the tables that seeks keep meeting above other tables.
//!
//! A filter spares a lookup the runs that lack its key, but a seek reads a block of every run. So each table counts the seeks that
//! would not have read it had it been merged down. Once they have cost about as much as that merge, the merge runs. A range that is
//! read and not written thus soon lies in one run, and a range that nobody scans costs nothing. LevelDB does the same for lookups.

use super::leveled::Leveled;
use super::{Pick, Reason, l0};

/// One seek pays for merging this many bytes. A merge of them takes longer than the seek, but no reader waits for it.
const BYTES_FOR_A_SEEK: u64 = 1 << 10;

/// Fewer seeks than this are not worth the syncs of a merge.
const LEAST: u64 = 4096;

/// See the head of this file.
pub(super) fn pick(leveled: &Leveled<'_>) -> Option<Pick> {
    let Leveled { version, context, .. } = *leveled;
    if context.is_disk_full {
        return None;
    }
    l0::first_of_stacks(leveled, Reason::Seeks, 0.4, |stack| {
        // Heavy writes would soon fill L0 again.
        if context.is_filling && stack.level() == 0 {
            return None;
        }
        let seeks = stack.tables().map(context.seeks).fold(0, u64::saturating_add);
        if seeks < LEAST {
            return None;
        }
        let pays_for = |more: u64| (stack.totals.bytes + more) / BYTES_FOR_A_SEEK <= seeks;
        let next =
            stack.next_level(version).map_or(0, |next| stack.span.totals_in(&version.levels[next]).bytes);
        if pays_for(next) {
            leveled.push_down(stack)
        } else if stack.depth() > 1 && pays_for(0) {
            leveled.place(stack)
        } else {
            None
        }
    })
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
        sketch.damaged = None;
        assert_eq!(picked(&mut sketch, &[(9, LEAST)]), [0u64; 0]);
    }
}
