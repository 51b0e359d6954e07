//! Replaces a damaged table by its intact entries, once the program has accepted the loss by calling `give_up_unreadable`.

use super::new_tables::{job_context, replace_tables};
use crate::compaction::{Outputs, Sink, Splitter};
use crate::error::Result;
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
        if keyspace.is_dropped() || replace_by_remains(core, &keyspace, number)? {
            keyspace.unreadable.remove(number);
            return Ok(true);
        }
    }
    Ok(false)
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
        let mut outputs = Outputs::new(&context, level, Some(run), Splitter::never(), remains.tombstones)?
            .for_entries_that(|| table.half_expired_at.is_some())?;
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
