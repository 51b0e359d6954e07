//! Frees the dead tables in [bundles](crate::manifest::Bundle): copies the live ones to a new bundle.
//!
//! The tables keep their numbers, contents and levels. So one edit moves them, as a compaction would move a
//! table, and needs a claim of each of their keyspaces.

use super::new_tables::{install, write_bundles};
use crate::compaction::{Choice, Region};
use crate::error::{Error, Result};
use crate::keyspaces::{Claim, KeyspaceState};
use crate::manifest::{AddedFile, DataFile, FileMeta, KeyspaceEdit, KeyspaceId, LiveBundle, VersionEdit};
use crate::store::{Core, Rebundling};
use crate::sync::{std_lock, std_try_lock};
use crate::tables::{BUNDLE_BYTES, Bundler, bundle};
use esker_table::{BlockSource, ByteSource};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A bundle that is half dead is copied at once. Others hardly pay, but deleted data must leave the disk some
/// day. So one of them is copied after each such pause.
const PAUSE: Duration = Duration::from_secs(2);

/// Some bundles, whose live tables about fill a new one.
#[derive(Default)]
struct Sources {
    numbers: BTreeSet<u64>,
    keyspaces: BTreeSet<KeyspaceId>,
}

impl Sources {
    /// The emptiest bundles that are `wanted`.
    fn choose(core: &Core, rebundling: &Rebundling, wanted: impl Fn(&LiveBundle) -> bool) -> Sources {
        core.store.versions.with_state(|state| {
            let (mut sources, mut bytes) = (Sources::default(), 0);
            let readable =
                state.bundles.sparse().filter(|live| !rebundling.damaged.contains(&live.bundle.number));
            for live in readable.filter(|live| wanted(live)) {
                bytes += live.live_bytes;
                if bytes > BUNDLE_BYTES && !sources.numbers.is_empty() {
                    break;
                }
                sources.numbers.insert(live.bundle.number);
                sources.keyspaces.extend(live.tables.values().map(|(keyspace, _)| keyspace));
            }
            sources
        })
    }

    fn hold(&self, table: &FileMeta) -> bool {
        self.numbers.contains(&table.file_number())
    }

    fn keyspaces(&self, core: &Core) -> Vec<Arc<KeyspaceState>> {
        let all = core.keyspaces.read();
        self.keyspaces.iter().filter_map(|id| all.by_id.get(id).cloned()).collect()
    }

    /// A copy frees nothing of a bundle that somebody keeps, so it must not take the reserve for that.
    fn are_affordable(&self, core: &Core) -> bool {
        let is_linked = |&number: &u64| core.store.env.is_linked(&core.caches.tables.file_path(number));
        core.space().is_none_or(|space| space.is_enough_for(BUNDLE_BYTES))
            || (core.locks.table_keepers.load(Ordering::SeqCst) == 0 && !self.numbers.iter().any(is_linked))
    }
}

fn is_half_dead(live: &LiveBundle) -> bool {
    live.live_bytes <= live.bundle.len / 2
}

/// Copies some bundles, if that is due. Returns whether it has.
pub(super) fn rebundle_due(core: &Core) -> Result<bool> {
    let Some(is_urgent) =
        core.store.versions.with_state(|state| state.bundles.sparse().next().map(is_half_dead))
    else {
        return Ok(false);
    };
    let Some(mut rebundling) = std_try_lock(&core.locks.rebundling) else { return Ok(false) };
    let now = core.store.env.monotonic();
    let is_pause_over = now >= rebundling.paused_at.max(core.opened.0) + PAUSE;
    if !is_urgent && !is_pause_over {
        return Ok(false);
    }
    if is_pause_over {
        rebundling.paused_at = now;
    }
    let sources = Sources::choose(core, &rebundling, |live| is_pause_over || is_half_dead(live));
    Ok(sources.are_affordable(core) && move_tables(core, &mut rebundling, &sources)?)
}

/// Copies all bundles that have dead tables now, unless they are damaged, or kept on a disk that is nearly
/// full. Then removes all replaced files. The caller must hold no claim.
pub(crate) fn rebundle_all(core: &Core) -> Result<()> {
    let sparse: BTreeSet<u64> = core
        .store
        .versions
        .with_state(|state| state.bundles.sparse().map(|live| live.bundle.number).collect());
    let mut rebundling = std_lock(&core.locks.rebundling);
    loop {
        let sources = Sources::choose(core, &rebundling, |live| sparse.contains(&live.bundle.number));
        if sources.numbers.is_empty() || !sources.are_affordable(core) {
            core.remove_replaced();
            return Ok(());
        }
        core.store.health.check_writable()?;
        if !move_tables(core, &mut rebundling, &sources)? {
            wait_to_move_one(core, &mut rebundling, &sources)?;
        }
    }
}

/// Moves the tables of the keyspaces that no compaction is at. Returns whether it has moved any.
fn move_tables(core: &Core, rebundling: &mut Rebundling, sources: &Sources) -> Result<bool> {
    let keyspaces = sources.keyspaces(core);
    let claimed =
        keyspaces.iter().filter_map(|keyspace| Some((&**keyspace, keyspace.claims.try_claim_all()?)));
    move_claimed(core, rebundling, claimed.collect(), &|table| sources.hold(table))
}

/// Moves a table of a busy keyspace. It claims no more than that table, so that the compactions go on which
/// the keyspace's writers need.
fn wait_to_move_one(core: &Core, rebundling: &mut Rebundling, sources: &Sources) -> Result<()> {
    for keyspace in sources.keyspaces(core) {
        let region_of = |number| Some(Region::of(&Choice::rewrite(&keyspace.version(), number)?));
        let is_movable = |table: &&Arc<FileMeta>| {
            sources.hold(table) && !rebundling.damaged.contains(&table.file_number())
        };
        let number = keyspace.version().tables().find(is_movable).map(|table| table.number);
        let Some((number, region)) = number.and_then(|number| Some((number, region_of(number)?))) else {
            continue;
        };
        let claim = keyspace.claims.claim(&region);
        if region_of(number) == Some(region) {
            move_claimed(core, rebundling, vec![(&keyspace, claim)], &|table| table.number == number)?;
        }
        break;
    }
    Ok(())
}

/// Moves the `wanted` tables of some keyspaces. Returns whether there were any.
fn move_claimed(
    core: &Core,
    rebundling: &mut Rebundling,
    claims: Vec<(&KeyspaceState, Claim<'_>)>,
    wanted: &dyn Fn(&FileMeta) -> bool,
) -> Result<bool> {
    let survey = core.survey();
    let mut copier = Copier { core, rebundling, open: None, bundler: Bundler::default() };
    let (mut edit, mut changed) = (VersionEdit::default(), Vec::new());
    for &(keyspace, _) in &claims {
        let moves = copier.copy_tables_of(keyspace.id, wanted)?;
        if !moves.added.is_empty() {
            edit.keyspaces.push(moves);
            changed.push((keyspace, 0));
        }
    }
    if changed.is_empty() {
        return Ok(false);
    }
    let bundles =
        write_bundles(core, &copier.bundler, edit.keyspaces.iter_mut().map(|moves| &mut moves.added))?;
    let bytes = edit.added().map(|file| file.meta.size).sum();
    install(core, edit, &changed)?;
    drop((survey, claims));
    let metrics = &core.store.metrics.write;
    metrics.compaction_read_bytes.add(bytes);
    metrics.compaction_bytes.add(bytes);
    // One sync for each bundle, one for their directory and one for the MANIFEST.
    metrics.fsyncs.add(bundles as u64 + 2);
    core.store.disk.note_fit();
    core.remove_obsolete();
    // Compactions may have waited for the claims.
    core.committer.workers.wake();
    Ok(true)
}

/// Reads and verifies tables, and hands them to a bundler.
struct Copier<'a> {
    core: &'a Core,
    rebundling: &'a mut Rebundling,
    /// The bundle that it has read last, with its number.
    open: Option<(u64, Arc<dyn ByteSource>)>,
    bundler: Bundler,
}

impl Copier<'_> {
    /// Returns an edit that moves those of the `wanted` tables of a keyspace that are intact.
    fn copy_tables_of(&mut self, id: KeyspaceId, wanted: &dyn Fn(&FileMeta) -> bool) -> Result<KeyspaceEdit> {
        let mut edit = KeyspaceEdit { id, ..KeyspaceEdit::default() };
        // A dropped keyspace has no version.
        let version = self.core.store.versions.version(id).unwrap_or_default();
        for (level, run, meta) in version.places().filter(|(.., meta)| wanted(meta)) {
            match self.copy(meta) {
                Ok(copy) => {
                    edit.removed.push((level, meta.number));
                    edit.added.push(AddedFile { level, run, meta: Arc::new(copy) });
                }
                Err(error) if error.is_shortage() => return Err(error),
                // The table stays where it is, until a compaction or a repair replaces it.
                Err(error) if self.rebundling.damaged.insert(meta.file_number()) => {
                    self.core.store.events.report(&error)
                }
                Err(_) => {}
            }
        }
        Ok(edit)
    }

    /// Returns the new record of the table.
    fn copy(&mut self, table: &Arc<FileMeta>) -> Result<FileMeta> {
        let (store, name) = (&self.core.store, table.name_in(&self.core.store.dir));
        let failed = |error| Error::io(&name, "read", error);
        let file = match self.open.take().filter(|(number, _)| *number == table.file_number()) {
            Some((_, file)) => file,
            None => store.env.open(&store.versions.path(DataFile::of(table))).map_err(failed)?,
        };
        self.open = Some((table.file_number(), file.clone()));
        let bytes = bundle::table_in(file, table).read(0, table.size as usize).map_err(failed)?.to_vec();
        let stored = BlockSource::from_memory(bytes).bytes().clone();
        self.core.caches.tables.verify_file(table, stored.clone(), &name)?;
        // No new file may have plain bytes or an old key, once the store has another.
        let plain = store.keys().open_table(stored, &name, table.key_source.as_ref())?;
        let plain = plain.read(0, plain.len() as usize).map_err(failed)?;
        self.bundler.copy(table, &plain, store.keys()).map_err(failed)
    }
}
