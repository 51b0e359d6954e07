//! Chooses the next compaction: the most urgent one among all keyspaces, or the next one of a range that the program compacts.

use super::bypass::Bypass;
use super::fifo;
use super::new_tables::forget_removed_tables;
use super::replace_damaged::replace_damaged;
use super::slices::run_within_space;
use super::space::{is_fifo, is_idle};
use crate::compaction::{self, ManualPlan, PickContext};
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::manifest::{FileMeta, KeyspaceEdit};
use crate::read::Bounds;
use crate::retention::Marked;
use crate::store::{Core, ttl};
use crate::sync::{std_lock, std_try_lock};
use esker_table::Fragments;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// `compact_once` compacts one keyspace after another until the input tables total this many bytes. Only then does it rank all
/// keyspaces by urgency again.
const SMALL_JOBS: u64 = 1 << 20;

/// Calls `pick` with the context of this keyspace.
pub(super) fn with_pick_context<T>(
    core: &Core,
    keyspace: &KeyspaceState,
    pick: impl FnOnce(&PickContext<'_>) -> T,
) -> T {
    let snapshots = core.snapshots.all();
    let tombstones = |meta: &Arc<FileMeta>| -> Option<Arc<Fragments>> {
        core.caches.tables.slot(meta).table().ok()?.fragments().ok()?.cloned()
    };
    let options = keyspace.options();
    // Other merges pass on the pointers into a damaged value table.
    let reads_values =
        keyspace.unreadable.count() > 0 && (options.fold.is_some() || options.merge_operator.is_some());
    let is_unreadable = |table: &FileMeta| {
        let has = |number| keyspace.unreadable.has(number);
        has(table.number) || (reads_values && table.pointers.tables().any(has))
    };
    pick(&PickContext {
        options: &options,
        is_disk_full: core.store.health.table_space.is_short(),
        free_bytes: &|| core.space().map_or(u64::MAX, |space| space.unpromised),
        is_filling: keyspace.activity.is_filling(core.store.env.monotonic()),
        is_idle: is_idle(core, keyspace),
        expired: ttl::expired(core, keyspace),
        snapshots: &snapshots,
        tombstones: &tombstones,
        shadowed: &|meta| keyspace.droppable.shadowed(meta),
        ended: &|meta| keyspace.droppable.ended(meta),
        seeks: &|meta| core.caches.tables.slot(meta).seeks.load(Ordering::Relaxed),
        is_unreadable: &is_unreadable,
    })
}

/// Returns whether any keyspace needs a compaction. A compaction that is still running counts as needed.
pub(crate) fn is_compaction_due(core: &Core) -> bool {
    core.all_keyspaces().iter().any(|keyspace| compaction_due(core, keyspace).is_some())
}

/// The bytes of the tables of a keyspace's next compaction, if it needs one.
pub(crate) fn compaction_due(core: &Core, keyspace: &Arc<KeyspaceState>) -> Option<u64> {
    let pick = with_pick_context(core, keyspace, |context| compaction::pick(&keyspace.version(), context));
    pick.map(|pick| pick.choice.tables().map(|table| table.size).sum()).or_else(|| fifo::excess(keyspace))
}

/// Takes a keyspace towards its FIFO limit, if it is above that. This also happens while its compactions are paused. The caller must hold
/// its lock `compacting`. Returns whether there was any work.
pub(super) fn keep_limit(core: &Core, keyspace: &Arc<KeyspaceState>) -> Result<bool> {
    if keyspace.is_dropped() || fifo::excess(keyspace).is_none() {
        return Ok(false);
    }
    match with_pick_context(core, keyspace, |context| {
        compaction::picker::fifo::towards_limit(&keyspace.version(), context)
    }) {
        Some(pick) => run_within_space(core, keyspace, pick)?,
        None => fifo::trim(core, keyspace)?,
    }
    core.remove_obsolete();
    Ok(true)
}

/// Calls [`keep_limit`] for all keyspaces that need it.
fn keep_limits(core: &Core) -> Result<bool> {
    let mut has_worked = false;
    for keyspace in core.all_keyspaces().iter().filter(|keyspace| is_fifo(keyspace)) {
        let Some(_one) = std_try_lock(&keyspace.compacting) else { continue };
        has_worked |= tolerate(keyspace, || keep_limit(core, keyspace))?;
    }
    Ok(has_worked)
}

/// Runs a compaction of `keyspace`, which returns whether there was any work. Hides the errors after which background work goes on.
pub(super) fn tolerate(keyspace: &KeyspaceState, compact: impl FnOnce() -> Result<bool>) -> Result<bool> {
    let damaged = keyspace.unreadable.count();
    match compact() {
        // A damaged table was found. The next pick avoids it.
        Err(_) if keyspace.unreadable.count() > damaged => Ok(true),
        // The store is closing, or the keyspace was dropped.
        Err(Error::Closed) => Ok(false),
        done => done,
    }
}

/// Replaces one damaged table that the program passed to `give_up_unreadable`, or else runs the most urgent compaction.
/// After a small compaction, also runs the next most urgent ones, because ranking all keyspaces again would take longer.
/// Returns whether there was any work.
pub(crate) fn compact_once(core: &Core) -> Result<bool> {
    // While the disk is full, compactions go first, because they may free space.
    let is_short = core.store.health.table_space.is_short();
    if !is_short && replace_damaged(core)? {
        return Ok(true);
    }
    let mut done = u64::from(keep_limits(core)?);
    let mut wanted: Vec<(f64, Arc<KeyspaceState>)> = Vec::new();
    for keyspace in core.all_keyspaces().into_iter().filter(|keyspace| !keyspace.is_paused()) {
        let _survey = core.survey();
        let version = keyspace.version();
        let (pick, is_blocked) = with_pick_context(core, &keyspace, |context| {
            let pick = compaction::pick(&version, context);
            let without_damage =
                PickContext { is_unreadable: &|_| false, expired: context.expired.clone(), ..*context };
            let is_blocked = pick.is_none()
                && keyspace.unreadable.count() > 0
                && compaction::pick(&version, &without_damage).is_some();
            (pick, is_blocked)
        });
        if keyspace.unreadable.note_blocked(is_blocked) {
            // Wake the writers that wait for the blocked compaction, so that they return an error.
            core.committer.backpressure.progress.signal();
        }
        if let Some(pick) = pick {
            wanted.push((pick.score, keyspace));
        }
    }
    wanted.sort_by(|a, b| b.0.total_cmp(&a.0));
    for (_, keyspace) in wanted {
        // Skip the keyspace if another thread is compacting it.
        let Some(_one) = std_try_lock(&keyspace.compacting) else { continue };
        if keyspace.is_dropped() || keyspace.is_paused() {
            continue;
        }
        let Some(pick) =
            with_pick_context(core, &keyspace, |context| compaction::pick(&keyspace.version(), context))
        else {
            continue;
        };
        let bytes: u64 = pick.choice.tables().map(|table| table.size).sum();
        if tolerate(&keyspace, || run_within_space(core, &keyspace, pick).map(|()| true))? {
            done += bytes;
        }
        if done >= SMALL_JOBS {
            break;
        }
    }
    Ok(done > 0 || is_short && replace_damaged(core)?)
}

/// Drops the tables that lie within a range.
pub(crate) fn drop_tables(core: &Core, keyspace: &Arc<KeyspaceState>, bounds: &Bounds) -> Result<()> {
    // A running compaction may take long, and other keyspaces need `ddl` meanwhile.
    drop(std_lock(&keyspace.compacting));
    let _ddl = std_lock(&core.locks.ddl);
    let _one = std_lock(&keyspace.compacting);
    core.store.health.check_writable()?;
    let has_operands = keyspace.record_and_options().0.merge_operator.is_some();
    let within =
        || compaction::picker::tables_within(&keyspace.version(), has_operands, |key| bounds.contains(key));
    if within().is_empty() {
        return Ok(());
    }
    let bypass = Bypass::begin(core, std::slice::from_ref(keyspace))?;
    // The flush may have put operands above some of the tables.
    let removed = within();
    if !removed.is_empty() {
        let edit = KeyspaceEdit { id: keyspace.id, removed, ..KeyspaceEdit::default() };
        bypass.commit(Marked::Ingest, 0, |_, _| edit.clone())?;
    }
    drop(bypass);
    forget_removed_tables(keyspace);
    core.committer.backpressure.progress.signal();
    core.remove_replaced();
    Ok(())
}

/// Merges the tables of a range down to the bottom level.
pub(crate) fn compact_range(core: &Core, keyspace: &Arc<KeyspaceState>, bounds: &Bounds) -> Result<()> {
    let _one = std_lock(&keyspace.compacting);
    let owned = |key: Option<&[u8]>| key.map(<[u8]>::to_vec);
    let mut plan =
        ManualPlan::new(owned(bounds.lower()), owned(bounds.upper()), core.store.versions.new_file_number());
    plan.values = keyspace.read_state().values().with_keys_in(bounds.lower(), bounds.upper());
    loop {
        core.store.health.check_writable()?;
        if keep_limit(core, keyspace)? {
            continue;
        }
        let Some(pick) = with_pick_context(core, keyspace, |context| plan.next(&keyspace.version(), context))
        else {
            break;
        };
        run_within_space(core, keyspace, pick)?;
    }
    core.remove_replaced();
    Ok(())
}
