//! Rewrites *old* tables, which existed when the store was opened, if another engine has written them or the
//! keyspace's collector asks for it. Also rewrites tables that have reached the age that its filter names.
//! Rewrites one table at a time, and only if no other compaction is needed.

use super::new_tables::panics;
use super::run::run_pick;
use super::space::is_fifo;
use crate::compaction::{Choice, Pick, Reason};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::FileMeta;
use crate::sorted::sort_by_key;
use crate::store::Core;
use crate::sync::std_lock;
use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a table was rewritten, as a multiple of the time that the rewrite took. So a large store
/// is rewritten slowly, and readers and writers have most of the device.
const PAUSE: u32 = 3;

/// A table is rewritten only if the free space on the disk has room for this many copies of it.
const ROOM: u64 = 8;

/// Proposes to rewrite the next table that is too old, foreign or
/// [outdated](crate::layers::CollectorFactory::is_outdated).
pub(super) fn pick(core: &Core, keyspace: &KeyspaceState) -> Option<Pick> {
    if is_fifo(keyspace) {
        return None;
    }
    let version = keyspace.version();
    let table = too_old(core, keyspace)
        .filter(|table| table.size_with_values() <= room(core))
        .or_else(|| next_outdated(core, keyspace))?;
    Some(Pick { choice: Choice::rewrite(&version, table.number)?, reason: Reason::Outdated, score: 0.0 })
}

/// The next outdated table for whose copy the disk has room.
fn next_outdated(core: &Core, keyspace: &KeyspaceState) -> Option<Arc<FileMeta>> {
    let (tables, room) = (keyspace.old_tables.unchecked(&keyspace.version()), LazyCell::new(|| room(core)));
    // The size comes first, or each poll of a full disk would open all tables.
    for table in tables.into_iter().filter(|table| table.size_with_values() <= *room) {
        if is_outdated(core, keyspace, &table) {
            return Some(table);
        }
        keyspace.old_tables.note_checked(table.number);
    }
    None
}

/// The oldest table, if it has reached the [age](crate::hooks::CompactionFilter::max_table_age) at which the
/// filter wants to see it again.
fn too_old(core: &Core, keyspace: &KeyspaceState) -> Option<Arc<FileMeta>> {
    let filter = keyspace.options().filter.clone()?;
    let age = panics(core, keyspace).call("the compaction filter", None, || filter.max_table_age())??;
    let age = u64::try_from(age.max(Duration::from_secs(1)).as_millis()).ok()?;
    let (version, before) = (keyspace.version(), core.store.env.now_millis().checked_sub(age)?);
    let is_readable = |table: &&Arc<FileMeta>| {
        !table.pointers.tables().chain([table.number]).any(|number| keyspace.unreadable.has(number))
    };
    let old = version.tables().filter(|table| table.created_millis <= before).filter(is_readable);
    let mut old: Vec<_> = old.collect();
    sort_by_key(&mut old, |table| table.created_millis);
    // Only a newer version of the engine can rewrite a table that is read-only.
    let is_rewritable = |table: &&Arc<FileMeta>| {
        core.caches.tables.slot(table).table().is_ok_and(|table| !table.properties().read_only)
    };
    old.into_iter().find(is_rewritable).cloned()
}

pub(super) fn is_outdated(core: &Core, keyspace: &KeyspaceState, table: &Arc<FileMeta>) -> bool {
    let collector = keyspace.options.collector.as_ref().filter(|_| table.own);
    if collector.is_none() && table.own {
        return false;
    }
    // Skip a table that cannot be read: reads that need its entries report the error. Also skip a table that
    // only a newer version of the engine can rewrite.
    let slot = core.caches.tables.slot(table);
    !keyspace.unreadable.has(table.number)
        && slot.table().is_ok_and(|table| {
            let is_outdated =
                || collector.is_none_or(|collector| collector.is_outdated(table.collected(collector.name())));
            !table.properties().read_only
                && panics(core, keyspace).call("the collector", None, is_outdated) == Some(true)
        })
}

/// The size of the largest table that may be rewritten now. A rewrite is never urgent, so it must not risk
/// filling the disk.
fn room(core: &Core) -> u64 {
    if core.store.disk.is_full() {
        return 0;
    }
    core.store.env.free_space(&core.store.dir).map_or(u64::MAX, |free| free / ROOM)
}

/// Runs what [`pick`] has proposed, and begins the pause.
pub(super) fn rewrite(core: &Core, keyspace: &Arc<KeyspaceState>, pick: Pick) -> Result<()> {
    // Check each table only once while the store is open. A failed rewrite leaves the old table usable.
    pick.choice.tables().for_each(|table| keyspace.old_tables.note_checked(table.number));
    let began = core.store.env.monotonic();
    let done = run_pick(core, keyspace, pick, 1);
    let now = core.store.env.monotonic();
    *std_lock(&core.timing.rewrites_resume_at) = now + now.saturating_sub(began) * PAUSE;
    done
}
