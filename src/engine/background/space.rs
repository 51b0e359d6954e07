//! Flushes and compactions that free disk space, mostly when nobody writes any more.
//!
//! Deletes are small, and so may be entries that expire and then act as deletes. They fill a memtable slowly, even if they delete gigabytes. The deleted entries stay on disk until
//! that memtable is flushed. A store that is written once and then only read would also keep its log on disk. It would keep
//! entries that only a released snapshot needed, and entries that a fold drops after some time.
//!
//! ```text
//!   seal_for_space    seals a memtable whose deletes are worth a flush    then compaction drops the deleted entries
//!                     seals logged memtables if the log is worth a flush  then the log is removed
//!   count_droppable   reads once for each table what a merge could drop    then compaction drops it
//! ```
//!
//! None of these steps repeats its work without new writes, so a store without writes becomes idle.

use super::new_tables::panics;
use crate::compaction::{hidden_by_memtable, hidden_by_table, shrunk_by_memtable, shrunk_by_table};
use crate::keyspaces::{Droppable, KeyspaceState};
use crate::manifest::{FileMeta, Version};
use crate::memtable::Memtable;
use crate::options::CompactionStrategy;
use crate::store::{Core, ttl};
use crate::sync::std_try_lock;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A keyspace is idle if nothing was written to it for this long.
const IDLE: Duration = Duration::from_secs(5);

/// If nothing was written to any keyspace for this long, memtables are flushed so that log segments can be removed.
const LOG_IDLE: Duration = Duration::from_secs(30);

/// Deletes that free fewer bytes than this are not worth a flush.
const LEAST: u64 = 64 << 10;

/// Memtables are not flushed to remove a log that is shorter than this.
const LEAST_LOG: u64 = 1 << 20;

/// Deletes are worth a flush if they delete at least 1/`WORTH` of the tables' bytes. The merges that follow are then worth it
/// too.
const WORTH: u64 = 10;

/// Removing the log is worth a flush if the log has at least 1/`WORTH_LOG` of the tables' bytes. Merging the flushed
/// entries then costs only a few times their size, even if somebody writes a little every minute.
const WORTH_LOG: u64 = 8;

/// Value tables count this many times less there, because merges do not copy them. They still count, or a large store would get a small
/// value table for every few writes.
const CHEAPER: u64 = 4;

/// In a keyspace that is not idle, range deletes trigger an early flush only if the tables that they fully cover total at
/// least `HURRY` times the memtable's size. That size counts as at least [`LEAST_LOG`]. FIFO keyspaces follow this rule even
/// when they are idle.
const HURRY: u64 = 16;

/// How many tables are checked before a thread looks for more important work.
const TABLES_AT_ONCE: usize = 256;

/// It also looks after this time, because a table above long values is read whole, and a merge in slices waits meanwhile.
const TIME_AT_ONCE: Duration = Duration::from_millis(100);

/// How many range deletes are examined to estimate how much they delete.
const LOOKED_AT: usize = 256;

/// Whether nobody has written to the keyspace for a while.
pub(super) fn is_idle(core: &Core, keyspace: &KeyspaceState) -> bool {
    keyspace.activity.idle_for(core.store.env.monotonic()) >= IDLE
}

/// Seals memtables whose deletes are worth a flush. Seals all logged ones if removing the log is worth a flush.
pub(super) fn seal_for_space(core: &Core) {
    let (_survey, now) = (core.survey(), core.store.env.monotonic());
    let keyspaces = core.all_keyspaces();
    for keyspace in &keyspaces {
        keyspace.note_writes(now);
        let is_idle = is_idle(core, keyspace);
        if deletes_much(keyspace, is_idle) || (is_idle && hides_many_values(core, keyspace)) {
            core.committer.seal(keyspace.id);
        }
    }
    let weight = |keyspace: &Arc<KeyspaceState>| {
        let version = keyspace.version();
        version.totals().bytes + version.value_tables().map(|table| table.size / CHEAPER).sum::<u64>()
    };
    let tables: u64 = keyspaces.iter().map(weight).sum();
    if keyspaces.iter().all(|keyspace| keyspace.activity.idle_for(now) >= LOG_IDLE)
        && core.committer.log_bytes() >= LEAST_LOG.max(tables / WORTH_LOG)
    {
        let logged = keyspaces.iter().filter(|keyspace| keyspace.options.log);
        logged.for_each(|keyspace| core.committer.seal(keyspace.id));
    }
}

/// Seals memtables with expired entries, so that these entries leave the memory and the log even if nothing more is written.
/// This happens to a keyspace at most once per time to live, because entries that are written after the flush live
/// that long.
pub(super) fn seal_expired(core: &Core) {
    for keyspace in core.all_keyspaces() {
        let horizon = ttl::horizon(core, &keyspace);
        let flushed =
            |id| core.store.versions.with_state(|state| state.keyspaces.get(id).map(|k| k.flushed_seqno));
        if horizon > 0 && flushed(&keyspace.id).is_some_and(|flushed| flushed < horizon) {
            core.committer.seal(keyspace.id);
        }
    }
}

/// Counts the entries that a merge could drop, for some uncounted tables of idle keyspaces. Returns whether it found any such table.
pub(super) fn count_droppable(core: &Core) -> bool {
    let Some(_one) = std_try_lock(&core.locks.counting) else { return false };
    let (_survey, began) = (core.survey(), core.store.env.monotonic());
    let mut looked_at = 0;
    for keyspace in core.all_keyspaces().iter().filter(|keyspace| is_idle(core, keyspace)) {
        for meta in uncounted(keyspace, TABLES_AT_ONCE) {
            keyspace.droppable.note(&meta, droppable_in(core, keyspace, &meta));
            looked_at += 1;
            if looked_at == TABLES_AT_ONCE || core.store.env.monotonic().saturating_sub(began) > TIME_AT_ONCE
            {
                return true;
            }
        }
    }
    looked_at > 0
}

/// Does the same for all tables of one keyspace.
pub(super) fn count_droppable_in(core: &Core, keyspace: &KeyspaceState) {
    for meta in uncounted(keyspace, usize::MAX) {
        keyspace.droppable.note(&meta, droppable_in(core, keyspace, &meta));
    }
}

/// Up to `most` tables that are still to be counted.
fn uncounted(keyspace: &KeyspaceState, most: usize) -> Vec<Arc<FileMeta>> {
    let is_up_to_fold = keyspace.options.fold.is_some() && keyspace.options.collector.is_none();
    if is_up_to_fold || is_fifo(keyspace) {
        return Vec::new();
    }
    keyspace.droppable.uncounted(&keyspace.version(), most)
}

/// Returns the counts of the entries that a merge could drop from the table `meta`.
pub(super) fn droppable_in(core: &Core, keyspace: &KeyspaceState, meta: &Arc<FileMeta>) -> Droppable {
    // If a table cannot be read, the reads that need its entries report it.
    let slot = core.caches.tables.slot(meta);
    let Ok(table) = slot.table() else { return Droppable::default() };
    if keyspace.options.fold.is_some() {
        let (collector, panics) = (keyspace.options.collector.as_ref(), panics(core, keyspace));
        let droppable = || collector.and_then(|by| by.droppable(table.collected(by.name())?));
        let Some(Some(count)) = panics.call("the collector", None, droppable) else {
            return Droppable::default();
        };
        let count = move || {
            if panics.any() { 0 } else { panics.call("the collector", None, &count).unwrap_or(0) }
        };
        return Droppable::ended(Some(Box::new(count)));
    }
    let properties = table.properties();
    // `user_keys` is 0 if the table format does not count keys.
    let has_keys = properties.user_keys > 0;
    let mut droppable = Droppable::shadowed(if has_keys {
        properties.entries.saturating_sub(properties.user_keys)
    } else {
        0
    });
    let (version, tables) = (keyspace.version(), &core.caches.tables);
    droppable.hidden_values = hidden_by_table(meta, &version, tables).unwrap_or(0);
    droppable.hidden_bytes = shrunk_by_table(meta, &version, tables).unwrap_or(0);
    droppable
}

/// Whether the strategy only drops whole tables.
pub(crate) fn is_fifo(keyspace: &KeyspaceState) -> bool {
    matches!(keyspace.options().compaction, CompactionStrategy::Fifo { .. })
}

/// Whether a keyspace's memtable deletes so much of its tables that it should be flushed for this reason alone.
pub(crate) fn deletes_much(keyspace: &KeyspaceState, is_idle: bool) -> bool {
    let memtable = keyspace.memtable();
    let (deletes, ranges) = (memtable.deletes(), memtable.range_delete_count());
    if deletes + ranges == 0 {
        return false;
    }
    let version = keyspace.version();
    let (bytes, entries) = (version.bytes(), version.totals().entries);
    let (whole, parts) = if ranges > 0 { deleted_by_ranges(&memtable, &version) } else { (0, 0) };
    if !is_idle || is_fifo(keyspace) {
        return whole >= (memtable.bytes_used() as u64).max(LEAST_LOG).saturating_mul(HURRY);
    }
    let by_keys = (bytes as f64 / entries.max(1) as f64 * deletes as f64) as u64;
    let deleted = whole.saturating_add(parts).saturating_add(by_keys).min(bytes);
    deleted >= LEAST && deleted.saturating_mul(WORTH) >= bytes
}

/// Whether the memtable hides so many long values, or so much longer ones than its own, that it should be flushed. Looks only once after each write.
fn hides_many_values(core: &Core, keyspace: &KeyspaceState) -> bool {
    let (memtable, version) = (keyspace.memtable(), keyspace.version());
    let newest = memtable.max_seqno();
    if is_fifo(keyspace)
        || keyspace.options.fold.is_some()
        || keyspace.droppable.counted_seqno.swap(newest, Ordering::Relaxed) == newest
    {
        return false;
    }
    let hidden = hidden_by_memtable(&memtable, &version, &core.caches.tables).unwrap_or(0)
        + shrunk_by_memtable(&memtable, &version, &core.caches.tables).unwrap_or(0);
    hidden >= LEAST.max(version.bytes() / WORTH)
}

/// Estimates how many table bytes the range deletes in `memtable` delete. Returns two sums: one for fully covered tables, and
/// one for partly covered tables. Overlapping range deletes are counted more than once.
fn deleted_by_ranges(memtable: &Memtable, version: &Version) -> (u64, u64) {
    let (mut whole, mut parts) = (0, 0);
    for (start, end, _) in memtable.range_deletes().take(LOOKED_AT) {
        for run in version.levels.iter().flat_map(|level| &level.runs) {
            for table in run.overlapping(Some(start), Some(end)) {
                if start <= &table.smallest[..] && table.ends_before(end) {
                    whole += table.size_with_values();
                } else {
                    parts += table.size_with_values() / 2;
                }
            }
        }
    }
    (whole, parts)
}
