//! Drops tables that a range tombstone deletes completely, without reading them.
//!
//! A table can be dropped if the range tombstones of one table in a newer run delete all of it for every
//! reader. The tombstones are stored as *fragments*: non-overlapping ranges, each with the sequence numbers
//! of all tombstones that cover it. The fragments must cover the old table without a gap. Each fragment needs
//! a sequence number `t` above the old table's `max_seqno`, and no snapshot may lie in `min_seqno..t`. It is
//! safe to drop the old table's own range tombstones with it: the newer tombstones cover the same keys, and
//! every reader that sees an old tombstone also sees the newer ones.

use super::{InputRun, Pick, PickContext, Reason, TableSpan, by_age, is_older};
use crate::manifest::{FileMeta, Version};
use esker_table::{Fragments, SeqNo};
use std::sync::Arc;

/// Picks all tables that range tombstones delete completely.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let mut inputs: Vec<InputRun> = Vec::new();
    for (level, run) in by_age(version).filter(|(_, run)| run.tables.totals().range_tombstones > 0) {
        for holder in run.tables.iter().filter(|t| t.range_tombstones > 0) {
            let Some(fragments) = (context.tombstones)(holder).filter(|f| !f.is_empty()) else { continue };
            let span = TableSpan::of_table(holder);
            for (its_level, older) in by_age(version).filter(|(l, r)| is_older((*l, r.id), (level, run.id))) {
                let covered = span.tables_in(older).iter().filter(|t| {
                    is_covered(&fragments, t, context.snapshots)
                        && context.is_table_free(its_level, older.id, t)
                });
                covered.for_each(|table| add(&mut inputs, its_level, older.id, table));
            }
        }
    }
    Pick::dropping(inputs, Reason::Covered, f64::from(u16::MAX))
}

fn add(inputs: &mut Vec<InputRun>, level: usize, run: u64, table: &Arc<FileMeta>) {
    let at = inputs.iter().position(|i| (i.level, i.run) == (level, run)).unwrap_or_else(|| {
        inputs.push(InputRun { level, run, tables: Vec::new() });
        inputs.len() - 1
    });
    let tables = &mut inputs[at].tables;
    if let Err(place) = tables.binary_search_by(|t| t.smallest.cmp(&table.smallest)) {
        tables.insert(place, table.clone());
    }
}

/// Whether `fragments`, which belong to a newer run, delete all of the table for every reader.
fn is_covered(fragments: &Fragments, table: &FileMeta, snapshots: &[SeqNo]) -> bool {
    let end = table.end();
    let all = fragments.as_slice();
    let mut reached: &[u8] = &table.smallest;
    let first = all.partition_point(|f| f.end.as_slice() <= reached);
    for fragment in &all[first..] {
        if fragment.start.as_slice() > reached {
            return false;
        }
        // `seqnos` descend. Use the smallest one above the table's newest entry, because the fewest snapshots
        // lie below it.
        let newer = fragment.seqnos.partition_point(|&s| s > table.max_seqno);
        let Some(&seqno) = newer.checked_sub(1).and_then(|i| fragment.seqnos.get(i)) else { return false };
        let between = snapshots.partition_point(|&s| s < table.min_seqno);
        if snapshots.get(between).is_some_and(|&s| s < seqno) {
            return false;
        }
        reached = &fragment.end;
        if reached >= end.as_slice() {
            return true;
        }
    }
    false
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::Choice;
    use super::super::sketch::{Sketch, table};
    use super::*;
    use esker_table::RangeTombstone;

    fn tombstone(start: &str, end: &str, seqno: SeqNo) -> RangeTombstone {
        RangeTombstone { start: start.into(), end: end.into(), seqno }
    }

    fn dropped(sketch: &mut Sketch) -> Vec<u64> {
        let mut numbers: Vec<u64> = match sketch.pick() {
            Some(Pick { choice: Choice::Drop { inputs }, .. }) => {
                inputs.iter().flat_map(|i| &i.tables).map(|t| t.number).collect()
            }
            _ => Vec::new(),
        };
        numbers.sort_unstable();
        numbers
    }

    #[test]
    fn whole_tables_under_a_tombstone_go_and_others_stay() {
        let mut sketch = Sketch::default();
        sketch.put(0, 9, table(9, "b", "m").seqnos(100, 101).with_tombstones(1));
        sketch.tombstones.insert(9, vec![tombstone("b", "m", 100)]);
        sketch.put(6, 0, table(1, "a", "b").seqnos(1, 10)); // begins before
        sketch.put(6, 0, table(2, "c", "f").seqnos(1, 10));
        sketch.put(6, 0, table(3, "g", "l").seqnos(1, 99));
        sketch.put(6, 0, table(4, "lx", "m").seqnos(1, 10)); // m itself is not deleted
        sketch.put(5, 0, table(5, "c", "d").seqnos(90, 100)); // not older than the tombstone
        assert_eq!(dropped(&mut sketch), [2, 3]);
    }

    #[test]
    fn a_snapshot_between_protects() {
        for (snapshot, expected) in [(0, true), (4, true), (5, false), (99, false), (100, true)] {
            let mut sketch = Sketch::default();
            sketch.put(0, 9, table(9, "a", "z").seqnos(100, 100).with_tombstones(1));
            sketch.tombstones.insert(9, vec![tombstone("a", "z", 100)]);
            sketch.put(6, 0, table(2, "c", "f").seqnos(5, 10));
            sketch.snapshots = vec![snapshot];
            assert_eq!(!dropped(&mut sketch).is_empty(), expected, "snapshot {snapshot}");
        }
    }

    #[test]
    fn neighbouring_tombstones_join_and_gaps_do_not() {
        let mut sketch = Sketch::default();
        sketch.put(0, 9, table(9, "a", "z").seqnos(50, 102).with_tombstones(3));
        sketch
            .tombstones
            .insert(9, vec![tombstone("a", "f", 100), tombstone("f", "k", 101), tombstone("m", "z", 102)]);
        sketch.put(6, 0, table(2, "c", "h").seqnos(1, 10));
        sketch.put(6, 0, table(3, "j", "n").seqnos(1, 10));
        assert_eq!(dropped(&mut sketch), [2]);
    }
}
