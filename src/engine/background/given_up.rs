//! Replaces a damaged table by its intact entries, once the program has accepted the loss by calling `give_up_unreadable`.

use super::new_tables::{job_context, replace_tables};
use super::run::run_pick;
use crate::compaction::{Choice, Moves, OldValues, Outputs, Pick, Reason, Sink, Splitter};
use crate::error::{Error, Result};
use crate::manifest::KeyspaceEdit;
use crate::remains::Remains;
use crate::store::Core;
use crate::sync::std_try_lock;
use crate::write::keyspace_state::KeyspaceState;
use esker_table::Fragments;
use std::sync::Arc;

/// If the program gave up a damaged table, replaces it by a new table with the intact entries. Returns whether a table was
/// replaced.
pub(super) fn replace_given_up(core: &Core) -> Result<bool> {
    for keyspace in core.all_keyspaces() {
        let Some(number) = keyspace.unreadable.given_up(core.store.env.monotonic()) else { continue };
        let Some(_one) = std_try_lock(&keyspace.compacting) else { continue };
        if !keyspace.is_dropped() && move_out_of(core, &keyspace, number)? {
            return Ok(true);
        }
        if keyspace.is_dropped() || replace_by_remains(core, &keyspace, number)? {
            keyspace.unreadable.remove(number);
            return Ok(true);
        }
    }
    Ok(false)
}

/// If `number` is a value table, rewrites one of the tables that point into it, without the entries whose values are damaged. The
/// last such rewrite frees it. Returns whether there was such a table.
fn move_out_of(core: &Core, keyspace: &Arc<KeyspaceState>, number: u64) -> Result<bool> {
    let moves = Moves { out_of: [number].into(), given_up: Some(number) };
    let Some(choice) = Choice::moving_out_of(&keyspace.version(), number, moves) else { return Ok(false) };
    match run_pick(core, keyspace, &Pick { choice, reason: Reason::Garbage, score: 1.0 }) {
        Err(Error::Closed) => {}
        // Another table is damaged too, and must be given up first.
        Err(error) if error.damaged_table().is_some() => {
            _ = keyspace.unreadable.may_try_again(number, core.store.env.monotonic());
        }
        done => done?,
    }
    Ok(true)
}

/// Replaces a table by a new one with the intact entries. Returns `false` if the table could not be read, but a later
/// attempt may succeed. If the last allowed attempt also fails, all entries of the table are lost.
fn replace_by_remains(core: &Core, keyspace: &Arc<KeyspaceState>, number: u64) -> Result<bool> {
    let version = keyspace.version();
    // The table may have been dropped since, for example because a range delete covers it.
    let Some((level, run, table)) = version.find(number) else { return Ok(true) };
    let context = job_context(core, keyspace, None);
    let remains = match Remains::of(&*core.store.env, &core.store.dir, table, &core.formats) {
        Ok(remains) => remains,
        Err(_) if keyspace.unreadable.may_try_again(number, core.store.env.monotonic()) => {
            return Ok(false);
        }
        Err(_) => {
            let tombstones = Fragments::new(table.kept_tombstones.iter().cloned());
            Remains { entries: Vec::new(), tombstones }
        }
    };
    let write = || {
        let values = OldValues::new(&context, Moves::default())?;
        let mut outputs = Outputs::new(&context, level, Some(run), Splitter::never(), remains.tombstones)?
            .for_entries_that(|| table.half_expired_at.is_some())?
            .pointing_into(Some(&values));
        for entry in remains.entries {
            outputs.entry(&entry.key, entry.trailer, &entry.value)?;
        }
        outputs.finish()
    };
    let (added, _) = core.note_failure(write())?;
    let edit = KeyspaceEdit { id: keyspace.id, removed: vec![(level, number)], added, ..Default::default() };
    replace_tables(core, keyspace, edit)?;
    core.remove_obsolete();
    Ok(true)
}
