//! Flushes and compactions that free disk space, mostly when nobody writes any more.
//!
//! Deletes are small, and so may be entries that expire and then act as deletes. They fill a memtable slowly,
//! even if they delete gigabytes. The deleted entries stay on disk until that memtable is flushed. A store
//! that is written once and then only read would also keep its log on disk. It would keep entries that only a
//! released snapshot needed, and entries that a fold drops after some time.
//!
//! ```text
//!   seal_for_space    seals a memtable whose deletes are worth a flush    then compaction drops the deleted entries
//!   seal_for_log      seals logged memtables if the log is worth a flush  then the log is removed
//! ```
//!
//! None of these steps repeats its work without new writes, so a store without writes becomes idle.

use super::estimates::{dead_by_memtable, is_idle};
use crate::compaction::dead_space::Below;
use crate::keyspaces::KeyspaceState;
use crate::options::CompactionStrategy;
use crate::read::is_flush_paid;
use crate::store::{Core, ttl};
use std::sync::Arc;
use std::time::Duration;

/// If nothing was written to any keyspace for this long, memtables are flushed so that log segments can be
/// removed.
const LOG_IDLE: Duration = Duration::from_secs(30);

/// Deletes that free fewer bytes than this are not worth a flush.
const MIN_FREED: u64 = 64 << 10;

/// Memtables are not flushed to remove a log that is shorter than this.
const MIN_LOG: u64 = 1 << 20;

/// Nor if it is shorter than this for each of them, because a table takes at least a block.
const MIN_TABLE: u64 = 4 << 10;

/// Deletes are worth a flush if they delete at least 1/`WORTH` of the tables' bytes. The compactions that
/// follow are then worth it too.
const WORTH: u64 = 10;

/// Removing the log is worth a flush if the log has at least 1/`WORTH_LOG` of the tables' bytes. Compacting
/// the flushed entries then costs only a few times their size, even if somebody writes a little every minute.
const WORTH_LOG: u64 = 8;

/// Value tables count this many times less there, because compactions do not copy them. They still count, or
/// a large store would get a small value table for every few writes.
const CHEAPER: u64 = 4;

/// In a keyspace that is not idle, range deletes trigger an early flush only if the tables that they fully
/// cover total at least `HURRY` times the memtable's size. That size counts as at least [`MIN_LOG`]. FIFO
/// keyspaces follow this rule even when they are idle.
const HURRY: u64 = 16;

/// How many range deletes are examined then.
const LOOKED_AT: usize = 256;

/// Seals those memtables of `keyspaces` whose deletes are worth a flush, for space or for scans.
pub(super) fn seal_for_space(core: &Core, keyspaces: &[Arc<KeyspaceState>]) {
    let _survey = core.survey();
    for keyspace in keyspaces {
        let is_idle = is_idle(core, keyspace);
        if deletes_much(core, keyspace, is_idle) || slows_scans(keyspace) {
            core.committer.seal(keyspace.id);
        }
    }
}

/// Seals all logged memtables if removing the log is worth a flush.
pub(super) fn seal_for_log(core: &Core) {
    let (activity, now) = (&core.timing.activity, core.store.env.monotonic());
    activity.note_newest(core.committer.visible(), now);
    if activity.idle_for(now) < LOG_IDLE {
        return;
    }
    let sums = core.store.versions.footprint().sums;
    let tables = sums.bytes - sums.value_bytes + sums.value_bytes / CHEAPER;
    let new_tables = core.committer.backpressure.memtables() as u64 * MIN_TABLE;
    if core.committer.log_bytes() >= MIN_LOG.max(tables / WORTH_LOG).max(new_tables) {
        let logged = core.committer.unflushed_keyspaces().into_iter().filter(|one| one.options.log);
        logged.for_each(|keyspace| core.committer.seal(keyspace.id));
    }
}

/// Whether scans have paid for a flush, and compactions will take its run away in time.
fn slows_scans(keyspace: &KeyspaceState) -> bool {
    is_flush_paid(&keyspace.memtable())
        && !is_fifo(keyspace)
        && !keyspace.is_paused()
        && !keyspace.backlog.debt().nearly_slows_writers()
}

/// Seals memtables with expired entries, so that these entries leave the memory and the log even if nothing
/// more is written. This happens to a keyspace at most once per time to live, because entries that are
/// written after the flush live that long.
pub(super) fn seal_expired(core: &Core, keyspaces: &[Arc<KeyspaceState>]) {
    for keyspace in keyspaces {
        let horizon = ttl::horizon(core, keyspace);
        let flushed =
            |id| core.store.versions.with_state(|state| state.keyspaces.get(id).map(|k| k.flushed_seqno));
        if horizon > 0 && flushed(&keyspace.id).is_some_and(|flushed| flushed < horizon) {
            core.committer.seal(keyspace.id);
        }
    }
}

/// Whether the strategy only drops whole tables.
pub(crate) fn is_fifo(keyspace: &KeyspaceState) -> bool {
    matches!(keyspace.options().compaction, CompactionStrategy::Fifo { .. })
}

/// Whether a keyspace's memtable deletes so much of its tables that it should be flushed for this reason
/// alone.
pub(crate) fn deletes_much(core: &Core, keyspace: &KeyspaceState, is_idle: bool) -> bool {
    let (memtable, version) = (keyspace.memtable(), keyspace.version());
    if memtable.is_empty() {
        return false;
    }
    let own = memtable.bytes_used() as u64;
    if !is_idle || is_fifo(keyspace) {
        let below = Below::memtable(&version, &core.caches.tables);
        let ranges = memtable.range_deletes().take(LOOKED_AT);
        let whole: u64 = ranges.map(|(start, end, _)| below.covered_whole(start, end)).sum();
        return whole >= own.max(MIN_LOG).saturating_mul(HURRY);
    }
    let dead = dead_by_memtable(core, keyspace);
    // Plain overwrites are left to the rule for the log.
    let hidden = if memtable.deletes() > 0 || dead.hidden > own { dead.hidden } else { 0 };
    hidden + dead.hidden_values + dead.covered >= MIN_FREED.max(version.bytes() / WORTH)
}
