//! The order of background work. Threads and waiting writers do it one step at a time.

use super::estimates::{estimate_idle, expects_runs};
use super::flush::flush_pending;
use super::prefix_filters::build_prefix_filters;
use super::purge::purge_due;
use super::reclaim::{drop_dead_tables, reclaim_wanted};
use super::removed_log::save_removed_log;
use super::scheduler::{Caller, compact_once};
use super::space::{seal_expired, seal_for_space};
use crate::error::Result;
use crate::store::{Core, ttl};
use crate::workers::Task;

/// Does one piece of background work. Returns whether there was any.
pub(crate) fn step(core: &Core) -> Result<bool> {
    free_for_log(core);
    // Requests to sync the log are served even after a failure, so that everybody who waits learns of the
    // failure.
    if core.committer.workers.stepped && core.committer.serve_requests()? {
        return Ok(true);
    }
    Ok(flush_step(core)? || compact_step(core, Caller::Program)?)
}

/// Does a task of the queue. Returns whether there was any work.
pub(super) fn run_task(core: &Core, task: Task) -> bool {
    let done = match task {
        Task::Flush(_) => flush_step(core),
        Task::Compaction(_) => compact_step(core, Caller::Background),
    };
    // A failure was reported. The work is repeated later, for example when a full disk has space again.
    done.unwrap_or(false)
}

/// Does one piece of the work that writers may wait for: prepares the next log segment if necessary, and
/// flushes memtables. Returns whether there was a flush.
fn flush_step(core: &Core) -> Result<bool> {
    free_for_log(core);
    if core.directory.watch(&core.committer, core.settings.stop_if_removed) {
        save_removed_log(core)?;
    }
    core.store.health.check_writable()?;
    core.share_memory(false);
    core.committer.prepare_next_segment()?;
    core.committer.spare.clear();
    if core.store.disk.is_paused() {
        return Ok(false);
    }
    // A busy keyspace may always have a flush pending.
    core.committer.seal_idle();
    if flush_pending(core)? {
        return Ok(true);
    }
    seal_expired(core);
    seal_for_space(core);
    flush_pending(core)
}

/// Purges expired keys, and runs the compactions that are needed most. If there are none, estimates dead
/// space. Returns whether there was any work.
fn compact_step(core: &Core, caller: Caller) -> Result<bool> {
    core.store.health.check_writable()?;
    // The thread that flushes may be busy.
    core.committer.prepare_next_segment()?;
    core.committer.trim_closed_segments();
    for keyspace in core.all_keyspaces() {
        match ttl::follow_clock(core, &keyspace) {
            // The work below may free space.
            Err(error) if error.is_shortage() => {}
            followed => followed?,
        }
    }
    reclaim_wanted(core)?;
    let is_paused = || core.store.disk.is_paused();
    if is_paused() {
        drop_dead_tables(core)?;
        if !is_paused() {
            return Ok(true);
        }
    } else {
        // Some purge may always be due, so a compaction follows in the same step.
        let has_purged = purge_due(core);
        let has_filtered = build_prefix_filters(core);
        if compact_once(core, caller)? || estimate_idle(core) || has_purged || has_filtered {
            return Ok(true);
        }
    }
    if !core.all_keyspaces().iter().any(|keyspace| expects_runs(core, keyspace)) {
        core.committer.spare.release();
    }
    core.share_memory(true);
    core.remove_obsolete();
    core.replenish(0);
    Ok(false)
}

/// A store that is read-only for lack of space still removes what nobody needs. Only durable edits have made
/// it so.
fn free_for_log(core: &Core) {
    if core.store.health.is_short() {
        core.remove_obsolete();
        core.remove_old_segments();
    }
}
