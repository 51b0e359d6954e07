//! [`Limit`]: enforces the size limit of an in-memory store.
//!
//! Writers run one at a time, under the `turn` lock. While it holds that lock, a writer
//!
//! 1. does the compactions that are due, if the tables are large,
//! 2. fails if the keys that may not be evicted leave no room for its write,
//! 3. writes, and records the new sizes in the ledger,
//! 4. deletes other keys until the store is within its limit.
//!
//! So no write can change a key between its selection as a victim and its eviction, and a failed write evicts
//! nothing. `turn` is taken before all other locks. Readers take only the ledger's lock, which no thread
//! holds while it reads or writes the store.

use super::parts::KeyId;
use super::sizes::{NewSizes, measured};
use super::usage::{Ledger, Pair, TrackedKey};
use super::{Eviction, MemoryUsage};
use crate::background::{self, deletes_much, is_fifo};
use crate::batch::Ops;
use crate::batch::WriteBatch;
use crate::conflicts::ReadSet;
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::lock_order::{Guard, Ranked, rank};
use crate::manifest::KeyspaceId;
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::store::{Core, KeyOwner, ttl};
use crate::sync::std_lock;
use crate::write::WriteOptions;
use crate::write::committer::{Committed, Until};
use esker_table::SeqNo;
use std::sync::{Mutex, MutexGuard};

/// A batch of evictions ends after this many bytes. Such a batch fits even the smallest memory budget.
const BATCH_BYTES: usize = 64 << 10;

/// How many times a `no_stall` writer tries to take the `turn` lock. It must not block, because the lock's
/// holder may be waiting for background work.
const TRIES: u32 = 100;

/// Enforces the size limit of an in-memory store. See the module documentation.
#[derive(Debug)]
pub(crate) struct Limit {
    max_bytes: u64,
    eviction: Eviction,
    turn: Ranked<Turn, { rank::TURN }>,
    ledger: Mutex<Ledger>,
}

/// The state that the `turn` lock guards.
#[derive(Debug, Default)]
struct Turn {
    /// The number of flushes at the last [`Limit::catch_up`].
    caught_up_at: u64,
    /// The sum of flushes, compactions and the keyspaces' horizons at the last [`Limit::forget_vanished`].
    checked_at: u64,
}

/// Ends [`Ledger::is_held`] when it is dropped.
struct Held<'a>(&'a Mutex<Ledger>);

impl Drop for Held<'_> {
    fn drop(&mut self) {
        std_lock(self.0).is_held = false;
    }
}

impl Limit {
    pub(crate) fn new(max_bytes: u64, eviction: Eviction, key_owner: Option<KeyOwner>) -> Limit {
        Limit { max_bytes, eviction, turn: Ranked::default(), ledger: Mutex::new(Ledger::new(key_owner)) }
    }

    /// Configures small tables, unless `options` has a non-default compaction strategy. A compaction keeps
    /// its inputs and outputs in memory together, so large tables would double the memory use.
    pub(crate) fn fit(&self, options: KeyspaceOptions) -> KeyspaceOptions {
        if options.compaction != CompactionStrategy::default() {
            return options;
        }
        let table_bytes = (self.max_bytes / 256).clamp(64 << 10, 32 << 20);
        options.compaction(CompactionStrategy::Leveled { l0_trigger: 2, ratio: 10, table_bytes })
    }

    /// Rejects options with a fold, because a fold could change a value or undo an eviction without updating
    /// the ledger.
    pub(crate) fn check(options: &KeyspaceOptions) -> Result<()> {
        let what =
            "a store with a size limit cannot count what a fold keeps; use a merge operator, or no limit";
        if options.fold.is_some() { Err(Error::invalid("fold", what)) } else { Ok(()) }
    }

    pub(crate) fn usage(&self, core: &Core) -> MemoryUsage {
        // A listener may ask while a writer waits for it, so do not wait for the turn.
        let has_guesses = !std_lock(&self.ledger).guessed.is_empty();
        if let Some(_turn) = has_guesses.then(|| self.turn.try_lock()).flatten() {
            self.replace_guesses(core);
        }
        let ledger = self.current_ledger(core);
        let Ledger { bytes, evicted, expired, .. } = *ledger;
        let keys = ledger.entries().len() as u64;
        MemoryUsage {
            used_bytes: bytes,
            max_bytes: self.max_bytes,
            eviction: self.eviction,
            keys,
            evicted,
            expired,
        }
    }

    /// Locks the ledger and removes its expired keys.
    fn current_ledger(&self, core: &Core) -> MutexGuard<'_, Ledger> {
        let mut ledger = std_lock(&self.ledger);
        if ledger.is_held {
            return ledger;
        }
        let now = core.store.env.now_millis();
        if now != ledger.now_millis {
            for keyspace in core.keyspaces.read().iter().filter(|keyspace| keyspace.ttl_buckets.can_expire())
            {
                ledger.expired += ledger.forget_up_to(keyspace.id, ttl::horizon(core, keyspace));
            }
        }
        ledger.expire(now);
        ledger
    }

    /// Counts a lookup as a use of its key.
    #[cold]
    pub(crate) fn touch(&self, keyspace: KeyspaceId, key: &[u8]) {
        if matches!(self.eviction, Eviction::LeastRecentlyUsed | Eviction::LeastFrequentlyUsed) {
            let mut ledger = std_lock(&self.ledger);
            let id = ledger.id(keyspace, key);
            ledger.touch(id);
        }
    }

    /// Like [`Committer::write`](crate::write::committer::Committer::write), within the limit.
    #[cold]
    pub(crate) fn write(
        &self,
        core: &Core,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        mut reads: Option<&mut ReadSet>,
        options: WriteOptions,
        until: Until,
    ) -> Result<Committed> {
        core.store.health.check_writable()?;
        if let Some(reads) = reads.as_deref_mut() {
            // A long check must not hold up other writers.
            core.committer.check_reads(reads, options.no_stall)?;
        }
        let mut turn = self.take_turn(core, options.no_stall)?;
        let committed = self.write_in_turn(core, &mut turn, keyspace, ops, reads, options)?;
        // Callbacks of other commits may run from here on, and may write.
        drop(turn);
        if until == Until::Durable {
            core.committer.persist(committed.lsn, options.durability)?;
        }
        Ok(committed)
    }

    /// Like [`write`](Limit::write), until the write is visible. Fails with `Conflict` unless all `needed`
    /// keys still count.
    pub(crate) fn write_if_kept(
        &self,
        core: &Core,
        ops: &Ops<'_>,
        (keyspace, needed): (&KeyspaceState, &[&[u8]]),
        options: WriteOptions,
    ) -> Result<Committed> {
        core.store.health.check_writable()?;
        let mut turn = self.take_turn(core, options.no_stall)?;
        let mut ledger = self.current_ledger(core);
        let is_gone = |key: &&&[u8]| {
            let id = ledger.id(keyspace.id, key);
            ledger.entry(id).is_none() || ledger.parts.is_orphan(id)
        };
        if let Some(key) = needed.iter().find(is_gone) {
            return Err(Error::Conflict { keyspace: keyspace.name().to_owned(), key: key.to_vec() });
        }
        ledger.is_held = true;
        drop(ledger);
        let _held = Held(&self.ledger);
        self.write_in_turn(core, &mut turn, None, ops, None, options)
    }

    fn write_in_turn(
        &self,
        core: &Core,
        turn: &mut Turn,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        reads: Option<&mut ReadSet>,
        options: WriteOptions,
    ) -> Result<Committed> {
        let sizes = || NewSizes::of(core, &self.ledger, ops);
        let changes = if options.unlimited { sizes() } else { self.admit(core, turn, sizes)? };
        let committed = core
            .committer
            .write(keyspace, ops, reads, options, Until::Visible, &|| background::step(core))?;
        self.record(core, &changes, options.no_stall);
        Ok(committed)
    }

    /// Runs `add`, which ingests `keys` into `keyspace`, and enforces the limit. `keys` pairs each key with
    /// the bytes that it counts against the limit.
    pub(crate) fn ingest<T>(
        &self,
        core: &Core,
        keyspace: &KeyspaceState,
        keys: &[(Box<[u8]>, u64)],
        add: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let mut turn = self.take_turn(core, false)?;
        let changes =
            self.admit(core, &mut turn, || NewSizes::ingested(&std_lock(&self.ledger), keyspace.id, keys))?;
        let added = add()?;
        self.record(core, &changes, false);
        Ok(added)
    }

    /// Fails with `Full` if `bytes` exceeds the whole limit.
    pub(crate) fn check_fits(&self, bytes: u64) -> Result<()> {
        if bytes > self.max_bytes { Err(Error::Full { needed: bytes, max: self.max_bytes }) } else { Ok(()) }
    }

    /// Runs `drop_it`, which drops a keyspace and returns its id. Then removes that keyspace's keys from the
    /// ledger.
    pub(crate) fn drop_keyspace(&self, drop_it: impl FnOnce() -> Result<KeyspaceId>) -> Result<()> {
        let _turn = self.turn.lock();
        let keyspace = drop_it()?;
        let mut ledger = std_lock(&self.ledger);
        ledger.forget_up_to(keyspace, SeqNo::MAX);
        ledger.expanding.remove(&keyspace);
        Ok(())
    }

    fn take_turn(&self, core: &Core, no_stall: bool) -> Result<Guard<'_, Turn>> {
        let mut turn = if no_stall {
            let mut tries = (0..TRIES).map(|_| self.turn.try_lock().ok_or_else(std::thread::yield_now));
            tries.find_map(Result::ok).ok_or(Error::Busy { what: "another write is making room" })?
        } else {
            self.turn.lock()
        };
        let flushes = core.store.metrics.write.flushes.get();
        if turn.caught_up_at != flushes {
            self.catch_up(core, no_stall)?;
            turn.caught_up_at = flushes;
        }
        Ok(turn)
    }

    /// Compacts until the tables and the ledger together take at most 125 % of the limit, or until no
    /// compaction is due. The engine's backpressure is not enough: it is tuned for disks, and lets
    /// compactions fall behind by gigabytes. Without the 25 % of slack, the writers of a full store would
    /// wait for every compaction, and each compaction would free little.
    fn catch_up(&self, core: &Core, no_stall: bool) -> Result<()> {
        let keyspaces = core.all_keyspaces();
        let ledger_bytes = std_lock(&self.ledger).overhead();
        let most = self.max_bytes.saturating_add(self.max_bytes / 4).saturating_sub(ledger_bytes);
        let are_large = || keyspaces.iter().map(|keyspace| keyspace.version().bytes()).sum::<u64>() > most;
        if are_large() {
            // Evictions are small, so they hardly fill a memtable. But the evicted values take memory until
            // that memtable is flushed, so seal it now.
            let deleting = keyspaces.iter().filter(|keyspace| deletes_much(core, keyspace, true));
            deleting.for_each(|keyspace| core.committer.seal(keyspace.id));
        }
        // A store that is closing finishes no compaction.
        while are_large() && !core.committer.workers.are_stopped() && background::is_compaction_due(core) {
            if no_stall {
                core.committer.workers.wake();
                return Err(Error::Busy { what: "a compaction must free memory first" });
            }
            let _stall = core.committer.backpressure.stall("a compaction must free memory first");
            keyspaces.iter().for_each(|keyspace| keyspace.claims.wait_for_running());
            core.store.health.check_writable()?;
            // This does nothing if a background thread was faster. The compaction is then still due.
            background::compact_once(core, background::Caller::Program, &keyspaces)?;
        }
        Ok(())
    }

    /// Returns the changes of a write. Fails unless evictions can make room for them.
    fn admit<'a>(
        &self,
        core: &Core,
        turn: &mut Turn,
        changes: impl Fn() -> NewSizes<'a>,
    ) -> Result<NewSizes<'a>> {
        let fitting = || {
            let changes = changes();
            self.check_room(core, &changes).map(|()| changes)
        };
        fitting().or_else(|_| {
            self.forget_vanished(core, turn);
            self.replace_guesses(core);
            fitting()
        })
    }

    fn check_room(&self, core: &Core, changes: &NewSizes<'_>) -> Result<()> {
        let ledger = self.current_ledger(core);
        let before_if = |counts: &dyn Fn(KeyId) -> bool| {
            changes.before(&ledger).filter(|&(id, _)| counts(id)).map(|(_, size)| size.bytes).sum::<u64>()
        };
        let before = before_if(&|id| !ledger.parts.is_orphan(id));
        let after: u64 = changes.after().filter(|&size| ledger.counts(size)).map(|size| size.bytes).sum();
        let live = ledger.bytes - ledger.parts.orphan_bytes;
        let staying = match self.eviction {
            _ if after <= before => return Ok(()),
            Eviction::None => live - before,
            Eviction::ByExpiry => {
                let replaced = before_if(&|id| !ledger.expires(id) && !ledger.parts.is_orphan(id));
                live - ledger.expiring_bytes - replaced
                    + changes.attached_bytes(&ledger, |id| ledger.expires(id))
            }
            Eviction::LeastRecentlyUsed | Eviction::LeastFrequentlyUsed => {
                let waiting = ledger.waiting_bytes - before_if(&|id| ledger.is_waiting(id));
                waiting + changes.attached_bytes(&ledger, |id| ledger.entry(id).is_some())
            }
        };
        self.check_fits(staying + after)
    }

    /// Refreshes the ledger from the store, for keyspaces whose values change without a write: by a
    /// compaction filter, by FIFO compaction, or because merge operands outlive the time to live.
    fn forget_vanished(&self, core: &Core, turn: &mut Turn) {
        let (keyspaces, counters) = (core.all_keyspaces(), &core.store.metrics.write);
        let horizons = keyspaces.iter().map(|keyspace| ttl::horizon(core, keyspace));
        let work = horizons.fold(counters.flushes.get() + counters.compactions.get(), u64::wrapping_add);
        if std::mem::replace(&mut turn.checked_at, work) == work {
            return;
        }
        for keyspace in keyspaces {
            let options = keyspace.options();
            let loses_operands = options.merge_operator.is_some() && keyspace.ttl_buckets.can_expire();
            if !loses_operands && options.filter.is_none() && !is_fifo(&keyspace) {
                continue;
            }
            let ids = std_lock(&self.ledger).ids_where(|entry| entry.keyspace == keyspace.id);
            ids.into_iter().for_each(|id| self.refresh(core, id));
        }
    }

    /// Reads the real sizes of the small values that have new merge operands. The caller must have the turn.
    fn replace_guesses(&self, core: &Core) {
        let guessed = std::mem::take(&mut std_lock(&self.ledger).guessed);
        guessed.into_iter().for_each(|id| self.refresh(core, id));
    }

    /// Reads the size of a key from the store. The caller must have the turn.
    fn refresh(&self, core: &Core, id: KeyId) {
        let known =
            std_lock(&self.ledger).entry(id).map(|entry| (entry.keyspace, entry.key.clone(), entry.size));
        let Some((keyspace, key, size)) = known else { return };
        match measured(core, &self.ledger, Pair { id, keyspace, key: &key, size }) {
            Some(pair) => std_lock(&self.ledger).resize(id, pair.size),
            None => drop(std_lock(&self.ledger).remove(id)),
        }
    }

    /// Records a visible write in the ledger, and deletes other keys until the store is within its limit. If
    /// the deletes fail, the next write tries again.
    fn record(&self, core: &Core, changes: &NewSizes<'_>, no_stall: bool) {
        let written = changes.written(core, &self.ledger);
        let victims = {
            let mut ledger = self.current_ledger(core);
            changes.deleted.iter().for_each(|&id| drop(ledger.remove(id)));
            ledger.enter(&written, core.committer.visible(), self.eviction, self.max_bytes)
        };
        // An owner comes before its parts, so nobody finds it without them.
        let mut victims = victims.into_iter();
        while !victims.as_slice().is_empty() {
            let deleted = delete_first(core, victims.as_slice(), no_stall);
            let mut ledger = std_lock(&self.ledger);
            let Ok(count) = deleted else {
                return ledger.restore(victims);
            };
            ledger.evicted += victims.by_ref().take(count).filter(|victim| !victim.is_part()).count() as u64;
        }
    }
}

/// Deletes as many keys from the beginning of `victims` as fit into one batch. Returns how many it deleted.
fn delete_first(core: &Core, victims: &[TrackedKey], no_stall: bool) -> Result<usize> {
    let (mut batch, mut victims) = (WriteBatch::new(), victims.iter());
    while batch.byte_len() < BATCH_BYTES
        && let Some(victim) = victims.next()
    {
        batch.in_store(core.id).add(victim.keyspace, &victim.key, Entry::Delete);
    }
    let options = WriteOptions::default().no_stall(no_stall);
    core.committer
        .write(None, &batch.checked(core.id)?, None, options, Until::Visible, &|| background::step(core))?;
    Ok(batch.len())
}
