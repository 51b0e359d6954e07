//! Decides when the [dead space](crate::compaction::dead_space) of tables and memtables is estimated.

use super::new_tables::panics;
use crate::compaction::dead_space::{self, Below, Dead};
use crate::error::Error;
use crate::hook::EntryCount;
use crate::keyspaces::{Estimate, KeyspaceState};
use crate::manifest::{FileMeta, Version};
use crate::options::CompactionStrategy;
use crate::store::Core;
use crate::sync::{std_lock, std_try_lock};
use std::sync::Arc;
use std::time::Duration;

/// A keyspace is idle if nothing was written to it for this long.
const IDLE: Duration = Duration::from_secs(5);

/// How many tables are estimated before a thread looks for more important work.
const TABLES_AT_ONCE: usize = 256;

/// It also looks after this time, because a table above long values is read whole, and a compaction in slices
/// waits meanwhile.
const TIME_AT_ONCE: Duration = Duration::from_millis(100);

/// Whether nobody has written to the keyspace for a while.
pub(super) fn is_idle(core: &Core, keyspace: &KeyspaceState) -> bool {
    let now = core.store.env.monotonic();
    // The thread that flushes notes writes too, but may be too busy.
    keyspace.note_writes(now);
    keyspace.activity.idle_for(now) >= IDLE
}

/// Whether the writes that have filled a memtable go on.
pub(super) fn expects_runs(core: &Core, keyspace: &KeyspaceState) -> bool {
    keyspace.activity.has_filled() && !is_idle(core, keyspace)
}

/// Whether the pickers of a keyspace use estimates before the disk is full.
fn uses_estimates(keyspace: &KeyspaceState) -> bool {
    let is_up_to_fold = keyspace.options.fold.is_some() && keyspace.options.collector.is_none();
    !is_up_to_fold && !matches!(keyspace.options().compaction, CompactionStrategy::Fifo { .. })
}

/// Estimates some tables of those of these keyspaces that are idle. Returns whether there were any.
pub(super) fn estimate_idle(core: &Core, keyspaces: &[Arc<KeyspaceState>]) -> bool {
    let Some(_one) = std_try_lock(&core.locks.counting) else { return false };
    let (_survey, began) = (core.survey(), core.store.env.monotonic());
    let mut looked_at = 0;
    let idle = keyspaces.iter().enumerate().filter(|(_, one)| is_idle(core, one) && uses_estimates(one));
    for (at, keyspace) in idle {
        let version = keyspace.version();
        // Ingested and attached tables have one version of each key, and are not opened for this alone.
        let wants_all = !version.values.is_empty() || keyspace.options.fold.is_some();
        let tables = version.tables().filter(|table| wants_all || table.min_seqno < table.max_seqno);
        for meta in keyspace.estimates.missing(&version, tables) {
            keyspace.estimates.note(&meta, estimate(core, keyspace, &version, &meta));
            core.keyspaces.agenda.mark(keyspace.id);
            looked_at += 1;
            if looked_at == TABLES_AT_ONCE || core.store.env.monotonic().saturating_sub(began) > TIME_AT_ONCE
            {
                keyspaces[at..].iter().for_each(|left| core.keyspaces.agenda.mark(left.id));
                return true;
            }
        }
    }
    looked_at > 0
}

/// Estimates all tables of a keyspace.
pub(super) fn estimate_all(core: &Core, keyspace: &KeyspaceState) {
    keyspace.estimates.forget_failures();
    let version = keyspace.version();
    for meta in keyspace.estimates.missing(&version, version.tables()) {
        keyspace.estimates.note(&meta, estimate(core, keyspace, &version, &meta));
    }
}

/// Estimates the tables that have range deletes. Nothing else tells what those weigh.
pub(super) fn estimate_ranges(core: &Core, keyspace: &KeyspaceState, version: &Version) {
    if version.totals().range_tombstones == 0 || !uses_estimates(keyspace) {
        return;
    }
    let runs = version.runs().filter(|run| run.tables.totals().range_tombstones > 0);
    let tables = runs.flat_map(|run| &run.tables).filter(|table| table.range_tombstones > 0);
    let _one = std_lock(&keyspace.estimates.measuring);
    for meta in keyspace.estimates.missing(version, tables) {
        keyspace.estimates.note(&meta, estimate(core, keyspace, version, &meta));
    }
}

/// If a table cannot be read, the reads that need its entries report it.
pub(super) fn estimate(
    core: &Core,
    keyspace: &KeyspaceState,
    version: &Version,
    meta: &Arc<FileMeta>,
) -> Estimate {
    let found = dead_space::of_table(meta, version, &core.caches.tables);
    let has_failed = matches!(found, Err(Error::Io { .. }));
    let (dead, expiries) = found.unwrap_or_default();
    let mut estimate = Estimate { dead, expiries, has_failed, ..Estimate::default() };
    // The fold alone decides which versions stay side by side.
    if keyspace.options.fold.is_some() {
        estimate.dead.shadowed = 0;
        estimate.ended = ended(core, keyspace, meta);
    }
    estimate
}

fn ended(core: &Core, keyspace: &KeyspaceState, meta: &Arc<FileMeta>) -> Option<EntryCount> {
    let (collector, panics) = (keyspace.options.collector.as_ref()?, panics(core, keyspace));
    let slot = core.caches.tables.slot(meta);
    let table = slot.table().ok()?;
    let count =
        panics.call("the collector", None, || collector.droppable(table.collected(collector.name())?))??;
    Some(Box::new(
        move || if panics.any() { 0 } else { panics.call("the collector", None, &count).unwrap_or(0) },
    ))
}

/// What the active memtable hides and covers. Looks only once after each write.
pub(super) fn dead_by_memtable(core: &Core, keyspace: &KeyspaceState) -> Dead {
    let (dead, newest) = &mut *std_lock(&keyspace.estimates.of_memtable);
    let memtable = keyspace.memtable();
    // Later writes may not be inserted yet.
    let inserted = memtable.max_seqno().min(core.committer.visible());
    if *newest != inserted {
        *newest = inserted;
        *dead =
            Below::memtable(&keyspace.version(), &core.caches.tables).dead_by(&memtable).unwrap_or_default();
    }
    *dead
}
