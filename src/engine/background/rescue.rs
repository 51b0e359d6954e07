//! Writes a table anew whose file is damaged or gone, while the store can still read all of it.
//!
//! The page cache may have the intact bytes, a map or a descriptor may keep a removed file, and a device may
//! succeed at a second attempt. So the table is read as any other, by an ordinary compaction. That verifies
//! each block, and needs no more memory for a large table than for a small one.

use super::run::run_pick;
use crate::compaction::{Choice, Pick, Reason};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::FileMeta;
use crate::store::Core;
use crate::value_tables::Moves;
use std::sync::Arc;

/// Returns whether the table is gone. An error says what has kept it.
pub(super) fn rescue(core: &Core, keyspace: &Arc<KeyspaceState>, table: Arc<FileMeta>) -> Result<bool> {
    // The claim holds up all compactions, so it is not taken for a hopeless table.
    if !is_rewritable(core, &table)? {
        return Ok(false);
    }
    let number = table.number;
    // It would keep the replaced file on the disk.
    drop(table);
    let _claim = keyspace.claims.claim_all();
    core.store.health.check_writable()?;
    while let Some(choice) = next_rewrite(keyspace, number) {
        run_pick(core, keyspace, Pick { choice, reason: Reason::Rescue, score: 1.0 }, 1)?;
    }
    core.remove_obsolete();
    Ok(true)
}

fn is_rewritable(core: &Core, meta: &Arc<FileMeta>) -> Result<bool> {
    let slot = core.caches.tables.slot(meta);
    let table = slot.table()?;
    table.verify_as_open()?;
    // A copy would give the wrong bytes a right checksum.
    if slot.has_unnoticed_damage() {
        return Ok(false);
    }
    // Only a newer version of the engine can rewrite a table that is read-only.
    Ok(!table.properties().read_only)
}

/// A value table goes when the last table that points into it is rewritten.
fn next_rewrite(keyspace: &KeyspaceState, number: u64) -> Option<Choice> {
    if keyspace.is_dropped() {
        return None;
    }
    let version = keyspace.version();
    let moves = Moves { out_of: [number].into(), ..Moves::default() };
    Choice::rewrite(&version, number)
        .or_else(|| Choice::moving_out_of(&version, number, moves, &keyspace.options().compaction))
}
