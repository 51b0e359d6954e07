//! The compactions that a program asks for. They run on its thread.

use super::bypass::Bypass;
use super::estimates::expects_runs;
use super::new_tables::forget_removed_tables;
use super::outdated::is_outdated;
use super::pick_context::with_pick_context;
use super::room::run_within_space;
use super::scheduler::keep_limit;
use super::space::is_fifo;
use super::{fifo, interrupts};
use crate::compaction::{self, ManualPlan, Pick, PickContext, Region};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{FileMeta, KeyspaceEdit};
use crate::read::Bounds;
use crate::retention::Marked;
use crate::store::Core;
use crate::workers::{Counted, Lane, stand_in};
use std::sync::Arc;

/// Drops the tables that lie within a range.
pub(crate) fn drop_tables(core: &Core, keyspace: &Arc<KeyspaceState>, bounds: &Bounds) -> Result<()> {
    let within = || {
        let has_operands = keyspace.record_and_options().0.merge_operator.is_some();
        compaction::picker::tables_within(&keyspace.version(), has_operands, |key| bounds.contains(key))
    };
    if within().is_empty() {
        return core.store.health.check_writable();
    }
    // A running compaction may take a moment, and other keyspaces need `ddl` meanwhile. So the claim comes
    // first, against the order of locks, and is given up if `ddl` is not free.
    let claim = keyspace.claims.interrupt_and_claim_all();
    let _locks = if let Some(ddl) = core.locks.ddl.try_lock() {
        (ddl, claim)
    } else {
        drop(claim);
        (core.locks.ddl.lock(), keyspace.claims.interrupt_and_claim_all())
    };
    core.store.health.check_writable()?;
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
    keyspace.estimates.note_drop();
    core.committer.backpressure.progress.signal();
    core.remove_replaced();
    Ok(())
}

/// Compacts the tables of a range down to the last level. Tells `progress` the bytes that are done, and all.
/// Stops if that returns `false`.
pub(crate) fn compact_range(
    core: &Core,
    keyspace: &Arc<KeyspaceState>,
    bounds: &Bounds,
    progress: &mut dyn FnMut(u64, u64) -> bool,
) -> Result<()> {
    // A purge runs on a thread of the pool, and may wait for a compaction that sleeps.
    if core.is_limited_in_pool() {
        stand_in::call();
    }
    // The plan trusts all newer tables. So background work must be as thorough as its own steps from now on.
    // A compaction that has begun may also have older options, and snapshots that are released since.
    let _counted = Counted::new(&keyspace.manual_compactions);
    keyspace.claims.wait_for_running();
    while interrupts::go_on(rewrite_clipped(core, keyspace))? {}
    let mut plan = ManualPlan::new(
        &keyspace.version(),
        bounds.lower(),
        bounds.upper(),
        core.store.versions.new_file_number(),
    );
    {
        // The state would keep replaced tables on disk.
        let state = keyspace.read_state();
        let all = state.values().slots().iter().map(|slot| slot.meta().number);
        plan.set_values(all, state.values().with_keys_in(bounds.lower(), bounds.upper()));
    }
    let all = plan.bytes_left(&keyspace.version());
    let mut done = 0;
    loop {
        if !progress(done, all) {
            return Ok(());
        }
        let has_worked = interrupts::go_on(step(core, keyspace, &mut plan));
        // Background work may have waited for the claim or for the threads.
        core.wake_for(keyspace);
        if !has_worked? {
            break;
        }
        done = done.max(all.saturating_sub(plan.bytes_left(&keyspace.version())));
    }
    // A compaction that has done a part of the work still holds the tables that it has replaced.
    keyspace.claims.wait_for_running();
    core.remove_replaced();
    progress(all, all);
    Ok(())
}

/// Rewrites a table that an interrupted compaction has clipped. Its file may have keys of any range before
/// its bounds. Returns whether there was one.
fn rewrite_clipped(core: &Core, keyspace: &Arc<KeyspaceState>) -> Result<bool> {
    let pick = || with_pick_context(core, keyspace, compaction::picker::clipped::pick);
    if pick().is_none() {
        return Ok(false);
    }
    let _all = keyspace.claims.claim_all();
    core.store.health.check_writable()?;
    pick().map_or(Ok(false), |pick| run_within_space(core, keyspace, pick, 1).map(|()| true))
}

/// Runs the next step of a plan, or waits for the compactions in its way. Returns `false` at the end.
fn step(core: &Core, keyspace: &Arc<KeyspaceState>, plan: &mut ManualPlan) -> Result<bool> {
    core.store.health.check_writable()?;
    if fifo::excess(keyspace).is_some() {
        let _all = keyspace.claims.claim_all();
        return keep_limit(core, keyspace).map(|_| !keyspace.is_dropped());
    }
    let Some(region) = next(core, keyspace, plan).map(|pick| Region::of(&pick.choice)) else {
        return Ok(false);
    };
    let _claim = keyspace.claims.claim(&region);
    core.store.health.check_writable()?;
    if let Some(pick) = next(core, keyspace, plan)
        && Region::of(&pick.choice) == region
    {
        let is_busy = expects_runs(core, keyspace);
        // One step follows the other at once. So the compactions that writers need would never find a free
        // thread.
        let wanted = if is_busy || core.is_limited_in_pool() { 1 } else { pick.choice.max_threads() };
        let taken = core.committer.workers.take(Lane::Manual, wanted, is_busy);
        run_within_space(core, keyspace, pick, taken.threads)?;
    }
    Ok(true)
}

fn next(core: &Core, keyspace: &KeyspaceState, plan: &mut ManualPlan) -> Option<Pick> {
    with_pick_context(core, keyspace, |version, context| {
        // Tables that are deleted whole need no room, and the compactions may need theirs.
        let may_drop = !is_fifo(keyspace) && core.space().is_some_and(|space| !space.is_enough_for(0));
        let drop = if may_drop { compaction::picker::only_drops(version, context) } else { None };
        drop.or_else(|| plan.next(version, context, &|table| is_done(core, keyspace, context, table)))
    })
}

/// Whether a rewrite would change nothing in a value table, or in a table of the last level.
fn is_done(core: &Core, keyspace: &KeyspaceState, context: &PickContext<'_>, meta: &Arc<FileMeta>) -> bool {
    let (options, slot) = (context.options, core.caches.tables.slot(meta));
    // The compaction reports a table that cannot be read.
    let Ok(table) = slot.table() else { return false };
    let lacks_collected = options.collector.as_ref().is_some_and(|by| table.collected(by.name()).is_none());
    let may_lose_entries = || {
        options.filter.is_some()
            || options.fold.is_some()
            || meta.deletes + meta.range_tombstones > 0
            || meta.clipped
            || meta.half_expired_at.is_some()
            || meta.min_seqno <= context.expired.horizon()
            || table.properties().user_keys < meta.entries
    };
    // Such a keyspace learns of its damaged tables from compactions.
    let is_damaged = || options.keep_unreadable && core.caches.tables.slot(meta).verify().is_err();
    compaction::has_last_layout(&table, options)
        && (meta.is_value_table()
            || !(may_lose_entries() || lacks_collected || is_outdated(core, keyspace, meta)))
        && !is_damaged()
}
