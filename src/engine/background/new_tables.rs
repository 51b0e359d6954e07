//! What flushes, compactions and ingests share: the context in which they write tables, and the installation
//! of these tables.

use super::interrupts::is_urgent;
use crate::compaction::{Between, JobContext, Panics};
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::manifest::{AddedFile, DataFile, KeyspaceEdit, VersionEdit};
use crate::read::ReadPoint;
use crate::store::{Core, ttl};
use crate::tables::Bundler;
use esker_table::ReadOptions;
use std::sync::Arc;
use std::time::Duration;

/// Most reads end within this time.
const SHORT_READ: Duration = Duration::from_micros(500);

/// The least budget for each compaction thread that allows [large buffers](JobContext::has_large_buffers).
const BUDGET_FOR_LARGE_BUFFERS: usize = 64 << 20;

/// Creates the context for a flush or compaction of `keyspace`. Long jobs call `between` from time to time.
pub(crate) fn job_context<'a>(
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    between: Option<&'a Between<'a>>,
) -> JobContext<'a> {
    // Read `visible` before the list of snapshots: a snapshot that is not in the list yet then sees
    // everything up to `visible` that the job reads. Only hidden writes are missing, and no job reads those.
    let visible = core.committer.visible();
    let snapshots = core.snapshots.all();
    let (record, options) = keyspace.record_and_options();
    let lookup = |key: &[u8], point: &ReadPoint| {
        keyspace.read_state().merged(key, point, &ReadOptions::default().with_fill_cache(false)).ok()?
    };
    JobContext {
        lookup: Box::new(lookup),
        has_large_buffers: core.settings.memory_budget / core.committer.workers.load().compaction_threads()
            >= BUDGET_FOR_LARGE_BUFFERS,
        in_tables: Box::new(|key| keyspace.with_read_state(|state| state.may_be_in_tables(key))),
        panics: panics(core, keyspace),
        env: &core.store.env,
        dir: &core.store.dir,
        registry: &core.formats,
        tables: &core.caches.tables,
        set: &core.store.versions,
        keyspace: keyspace.id,
        record,
        options,
        snapshots,
        visible,
        now_millis: core.store.env.now_millis(),
        expired: ttl::expired(core, keyspace),
        ages: keyspace.ttl_buckets.ages_up_to(visible, core.store.env.now_millis()),
        max_table_bytes: core.space().map_or(u64::MAX, |space| space.table_bytes),
        stop: &keyspace.stop,
        between,
        threads: 1,
        is_thorough: false,
        bundler: None,
        rate: Some((&core.compaction_rate, Box::new(|| is_urgent(core, keyspace)))),
    }
}

/// Returns a guard for calls of the keyspace's hooks, which tells the listeners of a panic.
pub(super) fn panics(core: &Core, keyspace: &KeyspaceState) -> Arc<Panics> {
    let (store, name) = (core.store.clone(), keyspace.name().to_owned());
    Arc::new(Panics::new(move |what| store.events.report(&format_args!("keyspace `{name}`: {what}"))))
}

/// Writes the tables that `bundler` has among these lists, and makes the names of the bundles durable.
/// Returns their number. After an error, the files of all tables in the lists are removed.
pub(super) fn write_bundles<'a>(
    core: &Core,
    bundler: &Bundler,
    lists: impl Iterator<Item = &'a mut Vec<AddedFile>>,
) -> Result<usize> {
    let (mut added, (env, dir)) = (Vec::from_iter(lists.flatten()), (&*core.store.env, &*core.store.dir));
    let places = added.iter_mut().map(|file| &mut **file).collect();
    let written = bundler.write((env, dir), &core.store.versions, places).and_then(|bundles| {
        env.sync_dir(dir).map(|()| bundles).map_err(|error| Error::io(dir, "sync", error))
    });
    core.note_failure(written.inspect_err(|_| discard(core, added.iter().map(|file| &**file))))
}

/// Records new tables in the MANIFEST, and shows them to readers. For each keyspace of `edit`, `flushed` has
/// its state and the number of sealed memtables that the tables replace.
pub(super) fn install(core: &Core, edit: VersionEdit, flushed: &[(&KeyspaceState, usize)]) -> Result<()> {
    let added: Vec<AddedFile> = edit.added().cloned().collect();
    let installed = core.store.versions.log_and_apply(edit, |versions| {
        for ((keyspace, sealed), (_, version)) in flushed.iter().zip(versions) {
            keyspace.install(version.clone(), *sealed);
            core.keyspaces.agenda.mark(keyspace.id);
        }
    });
    let was_refused = |error: &Error| {
        matches!(error, Error::ReadOnly { .. })
            || (error.is_shortage() && core.store.versions.check().is_ok())
    };
    if installed.as_ref().is_err_and(was_refused) {
        // The edit was refused before anything was written, so nothing will ever need the new tables.
        discard(core, added.iter());
    }
    core.note_failure(installed)
}

/// Like [`install`], for new tables that replace others.
pub(super) fn replace_tables(core: &Core, keyspace: &KeyspaceState, edit: KeyspaceEdit) -> Result<()> {
    let (_survey, replaced) = (core.survey(), keyspace.read_state());
    install(core, VersionEdit::of(edit), &[(keyspace, 0)])?;
    // Whoever drops the old tables last must unmap them. That should be no reader, and hold no lock.
    if Arc::strong_count(&replaced) > 1 && !core.committer.workers.stepped {
        std::thread::sleep(SHORT_READ);
    }
    forget_removed_tables(keyspace);
    Ok(())
}

/// Stops counting the damaged tables that are gone.
pub(super) fn forget_removed_tables(keyspace: &KeyspaceState) {
    for (number, _) in keyspace.unreadable.all() {
        if keyspace.version().all_tables().all(|table| table.number != number) {
            keyspace.unreadable.remove(number);
        }
    }
}

/// Removes the files of tables that the MANIFEST will not name. Recovery would remove them too, but the disk
/// may be full now.
pub(super) fn discard<'a>(core: &Core, added: impl Iterator<Item = &'a AddedFile>) {
    for file in added {
        // A file that cannot be removed now is removed at the next opening.
        let _ = core.store.env.remove_file(&DataFile::of(&file.meta).temporary_name().path(&core.store.dir));
    }
}
