//! Drops the tables that lie within a range, because the program has asked for it.

use super::{InputRun, Pick, Reason, by_age};
use crate::manifest::{FileMeta, Version};
use std::sync::Arc;

/// Picks the tables below L0 whose keys are all `inside` of a range. A table stays if an older one that stays overlaps it, because older
/// versions of its keys would come back.
pub(crate) fn tables_within(version: &Version, inside: impl Fn(&[u8]) -> bool) -> Option<Pick> {
    let (mut inputs, mut staying) = (Vec::new(), Vec::<&Arc<FileMeta>>::new());
    for (level, run) in by_age(version).rev().filter(|(level, _)| *level > 0) {
        let (going, others): (Vec<_>, Vec<_>) = run.tables.iter().partition(|table| {
            let covers = |older: &&Arc<FileMeta>| older.overlaps(Some(&table.smallest), Some(&table.end()));
            inside(&table.smallest) && inside(&table.largest) && !staying.iter().any(covers)
        });
        inputs.extend(InputRun::part(level, run, going.into_iter()));
        staying.extend(others);
    }
    Pick::dropping(inputs, Reason::Manual, 1.0)
}
