//! Drops the tables that lie within a range, because the program has asked for it.

use super::{TableSpan, by_age, is_older};
use crate::manifest::{FileMeta, Version};
use std::collections::BTreeMap;

/// Returns the levels and numbers of the tables below L0 whose keys are all `inside` of a range, as far as
/// each key then keeps its value or loses it whole. So a table that stays keeps the newer tables that overlap
/// it, or older versions would come back. If it may hold operands, it also keeps the older ones, which have
/// the values that the operands apply to.
pub(crate) fn tables_within(
    version: &Version,
    has_operands: bool,
    inside: impl Fn(&[u8]) -> bool,
) -> Vec<(usize, u64)> {
    let mut going = BTreeMap::new();
    let mut staying: Vec<((usize, u64), &FileMeta)> = Vec::new();
    for (level, run) in by_age(version) {
        for table in &run.tables {
            if level > 0 && inside(&table.smallest) && inside(&table.largest) {
                going.insert(table.number, (level, &**table));
            } else {
                staying.push(((level, run.id), table));
            }
        }
    }
    while let Some((place, table)) = staying.pop() {
        let needs_older = has_operands && table.entries > table.deletes;
        let span = TableSpan::of_table(table);
        for (level, run) in
            by_age(version).filter(|(level, run)| needs_older || is_older(place, (*level, run.id)))
        {
            let kept = span.tables_in(run).iter().filter_map(|other| going.remove(&other.number));
            staying.extend(kept.map(|(_, other)| ((level, run.id), other)));
        }
    }
    going.into_iter().map(|(number, (level, _))| (level, number)).collect()
}
