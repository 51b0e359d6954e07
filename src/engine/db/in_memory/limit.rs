//! [`Limit`]: keeps a store in memory within its size.
//!
//! Writers take turns. In its turn, a writer
//!
//! 1. does the compactions that are due, if the tables are large,
//! 2. fails if the keys that may not be evicted leave no room for its write,
//! 3. writes, and enters the write into the ledger,
//! 4. deletes other keys until the store is within its limit.
//!
//! So nobody writes a key between its choice and its eviction, and a write that fails evicts nothing. The turn comes before all
//! other locks. Readers take only the lock of the ledger, which nobody holds while reading or writing the store.

use super::changes::{Changes, scan, stored_size};
use super::ledger::{KeyId, Ledger, Size};
use super::{Eviction, MemoryUsage};
use crate::db::core::Core;
use crate::db::space::is_fifo;
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::read::Bounds;
use crate::sync::{std_lock, std_try_lock};
use crate::write::batch::{Op, Ops};
use crate::write::committer::{Committed, Until};
use crate::write::conflicts::ReadSet;
use crate::write::keyspace_state::KeyspaceState;
use crate::write::{WriteBatch, WriteOptions};
use esker_table::Kind;
use std::sync::{Mutex, MutexGuard};

/// A batch of evictions ends after this many bytes. The smallest memory budget takes such a batch.
const BATCH_BYTES: usize = 64 << 10;

/// How often a writer that must not wait asks for its turn. The other writer may be waiting for background work.
const TRIES: u32 = 100;

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Limit {
    max_bytes: u64,
    eviction: Eviction,
    turn: Mutex<Turn>,
    ledger: Mutex<Ledger>,
}

/// What only the writer whose turn it is uses.
#[derive(Debug, Default)]
struct Turn {
    /// The number of flushes at the last [`Limit::catch_up`].
    caught_up_at: u64,
    /// The number of flushes and compactions at the last [`Limit::forget_vanished`].
    checked_at: u64,
}

impl Limit {
    pub(super) fn new(max_bytes: u64, eviction: Eviction) -> Limit {
        Limit { max_bytes, eviction, turn: Mutex::default(), ledger: Mutex::default() }
    }

    /// Gives a keyspace small tables, unless it has a strategy of its own. A merge holds its tables twice, so with large ones it
    /// would double the memory.
    pub(crate) fn fit(&self, options: KeyspaceOptions) -> KeyspaceOptions {
        if options.compaction != CompactionStrategy::default() {
            return options;
        }
        let table_bytes = (self.max_bytes / 256).clamp(64 << 10, 32 << 20);
        options.compaction(CompactionStrategy::Leveled { l0_trigger: 2, ratio: 10, table_bytes })
    }

    pub(super) fn usage(&self, core: &Core) -> MemoryUsage {
        let ledger = self.current_ledger(core);
        let Ledger { bytes, evicted, expired, .. } = *ledger;
        let keys = ledger.entries().len() as u64;
        MemoryUsage { used_bytes: bytes, max_bytes: self.max_bytes, keys, evicted, expired }
    }

    /// The ledger, without the keys that have expired.
    fn current_ledger(&self, core: &Core) -> MutexGuard<'_, Ledger> {
        let mut ledger = std_lock(&self.ledger);
        ledger.expire(core.store.env.now_millis());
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
        reads: Option<&mut ReadSet>,
        options: WriteOptions,
        until: Until,
    ) -> Result<Committed> {
        core.store.health.check_writable()?;
        let mut turn = self.take_turn(core, options.no_stall)?;
        let changes = Changes::of(core, &self.ledger, ops);
        self.admit(core, &mut turn, &changes, 0)?;
        let committed =
            core.committer.write(keyspace, ops, reads, options, Until::Visible, &|| core.step())?;
        changes.record(core, &self.ledger);
        self.evict(core, options.no_stall, |id| changes.contains(id));
        // Callbacks of other commits may run from here on, and may write.
        drop(turn);
        if until == Until::Durable {
            core.committer.persist(committed.lsn, options.durability)?;
        }
        Ok(committed)
    }

    /// Runs `add`, which adds pairs of this many bytes to the keyspace, within the limit.
    pub(crate) fn ingest<T>(
        &self,
        core: &Core,
        keyspace: &KeyspaceState,
        bytes: u64,
        add: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let mut turn = self.take_turn(core, false)?;
        self.admit(core, &mut turn, &Changes::default(), bytes)?;
        let added = add()?;
        // The pairs are added, so this must not fail any more. Only operands that cannot be applied end the scan early.
        let _ = scan(core, keyspace, Bounds::all(), |key, size| {
            let mut ledger = std_lock(&self.ledger);
            let id = ledger.id(keyspace.id, key);
            ledger.set(id, keyspace.id, key, size);
        });
        self.evict(core, false, |_| false);
        Ok(added)
    }

    /// Refuses pairs of this many bytes if even an empty store has no room for them.
    pub(crate) fn check_fits(&self, bytes: u64) -> Result<()> {
        if bytes > self.max_bytes { Err(Error::Full { needed: bytes, max: self.max_bytes }) } else { Ok(()) }
    }

    /// Runs `drop_it`, which drops this keyspace, and frees its room.
    pub(crate) fn drop_keyspace(&self, drop_it: impl FnOnce() -> Result<KeyspaceId>) -> Result<()> {
        let _turn = std_lock(&self.turn);
        let keyspace = drop_it()?;
        let mut ledger = std_lock(&self.ledger);
        for id in ledger.ids_where(|entry| entry.keyspace == keyspace) {
            ledger.remove(id);
        }
        Ok(())
    }

    fn take_turn(&self, core: &Core, no_stall: bool) -> Result<MutexGuard<'_, Turn>> {
        let mut turn = match no_stall {
            false => std_lock(&self.turn),
            true => {
                let mut tries =
                    (0..TRIES).map(|_| std_try_lock(&self.turn).ok_or_else(std::thread::yield_now));
                tries.find_map(Result::ok).ok_or(Error::Busy { what: "another write is making room" })?
            }
        };
        let flushes = core.store.metrics.write.flushes.get();
        if turn.caught_up_at != flushes {
            self.catch_up(core, no_stall)?;
            turn.caught_up_at = flushes;
        }
        Ok(turn)
    }

    /// Compacts until the tables take half of the limit, or no compaction is due. The backpressure of the engine is made for disks,
    /// and lets compactions fall behind by gigabytes.
    fn catch_up(&self, core: &Core, no_stall: bool) -> Result<()> {
        let keyspaces = core.all_keyspaces();
        while keyspaces.iter().map(|keyspace| keyspace.version().bytes()).sum::<u64>() > self.max_bytes / 2 {
            if no_stall {
                let is_compacting = keyspaces.iter().any(|one| std_try_lock(&one.compacting).is_none());
                return if is_compacting {
                    Err(Error::Busy { what: "a compaction must free memory first" })
                } else {
                    Ok(())
                };
            }
            // Waits for the compactions that are running.
            keyspaces.iter().for_each(|keyspace| drop(std_lock(&keyspace.compacting)));
            if !core.compact_once()? {
                break;
            }
        }
        Ok(())
    }

    /// Fails unless evictions can make room for the changes and for `more` bytes.
    fn admit(&self, core: &Core, turn: &mut Turn, changes: &Changes<'_>, more: u64) -> Result<()> {
        self.check_room(core, changes, more).or_else(|_| {
            self.forget_vanished(core, turn);
            self.check_room(core, changes, more)
        })
    }

    fn check_room(&self, core: &Core, changes: &Changes<'_>, more: u64) -> Result<()> {
        let ledger = self.current_ledger(core);
        let bytes = |size: Size| size.bytes;
        let before: u64 = changes.before(&ledger).map(bytes).sum();
        let after = changes.after().map(bytes).sum::<u64>() + more;
        let staying = match self.eviction {
            _ if after <= before => return Ok(()),
            Eviction::None => ledger.bytes - before,
            Eviction::ByExpiry => {
                let replaced = changes.before(&ledger).filter(|size| size.expires_at.is_none());
                ledger.bytes - ledger.expiring_bytes - replaced.map(bytes).sum::<u64>()
            }
            Eviction::LeastRecentlyUsed | Eviction::LeastFrequentlyUsed => 0,
        };
        self.check_fits(staying + after)
    }

    /// Corrects the ledger for keyspaces whose entries background work removes or changes.
    fn forget_vanished(&self, core: &Core, turn: &mut Turn) {
        let work = core.store.metrics.write.flushes.get() + core.store.metrics.write.compactions.get();
        if std::mem::replace(&mut turn.checked_at, work) == work {
            return;
        }
        for keyspace in core.all_keyspaces() {
            if keyspace.options.ttl.is_none() && keyspace.options.filter.is_none() && !is_fifo(&keyspace) {
                continue;
            }
            let keys: Vec<(KeyId, Box<[u8]>)> = {
                let ledger = std_lock(&self.ledger);
                let own = ledger.entries().iter().filter(|entry| entry.keyspace == keyspace.id);
                own.map(|entry| (entry.id, entry.key.clone())).collect()
            };
            for (id, key) in keys {
                match stored_size(core, &keyspace, &key) {
                    Ok(Some(size)) => std_lock(&self.ledger).set(id, keyspace.id, &key, size),
                    Ok(None) => drop(std_lock(&self.ledger).remove(id)),
                    Err(_) => {}
                }
            }
        }
    }

    /// Deletes keys until the store is within its limit. If the store takes no deletes now, the next write continues.
    fn evict(&self, core: &Core, no_stall: bool, is_spared: impl Fn(KeyId) -> bool) {
        loop {
            let (mut batch, mut victims) = (WriteBatch::new(), Vec::new());
            let mut ledger = self.current_ledger(core);
            while ledger.bytes > self.max_bytes
                && batch.byte_len() < BATCH_BYTES
                && let Some(victim) = ledger.take_victim(self.eviction, &is_spared)
            {
                let delete =
                    Op { kind: Kind::Delete, keyspace: victim.keyspace, key: &victim.key, value: &[] };
                batch.add_in(core.id, delete);
                victims.push(victim);
            }
            drop(ledger);
            if victims.is_empty() {
                return;
            }
            let options = WriteOptions::default().no_stall(no_stall);
            let deleted = batch.checked(core.id).and_then(|ops| {
                core.committer.write(None, &ops, None, options, Until::Visible, &|| core.step())
            });
            let mut ledger = std_lock(&self.ledger);
            if deleted.is_err() {
                return victims.into_iter().for_each(|victim| ledger.insert(victim));
            }
            ledger.evicted += victims.len() as u64;
        }
    }
}
