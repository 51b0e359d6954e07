//! Runs one compaction, from the picked tables to the new version.

use super::estimates::estimate;
use super::flush::flush_pending;
use super::giving_way::GivingWay;
use super::interrupts::{self, INTERRUPTED};
use super::new_tables::{job_context, replace_tables};
use super::told_job::ToldJob;
use crate::compaction::{self, Between, Choice, Done, JobContext, Pick, Reason, Region, Report, picker};
use crate::error::{Error, Result};
use crate::event::{Event, span};
use crate::hook::CompactionInfo;
use crate::job::JobKind;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{AddedFile, FileMeta};
use crate::store::Core;
use crate::tables::{Bundler, TableSlot};
use crate::workers::stand_in;
use esker_table::SeqNo;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Runs a compaction in one step on up to `threads` threads, and installs its result.
pub(super) fn run_pick(core: &Core, keyspace: &Arc<KeyspaceState>, pick: Pick, threads: usize) -> Result<()> {
    let choice = pick.choice.clone();
    with_job(core, keyspace, pick, threads, |job| job.install(&choice).map(drop))
}

/// A compaction that has begun.
pub(super) struct Job<'a> {
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    reason: Reason,
    context: JobContext<'a>,
    /// What its steps have installed and counted so far.
    outputs: Vec<AddedFile>,
    report: Report,
}

/// Lets `work` do the steps of a compaction, and tells listeners and writers of it.
pub(super) fn with_job<T>(
    core: &Core,
    keyspace: &Arc<KeyspaceState>,
    pick: Pick,
    threads: usize,
    work: impl FnOnce(&mut Job<'_>) -> Result<T>,
) -> Result<T> {
    debug_assert_eq!(picker::check(&keyspace.version(), &pick.choice), Ok(()), "{pick:?}");
    debug_assert!(
        keyspace.claims.running().iter().any(|claimed| claimed.has_runs_of(&Region::of(&pick.choice))),
        "{pick:?} has no claim"
    );
    span!("compaction", core.store.dir);
    let began = core.store.env.monotonic();
    let told = tell_begun(core, keyspace, &pick);
    let giving_way = GivingWay::new(core, keyspace, pick.reason);
    let between = between_entries(core, keyspace, &giving_way);
    let context = context_for(core, keyspace, &pick, threads, &between);
    let (reason, output_level, is_paced) = (pick.reason, pick.choice.output_level(), sets_pace(&pick));
    // It would keep the tables that the steps pass on the disk.
    drop(pick);
    let (outputs, report) = (Vec::new(), Report::default());
    let mut job = Job { core, keyspace, reason, context, outputs, report };
    let compacting = keyspace.backlog.begin_compaction();
    let done = work(&mut job)?;
    let at_once = keyspace.backlog.debt().compacting;
    drop(compacting);
    told.end(&job.outputs);
    if let Some(share) = job.report.overwrites {
        keyspace.backlog.note_overwrites(share, job.report.bytes_read, &keyspace.version());
    }
    if is_paced && job.report.bytes_read > 0 {
        // Compactions that run side by side share their time.
        let took = core.store.env.monotonic().saturating_sub(began + giving_way.slept() / threads as u32);
        keyspace.backlog.note_compaction(job.report.bytes_out_of_l0, took / at_once as u32);
    }
    tell_ended(core, keyspace, output_level, job.outputs.len(), &job.report, began);
    Ok(done)
}

/// Whether writers may come to wait for compactions like this one.
fn sets_pace(pick: &Pick) -> bool {
    match pick.reason {
        Reason::Manual
        | Reason::Clipped
        | Reason::Outdated
        | Reason::OldKey
        | Reason::Rescue
        | Reason::ExpiredEntries => false,
        Reason::Seeks => pick.choice.bytes_out_of_l0() > 0,
        _ => true,
    }
}

fn context_for<'a>(
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    pick: &Pick,
    threads: usize,
    between: &'a Between<'a>,
) -> JobContext<'a> {
    let mut context = JobContext {
        threads,
        is_thorough: keyspace.manual_compactions.load(Ordering::Relaxed) > 0,
        ..job_context(core, keyspace, Some(between))
    };
    let Choice::Compact(compaction) = &pick.choice else { return context };
    // It may sleep for a rate limit, so its thread first leaves the pool.
    if core.is_limited_in_pool() {
        stand_in::call();
    }
    if let Some(filter) = context.options.filter.clone() {
        let all = keyspace.version().runs().map(|run| run.tables.len()).sum::<usize>();
        let info = CompactionInfo {
            is_manual: pick.reason == Reason::Manual,
            is_full: compaction.tables().count() == all,
        };
        if let Some(own) =
            context.panics.call("the compaction filter", None, || filter.for_compaction(&info)).flatten()
        {
            Arc::make_mut(&mut context.options).values.filter = Some(own.into());
            // Such a filter may rely on getting the keys in order.
            context.threads = 1;
        }
    }
    context
}

impl<'a> Job<'a> {
    /// A compaction that is too short to give way to anything, and whose tables go to `bundler`.
    pub(super) fn small(
        core: &'a Core,
        keyspace: &'a KeyspaceState,
        pick: &Pick,
        bundler: &'a Bundler,
    ) -> Job<'a> {
        let context =
            JobContext { bundler: Some(bundler), ..context_for(core, keyspace, pick, 1, &|| Ok(())) };
        Job { core, keyspace, reason: pick.reason, context, outputs: Vec::new(), report: Report::default() }
    }

    /// Runs one step, and installs its result. Returns the tables that it has written or moved.
    pub(super) fn install(&mut self, step: &Choice) -> Result<Vec<AddedFile>> {
        let Job { core, keyspace, .. } = *self;
        let (Done { edit, outputs, report, .. }, could_drop_ended) = self.write(step)?;
        if !edit.removed.is_empty() {
            let _heirs = pass_credit_on(core, step, &outputs);
            replace_tables(core, keyspace, edit)?;
        }
        self.note_survivors(step, &outputs, could_drop_ended);
        note_installed(core, &report, outputs.len());
        self.report.add(&report);
        self.outputs.extend_from_slice(&outputs);
        Ok(outputs)
    }

    /// Runs one step. Also returns whether it could drop the entries that the fold ends.
    pub(super) fn write(&self, step: &Choice) -> Result<(Done, bool)> {
        let Job { core, keyspace, reason, .. } = *self;
        let ended_before = self.ended_in(step);
        let done = match compaction::run(&self.context, step) {
            Err(error) if leave_out_unreadable(core, keyspace, step, reason, &error) => return Err(error),
            done => core.note_failure(done)?,
        };
        done.warning.as_ref().inspect(|what| core.store.events.report(what));
        let could_drop_ended = self.context.snapshots.is_empty() && self.ended_in(step) == ended_before;
        let is_at_bottom =
            matches!(step, Choice::Compact(compaction) if compaction.below(&keyspace.version()).is_empty());
        Ok((done, could_drop_ended && is_at_bottom))
    }

    /// The number of entries of the inputs that the fold drops at the bottom.
    fn ended_in(&self, step: &Choice) -> u64 {
        step.tables().map(|table| self.keyspace.estimates.dead(table, &self.context.expired).ended).sum()
    }

    /// Updates the estimates of dead space after a step.
    ///
    /// After a compaction for space, no further one is scheduled for the droppable entries that remain. It
    /// has kept them although no snapshot needed them, so another would keep them too.
    pub(super) fn note_survivors(&self, step: &Choice, outputs: &[AddedFile], could_drop_ended: bool) {
        let Job { core, keyspace, .. } = *self;
        if let Choice::Drop { .. } = step {
            keyspace.estimates.note_drop();
        }
        let is_held_back = |&oldest: &SeqNo| step.tables().any(|table| table.max_seqno > oldest);
        if let (Reason::Idle | Reason::FullDisk, Choice::Compact(compaction)) = (self.reason, step)
            && compaction.cuts.borders.is_empty()
            && !self.context.snapshots.first().is_some_and(is_held_back)
        {
            for AddedFile { meta, .. } in outputs {
                let found = estimate(core, keyspace, &keyspace.version(), meta);
                keyspace.estimates.note(meta, found.after_compaction(could_drop_ended));
            }
        }
    }
}

pub(super) fn tell_begun<'a>(core: &'a Core, keyspace: &KeyspaceState, pick: &Pick) -> ToldJob<'a> {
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
fn pass_credit_on(core: &Core, choice: &Choice, added: &[AddedFile]) -> Vec<Arc<TableSlot>> {
    let Choice::Compact(compaction) = choice else { return Vec::new() };
    let oldest = compaction.inputs.last().into_iter().flat_map(|run| &run.tables);
    let credit = oldest.map(|table| core.caches.tables.slot(table).credit()).fold(0, u64::saturating_add);
    let tables = added.iter().map(|file| &file.meta).filter(|table| credit > 0 && !table.is_value_table());
    let heirs: Vec<_> = tables.map(|table| core.caches.tables.slot(table)).collect();
    heirs.iter().for_each(|heir| heir.add_credit(credit / heirs.len() as u64));
    heirs
}

/// What a compaction does between its entries.
fn between_entries<'a>(
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    giving_way: &'a GivingWay<'a>,
) -> impl Fn() -> Result<()> + 'a {
    let was_limited = core.is_limited_in_pool();
    move || {
        giving_way.sleep_if_crowded();
        // It counts as one of the pool's, so it must begin anew.
        if !was_limited && core.is_limited_in_pool() {
            return Err(INTERRUPTED);
        }
        serve_others(core, keyspace)
    }
}

/// Tells counters and writers that a step of a compaction has installed `tables` tables.
pub(super) fn note_installed(core: &Core, report: &Report, tables: usize) {
    core.store.disk.note_fit();
    core.note_tables();
    count(core, report, tables);
    core.committer.backpressure.progress.signal();
}

/// Tells counters, writers and listeners that a compaction has ended, with `tables` new tables.
pub(super) fn tell_ended(
    core: &Core,
    keyspace: &KeyspaceState,
    output_level: usize,
    tables: usize,
    report: &Report,
    began: Duration,
) {
    keyspace.work.compactions.fetch_add(1, Ordering::Relaxed);
    core.store.metrics.write.compactions.add(1);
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
    core.committer.prepare_next_segment()?;
    if !core.committer.workers.keep_one_for_flushes() && core.committer.backpressure.sealed_bytes() > 0 {
        flush_pending(core)?;
    }
    Ok(())
}

/// Adds a step that has added `tables` tables to the store's counters.
fn count(core: &Core, report: &Report, tables: usize) {
    let metrics = &core.store.metrics.write;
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
fn leave_out_unreadable(
    core: &Core,
    keyspace: &KeyspaceState,
    choice: &Choice,
    reason: Reason,
    error: &Error,
) -> bool {
    let is_at = |table: &FileMeta, path: Option<&Path>| Some(&*core.caches.tables.name(table)) == path;
    let unread =
        if let Error::Unsupported { path, .. } = error { Some(&**path) } else { error.damaged_table() };
    let attached = choice.tables().find(|table| !table.own && is_at(table, unread));
    let version = keyspace.version();
    let value_tables = choice.tables().flat_map(|table| table.pointers.tables());
    let value_tables = value_tables.filter_map(|number| Some(&version.values.get(&number)?.meta));
    let damaged = (choice.tables().chain(value_tables))
        .find(|table| is_at(table, error.damaged_table()))
        .filter(|_| keyspace.options().keep_unreadable || reason == Reason::Rescue)
        .inspect(|table| table.guard.mark_damaged());
    let Some(number) = damaged.or(attached).map(|table| table.number) else { return false };
    keyspace.unreadable.add(number, error);
    core.store.events.report(error);
    true
}
