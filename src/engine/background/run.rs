//! Runs one compaction, from the picked tables to the new version.

use super::estimates::estimate;
use super::flush::flush_pending;
use super::giving_way::GivingWay;
use super::interrupts::{self, INTERRUPTED};
use super::new_tables::{job_context, replace_tables};
use super::told_job::ToldJob;
use crate::compaction::{self, Choice, JobContext, Pick, Reason, Region, Report, picker};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::hook::CompactionInfo;
use crate::job::JobKind;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{DataFile, FileMeta};
use crate::store::Core;
use crate::tables::TableSlot;
use crate::workers::stand_in;
use esker_table::SeqNo;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Runs a compaction on up to `threads` threads, and installs its result.
pub(super) fn run_pick(
    core: &Core,
    keyspace: &Arc<KeyspaceState>,
    pick: &Pick,
    threads: usize,
) -> Result<()> {
    debug_assert_eq!(picker::check(&keyspace.version(), &pick.choice), Ok(()), "{pick:?}");
    debug_assert!(
        keyspace.claims.running().iter().any(|claimed| claimed.has_runs_of(&Region::of(&pick.choice))),
        "{pick:?} has no claim"
    );
    let began = core.store.env.monotonic();
    let job = tell_begun(core, keyspace, pick);
    let giving_way = GivingWay::new(core, pick);
    let between = between_entries(core, keyspace, pick, &giving_way);
    let mut context = JobContext {
        threads,
        is_thorough: keyspace.manual_compactions.load(Ordering::Relaxed) > 0,
        ..job_context(core, keyspace, Some(&between))
    };
    if let (Some(filter), Choice::Compact(compaction)) = (context.options.filter.clone(), &pick.choice) {
        let is_full = compaction.tables().count()
            == keyspace.version().runs().map(|run| run.tables.len()).sum::<usize>();
        let info = CompactionInfo { is_manual: pick.reason == Reason::Manual, is_full };
        if let Some(own) =
            context.panics.call("the compaction filter", None, || filter.for_compaction(&info)).flatten()
        {
            Arc::make_mut(&mut context.options).values.filter = Some(own.into());
            // Such a filter may rely on getting the keys in order.
            context.threads = 1;
        }
    }
    let ended = || {
        pick.choice.tables().map(|table| keyspace.estimates.dead(table, &context.expired).ended).sum::<u64>()
    };
    let ended_before = ended();
    keyspace.work.compacting.fetch_add(1, Ordering::Relaxed);
    let done = compaction::run(&context, &pick.choice);
    let at_once = keyspace.work.compacting.fetch_sub(1, Ordering::Relaxed);
    let done = match done {
        Err(error) if leave_out_unreadable(core, keyspace, pick, &error) => return Err(error),
        done => core.note_failure(done)?,
    };
    if let Some(what) = done.warning {
        core.store.events.report(&what);
    }
    let (tables, report) = (done.edit.added.len(), done.report);
    let is_held_back = |&oldest: &SeqNo| pick.choice.tables().any(|table| table.max_seqno > oldest);
    // *Ended* entries are those that the fold drops at the bottom. The compaction could drop all of them if
    // no snapshot needed one and no more entries ended during the compaction.
    let could_drop_ended = context.snapshots.is_empty() && ended() == ended_before;
    let added: Vec<Arc<FileMeta>> = done.edit.added.iter().map(|added| added.meta.clone()).collect();
    let is_at_bottom = matches!(&pick.choice, Choice::Compact(compaction) if compaction.below(&keyspace.version()).is_empty());
    if let Some(share) = report.overwrites {
        keyspace.backlog.note_overwrites(share, report.bytes_read, &keyspace.version());
    }
    let heirs = pass_credit_on(core, &pick.choice, &added);
    let outputs = done.edit.added.clone();
    replace_tables(core, keyspace, done.edit)?;
    job.end(&outputs);
    drop(outputs);
    drop(heirs);
    if let Choice::Drop { .. } = pick.choice {
        keyspace.estimates.note_drop();
    }
    if let (Reason::Idle | Reason::FullDisk, Choice::Compact(compaction)) = (pick.reason, &pick.choice)
        && compaction.cuts.borders.is_empty()
        && !context.snapshots.first().is_some_and(is_held_back)
    {
        // Do not schedule another compaction for the droppable entries that remain. This compaction kept them
        // although no snapshot needed them, so another compaction would keep them too.
        let at_bottom = could_drop_ended && is_at_bottom;
        for table in added {
            let found = estimate(core, keyspace, &keyspace.version(), &table);
            keyspace.estimates.note(&table, found.after_compaction(at_bottom));
        }
    }
    let took = core.store.env.monotonic().saturating_sub(began + giving_way.slept() / threads as u32);
    // Writers would never wait for these.
    let is_only_for_scans = pick.reason == Reason::Seeks && pick.choice.bytes_out_of_l0() == 0;
    if report.bytes_read > 0
        && !is_only_for_scans
        && !matches!(
            pick.reason,
            Reason::Manual | Reason::Outdated | Reason::OldKey | Reason::Rescue | Reason::ExpiredEntries
        )
    {
        // Compactions that run side by side share their time.
        keyspace.backlog.note_compaction(pick.choice.bytes_out_of_l0(), took / at_once as u32);
    }
    tell_compacted(core, keyspace, pick.choice.output_level(), tables, &report, began);
    Ok(())
}

fn tell_begun<'a>(core: &'a Core, keyspace: &KeyspaceState, pick: &Pick) -> ToldJob<'a> {
    core.store.events.emit(&Event::CompactionBegin {
        keyspace: keyspace.name().to_owned(),
        output_level: pick.choice.output_level(),
        tables: pick.choice.tables().count(),
        bytes: pick.choice.tables().map(|t| t.size).sum(),
        reason: pick.reason.words(),
    });
    let kind = if pick.reason == Reason::Manual { JobKind::ManualCompaction } else { JobKind::Compaction };
    let inputs =
        pick.choice.inputs().iter().flat_map(|run| run.tables.iter().map(|table| (run.level, &**table)));
    ToldJob::begin(core, keyspace, kind, inputs, pick.choice.output_level())
}

/// Divides the credit of a compaction's oldest run among the `added` tables, which still cost scans a run.
/// Returns their slots, which must live until a version has them.
fn pass_credit_on(core: &Core, choice: &Choice, added: &[Arc<FileMeta>]) -> Vec<Arc<TableSlot>> {
    let Choice::Compact(compaction) = choice else { return Vec::new() };
    let oldest = compaction.inputs.last().into_iter().flat_map(|run| &run.tables);
    let credit = oldest.map(|table| core.caches.tables.slot(table).credit()).fold(0, u64::saturating_add);
    let tables = added.iter().filter(|table| credit > 0 && !table.is_value_table());
    let heirs: Vec<_> = tables.map(|table| core.caches.tables.slot(table)).collect();
    heirs.iter().for_each(|heir| heir.add_credit(credit / heirs.len() as u64));
    heirs
}

/// What a compaction does between its entries. If it may sleep for a rate limit, its thread first leaves the
/// pool.
fn between_entries<'a>(
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    pick: &Pick,
    giving_way: &'a GivingWay<'a>,
) -> impl Fn() -> Result<()> + 'a {
    let was_limited = core.is_limited_in_pool();
    if was_limited && matches!(pick.choice, Choice::Compact(_)) {
        stand_in::call();
    }
    move || {
        giving_way.sleep_if_crowded();
        // It counts as one of the pool's, so it must begin anew.
        if !was_limited && core.is_limited_in_pool() {
            return Err(INTERRUPTED);
        }
        serve_others(core, keyspace)
    }
}

/// Tells counters, writers and listeners that a compaction has installed `tables` tables.
pub(super) fn tell_compacted(
    core: &Core,
    keyspace: &KeyspaceState,
    output_level: usize,
    tables: usize,
    report: &Report,
    began: Duration,
) {
    core.store.health.full_disk.note_fit();
    core.note_tables();
    keyspace.work.compactions.fetch_add(1, Ordering::Relaxed);
    count(core, report, tables);
    core.remove_obsolete();
    core.replenish(0);
    core.committer.backpressure.progress.signal();
    core.store.events.emit(&Event::CompactionEnd {
        keyspace: keyspace.name().to_owned(),
        output_level,
        tables,
        bytes: report.bytes_written,
        blocks_copied: report.blocks_copied,
        entries_read: report.fate.read,
        took: core.store.env.monotonic().saturating_sub(began),
    });
}

/// Does the work that writers may be waiting for, in the middle of a long compaction. Fails if it must give
/// up.
pub(super) fn serve_others(core: &Core, keyspace: &KeyspaceState) -> Result<()> {
    interrupts::check(keyspace)?;
    serve_log(core)?;
    if !core.committer.workers.flushes_are_apart() && core.committer.backpressure.sealed_bytes() > 0 {
        flush_pending(core)?;
    }
    Ok(())
}

/// Begins the next segment of the log, before a writer has to.
pub(super) fn serve_log(core: &Core) -> Result<()> {
    if core.committer.log.wants_rotation.load(Ordering::Relaxed) {
        core.committer.rotate_early()?;
    }
    Ok(())
}

/// Adds a compaction that has added `tables` tables to the store's counters.
fn count(core: &Core, report: &Report, tables: usize) {
    let metrics = &core.store.metrics.write;
    metrics.compactions.add(1);
    metrics.expired.add(report.fate.expired);
    metrics.compaction_bytes.add(report.bytes_written);
    metrics.compaction_read_bytes.add(report.bytes_read);
    // One sync for each new table, one for their directory and one for the MANIFEST.
    let written = if report.bytes_written > 0 { tables as u64 } else { 0 };
    metrics.fsyncs.add(written + u64::from(written > 0) + 1);
}

/// If a compaction failed because a table is damaged, and `keep_unreadable` is set for the keyspace, leaves
/// the table out of further compactions. So also after a rescue, and for any attached table that cannot be
/// read: nothing may have read it before, and it says nothing about the health of the disk. Returns whether
/// it left a table out.
fn leave_out_unreadable(core: &Core, keyspace: &KeyspaceState, pick: &Pick, error: &Error) -> bool {
    let choice = &pick.choice;
    let is_at = |number: u64, path: Option<&Path>| Some(&*core.caches.tables.path(number)) == path;
    let unread =
        if let Error::Unsupported { path, .. } = error { Some(&**path) } else { error.damaged_table() };
    let attached = choice.tables().find(|table| !table.own && is_at(table.number, unread));
    let mut read = choice.tables().flat_map(|table| table.pointers.tables().chain([table.number]));
    let damaged = read
        .find(|&number| is_at(number, error.damaged_table()))
        .filter(|_| keyspace.options().keep_unreadable || pick.reason == Reason::Rescue);
    let Some(number) = damaged.or(attached.map(|table| table.number)) else { return false };
    for DataFile::Table(meta) in keyspace.version().files() {
        if Some(meta.number) == damaged {
            meta.guard.mark_damaged();
        }
    }
    keyspace.unreadable.add(number, error);
    core.store.events.report(error);
    true
}
