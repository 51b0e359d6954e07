//! The order of background work. Threads and waiting writers do it one step at a time.

use super::estimates::{estimate_idle, expects_runs};
use super::flush::flush_pending;
use super::prefix_filters::build_prefix_filters;
use super::purge::{is_purged, purge_due};
use super::rebundle::rebundle_due;
use super::reclaim::{drop_dead_tables, reclaim_wanted};
use super::removed_log::save_removed_log;
use super::scheduler::{Caller, compact_once};
use super::space::{seal_expired, seal_for_log, seal_for_space};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::store::{Core, ttl};
use crate::workers::{FEW, Task};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The keyspaces that a step looks at.
#[derive(Clone, Copy)]
enum Reach {
    Agenda,
    All,
}

/// Does one piece of background work. Returns whether there was any.
pub(crate) fn step(core: &Core) -> Result<bool> {
    free_for_log(core);
    // Requests to sync the log are served even after a failure, so that everybody who waits learns of the
    // failure.
    if core.committer.workers.stepped && core.committer.serve_requests()? {
        return Ok(true);
    }
    let step = |reach| Ok(flush_step(core, reach)? || compact_step(core, Caller::Program, reach)?);
    // The program may ask whether anything at all is due.
    Ok(step(Reach::Agenda)? || (core.keyspaces.len() > FEW && step(Reach::All)?))
}

/// Does a task of the queue. Returns whether there was any work.
pub(super) fn run_task(core: &Core, task: Task) -> bool {
    let done = match task {
        Task::Flush(_) => flush_step(core, Reach::Agenda),
        Task::Compaction(_) => compact_step(core, Caller::Background, Reach::Agenda),
    };
    // A failure was reported. The work is repeated later, for example when a full disk has space again.
    done.unwrap_or(false)
}

/// Does one piece of the work that writers may wait for: prepares the next log segment if necessary, and
/// flushes memtables. Returns whether there was a flush.
fn flush_step(core: &Core, reach: Reach) -> Result<bool> {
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
    let keyspaces = match reach {
        Reach::Agenda => core.keyspaces.for_flushes(core.store.env.monotonic()),
        Reach::All => core.all_keyspaces(),
    };
    seal_expired(core, &keyspaces);
    seal_for_space(core, &keyspaces);
    seal_for_log(core);
    flush_pending(core)
}

/// Purges expired keys, and runs the compactions that are needed most. If there are none, estimates dead
/// space. Returns whether there was any work.
fn compact_step(core: &Core, caller: Caller, reach: Reach) -> Result<bool> {
    core.store.health.check_writable()?;
    // The thread that flushes may be busy.
    core.committer.prepare_next_segment()?;
    core.committer.trim_closed_segments();
    let marked = core.keyspaces.agenda.len();
    let keyspaces = match reach {
        Reach::Agenda => core.keyspaces.for_compactions(core.store.env.monotonic()),
        Reach::All => core.all_keyspaces(),
    };
    let has_left_marks = core.keyspaces.agenda.len() > 0 && keyspaces.len() < core.keyspaces.len();
    watch_expiry(core, &keyspaces)?;
    reclaim_wanted(core)?;
    let is_paused = || core.store.disk.is_paused();
    if is_paused() {
        drop_dead_tables(core)?;
        if !is_paused() {
            return Ok(true);
        }
    } else {
        // Some purge may always be due, so a compaction follows in the same step.
        let has_purged = purge_due(core, &keyspaces);
        let has_filtered = build_prefix_filters(core);
        let has_rebundled = rebundle_due(core)?;
        let has_worked = compact_once(core, caller, &keyspaces)? || estimate_idle(core, &keyspaces);
        if has_worked || has_purged || has_filtered || has_rebundled {
            return Ok(true);
        }
    }
    // Keyspaces that wait for a thread are marked again, so only a shorter agenda is progress.
    if has_left_marks && core.keyspaces.agenda.len() < marked {
        return Ok(true);
    }
    if !keyspaces.iter().any(|keyspace| expects_runs(core, keyspace)) {
        core.committer.spare.release();
    }
    core.share_memory(true);
    core.remove_obsolete();
    core.replenish(0);
    Ok(false)
}

/// Notes whether anything expires in these keyspaces, and lets their ages follow the clock.
fn watch_expiry(core: &Core, keyspaces: &[Arc<KeyspaceState>]) -> Result<()> {
    let has_expiry = keyspaces.iter().any(|one| one.ttl_buckets.has_ttl() || is_purged(one));
    if has_expiry || keyspaces.len() == core.keyspaces.len() {
        core.timing.has_expiry.store(has_expiry, Ordering::Relaxed);
    }
    for keyspace in keyspaces {
        match ttl::follow_clock(core, keyspace) {
            // The rest of the step may free space.
            Err(error) if error.is_shortage() => {}
            followed => followed?,
        }
    }
    Ok(())
}

/// A store that is read-only for lack of space still removes what nobody needs. Only durable edits have made
/// it so.
fn free_for_log(core: &Core) {
    if core.store.health.is_short() {
        core.remove_obsolete();
        core.remove_old_segments();
    }
}
