//! Tells the pickers what they must know of a keyspace besides its tables.

use super::space::is_idle;
use crate::compaction::PickContext;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{FileMeta, Version};
use crate::store::{Core, ttl};
use esker_table::Fragments;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Calls `pick` with the version and the context of this keyspace, as if no compaction were running.
pub(super) fn with_pick_context<T>(
    core: &Core,
    keyspace: &KeyspaceState,
    pick: impl FnOnce(&Version, &PickContext<'_>) -> T,
) -> T {
    // The version comes first. A snapshot that is not in the list then sees every delete of that version, and needs no table that
    // those cover. Nothing checks a drop of tables again.
    let version = keyspace.version();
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
    let context = PickContext {
        options: &options,
        memtable_bytes: core.committer.limits.memtable_bytes as u64,
        merging_threads: core.committer.workers.load().merging_threads() as u64,
        running: &[],
        has_spare_thread: true,
        overwrites: keyspace.backlog.overwrites(),
        hidden_values: &|meta| keyspace.droppable.hidden_values(meta),
        hidden_bytes: &|meta| keyspace.droppable.hidden_bytes(meta),
        final_size: &|meta| keyspace.final_sizes.get(meta, &options).unwrap_or(0),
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
    };
    pick(&version, &context)
}
