//! Drops tables whose entries have all expired, without reading them.
//!
//! An expired entry hides only older entries, which have expired too. So a fully expired table can be
//! dropped, provided that all older tables it overlaps are dropped as well. The picker therefore visits the
//! runs from oldest to newest. An expired table stays if it overlaps an older table that stays. The leveled
//! and tiered strategies later move such a table down, and a compaction drops its expired entries.

use super::{InputRun, Pick, PickContext, Reason, TableSpan, by_age};
use crate::manifest::{FileMeta, Version};
use crate::options::CompactionStrategy;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Picks all expired tables that can be dropped now. Every expired table that remains overlaps an older table
/// that must stay.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let kept_since = kept_since(context);
    if context.expired.horizon() == 0 && kept_since == 0 {
        return None;
    }
    let is_due = |table: &FileMeta| {
        table.created_millis < kept_since || (context.expired.horizon() > 0 && context.is_expired(table))
    };
    if !version.tables().any(|table| is_due(table)) {
        return None;
    }
    let mut inputs: Vec<InputRun> = Vec::new();
    let mut going: BTreeSet<u64> = BTreeSet::new();
    for (level, run) in by_age(version).rev() {
        let older = by_age(version).rev().take_while(|&(l, r)| (l, r.id) != (level, run.id));
        let older: Vec<_> = older.map(|(_, run)| run).collect();
        let may_go = |table: &Arc<FileMeta>| {
            let span = TableSpan::of_table(table);
            is_due(table)
                && context.is_table_free(level, run.id, table)
                && older.iter().all(|run| span.tables_in(run).iter().all(|t| going.contains(&t.number)))
        };
        if let Some(input) = InputRun::part(level, run, run.tables.iter().filter(|t| may_go(t))) {
            going.extend(input.tables.iter().map(|t| t.number));
            inputs.push(input);
        }
    }
    Pick::dropping(inputs, Reason::Expired, f64::from(u16::MAX))
}

/// The tables from before this millisecond are [too old](crate::options::FifoTables::max_age).
fn kept_since(context: &PickContext<'_>) -> u64 {
    let max_age = context.options.fifo_tables.and_then(|rules| rules.max_age);
    let (CompactionStrategy::Fifo { .. }, Some(max_age)) = (context.options.compaction, max_age) else {
        return 0;
    };
    context.expired.now_millis().saturating_sub(max_age.as_millis().try_into().unwrap_or(u64::MAX))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::Choice;
    use super::super::sketch::{Sketch, table};
    use super::*;
    use crate::options::KeyspaceOptions;

    /// Picks with all entries up to `horizon` expired. Returns the picked tables, and whether the pick is a
    /// drop.
    fn picked(sketch: &mut Sketch, horizon: u64) -> (Vec<u64>, bool) {
        sketch.horizon = horizon;
        let Some(pick) = sketch.pick() else { return (Vec::new(), false) };
        assert_eq!(pick.reason, Reason::Expired, "{pick:?}");
        let mut numbers: Vec<u64> = pick.choice.tables().map(|t| t.number).collect();
        numbers.sort_unstable();
        (numbers, matches!(pick.choice, Choice::Drop { .. }))
    }

    fn strategies() -> [CompactionStrategy; 3] {
        let fifo = CompactionStrategy::Fifo { max_bytes: u64::MAX };
        [CompactionStrategy::default(), CompactionStrategy::tiered(), fifo]
    }

    #[test]
    fn expired_tables_go_from_the_oldest_run_upwards() {
        for strategy in strategies() {
            let mut sketch = Sketch::with_options(KeyspaceOptions::new().compaction(strategy));
            sketch.put(0, 9, table(9, "a", "z").seqnos(31, 40));
            sketch.put(0, 8, table(8, "b", "f").seqnos(21, 30));
            sketch.put(6, 0, table(1, "a", "c").seqnos(1, 10).bytes(10_000));
            sketch.put(6, 0, table(2, "d", "k").seqnos(5, 20).bytes(10_000));
            sketch.put(6, 0, table(3, "p", "q").seqnos(3, 4).bytes(10_000));
            assert_eq!(picked(&mut sketch, 0), (vec![], false));
            assert_eq!(picked(&mut sketch, 3), (vec![], false), "a part is not enough");
            assert_eq!(picked(&mut sketch, 4), (vec![3], true));
            assert_eq!(picked(&mut sketch, 19), (vec![1, 3], true));
            assert_eq!(picked(&mut sketch, 30), (vec![1, 2, 3, 8], true));
            assert_eq!(picked(&mut sketch, u64::MAX), (vec![1, 2, 3, 8, 9], true));
        }
    }

    #[test]
    fn nothing_older_shines_through() {
        // Table 8 hides entries of table 2. Those entries have expired, but others in table 2 have not.
        let with = |strategy| {
            let mut sketch = Sketch::with_options(KeyspaceOptions::new().compaction(strategy));
            sketch.put(5, 1, table(8, "b", "f").seqnos(11, 12).bytes(1000));
            sketch.put(6, 0, table(1, "a", "a").seqnos(1, 10).bytes(100_000));
            sketch.put(6, 0, table(2, "d", "k").seqnos(5, 20).bytes(100_000));
            sketch
        };
        let [.., fifo] = strategies();
        for strategy in strategies() {
            let mut sketch = with(strategy);
            assert_eq!(picked(&mut sketch, 12), (vec![1], true));
            let drop = sketch.pick().unwrap().choice;
            sketch.apply_without_bytes(&drop);
            let brought_down = if strategy == fifo { vec![] } else { vec![2, 8] };
            assert_eq!(picked(&mut sketch, 12), (brought_down, false), "{strategy:?}");
            assert_eq!(picked(&mut sketch, 20), (vec![2, 8], true));
        }
    }

    #[test]
    fn range_tombstones_are_kept_while_something_lies_under_them() {
        let mut sketch = Sketch::default();
        sketch.put(0, 9, table(9, "a", "c").seqnos(10, 11).with_tombstones(1));
        sketch.put(6, 0, table(1, "b", "k").seqnos(1, 30).bytes(10_000));
        sketch.horizon = 15;
        assert!(!matches!(sketch.pick(), Some(Pick { choice: Choice::Drop { .. }, .. })));
        sketch.horizon = 30;
        assert_eq!(picked(&mut sketch, 30), (vec![1, 9], true));
    }

    #[test]
    fn an_expired_table_at_level_0_is_brought_down() {
        let mut sketch = Sketch::default();
        sketch.put(0, 9, table(9, "b", "f").seqnos(11, 12));
        sketch.put(6, 0, table(2, "d", "k").seqnos(5, 20).bytes(100_000));
        assert_eq!(picked(&mut sketch, 11), (vec![], false));
        assert_eq!(picked(&mut sketch, 12), (vec![2, 9], false));
    }
}
