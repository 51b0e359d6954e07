//! Replaces a damaged table by its intact entries, once the program has accepted the loss of the others by
//! calling `give_up_unreadable`.

use super::new_tables::{job_context, replace_tables};
use super::run::run_pick;
use crate::compaction::{Choice, Outputs, Pick, Reason, Sink, Splitter};
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::manifest::{FileMeta, KeyspaceEdit};
use crate::salvage::{Merge, Salvaged, Scratch, Sorted};
use crate::sorted::FlatMap;
use crate::store::Core;
use crate::value_tables::Moves;
use esker_table::Fragments;
use std::io::ErrorKind;
use std::sync::Arc;

/// Replaces a table by a new one with its intact entries. Returns `false` if that must be tried again later.
/// The caller must have claimed the keyspace.
pub(super) fn replace_damaged(core: &Core, keyspace: &Arc<KeyspaceState>, number: u64) -> Result<bool> {
    let replace =
        if keyspace.version().values.contains_key(&number) { move_out_of } else { replace_by_salvaged };
    let is_replaced = replace(core, keyspace, number)?;
    if is_replaced {
        keyspace.unreadable.remove(number);
    }
    Ok(is_replaced)
}

/// The memory and the files in which the intact entries are sorted.
fn scratch_of(core: &Core) -> Scratch {
    let store = Arc::clone(&core.store);
    let new_number = move || store.versions.new_file_number();
    Scratch::new(&core.store.env, &core.store.dir, core.store.keys(), core.settings.memory_budget, new_number)
}

fn try_to_salvage(core: &Core, table: &Arc<FileMeta>, scratch: &Scratch) -> Result<Salvaged> {
    Salvaged::of(&core.store.env, &core.store.dir, core.store.keys(), table, &core.formats, scratch)
}

/// Reads the intact entries of a table. Returns `None` if it could not be read, but a later attempt may
/// succeed. If the last allowed attempt also fails, all its entries are lost.
fn salvage_of(
    core: &Core,
    keyspace: &KeyspaceState,
    table: &Arc<FileMeta>,
    scratch: &Scratch,
) -> Option<Salvaged> {
    let nothing = || Salvaged {
        entries: Sorted::InMemory(Vec::new()),
        tombstones: Fragments::new(table.kept_tombstones.iter().cloned()),
    };
    match try_to_salvage(core, table, scratch) {
        Ok(salvaged) => Some(salvaged),
        Err(error) if error.is_shortage() || scratch.has_failed() => {
            keyspace.unreadable.pause(table.number, core.store.env.monotonic());
            None
        }
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Some(nothing()),
        Err(_) if keyspace.unreadable.may_try_again(table.number, core.store.env.monotonic()) => None,
        Err(_) => Some(nothing()),
    }
}

/// Rewrites the tables that point into the value table `number`, without the entries whose values are
/// damaged. Returns `false` if that must be tried again later.
fn move_out_of(core: &Core, keyspace: &Arc<KeyspaceState>, number: u64) -> Result<bool> {
    let scratch = scratch_of(core);
    let (mut given_up, version) = (FlatMap::new(), keyspace.version());
    let Some(values) = version.values.get(&number) else { return Ok(true) };
    let Some(salvaged) = salvage_of(core, keyspace, &values.meta, &scratch) else { return Ok(false) };
    given_up.insert(number, salvaged.entries);
    // A compaction may read values of the other damaged tables too. Their own attempts are not spent here.
    for (&other, values) in &version.values {
        if other != number
            && keyspace.unreadable.is_given_up(other)
            && let Ok(salvaged) = try_to_salvage(core, &values.meta, &scratch)
        {
            given_up.insert(other, salvaged.entries);
        }
    }
    // It would keep replaced tables on disk.
    drop(version);
    let (moves, strategy) =
        (Moves { out_of: [number].into(), given_up: Arc::new(given_up) }, keyspace.options().compaction);
    while let Some(choice) = Choice::moving_out_of(&keyspace.version(), number, moves.clone(), &strategy) {
        match run_pick(core, keyspace, Pick { choice, reason: Reason::ValueGc, score: 1.0 }, 1) {
            Err(Error::Closed) => return Ok(false),
            // Another table is damaged too, and must be given up first.
            Err(error) if error.damaged_table().is_some() => {
                keyspace.unreadable.pause(number, core.store.env.monotonic());
                return Ok(false);
            }
            done => done?,
        }
    }
    core.remove_obsolete();
    Ok(true)
}

/// Replaces a table by a new one with the intact entries. Returns `false` if that must be tried again later.
fn replace_by_salvaged(core: &Core, keyspace: &Arc<KeyspaceState>, number: u64) -> Result<bool> {
    let version = keyspace.version();
    // The table may have been dropped since, for example because a range delete covers it.
    let Some((level, run, table)) = version.find(number) else { return Ok(true) };
    let context = job_context(core, keyspace, None);
    let scratch = scratch_of(core);
    let Some(salvaged) = salvage_of(core, keyspace, table, &scratch) else { return Ok(false) };
    let mut entries = Merge::new(vec![salvaged.entries.into_stream()], &Some);
    let write = || {
        let mut outputs = Outputs::new(&context, level, Some(run), Splitter::never(), salvaged.tombstones)?
            .for_entries_that(|| table.half_expired_at.is_some())?
            .for_pointers_of([table].into_iter(), None)?;
        while let Some(entry) = entries.next() {
            outputs.entry(&entry.key, entry.trailer, &entry.value)?;
        }
        Ok(outputs)
    };
    let outputs = core.note_failure(write())?;
    // The entries end early if their spill cannot be read.
    if entries.check(&core.store.dir).is_err() {
        keyspace.unreadable.pause(number, core.store.env.monotonic());
        return Ok(false);
    }
    let (added, _) = core.note_failure(outputs.finish())?;
    let edit = KeyspaceEdit { id: keyspace.id, removed: vec![(level, number)], added, ..Default::default() };
    replace_tables(core, keyspace, edit)?;
    core.remove_obsolete();
    Ok(true)
}
