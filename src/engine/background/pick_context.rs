//! Tells the pickers what they must know of a keyspace besides its tables.

use super::estimates::{estimate_ranges, expects_runs, is_idle};
use super::keepers::Keepers;
use crate::compaction::PickContext;
use crate::compaction::picker::Compaction;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{FileMeta, Version};
use crate::store::{Core, ttl};
use esker_table::Fragments;
use std::cell::LazyCell;
use std::sync::Arc;

/// Calls `pick` with the version and the context of this keyspace, as if no compaction were running.
pub(super) fn with_pick_context<T>(
    core: &Core,
    keyspace: &KeyspaceState,
    pick: impl FnOnce(&Version, &PickContext<'_>) -> T,
) -> T {
    // The version comes first. A snapshot that is not in the list then sees every delete of that version, and
    // needs no table that those cover. Nothing checks a drop of tables again.
    let version = keyspace.version();
    let snapshots = core.snapshots.all();
    let tombstones = |meta: &Arc<FileMeta>| -> Option<Arc<Fragments>> {
        core.caches.tables.slot(meta).table().ok()?.fragments().ok()?.cloned()
    };
    let options = keyspace.options();
    // Other compactions pass on the pointers into a damaged value table.
    let reads_values =
        keyspace.unreadable.count() > 0 && (options.fold.is_some() || options.merge_operator.is_some());
    let is_unreadable = |table: &FileMeta| {
        let has = |number| keyspace.unreadable.has(number);
        has(table.number) || (reads_values && table.pointers.tables().any(has))
    };
    estimate_ranges(core, keyspace, &version);
    let expired = ttl::expired(core, keyspace);
    let (space, keepers) = (LazyCell::new(|| core.space()), Keepers::of(core, keyspace));
    let has_room_for = |compaction: &Compaction| {
        space.is_none_or(|space| {
            compaction.tables().all(|table| table.size <= space.usable + space.booked)
                && keepers.leave_room_for(compaction, &space, false)
        })
    };
    let context = PickContext {
        options: &options,
        memtable_bytes: core.committer.limits.memtable_bytes as u64,
        compaction_threads: core.committer.workers.load().compaction_threads() as u64,
        running: &[],
        has_spare_thread: true,
        overwrites: keyspace.backlog.overwrites(),
        dead: &|meta| keyspace.estimates.dead(meta, &expired),
        has_room_for: &has_room_for,
        final_size: &|meta| keyspace.final_sizes.get(meta, &options).unwrap_or(0),
        is_disk_full: core.store.disk.is_full(),
        free_bytes: &|| space.map_or(u64::MAX, |space| space.unbooked),
        expects_runs: expects_runs(core, keyspace),
        is_idle: is_idle(core, keyspace),
        expired: expired.clone(),
        snapshots: &snapshots,
        tombstones: &tombstones,
        credit: &|meta| core.caches.tables.slot(meta).credit(),
        is_unreadable: &is_unreadable,
    };
    pick(&version, &context)
}
