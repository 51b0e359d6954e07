//! [`Handle`]: owns an open store, its threads and its size limit, from the opening to the close.

use crate::background::{self, Pool, Threads};
use crate::batch::Ops;
use crate::conflicts::{OutsideWrites, ReadSet};
use crate::error::{Error, Result};
use crate::event::span;
use crate::in_memory::Limit;
use crate::keyspaces::KeyspaceState;
use crate::manifest::VersionEdit;
use crate::options::Durability;
use crate::store::{Core, Settings, directory, ttl};
use crate::workers::Fetchers;
use crate::write::WriteOptions;
use crate::write::committer::{Committed, Until};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// If more segments than this were replayed, their entries are flushed. Otherwise a store that is seldom
/// written would keep one more segment for each opening that begins one.
const REPLAYED_SEGMENTS: usize = 8;

/// A close flushes memtables of this many bytes in all, and of this many for each keyspace on average.
/// Smaller ones are replayed in about the time that the syncs of a flush take.
const WORTH_A_FLUSH: usize = 1 << 20;
const WORTH_A_TABLE: usize = 128 << 10;

/// What all `Db`, `Keyspace` and `Snapshot` handles of an open store share. Dropping the last handle closes
/// the store.
// The alignment keeps its reference count out of the cache lines that lookups read.
#[repr(align(64))]
pub(crate) struct Handle {
    pub(super) core: Arc<Core>,
    threads: Threads,
    pub(super) fetchers: Arc<Fetchers>,
    pool: Option<Pool>,
    /// Set if the store is in memory and has a size limit.
    pub(crate) limit: Option<Box<Limit>>,
}

impl Handle {
    pub(super) fn open(
        mut settings: Settings,
        pool: Option<Pool>,
        limit: Option<Box<Limit>>,
        open: impl FnOnce(Settings) -> Result<(Core, usize)>,
    ) -> Result<Arc<Handle>> {
        pool.iter().try_for_each(Pool::check_origin)?;
        settings.compaction_rate.iter().try_for_each(|limit| limit.check_origin())?;
        settings.cache.iter().try_for_each(|cache| cache.origin.check())?;
        settings.shared = pool.as_ref().map(|pool| pool.shared().clone());
        if let Some(shared) = settings.shared_memory().cloned() {
            settings.memory_budget = shared.budget.min(settings.pool_share);
            settings.cache.get_or_insert(shared.cache);
        }
        let (core, replayed) = open(settings)?;
        let core = Arc::new(core);
        if !core.read_only {
            shorten_log(&core, replayed);
            core.replenish(0);
        }
        let paused = core.settings.paused.iter().filter(|_| limit.is_none());
        paused.filter_map(|name| core.keyspace(name).ok()).for_each(|keyspace| keyspace.pause(true));
        let threads = Threads::start(&core)?;
        if !core.read_only {
            pool.iter().for_each(|pool| pool.join(&core));
            core.committer.workers.wake();
        }
        let handle = Arc::new(Handle { core, threads, fetchers: Arc::default(), pool, limit });
        let Core { store, snapshots, .. } = &*handle.core;
        if handle.core.reader.is_none() {
            directory::remember(&*store.env, &store.dir, Arc::<Handle>::downgrade(&handle), snapshots);
        }
        Ok(handle)
    }

    pub(crate) fn start_scrubber(&self) -> Result<()> {
        let (core, health) = (&self.core, &self.core.store.health);
        if core.read_only { health.check_writable() } else { health.check_open() }?;
        core.scrubber.start(&core.store.dir, || self.threads.start_scrubbing(core))
    }

    /// Whether the store is in memory and has a size limit.
    pub(crate) fn has_limit(&self) -> bool {
        self.limit.is_some()
    }

    /// Whether a batch is written as a [large commit](super::large).
    pub(crate) fn is_large(&self, batch: &crate::WriteBatch, options: WriteOptions) -> bool {
        batch.byte_len() > self.core.committer.limits.batch_bytes
            && batch.len() > 1
            && !options.no_stall
            && !self.has_limit()
    }

    /// The durability of a write that chooses none: that of the store, if any of its keyspaces has a log.
    pub(crate) fn durability_of(&self, ops: &Ops<'_>) -> Durability {
        if self.core.durability == Durability::Buffered {
            return Durability::Buffered;
        }
        let keyspaces = self.core.keyspaces.read();
        let has_log = |id| keyspaces.by_id.get(&id).is_some_and(|keyspace| keyspace.options.log);
        if ops.iter().any(|op| has_log(op.keyspace)) { self.core.durability } else { Durability::Buffered }
    }

    /// Sends operations through the [write path](crate::write::committer::Committer::write), within the limit
    /// if there is one.
    #[inline]
    pub(crate) fn write(
        &self,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        reads: Option<&mut ReadSet>,
        options: WriteOptions,
        until: Until,
    ) -> Result<Committed> {
        let core = &*self.core;
        let options = options.or_durability(|| self.durability_of(ops));
        self.admitted(ops, options, || match &self.limit {
            None => core.committer.write(keyspace, ops, reads, options, until, &|| background::step(core)),
            Some(limit) => limit.write(core, keyspace, ops, reads, options, until),
        })
    }

    /// Calls `write` once the disk, the transactions and the pool allow the operations.
    #[inline(always)]
    pub(crate) fn admitted(
        &self,
        ops: &Ops<'_>,
        options: WriteOptions,
        write: impl FnOnce() -> Result<Committed>,
    ) -> Result<Committed> {
        let core = &*self.core;
        let is_in_closure = OutsideWrites::are_watched();
        if is_in_closure {
            OutsideWrites::check(core.id, ops)?;
        }
        core.store.health.origin.check()?;
        let _room = background::admit(core, ops, options)?;
        if let Err(busy) = core.committer.reservations.wait(ops, true) {
            self.wait_for_turn(ops, options, busy)?;
        }
        if let Some(pool) = &self.pool {
            pool.admit(core, ops, options.no_stall)?;
        }
        let committed = write().map_err(|error| core.explain(error))?;
        if is_in_closure {
            OutsideWrites::note(core.id, ops, committed.last_seqno);
        }
        Ok(committed)
    }

    /// Waits for the transactions that have reserved the keys of `ops`.
    #[cold]
    fn wait_for_turn(&self, ops: &Ops<'_>, options: WriteOptions, busy: Error) -> Result<()> {
        if options.no_stall {
            return Err(busy);
        }
        let _stall = self.core.committer.backpressure.stall("a transaction has its turn");
        self.core.committer.reservations.wait(ops, false)
    }

    /// Tells the limit, if there is one, that a key is looked up.
    #[inline]
    pub(crate) fn note_lookup(&self, keyspace: &KeyspaceState, key: &[u8]) {
        if let Some(limit) = &self.limit {
            limit.touch(keyspace.id, key);
        }
    }

    /// Ends background work, makes everything durable, and releases the directory. Later calls do nothing.
    pub(super) fn close(&self) -> Result<()> {
        let core = &*self.core;
        let (committer, health) = (&core.committer, &core.store.health);
        if core.is_inherited() {
            return Ok(());
        }
        span!("close", core.store.dir);
        core.scrubber.stop();
        // If the disk was full, it may have space again.
        if health.is_short() {
            core.remove_obsolete();
        }
        let mut result = match committer.resume() {
            // Most unlogged entries are flushed now, before writers have to wait.
            Ok(()) => background::save_removed_log(core).and_then(|()| background::flush_unlogged(core)),
            // Nothing was written, or the store is closed already.
            Err(_) if core.read_only || health.check_open().is_err() => Ok(()),
            // The disk is still full, or an earlier write or sync failed. Data that is only in memory is
            // lost.
            Err(error) => Err(error),
        };
        if result.is_ok() && health.check_writable().is_ok() {
            background::catch_up_before_close(core);
        }
        if !committer.workers.are_shared {
            committer.workers.stop();
        }
        for keyspace in core.all_keyspaces() {
            keyspace.stop.store(true, Ordering::Release);
        }
        committer.requests.stop();
        self.threads.join();
        self.pool.iter().for_each(|pool| pool.leave(core));
        let _one = core.locks.closing.lock();
        if health.check_open().is_err() {
            return Ok(());
        }
        background::save_scrubbing(core);
        // Writers in progress finish first. Later ones find the store closed. Nobody writes to the log after
        // the directory is released.
        let pause = committer.pause();
        if !core.read_only {
            // Background work may have failed since the first look. Unlogged entries written since then must
            // be in tables too.
            result = result.and(committer.resume().and_then(|()| background::flush_unlogged(core)));
            result = result.and(health.check_writable().and_then(|()| close_log(core)));
            if health.check_writable().is_ok() {
                core.remove_obsolete();
                core.replenish(0);
            }
        }
        {
            // Flushes and compactions on other threads also finish. Later ones find the store closed.
            let keyspaces = core.all_keyspaces();
            // A compaction may run a flush of another keyspace, so compactions end first.
            let _compacting: Vec<_> = keyspaces.iter().map(|one| one.claims.claim_all()).collect();
            let _flushing: Vec<_> = keyspaces.iter().map(|one| one.flushing.lock_beside_equals()).collect();
            // Also wait for a running change of the subscriptions.
            let _retention = core.retention.lock();
            if !core.read_only {
                core.store.versions.close();
            }
            core.store.disk.close();
            health.close();
        }
        committer.publish.wake();
        committer.locks.close();
        core.leave_tables_to_readers();
        core.directory.unlock();
        drop(pause);
        committer.backpressure.progress.signal();
        // No lock is held here, because a callback may do anything.
        committer.notify_done();
        result
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // An error cannot be returned here. Call `Db::close` to get it.
        let _ = self.close();
        if self.core.is_inherited() {
            // The threads do not exist here, and may have left the state half changed.
            std::mem::forget((self.core.clone(), std::mem::take(&mut self.threads), self.limit.take()));
        }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("core", &self.core).finish()
    }
}

/// Removes log segments that are not needed. Flushes the recovered entries if there were too many segments.
fn shorten_log(core: &Core, replayed: usize) {
    core.remove_old_segments();
    if replayed > REPLAYED_SEGMENTS {
        // The store opens even if this fails. It can be read, and reports why it cannot be written.
        let _ = core.committer.unflushed_keyspaces().iter().try_for_each(|keyspace| {
            // The segments of earlier openings may have taken the room for this flush, and only it frees
            // them.
            core.store.disk.lower_floor();
            background::flush_keyspace(core, keyspace)
        });
        core.note_tables();
    }
}

/// The keyspaces to flush at a close, if the next opening would take long to replay their memtables.
fn worth_a_flush(core: &Core) -> Option<Vec<Arc<KeyspaceState>>> {
    let mut keyspaces = core.committer.unflushed_keyspaces();
    keyspaces.retain(|keyspace| keyspace.has_sealed() || !keyspace.memtable().is_empty());
    let bytes = core.committer.backpressure.active_bytes() + core.committer.backpressure.sealed_bytes();
    let is_worth = bytes >= WORTH_A_FLUSH.max(keyspaces.len() * WORTH_A_TABLE) && !core.settings.is_in_memory;
    // A program that runs briefly may leave no time for compactions. Its L0 must not grow faster for this.
    let has_room = |keyspace: &Arc<KeyspaceState>| {
        let debt = keyspace.backlog.debt();
        debt.l0_runs < debt.limits.l0_runs.0 / 2
    };
    (is_worth && has_space(core) && keyspaces.iter().all(has_room)).then_some(keyspaces)
}

fn has_space(core: &Core) -> bool {
    core.space().is_none_or(|space| space.spare > 0) && !core.store.disk.is_full()
}

/// Closes the log and records its end in the MANIFEST. If a part of the log is lost later, the next opening
/// notices. Also records what has expired, so that it stays expired if the next opening gives a longer time
/// to live.
fn close_log(core: &Core) -> Result<()> {
    // The sync comes first, because a failure of the next two steps makes the store read-only. That costs
    // only the time of a replay.
    let was_synced = core.committer.is_log_synced();
    core.sync_log()?;
    if let Some(keyspaces) = worth_a_flush(core) {
        let _ = background::flush_keyspaces(core, &keyspaces);
    }
    // Each opening would read the records that are in tables, too.
    let has_changed = core.committer.visible() > core.opened.1 || core.store.metrics.write.flushes.get() > 0;
    if has_changed && !core.settings.is_in_memory && has_space(core) {
        let _ = background::release_log(core);
    }
    let is_writable = core.store.health.check_writable().is_ok();
    let closed_wal = is_writable.then(|| core.committer.close_log(was_synced)).transpose()?;
    let (edit, versions) = (VersionEdit { closed_wal, ..ttl::all_ages(core) }, &core.store.versions);
    if edit.keyspaces.is_empty() && is_writable && closed_wal == versions.with_state(|state| state.closed_wal)
    {
        return Ok(());
    }
    versions.log_and_apply(edit, |_| ())
}
