//! [`Core`]: the shared state of an open store, and work that concerns more than one keyspace.

use super::backup_lag::BackupLag;
use super::directory::Directory;
use super::reader::Reader;
use super::recovery::{Recovered, RecoveryReport};
use super::settings::{Settings, cache_bytes};
use super::surveys::{Survey, Surveys};
use super::unnumbered::Unnumbered;
use crate::compaction::RateLimit;
use crate::context::StoreContext;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::fs;
use crate::fs::filename::FileName;
use crate::keyspaces::{Activity, KeyspaceState, Keyspaces, Stock};
use crate::lock_order::{Ranked, rank};
use crate::manifest::{KeyspaceId, Version, VersionEdit};
use crate::metrics;
use crate::options::Durability;
use crate::read::{ReadState, SnapshotGuard, SnapshotList};
use crate::retention::Retention;
use crate::scrub::Scrubber;
use crate::space::TableNeeds;
use crate::sync::std_lock;
use crate::tables::{CachedBlocks, FormatRegistry, TableCache};
use crate::write::committer::Committer;
use esker_table::SeqNo;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, Weak};
use std::time::Duration;

/// The block cache makes room for keyspaces and transactions in steps of 1/`CACHE_STEPS` of the budget.
const CACHE_STEPS: usize = 32;

/// An open store. Shared by every handle and by the background threads.
pub(crate) struct Core {
    /// Identifies this open store among all others in the process.
    pub(crate) id: u64,
    pub(crate) read_only: bool,
    /// That of writes that choose none.
    pub(crate) durability: Durability,
    pub(crate) recovery: RecoveryReport,
    /// When it was opened, by the environment's monotonic clock, and its last sequence number then.
    pub(crate) opened: (Duration, SeqNo),
    pub(crate) store: Arc<StoreContext>,
    pub(crate) committer: Arc<Committer>,
    pub(crate) keyspaces: Arc<Keyspaces>,
    pub(crate) snapshots: Arc<SnapshotList>,
    pub(crate) formats: Arc<FormatRegistry>,
    pub(crate) caches: Caches,
    pub(crate) locks: Locks,
    pub(crate) timing: Timing,
    pub(crate) compaction_rate: RateLimit,
    pub(crate) scrubber: Arc<Scrubber>,
    /// Tracks the log segments that subscriptions and change feeds need. Locked after `log_readers`, and
    /// before the locks of the log.
    pub(crate) retention: Ranked<Retention, { rank::RETENTION }>,
    /// Of the continuous backup, while one runs.
    pub(crate) backup_lag: Mutex<Weak<Mutex<BackupLag>>>,
    pub(crate) unnumbered: Unnumbered,
    pub(crate) directory: Directory,
    /// Set if the store is read beside its writer.
    pub(crate) reader: Option<Box<Reader>>,
    /// What the store was opened with. New keyspaces take options from it.
    pub(crate) settings: Settings,
}

/// What background work knows about the time.
#[derive(Debug, Default)]
pub(crate) struct Timing {
    /// That of all keyspaces together.
    pub(crate) activity: Activity,
    /// Whether a keyspace has entries that expire, as far as the last rounds have seen.
    pub(crate) has_expiry: AtomicBool,
    /// Outdated tables are not rewritten before this time, by the environment's monotonic clock.
    pub(crate) rewrites_resume_at: Mutex<Duration>,
}

/// The open tables and the cached blocks.
pub(crate) struct Caches {
    pub(crate) stock: Arc<Stock>,
    pub(crate) tables: TableCache,
    pub(crate) blocks: Arc<CachedBlocks>,
    /// The current capacity of the block cache.
    pub(crate) block_bytes: Mutex<u64>,
    /// What the block cache leaves to the program.
    pub(crate) lent_bytes: AtomicUsize,
    /// What it leaves to the writes of open transactions.
    pub(crate) transaction_bytes: AtomicUsize,
}

/// Locks for work that concerns the whole store.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    /// Held while a keyspace is created or dropped, gets ingested tables, or changes its options.
    pub(crate) ddl: Ranked<(), { rank::DDL }>,
    /// Held during a large commit. Locked before all others of this struct but `keys`.
    pub(crate) large_commit: Ranked<(), { rank::LARGE_COMMIT }>,
    /// Held while the keys change, and while a copy notes them with the state. Locked after `copying`, and
    /// before `closing`.
    pub(crate) keys: Ranked<(), { rank::KEYS }>,
    /// Held during a checkpoint.
    pub(crate) copying: Ranked<(), { rank::COPYING }>,
    /// Held by the thread of a continuous backup. Otherwise the last generation of an earlier one could hide
    /// those of the next.
    pub(crate) shipping: Ranked<(), { rank::SHIPPING }>,
    /// Held while a backup changes the file with the identity of the store.
    pub(crate) identity: Mutex<()>,
    /// Held while the store is being closed.
    pub(crate) closing: Ranked<(), { rank::CLOSING }>,
    /// How many checkpoints and verifications are reading the log. Segments are removed only while this is 0,
    /// under this lock.
    pub(crate) log_readers: Ranked<usize, { rank::LOG_READERS }>,
    /// How many [`KeptFiles`](crate::layers::KeptFiles) exist. Tables are removed only while this is 0.
    pub(crate) table_keepers: AtomicUsize,
    /// The background work that looks at tables that it is not compacting, or removes files.
    surveys: Surveys,
    /// Held while a thread reads tables for estimates or for a prefix filter. One at a time is enough.
    pub(crate) counting: Mutex<()>,
    /// Held while tables move out of bundles. Locked before the claims of their keyspaces.
    pub(crate) rebundling: Mutex<Rebundling>,
    /// Shared by the threads of a pool while they work on the store. They do not begin once it has left the
    /// pool.
    pub(crate) serving: RwLock<()>,
    pub(crate) has_left: AtomicBool,
    /// Whether a close is doing compactions. A rate limit that is set meanwhile must not hold it up.
    pub(crate) is_catching_up: AtomicBool,
}

/// What the work on bundles with dead tables remembers.
#[derive(Debug, Default)]
pub(crate) struct Rebundling {
    /// When its last pause began, by the environment's monotonic clock.
    pub(crate) paused_at: Duration,
    /// The bundles with a table that could not be copied.
    pub(crate) damaged: BTreeSet<u64>,
}

impl Core {
    pub(crate) fn keyspace(&self, name: &str) -> Result<Arc<KeyspaceState>> {
        let found = self.keyspaces.read().by_name.get(name).cloned();
        found.ok_or_else(|| Error::NoSuchKeyspace { name: name.to_owned() })
    }

    /// Whether this process is a forked child of the one that has opened the store.
    pub(crate) fn is_inherited(&self) -> bool {
        self.store.health.origin.is_inherited()
    }

    /// Whether its compactions may sleep, and other stores need their threads.
    pub(crate) fn is_limited_in_pool(&self) -> bool {
        self.committer.workers.are_shared && self.compaction_rate.get().is_some()
    }

    pub(crate) fn all_keyspaces(&self) -> Vec<Arc<KeyspaceState>> {
        self.keyspaces.read().iter().inspect(|_| metrics::step()).cloned().collect()
    }

    /// Tells background work that a keyspace may need a compaction.
    pub(crate) fn wake_for(&self, keyspace: &KeyspaceState) {
        self.keyspaces.agenda.mark(keyspace.id);
        self.committer.workers.wake();
    }

    /// About the memory of the keyspaces, beside the entries in their memtables and their open tables.
    pub(crate) fn keyspace_bytes(&self) -> u64 {
        Stock::memory_of(self.keyspaces.len() as u64, self.store.versions.footprint())
            + self.committer.backpressure.overhead() as u64
    }

    /// Takes a snapshot of the present. A transaction passes `latest`: see [`SnapshotList::add`]. Its
    /// snapshot has the hidden writes, so that commits of the same keys can share a sync.
    pub(crate) fn snapshot(&self, latest: Option<u64>) -> Arc<SnapshotGuard> {
        let shown = self.reader.as_ref().map(|reader| reader.shown.load());
        let fixed = shown.as_ref().map(|shown| shown.seqno);
        let present = || if latest.is_some() { self.committer.visible() } else { self.committer.shown() };
        self.snapshots.add(&|| fixed.unwrap_or_else(present), latest, shown)
    }

    /// The newest sequence number that reads see.
    #[inline]
    pub(crate) fn seqno(&self) -> SeqNo {
        self.reader.as_ref().map_or_else(|| self.committer.shown(), |reader| reader.shown.load().seqno)
    }

    /// Keeps a reader from catching up until the guard is dropped.
    pub(crate) fn hold_still(&self) -> Option<MutexGuard<'_, Option<Recovered>>> {
        self.reader.as_ref().map(|reader| std_lock(&reader.replayed))
    }

    /// One of the [`CACHE_STEPS`], in bytes. It is less than half of the largest batch.
    #[inline]
    pub(crate) fn memory_step(&self) -> usize {
        (self.settings.memory_budget / CACHE_STEPS).min(self.committer.limits.batch_bytes / 4)
    }

    /// Shrinks the block cache by the memory of sealed memtables or a spare arena, by that of keyspaces and
    /// transactions, and by what is lent. Grows it again only if `is_idle`, because a cache that shrinks and
    /// grows with every flush would lose its history of evicted blocks.
    pub(crate) fn share_memory(&self, is_idle: bool) {
        // A shared cache keeps its size.
        if self.settings.cache.is_some() {
            return;
        }
        let (step, Caches { lent_bytes, transaction_bytes, .. }) = (self.memory_step() as u64, &self.caches);
        let others = self.keyspace_bytes() / step * step
            + (lent_bytes.load(Ordering::Relaxed) + transaction_bytes.load(Ordering::Relaxed)) as u64;
        let mut share = std_lock(&self.caches.block_bytes);
        let sealed = self.committer.backpressure.sealed_bytes().max(self.committer.spare.bytes());
        let bytes = cache_bytes(self.settings.memory_budget, sealed).saturating_sub(others);
        if bytes < *share || (is_idle && bytes > *share) {
            *share = bytes;
            self.caches.blocks.resize(bytes);
        }
    }

    /// Chooses how tables are read, and how much space they need. Called when the set of tables has changed.
    pub(crate) fn note_tables(&self) {
        let footprint = self.store.versions.footprint();
        self.store.disk.note_tables(TableNeeds::of(footprint, self.keyspaces.len() as u64));
        let (env, mode) = (&self.store.env, self.caches.tables.read_mode());
        mode.choose(footprint.sums.bytes, self.settings.memory_budget as u64, env.memory_limit());
        self.caches.blocks.set_scarce(mode.is_pread());
    }

    /// Passes `result` through. If it is an error, makes the store read-only, unless the error is only a lack
    /// of disk space for a new table. Reopening the store recovers the logged writes.
    pub(crate) fn note_failure<T>(&self, result: Result<T>) -> Result<T> {
        result.map_err(|error| {
            if error.is_out_of_space() {
                // What the work had borrowed is free again, for anybody.
                self.replenish(0);
            }
            let error = self.explain(error);
            self.committer.background_failed(&error);
            error
        })
    }

    /// Makes all writes so far durable, for a caller that holds locks or has paused the writers.
    pub(crate) fn sync_log(&self) -> Result<()> {
        self.note_failure(self.committer.sync_under_locks(self.committer.log_end().0))
    }

    /// Applies a MANIFEST edit on behalf of a user's call. If the edit is rejected before anything is
    /// written, nothing changes and the store stays writable. Background work does not use this method:
    /// there, a rejected edit means a bug, and makes the store read-only.
    pub(crate) fn log_and_apply(
        &self,
        edit: VersionEdit,
        install: impl FnOnce(&[(KeyspaceId, Arc<Version>)]),
    ) -> Result<()> {
        let installed = self.store.versions.log_and_apply(edit, install);
        if !self.store.versions.has_failed() {
            return installed;
        }
        // After an earlier failure, the edit is refused before anything is written.
        let was_begun = matches!(installed, Err(Error::Io { .. }));
        self.note_failure(installed)
            .map_err(|error| if was_begun { error.with_unknown_outcome() } else { error })
    }

    /// Must be held by background work while it looks at tables that another thread may replace; see
    /// [`Surveys`].
    pub(crate) fn survey(&self) -> Survey<'_> {
        self.locks.surveys.begin()
    }

    /// Like [`remove_obsolete`](Core::remove_obsolete), but waits for background work that still has such a
    /// table in its hands.
    pub(crate) fn remove_replaced(&self) {
        self.locks.surveys.wait_for_running();
        self.remove_obsolete();
        // A background thread may have been first to take a table for removal.
        self.locks.surveys.wait_for_running();
    }

    /// Removes the files of obsolete tables that no reader uses any more.
    pub(crate) fn remove_obsolete(&self) {
        let _survey = self.survey();
        if self.locks.table_keepers.load(Ordering::SeqCst) == 0 {
            self.remove_unused_tables();
        }
    }

    fn remove_unused_tables(&self) {
        let unused = self.store.versions.reclaim();
        for &number in &unused {
            let path = FileName::Table(number).path(&self.store.dir);
            match fs::remove_if_there(&*self.store.env, &path) {
                Ok(was_there) => {
                    self.store.versions.removed(number);
                    if was_there {
                        self.store.events.emit(&Event::TableRemoved { number });
                    }
                }
                Err(error) if error.may_be_held_by_reader() => {
                    self.store.versions.reclaim_later(number);
                }
                // It stays listed as obsolete, and the next opening removes it.
                Err(error) => self.store.events.report(&error),
            }
        }
        if !unused.is_empty() {
            self.replenish(0);
        }
    }

    /// Removes log segments that the MANIFEST does not need. If a subscription or a feed still needs a
    /// segment, moves it to `kept-log/` instead.
    pub(crate) fn remove_old_segments(&self) {
        if self.read_only || self.store.health.check_open().is_err() {
            return;
        }
        // Held to the end, so that no reader of the log starts in between and relies on a segment that is
        // removed here.
        let log_readers = self.locks.log_readers.lock();
        if *log_readers > 0 {
            return;
        }
        let (mut retention, mut is_any_kept) = (self.retention.lock(), false);
        for number in self.committer.forget_segments_before(self.store.versions.oldest_wal()) {
            if retention.retire(&self.store, number) {
                is_any_kept = true;
            } else if self.remove_file(FileName::Wal(number)) == Some(true) {
                self.store.events.emit(&Event::LogSegmentRemoved { number });
            }
        }
        drop((retention, log_readers));
        // A sleeping feed leaves its segment only when it wakes. On a full disk, no write may come before.
        if is_any_kept {
            self.committer.wake_feeds();
        }
    }

    /// Removes a file of the store. Returns whether it existed, or `None` if it could not be removed, which
    /// is reported as an event.
    fn remove_file(&self, name: FileName) -> Option<bool> {
        let removed = fs::remove_if_there(&*self.store.env, &name.path(&self.store.dir));
        removed.inspect_err(|error| self.store.events.report(error)).ok()
    }

    /// Holds the tables that remaining readers need, because the next process that opens the store may remove
    /// their files.
    pub(crate) fn leave_tables_to_readers(&self) {
        let states = self.all_keyspaces().into_iter().map(|keyspace| keyspace.read_state());
        let idle = states.filter(|state| !state.has_readers());
        // A table is not idle if a reader of an earlier read state still uses it. Each cursor holds its
        // state.
        let of_state = |state: Arc<ReadState>| {
            let unshared = state.runs().iter().filter(|view| Arc::strong_count(view) == 1);
            let slots = unshared.flat_map(|view| view.slots()).chain(state.values().slots());
            slots
                // A reader may have a clipped table by another slot.
                .filter(|slot| Arc::strong_count(slot) == 1 && !slot.meta().clipped)
                .map(|slot| slot.meta().number)
                .collect::<Vec<_>>()
        };
        let idle = idle.flat_map(of_state).collect();
        if let Some(reader) = &self.reader {
            self.caches.tables.take_over_files(&idle, |number| reader.image.table(number));
            reader.image.keep_only(&Default::default(), |_| false);
        }
        self.caches.tables.close(&idle);
    }
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("path", &self.store.dir)
            .field("read_only", &self.read_only)
            .finish_non_exhaustive()
    }
}
