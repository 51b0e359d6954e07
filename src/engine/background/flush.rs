//! Flushes: which sealed memtables are written to tables together, and how these tables become part of the
//! store.
//!
//! Each flush syncs its tables, the directory, the MANIFEST and often the log. If hundreds of keyspaces share
//! the memory, their memtables are small, and these syncs would take most of the time. So small memtables are
//! flushed together. In this example, k7 is the memtable of keyspace 7:
//!
//! ```text
//!   sealed because memory is short    k7                   the largest memtable
//!   sealed with it                    k2 k3 k5 k9 ...      the next largest, until they are worth a flush
//!   one table for each keyspace       ▪  ▪  ▪  ▪  ▪        synced in parallel; many small ones share a bundle
//!   one sync of the directory, one of the log, one edit of the MANIFEST
//! ```

use super::new_tables::{discard, install, job_context, write_bundles};
use super::told_job::ToldJob;
use crate::compaction::{self, Flushed};
use crate::error::{Error, Result};
use crate::event::{Event, span};
use crate::job::JobKind;
use crate::keyspaces::{KeyspaceState, Sealed};
use crate::lock_order::Guard;
use crate::manifest::{AddedFile, KeyspaceEdit, KeyspaceId, VersionEdit};
use crate::sorted::FlatMap;
use crate::store::{Core, ttl};
use crate::sync::std_lock;
use crate::tables::{Bundler, UnsyncedTable};
use crate::workers::side_by_side;
use esker_table::SeqNo;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The maximum number of keyspaces in one flush. Their memory is released only when all are flushed, and
/// writers may be waiting for it.
const MAX_TOGETHER: usize = 256;

/// The maximum number of keyspaces whose tables are synced at the same time. Their files stay open until they
/// are synced.
const SYNCS_AT_ONCE: usize = 16;

/// The tables of a keyspace may go into a bundle if its memtables have at most this many bytes.
const SMALL: usize = 32 << 10;

/// The part of a flush that concerns one keyspace.
struct KeyspaceFlush<'a> {
    keyspace: &'a Arc<KeyspaceState>,
    sealed: Vec<Sealed>,
    added: Vec<AddedFile>,
    /// Dropped last. So whoever has waited for the flush knows that it keeps no table on disk any more.
    _flushing: Guard<'a, ()>,
}

impl KeyspaceFlush<'_> {
    /// Every entry of the keyspace up to this sequence number is in the sealed memtables, or in tables
    /// already.
    fn seqno(&self) -> SeqNo {
        self.sealed.last().map_or(0, |last| last.seqno)
    }

    /// The estimated memory of the sealed memtables.
    fn memory(&self) -> usize {
        self.sealed.iter().map(|s| s.mem.size()).sum()
    }

    fn is_small(&self) -> bool {
        self.memory() <= SMALL
    }

    /// The size of the new tables in bytes.
    fn bytes(&self) -> u64 {
        self.added.iter().map(|file| file.meta.size).sum()
    }
}

/// Flushes the sealed memtables of one keyspace, or of several if they are small. Returns whether there were
/// any.
pub(super) fn flush_pending(core: &Core) -> Result<bool> {
    let waiting = core.committer.sealed_keyspaces(MAX_TOGETHER);
    if waiting.is_empty() {
        return Ok(false);
    }
    if core.store.disk.is_full() {
        // Seal the active memtables too, so that the flush leaves out entries that were deleted in the
        // meantime.
        waiting.iter().for_each(|keyspace| core.committer.seal(keyspace.id));
    }
    let enough = core.committer.limits.memtable_bytes / 2;
    let mut bytes = 0;
    let together = waiting.iter().take_while(|keyspace| {
        let before = bytes;
        bytes += keyspace.sealed().iter().map(|s| s.mem.size()).sum::<usize>();
        before == 0 || bytes <= enough
    });
    let together = together.count();
    flush_together(core, &waiting[..together])
}

/// Seals and flushes a keyspace, so that everything written before is in tables.
pub(crate) fn flush_keyspace(core: &Core, keyspace: &Arc<KeyspaceState>) -> Result<()> {
    flush_keyspaces(core, std::slice::from_ref(keyspace))
}

/// The same for several keyspaces, which share their syncs.
pub(crate) fn flush_keyspaces(core: &Core, keyspaces: &[Arc<KeyspaceState>]) -> Result<()> {
    flush_in_passing(core, keyspaces)?;
    // Not earlier: the compaction of L0 would begin without the last run, and that run would cost a second
    // compaction.
    for keyspace in keyspaces.iter().filter(|keyspace| keyspace.activity.has_filled()) {
        keyspace.activity.note_seal(false);
        core.keyspaces.agenda.mark(keyspace.id);
    }
    core.committer.workers.wake();
    Ok(())
}

/// The same, but compactions do not take it for the end of the writes.
pub(super) fn flush_in_passing(core: &Core, keyspaces: &[Arc<KeyspaceState>]) -> Result<()> {
    core.store.health.check_writable()?;
    for keyspace in keyspaces {
        core.committer.seal(keyspace.id);
    }
    for some in keyspaces.chunks(MAX_TOGETHER) {
        // Writers may seal memtables as fast as they are flushed. So the loop must not wait for those.
        let due: Vec<_> = some.iter().map(|one| one.sealed().last().map(|last| last.seqno)).collect();
        while flush_together(core, some)? && some.iter().zip(&due).any(|(one, &due)| has_due(one, due)) {}
    }
    Ok(())
}

/// Removes the segments that no memtable needs. A flush of nothing makes no edit, and the drop of a keyspace
/// leaves the log alone.
pub(crate) fn release_log(core: &Core) -> Result<()> {
    core.note_failure(core.committer.leave_idle_segment(true))?;
    let oldest = core.committer.oldest_needed_segment(&FlatMap::new()).min(core.store.versions.newest_wal());
    if oldest > core.store.versions.oldest_wal() {
        // A subscription may still read them after a power loss.
        core.sync_log()?;
        core.log_and_apply(VersionEdit { oldest_wal: Some(oldest), ..VersionEdit::default() }, |_| ())?;
    }
    core.remove_old_segments();
    Ok(())
}

/// Whether a memtable that was sealed at or before the sequence number `due` still waits for its flush.
fn has_due(keyspace: &KeyspaceState, due: Option<SeqNo>) -> bool {
    !keyspace.is_dropped() && keyspace.sealed().first().is_some_and(|oldest| Some(oldest.seqno) <= due)
}

/// Flushes the sealed memtables of these keyspaces. If another thread is flushing a keyspace, skips it, or
/// waits for that thread if there is nothing else to flush yet. Returns whether there were any sealed
/// memtables.
fn flush_together(core: &Core, keyspaces: &[Arc<KeyspaceState>]) -> Result<bool> {
    let mut flushes = Vec::with_capacity(keyspaces.len());
    for keyspace in keyspaces {
        let flushing = match keyspace.flushing.try_lock() {
            Some(flushing) => flushing,
            None if !flushes.is_empty() => continue,
            None => keyspace.flushing.lock(),
        };
        let sealed = keyspace.sealed();
        if !sealed.is_empty() && !keyspace.is_dropped() {
            flushes.push(KeyspaceFlush { keyspace, _flushing: flushing, sealed, added: Vec::new() });
        }
    }
    core.store.health.check_open()?;
    core.share_memory(false);
    if flushes.is_empty() {
        return Ok(false);
    }
    span!("flush", core.store.dir);
    let (began, taken) = (core.store.env.monotonic(), core.committer.backpressure.taken_bytes());
    let jobs = Vec::from_iter(
        flushes.iter().map(|flush| ToldJob::begin(core, flush.keyspace, JobKind::Flush, [], 0)),
    );
    let small = flushes.iter().filter(|flush| flush.is_small()).count();
    let bundler = core.settings.bundles(small).then(Bundler::default);
    let written =
        flushes.chunks_mut(SYNCS_AT_ONCE).try_for_each(|some| write_tables(core, some, bundler.as_ref()));
    let named = written.and_then(|()| match &bundler {
        Some(bundler) => {
            write_bundles(core, bundler, flushes.iter_mut().map(|flush| &mut flush.added)).map(drop)
        }
        None => sync_names(core, &flushes),
    });
    let ready = named.and_then(|()| ready_log(core, &flushes));
    let oldest = ready.inspect_err(|_| discard(core, flushes.iter().flat_map(|flush| &flush.added)))?;
    put_in_force(core, &flushes, oldest)?;
    let took = core.store.env.monotonic().saturating_sub(began);
    let memory: usize = flushes.iter().map(KeyspaceFlush::memory).sum();
    core.committer.workers.note_flush(memory as u64, core.committer.backpressure.taken_bytes() - taken);
    tell_flushed(core, &flushes, took);
    jobs.into_iter().zip(&flushes).for_each(|(job, flush)| job.end(&flush.added));
    Ok(true)
}

/// Writes and syncs the tables of some keyspaces, but not the directory. Small ones only go to the `bundler`.
fn write_tables(core: &Core, flushes: &mut [KeyspaceFlush<'_>], bundler: Option<&Bundler>) -> Result<()> {
    for flush in &*flushes {
        core.committer.wait_visible(flush.seqno());
        // A read may still need the state before a hidden write, and a table would not keep that.
        core.note_failure(core.committer.sync_hidden(flush.seqno()))?;
        core.store.events.emit(&Event::FlushBegin { keyspace: flush.keyspace.name().to_owned() });
    }
    let (mut unsynced, mut written) = (Vec::with_capacity(flushes.len()), FlatMap::new());
    let outcome = write_side_by_side(core, flushes, bundler, &mut written);
    for flush in &mut *flushes {
        let Some(Flushed { added, unsynced: tables, overwrites }) = written.remove(&flush.keyspace.id) else {
            continue;
        };
        flush.added = added;
        if let Some(share) = overwrites {
            flush.keyspace.backlog.note_overwrites(share, flush.bytes(), &flush.keyspace.version());
        }
        unsynced.extend(tables);
    }
    let synced = outcome.and_then(|()| sync_tables(core, &unsynced));
    if synced.is_err() {
        // Remove the tables before calling `note_failure`. On a full disk, that call records the current free
        // space, and flushes pause until more is free.
        drop(unsynced);
        for flush in flushes {
            discard(core, std::mem::take(&mut flush.added).iter());
        }
    }
    core.note_failure(synced)
}

/// Gives each keyspace to the next free thread. A large one gets further threads, by its share of the memory.
/// `written` gets the tables of each keyspace, also if another one fails.
fn write_side_by_side(
    core: &Core,
    flushes: &[KeyspaceFlush<'_>],
    bundler: Option<&Bundler>,
    written: &mut FlatMap<KeyspaceId, Flushed>,
) -> Result<()> {
    let all_threads = core.committer.workers.flush_threads();
    let memory_a_thread = flushes.iter().map(KeyspaceFlush::memory).sum::<usize>() / all_threads;
    let threads_of = |flush: &KeyspaceFlush<'_>| {
        ((flush.memory() + memory_a_thread / 2) / memory_a_thread.max(1)).clamp(1, all_threads)
    };
    let further: usize = flushes.iter().map(|flush| threads_of(flush) - 1).sum();
    let (queue, written) = (Mutex::new(flushes.iter()), Mutex::new(written));
    let work = |_: &()| {
        for flush in std::iter::from_fn(|| std_lock(&queue).next()) {
            let mut context = job_context(core, flush.keyspace, None);
            context.threads = threads_of(flush);
            context.bundler = bundler.filter(|_| flush.is_small());
            if flush.keyspace.options.log && flush.sealed.iter().any(|sealed| sealed.last_unlogged.is_some())
            {
                // Keep all deletes. A repair could find a put in the log, but not its delete.
                context.in_tables = Box::new(|_| true);
            }
            let mems: Vec<_> = flush.sealed.iter().map(|s| s.mem.clone()).collect();
            let flushed = compaction::flush(&context, &mems)?;
            std_lock(&written).insert(flush.keyspace.id, flushed);
        }
        Ok(())
    };
    let threads = vec![(); all_threads.saturating_sub(further).clamp(1, flushes.len())];
    side_by_side(core.store.env.background(), "esker-flush", &threads, work).map(drop)
}

/// Syncs tables in parallel, each on its own thread. A file system can then make them durable in one step
/// instead of one step for each.
fn sync_tables(core: &Core, tables: &[UnsyncedTable]) -> Result<()> {
    side_by_side(core.store.env.background(), "esker-sync", tables, UnsyncedTable::sync).map(drop)
}

fn sync_names(core: &Core, flushes: &[KeyspaceFlush<'_>]) -> Result<()> {
    if flushes.iter().all(|flush| flush.added.is_empty()) {
        return Ok(());
    }
    let synced = core.store.env.sync_dir(&core.store.dir);
    core.note_failure(synced.map_err(|error| Error::io(&core.store.dir, "sync", error)))
}

/// Prepares the log for the new tables: syncs it if necessary, and begins a new segment if no active memtable
/// has entries in the current one. Returns the oldest segment that is needed after the flush.
fn ready_log(core: &Core, flushes: &[KeyspaceFlush<'_>]) -> Result<u64> {
    // A table makes its entries durable. So all earlier writes must be made durable first. Otherwise a power
    // loss could lose an earlier write, or a part of a batch, and keep a later one. If only one keyspace has
    // unflushed entries, the tables have all earlier writes and no sync is needed.
    if flushes.len() > 1 || flushes.iter().any(|flush| core.committer.others_unflushed(flush.keyspace.id)) {
        let last = flushes.iter().filter_map(|flush| flush.sealed.last());
        let lsn = last.map(|sealed| sealed.lsn).max().unwrap_or(0);
        core.note_failure(core.committer.sync_under_locks(lsn))?;
    }
    let is_space_scarce = core.space().is_some_and(|space| !space.is_enough_for(0));
    core.note_failure(core.committer.leave_idle_segment(is_space_scarce))?;
    // The MANIFEST may only name segments that exist. The segment that records are appended to may have no
    // file yet.
    let oldest = core.committer.oldest_needed_segment(&counts(flushes)).min(core.store.versions.newest_wal());
    if core.committer.log.keeps_changes.load(Ordering::SeqCst) {
        // A subscription reads the log. So a power loss must not leave entries in tables that the log has
        // lost.
        core.sync_log()?;
    }
    // A submitted write may still be in the log's buffer. The feed of another process would find it only in a
    // table, and call it unlogged.
    let lsn = flushes.iter().flat_map(|flush| &flush.sealed).map(|sealed| sealed.lsn).max();
    core.committer.write_to_os(lsn.unwrap_or(0).min(core.committer.unwritten_end()))?;
    Ok(oldest)
}

/// The number of memtables of each keyspace.
fn counts(flushes: &[KeyspaceFlush<'_>]) -> FlatMap<KeyspaceId, usize> {
    flushes.iter().map(|flush| (flush.keyspace.id, flush.sealed.len())).collect()
}

/// Records the tables in the MANIFEST, shows them to readers, and releases the memtables.
fn put_in_force(core: &Core, flushes: &[KeyspaceFlush<'_>], oldest: u64) -> Result<()> {
    debug_assert!(
        flushes
            .iter()
            .all(|flush| flush.added.iter().all(|file| file.level == 0 || file.meta.is_value_table())),
        "a flush passes older tables"
    );
    debug_assert!(
        flushes.iter().all(|flush| flush.seqno() <= core.committer.visible()),
        "a writer is not done"
    );
    let keyspaces = flushes.iter().map(|flush| KeyspaceEdit {
        id: flush.keyspace.id,
        flushed_seqno: Some(flush.seqno()),
        bypassed_seqno: flush.sealed.iter().filter_map(|sealed| sealed.last_unlogged).max(),
        min_end: flush.keyspace.min_end.to_record(&flush.keyspace.read_state()),
        added: flush.added.clone(),
        ages: ttl::ages_up_to(core, flush.keyspace, flush.seqno()),
        ..KeyspaceEdit::default()
    });
    let edit = VersionEdit {
        oldest_wal: Some(oldest),
        last_seqno: flushes.iter().map(KeyspaceFlush::seqno).max(),
        keyspaces: keyspaces.collect(),
        ..VersionEdit::default()
    };
    let flushed: Vec<_> = flushes.iter().map(|flush| (&**flush.keyspace, flush.sealed.len())).collect();
    install(core, edit, &flushed)?;
    core.committer.note_flushed(&counts(flushes));
    if let Some(last) = flushes.iter().flat_map(|flush| &flush.sealed).map(|sealed| sealed.at).max() {
        core.committer.put_off_sync(last);
    }
    core.store.disk.note_fit();
    core.note_tables();
    let files: BTreeSet<u64> =
        flushes.iter().flat_map(|flush| &flush.added).map(|file| file.meta.file_number()).collect();
    // One sync for each file, one for their directory and one for the MANIFEST.
    core.store.metrics.write.fsyncs.add(files.len() as u64 + u64::from(!files.is_empty()) + 1);
    let sealed = flushes.iter().flat_map(|flush| &flush.sealed);
    core.committer.backpressure.remove_sealed_bytes(sealed.map(|sealed| sealed.mem.weight()).sum());
    keep_arena(core, flushes);
    core.remove_old_segments();
    core.replenish(0);
    core.committer.backpressure.progress.signal();
    core.committer.workers.wake();
    Ok(())
}

/// Keeps the arena of a full memtable for the next one.
fn keep_arena(core: &Core, flushes: &[KeyspaceFlush<'_>]) {
    let filled = flushes.iter().filter(|flush| flush.keyspace.activity.has_filled());
    let mut sealed = filled.flat_map(|flush| &flush.sealed);
    if let Some(full) = sealed.find(|sealed| core.committer.is_worth_an_arena(sealed.mem.size())) {
        core.committer.spare.keep(&full.mem);
    }
}

fn tell_flushed(core: &Core, flushes: &[KeyspaceFlush<'_>], took: Duration) {
    let memory: usize = flushes.iter().map(KeyspaceFlush::memory).sum();
    let all: u64 = flushes.iter().map(KeyspaceFlush::bytes).sum();
    for flush in flushes {
        let bytes = flush.bytes();
        // The memory of all these keyspaces is released together, so they share one rate.
        flush.keyspace.backlog.note_flush(memory as u64, all, took);
        if let Some(limit) = core.compaction_rate.get() {
            flush.keyspace.backlog.note_rate_limit(limit);
        }
        flush.keyspace.work.flushes.fetch_add(1, Ordering::Relaxed);
        core.store.metrics.write.flushes.add(1);
        core.store.metrics.write.flush_bytes.add(bytes);
        let keyspace = flush.keyspace.name().to_owned();
        core.store.events.emit(&Event::FlushEnd { keyspace, tables: flush.added.len(), bytes, took });
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::super::scheduler::{Caller, compact_once};
    use super::*;
    use crate::fs::filename::FileName;
    use crate::fs::simulated::SimEnv;
    use crate::options::CompactionStrategy;
    use crate::{Db, KeyspaceOptions};

    #[test]
    fn the_flush_after_a_load_is_part_of_the_last_compaction() {
        // The listener takes the turn of a compaction thread that the seal has woken.
        let woken = Arc::new(Mutex::new(None::<Db>));
        let its_db = woken.clone();
        let listener = move |event: &Event| {
            if matches!(event, Event::FlushBegin { .. })
                && let Some(db) = std_lock(&its_db).take()
            {
                while compact_once(db.core(), Caller::Background, &db.core().all_keyspaces()).unwrap() {}
            }
        };
        let builder = Db::builder().env(Arc::new(SimEnv::new())).memory_budget(2 << 20);
        let db = builder.listener(Arc::new(listener)).open("/store").unwrap();
        let runs = || db.stats().keyspaces[0].levels.iter().map(|level| level.runs).sum::<u64>();
        let mut keys = (0u64..).map(|number| number.reverse_bits().to_be_bytes());
        while runs() < 7 {
            keys.by_ref().take(100).for_each(|key| db.put(key, [7; 400]).unwrap());
            while db.step_background().unwrap() {}
        }
        *std_lock(&woken) = Some(db.clone());
        db.flush().unwrap();
        while db.step_background().unwrap() {}
        assert_eq!((runs(), std_lock(&woken).is_none()), (1, true));
    }

    #[test]
    fn the_parts_of_a_flush_are_one_run_of_even_tables() {
        let mut strategy = CompactionStrategy::default();
        if let CompactionStrategy::Leveled { table_bytes, .. } = &mut strategy {
            *table_bytes = 1 << 20;
        }
        let env = Arc::new(SimEnv::new());
        let builder = Db::builder().env(env.clone()).background_threads(4);
        let db =
            builder.keyspace_defaults(KeyspaceOptions::new().compaction(strategy)).open("/store").unwrap();
        let key = |number: u32| number.to_be_bytes();
        (0..20_000).for_each(|number| db.put(key(number * 7919 % 20_000), [7; 50]).unwrap());
        let before = db.snapshot();
        db.delete_range(key(10)..key(19_990)).unwrap();
        let log = FileName::Wal(db.core().committer.log_end().1).path("/store".as_ref());
        let records = env.read_file(&log).unwrap();
        db.flush().unwrap();

        let version = db.state.version();
        let entries = Vec::from_iter(version.all_tables().map(|table| table.entries));
        assert_eq!((version.runs().count(), entries.len()), (1, 4));
        assert!(entries.iter().all(|entries| (4500..5500).contains(entries)), "{entries:?}");
        assert_eq!((before.range(..).count(), db.range(..).count()), (20_000, 20));

        // A repair that meets the log again finds the whole range delete in its pieces.
        drop((before, version, db));
        env.write_file(log, &records).and_then(|()| env.write_file("/store/CURRENT", b"")).unwrap();
        crate::tools::repair("/store", crate::tools::RepairOptions::new().env(env.clone())).unwrap();
        assert_eq!(Db::builder().env(env).open("/store").unwrap().range(..).count(), 20);
    }
}
