//! The steps of [scrubbing](crate::scrub): each reads one table from the device, or ends a pass.
//!
//! The table is opened anew and without the block cache, so its footer, index and filter are read too.

use super::new_tables::forget_removed_tables;
use super::rescue::rescue;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::fs::is_of_damage;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{FileMeta, VersionEdit};
use crate::metrics;
use crate::scrub::{Listed, PacedFile, Pass, Queue};
use crate::sorted::sort_by_key;
use crate::store::Core;
use crate::sync::std_try_lock;
use crate::tables::verify_table;
use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

/// A live table. Unlike its `FileMeta`, this does not keep the file.
struct Target {
    keyspace: Arc<KeyspaceState>,
    number: u64,
    listed: Weak<FileMeta>,
}

impl Target {
    /// `None` if the table is gone.
    fn of(core: &Core, table: &Listed) -> Option<Target> {
        let _survey = core.survey();
        table.guard.upgrade().filter(|guard| !guard.is_obsolete())?;
        let keyspace = core.keyspaces.read().by_id.get(&table.keyspace)?.clone();
        Some(Target { keyspace, number: table.number, listed: table.meta.clone() })
    }

    /// Searches all tables of the keyspace for its present record.
    fn meta(&self) -> Option<Arc<FileMeta>> {
        let version = self.keyspace.version();
        let found =
            version.all_tables().inspect(|_| metrics::step()).find(|table| table.number == self.number);
        found.filter(|_| !self.keyspace.is_dropped()).cloned()
    }
}

/// Does a step, if one is due. Returns whether it was.
pub(crate) fn scrub_step(core: &Core) -> bool {
    let (scrubber, env) = (&core.scrubber, &core.store.env);
    let Some(mut queue) = std_try_lock(&scrubber.turn) else { return false };
    let requests = scrubber.state().requests;
    if !scrubber.state().is_due(env.monotonic()) {
        return false;
    }
    match advance(core, &mut queue, requests) {
        Ok(()) | Err(Error::Closed) => scrubber.state().stats.error = None,
        Err(error) => {
            scrubber.state().note_failure(&error, env.monotonic());
            core.store.events.report(&error);
        }
    }
    if scrubber.state().is_save_due(env.monotonic()) {
        save_scrubbing(core);
    }
    true
}

fn advance(core: &Core, queue: &mut Queue, requests: u64) -> Result<()> {
    if queue.tables.is_empty() || queue.requests != requests {
        let Some(tables) = tables_left(core, requests) else { return Ok(()) };
        *queue = Queue { requests, tables };
    }
    let Some(table) = queue.tables.last() else { return end_pass(core, requests) };
    if let Some(target) = Target::of(core, table) {
        scrub_table(core, &target, requests)?;
    }
    let mut state = core.scrubber.state();
    if state.requests == requests {
        state.move_past(table.number);
        state.stats.left_bytes -= table.size;
        queue.tables.pop();
    }
    Ok(())
}

/// Begins a pass unless one is under way, and lists its tables. `None` after a further request.
fn tables_left(core: &Core, requests: u64) -> Option<Vec<Listed>> {
    let (mut tables, env) = (live_tables(core), &core.store.env);
    let mut state = core.scrubber.state();
    if state.requests != requests {
        return None;
    }
    if state.bookmark.pass.is_none() {
        let end = tables.iter().map(|table| table.number + 1).max().unwrap_or(0);
        state.begin_pass(Pass { left: 0..end, began_millis: env.now_millis() }, env.monotonic());
    }
    let numbers = tables.iter().map(|table| table.number);
    state.bookmark.suspects = numbers.filter(|number| state.bookmark.suspects.contains(number)).collect();
    let suspects = &state.bookmark.suspects;
    let left = state.bookmark.pass.as_ref().map(|pass| pass.left.clone()).unwrap_or_default();
    tables.retain(|table| left.contains(&table.number) || suspects.contains(&table.number));
    sort_by_key(&mut tables, |table| (suspects.contains(&table.number), Reverse(table.number)));
    state.stats.left_bytes = tables.iter().map(|table| table.size).sum();
    Some(tables)
}

fn live_tables(core: &Core) -> Vec<Listed> {
    let (_survey, mut tables) = (core.survey(), Vec::new());
    for keyspace in core.all_keyspaces() {
        for meta in keyspace.version().all_tables() {
            metrics::step();
            tables.push(Listed::new(keyspace.id, meta));
        }
    }
    tables
}

fn scrub_table(core: &Core, table: &Target, requests: u64) -> Result<()> {
    match verify(core, table, requests) {
        // It has failed before, so it is written anew while that is possible.
        Ok(()) if table.keyspace.unreadable.has(table.number) => is_rescued(core, table).map(drop),
        Ok(()) => Ok(()),
        Err(error) if spares_file(&error) => Err(error),
        Err(damage) => note_damage(core, table, &damage),
    }
}

/// Writes the tables and the MANIFEST anew that somebody has removed, as far as the store still has them.
/// Reads no other table.
pub(crate) fn save_removed_files(core: &Core) -> Result<()> {
    for table in live_tables(core).iter().filter_map(|table| Target::of(core, table)) {
        let opened = table.listed.upgrade().map(|meta| core.caches.tables.open_direct(&meta).map(drop));
        if let Some(Err(loss @ Error::MissingFile { .. })) = opened {
            note_damage(core, &table, &loss)?;
        }
    }
    match core.store.versions.verify() {
        Err(Error::MissingFile { .. }) => scrub_manifest(core),
        _ => Ok(()),
    }
}

/// Reads a table from the device. Fails with `Closed` if it has left the table before the end.
fn verify(core: &Core, table: &Target, requests: u64) -> Result<()> {
    let survey = core.survey();
    let Some(meta) = table.listed.upgrade().or_else(|| table.meta()) else { return Ok(()) };
    let (format, checksum) = (core.formats.by_id(meta.format), meta.checksum);
    let file = core.caches.tables.open_direct(&meta)?;
    let file = Arc::new(PacedFile::new(file, &meta.guard, core.scrubber.clone(), requests));
    let path = core.caches.tables.name(&meta);
    // This is the first read of the step, so it does not wait.
    let plain = core.store.keys().open_table(file.clone(), &path, meta.key_source.as_ref());
    drop((meta, survey));
    let verdict = plain.and_then(|plain| {
        verify_table(plain, format.map(|format| &**format), checksum)
            .map_err(|error| Error::table(&path, error))
    });
    if file.is_abandoned() { Err(Error::Closed) } else { verdict }
}

/// Fails only if another attempt may succeed. That must come soon, while memory still has the table.
fn is_rescued(core: &Core, table: &Target) -> Result<bool> {
    match table.meta().map_or(Ok(true), |meta| rescue(core, &table.keyspace, meta)) {
        Err(error) if !error.is_shortage() && !matches!(error, Error::Busy { .. }) => Ok(false),
        rescued => rescued,
    }
}

/// Whether an error says nothing about the file, such as one for too many open files.
fn spares_file(error: &Error) -> bool {
    match error {
        Error::Io { action: "open", source, .. } => !is_of_damage(source),
        error => error.is_shortage() || matches!(error, Error::Closed),
    }
}

fn note_damage(core: &Core, table: &Target, damage: &Error) -> Result<()> {
    let Target { keyspace, number, .. } = table;
    let is_known = keyspace.unreadable.has(*number);
    let name = table
        .meta()
        .map_or_else(|| core.caches.tables.file_path(*number), |meta| core.caches.tables.name(&meta));
    let rescued = is_rescued(core, table);
    let is_mended = matches!(rescued, Ok(true));
    if let Some(meta) = table.meta() {
        meta.guard.mark_damaged();
        keyspace.unreadable.add(*number, damage);
        // A compaction may have replaced it just now.
        forget_removed_tables(keyspace);
        save_scrubbing(core);
    }
    if is_mended || !is_known {
        report(core, name, damage, is_mended);
    }
    rescued.map(drop)
}

fn report(core: &Core, path: PathBuf, damage: &Error, is_mended: bool) {
    core.scrubber.state().stats.mended_files += u64::from(is_mended);
    core.store.events.emit(&Event::Damage { path, what: damage.to_string(), is_mended });
}

fn end_pass(core: &Core, requests: u64) -> Result<()> {
    scrub_manifest(core)?;
    let mut state = core.scrubber.state();
    if state.requests == requests {
        state.end_pass();
        drop(state);
        save_scrubbing(core);
        core.store.events.emit(&Event::ScrubEnd { unreadable_tables: damaged_tables(core).len() });
    }
    Ok(())
}

/// The store has all of its MANIFEST in memory, so it replaces a damaged one.
fn scrub_manifest(core: &Core) -> Result<()> {
    let Some((path, damage)) = core.store.versions.scrub()? else { return Ok(()) };
    let writable = core.store.health.check_writable();
    let replaced = writable.and_then(|()| core.log_and_apply(VersionEdit::default(), |_| ()));
    report(core, path, &damage, replaced.is_ok());
    replaced.map_err(|_| damage)
}

fn damaged_tables(core: &Core) -> Vec<u64> {
    let all = core.all_keyspaces().into_iter().flat_map(|keyspace| keyspace.unreadable.all());
    all.map(|(number, _)| number).collect()
}

/// Records the progress for the next opening. After a failure, that one only reads some tables again.
pub(crate) fn save_scrubbing(core: &Core) {
    if core.store.health.check_writable().is_ok()
        && !core.settings.is_in_memory
        && let Err(error) = core.scrubber.save(&core.store.dir, damaged_tables(core))
        && !error.is_shortage()
    {
        core.store.events.report(&error);
    }
}
